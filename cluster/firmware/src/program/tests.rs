//! The launcher on disks that fail at each step, the turns of nodes, and the waves of a fleet.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use millpond_api::firmware::{FirmwarePhase as Phase, FirmwareStep as Step, Signed, signature::SigningKey};
use millpond_core::{
    ids::Origin,
    level::Level,
    time::{Mono, Span, Timestamp},
};
use millpond_env::{BlockDevice, Disk, DiskSpace, testing::blank_env};
use serde_json::json;

use super::{
    facts::{Facts, file_with},
    launch::{self, path_of},
    logins,
    signed_file::Header,
    slots::{Slots, Trial, Update},
    updater::{Action, Order, Peers, Progress, Situation, Updater},
    verdict::{Verdict, Vitals},
    watch::Message,
};
use crate::{
    catalog::{Catalog, Entry, Image},
    pieces::File,
    progress::Time,
};

const INSTALLED: &str = "1.0.0";

fn key() -> SigningKey {
    SigningKey::new(&[1; 32])
}

fn facts(version: &str) -> Facts {
    Facts::of(&file_with("amd64", version)).unwrap()
}

fn signed(version: &str) -> Signed {
    Header::sign(&file_with("amd64", version), &facts(version), &key()).signed
}

/// After some changes, it loses power or is full.
#[derive(Debug)]
struct FailingDisk {
    disk: Arc<dyn Disk>,
    changes_left: AtomicUsize,
    can_remove: bool,
}

impl FailingDisk {
    fn change(&self) -> io::Result<()> {
        let left = self.changes_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        left.map(drop).map_err(|_| io::ErrorKind::StorageFull.into())
    }
}

