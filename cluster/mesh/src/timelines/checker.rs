//! Draws starts, restores, clones, deletions, crashes and meetings in any order, and checks after each:
//!
//! - No name stands for two records, and a cloud changes no name.
//! - A holder has a record once, and loses none by moving it.
//!
//! At the end all meet. Then they agree on the journals, and each record that was ever copied counts once or is known to
//! be missing.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    epoch::{EpochId, Timeline},
    ids::{Incarnation, Origin, Seq},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use strum::VariantArray;

use super::{
    Extent, Step, Teller, Timelines, Told, cloud, displaced, parts,
    planted::{self, Bug, PLANTED},
    steps,
};
use crate::replication::JournalId;

const TRUNK: JournalId = JournalId { origin: Origin([1; 16]), incarnation: Incarnation(1) };
/// The original, its clone, and two peers.
const NODES: usize = 4;

type Broken = &'static str;

/// The holder keeps its files as they are, and its health says so. That ends a schedule.
const REFUSED: Broken = "two branches have one name";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Record {
    /// Unique in the world.
    content: u32,
    epoch: EpochId,
    seq: Seq,
}

#[derive(Clone, Debug)]
struct File {
    timeline: Timeline,
    records: BTreeMap<Seq, Record>,
}

type Files = BTreeMap<JournalId, File>;

#[derive(Clone, Default)]
struct Node {
    writes: bool,
    files: Files,
    timelines: Timelines,
}

/// Records on their way to a node, or to the cloud.
struct Flight {
    to: Option<usize>,
    journal_id: JournalId,
    records: Vec<Record>,
}

struct World {
    rng: StdRng,
    nodes: Vec<Node>,
    /// Earlier states of all disks.
    images: Vec<Vec<Node>>,
    cloud: Files,
    flights: Vec<Flight>,
    written: u32,
}

fn ensure(holds: bool, otherwise: Broken) -> Result<(), Broken> {
    if holds { Ok(()) } else { Err(otherwise) }
}

fn timelines_of(files: &Files) -> Vec<Timeline> {
    files.values().map(|file| file.timeline.clone()).collect()
}

fn records_of(files: &Files) -> BTreeSet<Record> {
    files.values().flat_map(|file| file.records.values().copied()).collect()
}

fn check(files: &Files) -> Result<(), Broken> {
    let is_named = |file: &File| {
        file.records.values().all(|of| of.seq > file.timeline.after && file.timeline.has(of.seq, of.epoch))
    };
    ensure(files.values().all(is_named), "a record is in a journal of another path")?;
    let count: usize = files.values().map(|file| file.records.len()).sum();
    ensure(records_of(files).len() == count, "a record counts twice")
}

impl File {
    fn new(timeline: Timeline) -> File {
        File { timeline, records: BTreeMap::new() }
    }

    fn store(&mut self, records: &[Record]) -> Result<(), Broken> {
        for record in records {
            ensure(self.records.entry(record.seq).or_insert(*record) == record, "a name stands for two records")?;
            self.timeline.raise([record.seq; 2]);
        }
        Ok(())
    }

    fn between(&self, first: Seq, last: Seq) -> Vec<Record> {
        self.records.range(first..=last).map(|(_, record)| *record).collect()
    }
}

impl Node {
    fn start(&mut self, random: u64) -> Result<(), Broken> {
        self.timelines = Timelines::default();
        if self.writes {
            let new = File::new(Timeline::new(TRUNK.origin, TRUNK.incarnation));
            let own = &mut self.files.entry(TRUNK).or_insert(new).timeline;
            own.term += 1;
            let id = if planted::is(Bug::CountEpochs) { own.term } else { random };
            own.epochs = own.epochs.begin(EpochId(id), own.last());
            self.timelines = Timelines::of_writer(own.clone());
        }
        self.learn(timelines_of(&self.files), Teller::Holder, usize::MAX)
    }

    fn known(&mut self) -> Vec<Timeline> {
        for (journal_id, file) in &self.files {
            self.timelines.raise(*journal_id, file.timeline.ends);
        }
        self.timelines.family(TRUNK)
    }

