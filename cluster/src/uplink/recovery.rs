//! Keeps an encrypted copy of the site's documents, tombstones and guesses in its cloud, and takes from it what the site has lost.
//!
//! ```text
//! row                 has                                 sealed with
//! keys/ID             the keys of all nodes               the key with that id
//! tombstones/PART     the forgotten devices of a part     the key of its writer
//! guesses/PART        how payloads of a part are read     the key of its writer
//! KIND/PART           the values of a part of documents   the key of its writer
//! ```
//!
//! So the key of any node, also of a lost one, opens all. People know it as the recovery key.
//!
//! Invariants
//! 1. A version is [superseded](Sealed) only by one that has all its values, or later ones.
//! 2. The site takes only what one of its nodes has sealed. A cloud can withhold the copy, but not change it.

use std::collections::{BTreeMap, BTreeSet};

use millpond_actors::{
    DataPlaneHandle,
    site::kinds::{declaration, of_documents},
};
use millpond_core::{
    correction::{Entry, Row},
    ids::device_hash,
    record,
    time::{Span, Timestamp},
};
use millpond_link::{sealed::Sealed, sites::rows::Kind as ShelfKind};
use millpond_mesh::{
    documents::{self, Histories, Slot, Values},
    joined::Kind,
    shared::sealing::{Keyring, Secret},
};
use millpond_store::{Put, RowKind, Rows};

use super::bandwidth;
use crate::link::{
    Line,
    rows::{Delivered, Failure, take_back_of},
};

/// By the name of the part.
const COPIES: Rows<Sealed> = Rows::new(RowKind::Recovery);
const LOOK_EVERY: Span = Span::from_secs(2);
/// For a cloud that takes no such rows yet.
const ASK_AGAIN: Span = Span::from_secs(60);
/// Tombstones and guesses are each divided by device into so many rows.
const DEVICE_PARTS: u64 = 64;

/// What some rows are a copy of. In the order in which they are restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Original {
    Keys,
    Tombstones,
    Guesses,
    Document(Slot),
}

/// What the last round has seen.
#[derive(Default)]
struct Seen {
    keys: Keyring,
    histories: Histories,
    /// The version of the site's corrections.
    corrections: u64,
    /// The version of its guesses.
    guesses: u64,
    marks: BTreeMap<String, u64>,
}

struct Round<'a> {
    line: &'a Line,
    node: &'a DataPlaneHandle,
    keys: Keyring,
}

/// Runs as long as the cloud is connected.
pub(super) async fn keep_copy(line: Line, delivered: Delivered) {
    let site = &line.sites.own.node.site;
    let env = &line.sites.env;
    let mut seen = Seen::default();
    let mut has_asked = false;
    let mut last_round: Option<Timestamp> = None;
    loop {
        if let Some(began) = last_round.filter(|_| delivered.has_all(&line, ShelfKind::Recovery)) {
            line.sites.metrics.copied.with_label_values(&[&line.trusted.site]).set(began.as_millis() / 1000);
        }
        let mut pause = LOOK_EVERY;
        if site.level() >= declaration(Kind::Recovery).since && !site.is_cloud() {
            // The node cannot tell whether it was restored, so it asks with each connection.
            match if has_asked { Ok(()) } else { take_back_of(&line, ShelfKind::Recovery).await } {
                Err(Failure::Unknown) => pause = ASK_AGAIN,
                Err(Failure::NoResponse) => {}
                Ok(()) | Err(Failure::Refused(_)) => {
                    has_asked = true;
                    let began = env.wall();
                    let compared = compare_changed(&line, seen).await;
                    last_round = compared.is_some().then_some(began);
                    // After a failure, the next round compares all.
                    seen = compared.unwrap_or_default();
                }
            }
        }
        env.sleep(bandwidth::unhurried(&line.trusted, pause)).await;
    }
}

async fn compare_changed(line: &Line, mut seen: Seen) -> Option<Seen> {
    let node = &line.sites.own.node;
    let keys = line.sites.ask_mesh(|mesh, reply| _ = reply.send(mesh.keys())).await?;
    let mut due = BTreeSet::new();
    if keys != seen.keys {
        seen = Seen { keys: keys.clone(), ..Seen::default() };
        due.insert(Original::Keys);
    }
    let corrections = node.site.rows.corrections().own().version();
    due.extend((std::mem::replace(&mut seen.corrections, corrections) != corrections).then_some(Original::Tombstones));
    let guesses = node.site.rows.catalog().version_of_guesses();
    due.extend((std::mem::replace(&mut seen.guesses, guesses) != guesses).then_some(Original::Guesses));
    for (name, mark) in node.site.rows.mirrors().of(ShelfKind::Recovery, "").into_iter().flat_map(|marks| marks.iter())
    {
        if seen.marks.get(name) != Some(&mark) {
            seen.marks.insert(name.to_owned(), mark);
            due.extend(Original::of_row(name));
        }
    }
    let changed = line.sites.ask_mesh(move |mesh, reply| {
        let slots = mesh.documents().changed_since(&mut seen.histories);
        let _ = reply.send((seen, slots));
    });
    let (seen, slots) = changed.await?;
    due.extend(slots.into_iter().map(Original::Document));

    let round = Round { line, node, keys };
    let mut puts = Vec::new();
    for original in due {
        let names = seen.marks.keys().filter(|name| Original::of_row(name) == Some(original));
        puts.extend(round.compare(original, names).await?);
    }
    node.write_rows(puts).await.ok().map(|()| seen)
}

