use std::sync::Arc;

use millpond_core::{
    correction,
    correction::{Action, Correction, Entry, Signature, Target},
    description::{
        Description, MetricDescription, rows as descriptions,
        rows::{Catalog, Content, Described, Subject},
    },
    plant::clock::Date,
    record,
    record::Class,
    signal,
    signal::Datum,
    time::Timestamp,
};
use millpond_mesh::{
    joined::Join,
    sharing::{
        mask::{How, Mask, Masks},
        policy::{ByDevice, Filter, SharingPolicy},
    },
};
use millpond_plant::ledger::{Packed, Stamp, Stamps};
use proptest::{collection::vec, prelude::*};
use serde_json::json;
use strum::VariantArray;

use super::*;
use crate::uplink::{
    wishes,
    wishes::{Present, Rank, Wishes},
};

/// The policies that hide a device hide the last one.
const DEVICES: [&str; 3] = ["press-1", "press-2", "laboratory"];
/// The metric that the masks cover, and a value of it.
const BADGE: &str = "badge";
const NAME_ON_BADGE: &str = "Q-17-Okafor";

/// The rows of one site, at the site or at a receiver.
#[derive(Clone, Default)]
struct Books {
    corrections: BTreeMap<Vec<u8>, correction::Row>,
    days: BTreeMap<Key, Packed>,
    wishes: BTreeMap<String, Wishes>,
    descriptions: BTreeMap<Subject, Described>,
    mirrored: BTreeMap<String, bytes::Bytes>,
    /// That of a site.
    policy: Option<SharingPolicy>,
}

impl Books {
    fn book(&self) -> correction::Book {
        let mut book = correction::Book::default();
        self.corrections.values().for_each(|row| book.add(row.entry.clone()));
        book
    }

    /// With a filter it is the sender's.
    fn with_shelf<T>(&self, kind: Kind, filter: Option<&Filter>, see: impl FnOnce(&dyn Shelf) -> T) -> T {
        match kind {
            Kind::Corrections => see(&self.corrections(filter)),
            Kind::Tombstones => see(&Corrections::tombstones(&self.book(), filter)),
            Kind::Revisions => see(&Corrections::revisions(&self.book(), filter)),
            Kind::Descriptions => see(&self.descriptions()),
            Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                let mut marks = Marks::default();
                self.mirrored.iter().for_each(|(name, value)| marks.set(name.clone(), Some(value)));
                let permit = self.policy.as_ref().map(|policy| Permit::new(kind, policy));
                see(&Mirror { marks: Some(&marks), permit: permit.as_ref() })
            }
            Kind::Shifts | Kind::Stops => {
                let mut stamps = Stamps::new();
                for day in self.days.values() {
                    stamps.entry(day.machine.clone()).or_default().insert(day.date, day.stamp);
                }
                see(&Days { stamps: &stamps, filter })
            }
            Kind::Wishes => {
                let mut book = wishes::Book::default();
                for (device, wishes) in self.wishes.clone() {
                    book.add(&wishes::Row::Wishes { site: String::new(), device, wishes });
                }
                see(&WishesOf { book: &book, site: "" })
            }
        }
    }

    fn corrections(&self, filter: Option<&Filter>) -> Corrections {
        filter.map_or_else(|| Corrections::stored(&self.book()), |filter| Corrections::shared(&self.book(), filter))
    }

    fn catalog(&self) -> Catalog {
        let mut catalog = Catalog::default();
        self.descriptions.values().for_each(|row| catalog.add(descriptions::Row::Described(row.clone())));
        catalog
    }

    fn descriptions(&self) -> Descriptions {
        let catalog = self.catalog();
        let rows = catalog.of("");
        self.policy.as_ref().map_or_else(|| Descriptions::stored(rows), |policy| Descriptions::shared(rows, policy))
    }

    fn marks(&self, kind: Kind, filter: Option<&Filter>) -> BTreeMap<Key, Mark> {
        let mut marks = BTreeMap::new();
        self.with_shelf(kind, filter, |shelf| {
            shelf.each(&lowest(), &mut |name, number, mark| {
                marks.insert((name.to_owned(), number), mark);
                ControlFlow::Continue(())
            });
        });
        marks
    }

    fn rows(&self, kind: Kind, filter: Option<&Filter>, keys: &[Key]) -> Vec<Row> {
        let corrections = self.corrections(filter);
        let descriptions = self.descriptions();
        let row = |key: &Key| match kind {
            Kind::Descriptions => descriptions.row(key),
            Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                self.mirrored.get(&key.0).map(|value| Row::Mirrored(key.0.clone(), value.clone()))
            }
            Kind::Corrections => corrections.row(key),
            Kind::Revisions => Corrections::revisions(&self.book(), filter).row(key),
            Kind::Tombstones => Corrections::tombstones(&self.book(), filter).row(key),
            Kind::Shifts | Kind::Stops => self.days.get(key).cloned().map(Row::Day),
            Kind::Wishes => self.wishes.get(&key.0).map(|wishes| Row::Wishes(key.0.clone(), wishes.clone())),
        };
        keys.iter().filter_map(row).collect()
    }

    fn join(&mut self, row: Row) {
        let key = row.key();
        match row {
            Row::Correction(entry) => {
                let row = correction::Row { site: String::new(), entry };
                let joined = self.corrections.get(&row.key()).map_or(row.clone(), |known| known.join(&row));
                self.corrections.insert(row.key(), joined);
            }
            Row::Day(day) if self.days.get(&key).is_none_or(|known| known.stamp < day.stamp) => {
                self.days.insert(key, day);
            }
            Row::Day(_) => {}
            Row::Mirrored(name, value) => {
                let known = self.mirrored.entry(name).or_default();
                *known = value.max(known.clone());
            }
            Row::Described(row) => {
                let stored = Descriptions::received(self.catalog().of(""), "", row);
                self.descriptions.insert(stored.subject.clone(), stored);
            }
            Row::Wishes(device, wishes) => {
                let known = self.wishes.entry(device).or_default();
                *known = known.join(&wishes);
            }
        }
    }
}

