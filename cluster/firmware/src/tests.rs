//! A cloud and four sites with 1,000 devices, on simulated time, with uplinks that fail half of the time.

use millpond_api::firmware::{FirmwarePhase as Phase, FirmwareReport, FirmwareRollout, FirmwareStep as Step};
use millpond_core::{
    ids::Origin,
    record,
    time::{Mono, Span, Timestamp},
};
use proptest::{prelude::ProptestConfig, proptest, sample::Index};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use crate::{
    catalog::{Catalog, Entry, Image},
    conditions,
    exchange::Page,
    pieces::File,
    progress::{Target, Time},
    signature::{self, SigningKey},
};

/// What the new firmware does to a device.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    Works,
    FallsBack,
    Hangs,
    /// The device is switched off.
    Nothing,
}

struct Fleet {
    time: Time,
    dice: StdRng,
    cloud: Catalog,
    /// With what they have received and sent.
    sites: Vec<(Catalog, u64, u64)>,
    versions: Vec<String>,
    installations: usize,
}

impl Fleet {
    fn new(seed: u64, policy: Value) -> Fleet {
        let catalog = |n: u8| Catalog::new(Origin([n; 16]), &n.to_string());
        let (time, sites) = (Time { now: Mono(0), wall: Timestamp(0) }, (0..4).map(|n| (catalog(n), 0, 0)).collect());
        let (dice, versions) = (StdRng::seed_from_u64(seed), vec!["1".into(); 1000]);
        let mut fleet = Fleet { time, dice, cloud: catalog(9), sites, versions, installations: 0 };
        fleet.run(3, 1.0, |_| Effect::Works);
        let (signed, file) = (signature::describe("press", "2", b"2"), File::new(1, vec![String::new()]));
        fleet.cloud.merge(
            time.now,
            Entry::Image(Image { signed, file, deltas: [].into(), added: 0, is_removed: false }.into()),
        );
        let rollout = serde_json::from_value(json!({ "firmware_version": "2", "policy": policy })).unwrap();
        fleet.cloud.begin(fleet.time, &seed.to_string(), rollout).unwrap();
        fleet
    }

    /// A round is ten minutes. The wall clock jumps in each.
    fn run(&mut self, rounds: usize, uplink: f64, effect: impl Fn(usize) -> Effect) -> Option<FirmwareRollout> {
        for _ in 0..rounds {
            self.time = Time { now: self.time.now.after(Span::from_secs(600)), wall: Timestamp(self.dice.random()) };
            (0..1000).for_each(|n| self.poll(n, effect(n)));
            for (n, (site, received, sent)) in self.sites.iter_mut().enumerate() {
                site.review(self.time, |_| false);
                if self.dice.random_bool(uplink) {
                    let (devices, entries);
                    (devices, *sent) = site.own_devices(*sent, |_| true);
                    (entries, *received) =
                        self.cloud.exchange(self.time.now, (&n.to_string(), "default"), *received, devices);
                    entries.into_iter().for_each(|entry| _ = site.merge(self.time.now, entry));
                }
            }
            self.cloud.review(self.time, |_| true);
        }
        self.cloud.overview().rollouts.pop()
    }

    fn poll(&mut self, n: usize, effect: Effect) {
        let (site, name, version) = (&mut self.sites[n % 4].0, format!("press-{}", n / 4), &mut self.versions[n]);
        if effect == Effect::Nothing || effect == Effect::Hangs && version == "2" {
            return;
        }
        let report = FirmwareReport { device_type: "press".into(), version: version.clone(), ..Default::default() };
        site.report(self.time, &name, &report).unwrap();
        match site.offer(self.time, &name, |_, _| None) {
            Some(Target::Install(new)) => {
                self.installations += 1;
                site.report(self.time, &name, &FirmwareReport { step: Some(Step::Installed), ..report }).unwrap();
                if effect != Effect::FallsBack {
                    *version = new;
                }
            }
            Some(Target::RollBack(old)) => *version = old,
            None => {}
        }
    }

    fn updated(&self) -> usize {
        self.versions.iter().filter(|version| *version == "2").count()
    }
}

