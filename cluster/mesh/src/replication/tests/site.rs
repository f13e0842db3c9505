//! A simulated site: nodes with disks in memory, and links that lose and reorder messages and disconnect.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    ranges::RangeSet,
    record::Track,
    time::Mono,
};

use crate::{
    replication::*,
    testing::{Network, pair},
    wire::{Held, Stored},
};

mod checks;

pub const REPLICAS: usize = 2;
const FOREVER: u64 = 120_000;

pub fn node(number: usize) -> Origin {
    Origin([number as u8 + 1; 16])
}

/// The content of a record, which an invented record would not have.
fn content(journal_id: JournalId, seq: u64) -> u64 {
    seq.wrapping_mul(0x9e37_79b9_7f4a_7c15)
        ^ u64::from(journal_id.incarnation.0) << 40
        ^ u64::from(journal_id.origin.0[0]) << 50
}

#[derive(Clone, Debug, Default)]
struct DiskCopy {
    covered: [RangeSet; 2],
    floors: [u64; 2],
    records: BTreeMap<u64, (Track, u64)>,
}

#[derive(Debug, Default)]
struct Node {
    incarnation: u32,
    /// The node's own journal: the track of each record.
    journal: Vec<Track>,
    copies: BTreeMap<JournalId, DiskCopy>,
    machine: Option<Replication>,
    boot: u64,
    down_since: u64,
    fetches: BTreeMap<FetchId, (Origin, RunKey)>,
    /// The last confirmed record, or the head at the start.
    confirmed: u64,
}

type Records = Vec<(u64, u64)>;

#[derive(Clone, Debug)]
enum Message {
    Held(Vec<Held>),
    Live(RunKey, Records),
    Stored(Vec<Stored>),
    Ask(FetchId, RunKey),
    Answer(FetchId, Vec<(RunKey, Records)>, FetchEnd),
}

#[derive(Clone, Debug)]
enum Event {
    Deliver {
        from: usize,
        to: usize,
        link: u64,
        message: Message,
    },
    Persist {
        at: usize,
        boot: u64,
        run: RunKey,
        records: Records,
    },
    Up {
        a: usize,
        b: usize,
    },
    Down {
        at: usize,
        boot: u64,
        peer: usize,
    },
    /// The peer's replica of this node's journal was compared with it.
    Compared {
        at: usize,
        peer: usize,
        link: u64,
    },
    Members,
    Tick,
}

/// The actions of a test.
#[derive(Clone, Debug)]
pub enum Step {
    Write {
        at: usize,
        records: Vec<bool>,
    },
    Wait {
        ms: u64,
    },
    Cut {
        a: usize,
        b: usize,
    },
    Mend {
        a: usize,
        b: usize,
    },
    Crash {
        at: usize,
    },
    Start {
        at: usize,
    },
    /// The node's disk is replaced while it is down.
    Wipe {
        at: usize,
    },
    /// Retention deletes the older half of a replica.
    Drop {
        at: usize,
        of: usize,
        track: Track,
    },
    /// The node pushes records of another node's journal.
    Forge {
        at: usize,
        of: usize,
        to: usize,
    },
}

#[derive(Debug)]
pub struct Site {
    nodes: Vec<Node>,
    /// Its time is in milliseconds.
    network: Network<Event>,
    cuts: BTreeSet<(usize, usize)>,
    /// When a link went down. Both ends detect that before it comes up again.
    parted: BTreeMap<(usize, usize), u64>,
    written: BTreeMap<JournalId, Vec<Track>>,
    dice: u64,
    calm: bool,
    pub seen: Seen,
}

/// Counts what has happened, because a run without events proves nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Seen {
    pub fetches: u64,
    pub kept_live: u64,
    pub confirmed: u64,
    pub ignored: u64,
}

type Verdict = Result<(), String>;

