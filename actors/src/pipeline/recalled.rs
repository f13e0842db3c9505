//! Computes the panes of a journal that the site has got back: a branch, or the journal of a replaced box.
//!
//! It has no checkpoint and can be weeks long, so only its first and its last panes are kept. In those it meets other
//! journals, and the others are right as it has published them.

use std::ops::ControlFlow;

use millpond_core::{
    content,
    ids::Seq,
    record::Class,
    window::{Pane, Whose},
};
use millpond_store::{ReadError, Reader};

use super::{
    failover::{self, Recovered},
    recovery::{self, RecoveryError},
};
use crate::{
    panes::{
        branch_totals::{Panes, name_of},
        partial_panes::size,
    },
    settings::Settings,
};

/// The closed panes at each end of a window have about so many metrics.
const METRICS_MAX: usize = 30_000;

/// The panes of a branch are those of its events alone. If the replica `is_whole`, an empty one stands for a published
/// pane that has only earlier events. The panes of another journal are those that it has not published.
///
/// # Errors
/// When the replica cannot be read, or one of its records makes windows fail.
pub fn recover(settings: &Settings, copy: &Reader, of: Whose, is_whole: bool) -> Result<Recovered, RecoveryError> {
    let mut windows = Vec::from_iter(settings.windows.iter().map(|_| Ends::new(METRICS_MAX)));
    let replayed = recovery::replay_alone(settings, copy, &mut |replayed| {
        replayed.signals.clear();
        for (index, ends) in windows.iter_mut().enumerate() {
            failover::take_fired(replayed, index).into_iter().for_each(|pane| ends.add(pane));
        }
    })?;
    let mut panes = Panes::new();
    let mut whole = Vec::new();
    for (mut ends, window) in windows.into_iter().zip(&replayed.windows) {
        panes.append(&mut ends.first);
        panes.append(&mut ends.last);
        panes.extend(window.panes.open().into_iter().map(|pane| (name_of(&pane), pane)));
        if is_whole && !ends.has_dropped {
            whole.push(window.panes.spec().name.clone());
        }
    }
    if of.incarnation.is_branch() {
        add_empty(&mut panes, copy, &whole)?;
    } else {
        remove_published(&mut panes, copy)?;
    }
    let panes = panes.into_values().map(|pane| Pane { of: Some(of), ..pane }).collect();
    Ok(Recovered::new(settings, replayed, panes))
}

fn add_empty(panes: &mut Panes, copy: &Reader, windows: &[String]) -> Result<(), ReadError> {
    each_published(copy, |pane| {
        if windows.contains(&pane.window) {
            panes.entry(name_of(&pane)).or_insert_with(|| Pane { metrics: Vec::new(), share: None, ..pane });
        }
    })
}

fn remove_published(panes: &mut Panes, copy: &Reader) -> Result<(), ReadError> {
    each_published(copy, |published| {
        let name = name_of(&published);
        let Some(pane) = panes.get_mut(&name) else { return };
        pane.revision = published.revision.saturating_add(1);
        if size(&published) > size(pane) || size(&published) == size(pane) && !published.open {
            panes.remove(&name);
        }
    })
}

fn each_published(copy: &Reader, mut each: impl FnMut(Pane)) -> Result<(), ReadError> {
    copy.scan(Class::Pane, Seq(0), |row| {
        let panes = copy.decode_or_report(&content::PANES, &row).into_iter();
        panes.filter(|pane| pane.of.is_none() && !pane.merged).for_each(&mut each);
        ControlFlow::Continue(())
    })
}

/// The first and the last panes of a window.
#[derive(Default)]
struct Ends {
    metrics_max: usize,
    first: Panes,
    first_metrics: usize,
    last: Panes,
    last_metrics: usize,
    has_dropped: bool,
}

impl Ends {
    fn new(metrics_max: usize) -> Ends {
        Ends { metrics_max, ..Ends::default() }
    }

    fn add(&mut self, pane: Pane) {
        let weight = |pane: &Pane| pane.metrics.len().max(1);
        let name = name_of(&pane);
        if let Some(earlier) = self.first.get_mut(&name) {
            *earlier = pane;
            return;
        }
        if self.first_metrics < self.metrics_max {
            self.first_metrics += weight(&pane);
            self.first.insert(name, pane);
            return;
        }
        self.last_metrics += weight(&pane);
        if let Some(earlier) = self.last.insert(name, pane) {
            self.last_metrics -= weight(&earlier);
        }
        while self.last_metrics > self.metrics_max
            && let Some((_, oldest)) = self.last.pop_first()
        {
            self.last_metrics -= weight(&oldest);
            self.has_dropped = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::panes::branch_totals::tests::pane;

    #[test]
    fn of_many_panes_the_first_and_the_last_stay_with_their_revisions() {
        let mut ends = Ends::new(2);
        (0..4).for_each(|second| ends.add(pane(second, &[1.0])));
        assert!(!ends.has_dropped);
        (4..100).for_each(|second| ends.add(pane(second, &[1.0])));
        [0, 50, 99].into_iter().for_each(|second| ends.add(pane(second, &[1.0, 2.0])));
        let kept =
            ends.first.values().chain(ends.last.values()).map(|pane| (pane.start.as_millis() / 1000, size(pane)));
        assert_eq!(Vec::from_iter(kept), [(0, 2), (1, 1), (98, 1), (99, 2)]);
        assert!(ends.has_dropped);
    }
}
