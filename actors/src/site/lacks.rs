//! The sites that the totals of a cloud may lack at present. The cloud finds them. Queries, subscribers and a cloud above
//! get them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::windows::{self, Lack, PaneQuery};
use millpond_core::{
    time::Timestamp,
    window::{Pane, WindowSpec},
};
use millpond_query::warnings::{Missing, Warning};
use parking_lot::RwLock;

use crate::panes::cross_site_windows::{is_of_groups, tenant_of};

/// Further sites are only counted.
const NAMED_MAX: usize = 12;

#[derive(Debug, Default)]
pub struct Lacks(RwLock<Vec<Lacking>>);

#[derive(Clone, Debug)]
pub struct Lacking {
    pub tenant: String,
    pub lack: Lack,
    /// Otherwise the site is connected, and only closes its pane later than others.
    pub is_lasting: bool,
}

impl Lacking {
    fn concerns(&self, window: &str, tenant: Option<&str>, end: Timestamp) -> bool {
        self.lack.window == window
            && tenant.is_none_or(|tenant| self.tenant == tenant)
            && self.lack.after < Some(end.as_millis())
    }
}

impl Lacks {
    pub fn set(&self, all: Vec<Lacking>) {
        *self.0.write() = all;
    }

    /// A pane as users get it.
    pub fn shown(&self, spec: &WindowSpec, pane: &Pane) -> windows::Pane {
        let mut shown = windows::Pane::from(pane);
        if pane.merged
            && is_of_groups(spec)
            && let Some(tenant) = tenant_of(spec, &pane.key)
        {
            let all = self.0.read();
            let lacking = all.iter().filter(|of| of.concerns(&spec.name, Some(tenant), pane.end)).take(NAMED_MAX);
            shown.lacks.extend(BTreeSet::from_iter(lacking.map(|of| of.lack.site.clone())));
        }
        shown
    }

    /// For a list of panes whose newest has this end.
    pub fn warnings(&self, asked: &PaneQuery, newest: Option<Timestamp>) -> Vec<Warning> {
        let concerns = |of: &&Lacking| {
            let end = if of.is_lasting { asked.end.or(Some(Timestamp::MAX)) } else { newest };
            end.is_some_and(|end| of.concerns(&asked.window, asked.tenant.as_deref(), end))
        };
        let warning = |Lack { after, site, why, .. }: Lack| {
            let which = after.map(|ms| format!(" that end after {}", Timestamp::from_millis(ms))).unwrap_or_default();
            let message = format!("panes{which} may lack {site}: {why}");
            Warning { after, ..Warning::new(String::new(), Missing::Panes, message) }
        };
        few(self.0.read().iter().filter(concerns)).into_iter().map(warning).collect()
    }

    /// For a cloud above.
    pub fn lasting(&self) -> Vec<Lack> {
        few(self.0.read().iter().filter(|of| of.is_lasting))
    }
}

/// The first ones, and for each window one that stands for the others.
fn few<'a>(all: impl Iterator<Item = &'a Lacking>) -> Vec<Lack> {
    let mut all = all.map(|of| &of.lack);
    let mut named = Vec::from_iter(all.by_ref().take(NAMED_MAX).cloned());
    let mut further = BTreeMap::<&str, Vec<Option<i64>>>::new();
    all.for_each(|lack| further.entry(&lack.window).or_default().push(lack.after));
    named.extend(further.into_iter().map(|(window, times)| Lack {
        after: times.iter().copied().min().flatten(),
        site: format!("{} further sites", times.len()),
        why: "see `millpond site list`".to_owned(),
        window: window.to_owned(),
    }));
    named
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacks(sites: usize) -> Lacks {
        let lack =
            |number| Lack { after: Some(1000), site: format!("site-{number}"), why: String::new(), window: "w".into() };
        Lacks(
            Vec::from_iter((0..sites).map(|n| Lacking { tenant: "acme".into(), lack: lack(n), is_lasting: true }))
                .into(),
        )
    }

    #[test]
    fn only_later_panes_of_the_same_window_and_tenant_get_a_warning() {
        let count = |window: &str, tenant: &str, end_ms| {
            let end = Some(Timestamp::from_millis(end_ms));
            let asked = PaneQuery { window: window.into(), tenant: Some(tenant.into()), end, ..PaneQuery::default() };
            lacks(1).warnings(&asked, None).len()
        };
        assert_eq!(count("w", "acme", 1001), 1);
        assert_eq!([count("w", "acme", 1000), count("v", "acme", 1001), count("w", "other", 1001)], [0; 3]);
    }

    #[test]
    fn many_sites_are_counted() {
        let all = lacks(3000).lasting();
        assert_eq!(all.len(), NAMED_MAX + 1);
        assert_eq!(all[NAMED_MAX].site, "2988 further sites");
    }
}
