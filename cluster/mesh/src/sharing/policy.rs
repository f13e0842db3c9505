//! Sharing policies: which records another site may have. They filter records, and [masks](super::mask) are applied
//! afterwards.
//!
//! A policy lists classes of records and devices. If a record has parts of several devices, only the permitted ones are
//! sent: blocks of events are re-encoded, and panes and alerts are removed from their lists. What cannot be attributed
//! to a permitted device is not sent. The pane of a device type, a node or the site is computed from several devices,
//! so it is sent only when all devices are permitted. The same applies to panes of a window that is no longer defined,
//! and to records that cannot be decoded. The current definitions determine whether a key is a device, unless an alert
//! stores that. If a window of the same name was grouped by type before, its old panes are treated according to its
//! present definition.

mod descriptions;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_core::{
    alert::Alert,
    batch::Batch,
    block, content,
    correction::{
        Book, Correction, Entry, Signature,
        revised::{self, Revised},
    },
    level::Level,
    planted::{self, Bug},
    record::{self, Class, Home, LeftOut, RecordKind, Track},
    rule::{Condition, RuleSpec},
    schema::Pattern,
    stream::Lineage,
    summary::Summary,
    window::{GroupBy, LateEvent, Pane, WindowSpec},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::mask::{Mask, Masking, Masks};
use crate::{
    twins::Reported,
    wire::{Record, Run},
};

/// The pattern that matches every device.
pub const ALL_DEVICES: &str = "*";

/// The records that another site may have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SharingPolicy {
    pub classes: Vec<Class>,
    /// Patterns of device names, with `*` for any run of characters. An empty list permits no device.
    #[serde(default = "all_devices")]
    pub devices: Vec<String>,
    /// Patterns of the paths of shared state. Without them, all paths are permitted if all else is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paths: Option<Vec<String>>,
    /// The masks for the permitted records.
    #[serde(default, skip_serializing_if = "Masks::is_empty")]
    pub masks: Masks,
}

/// A sharing policy without the secret of its tokens, which the receiver must not have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicPolicy {
    pub classes: Vec<Class>,
    pub devices: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paths: Option<Vec<String>>,
    pub masks: Vec<Mask>,
}

impl PublicPolicy {
    /// What the [`SharingPolicy::filters`] of a site's journals show of its policy. `None` if it may have withheld a device
    /// or masked a value.
    pub fn of_filters(journals: &[[bool; 2]]) -> Option<PublicPolicy> {
        let is_filtered = |class: Class| journals.iter().any(|filters| filters[class.track() as usize]);
        let withheld = Vec::from_iter([Class::Pane, Class::Raw].into_iter().filter(|class| is_filtered(*class)));
        if journals.is_empty() || withheld.len() == 2 {
            return None;
        }
        let classes = Class::ALL.into_iter().filter(|class| !withheld.contains(class)).collect();
        Some(PublicPolicy { classes, devices: all_devices(), paths: None, masks: Vec::new() })
    }
}

impl Default for SharingPolicy {
    /// No classes, all devices.
    fn default() -> SharingPolicy {
        SharingPolicy { classes: Vec::new(), devices: all_devices(), paths: None, masks: Masks::default() }
    }
}

pub(super) fn all_devices() -> Vec<String> {
    vec![ALL_DEVICES.to_owned()]
}

impl SharingPolicy {
    pub fn has(&self, class: Class) -> bool {
        self.classes.contains(&class)
    }

    /// Whether any class of a track is permitted.
    pub fn has_any_of(&self, track: Track) -> bool {
        self.classes.iter().any(|class| class.track() == track)
    }

    /// By track, whether it omits or changes panes or events.
    pub fn filters(&self) -> [bool; 2] {
        [Class::Pane, Class::Raw].map(|class| !self.has(class) || !self.has_all_devices() || !self.masks.is_empty())
    }

    pub fn has_all_devices(&self) -> bool {
        self.devices.iter().any(|pattern| pattern == ALL_DEVICES)
    }

    /// Whether the receiver may have free text, which can name any device and any value.
    pub fn has_texts(&self) -> bool {
        self.has_all_devices() && self.masks.is_empty()
    }

    pub fn public(&self) -> PublicPolicy {
        let SharingPolicy { classes, devices, paths, masks } = self.clone();
        PublicPolicy { classes, devices, paths, masks: masks.masks }
    }

    pub fn has_device(&self, device: &str) -> bool {
        self.devices.iter().any(|pattern| Pattern::new(pattern).matches(device))
    }

    /// Whether the values that people have set in twins and in the registry are permitted. Masks cannot be applied to them.
    pub fn has_settings(&self) -> bool {
        self.has(Class::State) && self.masks.is_empty()
    }