impl Disk for FailingDisk {
    fn open(&self, path: &str) -> io::Result<Box<dyn BlockDevice>> {
        self.disk.open(path)
    }

    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        self.disk.read(path)
    }

    fn write(&self, path: &str, content: &[u8]) -> io::Result<()> {
        self.change().and_then(|()| self.disk.write(path, content))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change().and_then(|()| self.disk.rename(from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        if !self.can_remove {
            self.change()?;
        }
        self.disk.remove(path)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        self.disk.space()
    }
}

/// What a node writes before it restarts with a new program.
fn install(disk: &dyn Disk, version: &str, is_trial: bool) -> io::Result<()> {
    let update = Update {
        rollout: version.into(),
        previous: launch::load(disk)?.current,
        previous_level: Level::TOP,
        before: Default::default(),
        trial: is_trial.then_some(Trial { length: Span::ZERO, is_canary: false, starts: 0 }),
    };
    disk.write(&path_of(version), &file_with("amd64", version))?;
    launch::save(disk, &Slots { current: Some(signed(version)), update: Some(update), returned: None })
}

fn disk_with(versions: &[&str]) -> Arc<dyn Disk> {
    let disk = blank_env().disk;
    for version in versions {
        install(&*disk, version, false).unwrap();
        launch::choose(&*disk, INSTALLED);
    }
    disk
}

#[tokio::test]
async fn a_power_cut_at_any_step_leaves_the_last_good_program_or_a_trial() {
    for changes in 0..10 {
        let disk = disk_with(&["2.0.0", "3.0.0"]);
        let failing = FailingDisk { disk: disk.clone(), changes_left: changes.into(), can_remove: false };
        if install(&failing, "4.0.0", true).is_ok() {
            launch::choose(&failing, INSTALLED);
            launch::go_back(&failing, INSTALLED, "it crashed", Some(b"log"));
        }
        let choice = launch::choose(&*disk, INSTALLED);
        let expected = if choice.is_trial { "4.0.0" } else { "3.0.0" };
        assert_eq!(choice.path, Some(path_of(expected)), "after {changes} changes");
        assert!(disk.read(&path_of("3.0.0")).unwrap().is_some());
        assert!(changes < 9 || !choice.is_trial);
    }
}

#[tokio::test]
async fn a_node_returns_with_a_full_disk() {
    let disk = disk_with(&["2.0.0"]);
    install(&*disk, "3.0.0", true).unwrap();
    let full = FailingDisk { disk, changes_left: 0.into(), can_remove: true };
    assert_eq!(launch::go_back(&full, INSTALLED, "it crashed", Some(b"log")).path, Some(path_of("2.0.0")));
    assert_eq!(launch::choose(&full, INSTALLED).path, Some(path_of("2.0.0")));
    let updater = Updater::new(Mono(0), "north".into(), facts("2.0.0"), Vec::new(), launch::load(&full).unwrap());
    assert_eq!(updater.progress().map(|progress| progress.step), Some(Step::Failed));
}

#[tokio::test]
async fn the_first_report_of_a_new_program_names_its_trial() {
    let disk = disk_with(&["2.0.0"]);
    install(&*disk, "3.0.0", true).unwrap();
    let updater = Updater::new(Mono(0), "north".into(), facts("3.0.0"), Vec::new(), launch::load(&*disk).unwrap());
    let progress = updater.progress().unwrap();
    assert_eq!(progress.rollout, "3.0.0");
    assert_eq!(progress.step, Step::Running);
}

#[tokio::test]
async fn two_versions_are_kept_and_only_one_step_leads_back() {
    let disk = disk_with(&["2.0.0", "3.0.0", "4.0.0"]);
    assert_eq!(disk.list("programs").unwrap(), ["millpond-3.0.0", "millpond-4.0.0", "slots.json"]);
    assert_eq!(launch::go_back(&*disk, INSTALLED, "undone", None).path, Some(path_of("3.0.0")));
    assert_eq!(launch::load(&*disk).unwrap().update, None);
}

#[tokio::test]
async fn a_package_wins_unless_it_is_older() {
    let disk = disk_with(&["2.0.0", "3.0.0"]);
    assert_eq!(launch::choose(&*disk, "2.5.0").path, Some(path_of("3.0.0")));
    assert_eq!(launch::choose(&*disk, "3.0.0").path, None);
    assert_eq!(disk.list("programs").unwrap(), ["slots.json"]);
}

#[tokio::test]
async fn a_damaged_program_is_not_started() {
    let disk = disk_with(&["2.0.0", "3.0.0"]);
    disk.write(&path_of("3.0.0"), b"damaged").unwrap();
    assert_eq!(launch::choose(&*disk, INSTALLED).path, Some(path_of("2.0.0")));
}

#[tokio::test]
async fn a_trial_that_never_ends_fails() {
    let disk = disk_with(&[]);
    install(&*disk, "2.0.0", true).unwrap();
    assert_eq!((0..).take_while(|_| launch::choose(&*disk, INSTALLED).is_trial).count(), 5);
    assert!(launch::load(&*disk).unwrap().returned.unwrap().is_failure);
}

#[test]
fn the_slots_of_this_version_stay_readable() {
    let text = include_str!("../../../../tests/golden/slots.json");
    let slots: Slots = serde_json::from_str(text).unwrap();
    assert_eq!(json!(slots), serde_json::from_str::<serde_json::Value>(text).unwrap());
}

fn situation(second: i64, version: &str) -> Situation {
    let order = Order {
        rollout: "a".into(),
        version: version.into(),
        image: Some(signed(version)),
        trial: Span::ZERO,
        is_canary: true,
        is_paused: false,
        is_done: false,
        is_undone: false,
        failures: Vec::new(),
    };
    Situation {
        now: Mono(0).after(Span::from_secs(second)),
        level: Level::TOP,
        order: Some(order),
        has_file: true,
        has_space: true,
        obstacle: None,
        vitals: Vitals::default(),
        logins: Verdict::NoWorse,
        peers: Some(Peers::default()),
    }
}

fn node(name: &str, version: &str, slots: Slots) -> Updater {
    Updater::new(Mono(0), name.into(), facts(version), vec![key().public()], slots)
}

/// The first second in which the updater acts.
fn first_action(updater: &mut Updater, situation: impl Fn(i64) -> Situation) -> Option<(i64, Action)> {
    (1..1000).find_map(|second| Some((second, updater.step(&situation(second))?)))
}

fn on_trial() -> Updater {
    match first_action(&mut node("north", INSTALLED, Slots::default()), |second| situation(second, "2.0.0")) {
        Some((_, Action::Install(slots))) => node("north", "2.0.0", *slots),
        other => panic!("{other:?}"),
    }
}

#[test]
fn of_two_nodes_that_ask_each_other_in_any_order_one_begins() {
    // Each bit lets one of the two make its next move, which is either asking or deciding.
    for order in 0..1u32 << 9 {
        let mut nodes = ["north", "south"].map(|name| node(name, INSTALLED, Slots::default()));
        let mut asked = [None, None];
        let mut installs = 0;
        let mut situation = situation(60, "2.0.0");
        for at in (0..9).map(|bit| (order >> bit & 1) as usize).chain([0, 1].repeat(10)) {
            let Some(answer) = asked[at].take() else {
                asked[at] = Some((["south", "north"][at].to_owned(), nodes[1 - at].standing(Vitals::default())));
                continue;
            };
            situation.peers = Some(Peers { answered: vec![answer], missing: Vec::new() });
            installs += usize::from(nodes[at].step(&situation).is_some());
        }
        assert_eq!(installs, 1, "{order:b}");
    }
}

#[test]
fn a_node_installs_nothing_older_or_foreign_and_waits_for_its_peers() {
    let reason = |change: &dyn Fn(&mut Situation)| {
        let mut updater = node("north", "2.0.0", Slots::default());
        for second in 10..15 {
            let mut situation = situation(second, "3.0.0");
            change(&mut situation);
            assert_eq!(updater.step(&situation), None);
        }
        updater.progress().unwrap().reason.clone()
    };
    assert_eq!(reason(&|now| now.order = situation(0, "1.5.0").order), "");
    let forge = |now: &mut Situation| now.order.as_mut().unwrap().image.as_mut().unwrap().size += 1;
    assert_eq!(reason(&forge), "no key of `update.keys` has signed the program");
    let lose_peer =
        |now: &mut Situation| now.peers.as_mut().unwrap().missing.push(("south".into(), "it is down".into()));
    assert_eq!(reason(&lose_peer), "it waits for south: it is down");
    assert_eq!(reason(&|now| now.has_space = false), "its disk has too little free space");
}

#[test]
fn a_trial_passes_after_two_minutes_without_a_cloud() {
    let cut_off = |second| Situation { order: None, ..situation(second, "2.0.0") };
    assert!(matches!(first_action(&mut on_trial(), cut_off), Some((120, Action::Pass(_)))));
}

#[test]
fn a_trial_fails_for_refused_logins_although_the_site_has_events() {
    let refusing = |second: i64| {
        let mut situation = situation(second, "2.0.0");
        situation.vitals.total.accepted = 1000 * second as u64;
        situation.logins = logins::judge(situation.now, &[logins::tests::refused_until(second)]);
        situation
    };
    assert!(matches!(first_action(&mut on_trial(), refusing), Some((45, Action::Leave(Message::Fail(_))))));
}

#[test]
fn an_undone_rollout_takes_a_node_back_unless_the_level_has_risen() {
    let undone = |second, level| {
        let mut situation = Situation { level, ..situation(second, "2.0.0") };
        situation.order.as_mut().unwrap().is_undone = true;
        situation
    };
    let passed = || match first_action(&mut on_trial(), |second| situation(second, "2.0.0")) {
        Some((_, Action::Pass(slots))) => node("north", "2.0.0", *slots),
        other => panic!("{other:?}"),
    };
    let action = first_action(&mut passed(), |second| undone(second, Level::TOP));
    assert_eq!(action.unwrap().1, Action::Leave(Message::Return("the rollout is undone".into())));
    assert_eq!(first_action(&mut passed(), |second| undone(second, Level(Level::TOP.0 + 1))), None);
}

/// A cloud, and the catalogs of sites with two nodes each.
struct Fleet {
    cloud: Catalog,
    sites: Vec<Catalog>,
}

const TIME: Time = Time { now: Mono(0), wall: Timestamp(0) };

impl Fleet {
    fn new(sites: usize) -> Fleet {
        let sites = (0..sites).map(|site| Catalog::new(Origin([1; 16]), &site.to_string())).collect();
        let mut fleet = Fleet { cloud: Catalog::new(Origin([0; 16]), "cloud"), sites };
        for site in &mut fleet.sites {
            site.report_node(TIME, "north", &facts(INSTALLED), None, None);
            site.report_node(TIME, "south", &facts(INSTALLED), None, None);
        }
        fleet.exchange();
        let file = File::new(1, vec![String::new()]);
        let image = Image { signed: signed("2.0.0"), file, deltas: [].into(), added: 0, is_removed: false };
        fleet.cloud.merge(TIME.now, Entry::Image(image.into()));
        let update = serde_json::from_value(json!({ "version": "2.0.0", "canary": "7" })).unwrap();
        fleet.cloud.begin_update(TIME, "a", &update, |_| true).unwrap();
        fleet.exchange();
        fleet
    }

    fn exchange(&mut self) {
        for (name, site) in self.sites.iter_mut().enumerate() {
            let (nodes, _) = site.own_devices(0, |_| true);
            let (entries, _) = self.cloud.exchange(TIME.now, (&name.to_string(), "default"), 0, nodes);
            entries.into_iter().for_each(|entry| _ = site.merge(TIME.now, entry));
        }
    }

    /// Lets the sites with an order reach a step. Returns their number.
    fn wave(&mut self, step: impl Fn(usize) -> Step) -> usize {
        let mut reached = 0;
        for (at, site) in self.sites.iter_mut().enumerate() {
            if site.order_for("north").is_some_and(|order| !order.is_paused && order.image.is_some()) {
                let progress = Progress { rollout: "a".into(), step: step(at), reason: "it hung".into() };
                site.report_node(TIME, "north", &facts("2.0.0"), None, Some(&progress));
                site.report_node(TIME, "south", &facts("2.0.0"), None, Some(&progress));
                reached += 1;
            }
        }
        self.exchange();
        self.cloud.review(TIME, |_| true);
        self.exchange();
        reached
    }
}

#[test]
fn the_waves_are_one_site_and_then_shares_of_whole_sites() {
    let mut fleet = Fleet::new(100);
    assert!(fleet.sites[7].order_for("south").is_some());
    assert_eq!(fleet.wave(|_| Step::Running), 1);
    assert_eq!([(); 3].map(|()| fleet.wave(|_| Step::Healthy)), [1, 5, 25]);
    assert_eq!(fleet.sites[7].unsettled_version().as_deref(), Some("2.0.0"));
    assert_eq!(fleet.wave(|_| Step::Healthy), 100);
    assert_eq!(fleet.cloud.updates().rollouts[0].phase, Phase::Done);
    assert_eq!(fleet.sites[7].unsettled_version(), None);
    assert!(fleet.cloud.overview().rollouts.is_empty());
}

#[test]
fn a_failure_pauses_the_rollout_until_an_operator_resumes_it() {
    let mut fleet = Fleet::new(20);
    let with_failure = |at| if at == 7 { Step::Failed } else { Step::Healthy };
    fleet.wave(|_| Step::Healthy);
    fleet.wave(|_| Step::Healthy);
    fleet.wave(with_failure);
    let shown = fleet.cloud.updates().rollouts.remove(0);
    assert!(shown.paused && shown.why.ends_with(" of 7: it hung"), "{shown:?}");
    assert_eq!(fleet.wave(with_failure), 0);
    let rollout = fleet.cloud.rollouts()[0].clone();
    fleet.cloud.resume(TIME, &rollout).unwrap();
    fleet.exchange();
    assert_eq!([(); 2].map(|()| fleet.wave(with_failure)), [5, 20]);
}

#[test]
fn a_failed_canary_cannot_be_resumed() {
    let mut fleet = Fleet::new(8);
    fleet.wave(|_| Step::Failed);
    let rollout = fleet.cloud.rollouts()[0].clone();
    assert!(fleet.cloud.resume(TIME, &rollout).is_err());
}

#[test]
fn an_undoing_ends_the_alert_and_frees_the_program() {
    let mut fleet = Fleet::new(8);
    fleet.wave(|_| Step::Failed);
    let image = fleet.cloud.images().next().unwrap().clone();
    assert!(!fleet.sites[7].is_abandoned("2.0.0") && fleet.cloud.running_with(&image).is_some());
    fleet.cloud.roll_back(TIME, "a", String::new());
    fleet.exchange();
    assert!(fleet.sites[7].is_abandoned("2.0.0") && fleet.cloud.running_with(&image).is_none());
}

#[test]
fn a_cloud_knows_a_foreign_key_when_all_nodes_have_reported_theirs() {
    let mut fleet = Fleet::new(8);
    assert!(!fleet.cloud.is_foreign_key("ff"));
    for site in &mut fleet.sites {
        site.keys = vec![key().public()];
        site.report_node(TIME, "north", &facts(INSTALLED), None, None);
        site.report_node(TIME, "south", &facts(INSTALLED), None, None);
    }
    fleet.exchange();
    assert!(fleet.cloud.is_foreign_key("ff") && !fleet.cloud.is_foreign_key(&key().public()));
}

#[test]
fn another_signature_replaces_no_stored_program() {
    let fleet = Fleet::new(8);
    assert!(fleet.cloud.check_signature(&signed("2.0.0"), &key().public()).is_ok());
    let other = Header::sign(&file_with("amd64", "2.0.0"), &facts("2.0.0"), &SigningKey::new(&[2; 32]));
    assert!(fleet.cloud.check_signature(&other.signed, &other.public_key).is_err());
}
