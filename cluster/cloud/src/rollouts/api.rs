//! The API of definition sets and rollouts for operators.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_api::{
    configuration::{SECRET, hide_secrets},
    rollouts::{
        self as api, Base, CloudDefinition, DefinitionSet, DefinitionSets, Event, NewRollout, Planned, RolloutApi,
        RolloutAtSite, ShadowRule, ShadowStream,
    },
};
use millpond_core::time::Span;
use millpond_link::uplink::{
    cloud_definitions::{Shadow, definition_set},
    rollout::{Begun, Canary, Plan, ROLLOUTS_MAX, Rollout, StateAtSite, Step, UndoError},
};
use millpond_macros::boxed_async;
use millpond_mesh::definitions::order::{Text, head_of};
use millpond_query::{ApiError, DEFAULT_TENANT};

use super::{Control, State};
use crate::{Cloud, migrate::ROLLOUTS_FILE, peers};

/// Maximum number of site patterns in one rollout.
const PATTERNS_MAX: usize = 64;
/// Maximum number of names in the list of what a rollout contains.
const CONTENTS_MAX: usize = 12;

#[boxed_async]
impl RolloutApi for Cloud {
    async fn definition_sets(&self, tenant: Option<&str>) -> Result<DefinitionSets, ApiError> {
        self.context.control.follow_rows(&self.context.mesh).await?;
        Ok(self.context.control.intact()?.heads(tenant))
    }

    async fn roll_out(&self, wanted: NewRollout) -> Result<Planned, ApiError> {
        shared(self, self.context.control.intact()?.put(wanted)).await
    }

    async fn rollouts(&self, tenant: Option<&str>) -> Result<api::Rollouts, ApiError> {
        self.context.control.follow_rows(&self.context.mesh).await?;
        let state = self.context.control.intact()?.state.read();
        let of_tenant = |one: &&Rollout| tenant.is_none_or(|tenant| tenant == one.plan.tenant);
        let all = state.rollouts.all().rev().filter(of_tenant);
        Ok(api::Rollouts { rollouts: all.map(|one| shown(&state, one)).collect() })
    }

    async fn undo_rollout(&self, tenant: Option<&str>, number: u64) -> Result<api::Rollout, ApiError> {
        shared(self, self.context.control.intact()?.undo(tenant, number)).await
    }
}

/// Makes a change on top of what the peers have, and returns when those that respond have it.
async fn shared<T>(cloud: &Cloud, change: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
    peers::feel_pulses(cloud).await?;
    if let Some(peer) = &cloud.context.council.read().earlier_peer {
        let why =
            format!("{peer} still runs version 0.5, and would not learn of this: ask that node, or upgrade it first");
        return Err(ApiError::Invalid(why));
    }
    let outcome = change.await?;
    // The others get it when they are back.
    cloud.context.plane.site.rows.spread(0, Span::ZERO).await;
    Ok(outcome)
}

impl Control {
    fn intact(&self) -> Result<&Control, ApiError> {
        let damaged = || format!("{ROLLOUTS_FILE} is damaged: fix it as `/healthz` describes, and restart the node");
        if self.is_damaged { Err(ApiError::Failed(damaged())) } else { Ok(self) }
    }

    async fn undo(&self, tenant: Option<&str>, number: u64) -> Result<api::Rollout, ApiError> {
        let unknown = || ApiError::Invalid(UndoError::Unknown(number).to_string());
        let is_others = |one: &Rollout| one.number == number && tenant.is_some_and(|own| own != one.plan.tenant);
        if self.state.read().rollouts.all().any(is_others) {
            return Err(unknown());
        }
        let undone = self.change(move |rollouts, now_ms, out| rollouts.undo(now_ms, number, out)).await?;
        undone.map_err(|error| ApiError::Invalid(error.to_string()))?;
        let state = self.state.read();
        let undone = state.rollouts.all().find(|one| one.number == number);
        undone.map(|one| shown(&state, one)).ok_or_else(unknown)
    }

