//! Saves the members of the site, as rows of [`Table::Meta`].

use std::ops::ControlFlow;

use millpond_core::{ids::Origin, record};
use millpond_proto::roster::Listed;
use millpond_store::{Put, ReadError, Reader, Table};

use crate::identity::NodeIdentity;

/// The prefixes of the keys, which the origin follows. Earlier versions have only addresses.
const ADDRESS: &[u8] = b"peer/";
/// With the name stands the authority of the member's site, because a node keeps its journal when it joins another one.
const NAME: &[u8] = b"name/";

pub(super) fn puts(Listed { origin, addr, name }: &Listed, site: &NodeIdentity) -> Vec<Put> {
    let put = |prefix, value: Vec<u8>| Put { table: Table::Meta, key: key(prefix, *origin), value: Some(value.into()) };
    vec![put(ADDRESS, record::encode(addr)), put(NAME, record::encode(&(name, site.authority())))]
}

/// The members of the site that has the authority with this fingerprint.
pub(super) fn saved(reader: &Reader, site: [u8; 32]) -> Result<Vec<Listed>, ReadError> {
    let mut found = Vec::new();
    reader.range(Table::Meta, ADDRESS, |key, value| {
        let Some(origin) = key.strip_prefix(ADDRESS).and_then(|key| <[u8; 16]>::try_from(key).ok()) else {
            return ControlFlow::Break(());
        };
        found.extend(record::decode(&value).map(|addr| Listed { origin: Origin(origin), addr, name: String::new() }));
        ControlFlow::Continue(())
    })?;
    let mut members = Vec::new();
    for member in found {
        let row = reader.get(Table::Meta, &key(NAME, member.origin))?;
        match row.and_then(|row| record::decode::<(String, [u8; 32])>(&row).ok()) {
            Some((name, authority)) if authority == site => members.push(Listed { name, ..member }),
            Some(_) => {}
            None => members.push(member),
        }
    }
    Ok(members)
}

fn key(prefix: &[u8], origin: Origin) -> Vec<u8> {
    [prefix, &origin.0].concat()
}
