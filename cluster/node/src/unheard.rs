//! Notices the metrics that rules, windows, computed metrics, models and machines read, but that nothing has ever sent. It also reports the
//! [streaks](millpond_payload::streaks) of what arrives, but cannot be used.
//!
//! A new plant is described before its devices send. So a name is reported soon only if a similar one has arrived, and
//! never while no device has sent anything.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::DataPlaneHandle;
use millpond_api::queries::QueryApi;
use millpond_core::{
    description::placeholders,
    expr::Expr,
    plant::Plant,
    problem::did_you_mean,
    rule::{Condition, RuleSpec},
    stream::{self, Stream},
    time::{Mono, Span},
};
use millpond_query::{ApiError, Query, read::Pages, scope::Scope};
use parking_lot::Mutex;

use crate::{configuration::Configuration, services::Combined};

const EVERY: Span = Span::from_secs(10);
/// Names that stay missing are looked for so often.
const RARELY: Span = Span::from_secs(60);
/// How long a name must be missing, with a similar one and without.
const MISSPELT_AFTER: Span = Span::from_secs(10);
const UNSENT_AFTER: Span = Span::from_secs(3600);
/// Health names so many.
const REPORTED_MAX: usize = 10;

pub struct Unheard {
    pub plane: DataPlaneHandle,
    pub queries: Arc<Combined>,
    pub configuration: Arc<Configuration>,
    pub problems: Mutex<Vec<String>>,
}

/// A metric that something reads.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Need {
    /// Such as `rule hot`.
    reader: String,
    /// `None`: of any device.
    device: Option<String>,
    metric: String,
    /// The reader could name streams, and names none.
    is_of_devices: bool,
}

/// Says that a metric is not among those that have arrived, and which one may be meant.
pub fn notice<'a>(metric: &str, sender: Option<&str>, arrived: impl IntoIterator<Item = &'a str>) -> String {
    let meant = did_you_mean(metric, arrived).map(|meant| format!(": {meant}")).unwrap_or_default();
    match sender {
        Some(device) => format!("{device} has never sent `{metric}`{meant}"),
        None => format!("no device has sent `{metric}`{meant}"),
    }
}

/// Says that a name which no device sends is that of an attribute.
pub fn attribute(name: &str, plant: &Plant) -> Option<String> {
    let of_machines = plant.spec.machines.iter().map(|machine| plant.description(&machine.name));
    let mut descriptions = of_machines.chain((0..plant.device_types().len()).map(|at| plant.description_of_type(at)));
    let is_attribute = name.starts_with("attributes.") || descriptions.any(|of| of.attributes.contains_key(name));
    is_attribute.then(|| {
        format!(
            "`{name}` is an attribute: a stream reads it as `attributes.NAME`, and rules select devices by `attributes`"
        )
    })
}

/// Says that a rule on states applies to no machine.
pub fn without_machines(rule: &RuleSpec, plant: &Plant) -> Option<&'static str> {
    let mut machines = plant.spec.machines.iter().filter(|machine| plant.selects(&machine.name, &rule.places));
    let is_idle =
        matches!(rule.when, Condition::State { .. }) && machines.all(|machine| machine.course_metric().is_none());
    is_idle.then_some("none of its machines has a state: name the metric of the state under Setup, Machines")
}

/// Says that a stream needs an attribute or a place that no machine has.
pub fn without_description(stream: &Stream, plant: &Plant) -> Option<String> {
    let of_machines = plant.spec.machines.iter().map(|machine| plant.description(&machine.name));
    let of_types = (0..plant.device_types().len()).map(|at| plant.description_of_type(at));
    let all = of_machines.chain(of_types).chain([plant.description("")]);
    let is_unknown = |name: &&str| all.clone().all(|of| !of.attributes.contains_key(*name));
    if let Some(name) = stream.attributes().find(is_unknown) {
        return Some(format!("{}: no machine has the attribute `{name}`", stream.title()));
    }
    let is_unfilled = |name: &&String| all.clone().all(|of| placeholders::fill(name, "", of).is_err());
    let name = stream.spec.join.values().find(is_unfilled)?;
    Some(format!("{}: no machine has what `{name}` needs: describe them under Setup, Machines", stream.title()))
}

