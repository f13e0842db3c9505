//! Publishes the merged first answers of the site's nodes, for sinks.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    revision::{ALL_KEYS, Times, Work},
    time::Span,
    window::{GroupBy, Pane, Published, WindowSpec},
};
use millpond_query::ApiError;

use super::{Step, are_all_up, ended_until, panes::key_of, published::Journals};

const KEYS_MAX: usize = 256;
const PANES_MAX: usize = 4000;

impl Step<'_> {
    pub(super) async fn publish_totals(&mut self, spec: &Arc<WindowSpec>) -> Result<(), ApiError> {
        let journals = Journals::of(self.node, spec).await?;
        let are_all_up = are_all_up(self.node);
        while self.has_time() {
            let mut others = self.ranges.clone();
            let Some((keys, times)) = others.take_group(KEYS_MAX) else { break };
            let wanted = if keys == [ALL_KEYS] { &[][..] } else { &keys };
            let (done, published) = first_page(&journals, spec, wanted, times).await?;
            let totals = self.complete(spec, done, &published);
            self.store(totals).await?;
            // A device that has moved may have yet to close its pane at one of its nodes.
            let recent = done.after(ended_until(self.node, spec).saturating_sub(spec.idle_after));
            for key in &keys {
                if let Some(recent) = recent.filter(|_| self.task.work == Work::Parts && spec.by == GroupBy::Device) {
                    self.wait_for_parts(spec, key, recent);
                }
                if !are_all_up {
                    self.marks.add(self.task.with(Work::PartsOfAbsent), key, done);
                }
                times.after(done.last).into_iter().for_each(|rest| others.add(key, rest));
            }
            self.ranges = others;
        }
        Ok(())
    }

    /// The totals of the panes that have as many parts as the one before them, or have had the time for that.
    fn complete(&mut self, spec: &WindowSpec, times: Times, published: &[Published]) -> Vec<Pane> {
        let members = self.node.plane.site.view().peers + 1;
        let overdue_until = ended_until(self.node, spec).saturating_sub(spec.idle_after);
        let mut parts_before: BTreeMap<&str, usize> = BTreeMap::new();
        let mut totals = Vec::new();
        for known in published {
            let Some(first) = &known.first else { continue };
            let before = parts_before.insert(&first.key, known.parts);
            let expected = if spec.by == GroupBy::Device { members.min(2) } else { before.unwrap_or(members) };
            let Some(total) = known.next_total().filter(|_| spec.times_of(first).overlaps(times)) else { continue };
            if first.end <= overdue_until || !first.open && known.parts >= expected {
                totals.push(total);
            } else {
                self.wait_for_parts(spec, key_of(spec, first), Times::at(first.end));
            }
        }
        totals
    }

    fn wait_for_parts(&mut self, spec: &WindowSpec, key: &str, ends: Times) {
        let task = self.task.with(Work::OverdueParts).waiting_for(ends.last.saturating_add(spec.idle_after));
        self.marks.add(task, key, ends);
    }
}

/// The first of these times whose panes fit into a page, and these panes after those that precede them.
async fn first_page(
    journals: &Journals<'_>,
    spec: &WindowSpec,
    keys: &[String],
    mut times: Times,
) -> Result<(Times, Vec<Published>), ApiError> {
    loop {
        let length = times.last.since(times.first);
        let limit = if length > spec.slice_length() { PANES_MAX } else { usize::MAX };
        let with_earlier = Times::new(times.first.saturating_sub(spec.slice_length()), times.last);
        match journals.panes(keys, with_earlier, limit).await? {
            Some(published) => return Ok((times, published)),
            None => times.last = times.first.saturating_add(Span(length.0 / 4)),
        }
    }
}
