//! What the core of the mesh starts with: the settings of the node, and what is on its disk.

use std::ops::ControlFlow;

use millpond_actors::settings::Ack;
use millpond_core::{record, schema::Pattern};
use millpond_proto::{
    identity::Known,
    links::{self, Versions},
    mesh::{Saved, Settings},
    replication::JournalId,
    shared::sealing::Keyring,
};
use millpond_store::{ReadError, Reader, Table};
use rand::RngExt;

use super::{actor::Arguments, duties, links::advertised, promises, record_reader::heads, replicas::Open, roster};
use crate::{identity::NodeIdentity, settings::SiteSettings};

pub(super) fn settings(args: &Arguments, me: JournalId) -> Settings {
    let Arguments { env, config, identity, node, transport, options, .. } = args;
    let (newest, oldest) = options.dialect.versions();
    let patterns = |names: &[String]| names.iter().map(|name| Pattern::new(name)).collect();
    let configured = node.settings.now();
    let device_types = configured.device_types.iter().map(|kind| (kind.name.clone(), patterns(&kind.devices)));
    Settings {
        me,
        boots: node.opened.boots,
        name: configured.name.clone(),
        links: links::Settings {
            me: me.origin,
            addr: advertised(config, transport.local_addr()),
            versions: Versions { newest, oldest },
            first: identity.first_seeds.clone(),
            revoked: identity.revoked.clone(),
        },
        shares_broker: args.broker.is_shared(),
        has_seeds: !config.seeds.is_empty(),
        has_peers: has_peers(config, identity, &args.known, me),
        copies: if config.ack == Ack::Site { u8::try_from(config.replicas).unwrap_or(u8::MAX) } else { 0 },
        replicas: config.replicas as usize,
        forward_alone_after: config.forward_alone_after,
        device_types: device_types.collect(),
        definitions: args.definitions.clone(),
        // Each start gets its own number, so that no change reuses the number of an earlier one. After a restore the
        // boot count repeats, so a random number is part of it.
        document_life: (u64::from(node.opened.boots) << 32) | u64::from(env.rng("documents").random::<u32>()),
        document_operations_max: options.document_operations,
    }
}

/// Whether the node has joined another one, has admitted one, or has lost a store and is configured to look for others.
pub fn has_peers(config: &SiteSettings, identity: &NodeIdentity, known: &Known, me: JournalId) -> bool {
    !identity.first_seeds.is_empty()
        || known.members.keys().any(|origin| *origin != me.origin && !identity.revoked.contains(origin))
        || !config.seeds.is_empty() && me.incarnation.founding() > 1
}

/// # Errors
/// When the journal cannot be read. Damaged rows are omitted, except for those of documents, which are counted later.
pub(super) fn saved(
    reader: &Reader,
    identity: &NodeIdentity,
    keys: Keyring,
    replicas: &[(JournalId, Open)],
) -> Result<Saved, ReadError> {
    let (head, last) = heads(reader)?;
    let mut promises = Vec::new();
    reader.range(Table::Meta, promises::ROWS.as_bytes(), |key, value| {
        if !key.starts_with(promises::ROWS.as_bytes()) {
            return ControlFlow::Break(());
        }
        promises.extend(record::decode(&value).ok());
        ControlFlow::Continue(())
    })?;
    let cursors =
        reader.get(Table::Meta, duties::CURSORS_ROW)?.and_then(|row| record::decode(&row).ok()).unwrap_or_default();
    Ok(Saved {
        keys,
        promises,
        cursors,
        head,
        last,
        replicas: replicas.iter().flat_map(|(_, open)| open.copied.clone()).collect(),
        members: roster::saved(reader, identity.authority())?,
        documents: rows(reader, Table::Documents, |key, value| Some((key.to_vec(), value.to_vec())))?,
        twins: rows(reader, Table::Twins, |key, value| {
            Some((std::str::from_utf8(key).ok()?.to_owned(), record::decode(value).ok()?))
        })?,
        commands: rows(reader, Table::Commands, |_, value| record::decode(value).ok())?,
    })
}

fn rows<T>(reader: &Reader, table: Table, row: impl Fn(&[u8], &[u8]) -> Option<T>) -> Result<Vec<T>, ReadError> {
    let mut rows = Vec::new();
    reader.range(table, b"", |key, value| {
        rows.extend(row(key, &value));
        ControlFlow::Continue(())
    })?;
    Ok(rows)
}
