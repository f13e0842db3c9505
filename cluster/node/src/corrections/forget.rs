//! Forgets a device of this site: makes its tombstones, and has the nodes that are up erase it.

use millpond_api::{
    corrections::{ForgottenDevice, NEVER_REACHED},
    peers::PeerApi,
};
use millpond_core::{
    correction::{Book, Entry},
    forgotten::{Groups, Position, Tombstone},
    level::Level,
    stream::Lineage,
    time::{Span, Timestamp},
};
use millpond_query::{
    ApiError, Query,
    corrected::View,
    read::Pages,
    scope::{Catalogue, Scope},
};

use super::{
    Corrector,
    erasing::{ERASE, POSITION},
};

/// The events that are ahead are read in pages of this size.
const PAGE: usize = 10_000;

const NOT_REACHED_FROM_A_SITE: [&str; 3] = [
    "receivers whose sharing policy no longer has the device",
    "receivers of an earlier version, until they are upgraded: health names them",
    "what a cell has passed on to the cloud above, except for shifts",
];

pub(super) async fn forget(corrector: &Corrector, device: &str) -> Result<ForgottenDevice, ApiError> {
    let plane = &corrector.node.plane;
    if plane.env.time().verdict.contradiction().is_some_and(|by| by < Span::ZERO) {
        let why = "this node's clock is ahead, so later events would be erased too: set it, or use another node";
        return Err(ApiError::Invalid(why.to_owned()));
    }
    let last = last_time(corrector, device).await?;
    let mut stones = of_former_names(plane.site.rows.corrections().own(), device)?;
    let own = tombstone(corrector, device, last).await?;
    let until = own.until;
    stones.push(own.clone());
    for result in results_of(corrector, &stones).await? {
        stones.push(tombstone(corrector, &result, None).await?);
    }
    let names = stones.iter().map(|stone| stone.device.clone()).collect();
    stones.extend(of_revised_readings(plane.site.rows.corrections().own(), &stones));
    for stone in stones {
        corrector.write(Entry::Forgotten(stone)).await?;
    }
    corrector.erasing.erase_now(own.clone()).await?;
    if plane.site.level() >= Level::POSITIONS {
        // A peer that does not respond follows the tombstone when it gets it.
        let _ = peers(corrector).ask(ERASE, &own).await?;
    }
    if !corrector.node.site.has_copies().await? {
        let why = format!("{device} is forgotten on this node, but too few peers have confirmed it: repeat this later");
        return Err(ApiError::Unconfirmed(why));
    }
    let not_reached = NEVER_REACHED.iter().chain(&NOT_REACHED_FROM_A_SITE).map(|what| (*what).to_owned()).collect();
    Ok(ForgottenDevice { device: device.to_owned(), names, until: until.as_millis(), not_reached })
}

/// The result devices of streams and models that can have values of these devices.
async fn results_of(corrector: &Corrector, stones: &[Tombstone]) -> Result<Vec<String>, ApiError> {
    let mut lineages = corrector.node.plane.lineages();
    lineages.extend(corrector.node.configuration.models.lock().iter().map(|model| model.stream().lineage()));
    if lineages.iter().all(|lineage| lineage.prefix.is_empty()) {
        return Ok(Vec::new());
    }
    let scope = Scope { tenant: None, site: Some(corrector.node.site.site_name()) };
    let mut others = corrector.node.device_names(&scope).await?.items;
    let mut inputs = Vec::from_iter(stones.iter().map(|stone| stone.device.clone()));
    others.retain(|name| !inputs.contains(name));
    let mut next = 0;
    while let Some(input) = inputs.get(next).cloned() {
        inputs.extend(others.extract_if(.., |name| Lineage::is_made_of(&lineages, name, &input)));
        next += 1;
    }
    Ok(inputs.split_off(stones.len()))
}

/// The same tombstones for the names under which revisions of their devices are stored.
fn of_revised_readings(book: &Book, stones: &[Tombstone]) -> Vec<Tombstone> {
    let of_stone = |stone: &Tombstone| {
        let names = book.revisions().stored_names(&stone.device).into_iter();
        Vec::from_iter(names.map(|device| Tombstone { device, groups: Groups::default(), ..stone.clone() }))
    };
    stones.iter().flat_map(of_stone).collect()
}

fn peers(corrector: &Corrector) -> &(dyn PeerApi + 'static) {
    &*corrector.node.site
}