    /// The newest definition set of each set of sites.
    fn heads(&self, tenant: Option<&str>) -> DefinitionSets {
        let state = self.state.read();
        let mut heads: Vec<DefinitionSet> = Vec::new();
        let mut seen = BTreeSet::new();
        for one in state.rollouts.all().rev().filter(|one| !is_over(one)) {
            let scope = (one.plan.tenant.as_str(), one.plan.sites.as_slice());
            if tenant.is_some_and(|tenant| tenant != one.plan.tenant) || !seen.insert(scope) {
                continue;
            }
            heads.push(DefinitionSet {
                tenant: one.plan.tenant.clone(),
                sites: one.plan.sites.clone(),
                head: one.plan.head.clone(),
                rollout: one.number,
                step: one.step.name(),
                texts: state.heads.get(&one.plan.head).map(|texts| named(texts)),
            });
        }
        DefinitionSets { heads }
    }

    async fn put(&self, wanted: NewRollout) -> Result<Planned, ApiError> {
        let NewRollout { tenant, sites, texts, canary, watch, patience, max_alert_rate, dry_run } = wanted;
        let tenant = tenant.unwrap_or_else(|| DEFAULT_TENANT.to_owned());
        if sites.is_empty() || sites.len() > PATTERNS_MAX {
            return Err(ApiError::Invalid(format!(
                "a rollout needs from 1 to {PATTERNS_MAX} names or patterns of sites"
            )));
        }
        if watch < Span::ZERO || patience < Span::from_secs(1) {
            return Err(ApiError::Invalid("`watch` cannot be negative, and `patience` must be at least 1s".into()));
        }
        if self.state.read().rollouts.all().count() >= ROLLOUTS_MAX {
            return Err(ApiError::TooLarge(format!(
                "the cloud has {ROLLOUTS_MAX} rollouts in force, which is the maximum; roll back those that no site needs"
            )));
        }
        let canary = canary_of(canary.as_deref())?;
        let (base, before) = {
            let state = self.state.read();
            let base = state.rollouts.base(&tenant, &sites);
            let before = base.and_then(|base| state.heads.get(&base.plan.head)).cloned().unwrap_or_default();
            (base.map(summary), before)
        };
        let texts = texts.into_iter().map(|CloudDefinition { kind, name, text }| Text { kind, name, text }).collect();
        let texts = definition_set(texts, &before).map_err(|problems| ApiError::Invalid(problems.join("\n")))?;
        let head = head_of(&texts);
        let (watch_ms, patience_ms) = (watch.as_millis(), patience.as_millis());
        let plan = Plan {
            tenant,
            sites,
            head: head.clone(),
            canary,
            watch_ms,
            patience_ms,
            alerts_per_minute: max_alert_rate,
        };
        let (known, meant) = {
            let state = self.state.read();
            let meant: Vec<String> = state.rollouts.meant(&plan).map(str::to_owned).collect();
            (state.rollouts.known(&plan), meant)
        };
        let mut covers = BTreeMap::new();
        for site in &meant {
            let covering = self.state.read().rollouts.covering(site, &texts);
            if covering.as_ref().is_none_or(|covering| !covering.is_empty()) {
                covers.insert(site.clone(), covering.map(|texts| texts.into_iter().map(kind_and_name).collect()));
            }
        }
        let mut answer = Planned {
            covers,
            head: head.clone(),
            texts: named(&texts),
            base,
            before: named(&before),
            meant,
            rollout: known,
            unchanged: known.is_some(),
        };
        if dry_run {
            return Ok(answer);
        }
        // Also for a known rollout, whose row can be damaged or sealed for another identity.
        self.add(Vec::new(), [(head, Arc::new(texts))].into());
        let begun = self.change(|rollouts, now_ms, out| rollouts.begin(now_ms, plan, out)).await?;
        let (Begun::Rollout(number) | Begun::Known(number)) = begun;
        (answer.rollout, answer.unchanged) = (Some(number), matches!(begun, Begun::Known(_)));
        Ok(answer)
    }
}

fn summary(one: &Rollout) -> Base {
    let plan = &one.plan;
    Base { rollout: one.number, head: plan.head.clone(), sites: plan.sites.clone(), step: one.step.name().into() }
}

