//! Stores the shifts and the stops that another site has sent.

use std::collections::BTreeMap;

use millpond_actors::DataPlaneHandle;
use millpond_core::forgotten::Forgotten;
use millpond_plant::ledger::{Packed, Row, Stamp};
use millpond_query::{ApiError, budget::Meter};

/// Days of machines, from one site and from all. Each takes about 200 bytes of memory.
const OF_SITE_MAX: usize = 1_000_000;
const OF_ALL_MAX: usize = 5_000_000;

/// The days of a forgotten machine are stored without the shifts that its tombstone covers.
pub(super) async fn store_days(
    plane: &DataPlaneHandle,
    site: &str,
    days: Vec<Packed>,
    forgotten: &Forgotten,
) -> Result<(), ApiError> {
    if is_too_full_for(plane, site, &days) {
        return Err(ApiError::Invalid("it has as many as it keeps".into()));
    }
    let mut rows = Vec::new();
    for packed in days {
        if packed.stamp == Stamp::ERASED {
            // Only a day that is here can be erased, so its name is valid.
            let is_here = plane
                .site
                .rows
                .ledger()
                .stamps(site)
                .get(&packed.machine)
                .is_some_and(|days| days.contains_key(&packed.date));
            if is_here {
                rows.push(Row::Day(Packed::erased(site, &packed.machine, packed.date)));
            }
            continue;
        }
        let day = packed.day().ok_or_else(|| ApiError::Invalid("it cannot read them".into()))?;
        let coverage = forgotten.by_time();
        let until = coverage.until(&packed.machine).max(coverage.until(&day.source));
        let uncovered = |packed: Packed| until.and_then(|until| packed.day_after(until)).unwrap_or(packed);
        let mut new = uncovered(Packed { site: site.to_owned(), ..packed });
        for stored in plane.days(site, &new.machine, new.date..=new.date, Meter::default()).await? {
            new = new.replacing(&uncovered(stored), plane.env.wall());
        }
        rows.push(Row::Day(new));
    }
    plane.store_plant(rows).await
}

/// Stops may come before their day. Those that a tombstone covers are not stored.
pub(super) async fn store_stops(
    plane: &DataPlaneHandle,
    site: &str,
    days: Vec<Packed>,
    forgotten: &Forgotten,
) -> Result<(), ApiError> {
    let stored: usize = plane.site.rows.ledger().stamps_of_stops(site).values().map(BTreeMap::len).sum();
    if stored >= OF_SITE_MAX || is_too_full_for(plane, site, &days) {
        return Err(ApiError::Invalid("it has as many as it keeps".into()));
    }
    let mut rows = Vec::new();
    for packed in days {
        let is_erased = packed.stamp == Stamp::ERASED;
        if !packed.has_valid_name() || !is_erased && packed.stops().is_none() {
            return Err(ApiError::Invalid("it cannot read them".into()));
        }
        let packed = match is_erased {
            true => Packed::erased(site, &packed.machine, packed.date),
            false => Packed { site: site.to_owned(), ..packed },
        };
        let until = forgotten.by_time().until(&packed.machine);
        rows.push(Row::Stops(until.and_then(|until| packed.stops_after(until)).unwrap_or(packed)));
    }
    plane.store_plant(rows).await
}

fn is_too_full_for(plane: &DataPlaneHandle, site: &str, days: &[Packed]) -> bool {
    let ledger = plane.site.rows.ledger();
    let stamps = ledger.stamps(site);
    let is_new = |day: &Packed| !stamps.get(&day.machine).is_some_and(|known| known.contains_key(&day.date));
    let of_site: usize = stamps.values().map(BTreeMap::len).sum();
    (of_site >= OF_SITE_MAX || ledger.days() >= OF_ALL_MAX) && days.iter().any(is_new)
}
