//! The settings of a node's actors, with their sections of the configuration file.

use std::sync::Arc;

use millpond_core::{
    admission::Policy,
    alert::AlertSettings,
    definitions::DefinitionSet,
    ids::{Incarnation, Origin},
    level::Level,
    plant::{Plant, PlantSpec},
    record::Class,
    rule::RuleSpec,
    schema::{DeviceTypeSpec, Importances, SchemaSpec},
    summary::Limits,
    time::Span,
    window::WindowSpec,
};
use millpond_payload::{Conventions, formats::Formats};
use millpond_store::history;
use parking_lot::RwLock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::notifier::{
    formats::Format,
    receiver::{Receiver, Sender},
    settings::{MailSettings, MailTls, Method, WebhookSettings},
    trial::{send_mail, test as test_receiver},
};
use crate::site::rows::SharedRows;

/// All settings of a node except those of its listeners.
#[derive(Clone, Debug)]
pub struct Settings {
    pub name: String,
    /// Number of shards, among which the devices are divided; at least 1.
    pub shards: usize,
    /// Limit on the bytes between the sockets and the journal.
    pub in_flight_bytes: usize,
    pub ingest: Policy,
    pub device_types: Vec<DeviceTypeSpec>,
    pub schemas: Vec<SchemaSpec>,
    pub windows: Vec<WindowSpec>,
    pub rules: Vec<RuleSpec>,
    pub alerts: AlertSettings,
    /// The receivers of notifications.
    pub webhooks: Vec<Receiver>,
    pub plant: CurrentPlant,
    pub store: StoreSettings,
    pub retention: RetentionSettings,
    pub checkpoint: CheckpointSettings,
    /// Requirements of the site; `None` for a data plane that runs without a mesh.
    pub membership: Option<Membership>,
}

/// The model of the plant. All copies of the settings see its changes.
#[derive(Clone, Debug, Default)]
pub struct CurrentPlant(Arc<RwLock<Arc<Plant>>>);

impl CurrentPlant {
    pub fn now(&self) -> Arc<Plant> {
        self.0.read().clone()
    }

    fn set(&self, plant: Arc<Plant>) {
        *self.0.write() = plant;
    }
}

/// The present settings: a site may change definitions, receivers and the time zone while the node runs.
#[derive(Clone, Debug)]
pub struct Current(Arc<RwLock<(Arc<Settings>, Arc<Conventions>, Arc<Importances>)>>);

impl Current {
    pub fn new(settings: Arc<Settings>) -> Current {
        settings.plant.set(settings.plant.now().retyped(&settings.device_types, &settings.schemas));
        let (conventions, importances) = (Arc::new(settings.conventions()), Arc::new(settings.importances()));
        Current(Arc::new(RwLock::new((settings, conventions, importances))))
    }

    /// The same, with the names that the site has reserved, and with its guesses.
    pub(crate) fn of_site(self, rows: &SharedRows) -> Current {
        let conventions = self
            .now()
            .conventions()
            .with_names(rows.names.clone())
            .with_guesses(rows.guesses.clone())
            .with_streaks(rows.streaks.clone());
        self.0.write().1 = Arc::new(conventions);
        self
    }

    pub fn now(&self) -> Arc<Settings> {
        self.0.read().0.clone()
    }

    /// How devices write names, times and numbers, according to the settings.
    pub fn conventions(&self) -> Arc<Conventions> {
        self.0.read().1.clone()
    }

    pub fn importances(&self) -> Arc<Importances> {
        self.0.read().2.clone()
    }

    /// Changes what the data plane can use without being rebuilt. What the plant means for windows and for the types of
    /// devices follows with [`DataPlaneHandle::follow_plant`](crate::DataPlaneHandle::follow_plant).
    pub fn configure(&self, receivers: Vec<Receiver>, time_zone: Option<String>, plant: PlantSpec) {
        self.change(|settings| {
            let Settings { device_types, schemas, .. } = settings;
            let plant = Plant::with_types(plant, time_zone.clone(), device_types, schemas);
            settings.plant.set(Arc::new(plant));
            settings.webhooks = receivers;
            settings.ingest.time_zone = time_zone;
        });
    }

    pub fn set_formats(&self, formats: Formats) {
        let mut current = self.0.write();
        let conventions = current.0.conventions().remembering(&current.1).with_formats(Arc::new(formats));
        current.1 = Arc::new(conventions);
    }

    pub(crate) fn define(&self, from: &Settings) {
        let Settings { device_types, schemas, windows, rules, .. } = from.clone();
        self.change(|settings| {
            settings.plant.set(settings.plant.now().retyped(&device_types, &schemas));
            *settings = Settings { device_types, schemas, windows, rules, ..settings.clone() };
        });
    }