impl Unheard {
    pub async fn watch(self: Arc<Self>) {
        let env = &self.plane.env;
        let mut heard = BTreeSet::new();
        let mut missing_since = BTreeMap::<Need, Mono>::new();
        let mut looked = env.now();
        let mut reported_idle = Vec::new();
        loop {
            env.sleep(EVERY).await;
            let mut needs = self.needs();
            heard.retain(|need| needs.contains(need));
            needs.retain(|need| !heard.contains(need));
            let is_old = |need: &Need| missing_since.get(need).is_some_and(|since| env.now().since(*since) > RARELY);
            let is_unchanged = needs.len() == missing_since.len() && needs.iter().all(is_old);
            let idle =
                [self.idle_rules(), self.idle_streams(), self.streaks().await, self.rules_of_cloud().await].concat();
            if is_unchanged && idle == reported_idle && env.now().since(looked) < RARELY {
                continue;
            }
            looked = env.now();
            match self.look(needs, &mut heard, &missing_since).await {
                Ok((missing, problems)) => {
                    missing_since = missing;
                    *self.problems.lock() = [problems, idle.clone()].concat();
                    reported_idle = idle;
                }
                // The queries of users report the same.
                Err(error) => tracing::debug!(%error, "the names of metrics cannot be checked now"),
            }
        }
    }

    fn idle_rules(&self) -> Vec<String> {
        let settings = self.plane.settings.now();
        let plant = settings.plant.now();
        let problem = |rule: &RuleSpec| Some(format!("rule {}: {}", rule.name, without_machines(rule, &plant)?));
        settings.rules.iter().filter_map(problem).take(REPORTED_MAX).collect()
    }

    /// Definitions can change one by one, and at several nodes, so that they no longer fit each other.
    fn idle_streams(&self) -> Vec<String> {
        let settings = self.plane.settings.now();
        let plant = settings.plant.now();
        let mut found = plant.problems_of_streams();
        found.extend(stream::problems_with_windows(&plant, &settings.windows));
        found.extend(stream::problems_with_rules(&plant, &settings.rules));
        let mut problems = Vec::from_iter(found.iter().map(ToString::to_string));
        problems.extend(plant.streams.all().iter().filter_map(|stream| without_description(stream, &plant)));
        problems.truncate(REPORTED_MAX);
        problems
    }

    /// The rules of a cloud on metrics that only its sites have.
    async fn rules_of_cloud(&self) -> Vec<String> {
        let settings = self.plane.settings.now();
        let rules = Vec::from_iter(settings.rules.iter().filter(|rule| !matches!(rule.when, Condition::Window { .. })));
        if !self.plane.site.is_cloud() || rules.is_empty() {
            return Vec::new();
        }
        let own = Scope { tenant: None, site: Some(self.configuration.mesh.site_name()) };
        let found = (self.queries.metric_units(&own).await, self.queries.metric_units(&Scope::default()).await);
        // The queries of users report a failure.
        let (Ok((own, _)), Ok((all, _))) = found else { return Vec::new() };
        let is_of_sites = |metric: &String| all.contains_key(metric) && !own.contains_key(metric);
        let idle = rules.into_iter().filter(|rule| rule.when.metrics().iter().any(is_of_sites));
        let why = "a cloud does not judge the events of its sites: roll the rule out to them with `millpond apply`";
        idle.map(|rule| format!("rule {}: {why}", rule.name)).take(REPORTED_MAX).collect()
    }

    async fn streaks(&self) -> Vec<String> {
        let settings = self.plane.settings.now();
        let mut problems = Vec::new();
        for streak in self.plane.site.rows.streaks.lasting(self.plane.env.wall()) {
            if problems.len() == REPORTED_MAX {
                break;
            }
            let has_rule = streak.rule.is_none_or(|name| settings.rules.iter().any(|rule| rule.name == name));
            let has_worked = match &streak.if_known {
                Some(device) => matches!(self.names(Some(device)).await, Ok(Some(names)) if !names.is_empty()),
                None => true,
            };
            if has_rule && has_worked {
                problems.push(streak.message);
            }
        }
        problems
    }

