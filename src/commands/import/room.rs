//! Says before an import whether the node can keep it.

use millpond_api::journal::Journal;
use millpond_client::http::HttpError;
use millpond_core::time::Timestamp;
use millpond_payload::tables::Form;
use millpond_store::history::sealed_bytes;

use super::{File, sending};
use crate::{
    commands::{
        remote::{Remote, warn},
        sim::words::bytes,
    },
    exit::{Failure, UserError},
};

/// The events of a node.
struct Room {
    bytes: u64,
    bytes_max: u64,
    oldest: Option<Timestamp>,
}

#[derive(Debug, PartialEq)]
enum Verdict {
    Fits,
    /// The node deletes so many bytes of older events, as it would for live ones.
    Displaces(u64),
    /// The node would delete imported events.
    IsLost,
}

pub async fn check(remote: &Remote, files: &[File], form: &Form) -> anyhow::Result<()> {
    let journal = match remote.client()?.get_as("/v1/journal").await {
        // A login that may only send events cannot know.
        Err(HttpError::Refused { status, .. }) if status.is_client_error() => return Ok(()),
        journal => journal.map_err(|error| remote.told(error))?,
    };
    let room = Room::of(&journal);
    let Some(first) = files.iter().map(|file| file.survey.rows.range.0).min() else { return Ok(()) };
    let needed = files.iter().map(|file| estimate(file, form)).sum::<anyhow::Result<u64>>()?;
    match room.verdict(needed, first) {
        Verdict::Fits => {}
        Verdict::Displaces(deleted) => {
            warn(&format!("the node is at its limit, and deletes up to {} of its oldest events", bytes(deleted)));
        }
        Verdict::IsLost => {
            let told = UserError::new(format!(
                "the import takes about {}, and {} of {} are free. The node deletes the oldest events first, which \
                 would be imported ones; nothing was stored",
                bytes(needed),
                bytes(room.free()),
                bytes(room.bytes_max),
            ));
            let hint = "raise `retention.raw.max_bytes`, or import less; --force imports it all the same";
            return Err(told.failure(Failure::BadInput).hint(hint).into());
        }
    }
    Ok(())
}

/// From the size of the first events once they are sealed.
fn estimate(file: &File, form: &Form) -> anyhow::Result<u64> {
    let Some(sample) = file.batches(form)?.next().transpose()? else { return Ok(0) };
    let sealed = sealed_bytes(&sending::batches(&file.survey.metrics, &sample));
    Ok((sealed as f64 * file.survey.rows.count as f64 / sample.len() as f64) as u64)
}

impl Room {
    fn of(journal: &Journal) -> Room {
        let raw = journal.history.iter().find(|reach| reach.resolution == "raw");
        Room {
            bytes: journal.history.iter().map(|reach| reach.bytes).sum(),
            bytes_max: journal.raw_max_bytes,
            oldest: raw.map(|raw| Timestamp::from_millis(raw.since)),
        }
    }

    fn free(&self) -> u64 {
        self.bytes_max.saturating_sub(self.bytes)
    }

    /// `first` is the time of the oldest imported event.
    fn verdict(&self, needed: u64, first: Timestamp) -> Verdict {
        if needed <= self.free() {
            Verdict::Fits
        } else if needed <= self.bytes_max && self.oldest.is_some_and(|oldest| oldest <= first) {
            Verdict::Displaces(needed - self.free())
        } else {
            Verdict::IsLost
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_node_takes_what_is_newer_than_its_oldest_events() {
        let room = Room { bytes: 90, bytes_max: 100, oldest: Some(Timestamp(50)) };
        assert_eq!(room.verdict(10, Timestamp(0)), Verdict::Fits);
        assert_eq!(room.verdict(30, Timestamp(60)), Verdict::Displaces(20));
        assert_eq!(room.verdict(30, Timestamp(0)), Verdict::IsLost);
        assert_eq!(room.verdict(101, Timestamp(60)), Verdict::IsLost);
    }
}