/// The tombstone for the name that the device has now. `last` is the time of its latest event.
async fn tombstone(corrector: &Corrector, device: &str, last: Option<Timestamp>) -> Result<Tombstone, ApiError> {
    let plane = &corrector.node.plane;
    // Receivers tell a new tombstone by its version.
    let earlier = plane.site.rows.corrections().own().forgotten().get(device).map(Tombstone::version);
    let until = plane.env.time().wall.max(Timestamp(earlier.map_or(0, |version| version as i64 + 1)));
    let settings = plane.settings.now();
    let groups = Groups::named(device, &settings.windows, &settings.rules, &settings.plant.now());
    let mut stone = Tombstone { groups, ..Tombstone::new(device, until) };
    if plane.site.level() >= Level::POSITIONS {
        stone.positions = positions(corrector).await?;
        add_times_ahead(corrector, &mut stone).await?;
        return Ok(stone);
    }
    let why = match last.filter(|last| *last > until) {
        Some(last) => format!("{device} has a reading of {last}, so later readings would be erased too"),
        None if !stone.groups.is_empty() => format!("a group is named {device} too, and would lose its results"),
        None => return Ok(stone),
    };
    Err(ApiError::Invalid(format!("{why}: repeat this after `millpond upgrade --confirm`")))
}

/// Of a node that is down, the position is the last record that this node knows of.
async fn positions(corrector: &Corrector) -> Result<Vec<Position>, ApiError> {
    let mut positions = corrector.node.site.positions().await?;
    positions.extend(corrector.node.plane.position());
    let responses = peers(corrector).ask(POSITION, &()).await?;
    positions.extend(responses.given.into_iter().filter_map(|(_, position)| position));
    Ok(Position::furthest(positions))
}

async fn add_times_ahead(corrector: &Corrector, stone: &mut Tombstone) -> Result<(), ApiError> {
    let mut start = Timestamp(stone.until.0 + 1);
    loop {
        let query = Query {
            scope: Scope { tenant: None, site: Some(corrector.node.site.site_name()) },
            limit: PAGE,
            view: View::as_sent(),
            ..Query::of_events(&stone.device, start..Timestamp::MAX)
        };
        let page = corrector.node.query(query).await?;
        let millisecond = |ms: f64| (Timestamp::from_millis(ms as i64), Timestamp::from_millis(ms as i64 + 1));
        stone.add_ahead(page.points.iter().map(|(ms, _)| millisecond(*ms)));
        match page.points.last().filter(|_| page.truncated) {
            Some((ms, _)) => start = millisecond(*ms).1,
            None => return Ok(()),
        }
    }
}

/// `None` for a device without events. A deleted device may still have some.
async fn last_time(corrector: &Corrector, device: &str) -> Result<Option<Timestamp>, ApiError> {
    let node = &corrector.node;
    let newest = Query {
        scope: Scope { tenant: None, site: Some(node.site.site_name()) },
        limit: 0,
        ..Query::of_newest(device)
    };
    let stored = node.query(newest).await?.points.iter().map(|(time_ms, _)| *time_ms as i64).max();
    let was_forgotten = node.plane.site.rows.corrections().own().forgotten().get(device).is_some();
    let seen = match corrector.own_device(device).await {
        Ok(known) => known.last_time.flatten(),
        Err(ApiError::NotFound(_)) if stored.is_some() || was_forgotten => None,
        Err(error) => return Err(error),
    };
    Ok(stored.max(seen).map(Timestamp::from_millis))
}

/// A tombstone for each other name under which readings of the device are stored.
fn of_former_names(book: &Book, device: &str) -> Result<Vec<Tombstone>, ApiError> {
    let mut stones = Vec::new();
    for target in book.targets(device, Timestamp::MIN..Timestamp::MAX) {
        let before = book.forgotten().get(&target.device).map_or(Timestamp::MIN, |stone| Timestamp(stone.until.0 + 1));
        if target.start > before {
            return Err(ApiError::Invalid(format!(
                "what was sent as {} before {} is the past of another device, and would be erased too: undo that rename, \
                 or forget the other device first",
                target.device, target.start
            )));
        }
        if target.device != device {
            stones.push(Tombstone::new(&target.device, Timestamp(target.end.0 - 1)));
        }
    }
    Ok(stones)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use millpond_core::correction::{Action, Correction, Signature, Target};

    use super::*;

    fn renamed(book: &mut Book, from: &str, to: &str, end: i64) {
        let range = Timestamp::MIN..Timestamp(end);
        let targets: Vec<Target> = book.targets(from, range.clone());
        book.add(Entry::Made(Arc::new(Correction {
            id: format!("to-{to}"),
            device: from.to_owned(),
            metric: String::new(),
            start: range.start,
            end: range.end,
            action: Action::Rename { to: to.to_owned() },
            targets,
            order: end,
            made: Signature::default(),
        })));
    }

    #[test]
    fn a_former_name_is_forgotten_only_up_to_its_rename() {
        let mut book = Book::default();
        renamed(&mut book, "raeder", "reader", 100);
        assert_eq!(of_former_names(&book, "reader"), Ok(vec![Tombstone::new("raeder", Timestamp(99))]));
    }

    #[test]
    fn the_past_of_another_device_is_not_forgotten() {
        let mut book = Book::default();
        renamed(&mut book, "reader", "old-reader", 100);
        assert!(matches!(of_former_names(&book, "reader"), Err(ApiError::Invalid(_))));
    }
}
