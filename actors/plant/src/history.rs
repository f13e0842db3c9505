//! The model with its dates. A site keeps each version of the entries on which figures depend.
//!
//! A shift is computed with the versions in force at its end. The first version of an entry covers all the past, and an
//! edit holds from when it was made. An entry's `from` replaces both. All that is decided when versions are read, so it
//! does no harm when several nodes write the same one.

mod renames;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    correction::Book,
    erased::Erased,
    ids::device_hash,
    plant::{
        DEPTH_MAX, HolidaySpec, MachineSpec, MetricLook, PlaceKind, PlaceSpec, Plant, ReasonSpec, ShiftSpec, StateKind,
        clock::Clock,
        shifts::{Holiday, Plan},
    },
    planted,
    planted::Bug,
    signal::Kind,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    calendar::Calendar,
    worked::{Place, Standing},
};

/// Edits within this time belong together: the shifts of a first calendar, and corrections of a backdated edit.
const SITTING: Span = Span::from_secs(86_400);
/// A version that is further in the future was written with a wrong clock.
const AHEAD_MAX: Span = Span::from_secs(3600);

/// The lists whose entries have versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum List {
    Places,
    Machines,
    Shifts,
    Holidays,
    Reasons,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub list: List,
    pub name: String,
    /// Greater than that of each version that its writer knew.
    pub order: i64,
    pub at: Timestamp,
    /// The node in whose file the entry is. `None` for an entry of the site.
    pub file_of: Option<String>,
    /// What figures depend on, as JSON. `None`: the entry is removed.
    pub text: Option<String>,
}

/// Those of each entry, in order.
#[derive(Clone, Debug, Default)]
pub struct Versions(BTreeMap<(List, String), BTreeMap<i64, Version>>);

/// The [`texts`] of a model, by entry.
pub type Texts = BTreeMap<(List, String), String>;

/// The node that compares its model with the versions.
pub struct Writer<'a> {
    pub node: &'a str,
    pub now: Timestamp,
    /// Whether an entry is one of the site, and not of the node's file.
    pub is_of_site: &'a dyn Fn(List, &str) -> bool,
    /// Whether the node knows that its entry of the site is the newest, or that the site has removed it.
    pub is_sure: &'a dyn Fn(List, &str) -> bool,
}

/// One entry over time.
#[derive(Debug)]
pub(super) struct Dated<T>(Vec<Edition<T>>);

#[derive(Debug)]
pub(super) struct Edition<T> {
    /// It holds for the shifts that end after this.
    pub since: Timestamp,
    pub value: Option<T>,
    hash: u64,
}

#[derive(Debug)]
pub struct History {
    pub clock: Clock,
    /// Changes with each edit.
    pub fingerprint: u64,
    pub(super) plans: Vec<Dated<Plan>>,
    pub(super) holidays: Vec<Dated<Holiday>>,
    /// Those of the present model first, in its order.
    order: Vec<String>,
    machines: BTreeMap<String, Dated<MachineSpec>>,
    places: BTreeMap<String, Dated<PlaceSpec>>,
    reasons: BTreeMap<String, Dated<ReasonSpec>>,
    labels: BTreeMap<String, String>,
}

/// One machine over time.
#[derive(Debug)]
pub struct Machine<'a> {
    pub name: &'a str,
    pub calendar: Calendar,
    eras: Vec<(Timestamp, Option<Era<'a>>)>,
}

/// A machine while neither it nor its places are edited.
#[derive(Debug)]
pub struct Era<'a> {
    pub spec: &'a MachineSpec,
    pub standing: Standing,
    pub hash: u64,
}

