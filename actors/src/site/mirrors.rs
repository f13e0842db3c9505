//! Keeps the [mirrors](millpond_link::sites::rows::Mirror) of the node's own site, and of the sites that send to it.
//!
//! Those of other sites are shared rows of this one, so all its nodes have them. Their keys begin with the site and the kind.

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;
use millpond_core::{forgotten::Forgotten, limits::STATE_KEY_BYTES_MAX};
use millpond_link::sites::rows::{Kind as ShelfKind, Marks};
use millpond_mesh::joined::{Key, Kind};
use millpond_query::ApiError;
use millpond_store::{Put, ReadError, Reader, RowKind};

use super::{
    kinds::{CoversFn, Erased, Joined, Leaves, Limited, declaration, kind_in},
    rows::stored_key,
};
use crate::{DataPlaneHandle, journal::read::unreadable};

/// What a receiver keeps of one mirror of one site.
const ROWS_MAX: usize = 2_000_000;
const BYTES_MAX: usize = 512 << 20;
/// The prefixes of the store take the rest.
const KEY_BYTES_MAX: usize = STATE_KEY_BYTES_MAX - 32;

/// The marks of all mirrors, by site. The node's own site has an empty name.
#[derive(Default)]
pub struct Mirrors(BTreeMap<ShelfKind, BTreeMap<String, Marks>>);

/// A row of some site. The node's own site has an empty name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorKey<'a> {
    pub site: &'a str,
    pub kind: Kind,
    pub key: &'a [u8],
}

impl<'a> MirrorKey<'a> {
    /// Reads the key of a row of the kind [`Kind::Mirror`].
    pub fn parse(key: &'a [u8]) -> Option<MirrorKey<'a>> {
        let (site, rest) = key.split_at(key.iter().position(|byte| *byte == 0)?);
        let [_, kind, key @ ..] = rest else { return None };
        let kind = Kind::numbered(*kind).filter(|kind| declaration(*kind).mirror().is_some())?;
        Some(MirrorKey { site: str::from_utf8(site).ok().filter(|site| !site.is_empty())?, kind, key })
    }

    /// Where the store has the row.
    pub fn stored(self) -> (RowKind, Vec<u8>) {
        if self.site.is_empty() {
            return (declaration(self.kind).stored_as, self.key.to_vec());
        }
        (RowKind::Mirror, [self.site.as_bytes(), &[0, self.kind as u8], self.key].concat())
    }

    /// # Errors
    /// When the store cannot be read.
    pub fn read(self, reader: &Reader) -> Result<Option<Bytes>, ReadError> {
        let (stored_as, key) = self.stored();
        stored_as.get(reader, &key)
    }

    /// Shows the rows of its site and kind from its key on.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn range(self, reader: &Reader, mut see: impl FnMut(&[u8], Bytes) -> ControlFlow<()>) -> Result<(), ReadError> {
        let (stored_as, from) = self.stored();
        let prefix = &from[..from.len() - self.key.len()];
        stored_as.range(reader, &from, |key, value| match key.strip_prefix(prefix) {
            Some(key) => see(key, value),
            None => ControlFlow::Break(()),
        })
    }

    /// The deletions of the rows of its site and kind for which `is_due` holds.
    fn deletions(self, reader: &Reader, is_due: impl Fn(&[u8], &[u8]) -> bool) -> Result<Vec<Put>, ApiError> {
        let mut puts = Vec::new();
        let read = self.range(reader, |key, value| {
            if is_due(key, &value) {
                let (stored_as, key) = MirrorKey { key, ..self }.stored();
                puts.push(stored_as.delete(&key));
            }
            ControlFlow::Continue(())
        });
        read.map(|()| puts).map_err(unreadable)
    }
}

impl Mirrors {
    pub fn of(&self, mirror: ShelfKind, site: &str) -> Option<&Marks> {
        self.0.get(&mirror)?.get(site)
    }

    /// The other sites that have sent rows of a mirror.
    pub fn sites(&self, mirror: ShelfKind) -> impl Iterator<Item = &str> {
        self.0.get(&mirror).into_iter().flat_map(BTreeMap::keys).map(String::as_str).filter(|site| !site.is_empty())
    }

