//! Gives a site that has lost its disks the audit trail back that its cloud has of it.

use millpond_actors::audit::{Run, StreamId, Trail};
use millpond_api::calls::Call;
use millpond_link::uplink::budget::Lane;
use millpond_query::ApiError;

use super::{RUN_BYTES, is_shared};
use crate::{
    link::{self, Line, rows::Failure},
    uplink::bandwidth,
};

/// The request has a stream of the site, its last position there, and the size of a run. The response has the records after that
/// position, or else the next stream without records. It has nothing after the last stream.
pub(crate) const AUDIT_BACK: Call<Wanted, Option<Run>> = Call::json("audit back").within(link::SLOW);

type Wanted = (Option<(StreamId, i64)>, usize);

/// The response of a cloud.
pub(in crate::sites) async fn give_back(
    trail: &Trail,
    site: &str,
    (had, bytes): Wanted,
) -> Result<Option<Run>, ApiError> {
    let had = had.map(|(stream, position)| (StreamId { site: site.to_owned(), ..stream }, position));
    let mut heads = trail.heads();
    heads.retain(|(stream, _)| stream.site == site && had.as_ref().is_none_or(|(first, _)| first <= stream));
    for (stream, head) in heads {
        let mut run = Run { stream, node: head.node, after: 0, records: Vec::new() };
        if let Some((_, position)) = had.as_ref().filter(|(first, _)| *first == run.stream) {
            run = trail.read(Run { after: *position, ..run }, bytes.min(RUN_BYTES)).await?;
            if run.records.is_empty() {
                continue;
            }
        }
        return Ok(Some(run));
    }
    Ok(None)
}

/// Stores the records that only the cloud has. `None` when that must be repeated.
pub(crate) async fn take_back(line: &Line) -> Option<()> {
    let mut had = None;
    while is_shared(&line.trusted) {
        let response = line.call(AUDIT_BACK, &(had.clone(), bandwidth::at_once(&line.trusted))).await;
        let mut run = match response.map_err(Failure::from) {
            Ok(Some(run)) => run,
            Err(Failure::NoResponse) => return None,
            // A cloud of version 0.5 gives nothing back, which must not hold up the events.
            Ok(None) | Err(Failure::Unknown | Failure::Refused(_)) => break,
        };
        let bytes = run.records.iter().map(|(_, record)| record.to_string().len()).sum();
        line.sites.afford(&line.trusted, Lane::Backlog, bytes).await;
        run.stream.site.clear();
        let stream = run.stream.clone();
        let positions = line.sites.audit.trail.accept(vec![run]).await.ok()?;
        let next = Some((stream, *positions.first()?));
        // A faulty cloud must not keep the site asking.
        if next <= had {
            break;
        }
        had = next;
    }
    Some(())
}