    /// It carries out at most so many steps.
    fn learn(&mut self, told: Vec<Timeline>, teller: Teller, steps_max: usize) -> Result<(), Broken> {
        let before = records_of(&self.files);
        self.timelines.learn(told, teller);
        ensure(displaced(&timelines_of(&self.files), &self.timelines.family(TRUNK)).is_none(), REFUSED)?;
        for step in steps(&timelines_of(&self.files), &self.timelines.family(TRUNK)).into_iter().take(steps_max) {
            match step {
                Step::Turn { timeline, .. } if self.writes && !timeline.is_branch() => {}
                Step::Turn { timeline, last } => {
                    let file = self.files.entry(JournalId::of(&timeline)).or_insert(File::new(timeline.clone()));
                    file.records.retain(|seq, _| *seq <= last);
                    file.timeline = timeline;
                }
                Step::Copy { from, to } => {
                    let records = self.files[&from].between(to.first, to.last);
                    self.files.get_mut(&to.journal_id).ok_or("a file is used before it exists")?.store(&records)?;
                }
                Step::Remove(journal_id) => _ = self.files.remove(&journal_id),
            }
        }
        ensure(records_of(&self.files) == before, "a record is lost by a move")
    }
}

impl World {
    fn act(&mut self) -> Result<(), Broken> {
        let node = self.rng.random_range(0..NODES);
        let other = self.rng.random_range(0..NODES);
        let image = self.rng.random_range(0..self.images.len());
        match self.rng.random_range(0..20) {
            0..=4 => self.write(node % 2)?,
            5 => self.nodes[node].start(self.rng.random())?,
            6 => self.images.push(self.nodes.clone()),
            7 | 8 => {
                self.nodes[node] = self.images[image][if node < 2 { other % 2 } else { node }].clone();
                self.nodes[node].start(self.rng.random())?;
            }
            9 => {
                let last = Seq(self.rng.random_range(0..6));
                self.nodes[node].files.values_mut().for_each(|file| file.records.retain(|seq, _| *seq > last));
            }
            10 => {
                let steps_max = self.rng.random_range(0..4);
                self.tell(other, node, steps_max)?;
                self.nodes[node].start(self.rng.random())?;
            }
            11..=13 => {
                self.tell(other, node, usize::MAX)?;
                self.send(other, node);
            }
            14 => self.send(other, node),
            15 | 16 => self.connect(node)?,
            _ => self.land(0.7)?,
        }
        self.nodes.iter().map(|node| &node.files).chain([&self.cloud]).try_for_each(check)
    }

    fn write(&mut self, node: usize) -> Result<(), Broken> {
        self.written += 1;
        let file = self.nodes[node].files.get_mut(&TRUNK).ok_or("a writer has no journal")?;
        file.store(&[Record {
            content: self.written,
            epoch: file.timeline.epochs.tip(),
            seq: file.timeline.last().next(),
        }])
    }

    fn tell(&mut self, from: usize, to: usize, steps_max: usize) -> Result<(), Broken> {
        let told = self.nodes[from].known();
        let completed = Told::complete_all(&Told::all(&told, Extent::Recent), &self.nodes[to].known());
        ensure(completed.is_none_or(|completed| completed == told), "a table is completed wrongly")?;
        let teller = if self.nodes[from].writes { Teller::Writer(TRUNK) } else { Teller::Holder };
        self.nodes[to].learn(told, teller, steps_max)
    }

    fn send(&mut self, from: usize, to: usize) {
        for (journal_id, file) in &self.nodes[from].files {
            self.flights.push(Flight {
                to: Some(to),
                journal_id: *journal_id,
                records: file.between(Seq(0), Seq::END),
            });
        }
    }

    /// A node delivers to the cloud, and refills from it.
    fn connect(&mut self, at: usize) -> Result<(), Broken> {
        let node = &mut self.nodes[at];
        let mut family = timelines_of(&self.cloud);
        for path in node.known() {
            if family.is_empty() {
                family.push(Timeline { ends: Default::default(), ..path.clone() });
            }
            cloud::admit(&mut family, &path, if node.writes && !path.is_branch() { Seq::END } else { path.last() });
        }
        for timeline in &family {
            self.cloud.entry(JournalId::of(timeline)).or_insert(File::new(timeline.clone())).timeline =
                timeline.clone();
        }
        node.learn(family.clone(), Teller::Cloud, usize::MAX)?;
        for (journal_id, file) in &node.files {
            for part in parts(&file.timeline, &family) {
                let records = file.between(part.first, part.last);
                self.flights.push(Flight { to: None, journal_id: part.journal_id, records });
                let records = self.cloud[&part.journal_id].between(part.first, part.last);
                self.flights.push(Flight { to: Some(at), journal_id: *journal_id, records });
            }
        }
        Ok(())
    }