    /// Whether the site's mutes, and the present values of its alerts, are permitted.
    pub fn has_mutes(&self) -> bool {
        self.has(Class::Alert) && self.has_texts()
    }

    /// The patterns of the permitted paths of shared state. No mask applies to its values, so only named paths cross one.
    pub fn shared_paths(&self) -> Vec<String> {
        let is_all_shared = self.has(Class::State) && self.has_texts();
        self.paths.clone().unwrap_or_else(|| if is_all_shared { vec!["*".to_owned()] } else { Vec::new() })
    }

    /// Whether the panes of a window are permitted, at least those of permitted devices.
    pub fn has_window(&self, spec: &WindowSpec) -> bool {
        self.has(Class::Pane) && (self.has_all_devices() || spec.by == GroupBy::Device)
    }
}

/// The names of the windows and rules whose keys are devices.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ByDevice {
    windows: BTreeSet<String>,
    rules: BTreeSet<String>,
    /// Windows and rules with other keys. If there is only one possible key, it is the value.
    groups: BTreeMap<String, Option<&'static str>>,
    group_rules: BTreeMap<String, Option<&'static str>>,
    lineages: Vec<Lineage>,
}

/// What the key of a pane or an alert stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyOf {
    Device,
    Group,
    /// The definition was removed or has changed.
    Unknown,
}

impl ByDevice {
    pub fn of(windows: &[WindowSpec], rules: &[RuleSpec]) -> ByDevice {
        let by_device = windows.iter().filter(|spec| spec.by == GroupBy::Device);
        let windows_of_groups = windows.iter().filter(|spec| spec.by != GroupBy::Device);
        let windows: BTreeSet<String> = by_device.map(|spec| spec.name.clone()).collect();
        let groups = windows_of_groups.map(|spec| (spec.name.clone(), spec.by.only_key()));
        let groups: BTreeMap<String, Option<&'static str>> = groups.collect();
        let is_by_device = |rule: &&RuleSpec| match &rule.when {
            Condition::Window { window, .. } => windows.contains(window),
            _ => true,
        };
        let of_groups = |rule: &RuleSpec| match &rule.when {
            Condition::Window { window, .. } => Some((rule.name.clone(), *groups.get(window)?)),
            _ => None,
        };
        let group_rules = rules.iter().filter_map(of_groups).collect();
        let rules = rules.iter().filter(is_by_device).map(|rule| rule.name.clone()).collect();
        ByDevice { windows, rules, group_rules, groups, lineages: Vec::new() }
    }

    /// The same, so that the results of these streams leave only as their inputs may.
    #[must_use]
    pub fn with_streams(self, lineages: Vec<Lineage>) -> ByDevice {
        ByDevice { lineages, ..self }
    }

    pub(super) fn key_of_pane(&self, window: &str, key: &str) -> KeyOf {
        key_of(&self.windows, &self.groups, window, key)
    }

    pub(super) fn key_of_alert(&self, alert: &Alert) -> KeyOf {
        if alert.is_of_device { KeyOf::Device } else { key_of(&self.rules, &self.group_rules, &alert.rule, &alert.key) }
    }
}

fn key_of(
    by_device: &BTreeSet<String>,
    groups: &BTreeMap<String, Option<&'static str>>,
    name: &str,
    key: &str,
) -> KeyOf {
    match groups.get(name) {
        _ if by_device.contains(name) => KeyOf::Device,
        Some(only) if only.is_none_or(|only| only == key) => KeyOf::Group,
        _ => KeyOf::Unknown,
    }
}

/// The class that decides whether a record is permitted. Records that exclude events belong to the panes, because panes
/// cannot be interpreted without them.
pub fn class_of(kind: RecordKind) -> Class {
    if kind == RecordKind::LeftOut { Class::Pane } else { kind.class() }
}

/// Removes what another site may not have.
pub struct Filter {
    classes: Vec<Class>,
    /// `None`: all devices.
    devices: Option<Devices>,
    by_device: ByDevice,
    masking: Option<Masking>,
    /// The format level of the receiver.
    level: Level,
    decoder: block::Decoder,
}

/// The permitted devices.
struct Devices {
    patterns: Vec<Pattern>,
    lineages: Vec<Lineage>,
}

impl Devices {
    fn have(&self, stored: &str) -> bool {
        let matches = |name: &str| self.patterns.iter().any(|pattern| pattern.matches(name));
        Lineage::permits(&self.lineages, revised::device_of(stored), &matches)
    }
}

