//! Enters the parts of a node into its [register of notices](millpond_actors::notices).

use std::sync::Arc;

use millpond_actors::{DataPlaneHandle, audit::Trail, notices::Registration};
use millpond_cloud::Cloud;
use millpond_cluster::{intake::Intake, sites::SiteReplicas};
use millpond_core::notice::Topic;

use super::{losses, undecodable};
use crate::{
    backup::Backups, configuration::Configuration, corrections::Erasing, inventory::Inventory, listeners::Renewal,
    revisions::Reviser, rule_commands::RuleCommands, unheard::Unheard, upgrade::Upgrades,
};

pub struct Parts {
    pub plane: DataPlaneHandle,
    pub cloud: Option<Cloud>,
    pub intake: Intake,
    pub other_sites: Arc<SiteReplicas>,
    pub backups: Arc<Backups>,
    pub trail: Trail,
    pub floor: Arc<millpond_floor::Floor>,
    pub unheard: Arc<Unheard>,
    pub reviser: Arc<Reviser>,
    pub rule_commands: Arc<RuleCommands>,
    pub erasing: Arc<Erasing>,
    pub inventory: Option<Arc<Inventory>>,
    pub upgrades: Arc<Upgrades>,
    pub configuration: Arc<Configuration>,
    pub renewal: Arc<Renewal>,
    pub sinks: Arc<millpond_connectors::sinks::Board>,
}

/// The present problems of one part.
type Problems = fn(&Parts) -> Vec<String>;

/// The parts whose problems affect no answer.
const PROBLEMS: [(Topic, Problems); 22] = [
    (Topic::Archive, |node| node.cloud.iter().flat_map(Cloud::problems).collect()),
    (Topic::Site, |node| if node.cloud.is_some() { Vec::new() } else { node.intake.problems() }),
    (Topic::Configuration, |node| Vec::from_iter(node.configuration.formats.outages())),
    (Topic::Backup, |node| Vec::from_iter(node.backups.problem())),
    (Topic::Audit, |node| Vec::from_iter(node.trail.problem())),
    (Topic::Configuration, entries_not_in_effect),
    (Topic::Site, |node| Vec::from_iter(node.upgrades.problems())),
    (Topic::Site, |node| Vec::from_iter(node.configuration.address.problems())),
    (Topic::Configuration, |node| Vec::from_iter(node.configuration.opcua.problem())),
    (Topic::Configuration, |node| Vec::from_iter(node.configuration.auth.warnings())),
    (Topic::Certificate, |node| Vec::from_iter(node.renewal.problems())),
    (Topic::Loss, |node| losses::reasons(&node.plane.env.losses.lock())),
    (Topic::Queue, |node| node.configuration.broker.problems().into_iter().chain(node.lagging_sinks()).collect()),
    (Topic::Plant, |node| Vec::from_iter(node.floor.problems())),
    (Topic::Uplink, |node| Vec::from_iter(node.plane.site.rows.refusals())),
    (Topic::Configuration, |node| Vec::from_iter(node.unheard.problems.lock().clone())),
    (Topic::Configuration, |node| node.rule_commands.problems()),
    (Topic::Configuration, |node| node.plane.site.arrivals.problems(node.plane.env.now())),
    (Topic::Unreadable, |node| Vec::from_iter(node.plane.sealing.problem())),
    (Topic::Unreadable, |node| Vec::from_iter(node.erasing.problems())),
    (Topic::Unreadable, |node| node.reviser.problems.lock().values().cloned().collect()),
    (Topic::Unreadable, |node| Vec::from_iter(node.configuration.auth.damage().map(str::to_owned))),
];

impl Parts {
    pub fn register(self) -> Vec<Registration> {
        let node = Arc::new(self);
        let register = &node.plane.notices;
        let mut all = Vec::new();
        for (topic, problems) in PROBLEMS {
            let node = node.clone();
            all.push(register.add_problems(topic, move || problems(&node)));
        }
        let parts = node.clone();
        all.push(register.add(move || undecodable::notices(&parts.plane, &parts.other_sites)));
        if let Some(inventory) = node.inventory.clone() {
            let settings = node.plane.settings.clone();
            all.push(register.add(move || inventory.notices(&settings.now().name)));
        }
        all
    }
}

fn entries_not_in_effect(node: &Parts) -> Vec<String> {
    let problems = node.configuration.problems.lock().clone().into_iter();
    problems.map(|problem| format!("an entry of the configuration is not in effect: {problem}")).collect()
}
