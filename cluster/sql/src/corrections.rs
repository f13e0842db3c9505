//! Applies the corrections of the sites to the rows of the table.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use millpond_core::{
    correction::{Selected, revised},
    time::Timestamp,
};

use crate::{
    bounds::{Bounds, has},
    rows::Reading,
};

/// By site.
#[derive(Default)]
pub struct Corrections {
    sites: BTreeMap<String, Selected>,
    have_applied: AtomicBool,
}

impl FromIterator<(String, Selected)> for Corrections {
    fn from_iter<I: IntoIterator<Item = (String, Selected)>>(sites: I) -> Corrections {
        Corrections { sites: sites.into_iter().collect(), have_applied: AtomicBool::new(false) }
    }
}

impl Corrections {
    pub(super) fn have_applied(&self) -> bool {
        self.have_applied.load(Relaxed)
    }

    /// Whether readings of a device are stored under another name.
    pub(super) fn has_former_name(&self, device: &str) -> bool {
        self.sites.values().flat_map(|of| of.overlay.renames()).any(|(_, name)| name == device)
    }

    /// `None` for a reading that is replaced or void.
    pub(super) fn apply<'a>(&'a self, stored: Reading<'a>) -> Option<Reading<'a>> {
        let Some(changes) = self.sites.get(stored.site).and_then(|of| of.overlay.changes(stored.device)) else {
            return (!revised::is_reserved(stored.device)).then_some(stored);
        };
        let corrected = changes.value(stored.device, stored.metric, stored.time.0, stored.value);
        if corrected.is_none_or(|(_, value, is_void)| is_void || value != stored.value) {
            self.have_applied.store(true, Relaxed);
        }
        let (device, value, is_void) = corrected?;
        (!is_void && !revised::is_reserved(device)).then_some(Reading { device, value, ..stored })
    }

    /// The readings that only the corrections have.
    pub(super) fn each_own(&self, bounds: &Bounds, see: &mut dyn FnMut(&Reading<'_>)) {
        let range = bounds.start.0..bounds.end.0;
        for (site, selected) in self.sites.iter().filter(|(site, _)| has(&bounds.sites, site)) {
            let Ok(()) = selected.each_run::<Infallible>(range.clone(), &mut |run| {
                let is_asked = has(&bounds.devices, run.device) && has(&bounds.metrics, run.metric);
                for (row, time) in run.times.iter().enumerate().take_while(|_| is_asked) {
                    self.have_applied.store(true, Relaxed);
                    see(&Reading {
                        time: Timestamp(*time),
                        device: run.device,
                        metric: run.metric,
                        value: run.value(row),
                        quality: run.quality_of(row),
                        site,
                    });
                }
                Ok(range.clone())
            });
        }
    }
}