    fn change(&self, change: impl FnOnce(&mut Settings)) {
        let mut current = self.0.write();
        let mut settings = (*current.0).clone();
        change(&mut settings);
        let settings = Arc::new(settings);
        let conventions = settings.conventions().remembering(&current.1);
        *current = (settings.clone(), Arc::new(conventions), Arc::new(settings.importances()));
    }
}

impl Settings {
    /// With definitions that are applied to the present plant.
    pub(crate) fn with_definitions(&self, definitions: DefinitionSet) -> Settings {
        let plant = self.plant.now().retyped(&definitions.device_types, &definitions.schemas);
        let DefinitionSet { schemas, device_types, windows, rules, .. } = definitions.applied_to(&plant);
        Settings { schemas, device_types, windows, rules, ..self.clone() }
    }

    pub(crate) fn definitions(&self) -> DefinitionSet {
        let Settings { ingest, schemas, device_types, windows, rules, .. } = self.clone();
        DefinitionSet { ingest, schemas, device_types, windows, rules }
    }

    pub(crate) fn has_definitions_of(&self, other: &Settings) -> bool {
        self.schemas == other.schemas
            && self.device_types == other.device_types
            && self.windows == other.windows
            && self.rules == other.rules
    }

    /// The name of the site, unless the node is alone.
    pub fn site(&self) -> Option<&str> {
        self.membership
            .as_ref()
            .filter(|membership| membership.enrolled.is_some())
            .map(|membership| membership.site.as_str())
    }

    /// The origin and the first incarnation that the journal must have, unless the node is alone.
    pub(crate) fn enrolled(&self) -> Option<(Origin, Incarnation)> {
        self.membership.as_ref()?.enrolled
    }

    pub fn importances(&self) -> Importances {
        Importances::new(&self.device_types, &self.schemas)
    }

    fn conventions(&self) -> Conventions {
        Conventions::of_plant(&self.ingest, self.plant.now())
    }
}

/// What the data plane must do because the node belongs to a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The name of the site.
    pub site: String,
    /// `None` when it is not set, and the node has founded or joined its site with version 0.3 or earlier.
    pub ack: Option<Ack>,
    /// Number of other nodes that should have each record.
    pub replicas: u32,
    /// The origin in the node's certificate, and the first incarnation of a store that is created now. `None` while the
    /// node is alone: it has opened no port for peers, and its certificate follows its journal.
    pub enrolled: Option<(Origin, Incarnation)>,
}

impl Membership {
    /// When the node acknowledges events while its site is at this format level.
    pub fn ack_at(&self, level: Level) -> Ack {
        self.ack.unwrap_or(if level >= Level::AUTO_ACK { Ack::Auto } else { Ack::Local })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Ack {
    #[default]
    Local,
    Site,
    Auto,
}

impl Ack {
    pub fn name(self) -> &'static str {
        match self {
            Ack::Local => "local",
            Ack::Site => "site",
            Ack::Auto => "auto",
        }
    }
}

/// The journal and its use of memory and disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StoreSettings {
    /// Memory in bytes for cached pages of the journal, from 1 MiB to 1 GiB. Default: 8388608 (8 MiB).
    pub cache_bytes: u64,
    /// Bytes per day that the journal and the replicas may write before commits wait longer, at least 432000000. An hour's
    /// share can be spent at once. Health says when waiting cannot keep it. Default: what the disk bears for
    /// five years, but at least 21600000000; unlimited for a hard disk. `millpond doctor` shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_bytes_per_day: Option<u64>,
    /// Instead of that budget, and of gathering events for 40 ms: how long a commit always waits for more events after the last one while few arrive. Ten
    /// devices with an event each per second cause at most 50 kB/s, and with `1s` 9 kB/s. A single event after a pause is
    /// committed at once. From 0s to 1s. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub linger: Option<Span>,
    /// Free bytes on the file system below which the node treats the disk as full. Default: 33554432 (32 MiB), but at
    /// most a twentieth of the file system.
    pub min_free_bytes: u64,
    /// What the node does when the disk is full: `drop_oldest` deletes the oldest raw events, down to their floor, and
    /// documents each deletion with a drop range; `refuse` retains them and refuses new ones. Default: `drop_oldest`.
    pub when_full: WhenFull,
}