    /// A row of any kind is on disk, or was deleted.
    pub(super) fn committed(&mut self, key: &Key, value: Option<&[u8]>) -> Option<()> {
        let MirrorKey { site, kind, key } = match key.kind {
            Kind::Mirror => MirrorKey::parse(&key.bytes)?,
            kind => MirrorKey { site: "", kind, key: stored_key(key)? },
        };
        let mirror = declaration(kind).mirror()?;
        let name = mirror.name_of(key)?;
        self.0.entry(mirror).or_default().entry(site.to_owned()).or_default().set(name, value);
        Some(())
    }
}

impl DataPlaneHandle {
    /// The value of a row of a mirror.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn mirrored_row(&self, mirror: ShelfKind, site: &str, name: &str) -> Result<Option<Bytes>, ApiError> {
        let Some((kind, key)) = kind_in(mirror).zip(mirror.key_of(name)) else { return Ok(None) };
        MirrorKey { site, kind, key: &key }.read(&self.reader).map_err(unreadable)
    }

    /// Joins the rows that another site has sent, or those of the own site that a cloud has given back.
    ///
    /// # Errors
    /// When a row is malformed, a limit is reached, or they are not on disk. `NotFound` below the format level of mirrors.
    pub async fn store_mirrored(
        &self,
        mirror: ShelfKind,
        site: &str,
        rows: Vec<(String, Bytes)>,
        forgotten: &Forgotten,
    ) -> Result<(), ApiError> {
        let malformed = || ApiError::Invalid("it cannot read them".to_owned());
        let kind = kind_in(mirror).ok_or_else(malformed)?;
        let declared = declaration(kind);
        if !self.site.knows_level() {
            return Err(ApiError::Unavailable);
        }
        if self.site.level() < declaration(if site.is_empty() { kind } else { Kind::Mirror }).since {
            return Err(ApiError::NotFound("it takes them after `millpond upgrade --confirm`".to_owned()));
        }
        if !site.is_empty() && self.is_mirror_full(mirror, site) {
            return Err(ApiError::TooLarge("it has as many as it keeps".to_owned()));
        }
        let (Joined::InCommit(join), Leaves::Mirrored(_, covers)) = (&declared.joined, &declared.leaves) else {
            return Err(malformed());
        };
        let now = self.env.time().earliest;
        let mut puts = Vec::new();
        if matches!(declared.limited, Limited::Until(_)) {
            let all = MirrorKey { site, kind, key: b"" };
            puts = all.deletions(&self.reader, |_, value| declared.has_expired(value, now))?;
        }
        for (name, value) in rows {
            let key =
                mirror.key_of(&name).filter(|key| site.len() + key.len() <= KEY_BYTES_MAX).ok_or_else(malformed)?;
            join(&key, None, &value).map_err(|_| malformed())?;
            let is_covered = covers.is_some_and(|covers| covers(&key, &value, &forgotten.by_time()));
            if !is_covered && !declared.has_expired(&value, now) {
                let (stored_as, key) = MirrorKey { site, kind, key: &key }.stored();
                puts.push(stored_as.put(&key, value));
            }
        }
        self.store_rows(puts).await
    }

    fn is_mirror_full(&self, mirror: ShelfKind, site: &str) -> bool {
        let is_full = |marks: &Marks| marks.rows() >= ROWS_MAX || marks.bytes() >= BYTES_MAX;
        let has_full_mirror = self.site.rows.mirrors().of(mirror, site).is_some_and(is_full);
        has_full_mirror || self.site.rows.is_full(Kind::Mirror)
    }

    /// Deletes the shared rows of a site that the table of kinds declares as deleted with their device.
    ///
    /// # Errors
    /// When the store cannot be read or written.
    pub async fn erase_shared_rows(&self, site: &str, forgotten: &Forgotten) -> Result<(), ApiError> {
        let site = site.to_owned();
        let forgotten = forgotten.clone();
        let puts = self.read(move |reader| {
            let mut puts = Vec::new();
            for (kind, covers) in Kind::ALL.iter().filter_map(|kind| Some((*kind, covers_at(&site, *kind)?))) {
                let all = MirrorKey { site: &site, kind, key: b"" };
                puts.extend(all.deletions(reader, |key, value| covers(key, value, &forgotten.by_time()))?);
            }
            Ok(puts)
        });
        self.write_rows(puts.await?).await
    }
}

fn covers_at(site: &str, kind: Kind) -> Option<CoversFn> {
    let declared = declaration(kind);
    match (declared.erased, declared.leaves) {
        (Erased::Deleted(covers), _) if site.is_empty() => Some(covers),
        (_, Leaves::Mirrored(_, covers)) if !site.is_empty() => covers,
        _ => None,
    }
}
