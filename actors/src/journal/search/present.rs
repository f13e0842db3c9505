//! Answers from what a journal has in memory of its devices.

use millpond_core::readings::{Run, Sink};
use millpond_query::{
    ApiError, Collector, PartialResult, Query,
    present::{Presence, Seen},
};

use super::{Journal, unreadable};

pub(super) fn of_wishes(journal: &Journal, query: &Query) -> Result<PartialResult, ApiError> {
    let names = Vec::from_iter(query.present.iter().map(|wish| wish.device.as_str()));
    let mut all = vec![None; names.len()];
    let read = journal.reader.present(&names, &journal.without, &mut |at, device| {
        let wish = &query.present[at];
        let mut seen = Seen::default();
        device.each(&mut |run| seen.add(wish, run));
        seen.tails.extend(wish.followed.iter().map(|(metric, after)| device.follow(metric, *after)));
        all[at] = Some(seen);
    });
    read.map_err(unreadable)?;
    let found = PartialResult::Present(Presence(all));
    query.meter.add(found.bytes())?;
    Ok(found)
}

/// Gives a collector the newest values of its device. Returns whether these suffice.
pub(super) fn feed(journal: &Journal, query: &Query, collector: &mut Collector) -> Result<bool, ApiError> {
    let mut is_enough = false;
    if query.overlay.is_empty() {
        let range = collector.range();
        let read = journal.reader.present(&[&query.device_id], &journal.without, &mut |_, device| {
            is_enough = true;
            device.each(&mut |run| is_enough &= range.contains(&run.times[0]));
            if is_enough {
                device.each(&mut |run| collector.run(&Run { device: &query.device_id, ..*run }));
            }
        });
        read.map_err(unreadable)?;
    }
    Ok(is_enough)
}