impl Original {
    fn of_row(name: &str) -> Option<Original> {
        match name.split_once('/')? {
            ("keys", _) => Some(Original::Keys),
            ("tombstones", _) => Some(Original::Tombstones),
            ("guesses", _) => Some(Original::Guesses),
            (kind, part) => {
                let kind = documents::Kind::ALL.iter().copied().find(|any| any.name() == kind)?;
                Some(Original::Document(Slot { kind, shard: part.parse::<u16>().ok()? % kind.shards() }))
            }
        }
    }
}

fn row_of_key(key: &Secret) -> String {
    format!("keys/{}", hex::encode(key.id()))
}

fn row_of_device(original: &str, device: &str) -> String {
    format!("{original}/{}", device_hash(device) % DEVICE_PARTS)
}

impl Round<'_> {
    /// Restores what the rows with these names have beyond the original. Returns the rows that then differ from it.
    async fn compare(&self, original: Original, names: impl Iterator<Item = &String>) -> Option<Vec<Put>> {
        let mut rows = BTreeMap::new();
        for name in names {
            let row = COPIES.get(&self.node.reader, name.as_bytes()).ok()?.unwrap_or_default();
            let versions = row.open::<Values>(&self.keys, name);
            for values in &versions {
                self.restore(original, values.clone()).await?;
            }
            rows.insert(name.clone(), (row, versions));
        }
        let mut present = self.copy_of(original).await?;
        // A part whose last value has gone becomes empty.
        for name in rows.iter().filter(|(_, (_, versions))| !versions.is_empty()).map(|(name, _)| name) {
            present.entry(name.clone()).or_default();
        }
        let mut puts = Vec::new();
        for (name, values) in present {
            let (mut row, versions) = rows.remove(&name).unwrap_or_default();
            if versions.is_empty() || versions.iter().any(|version| *version != values) {
                let key = self.keys.all().find(|key| row_of_key(key) == name).unwrap_or(&self.keys.own);
                row.replace(&self.keys, &name, (self.node.site.rows.run, key), &values);
                puts.push(COPIES.put(name.as_bytes(), &row));
            }
        }
        Some(puts)
    }

    async fn restore(&self, original: Original, values: Values) -> Option<()> {
        let sites = &self.line.sites;
        match original {
            Original::Keys => {
                let keys = values.into_values().filter_map(|bytes| Some(Secret(bytes[..].try_into().ok()?))).collect();
                sites
                    .ask_mesh(move |mesh, reply| {
                        mesh.learn_keys(keys);
                        let _ = reply.send(());
                    })
                    .await
            }
            Original::Tombstones => {
                let stones = values.values().filter_map(|bytes| record::decode(bytes).ok());
                let rows = stones.map(|stone| Row { site: String::new(), entry: Entry::Forgotten(stone) });
                self.node.store_corrections(rows.collect()).await.ok()
            }
            Original::Guesses => {
                let guesses = values.values().filter_map(|bytes| record::decode(bytes).ok());
                self.node.store_descriptions(guesses.collect()).await.ok()
            }
            Original::Document(slot) => {
                let count =
                    sites.ask_mesh(move |mesh, reply| _ = reply.send(mesh.restore_values(slot, &values))).await?;
                if count > 0 {
                    tracing::info!(kind = slot.kind.name(), count, "values have come back from the copy in the cloud");
                }
                Some(())
            }
        }
    }

    /// By the names of the rows.
    async fn copy_of(&self, original: Original) -> Option<BTreeMap<String, Values>> {
        let mut copy = BTreeMap::<String, Values>::new();
        match original {
            Original::Keys => {
                let keys = self.line.sites.ask_mesh(|mesh, reply| _ = reply.send(mesh.keys())).await?;
                let all = Values::from_iter(keys.all().map(|key| (row_of_key(key), key.0.to_vec().into())));
                // A key that has just come back gets its row in the next round, which can open that.
                copy.extend(self.keys.all().map(|key| (row_of_key(key), all.clone())));
            }
            Original::Tombstones => {
                for stone in self.node.site.rows.corrections().own().forgotten().iter() {
                    let name = row_of_device("tombstones", &stone.device);
                    copy.entry(name).or_default().insert(stone.device.clone(), record::encode(stone).into());
                }
            }
            Original::Guesses => {
                for guess in self.node.site.rows.catalog().all_guesses() {
                    let name = row_of_device("guesses", guess.guessed_device().unwrap_or_default());
                    let key = String::from_utf8_lossy(&guess.key()).into_owned();
                    copy.entry(name).or_default().insert(key, record::encode(&guess).into());
                }
            }
            Original::Document(slot) => {
                let parts = of_documents(slot.kind).sealed_parts;
                let parts =
                    self.line.sites.ask_mesh(move |mesh, reply| _ = reply.send(mesh.documents().copy_of(slot, parts)));
                copy.extend(
                    parts.await?.into_iter().map(|(part, values)| (format!("{}/{part}", slot.kind.name()), values)),
                );
            }
        }
        Some(copy)
    }
}