fn named(texts: &[Text]) -> Vec<CloudDefinition> {
    let one = |text: &Text| {
        let (is_entry, Text { kind, name, mut text }) = (text.is_entry(), text.clone());
        if is_entry {
            let mut value = millpond_core::definitions::parse(&text).unwrap_or_default();
            hide_secrets(&mut value, &kind);
            if kind == "sinks" && value["kind"] == "webhook" {
                value["target"] = SECRET.into();
            }
            text = format!("{value:#}");
        }
        CloudDefinition { kind, name, text }
    };
    texts.iter().map(one).collect()
}

fn kind_and_name(text: &Text) -> String {
    format!("{} {}", text.kind, text.name)
}

fn shown(State { rollouts, heads, .. }: &State, one: &Rollout) -> api::Rollout {
    let plan = &one.plan;
    let texts = heads.get(&plan.head).map_or(&[][..], |texts| texts.as_slice());
    let mut contents = Vec::from_iter(texts.iter().take(CONTENTS_MAX).map(kind_and_name));
    if texts.len() > CONTENTS_MAX {
        contents.push(format!("+{}", texts.len() - CONTENTS_MAX));
    }
    let shadow = |shadow: Shadow| {
        let Shadow { rule, fired_old, fired_new, only_old, only_new, .. } = shadow;
        ShadowRule { rule, fired_old, fired_new, only_old, only_new }
    };
    let shadow_stream = |shadow: Shadow| {
        let Shadow { rule, fired_old, fired_new, only_old, only_new, .. } = shadow;
        ShadowStream { stream: rule, results_old: fired_old, results_new: fired_new, only_old, only_new }
    };
    let site = |site: &str| {
        let at = rollouts.at(site, one.number).unwrap_or_default();
        let (of_streams, of_rules): (Vec<_>, Vec<_>) = at.shadow.into_iter().partition(|shadow| shadow.is_stream);
        let state = rollouts.state_at(site, one);
        RolloutAtSite {
            site: site.to_owned(),
            canary: one.canaries.contains(site),
            connected: at.connected > 0,
            state: state.name().map(Into::into),
            since: at.state.map(|_| at.since_ms),
            alerts: at.alerts,
            starts: at.starts,
            problems: if let StateAtSite::Undoing(problems) = state { problems } else { at.problems },
            replaced: at.replaced,
            shadow: of_rules.into_iter().map(shadow).collect(),
            shadow_streams: of_streams.into_iter().map(shadow_stream).collect(),
        }
    };
    api::Rollout {
        rollout: one.number,
        tenant: plan.tenant.clone(),
        sites: plan.sites.clone(),
        head: plan.head.clone(),
        contents,
        step: one.step.name().into(),
        begun: one.begun_ms,
        since: one.since_ms,
        why: one.why.clone(),
        canary: match &plan.canary {
            Canary::One => "one site".to_owned(),
            Canary::Site(site) => site.clone(),
            Canary::Share(percent) => format!("{percent}%"),
        },
        canaries: one.canaries.iter().cloned().collect(),
        watch_s: plan.watch_ms / 1000,
        patience_s: plan.patience_ms / 1000,
        max_alert_rate: plan.alerts_per_minute,
        said: one.said.iter().map(|(at, words)| Event { at: *at, words: words.clone() }).collect(),
        at: rollouts.meant(plan).map(site).collect(),
    }
}

fn canary_of(said: Option<&str>) -> Result<Canary, ApiError> {
    let Some(said) = said else { return Ok(Canary::One) };
    match said.strip_suffix('%') {
        None => Ok(Canary::Site(said.to_owned())),
        Some(percent) => match percent.trim().parse::<f64>() {
            Ok(percent) if percent > 0.0 && percent <= 100.0 => Ok(Canary::Share(percent)),
            _ => Err(ApiError::Invalid(format!("{said} is not a share of the sites from 1% to 100%"))),
        },
    }
}

fn is_over(one: &Rollout) -> bool {
    matches!(one.step, Step::Returned | Step::Replaced)
}
