//! What the checkers have a model of. They pass over the rest of a configuration, and the report names it.

use millpond_actors::settings::WebhookSettings;
use millpond_connectors::sinks::SinkSpec;
use millpond_core::{age::EARLIEST, rule::RuleSpec, time::Span};
use millpond_node::config::Config;

use super::plan::{Plan, Types};
use crate::{promise::Promise, scenario::Scenario};

/// The promises that need no model of what a node stores of a reading.
const OF_ANY_NODE: [Promise; 10] = [
    Promise::StaysBounded,
    Promise::HealthIsHonest,
    Promise::LedgerCloses,
    Promise::NobodyImpersonates,
    Promise::MessagesArrive,
    Promise::StatusIsTrue,
    Promise::Recovers,
    Promise::LevelHolds,
    Promise::ClocksAreJudged,
    Promise::AssertionsHold,
];

/// Sampling acknowledges readings that it does not store.
fn samples(config: &Config) -> bool {
    config.device_types.iter().any(|of| !of.sampling.is_empty())
}

/// A node knows that its clock is wrong when it shows a time before the program was written.
fn is_too_early(scenario: &Scenario) -> bool {
    scenario.epoch() < EARLIEST
}

/// The promises of a scenario that can be checked on nodes with these configurations.
pub fn checkable(scenario: &Scenario, configs: &[Config]) -> Vec<Promise> {
    let mut promises = scenario.promises.clone();
    promises.retain(|promise| OF_ANY_NODE.contains(promise) || !configs.iter().any(samples));
    promises.retain(|promise| *promise != Promise::ClocksAreJudged || !is_too_early(scenario));
    promises
}

/// It raises alerts, for all devices of its types and places, and from all their readings.
pub fn is_plain_rule(rule: &RuleSpec) -> bool {
    !rule.shadow
        && rule.streams.is_empty()
        && rule.attributes.is_empty()
        && rule.near.is_none()
        && rule.quality.is_none()
}

/// It gets each alert of its severities at once. A request may mute or shelve any alert.
pub fn gets_all(hook: &WebhookSettings, config: &Config, scenario: &Scenario) -> bool {
    let chosen = &hook.selection;
    let of_types = config.device_types.iter().filter_map(|of| of.machine.as_ref()).any(|of| !of.contacts.is_empty());
    let has_contacts = of_types || config.plant.machines.iter().any(|machine| !machine.contacts.is_empty());
    [&chosen.rules, &chosen.devices, &chosen.device_types, &chosen.places].iter().all(|names| names.is_empty())
        && (&chosen.hours, chosen.after) == (&None, Span::ZERO)
        && (chosen.every_device || !has_contacts)
        && scenario.requests.is_empty()
}

/// It takes each event, and no request makes it skip or repeat any.
pub fn gets_all_events(sink: &SinkSpec, scenario: &Scenario) -> bool {
    sink.takes_all_events() && !scenario.has_request(&format!("/v1/sinks/{}/", sink.name))
}

/// A request stores events, of which the checkers know nothing.
pub fn has_events_of_requests(scenario: &Scenario) -> bool {
    scenario.has_request("/write") || scenario.has_request("POST /v1/telemetry")
}

/// A sentence for each part of a configuration that the checkers pass over.
pub fn unjudged(config: &Config, scenario: &Scenario) -> Vec<String> {
    let types = Types::of(config);
    let windows = config.windows.iter().filter(|spec| !Plan::of(spec, &types).is_modelled());
    let hooks = config.webhooks.iter().filter(|hook| !gets_all(hook, config, scenario));
    let mut all = Vec::from_iter(windows.map(|spec| format!("windows/{} is not compared with a model", spec.name)));
    all.extend(hooks.map(|hook| format!("receivers/{} is not checked for missing notifications", hook.name)));
    let sinks = config.sinks.iter().filter(|sink| !gets_all_events(sink, scenario));
    all.extend(sinks.map(|sink| format!("sinks/{} is not checked for missing events", sink.name)));
    all.extend(samples(config).then(|| "`sampling` turns off the promises that follow single readings".to_owned()));
    all.extend(
        is_too_early(scenario).then(|| format!("clocks are not judged: nodes doubt any time before {EARLIEST}")),
    );
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::run;

    #[test]
    fn a_sound_configuration_without_a_model_is_named_and_not_blamed() {
        let scenario = r#"
            name = "sound"
            about = "An old day, a window by line, and sampling."
            start = "2020-03-09T10:00:00Z"
            duration = "70s"
            settle = "10s"
            fleet = [{ device_type = "press", devices = 1, every = "5s" }]
            [[node]]
            name = "north"
            [node.config]
            device_types = [{ name = "press", devices = ["press-*"] }]
            plant = { places = [{ name = "line-1" }], machines = [{ name = "press-0001", place = "line-1" }] }
            windows = [{ name = "lines", size = "10s", by = "line" }]
        "#;
        let sampled =
            scenario.replace("[\"press-*\"]", "[\"press-*\"], sampling = [{ metrics = [\"*\"], one_in = 2 }]");
        for (text, omissions, nothing_lost) in [(scenario, 2, Some(true)), (&sampled, 3, None)] {
            let report = run(text, 1).report;
            assert!(report.kept(), "{:#?}", report.broken);
            assert_eq!((report.omissions.len(), report.holds(Promise::NothingLost)), (omissions, nothing_lost));
        }
    }
}