/// A site and its cloud, with one kind of rows between them.
struct Pair {
    kind: Kind,
    policy: SharingPolicy,
    site: Books,
    cloud: Books,
    backups: [Books; 2],
    settled: Settled,
    /// The site was restored, and has not got its rows back yet.
    has_lost: bool,
    /// All that has left the site.
    sent: Vec<u8>,
    messages_left: usize,
    clock: i64,
}

#[derive(Clone, Debug)]
enum Step {
    Write {
        device: usize,
        rows: usize,
        variant: usize,
    },
    /// The connection breaks after so many requests and responses.
    Exchange(usize),
    BackUp {
        is_site: bool,
    },
    Restore {
        is_site: bool,
    },
}

impl Pair {
    fn new(kind: Kind, policy: SharingPolicy) -> Pair {
        let site = Books { policy: Some(policy.clone()), ..Books::default() };
        Pair {
            kind,
            policy,
            site: site.clone(),
            cloud: Books::default(),
            backups: [site, Books::default()],
            settled: Settled::default(),
            has_lost: false,
            sent: Vec::new(),
            messages_left: 0,
            clock: 0,
        }
    }

    fn filter(&self) -> Filter {
        Filter::new(&self.policy, &Class::ALL, ByDevice::default())
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Write { device, rows, variant } => (0..rows).for_each(|at| self.write(DEVICES[device], at, variant)),
            Step::Exchange(messages) => {
                self.messages_left = messages;
                if self.exchange().is_none() {
                    self.settled = Settled::default();
                }
            }
            Step::BackUp { is_site: true } => self.backups[0] = self.site.clone(),
            Step::BackUp { is_site: false } => self.backups[1] = self.cloud.clone(),
            Step::Restore { is_site } => {
                let (books, backup) = if is_site { (&mut self.site, 0) } else { (&mut self.cloud, 1) };
                *books = self.backups[backup].clone();
                self.has_lost |= is_site;
                self.settled = Settled::default();
            }
        }
    }

    fn write(&mut self, device: &str, at: usize, variant: usize) {
        self.clock += 1;
        match self.kind {
            Kind::Corrections => self.site.join(Row::Correction(entry(self.clock, device, variant))),
            Kind::Revisions => {
                let now = Timestamp(self.clock);
                let by =
                    correction::revised::Writer { device, metric: "kwh", run: variant as u64, forgotten: None, now };
                let slot = correction::revised::Slot::of(Timestamp::from_millis(at as i64 * 50_000_000));
                for row in self.site.book().revisions().revise(by, &[slot]).0 {
                    self.site.join(Row::Correction(Entry::Revised(Arc::new(row))));
                }
            }
            Kind::Tombstones => {
                let stone = millpond_core::forgotten::Tombstone::new(device, Timestamp(self.clock));
                self.site.join(Row::Correction(Entry::Forgotten(stone)));
            }
            Kind::Shifts | Kind::Stops => {
                let date = Date(20_000 + (variant * 40 + at) as i32);
                let stamp = Stamp(self.clock as u64);
                let bytes = format!("{device} {NAME_ON_BADGE}").into();
                self.site.join(Row::Day(Packed { site: String::new(), machine: device.into(), date, stamp, bytes }));
            }
            Kind::Descriptions => {
                let amount = MetricDescription {
                    kind: Some(signal::Kind::Amount),
                    max_rate: Some(self.clock as f64),
                    ..Default::default()
                };
                let description = Description {
                    attributes: [(BADGE.to_owned(), NAME_ON_BADGE.to_owned())].into(),
                    metrics: [("kwh".to_owned(), amount)].into(),
                    ..Description::default()
                };
                let mut content = Content { description: Some(Arc::new(description)), ..Content::default() };
                let subject = if variant.is_multiple_of(2) {
                    Subject::Machine(device.to_owned())
                } else {
                    content.devices = vec![device.to_owned()];
                    Subject::Type(device.to_owned())
                };
                self.site.join(Row::Described(Described {
                    site: String::new(),
                    subject,
                    stamp: 0,
                    writer: 0,
                    content,
                }));
            }
            Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                let name =
                    if self.kind == Kind::Entries { format!("scrap/{device}/{at}") } else { format!("{device}/{at}") };
                self.site.join(Row::Mirrored(name, format!("{:03} {NAME_ON_BADGE}", self.clock).into()));
            }
            Kind::Wishes if variant.is_multiple_of(2) => {
                let patch = json!({ BADGE: self.clock });
                let wishes =
                    Wishes::of_patch(patch.as_object().unwrap(), Rank { stamp: self.clock, revision: 0 }, "office");
                self.cloud.join(Row::Wishes(format!("press-{at}"), wishes));
            }
            // People at the site overrule a wish.
            Kind::Wishes => {
                let device = format!("press-{at}");
                let desired = json!({ BADGE: NAME_ON_BADGE }).as_object().unwrap().clone();
                let known = self.site.wishes.get(&device).cloned().unwrap_or_default();
                let amendments =
                    known.amendments(&Present { desired, ..Present::default() }, self.policy.has_settings());
                self.site.join(Row::Wishes(device, amendments));
            }
        }
    }

    /// `None` when the request or its response is lost.
    fn call<T>(&mut self, request: &impl Serialize, respond: impl FnOnce(&mut Books) -> T) -> Option<T> {
        self.sent.extend(record::encode(request));
        self.messages_left = self.messages_left.checked_sub(1)?;
        let response = respond(&mut self.cloud);
        self.messages_left = self.messages_left.checked_sub(1)?;
        Some(response)
    }

    /// What a connection does. `None` when it breaks.
    fn exchange(&mut self) -> Option<()> {
        let kind = self.kind;
        let filter = self.filter();
        let is_mutual = kind == Kind::Wishes;
        let fetches = is_mutual || self.has_lost && kind.is_returned(&self.policy);
        let settled = if fetches { Settled::default() } else { self.settled.clone() };
        let mut comparison = self.site.with_shelf(kind, Some(&filter), |shelf| Comparison::new(shelf, &settled));
        while let Some(request) = comparison.request() {
            let response =
                self.call(&request, |cloud| cloud.with_shelf(kind, None, |shelf| request.with(shelf).unwrap()))?;
            let found =
                self.site.with_shelf(kind, Some(&filter), |shelf| comparison.responded(shelf, response).unwrap());
            let keys = |is_due: &dyn Fn(&Difference) -> bool| {
                Vec::from_iter(found.iter().filter(|of| is_mutual || is_due(of)).map(|of| of.key.clone()))
            };
            let rows = self.site.rows(kind, Some(&filter), &keys(&|difference| kind.is_due(difference)));
            for some in rows.chunks(50) {
                assert!(some.iter().all(|row| ShelfId::own(kind).admits(row)));
                self.call(&some, |cloud| some.iter().cloned().for_each(|row| cloud.join(row)))?;
            }
            let lacking = keys(&|difference| kind.is_lacking(difference));
            if fetches && !lacking.is_empty() {
                let book = self.site.book();
                for row in self.call(&lacking, |cloud| cloud.rows(kind, None, &lacking))? {
                    if !matches!(&row, Row::Correction(entry) if !Corrections::is_returned(&book, entry)) {
                        self.site.join(row);
                    }
                }
            }
        }
        self.settled = comparison.settled();
        self.has_lost = false;
        Some(())
    }

    fn has_sent(&self, text: &str) -> bool {
        self.sent.windows(text.len()).any(|bytes| bytes == text.as_bytes())
    }
}