impl Versions {
    pub fn add(&mut self, version: Version) {
        self.0.entry((version.list, version.name.clone())).or_default().insert(version.order, version);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The versions that a node must write for its model. It answers for its own file, so nodes with different files do
    /// not take turns.
    pub fn missing(&self, present: &Texts, writer: &Writer<'_>) -> Vec<Version> {
        let mut missing = Vec::new();
        for key @ (list, name) in BTreeSet::from_iter(present.keys().chain(self.0.keys())) {
            let text = present.get(key);
            let known = || self.0.get(key).into_iter().flat_map(BTreeMap::values);
            let newest = known().next_back();
            let own = known().rfind(|version| version.file_of.as_deref() == Some(writer.node));
            let own = own.and_then(|version| version.text.as_ref());
            let is_of_file = !(writer.is_of_site)(*list, name) && (text.is_some() || own.is_some());
            let is_needed = newest.is_none_or(|newest| {
                let differs = newest.text.as_ref() != text || newest.at.since(writer.now) > AHEAD_MAX;
                match &newest.file_of {
                    _ if is_of_file && own != text => true,
                    Some(node) if is_of_file => differs && (newest.text.is_none() || node == writer.node),
                    Some(_) if text.is_none() => false,
                    _ => differs && (writer.is_sure)(*list, name),
                }
            });
            if is_needed {
                missing.push(Version {
                    list: *list,
                    name: name.clone(),
                    order: newest.map_or(0, |newest| newest.order.saturating_add(1)).max(writer.now.as_millis()),
                    at: writer.now,
                    file_of: is_of_file.then(|| writer.node.to_owned()),
                    text: text.cloned(),
                });
            }
        }
        missing
    }
}

/// The keys of a machine on which its figures depend.
pub fn essence_of(machine: &MachineSpec) -> MachineSpec {
    let meaning = |(name, look): (&String, &MetricLook)| {
        let MetricLook { kind, from, max_gap, max_rate, .. } = *look;
        let meaning = MetricLook { kind, from, max_gap, max_rate, ..MetricLook::default() };
        let matters = meaning != MetricLook::default() && machine.inputs().any(|input| input == name);
        matters.then(|| (name.clone(), meaning))
    };
    MachineSpec {
        name: String::new(),
        label: None,
        device_type: None,
        parameters: BTreeMap::new(),
        source: None,
        location: None,
        attributes: BTreeMap::new(),
        contacts: Vec::new(),
        scrap_reasons: Vec::new(),
        metrics: machine.metrics.iter().filter_map(meaning).collect(),
        ..machine.clone()
    }
}

/// What figures depend on. A new label is no new version, except where stored shifts have it.
pub fn texts(plant: &Plant) -> Texts {
    fn entry(list: List, name: &str, spec: &impl Serialize) -> ((List, String), String) {
        ((list, name.to_owned()), serde_json::to_string(spec).expect("its keys are text"))
    }
    let spec = &plant.spec;
    let mut all = BTreeMap::new();
    for machine in spec.machines.iter().filter(|machine| machine.has_figures()) {
        all.extend([entry(List::Machines, &machine.name, &essence_of(machine))]);
    }
    for place in &spec.places {
        let essence = PlaceSpec {
            label: None,
            location: None,
            attributes: BTreeMap::new(),
            formerly: Vec::new(),
            ..place.clone()
        };
        all.extend([entry(List::Places, &place.name, &essence)]);
    }
    all.extend(spec.shifts.iter().map(|of| entry(List::Shifts, &of.name, of)));
    all.extend(spec.holidays.iter().map(|of| entry(List::Holidays, &of.name, of)));
    all.extend(spec.reasons.iter().map(|of| entry(List::Reasons, &of.name, of)));
    all
}

impl<T> Dated<T> {
    /// `covers_past` says whether the first version does, unless it has a `from`.
    fn new<S: DeserializeOwned>(
        versions: &[&Version],
        clock: &Clock,
        covers_past: bool,
        parse: impl Fn(S) -> Option<T>,
    ) -> Dated<T> {
        #[derive(Default, Deserialize)]
        struct Start {
            from: Option<String>,
        }
        let mut editions: Vec<Edition<T>> = Vec::new();
        let mut previous: Option<(&Version, Option<String>)> = None;
        for version in versions {
            let text = version.text.as_deref();
            let is_repeat = |(earlier, _): &(&Version, _)| {
                earlier.text == version.text && earlier.at.since(version.at) <= AHEAD_MAX
            };
            // The entry of a later release may have keys that this one does not know.
            let Ok(spec) = text.map(|text| serde_json::from_str(text).map(Erased::<S>::into_inner)).transpose() else {
                continue;
            };
            if previous.as_ref().is_some_and(is_repeat) {
                continue;
            }
            let from = text.and_then(|text| serde_json::from_str::<Start>(text).ok()?.from);
            // A `from` that has stayed in the entry must not backdate all later edits.
            let is_left_over =
                previous.as_ref().is_some_and(|(earlier, its)| *its == from && version.at.since(earlier.at) > SITTING);
            let since = match from.as_deref().and_then(|from| clock.parse(from)) {
                Some(from) if is_left_over => from.max(version.at),
                Some(from) => from,
                None if previous.is_none() && covers_past => Timestamp::MIN,
                None => version.at,
            };
            editions.retain(|edition| edition.since < since);
            editions.push(Edition { since, value: spec.and_then(&parse), hash: device_hash(text.unwrap_or_default()) });
            previous = Some((version, from));
        }
        Dated(editions)
    }

