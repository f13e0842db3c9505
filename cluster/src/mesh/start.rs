//! What the core of the mesh starts with: the settings of the node, and what is on its disk.

use std::ops::ControlFlow;

use millpond_actors::settings::Ack;
use millpond_core::{ids::Seq, schema::Pattern};
use millpond_mesh::{
    identity::Known,
    links::{self, Versions},
    mesh::{Saved, Settings},
    replication::JournalId,
    shared::sealing::Keyring,
};
use millpond_store::{ReadError, Reader, Table};
use rand::RngExt;

use super::{
    actor::Arguments, commands::COMMANDS, duties, links::advertised, promises, record_reader::heads, replicas::Open,
    roster, twins::REPORTED,
};
use crate::{identity::NodeIdentity, settings::SiteSettings};

pub(super) fn settings(args: &Arguments, me: JournalId) -> Settings {
    let Arguments { env, config, identity, node, transport, options, .. } = args;
    let (newest, oldest) = options.dialect.versions();
    let patterns = |names: &[String]| names.iter().map(|name| Pattern::new(name)).collect();
    let configured = node.settings.now();
    let device_types = configured.device_types.iter().map(|kind| (kind.name.clone(), patterns(&kind.devices)));
    let ack = node.ack();
    Settings {
        me,
        boots: node.opened.boots,
        is_restored: args.is_restored,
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
        copies: if ack == Ack::Local { 0 } else { u8::try_from(config.replicas).unwrap_or(u8::MAX) },
        continues_alone: ack == Ack::Auto,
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
/// When the journal cannot be read.
pub(super) fn saved(
    reader: &Reader,
    identity: &NodeIdentity,
    keys: Keyring,
    replicas: &[(JournalId, Open)],
) -> Result<Saved, ReadError> {
    let (head, last) = heads(reader)?;
    let mut documents = Vec::new();
    reader.range(Table::Documents, b"", |key, value| {
        documents.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })?;
    let mut cursors = duties::CURSORS.get(reader, b"")?.unwrap_or_default();
    for cursor in &mut cursors {
        let timelines = || replicas.iter().filter_map(|(_, open)| open.reader.timeline());
        let Some(timeline) = timelines().find(|timeline| JournalId::of(timeline) == cursor.journal_id) else {
            continue;
        };
        // Its epoch is either newer than the replica, or in a branch now.
        let forks =
            timelines().filter(|other| other.is_branch() && other.is_akin(&timeline)).map(|branch| branch.after);
        cursor.fit(&timeline, forks.min().unwrap_or(Seq::END));
    }
    let twins = REPORTED.list(reader)?.into_iter();
    Ok(Saved {
        keys,
        promises: promises::saved(reader)?,
        cursors,
        head,
        last,
        replicas: replicas.iter().flat_map(|(_, open)| open.copied.clone()).collect(),
        members: roster::saved(reader, identity.authority())?,
        documents,
        twins: twins.map(|(device, state)| (String::from_utf8_lossy(&device).into_owned(), state)).collect(),
        commands: COMMANDS.values(reader)?,
    })
}