impl Filter {
    /// Creates the filter for a policy and the requested classes.
    pub fn new(terms: &SharingPolicy, asked: &[Class], by_device: ByDevice) -> Filter {
        let devices = || Devices {
            patterns: terms.devices.iter().map(|pattern| Pattern::new(pattern)).collect(),
            lineages: by_device.lineages.clone(),
        };
        let mut filter = Filter {
            classes: asked.iter().copied().filter(|class| terms.has(*class)).collect(),
            devices: (!terms.has_all_devices()).then(devices),
            masking: Masking::new(&terms.masks.with_results(&by_device.lineages)),
            by_device,
            level: Level::TOP,
            decoder: block::Decoder::new(),
        };
        if planted::is(Bug::ForgetTerms) {
            (filter.classes, filter.devices, filter.masking) = (Class::ALL.to_vec(), None, None);
        }
        filter
    }

    /// The same, which also removes what a receiver of this format level cannot store.
    #[must_use]
    pub fn for_level(self, level: Level) -> Filter {
        Filter { level, ..self }
    }

    /// The permitted part of a run.
    pub fn run(&mut self, run: Run) -> Run {
        Run { records: run.records.into_iter().filter_map(|record| self.record(record)).collect(), ..run }
    }

    /// The permitted part of a summary. Masks cannot be applied to aggregates, so a policy with masks permits none.
    pub fn summary(&self, mut summary: Summary) -> Option<Summary> {
        if !self.classes.contains(&Class::Raw) || self.masking.is_some() {
            return None;
        }
        if let Some(devices) = &self.devices {
            for layer in summary.layers.as_flattened_mut() {
                layer.retain(&|name| devices.have(name));
            }
        }
        Some(summary)
    }

    /// Whether the stored shifts of a machine are permitted. They are aggregates of its events, like summaries.
    pub fn permits_shifts(&self, machine: &str) -> bool {
        let is_shared = self.devices.as_ref().is_none_or(|all| all.have(machine));
        is_shared && self.classes.contains(&Class::Raw) && self.masking.is_none()
    }

    /// The name under which the receiver knows a device. `None` if it gets nothing of it.
    pub fn name_of(&self, device: &str) -> Option<String> {
        let is_shared = self.devices.as_ref().is_none_or(|all| all.have(device));
        let masked = self.masking.as_ref().and_then(|masking| masking.name(device));
        is_shared.then(|| masked.unwrap_or_else(|| device.to_owned()))
    }

    /// The permitted entries of a site's corrections. They go where the events go, and are masked like them.
    pub fn corrections(&self, book: &Book) -> Vec<Entry> {
        let permitted = book.all().filter_map(|(made, undone)| Some((self.correction(made)?, undone)));
        let mut undoings = Vec::new();
        let mut corrections = Vec::new();
        for (made, undone) in permitted.take_while(|_| self.classes.contains(&Class::Raw)) {
            if let Some(undone) = undone {
                undoings.push(Entry::Undone { id: made.id.clone(), undone: self.signature(undone) });
            }
            corrections.push(Entry::Made(made));
        }
        // First, so that the cloud never applies what is undone.
        undoings.append(&mut corrections);
        undoings
    }

    /// The permitted rows of a site's revisions. They go where the revised readings go.
    pub fn revisions(&self, book: &Book) -> Vec<Entry> {
        let permitted = |row: &Arc<Revised>| {
            let device = self.name_of(&row.device).filter(|_| self.classes.contains(&Class::Raw))?;
            let Some(masking) = self.masking.as_ref().filter(|_| device != row.device) else {
                return Some(row.clone());
            };
            let mut masked = (**row).clone();
            // The id is computed from the name.
            masked.id = masking.token(row.id.as_bytes());
            masked.device = device;
            Some(Arc::new(masked))
        };
        book.revisions().all().filter_map(permitted).map(Entry::Revised).collect()
    }

    fn correction(&self, made: &Arc<Correction>) -> Option<Arc<Correction>> {
        if self.devices.is_none() && self.masking.is_none() {
            return Some(made.clone());
        }
        let is_shared = |name: &str| self.devices.as_ref().is_none_or(|all| all.have(name));
        let mut part = Correction { made: self.signature(&made.made), ..(**made).clone() };
        part.targets.retain(|target| is_shared(&target.device));
        // The cloud keeps a device under its old name if it may not know the new one.
        if part.new_name().is_some_and(|to| !is_shared(to)) {
            return None;
        }
        let stored_name = &part.targets.first()?.device;
        if !is_shared(&part.device) {
            part.device = stored_name.clone();
        }
        let part = self.masking.as_ref().map_or(Some(part.clone()), |masking| masking.correction(part))?;
        part.problem().is_none().then(|| Arc::new(part))
    }