    pub fn editions(&self) -> &[Edition<T>] {
        &self.0
    }

    /// For a shift that ends at this time.
    pub fn at(&self, end: Timestamp) -> Option<&T> {
        self.edition(end)?.value.as_ref()
    }

    fn edition(&self, end: Timestamp) -> Option<&Edition<T>> {
        self.0.iter().rfind(|edition| edition.since < end)
    }
}

impl Dated<MachineSpec> {
    /// A kind with a date of its own says what the readings of all times are, so earlier editions get it too.
    fn with_dated_kinds(mut self) -> Dated<MachineSpec> {
        let newest = self.0.iter().rev().find_map(|edition| edition.value.clone()).unwrap_or_default();
        for (name, look) in newest.metrics.iter().filter(|(_, look)| look.from.is_some()) {
            let kind = newest.meaning_of(name).kind;
            for edition in &mut self.0 {
                let Some(spec) = &mut edition.value else { continue };
                let own = spec.metrics.entry(name.clone()).or_default();
                own.kind = kind;
                own.from = look.from;
                let date = look.from.map_or(0, |since| since.0.0.unsigned_abs());
                edition.hash = mix(mix(edition.hash, date), kind.map_or(0, code_of));
            }
        }
        self
    }
}

impl History {
    /// An entry without a version counts as written `now`. A renamed machine has the versions of its former name.
    pub fn new(versions: &Versions, plant: &Plant, corrections: &Book, now: Timestamp) -> History {
        let mut unwritten = texts(plant);
        unwritten.retain(|key, _| !versions.0.contains_key(key));
        let first = |((list, name), text)| Version { list, name, order: 0, at: now, file_of: None, text: Some(text) };
        let unwritten = Vec::from_iter(unwritten.into_iter().map(first));
        let all = renames::with_present_names(versions.0.values().flat_map(BTreeMap::values).chain(&unwritten), plant);
        let mut entries = BTreeMap::<(List, &str), Vec<&Version>>::new();
        for version in &all {
            entries.entry((version.list, &version.name)).or_default().push(version);
        }
        for machine in plant.spec.machines.iter().filter(|machine| machine.has_figures()) {
            for former in corrections.targets(&machine.name, Timestamp::MIN..Timestamp::MAX) {
                let is_former = |(list, name): &&(List, &str)| *list == List::Machines && *name == former.device;
                let key = entries.keys().find(is_former).copied().filter(|_| plant.machine(&former.device).is_none());
                let Some(earlier) = key.and_then(|key| entries.remove(&key)) else { continue };
                let own = entries.entry((List::Machines, &machine.name)).or_default();
                own.splice(..0, earlier.into_iter().filter(|version| version.text.is_some()));
            }
        }
        let clock = plant.clock.clone();
        let of = |list: List| {
            let own = entries.iter().filter(move |((of, _), _)| *of == list);
            own.map(|((_, name), versions)| ((*name).to_owned(), &versions[..]))
        };
        let first_calendar = of(List::Shifts).map(|(_, versions)| versions[0].at).min().unwrap_or(now);
        let plan = |(_, versions): (String, &[&Version])| {
            let spec = versions[0]
                .text
                .as_deref()
                .and_then(|text| serde_json::from_str(text).map(Erased::<ShiftSpec>::into_inner).ok());
            let is_extra = spec.is_some_and(|spec| !spec.dates.is_empty());
            let covers_past = is_extra || versions[0].at.since(first_calendar) <= SITTING;
            Dated::new(versions, &clock, covers_past, |spec| Plan::of(&spec).ok())
        };
        let holiday = |(_, versions)| Dated::new(versions, &clock, true, |spec: HolidaySpec| Holiday::of(&spec));
        let machines = BTreeMap::from_iter(
            of(List::Machines)
                .map(|(name, versions)| (name, Dated::new(versions, &clock, true, Some).with_dated_kinds())),
        );
        let present = plant.spec.machines.iter().map(|machine| &machine.name);
        let removed = machines.keys().filter(|name| plant.machine(name).is_none());
        let order = present.chain(removed).filter(|name| machines.contains_key(*name)).cloned().collect();
        let labels = plant.spec.places.iter().filter_map(|place| Some((place.name.clone(), place.label.clone()?)));
        let fingerprint =
            entries.iter().fold(device_hash(plant.time_zone.as_deref().unwrap_or_default()), |sum, of| {
                let ((_, name), versions) = of;
                let texts = versions.iter().map(|version| device_hash(version.text.as_deref().unwrap_or_default()));
                texts.fold(mix(sum, device_hash(name)), mix)
            });
        History {
            fingerprint,
            plans: of(List::Shifts).map(plan).collect(),
            holidays: of(List::Holidays).map(holiday).collect(),
            order,
            machines,
            places: of(List::Places).map(|(name, of)| (name, Dated::new(of, &clock, true, Some))).collect(),
            reasons: of(List::Reasons).map(|(name, of)| (name, Dated::new(of, &clock, true, Some))).collect(),
            labels: labels.collect(),
            clock,
        }
    }

