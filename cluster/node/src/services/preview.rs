//! The preview of a rule: a [run](super::run) that stores nothing.

use millpond_api::{
    other_sites::OtherSiteApi,
    queries::QueryApi,
    rules::{Preview, PreviewedAlert},
    windows::PaneQuery,
};
use millpond_core::{
    definitions::{DefinitionKind, DefinitionSet},
    revision::Times,
    rule::{Condition, RuleSpec, Trial},
    time::{Span, Timestamp},
};
use millpond_query::{
    ApiError, DEFAULT_TENANT,
    scope::Scope,
    warnings::{Missing, Warning, Warnings},
};

use super::{
    Combined,
    run::{Run, Trials, invalid},
};
use crate::unheard;

/// Maximum number of events that are read, which takes up to a minute.
const EVENTS_MAX: u64 = 50_000_000;

/// The same for panes.
const PANES_MAX: u64 = 5_000_000;

/// The name of a rule without one.
const UNNAMED: &str = "preview";

impl Combined {
    pub(super) async fn preview(&self, text: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        let rule = self.rule_of(text)?;
        let plant = self.plane.settings.now().plant.now();
        let mut run = Run::new(self, Scope::default());
        let (trials, mut truncated) = if let Condition::Window { window, .. } = &rule.when {
            let mut trial = Trial::new(&rule, &plant).map_err(invalid)?;
            let asked =
                PaneQuery { window: window.clone(), tenant: Some(DEFAULT_TENANT.to_owned()), ..PaneQuery::default() };
            let ends = Times::new(start.saturating_add(Span(1)), end.max(start.saturating_add(Span(1))));
            run.feed_panes(&mut trial, asked, ends, |_, _, count| count >= PANES_MAX).await?;
            (vec![(String::new(), trial)], run.count >= PANES_MAX)
        } else {
            let mut trials = Trials::new(&rule, plant)?;
            trials.room = EVENTS_MAX;
            run.metrics = trials.metrics();
            let trials = run.feed(trials, &[], start..end.max(start)).await?;
            let is_full = trials.room == 0;
            (trials.all.into_iter().map(|((site, _), trial)| (site, trial)).collect(), is_full)
        };
        let mut alerts = Vec::new();
        for (site, mut trial) in trials {
            let site = Some(site).filter(|site| !site.is_empty() && !self.site.is_own_site(site));
            alerts.extend(trial.finish(end).into_iter().map(|found| PreviewedAlert {
                key: found.fired.key.to_string(),
                site: site.clone(),
                since: found.fired.since.as_millis(),
                fired: found.fired.at.as_millis(),
                resolved: found.cleared.map(|cleared| cleared.at.as_millis()),
                peak: found.peak,
            }));
            truncated |= trial.is_cut;
        }
        alerts.sort_by(|a, b| (a.since, &a.key).cmp(&(b.since, &b.key)));
        let mut warnings = run.warnings;
        if let Some(last) = run.summarized.iter().map(|deleted| deleted.end).max() {
            let message =
                format!("events until {} are deleted, and rules cannot judge aggregates", Timestamp::from_millis(last));
            warnings.add([Warning::new(String::new(), Missing::Events, message)]);
        }
        warnings.add(self.why_idle(&rule).await?);
        Ok(Preview { alerts, events: run.count, start: start.as_millis(), end: end.as_millis(), truncated, warnings })
    }

    /// The reasons for which a rule can never fire.
    async fn why_idle(&self, rule: &RuleSpec) -> Result<Warnings, ApiError> {
        let plant = self.plane.settings.now().plant.now();
        let (arrived, lacking) = self.metric_units(&Scope::default()).await?;
        let mut reasons = Vec::from_iter(unheard::without_machines(rule, &plant).map(str::to_owned));
        for metric in rule.when.metrics().iter().filter(|metric| lacking.is_empty() && !arrived.contains_key(*metric)) {
            let attribute = unheard::attribute(metric, &plant);
            reasons
                .push(attribute.unwrap_or_else(|| unheard::notice(metric, None, arrived.keys().map(String::as_str))));
        }
        for metric in rule
            .when
            .metrics()
            .iter()
            .filter(|_| rule.streams.is_empty() && !matches!(rule.when, Condition::Window { .. }))
        {
            reasons.extend(self.only_of_stream(metric).await?);
        }
        Ok(reasons.into_iter().map(|message| Warning::new(String::new(), Missing::Events, message)).collect())
    }

    /// Reads a rule and checks it with the definitions of this node.
    fn rule_of(&self, text: &str) -> Result<RuleSpec, ApiError> {
        let settings = self.plane.settings.now();
        let before = DefinitionSet {
            schemas: settings.schemas.clone(),
            device_types: settings.device_types.clone(),
            windows: settings.windows.clone(),
            ..DefinitionSet::default()
        };
        let mut set = before.clone();
        let rule = millpond_core::toml_text::parse::<toml::Table>(text).ok();
        let name = rule.and_then(|rule| Some(rule.get("name")?.as_str()?.to_owned()));
        let name = name.as_deref().unwrap_or(UNNAMED);
        set.add(DefinitionKind::Rules, name, text).map_err(ApiError::Invalid)?;
        let problems = set.problems_after(&before);
        if !problems.is_empty() {
            return Err(ApiError::Invalid(problems.join("; ")));
        }
        set.rules.pop().ok_or(ApiError::Unavailable)
    }
}