impl Site {
    pub fn new(nodes: usize, dice: u64) -> Site {
        let mut site = Site {
            nodes: (0..nodes).map(|_| Node { incarnation: 1, ..Node::default() }).collect(),
            network: Network::default(),
            cuts: BTreeSet::new(),
            parted: BTreeMap::new(),
            written: BTreeMap::new(),
            dice,
            calm: false,
            seen: Seen::default(),
        };
        (0..nodes).for_each(|at| site.start(at));
        site.network.after(100, Event::Tick);
        site
    }

    pub fn take(&mut self, step: &Step) -> Verdict {
        let n = self.nodes.len();
        match step.clone() {
            Step::Write { at, records } => self.write(at % n, &records),
            Step::Wait { ms } => self.run_for(ms),
            Step::Cut { a, b } if a % n != b % n => {
                self.cuts.insert(pair(a % n, b % n));
                self.part(a % n, b % n);
                Ok(())
            }
            Step::Mend { a, b } => {
                self.cuts.remove(&pair(a % n, b % n));
                self.join();
                Ok(())
            }
            Step::Crash { at } => {
                self.crash(at % n);
                Ok(())
            }
            Step::Start { at } => {
                self.start(at % n);
                Ok(())
            }
            Step::Wipe { at } => {
                let node = &mut self.nodes[at % n];
                // By then the other nodes have detected the failure. They could not detect a disk that was replaced
                // earlier.
                if node.machine.is_none() && self.network.now > node.down_since + 1000 {
                    *node = Node { incarnation: node.incarnation + 1, boot: node.boot, ..Node::default() };
                }
                Ok(())
            }
            Step::Drop { at, of, track } => self.give_up(at % n, of % n, track),
            Step::Forge { at, of, to } => {
                let (at, of, to) = (at % n, of % n, to % n);
                let first = self.nodes[of].journal.len() as u64 + 1;
                let run = RunKey {
                    journal_id: self.journal_id(of),
                    track: Track::Results,
                    first: Seq(first),
                    last: Seq(first + 1),
                };
                if at != of && of != to && at != to && self.nodes[at].machine.is_some() {
                    self.send(at, to, Message::Live(run, vec![(first, 666)]));
                }
                Ok(())
            }
            Step::Cut { .. } => Ok(()),
        }
    }

    /// Restores all links, loses no further messages, waits, and checks that all nodes have the required records.
    pub fn settle(&mut self) -> Verdict {
        self.calm = true;
        self.cuts.clear();
        self.join();
        self.network.after(10, Event::Members);
        self.run_for(FOREVER)?;
        self.check_converged()
    }

    fn journal_id(&self, at: usize) -> JournalId {
        JournalId { origin: node(at), incarnation: Incarnation(self.nodes[at].incarnation) }
    }

