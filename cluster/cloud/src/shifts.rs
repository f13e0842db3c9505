//! The stored shifts of the sites. They are shared rows of the cloud's own site, so all its nodes have them.

use std::collections::BTreeSet;

use millpond_cluster::sites::days::{first_days, store_days};
use millpond_core::{
    plant::ledger::{Packed, Row},
    record::{self, Class},
};
use millpond_proto::{
    sites::Answer,
    uplink::shifts::{Request, Response, compare, list, wanted},
};
use millpond_query::ApiError;

use crate::{Cloud, forget::Forget};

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
                return Answer::Shifts(list(plane.site.rows.ledger().stamps(site), after.as_ref(), |_| true));
            }
            Ok(Request::Fetch(blocks, differing)) => {
                let wanted = wanted(plane.site.rows.ledger().stamps(site), &blocks, &differing);
                return first_days(plane, site, wanted).await.map_or(BUSY, |days| Answer::Shifts(Response::Days(days)));
            }
            Ok(Request::Store(days)) => days,
        };
        let forgotten = self.inner.forgotten(site);
        match store_days(plane, site, days, &|name| forgotten.get(name).copied()).await {
            Ok(()) => Answer::Shifts(Response::Stored),
            Err(ApiError::Invalid(why)) => refused(&why),
            Err(_) => BUSY,
        }
    }

    /// Erases the shifts of forgotten devices.
    pub(crate) async fn erase_shifts(&self, forget: &Forget, names: &BTreeSet<String>) -> Result<(), ApiError> {
        let mut rows = Vec::new();
        for site in self.sites_with_shifts(Some(&forget.tenant)).into_iter().filter(|site| forget.holds_at(site)) {
            let ledger = self.inner.plane.site.rows.ledger();
            for (machine, days) in ledger.stamps(&site).iter().filter(|(machine, _)| names.contains(*machine)) {
                rows.extend(days.keys().map(|date| Row::Day(Packed::erased(&site, machine, *date))));
            }
        }
        self.inner.plane.store_plant(rows).await
    }
}
