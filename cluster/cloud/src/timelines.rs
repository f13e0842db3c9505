//! The timelines of the sites' journals in the archive.

use std::collections::BTreeMap;

use millpond_cluster::intake::Intake;
use millpond_core::{
    epoch::{EpochId, Timeline},
    ids::Seq,
    record::Class,
};
use millpond_lake::{LakeError, Source};
use millpond_mesh::replication::JournalId;

use crate::Context;

/// The last epochs of the timelines that this run has written to the archive.
pub(crate) type Tips = BTreeMap<Source, EpochId>;

/// Those of the journals of which the archive has more than this node, with how far it has them.
pub(crate) async fn archived(cloud: &Context, intake: &Intake, site: &str) -> Result<Vec<Timeline>, LakeError> {
    let Some(lakes) = &cloud.lakes else { return Ok(Vec::new()) };
    let mut all: BTreeMap<Source, [Seq; 2]> = BTreeMap::new();
    for class in Class::ALL {
        for (source, taken) in lakes.of(class).newest().ledger.iter().filter(|(source, _)| *source.site == *site) {
            let end = &mut all.entry(source.clone()).or_default()[class.track() as usize];
            *end = Seq(taken.last()).max(*end);
        }
    }
    let mut found = Vec::new();
    for (source, ends) in all {
        let place = (site.to_owned(), JournalId { origin: source.origin, incarnation: source.incarnation });
        let here = intake.board().rows().get(&place).map(|row| row.holding.covered.clone()).unwrap_or_default();
        if ends.iter().zip(here).all(|(end, covered)| end.0 <= covered.last()) {
            continue;
        }
        let blank = Some(Timeline::new(source.origin, source.incarnation)).filter(Timeline::is_sound);
        if let Some(timeline) = lakes.of(Class::Raw).timeline(&source).await?.or(blank) {
            found.push(Timeline { ends, ..timeline });
        }
    }
    Ok(found)
}

/// Call it before the archive gets records of a journal.
pub(crate) async fn archive(cloud: &Context, source: &Source, timeline: Option<Timeline>) -> Result<(), LakeError> {
    let Some((lakes, timeline)) = cloud.lakes.as_ref().zip(timeline) else { return Ok(()) };
    let tip = timeline.epochs.tip();
    if cloud.archived_tips.read().get(source) != Some(&tip) {
        lakes.of(Class::Raw).save_timeline(source, &timeline).await?;
        let source = source.clone();
        cloud.archived_tips.tell(move |tips| _ = tips.insert(source, tip));
    }
    Ok(())
}
