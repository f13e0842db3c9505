//! Finds the episodes that live rules have not seen, and adds them to the alerts as ended.

use millpond_api::windows::PaneQuery;
use millpond_core::{
    revision::{ALL_KEYS, Ranges, Times, Work},
    rule::{Condition, Occurrence, RuleSpec, Trial},
    time::{Span, Timestamp},
};
use millpond_query::{ApiError, corrected::View};

use super::Step;
use crate::services::run::{Evaluator, Trials, invalid};

/// The keys of a window whose panes are read together.
const KEYS_MAX: usize = 1000;

impl Step<'_> {
    pub(super) async fn find_episodes(&mut self, rule: &RuleSpec) -> Result<(), ApiError> {
        if !rule.finds_late_episodes() {
            self.ranges = Ranges::default();
        }
        let is_on_window = matches!(rule.when, Condition::Window { .. });
        while self.has_time() {
            let mut others = self.ranges.clone();
            let Some((keys, times)) = others.take_group(if is_on_window { KEYS_MAX } else { 1 }) else { break };
            let mut episodes = Vec::new();
            if let Condition::Window { window, .. } = &rule.when {
                episodes = self.episodes_in_panes(rule, window, &keys, times).await?;
            }
            for device in keys.iter().filter(|_| !is_on_window).flat_map(|key| self.names_of(key)) {
                let mut found = self.episodes_in_events(rule, &device, times, View::default()).await?;
                // A correction adds only what it causes. The rule may be younger than the corrected readings.
                if self.task.work == Work::Values && !found.is_empty() {
                    let as_sent = self.episodes_in_events(rule, &device, times, View::as_sent()).await?;
                    found.retain(|episode| !as_sent.iter().any(|other| other.overlaps(episode)));
                }
                episodes.append(&mut found);
            }
            episodes.retain(|episode| episode.fired.since <= times.last && times.first <= episode.end());
            self.node.plane.add_episodes(episodes).await?;
            self.ranges = others;
        }
        Ok(())
    }

    async fn episodes_in_events(
        &self,
        rule: &RuleSpec,
        device: &str,
        times: Times,
        view: View,
    ) -> Result<Vec<Occurrence>, ApiError> {
        let mut trials = Trials::new(rule, self.node.plane.settings.now().plant.now())?;
        trials.last = times.last;
        let mut run = self.run();
        run.view = view;
        run.metrics = trials.metrics();
        let devices = [device.to_owned()];
        let start = times.first.saturating_sub(rule.lead());
        let after = times.last.saturating_add(Span(1));
        let site = self.node.site.site_name();
        run.before(device, start, 1).await?.iter().for_each(|batch| trials.events(&site, batch));
        trials = run.feed(trials, &devices, start..after).await?;
        if !trials.has_enough(after) {
            trials = run.feed(trials, &devices, after..Timestamp::MAX).await?;
        }
        let mut episodes = Vec::from_iter(trials.all.values_mut().flat_map(|trial| trial.finish(Timestamp::MIN)));
        // The readings before the range show what was true, and not when it became so.
        if matches!(rule.when, Condition::Sequence { .. }) {
            episodes.retain(|episode| episode.fired.since >= start);
        }
        Ok(episodes)
    }

    async fn episodes_in_panes(
        &self,
        rule: &RuleSpec,
        window: &str,
        keys: &[String],
        times: Times,
    ) -> Result<Vec<Occurrence>, ApiError> {
        let plane = &self.node.plane;
        let settings = plane.settings.now();
        // The panes of a window by node have the same key at all nodes, so only a lone node can tell its own.
        let spec = settings.windows.iter().find(|spec| spec.name == window);
        let Some(spec) = spec.filter(|_| self.task.node.is_none() || !plane.site.view().has_peers) else {
            return Ok(Vec::new());
        };
        let mut trial = Trial::new(rule, &settings.plant.now()).map_err(invalid)?;
        let key = (keys.len() == 1 && keys[0] != ALL_KEYS).then(|| keys[0].clone());
        let asked = PaneQuery { window: window.to_owned(), key, ..PaneQuery::default() };
        let ends = Times::new(times.first.saturating_sub(rule.hold + spec.length()), plane.env.wall().max(times.last));
        let has_enough = |trial: &Trial, next, _| next > times.last && !trial.holds_since(times.last);
        self.run().feed_panes(&mut trial, asked, ends, has_enough).await?;
        let mut episodes = trial.finish(Timestamp::MIN);
        episodes.retain(|episode| keys.iter().any(|key| key == ALL_KEYS || **key == *episode.fired.key));
        Ok(episodes)
    }
}
