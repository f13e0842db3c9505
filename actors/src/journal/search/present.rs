//! Answers from what a journal has in memory of its devices.

use millpond_core::readings::{Run, Sink};
use millpond_query::{
    ApiError, Collector, PartialResult, Query,
    budget::Meter,
    present::{Presence, Seen, Wish},
};

use super::{Journal, unreadable};

pub(super) fn of_wishes(journal: &Journal, wishes: &[Wish], meter: &Meter) -> Result<PartialResult, ApiError> {
    let names = Vec::from_iter(wishes.iter().map(|wish| wish.device.as_str()));
    let mut all = vec![None; names.len()];
    let read = journal.reader.present(&names, &journal.without, &mut |at, device| {
        let wish = &wishes[at];
        let mut seen = Seen::default();
        device.each(&mut |run| seen.add(wish, run));
        seen.tails.extend(wish.followed.iter().map(|(metric, after)| device.follow(metric, *after)));
        all[at] = Some(seen);
    });
    read.map_err(unreadable)?;
    let found = PartialResult::Present(Presence(all));
    meter.add(found.bytes())?;
    Ok(found)
}

/// Gives a collector the newest values of its device. Returns whether these suffice.
pub(super) fn feed(journal: &Journal, query: &Query, collector: &mut Collector) -> Result<bool, ApiError> {
    let mut is_enough = false;
    if query.overlay.is_empty() && !query.is_scan() {
        let range = collector.range();
        let read = journal.reader.present(&[query.device()], &journal.without, &mut |_, device| {
            is_enough = true;
            device.each(&mut |run| is_enough &= range.contains(&run.times[0]));
            if is_enough {
                device.each(&mut |run| collector.run(&Run { device: query.device(), ..*run }));
            }
        });
        read.map_err(unreadable)?;
    }
    Ok(is_enough)
}