    fn dice(&mut self, below: u64) -> u64 {
        self.dice = self.dice.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let x = (self.dice ^ (self.dice >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (x ^ (x >> 31)) % below
    }

    fn mishap(&mut self, percent: u64) -> bool {
        !self.calm && self.dice(100) < percent
    }

    fn run_for(&mut self, ms: u64) -> Verdict {
        let end = self.network.now + ms;
        while let Some(event) = self.network.next(end) {
            self.happen(event)?;
        }
        Ok(())
    }

    fn start(&mut self, at: usize) {
        if self.nodes[at].machine.is_some() {
            return;
        }
        let me = self.journal_id(at);
        let node = &mut self.nodes[at];
        node.boot += 1;
        let copies = node.copies.iter().flat_map(|(journal_id, copy)| {
            Track::ALL.map(|track| Copied {
                journal_id: *journal_id,
                track,
                covered: copy.covered[track as usize].clone(),
                floor: Seq(copy.floors[track as usize]),
            })
        });
        let (head, last) = ends(&node.journal);
        node.confirmed = head.0;
        node.machine = Some(Replication::new(
            Settings { me, replicas: REPLICAS, is_awaited: true, continues_alone: false, seed: 0 },
            head,
            last,
            copies,
        ));
        self.join();
        self.network.after(300, Event::Members);
    }

    fn crash(&mut self, at: usize) {
        if self.nodes[at].machine.take().is_some() {
            self.nodes[at].boot += 1;
            self.nodes[at].down_since = self.network.now;
            self.nodes[at].fetches.clear();
            (0..self.nodes.len()).for_each(|peer| self.part(at, peer));
            self.network.after(300, Event::Members);
        }
    }

    fn part(&mut self, a: usize, b: usize) {
        if self.network.disconnect(a, b) {
            self.parted.insert(pair(a, b), self.network.now);
            for (at, peer) in [(a, b), (b, a)] {
                let (boot, delay) = (self.nodes[at].boot, self.dice(300));
                self.network.after(delay, Event::Down { at, boot, peer });
            }
        }
        self.network.after(300, Event::Members);
    }

    /// Connects all links that can be up.
    fn join(&mut self) {
        for a in 0..self.nodes.len() {
            for b in a + 1..self.nodes.len() {
                self.network.after(500, Event::Up { a, b });
            }
        }
        self.network.after(600, Event::Members);
    }

    fn is_joined(&self, a: usize, b: usize) -> bool {
        self.nodes[a].machine.is_some() && self.nodes[b].machine.is_some() && !self.cuts.contains(&pair(a, b))
    }

    fn write(&mut self, at: usize, records: &[bool]) -> Verdict {
        if self.nodes[at].machine.is_none() {
            return Ok(());
        }
        let journal_id = self.journal_id(at);
        let tracks = records.iter().map(|raw| if *raw { Track::Raw } else { Track::Results });
        self.nodes[at].journal.extend(tracks);
        self.written.insert(journal_id, self.nodes[at].journal.clone());
        let (head, last) = ends(&self.nodes[at].journal);
        self.tell(at, Input::Committed { head, last })
    }

    fn give_up(&mut self, at: usize, of: usize, track: Track) -> Verdict {
        let journal_id = self.journal_id(of);
        let Some(copy) = self.nodes[at].copies.get_mut(&journal_id) else { return Ok(()) };
        let floor = copy.covered[track as usize].last() / 2;
        if floor <= copy.floors[track as usize] {
            return Ok(());
        }
        copy.floors[track as usize] = floor;
        copy.records.retain(|seq, (of, _)| *of != track || *seq > floor);
        self.tell(at, Input::Dropped { journal_id, track, floor: Seq(floor) })
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let Some(link) = self.network.link(from, to) else { return };
        let delay = 1 + self.dice(50);
        if self.mishap(8) {
            // The node detects unanswered requests.
            let failed = match message {
                Message::Ask(id, _) => Some((to, from, id)),
                Message::Answer(id, ..) => Some((from, to, id)),
                _ => None,
            };
            if let Some((from, to, id)) = failed {
                let message = Message::Answer(id, Vec::new(), FetchEnd::Failed);
                self.network.after(1000, Event::Deliver { from, to, link, message });
            }
            return;
        }
        self.network.after(delay, Event::Deliver { from, to, link, message });
    }

    fn happen(&mut self, event: Event) -> Verdict {
        match event {
            Event::Deliver { from, to, link, message } => {
                if self.network.link(from, to) == Some(link) {
                    self.deliver(from, to, message)?;
                }
            }
            Event::Persist { at, boot, run, records } if self.nodes[at].boot == boot => {
                if self.mishap(3) {
                    return self.tell(at, Input::NotPersisted(run));
                }
                self.store(at, run, records)?;
                self.tell(at, Input::Persisted(run))?;
            }
            Event::Up { a, b } if self.parted.get(&(a, b)).is_some_and(|at| at + 300 >= self.network.now) => {
                self.network.after(500, Event::Up { a, b });
            }
            Event::Up { a, b } if self.is_joined(a, b) => {
                if self.network.connect(a, b).is_some() {
                    self.tell(a, Input::PeerUp(node(b)))?;
                    self.tell(b, Input::PeerUp(node(a)))?;
                }
            }
            Event::Down { at, boot, peer } if self.nodes[at].boot == boot => {
                self.nodes[at].fetches.retain(|_, (from, _)| *from != node(peer));
                self.tell(at, Input::PeerDown(node(peer)))?;
            }
            Event::Compared { at, peer, link } => {
                if self.network.link(at, peer) == Some(link) {
                    self.tell(at, Input::Compared(node(peer)))?;
                }
            }
            Event::Members => {
                for at in 0..self.nodes.len() {
                    let alive = (0..self.nodes.len()).filter(|other| self.is_joined(at, *other) || *other == at);
                    let alive = alive.map(node).collect();
                    self.tell(at, Input::Members(alive))?;
                }
            }
            Event::Tick => {
                self.network.after(100, Event::Tick);
                for at in 0..self.nodes.len() {
                    self.tell(at, Input::Tick)?;
                }
            }
            Event::Persist { .. } | Event::Up { .. } | Event::Down { .. } => {}
        }
        Ok(())
    }

    fn deliver(&mut self, from: usize, to: usize, message: Message) -> Verdict {
        match message {
            Message::Held(held) => self.tell(to, Input::Heard { from: node(from), held }),
            Message::Stored(stored) => self.tell(to, Input::PeerStored { from: node(from), stored }),
            Message::Live(run, records) => self.arrive(from, to, run, records, true),
            Message::Ask(id, run) => {
                let (runs, how) = self.answer(to, run);
                self.send(to, from, Message::Answer(id, runs, how));
                Ok(())
            }
            Message::Answer(id, runs, how) => {
                for (run, records) in runs {
                    self.arrive(from, to, run, records, false)?;
                }
                self.nodes[to].fetches.remove(&id);
                self.tell(to, Input::FetchEnded { id, how })
            }
        }
    }

    fn arrive(&mut self, from: usize, to: usize, run: RunKey, records: Records, live: bool) -> Verdict {
        let mut effects = Vec::new();
        let now = Mono(self.network.now * 1_000_000);
        let Some(machine) = &mut self.nodes[to].machine else { return Ok(()) };
        machine.handle(now, Input::Arrived { from: node(from), run, live }, &mut effects);
        if effects.contains(&Effect::Keep(run)) {
            self.seen.kept_live += u64::from(live);
            let (boot, delay) = (self.nodes[to].boot, 1 + self.dice(100));
            self.network.after(delay, Event::Persist { at: to, boot, run, records });
        } else {
            self.seen.ignored += 1;
        }
        self.act(to, effects)
    }

    /// The response of a node to a request for a range.
    fn answer(&mut self, at: usize, run: RunKey) -> (Vec<(RunKey, Records)>, FetchEnd) {
        if self.mishap(10) {
            return (Vec::new(), FetchEnd::Busy { retry_ms: 200 });
        }
        let Some(machine) = &self.nodes[at].machine else { return (Vec::new(), FetchEnd::Failed) };
        let offered = machine.offered(run.journal_id, run.track, run.first, run.last);
        let (mut runs, mut room) = (Vec::new(), 40u64);
        for (first, last) in &offered {
            let mut first = *first;
            while first <= *last && room > 0 {
                let end = (*last).min(first + 15).min(first + room - 1);
                let key = RunKey { first: Seq(first), last: Seq(end), ..run };
                runs.push((key, self.read(at, key)));
                room -= end - first + 1;
                first = end + 1;
            }
        }
        (runs, if offered.is_empty() { FetchEnd::Unknown } else { FetchEnd::Done })
    }

    fn read(&self, at: usize, run: RunKey) -> Records {
        let range = run.first.0..=run.last.0;
        if run.journal_id == self.journal_id(at) {
            let of = |seq: &u64| self.nodes[at].journal.get(*seq as usize - 1) == Some(&run.track);
            return range.filter(of).map(|seq| (seq, content(run.journal_id, seq))).collect();
        }
        let Some(copy) = self.nodes[at].copies.get(&run.journal_id) else { return Vec::new() };
        let records = copy.records.range(range).filter(|(_, (track, _))| *track == run.track);
        records.map(|(seq, (_, content))| (*seq, *content)).collect()
    }

    fn store(&mut self, at: usize, run: RunKey, records: Records) -> Verdict {
        let written = self.written.get(&run.journal_id).cloned().unwrap_or_default();
        let copy = self.nodes[at].copies.entry(run.journal_id).or_default();
        let floor = copy.floors[run.track as usize];
        for (seq, said) in records.into_iter().filter(|(seq, _)| *seq > floor) {
            if written.get(seq as usize - 1) != Some(&run.track) || said != content(run.journal_id, seq) {
                return Err(format!(
                    "node {at} stored a record {seq} of {:?} that its origin never wrote",
                    run.journal_id
                ));
            }
            copy.records.insert(seq, (run.track, said));
        }
        copy.covered[run.track as usize].insert(run.first.0, run.last.0);
        // A run claims to contain all records of its track that the origin has.
        let lacking = (run.first.0.max(floor + 1)..=run.last.0)
            .find(|seq| written.get(*seq as usize - 1) == Some(&run.track) && !copy.records.contains_key(seq));
        match lacking {
            Some(seq) => Err(format!("node {at} covers {run:?} and lacks {seq}")),
            None => Ok(()),
        }
    }

    fn tell(&mut self, at: usize, input: Input) -> Verdict {
        let now = Mono(self.network.now * 1_000_000);
        let mut effects = Vec::new();
        let Some(machine) = &mut self.nodes[at].machine else { return Ok(()) };
        machine.handle(now, input, &mut effects);
        machine.check_bounds()?;
        self.act(at, effects)
    }

    fn act(&mut self, at: usize, effects: Vec<Effect>) -> Verdict {
        for effect in effects {
            match effect {
                Effect::Announce { to, held } => self.send(at, number(to), Message::Held(held)),
                Effect::Acknowledge { to, stored } => self.send(at, number(to), Message::Stored(stored)),
                Effect::Push { to, track, first, last } => {
                    if self.mishap(5) {
                        self.tell(at, Input::PushFailed { to, track })?;
                        continue;
                    }
                    let journal_id = self.journal_id(at);
                    for first in (first.0..=last.0).step_by(7) {
                        let last = Seq(last.0.min(first + 6));
                        let run = RunKey { journal_id, track, first: Seq(first), last };
                        self.send(at, number(to), Message::Live(run, self.read(at, run)));
                    }
                }
                Effect::Fetch { id, from, run, .. } => {
                    self.seen.fetches += 1;
                    self.check_fetch(at, run)?;
                    self.nodes[at].fetches.insert(id, (from, run));
                    self.send(at, number(from), Message::Ask(id, run));
                }
                Effect::Released { .. } => unreachable!("no node continues alone"),
                Effect::Confirmed { head } => self.check_confirmed(at, head)?,
                Effect::Compare { with } => {
                    let peer = number(with);
                    if let Some(link) = self.network.link(at, peer) {
                        let delay = 1 + self.dice(100);
                        self.network.after(delay, Event::Compared { at, peer, link });
                    }
                }
                Effect::Keep(_) | Effect::Ignore(..) => {}
            }
        }
        Ok(())
    }
}

fn number(origin: Origin) -> usize {
    origin.0[0] as usize - 1
}

fn ends(journal: &[Track]) -> (Seq, [Seq; 2]) {
    let last = |track| journal.iter().rposition(|of| *of == track).map_or(Seq(0), |at| Seq(at as u64 + 1));
    (Seq(journal.len() as u64), Track::ALL.map(last))
}