    /// All that have or had figures.
    pub fn machines(&self) -> impl Iterator<Item = Machine<'_>> {
        self.order.iter().filter_map(|name| self.machine(name))
    }

    pub fn machine(&self, name: &str) -> Option<Machine<'_>> {
        let (name, dated) = self.machines.get_key_value(name)?;
        let of_places = self.places.values().flat_map(|place| place.0.iter().map(|edition| edition.since));
        let edits = BTreeSet::from_iter(dated.0.iter().map(|edition| edition.since).chain(of_places));
        let mut machine = Machine { name, calendar: Calendar::default(), eras: Vec::new() };
        for since in edits {
            let end = since.saturating_add(Span(1));
            let edition = if planted::is(Bug::UndatedModel) { dated.0.last() } else { dated.edition(end) };
            let era = edition.and_then(|edition| {
                let spec = edition.value.as_ref()?;
                let standing = self.standing(spec.place.as_deref(), end);
                Some(Era { spec, hash: mix(edition.hash, standing.hash()), standing })
            });
            if let Some(era) = &era {
                let around = era.standing.0.iter().map(|place| &*place.name);
                let places = self.with_calendars([&**name].into_iter().chain(around));
                if machine.calendar.0.last().is_none_or(|(_, earlier)| *earlier != places) {
                    machine.calendar.0.push((since, places));
                }
            }
            machine.eras.push((since, era));
        }
        self.keep_last_shifts(&mut machine);
        Some(machine)
    }

    /// A machine that is removed keeps the shift in which that happens.
    fn keep_last_shifts(&self, machine: &mut Machine<'_>) {
        for at in 1..machine.eras.len() {
            let ((begun, earlier), (since, era)) = (&machine.eras[at - 1], &machine.eras[at]);
            if era.is_some() {
                continue;
            }
            let mut until = *since.max(begun);
            if earlier.is_some() {
                let shifts = self.shifts(&machine.calendar, self.dates(*since, *since));
                until = shifts.iter().find(|shift| (shift.start..shift.end).contains(since)).map_or(until, |of| of.end);
            }
            let next = machine.eras[at..].iter().find(|(_, era)| era.is_some()).map(|(since, _)| *since);
            machine.eras[at].0 = next.map_or(until, |next| until.min(next));
        }
    }

    /// The different calendars of the machines that are in some places at a time. `None`: the site.
    pub fn calendars(&self, places: Option<&[String]>, at: Timestamp) -> Vec<Calendar> {
        let is_within = |machine: &Machine<'_>| {
            machine.at(at).is_some_and(|era| places.is_none_or(|places| era.standing.is_in(machine.name, places)))
        };
        let mut all = BTreeSet::from_iter(self.machines().filter(is_within).map(|machine| machine.calendar));
        if all.is_empty() {
            let standing = self.standing(places.and_then(<[_]>::first).map(String::as_str), at);
            let places = self.with_calendars(standing.0.iter().map(|place| &*place.name));
            all.insert(Calendar(vec![(Timestamp::MIN, places)]));
        }
        all.into_iter().collect()
    }

    /// As what a stop with a reason counts in a shift that ends at this time.
    pub fn kind_of(&self, reason: &str, end: Timestamp) -> Option<StateKind> {
        self.reasons.get(reason)?.at(end)?.kind
    }

    /// What people call a reason, also after its removal.
    pub fn reason_label<'a>(&'a self, reason: &'a str) -> &'a str {
        let editions = self.reasons.get(reason).into_iter().flat_map(|dated| &dated.0);
        let newest = editions.filter_map(|edition| edition.value.as_ref()).next_back();
        newest.and_then(|spec| spec.label.as_deref()).unwrap_or(reason)
    }

    /// The names that a shift or a holiday has had among its places.
    fn with_calendars<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<String> {
        let of_plans = self.plans.iter().flat_map(|plan| &plan.0).flat_map(|of| &of.value).map(|plan| &plan.places);
        let of_holidays = self.holidays.iter().flat_map(|of| &of.0).flat_map(|of| &of.value).map(|of| &of.places);
        let named = of_plans.chain(of_holidays).flatten();
        names.filter(|name| named.clone().any(|of| of == name)).map(str::to_owned).collect()
    }

    fn around(&self, nearest: Option<&str>, end: Timestamp) -> impl Iterator<Item = &PlaceSpec> {
        let place = move |name: Option<&str>| self.places.get(name?)?.at(end);
        std::iter::successors(place(nearest), move |inner| place(inner.place.as_deref())).take(DEPTH_MAX)
    }

    fn standing(&self, nearest: Option<&str>, end: Timestamp) -> Standing {
        // A lead without figures cannot stand for its place.
        let has_figures = |lead: &&String| match self.machines.get(*lead) {
            Some(machine) => machine.at(end).is_some(),
            None => {
                let mut machines = self.machines.values().filter_map(|machine| machine.at(end));
                machines.any(|machine| self.around(machine.place.as_deref(), end).any(|place| place.name == **lead))
            }
        };
        let measures = |meter: &str, name: &str| {
            let machine = self.machines.get(meter).and_then(|machine| machine.at(end));
            let machine = machine.filter(|machine| machine.energy.is_some());
            machine.is_some_and(|machine| self.around(machine.place.as_deref(), end).any(|place| place.name == name))
        };
        let place = |spec: &PlaceSpec| Place {
            name: spec.name.clone(),
            label: self.labels.get(&spec.name).cloned(),
            is_line: spec.kind == PlaceKind::Line,
            lead: spec.lead.as_ref().filter(|lead| **lead != spec.name).filter(has_figures).cloned(),
            main_meter: spec.main_meter.clone().filter(|meter| measures(meter, &spec.name)),
        };
        Standing(self.around(nearest, end).map(place).collect())
    }
}