#[test]
fn devices_that_are_switched_off_are_named_and_updated_later() {
    for seed in 0..3 {
        let mut fleet = Fleet::new(seed, json!({}));
        let shown = fleet.run(80, 0.5, |n| if n < 90 { Effect::Nothing } else { Effect::Works }).unwrap();
        assert_eq!((shown.phase, shown.steps[&Step::Healthy], shown.stragglers.len()), (Phase::Done, 910, 90));
        fleet.run(1, 0.0, |_| Effect::Works);
        assert_eq!((fleet.updated(), fleet.installations), (1000, 1000));
    }
}

#[test]
fn bad_firmware_stays_in_the_first_wave() {
    for (seed, bad) in (0..6).zip([Effect::FallsBack, Effect::Hangs].into_iter().cycle()) {
        let mut fleet = Fleet::new(seed, json!({}));
        let shown = fleet.run(40, 0.5, |n| if n % 3 == 0 { bad } else { Effect::Works }).unwrap();
        assert_eq!((shown.phase, shown.wave, shown.reasons.len()), (Phase::RolledBack, 1, 1));
        assert!(fleet.installations <= 50);
        assert_eq!(fleet.updated(), if bad == Effect::Hangs { shown.steps[&Step::Failed] } else { 0 });
    }
}

#[test]
fn without_the_uplink_no_wave_opens_and_a_site_rolls_back_by_itself() {
    let mut fleet = Fleet::new(1, json!({}));
    fleet.run(1, 1.0, |_| Effect::Works);
    let shown = fleet.run(20, 0.0, |n| if n % 4 == 0 { Effect::FallsBack } else { Effect::Works }).unwrap();
    assert_eq!((shown.phase, fleet.installations), (Phase::Running, 50));
    assert_eq!([0, 1].map(|n| fleet.sites[n].0.rollouts()[0].phase), [Phase::RolledBack, Phase::Running]);
}

#[test]
fn other_sites_and_tenants_learn_nothing() {
    let mut fleet = Fleet::new(1, json!({ "sites": ["1"] }));
    let places = [("1", "default"), ("1", "acme"), ("2", "default")];
    assert_eq!(places.map(|place| fleet.cloud.exchange(Mono(0), place, 0, Vec::new()).0.len()), [2, 0, 0]);
}

#[test]
fn a_device_waits_for_local_hours_and_for_its_state() {
    let fleet = Fleet::new(1, json!({ "hours": "22:00-05:00", "min_battery": 30, "when": "motor.speed == 0" }));
    let obstacle = |time: &str, state: Value| {
        let (rollout, time) = (fleet.cloud.rollouts()[0], format!("2026-07-01T{time}:00Z").parse().unwrap());
        conditions::obstacle(rollout, time, Some("Europe/Berlin"), "press-1", state.as_object().unwrap())
    };
    assert_eq!(obstacle("20:00", json!({ "battery": 30, "motor": { "speed": 0 } })), None);
    assert!(obstacle("19:59", json!({})).unwrap().contains("hours"));
    assert!(obstacle("20:00", json!({})).unwrap().contains("battery"));
    assert!(obstacle("20:00", json!({ "battery": 30 })).unwrap().contains("motor.speed"));
}

#[test]
fn a_signature_covers_the_version() {
    let (key, mut image) = (SigningKey::new(&[7; 32]), signature::describe("press", "2", b"content"));
    image.signature = key.sign(&image);
    assert!(signature::is_valid(&image, &key.public()));
    image.version = "3".into();
    assert!(!signature::is_valid(&image, &key.public()));
}

#[test]
fn damaged_messages_cause_no_panic() {
    let mut page = Page::default();
    page.entries = Fleet::new(1, json!({ "when": "a > 1" })).cloud.page(995, |_| true).0;
    proptest!(ProptestConfig::with_cases(2000), |(at: Index, byte: u8)| {
        let mut bytes = record::encode(&page);
        *at.get_mut(&mut bytes) = byte;
        crate::exercise(&bytes);
    });
}
