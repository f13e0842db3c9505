//! Serves this node's records of another site to its peers, which fetch them as they would from that site.

use millpond_api::calls::Call;
use millpond_core::{ids::Seq, ranges::RangeSet};
use millpond_proto::{
    replication::JournalId,
    sites::{Answer, Offer, Offers, Question},
    timelines::Told,
    wire,
};
use millpond_query::ApiError;

use super::{SiteReplicas, links::TIMEOUT, serve::stored};
use crate::mesh::record_reader::{Source, read_one};

/// The name of the site, and a request for offers or for a range. The latter gets only its first run.
pub(crate) const COPY: Call<(String, Question), Answer> = Call::message_pack("other_site_copy").within(TIMEOUT).bulk();

/// Blocks.
pub(super) fn respond(replicas: &SiteReplicas, site: &str, question: &Question) -> Result<Answer, ApiError> {
    if replicas.is_moving(site) {
        return Ok(Answer::Busy { retry_ms: 1000 });
    }
    let failed = |error: millpond_store::ReadError| ApiError::Failed(error.to_string());
    let held = replicas.held(site);
    match *question {
        Question::Offers { timelines: Some(extent), .. } => {
            let mut offers = Vec::new();
            for (journal_id, track, held) in held {
                let Some(reader) = replicas.reader(site, journal_id) else { continue };
                offers.extend(Offer::of(journal_id, "", track, &stored(&reader, track, &held).map_err(failed)?));
            }
            let timelines = Told::all(&replicas.timelines(site), extent);
            Ok(Answer::Offers(Offers { offers, timelines, windows: replicas.windows(site), ..Offers::default() }))
        }
        Question::Range { origin, incarnation, track, first, last, .. } if first <= last => {
            let journal_id = JournalId { origin, incarnation };
            let held = held.into_iter().find(|(of, its_track, _)| (*of, *its_track) == (journal_id, track));
            let Some(((.., held), reader)) = held.zip(replicas.reader(site, journal_id)) else {
                return Ok(Answer::Unknown);
            };
            let reader = reader.snapshot().map_err(failed)?;
            let wanted = held.intersection(&RangeSet::from_iter([(first.0, last.0)]));
            let Some((first, last)) = stored(&reader, track, &wanted).map_err(failed)?.iter().next() else {
                return Ok(Answer::Unknown);
            };
            let source = Source { journal_id, track, version: wire::VERSION, reads_columns: true };
            read_one(&reader, source, Seq(first), Seq(last), wire::RUN_BYTES_MAX).map(Answer::Run).map_err(failed)
        }
        _ => Ok(Answer::Unknown),
    }
}
