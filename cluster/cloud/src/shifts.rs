//! The stored shifts of the sites. They are shared rows of the cloud's own site, so all its nodes have them.

use std::collections::BTreeSet;

use millpond_core::{
    plant::clock::Date,
    plant::ledger::{Packed, Row},
    record::{self, Class},
};
use millpond_proto::{
    sites::Answer,
    uplink::shifts::{BYTES_MAX, Request, Response, compare, list, wanted},
};
use millpond_query::{ApiError, budget::Meter};

use crate::Cloud;

/// Days of machines, from one site and from all. Each takes about 200 bytes of memory.
const OF_SITE_MAX: usize = 1_000_000;
const OF_ALL_MAX: usize = 5_000_000;

const BUSY: Answer = Answer::Busy { retry_ms: 1000 };

impl Cloud {
    /// The sites of a tenant, or all, that have delivered shifts.
    pub fn sites_with_shifts(&self, tenant: Option<&str>) -> Vec<String> {
        let ledger = self.inner.plane.site.rows.ledger();
        ledger.sites().filter(|site| self.is_of(tenant, site)).map(str::to_owned).collect()
    }

    pub(crate) async fn take_shifts(&self, site: &str, request: &[u8]) -> Answer {
        let plane = &self.inner.plane;
        let refused = |why: &str| Answer::Shifts(Response::Refused(why.to_owned()));
        // The events of such a site are not stored here either.
        if self.inner.settings.kept_out(site).contains(&Class::Raw) {
            return Answer::Shifts(Response::Differs(Vec::new()));
        }
        let days = match record::decode(request) {
            Err(_) => return refused("it cannot read them"),
            Ok(Request::Offer(blocks)) => {
                return Answer::Shifts(compare(plane.site.rows.ledger().stamps(site), &blocks));
            }
            Ok(Request::List(after)) => {
                return Answer::Shifts(list(plane.site.rows.ledger().stamps(site), after.as_ref()));
            }
            Ok(Request::Fetch(blocks, differing)) => {
                let wanted = wanted(plane.site.rows.ledger().stamps(site), &blocks, &differing);
                return self.first_days(site, wanted).await.map_or(BUSY, |days| Answer::Shifts(Response::Days(days)));
            }
            Ok(Request::Store(days)) => days,
        };
        if self.is_too_full_for(site, &days) {
            return refused("it has as many as it keeps");
        }
        let forgotten = self.inner.forgotten(site);
        let mut rows = Vec::new();
        for packed in days {
            let Some(day) = packed.day() else { return refused("it cannot read them") };
            let is_forgotten = |name: &str| forgotten.get(name).is_some_and(|until| day.start() <= *until);
            rows.push(Row::Day(if is_forgotten(&packed.machine) || is_forgotten(&day.source) {
                Packed::erased(site, &packed.machine, packed.date)
            } else {
                let Ok(stored) = self.first_days(site, vec![(packed.machine.clone(), packed.date)]).await else {
                    return BUSY;
                };
                let now = self.inner.env.wall();
                stored.iter().fold(Packed { site: site.to_owned(), ..packed }, |new, stored| new.replacing(stored, now))
            }));
        }
        match plane.store_plant(rows).await {
            Ok(()) => Answer::Shifts(Response::Stored),
            Err(_) => BUSY,
        }
    }

    /// As many as fit into a message, without the erased ones.
    async fn first_days(&self, site: &str, wanted: Vec<(String, Date)>) -> Result<Vec<Packed>, ApiError> {
        let mut days: Vec<Packed> = Vec::new();
        let mut bytes = 0;
        for (machine, date) in wanted {
            let found = self.inner.plane.days(site, &machine, date..=date, Meter::default()).await?;
            for day in found.into_iter().filter(|day| !day.bytes.is_empty()) {
                bytes += day.bytes.len();
                days.push(day);
            }
            if bytes >= BYTES_MAX {
                break;
            }
        }
        Ok(days)
    }

    fn is_too_full_for(&self, site: &str, days: &[Packed]) -> bool {
        let ledger = self.inner.plane.site.rows.ledger();
        let stamps = ledger.stamps(site);
        let is_new = |day: &Packed| !stamps.get(&day.machine).is_some_and(|known| known.contains_key(&day.date));
        let of_site: usize = stamps.values().map(std::collections::BTreeMap::len).sum();
        (of_site >= OF_SITE_MAX || ledger.days() >= OF_ALL_MAX) && days.iter().any(is_new)
    }

    /// Erases the shifts of forgotten devices.
    pub(crate) async fn erase_shifts(&self, tenant: &str, names: &BTreeSet<String>) -> Result<(), ApiError> {
        let mut rows = Vec::new();
        for site in self.sites_with_shifts(Some(tenant)) {
            let ledger = self.inner.plane.site.rows.ledger();
            for (machine, days) in ledger.stamps(&site).iter().filter(|(machine, _)| names.contains(*machine)) {
                rows.extend(days.keys().map(|date| Row::Day(Packed::erased(&site, machine, *date))));
            }
        }
        self.inner.plane.store_plant(rows).await
    }
}