    /// People may have written a masked name or value into the reason.
    fn signature(&self, signature: &Signature) -> Signature {
        let reason = if self.masking.is_some() { String::new() } else { signature.reason.clone() };
        Signature { reason, ..signature.clone() }
    }

    /// The permitted part of a record, if any.
    pub fn record(&mut self, record: Record) -> Option<Record> {
        if !self.classes.contains(&class_of(record.kind)) {
            return None;
        }
        // An earlier version does not know the kind, and its ledger would miss the number.
        if record.kind == RecordKind::Corrected && self.level < Level::REVISIONS {
            let payload = record::encode(&Vec::<Home>::new()).into();
            return Some(Record { kind: RecordKind::Homes, payload, ..record });
        }
        let gets_all_values = self.classes.contains(&Class::Raw) && self.masking.is_none() && self.devices.is_none();
        let record = self.of_devices(if gets_all_values { record } else { without_rules(record)? })?;
        let record = self.without_marks(&record).unwrap_or(record);
        match &self.masking {
            Some(masking) => masking.record(record, &self.by_device, &mut self.decoder),
            None => Some(record),
        }
    }

    /// `None` when the receiver can have the record as it is.
    fn without_marks(&mut self, record: &Record) -> Option<Record> {
        if self.level >= Level::MARKS || record.kind != RecordKind::Events || !block::has_marks(&record.payload) {
            return None;
        }
        let mut batch = self.decoder.decode(&record.payload).ok()?;
        batch.change_marks(|_, marks| marks.only_quality());
        Some(Record { payload: block::encoded(&batch).ok()?.into(), ..record.clone() })
    }

    fn of_devices(&mut self, record: Record) -> Option<Record> {
        let Some(devices) = &self.devices else { return Some(record) };
        let device = |name: &str| devices.have(name);
        let by_device = &self.by_device;
        match record.kind {
            RecordKind::Events => part_of_block(&mut self.decoder, record, device),
            RecordKind::Panes => {
                part_of_list(record, |pane: &Pane| by_device.windows.contains(&pane.window) && device(&pane.key))
            }
            RecordKind::Alerts => part_of_list(record, |alert: &Alert| {
                by_device.key_of_alert(alert) == KeyOf::Device && device(&alert.key)
            }),
            RecordKind::Late => part_of_list(record, |event: &LateEvent| device(&event.device)),
            RecordKind::Homes => part_of_list(record, |home: &Home| device(&home.device)),
            RecordKind::Twin => part_of_list(record, |(name, _): &(String, Reported)| device(name)),
            RecordKind::LeftOut => part_of_list(record, |left: &LeftOut| device(&left.device)),
            RecordKind::DropRange => Some(record),
            RecordKind::Corrected => None,
        }
    }
}

/// Re-encodes the rows of permitted devices and adapts the record's metadata.
fn part_of_block(decoder: &mut block::Decoder, record: Record, wanted: impl Fn(&str) -> bool) -> Option<Record> {
    let batch = decoder.decode(&record.payload).ok()?;
    let rows = |run: &millpond_core::batch::Run| run.rows().len();
    let kept: usize = batch.runs().iter().filter(|run| wanted(batch.device(run))).map(rows).sum();
    if kept == 0 {
        return None;
    }
    if kept == batch.rows() {
        return Some(record);
    }
    let mut part = Batch::empty(batch.shape.clone());
    for run in batch.runs().iter().filter(|run| wanted(batch.device(run))) {
        run.rows().for_each(|row| part.push_row_of(&batch, batch.device(run), row));
    }
    let payload = block::encoded(&part).ok()?;
    let (min, max) = (part.times.iter().min().copied()?, part.times.iter().max().copied()?);
    Some(Record { rows: kept as u32, min_time: min, max_time: max, payload: payload.into(), ..record })
}

fn part_of_list<T: Serialize + DeserializeOwned>(record: Record, wanted: impl Fn(&T) -> bool) -> Option<Record> {
    let mut list: Vec<T> = record::decode(&record.payload).ok()?;
    let before = list.len();
    list.retain(wanted);
    match list.len() {
        0 => None,
        kept if kept == before => Some(record),
        _ => Some(Record { payload: Bytes::from(record::encode(&list)), ..record }),
    }
}

/// The state of rules that a device has brought along has values of its events. It goes only where all events go.
fn without_rules(record: Record) -> Option<Record> {
    if content::HOMECOMINGS.of(record.kind, &record.payload).ok()?.iter().all(|home| home.rules.is_none()) {
        return Some(record);
    }
    let homes = content::HOMES.of(record.kind, &record.payload).ok()?;
    Some(Record { payload: record::encode(&homes).into(), ..record })
}