impl Default for StoreSettings {
    fn default() -> StoreSettings {
        StoreSettings {
            cache_bytes: 8 << 20,
            write_bytes_per_day: None,
            linger: None,
            min_free_bytes: 32 << 20,
            when_full: WhenFull::DropOldest,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WhenFull {
    DropOldest,
    Refuse,
}

/// Limits on size and age for each class of records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RetentionSettings {
    /// Alerts and commands. Default: 0.5 % of the disk but at least 64 MiB, 400 days, floor 16 MiB.
    pub alert: ClassRetention,
    /// Registry, configuration and the drop ranges of deleted records. Default: 64 MiB, 400 days, floor 16 MiB.
    pub state: ClassRetention,
    /// Results of windows. Default: 5 % of the disk but at least 1 GiB, 90 days, floor 64 MiB.
    pub pane: ClassRetention,
    /// Events as the devices sent them, and their aggregates by minutes and hours. Default: 30 % of the disk but at least
    /// 4 GiB, seven years, floor 8 MiB.
    pub raw: ClassRetention,
    /// What remains of deleted events: minimum, maximum, sum and count for each second and minute.
    pub summaries: SummaryRetention,
    /// The audit trail: changes and failed logins.
    pub audit: crate::audit::AuditRetention,
}

/// Limits for the summaries of events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SummaryRetention {
    /// Size in bytes beyond which summaries lose their seconds, then their sums and counts, and then their extremes, the
    /// oldest first. With 0 the node writes none, and deletes those that it has. Otherwise at least 1048576 (1 MiB).
    /// Default: 0.
    pub max_bytes: u64,
    /// Age beyond which summaries are deleted; at least `retention.raw.max_age` if that is set, and otherwise also the
    /// age of events. Default: unset, which means the age of events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age: Option<Span>,
}

/// Seven years.
const RAW_DAYS: i64 = 2557;

impl RetentionSettings {
    /// The age at which events are deleted. An age that is set for their summaries replaces the default.
    pub fn raw_max_age(&self) -> Span {
        let is_default = self.raw.max_age == Span::from_secs(RAW_DAYS * 86_400);
        self.summaries.max_age.filter(|_| is_default).map_or(self.raw.max_age, |age| age.min(self.raw.max_age))
    }

    pub fn of(&self, class: Class) -> &ClassRetention {
        [&self.alert, &self.state, &self.pane, &self.raw][class as usize]
    }

    /// The sum of all limits on size.
    pub fn max_bytes(&self) -> u64 {
        Class::ALL.iter().fold(self.summaries.max_bytes, |sum, class| sum.saturating_add(self.of(*class).max_bytes))
    }

    /// Summaries take the place of deleted events, so rollups must not count them too.
    pub fn of_history(&self) -> history::Policy {
        history::Policy {
            retention: crate::retention_of(self).rules[Class::Raw as usize],
            keeps_aggregates: self.summaries.max_bytes == 0,
        }
    }

    pub fn of_summaries(&self) -> Limits {
        Limits { max_bytes: self.summaries.max_bytes, max_age: self.summaries.max_age.unwrap_or(self.raw.max_age) }
    }
}

impl Default for RetentionSettings {
    fn default() -> RetentionSettings {
        let class = |max_mib: u64, days: i64, floor_mib: u64| ClassRetention {
            max_bytes: max_mib << 20,
            max_age: Span::from_secs(days * 86_400),
            floor_bytes: floor_mib << 20,
        };
        RetentionSettings {
            alert: class(64, 400, 16),
            state: class(64, 400, 16),
            pane: class(1024, 90, 64),
            raw: class(4096, RAW_DAYS, 8),
            summaries: SummaryRetention::default(),
            audit: crate::audit::AuditRetention::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClassRetention {
    /// Size in bytes beyond which the oldest records are deleted. At least 1048576 (1 MiB).
    pub max_bytes: u64,
    /// Age beyond which records are deleted. At least 1m.
    pub max_age: Span,
    /// Size in bytes that is never deleted to free disk space. At most `max_bytes`.
    pub floor_bytes: u64,
}

/// How often the node saves the state of shards and windows. After a crash it replays the journal from the last
/// checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CheckpointSettings {
    /// Time between two checkpoints, from 1s to 1h. Default: 1m.
    pub every: Span,
    /// Bytes of events after which the node writes the next checkpoint early. After a large checkpoint it waits for four
    /// times its size, and ten times its duration. At least 1048576 (1 MiB). Default: 16777216 (16 MiB).
    pub after_bytes: u64,
}

impl Default for CheckpointSettings {
    fn default() -> CheckpointSettings {
        CheckpointSettings { every: Span::from_secs(60), after_bytes: 16 << 20 }
    }
}