    fn needs(&self) -> BTreeSet<Need> {
        let settings = self.plane.settings.now();
        let mut needs = BTreeSet::new();
        for rule in &settings.rules {
            let is_of_devices = rule.streams.is_empty() && !matches!(rule.when, Condition::Window { .. });
            let need = |metric| Need { reader: format!("rule {}", rule.name), device: None, metric, is_of_devices };
            needs.extend(rule.when.metrics().into_iter().map(need));
        }
        for window in &settings.windows {
            let filter = window.filter.as_deref().and_then(|filter| Expr::compile(filter).ok());
            let inputs = window.metrics.iter().map(String::as_str).chain(filter.iter().flat_map(Expr::metrics));
            let reader = format!("window {}", window.name);
            needs.extend(inputs.map(|metric| Need {
                reader: reader.clone(),
                device: None,
                metric: metric.to_owned(),
                is_of_devices: window.streams.is_empty(),
            }));
        }
        for stream in settings.plant.now().streams.all().iter().filter(|stream| stream.spec.from.window.is_none()) {
            let inputs = stream.inputs().chain(stream.joined_inputs().map(|(_, metric)| metric));
            needs.extend(inputs.map(|metric| Need {
                reader: stream.title(),
                device: None,
                metric: metric.to_owned(),
                is_of_devices: false,
            }));
        }
        for model in self.configuration.models.lock().iter() {
            let need = |metric: &str| Need {
                reader: format!("model {}", model.name),
                device: None,
                metric: metric.to_owned(),
                is_of_devices: false,
            };
            needs.extend(model.metrics().map(need));
        }
        for machine in &settings.plant.now().spec.machines {
            let reader = format!("machine {}", machine.name);
            let need = |metric: &str| Need {
                reader: reader.clone(),
                device: Some(machine.name.clone()),
                is_of_devices: false,
                metric: metric.to_owned(),
            };
            needs.extend(machine.inputs().map(need));
        }
        needs
    }

    /// Returns since when each of the other names is missing, and what to report.
    async fn look(
        &self,
        needs: BTreeSet<Need>,
        heard: &mut BTreeSet<Need>,
        missing_since: &BTreeMap<Need, Mono>,
    ) -> Result<(BTreeMap<Need, Mono>, Vec<String>), ApiError> {
        let now = self.plane.env.now();
        let plant = self.plane.settings.now().plant.now();
        let mut missing = BTreeMap::new();
        let mut problems = Vec::new();
        let mut arrived = BTreeMap::<Option<String>, Option<BTreeSet<String>>>::new();
        for need in needs {
            if !arrived.contains_key(&need.device) {
                arrived.insert(need.device.clone(), self.names(need.device.as_deref()).await?);
            }
            let names = arrived[&need.device].as_ref();
            let of_stream = if need.is_of_devices { self.queries.only_of_stream(&need.metric).await? } else { None };
            if of_stream.is_none() && names.is_some_and(|names| names.contains(&need.metric)) {
                heard.insert(need);
                continue;
            }
            let since = missing_since.get(&need).copied().unwrap_or(now);
            if let Some(names) = names.filter(|names| !names.is_empty()) {
                let names = || names.iter().map(String::as_str);
                let known_cause =
                    of_stream.or_else(|| attribute(&need.metric, &plant).filter(|_| need.device.is_none()));
                let is_mistake = known_cause.is_some() || did_you_mean(&need.metric, names()).is_some();
                let patience = if is_mistake { MISSPELT_AFTER } else { UNSENT_AFTER };
                if now.since(since) >= patience && problems.len() < REPORTED_MAX {
                    let why = known_cause.unwrap_or_else(|| notice(&need.metric, need.device.as_deref(), names()));
                    problems.push(format!("{}: {why}", need.reader));
                }
            }
            missing.insert(need, since);
        }
        Ok((missing, problems))
    }

    /// The metrics of a device, or of all. `None` when the list may lack some.
    async fn names(&self, device: Option<&str>) -> Result<Option<BTreeSet<String>>, ApiError> {
        let Some(device) = device else {
            let (units, warnings) = self.queries.metric_units(&Default::default()).await?;
            return Ok(warnings.is_empty().then(|| units.into_keys().collect()));
        };
        let query = Query { limit: usize::from(u16::MAX), ..Query::of_newest(device) };
        let newest = self.queries.query(query).await?;
        let names = newest
            .points
            .iter()
            .filter_map(|(_, event)| event["metrics"].as_object())
            .flat_map(|metrics| metrics.keys());
        Ok(newest.warnings.is_empty().then(|| names.cloned().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_has_the_nearest_name() {
        assert_eq!(
            notice("temprature", None, ["force", "temperature"]),
            "no device has sent `temprature`: did you mean `temperature`?"
        );
        assert_eq!(notice("scrap", Some("press"), ["force"]), "press has never sent `scrap`");
    }
}