fn entry(number: i64, device: &str, variant: usize) -> Entry {
    let made = Signature { by: "operator".into(), at: number, reason: format!("{NAME_ON_BADGE} was at {device}") };
    let action = match variant {
        0 => Action::Void,
        1 => Action::Replace { values: vec![(Timestamp(1), Datum::Text(NAME_ON_BADGE.into()))], unit: String::new() },
        2 => Action::Rename { to: format!("{device}-new") },
        _ => {
            return Entry::Undone { id: (number / 2).to_string(), undone: Signature { reason: String::new(), ..made } };
        }
    };
    Entry::Made(Arc::new(Correction {
        id: number.to_string(),
        device: device.to_owned(),
        metric: if variant == 2 { String::new() } else { BADGE.to_owned() },
        start: Timestamp(0),
        end: Timestamp(9),
        action,
        targets: vec![Target { device: device.to_owned(), start: Timestamp(0), end: Timestamp(9) }],
        order: number,
        made,
    }))
}

fn everything() -> SharingPolicy {
    SharingPolicy { classes: Class::ALL.to_vec(), ..SharingPolicy::default() }
}

/// Each with the texts that must stay at the site.
fn policies() -> Vec<(SharingPolicy, Vec<&'static str>)> {
    let masked = |how, device| {
        let mask = Mask { devices: vec!["*".into()], metrics: vec![BADGE.into()], how, digits: None, device };
        SharingPolicy { masks: Masks { masks: vec![mask], secret: [7; 32] }, ..everything() }
    };
    vec![
        (everything(), Vec::new()),
        (SharingPolicy { devices: vec!["press-*".into()], ..everything() }, vec![DEVICES[2]]),
        (SharingPolicy { classes: vec![Class::Alert, Class::Pane], ..everything() }, vec![DEVICES[2], NAME_ON_BADGE]),
        (masked(How::Drop, false), vec![NAME_ON_BADGE]),
        (masked(How::Token, true), vec![DEVICES[2], NAME_ON_BADGE]),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..DEVICES.len(), 1usize..90, 0usize..4).prop_map(|(device, rows, variant)| Step::Write { device, rows, variant }),
        4 => (0usize..12).prop_map(Step::Exchange),
        1 => any::<bool>().prop_map(|is_site| Step::BackUp { is_site }),
        1 => any::<bool>().prop_map(|is_site| Step::Restore { is_site }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn every_kind_converges_under_loss_and_restores_and_nothing_masked_leaves(steps in vec(step(), 1..14)) {
        for (&kind, (policy, hidden)) in Kind::VARIANTS.iter().flat_map(|kind| policies().into_iter().map(move |of| (kind, of))) {
            let mut pair = Pair::new(kind, policy);
            steps.iter().cloned().for_each(|step| pair.step(step));
            // Rows that come back change the shelf, and the sender makes a further pass after each change.
            (0..2).for_each(|_| pair.step(Step::Exchange(usize::MAX)));

            let shared = pair.site.marks(kind, Some(&pair.filter()));
            let stored = pair.cloud.marks(kind, None);
            // A restored site does not get these back, so the receiver may have later ones.
            let keeps_later = kind == Kind::Tombstones;
            let has = |key, mark| stored.get(key) == Some(mark) || keeps_later && stored.get(key) > Some(mark);
            prop_assert!(shared.iter().all(|(key, mark)| has(key, mark)), "{:?} lacks rows", kind);
            if hidden.is_empty() && kind.is_returned(&pair.policy) {
                // An undoing whose correction both sides have lost is of no use.
                let is_of_use = |(name, _): &&Key| kind != Kind::Corrections || stored.contains_key(&(name.clone(), 1));
                prop_assert!(stored.keys().filter(is_of_use).all(|key| shared.contains_key(key)), "{:?} are not returned", kind);
            }
            // A mute has no more than the alerts to which it applies, and the copy for a recovery is encrypted.
            if kind == Kind::Mutes && pair.policy.has_mutes() || kind == Kind::Recovery {
                continue;
            }
            // Alerts and panes have names too.
            let has_names = kind == Kind::Tombstones && !pair.policy.has(Class::Raw);
            for text in hidden.into_iter().filter(|text| !has_names || *text == NAME_ON_BADGE) {
                prop_assert!(!pair.has_sent(text), "{:?} have taken {} along", kind, text);
            }
        }
    }

    #[test]
    fn no_bytes_make_a_comparison_panic(bytes in vec(any::<u8>(), 0..200), at in 0usize..3, rest in "[a-q]{0,2}") {
        let stamps = stamps(3, 100);
        let shelf = Days { stamps: &stamps, filter: None };
        if let Ok(request) = record::decode::<Compare>(&bytes) {
            let _ = request.with(&shelf);
        }
        let made_up = vec![Differing { at, marks: BTreeMap::new(), rest: Some((rest, 0)) }];
        let _ = Comparison::new(&shelf, &Settled(Some(BTreeSet::new()))).responded(&shelf, made_up);
    }
}

fn stamps(machines: usize, days: i32) -> Stamps {
    let days = BTreeMap::from_iter((0..days).map(|day| (Date(20_000 + day), Stamp(1))));
    (0..machines).map(|number| (format!("press-{number}"), days.clone())).collect()
}

/// Returns the differences, and the bytes of all requests and responses.
fn compare(own: &Stamps, theirs: &Stamps, settled: &mut Settled) -> (Vec<Difference>, usize) {
    let shelf = Days { stamps: own, filter: None };
    let mut comparison = Comparison::new(&shelf, settled);
    let mut differences = Vec::new();
    let mut bytes = 0;
    while let Some(request) = comparison.request() {
        let response = request.with(&Days { stamps: theirs, filter: None }).unwrap();
        assert!(record::encode(&request).len() < crate::sites::QUESTION_BYTES_MAX);
        bytes += record::encode(&request).len() + record::encode(&response).len();
        differences.extend(comparison.responded(&shelf, response).unwrap());
    }
    *settled = comparison.settled();
    (differences, bytes)
}

#[test]
fn a_connection_and_a_change_cost_little_however_many_rows_there_are() {
    let theirs = stamps(50, 1000);
    let mut own = theirs.clone();
    let mut settled = Settled::default();
    let (differences, bytes) = compare(&own, &theirs, &mut settled);
    assert!(differences.is_empty() && bytes < 100, "{bytes}");

    own.get_mut("press-7").unwrap().insert(Date(20_500), Stamp(2));
    let (differences, bytes) = compare(&own, &theirs, &mut settled);
    assert_eq!(differences, [Difference { key: ("press-7".into(), 20_500), own: Some(2), theirs: Some(1) }]);
    assert!(bytes < 2000, "{bytes}");
}

#[test]
fn a_site_without_rows_finds_all_of_its_cloud_in_pages() {
    let (differences, _) = compare(&Stamps::new(), &stamps(10, 1000), &mut Settled::default());
    assert_eq!(differences.len(), 10_000);
    assert!(differences.iter().all(Difference::is_newer_there));
}

#[test]
fn ranges_that_overlap_are_refused() {
    let whole = KeyRange { first: lowest(), end: None, digest: 1 };
    let request = Compare { ranges: vec![whole.clone(), whole], marks_max: 1 };
    assert_eq!(request.with(&Days { stamps: &Stamps::new(), filter: None }), Err(Malformed));
}

#[test]
fn only_a_cloud_takes_wishes_and_the_rows_of_further_sites() {
    let site = |kind, of: &str, is_cloud| ShelfId { kind, of: of.to_owned() }.site_at_receiver("eu", is_cloud);
    assert_eq!(site(Kind::Shifts, "", false).as_deref(), Some("eu"));
    assert_eq!(site(Kind::Shifts, "mill", true).as_deref(), Some("eu/mill"));
    for (kind, of, is_cloud) in [
        (Kind::Shifts, "mill", false),
        (Kind::Shifts, "../us", true),
        (Kind::Wishes, "", false),
        (Kind::Wishes, "mill", true),
    ] {
        assert_eq!(site(kind, of, is_cloud), None);
    }
}

#[test]
fn a_cell_passes_on_only_renames_and_their_ends() {
    let mut book = correction::Book::default();
    (0..3).for_each(|variant| book.add(entry(variant as i64, "press-1", variant)));
    let filter = Filter::new(&everything(), &Class::ALL, ByDevice::default());
    let rename = Row::Correction(entry(2, "press-1", 2));
    let rows = |book: &correction::Book| {
        let shelf = Corrections::renames(book, &filter);
        let keys = (0..3).map(|variant| Row::Correction(entry(variant as i64, "press-1", variant)).key());
        Vec::from_iter(keys.filter_map(|key| shelf.row(&key)))
    };
    assert_eq!(rows(&book), [rename]);
    book.add(Entry::Erased { id: "2".into() });
    assert_eq!(rows(&book), [Row::Correction(Entry::Erased { id: "2".into() })]);
}
