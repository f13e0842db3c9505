//! What a site knows of its alerts beyond their records. Its receivers get that with its reports.
//!
//! A record is written when an alert changes its state, so it lacks the later values of one that still fires.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Alert, AlertState, Cause, cause::RuleCause};
use crate::{
    notice::{Missing, Notice},
    rule::RuleSpec,
};

/// So many alerts that fire have their values.
const VALUES_MAX: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// By the id of an alert that fires, its latest value and its peak.
    values: BTreeMap<String, (f64, f64)>,
    /// More alerts fire than have their values here.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_cut: bool,
    /// By the name of a rule.
    causes: BTreeMap<String, RuleCause>,
}

impl Details {
    pub fn of<'a>(alerts: impl Iterator<Item = &'a Alert>, rules: &[RuleSpec]) -> Details {
        let mut details = Details::default();
        let mut raised = BTreeSet::new();
        for alert in alerts.filter(|alert| alert.fired.is_some()) {
            raised.insert(&*alert.rule);
            let has_values = alert.value.is_finite() && alert.peak.is_finite() && !alert.metric.is_empty();
            if alert.state == AlertState::Firing && has_values {
                details.values.insert(alert.id.clone(), (alert.value, alert.peak));
            }
        }
        details.keep(VALUES_MAX);
        let rules = rules.iter().filter(|spec| raised.contains(&*spec.name));
        details.causes = rules.filter_map(|spec| Some((spec.name.clone(), RuleCause::of(spec)?))).collect();
        details
    }

    /// What changes only with the rules.
    #[must_use]
    pub fn only_causes(&self) -> Details {
        Details { causes: self.causes.clone(), ..Details::default() }
    }

    /// Drops half of it, for a report that is too large. Returns `false` if nothing was left.
    pub fn halve(&mut self) -> bool {
        let had_any = !self.values.is_empty() || !self.causes.is_empty();
        self.keep(self.values.len() / 2);
        self.causes = std::mem::take(&mut self.causes).into_iter().step_by(2).skip(1).collect();
        had_any
    }

    fn keep(&mut self, count: usize) {
        self.is_cut |= self.values.len() > count;
        self.values = std::mem::take(&mut self.values).into_iter().take(count).collect();
    }

    /// The notice for lists of the site's alerts, if some lack their present values.
    pub fn notice(&self, site: &str) -> Option<Notice> {
        let text =
            || format!("so many alerts fire at {site} that some have the value and the peak of their last change");
        self.is_cut.then(|| Notice::affecting(&[Missing::Alerts], "", text()).of_site(site))
    }

    /// Gives an alert that still fires its present values.
    pub fn update(&self, alert: &mut Alert) {
        if let Some((value, peak)) = self.values.get(&alert.id).filter(|_| alert.state == AlertState::Firing) {
            alert.value = *value;
            alert.peak = *peak;
        }
    }

    pub fn cause(&self, alert: &Alert) -> Option<Cause> {
        self.causes.get(&*alert.rule)?.of_alert(alert)
    }

    pub fn is_empty(&self) -> bool {
        *self == Details::default()
    }
}