impl<'a> Machine<'a> {
    /// For a shift that ends at this time. `None` when the model did not have the machine then.
    pub fn at(&self, end: Timestamp) -> Option<&Era<'a>> {
        self.eras.iter().rfind(|(since, _)| *since < end)?.1.as_ref()
    }

    pub fn eras(&self) -> impl Iterator<Item = &Era<'a>> {
        self.eras.iter().filter_map(|(_, era)| era.as_ref())
    }

    /// A metric that a shift with this end reads as an amount, and queries as a counter, or the other way around.
    pub fn of_other_kind(&self, end: Timestamp) -> Option<&'a str> {
        let earlier = self.at(end)?.spec;
        let present = self.eras().last()?.spec;
        let is_amount = |spec: &MachineSpec, metric| spec.meaning_of(metric).is_amount_at(end);
        let mut shared = earlier.inputs().filter(|metric| present.inputs().any(|input| input == *metric));
        shared.find(|metric| is_amount(earlier, metric) != is_amount(present, metric))
    }

    /// The metrics that its figures have been computed from.
    pub fn inputs(&self) -> BTreeSet<&'a str> {
        self.eras().flat_map(|era| era.spec.inputs()).collect()
    }
}

/// Stored days have it in their hashes.
fn code_of(kind: Kind) -> u64 {
    match kind {
        Kind::Measurement | Kind::State | Kind::Counter => 0,
        Kind::Amount => 1,
        Kind::AmountAtStart => 2,
        Kind::LifetimeCounter => 3,
        Kind::ResettingCounter => 4,
        Kind::NetCounter => 5,
        Kind::DownCounter => 6,
    }
}

/// Adds a number to a hash. Stored days have such hashes, so it must not change.
pub(super) fn mix(hash: u64, number: u64) -> u64 {
    (hash.rotate_left(23) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
