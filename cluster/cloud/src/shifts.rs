//! The stored shifts of the sites. They are shared rows of the cloud's own site, so all its nodes have them.

use std::collections::BTreeSet;

use millpond_core::{
    plant::ledger::{Packed, Row},
    record::{self, Class},
};
use millpond_proto::{
    sites::Answer,
    uplink::shifts::{Request, Response, compare},
};
use millpond_query::ApiError;

use crate::Cloud;

/// Days of machines, from one site and from all. Each takes about 200 bytes of memory.
const OF_SITE_MAX: usize = 1_000_000;
const OF_ALL_MAX: usize = 5_000_000;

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
                Packed { site: site.to_owned(), ..packed }
            }));
        }
        match plane.store_plant(rows).await {
            Ok(()) => Answer::Shifts(Response::Stored),
            Err(_) => Answer::Busy { retry_ms: 1000 },
        }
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