    fn land(&mut self, share: f64) -> Result<(), Broken> {
        let landing = Vec::from_iter(self.flights.extract_if(.., |_| self.rng.random_bool(share)));
        for Flight { to, journal_id, records } in landing {
            let Some(last) = records.last() else { continue };
            let file = match to.map(|to| &mut self.nodes[to]) {
                Some(node) if node.writes && journal_id == TRUNK => None,
                Some(node) => node
                    .files
                    .get_mut(&journal_id)
                    .filter(|_| node.timelines.takes(journal_id, last.seq, Some(last.epoch))),
                None => self.cloud.get_mut(&journal_id).filter(|file| file.timeline.has(last.seq, last.epoch)),
            };
            file.into_iter().try_for_each(|file| file.store(&records))?;
        }
        Ok(())
    }

    /// The clone becomes a node of its own, and all meet.
    fn end(&mut self) -> Result<(), Broken> {
        self.flights.clear();
        self.nodes[1].writes = false;
        self.nodes[1].start(0)?;
        let all_files = || self.nodes.iter().map(|node| &node.files).chain([&self.cloud]);
        let held = BTreeSet::from_iter(all_files().flat_map(records_of));
        let paths = Vec::from_iter(all_files().flat_map(timelines_of));
        for _ in 0..3 {
            for node in 0..NODES {
                self.connect(node)?;
                self.land(1.0)?;
                self.tell(node, 0, usize::MAX)?;
                self.tell(0, node, usize::MAX)?;
            }
        }
        let shape =
            |family: Vec<Timeline>| Vec::from_iter(family.into_iter().map(|of| (of.incarnation, of.after, of.epochs)));
        let family = self.nodes[0].known();
        for node in &mut self.nodes[1..] {
            check(&node.files)?;
            ensure(shape(node.known()) == shape(family.clone()), "holders disagree on the journals")?;
            ensure(records_of(&node.files) == held, "a holder lacks a record")?;
        }
        check(&self.cloud)?;
        ensure(records_of(&self.cloud) == held, "the cloud lacks a record")?;
        for path in paths.iter().filter(|path| path.last() > path.after) {
            let last = path.last();
            let has = |of: &Timeline| of.after < last && last <= of.last() && of.has(last, path.epochs.at(last).id);
            ensure(family.iter().any(has), "a deleted record is not known to be missing")?;
        }
        Ok(())
    }
}

fn run(seed: u64) -> Result<(), Broken> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut nodes = Vec::from_iter((0..NODES).map(|at| Node { writes: at < 2, ..Node::default() }));
    let images = vec![nodes.clone()];
    nodes.iter_mut().try_for_each(|node| node.start(rng.random()))?;
    let length = rng.random_range(10..120);
    let mut world = World { rng, nodes, images, cloud: Files::new(), flights: Vec::new(), written: 0 };
    (0..length).try_for_each(|_| world.act())?;
    world.end()
}

fn first_break(mut seeds: std::ops::Range<u64>) -> Option<(u64, Broken)> {
    seeds.find_map(|seed| Some((seed, run(seed).err()?)))
}

#[test]
fn each_record_counts_once_or_is_known_to_be_missing() {
    assert_eq!(first_break(0..300), None);
}

#[test]
#[ignore = "needs optimized code"]
fn that_holds_in_200_000_schedules() {
    let ended = Vec::from_iter((0..200_000).filter_map(|seed| Some((seed, run(seed).err()?))));
    assert!(ended.len() <= 2 && ended.iter().all(|(_, why)| *why == REFUSED), "{ended:?}");
}

#[test]
fn a_holder_moves_nothing_when_two_branches_have_one_name() {
    assert_eq!(run(90_593), Err(REFUSED));
}

#[test]
fn the_checker_finds_a_bug_in_each_rule() {
    for bug in Bug::VARIANTS {
        PLANTED.set(Some(*bug));
        assert!(first_break(0..2000).is_some(), "{bug:?}");
    }
}
