//! Saves the members of the site.

use std::net::SocketAddr;

use millpond_core::ids::Origin;
use millpond_mesh::roster::Listed;
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};

use crate::identity::NodeIdentity;

/// By origin. Earlier versions have only addresses.
const ADDRESSES: Rows<SocketAddr> = Rows::new(RowKind::MemberAddress);
/// With the name stands the authority of the member's site, because a node keeps its journal when it joins another one.
const NAMES: Rows<(String, [u8; 32])> = Rows::new(RowKind::MemberName);

pub(super) fn puts(Listed { origin, addr, name }: &Listed, site: &NodeIdentity) -> Vec<Put> {
    vec![ADDRESSES.put(&origin.0, addr), NAMES.put(&origin.0, &(name.clone(), site.authority()))]
}

/// The members of the site that has the authority with this fingerprint.
pub(super) fn saved(reader: &Reader, site: [u8; 32]) -> Result<Vec<Listed>, ReadError> {
    let mut members = Vec::new();
    for (key, addr) in ADDRESSES.list(reader)? {
        let Ok(origin) = key.try_into().map(Origin) else { continue };
        match NAMES.get(reader, &origin.0)? {
            Some((name, authority)) if authority == site => members.push(Listed { origin, addr, name }),
            Some(_) => {}
            None => members.push(Listed { origin, addr, name: String::new() }),
        }
    }
    Ok(members)
}
