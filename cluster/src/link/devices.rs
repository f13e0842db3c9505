//! Keeps the [rows about devices](millpond_actors::site::devices) equal to the site's registry and desired states.
//!
//! A device that sends events and has no desired state needs no row.

use std::collections::{BTreeMap, BTreeSet};

use millpond_actors::site::{
    devices::DeviceRow,
    kinds::{declaration, of_documents},
};
use millpond_core::{record, time::Span};
use millpond_link::sites::rows::Kind as ShelfKind;
use millpond_mesh::{documents::Histories, joined::Kind};

use super::Line;
use crate::mesh::Mesh;

const LOOK_EVERY: Span = Span::from_secs(2);

/// What the last round has seen.
#[derive(Default)]
struct Seen {
    histories: Histories,
    marks: BTreeMap<String, u64>,
    version_of_marks: u64,
}

/// Runs as long as a receiver that gets these rows is connected.
pub(super) async fn keep_rows(line: Line) {
    let site = &line.sites.own.node.site;
    let mut seen = Seen::default();
    loop {
        if site.level() >= declaration(Kind::Device).since && !site.is_cloud() && !site.view().lacks_definitions {
            // After a failure, the next round compares all.
            seen = write_changed(&line, seen).await.unwrap_or_default();
        }
        line.sites.env.sleep(LOOK_EVERY).await;
    }
}

async fn write_changed(line: &Line, mut seen: Seen) -> Option<Seen> {
    let node = &line.sites.own.node;
    let mut names = BTreeSet::new();
    if let Some(marks) = node.site.rows.mirrors().of(ShelfKind::Devices, "")
        && std::mem::replace(&mut seen.version_of_marks, marks.version()) != marks.version()
    {
        let before = std::mem::replace(&mut seen.marks, marks.iter().map(|(name, mark)| (name.into(), mark)).collect());
        names.extend(
            seen.marks.iter().filter(|(name, mark)| before.get(*name) != Some(mark)).map(|(name, _)| name.clone()),
        );
    }
    let (seen, present) = line
        .sites
        .ask_mesh(move |mesh, reply| {
            let present = present_rows(mesh, names, &mut seen);
            let _ = reply.send((seen, present));
        })
        .await?;
    let mut puts = Vec::new();
    for (name, row) in present {
        let stored = node.device_row("", &name).ok()?.unwrap_or_default();
        if (stored.is_registered, &stored.desired) != (row.is_registered, &row.desired) {
            let has_content = row.is_registered || !row.desired.is_empty();
            let at = if has_content { node.env.time().latest } else { stored.at };
            let row = DeviceRow { revision: stored.revision.saturating_add(1), at, ..row };
            puts.push(declaration(Kind::Device).stored_as.put(name.as_bytes(), record::encode(&row).into()));
        }
    }
    node.write_rows(puts).await.ok().map(|()| seen)
}

/// The rows of these devices and of those in changed documents, as they should be.
fn present_rows(mesh: &Mesh, mut names: BTreeSet<String>, seen: &mut Seen) -> Vec<(String, DeviceRow)> {
    let documents = mesh.documents();
    let changed = documents.changed_since(&mut seen.histories);
    let about_devices = changed.iter().filter(|slot| of_documents(slot.kind).is_about_devices);
    let shards = BTreeSet::from_iter(about_devices.map(|slot| slot.shard));
    names.extend(shards.into_iter().flat_map(|shard| documents.devices_in(shard)));
    let row_of = |name: String| {
        let desired = documents.desired(&name).as_object().cloned().unwrap_or_default();
        let needs_row = !desired.is_empty() || seen.marks.contains_key(&name) || !mesh.has_home(&name);
        let row = DeviceRow { is_registered: documents.device(&name).is_some(), desired, ..DeviceRow::default() };
        needs_row.then_some((name, row))
    };
    names.into_iter().filter_map(row_of).collect()
}
