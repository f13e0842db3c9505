//! A simulated site: nodes with disks in memory, and a network that delays messages, loses datagrams and breaks links.

mod checks;
mod dedup;
mod devices;

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millpond_core::{
    admission::Known,
    ids::{Incarnation, Origin, Seq},
    ranges::RangeSet,
    record::{self, Hlc, RecordKind, Track},
    schema::Pattern,
    time::{Mono, Span, Timestamp},
    window::Pane,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value as Json, json};

use crate::{
    commands::{self, Entry},
    dedup::{Reported, finality::Finality},
    documents::OPS_MAX,
    links::{self, LinkId, Versions},
    mesh::*,
    roster::Listed,
    testing::{Network, pair},
    twins,
    wire::{Record, VERSION},
};

pub const RULE: &str = r#"when = { type = "threshold", metric = "t", op = ">", value = 90.0 }"#;
const MS: u64 = 1_000_000;
const REPLICAS: usize = 2;
/// The wall clocks' reading at the start.
const T0: i64 = 1_790_000_000_000;

type Core = MeshCore<StdRng>;

pub fn node(number: usize) -> Origin {
    Origin([number as u8 + 1; 16])
}

fn number(origin: Origin) -> usize {
    usize::from(origin.0[0]) - 1
}

fn addr(number: usize) -> SocketAddr {
    ([10, 0, 0, 1], 7800 + number as u16).into()
}

fn journal_id(number: usize) -> JournalId {
    JournalId { origin: node(number), incarnation: Incarnation(1) }
}

/// What survives a crash.
#[derive(Default)]
struct Disk {
    journal: Vec<Record>,
    replicas: BTreeMap<JournalId, Replica>,
    members: BTreeMap<Origin, Listed>,
    documents: BTreeMap<Vec<u8>, Vec<u8>>,
    twins: BTreeMap<String, twins::Reported>,
    commands: BTreeMap<String, Entry>,
    /// Deduplication is final up to this record.
    finality: Finality,
}

#[derive(Default)]
struct Replica {
    covered: [RangeSet; 2],
    records: BTreeMap<Seq, Record>,
}

#[derive(Default)]
struct Node {
    core: Option<Core>,
    disk: Disk,
    boots: u32,
    is_restored: bool,
    /// The numbers of each device's events that this node knows, its own and those of other nodes.
    known: BTreeMap<String, RangeSet>,
    /// Devices of which the other nodes were asked.
    arrived: BTreeSet<String>,
    retained: BTreeMap<String, Json>,
    rules: Vec<String>,
}

enum Event {
    Tick {
        at: usize,
        boot: u32,
    },
    Input {
        at: usize,
        boot: u32,
        input: Box<Input>,
    },
    /// Over a link, which is still up if it has this number.
    Deliver {
        from: usize,
        to: usize,
        link: u64,
        input: Box<Input>,
    },
    Dial {
        from: usize,
        to: usize,
    },
    Fetch {
        from: usize,
        to: usize,
        link: u64,
        id: FetchId,
        run: RunKey,
    },
    HomesQuery {
        from: usize,
        to: usize,
        link: u64,
        after: Seq,
    },
    Command {
        from: usize,
        to: usize,
        link: u64,
        entry: Box<Entry>,
    },
    Save {
        at: usize,
        boot: u32,
        save: Box<Save>,
    },
}

enum Save {
    Run(Run),
    Documents(SaveId, Vec<(Vec<u8>, Option<Vec<u8>>)>),
    Command(commands::CommandId, Option<Entry>),
    Report { device: String, write: twins::Write },
}

pub struct Site {
    nodes: Vec<Node>,
    network: Network<Event>,
    rng: StdRng,
    cuts: BTreeSet<(usize, usize)>,
    /// When the last message on a link arrives, by direction. Messages do not overtake each other.
    arrivals: BTreeMap<(usize, usize), u64>,
    /// Commands that reached their device, with the node that delivered them.
    pub delivered: Vec<(usize, String)>,
    /// Nodes that published panes on behalf of a failed one.
    pub published: Vec<(usize, Origin)>,
    /// The commands that a node has accepted.
    pub accepted: BTreeSet<String>,
    /// The next number of each device.
    devices: BTreeMap<String, u64>,
    /// Events that were excluded because they count at another node.
    pub excluded: usize,
}

impl Site {
    pub fn new(seed: u64, count: usize) -> Site {
        let mut site = Site {
            nodes: (0..count).map(|_| Node::default()).collect(),
            network: Network::default(),
            rng: StdRng::seed_from_u64(seed),
            cuts: BTreeSet::new(),
            arrivals: BTreeMap::new(),
            delivered: Vec::new(),
            published: Vec::new(),
            accepted: BTreeSet::new(),
            devices: BTreeMap::new(),
            excluded: 0,
        };
        (0..count).for_each(|at| site.start(at));
        site
    }

    pub fn dice(&mut self, below: usize) -> usize {
        self.rng.random_range(0..below)
    }

    pub fn core(&self, at: usize) -> &Core {
        self.nodes[at].core.as_ref().expect("it runs")
    }

    fn time(&self) -> Time {
        let wall = Timestamp::from_millis(T0 + (self.network.now / MS) as i64);
        Time { now: Mono(self.network.now), wall, basis: Default::default(), latest: wall }
    }

    /// Starts a node with what is on its disk. All nodes know the address of the first one.
    pub fn start(&mut self, at: usize) {
        if self.nodes[at].core.is_some() {
            return;
        }
        let now = Mono(self.network.now);
        let node = &mut self.nodes[at];
        node.boots += 1;
        let versions = Versions { newest: VERSION, oldest: 1 };
        let (me, first, revoked) = (journal_id(at), vec![addr(0)], BTreeSet::new());
        let settings = Settings {
            me,
            boots: node.boots,
            is_restored: std::mem::take(&mut node.is_restored),
            name: format!("node-{at}"),
            links: links::Settings { me: me.origin, addr: addr(at), versions, first, revoked },
            has_seeds: true,
            shares_broker: true,
            has_peers: true,
            copies: 1,
            continues_alone: false,
            replicas: REPLICAS,
            forward_alone_after: Span::from_secs(300),
            device_types: vec![("machine".to_owned(), vec![Pattern::new("*")])],
            definitions: DefinitionSet::default(),
            document_life: u64::from(node.boots),
            document_operations_max: OPS_MAX,
        };
        let disk = &node.disk;
        let copied = disk.replicas.iter().flat_map(|(journal_id, replica)| {
            Track::ALL.map(|track| {
                let covered = replica.covered[track as usize].clone();
                Copied { journal_id: *journal_id, track, covered, floor: Seq(0) }
            })
        });
        let (head, last) = ends(&disk.journal);
        let saved = Saved {
            head,
            last,
            replicas: copied.collect(),
            members: disk.members.values().cloned().collect(),
            documents: disk.documents.clone().into_iter().collect(),
            twins: disk.twins.clone().into_iter().collect(),
            commands: disk.commands.values().cloned().collect(),
            ..Saved::default()
        };
        let rng = StdRng::seed_from_u64(self.rng.random());
        node.core = Some(Core::new(now, settings, saved, rng));
        let own = state_records(disk.journal.iter(), StateRecord::OWN);
        let replicas = disk.replicas.iter().map(|(journal_id, replica)| {
            let has_events = !replica.covered[Track::Raw as usize].is_empty();
            (*journal_id, has_events, state_records(replica.records.values(), StateRecord::REPLICA))
        });
        let replicas: Vec<_> = replicas.collect();
        self.input(at, Input::Own(own));
        for (journal_id, has_events, records) in replicas {
            self.input(at, Input::ReplicaOpened { journal_id, has_events });
            self.input(at, Input::Replica { journal_id, records });
        }
        let boot = self.nodes[at].boots;
        self.network.after(MS, Event::Tick { at, boot });
    }

    /// What was being written is lost.
    pub fn crash(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        (node.core, node.boots) = (None, node.boots + 1);
        node.retained.clear();
        node.arrived.clear();
        (0..self.nodes.len()).for_each(|peer| self.disconnect(at, peer));
    }

    /// Starts a node that has found its disk to be in an earlier state.
    pub fn start_restored(&mut self, at: usize) {
        self.nodes[at].is_restored = true;
        self.start(at);
    }

    pub fn cut(&mut self, a: usize, b: usize) {
        self.cuts.insert(pair(a, b));
        self.disconnect(a, b);
    }

    pub fn mend(&mut self) {
        self.cuts.clear();
    }

    fn disconnect(&mut self, a: usize, b: usize) {
        let Some(link) = self.network.link(a, b).map(LinkId) else { return };
        self.network.disconnect(a, b);
        self.input(a, Input::Closed { peer: node(b), link });
        self.input(b, Input::Closed { peer: node(a), link });
    }

    pub fn run(&mut self, ms: u64) {
        let end = self.network.now + ms * MS;
        while let Some(event) = self.network.next(end) {
            self.happen(event);
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Tick { at, boot } if self.nodes[at].boots == boot => {
                self.input(at, Input::Tick);
                self.deduplicate(at);
                self.network.after(100 * MS, Event::Tick { at, boot });
            }
            Event::Input { at, boot, input } if self.nodes[at].boots == boot => self.input(at, *input),
            Event::Deliver { from, to, link, input } if self.network.link(from, to) == Some(link) => {
                self.input(to, *input);
            }
            Event::Dial { from, to } => self.connect(from, to),
            Event::Fetch { from, to, link, id, run } if self.network.link(from, to) == Some(link) => {
                let offered = self.core(to).replication().offered(run.journal_id, run.track, run.first, run.last);
                let how = if offered.is_empty() { FetchEnd::Unknown } else { FetchEnd::Done };
                for (first, last) in offered {
                    let run = self.read(to, RunKey { first: Seq(first), last: Seq(last), ..run });
                    self.deliver(to, from, Input::Fetched { from: node(to), run });
                }
                self.deliver(to, from, Input::FetchEnded { id, how });
            }
            Event::HomesQuery { from, to, link, after } if self.network.link(from, to) == Some(link) => {
                let (homes, through) = self.core(to).dedup().report(after, ends(&self.nodes[to].disk.journal).0);
                let (incarnation, link) = (journal_id(to).incarnation, LinkId(link));
                let reported = Reported { from: node(to), link, incarnation, homes, through };
                self.with(from, |core, _, effects| core.homes_reported(&reported, effects));
            }
            Event::Command { from, to, link, entry } if self.network.link(from, to) == Some(link) => {
                self.input(to, Input::Command(commands::Input::Merge(*entry)));
            }
            Event::Save { at, boot, save } if self.nodes[at].boots == boot => self.save(at, *save),
            _ => {}
        }
    }

    fn connect(&mut self, a: usize, b: usize) {
        let is_up = |at: usize| self.nodes[at].core.is_some();
        if !is_up(a) || !is_up(b) || self.cuts.contains(&pair(a, b)) {
            return;
        }
        let Some(link) = self.network.connect(a, b).map(LinkId) else { return };
        self.input(a, Input::Opened { peer: node(b), link, addr: addr(b) });
        self.input(b, Input::Opened { peer: node(a), link, addr: addr(a) });
    }

    /// Passes something over the link, in order.
    fn deliver(&mut self, from: usize, to: usize, input: Input) {
        let Some(link) = self.network.link(from, to) else { return };
        let now = self.network.now;
        let at = (now + self.rng.random_range(MS..20 * MS)).max(self.arrivals.get(&(from, to)).map_or(0, |at| at + 1));
        self.arrivals.insert((from, to), at);
        self.network.after(at - now, Event::Deliver { from, to, link, input: Box::new(input) });
    }

    pub fn input(&mut self, at: usize, input: Input) {
        self.with(at, |core, time, effects| core.handle(time, input, effects));
    }

    /// Uses the core of a running node and carries out the effects.
    fn with<T: Default>(&mut self, at: usize, act: impl FnOnce(&mut Core, Time, &mut Vec<Effect>) -> T) -> T {
        let (time, mut effects) = (self.time(), Vec::new());
        let Some(core) = &mut self.nodes[at].core else { return T::default() };
        let done = act(core, time, &mut effects);
        effects.into_iter().for_each(|effect| self.carry_out(at, effect));
        done
    }

    fn carry_out(&mut self, at: usize, effect: Effect) {
        let boot = self.nodes[at].boots;
        let later = |input: Input| Event::Input { at, boot, input: Box::new(input) };
        let link_to = |site: &Site, peer: Origin| site.network.link(at, number(peer));
        match effect {
            Effect::Send { to, message, .. } => {
                let link = LinkId(link_to(self, to).unwrap_or_default());
                self.deliver(at, number(to), Input::Message { from: node(at), link, message });
            }
            Effect::Datagram { to, bytes } => {
                if let Some(link) = link_to(self, to).filter(|_| !self.rng.random_bool(0.05)) {
                    let input = Box::new(Input::Datagram { from: node(at), bytes: bytes.into() });
                    let delay = self.rng.random_range(MS..20 * MS);
                    self.network.after(delay, Event::Deliver { from: at, to: number(to), link, input });
                }
            }
            Effect::Dial(addr) => {
                let to = usize::from(addr.port() - 7800);
                self.network.after(5 * MS, Event::Dial { from: at, to });
            }
            Effect::Close { peer, .. } | Effect::Unlike { peer, .. } => self.disconnect(at, number(peer)),
            Effect::Succeed { .. } => panic!("no journal was repaired"),
            Effect::SaveMember(member) => drop(self.nodes[at].disk.members.insert(member.origin, member)),
            Effect::Timer { after, token } => self.network.after(after.0 as u64, later(Input::Timer(token))),
            Effect::Push { to, track, first, last } => {
                let run = self.read(at, RunKey { journal_id: journal_id(at), track, first, last });
                let link = LinkId(link_to(self, to).unwrap_or_default());
                self.deliver(at, number(to), Input::Message { from: node(at), link, message: Message::Run(run) });
            }
            Effect::Fetch { id, from, run, .. } => match link_to(self, from) {
                Some(link) => self.network.after(5 * MS, Event::Fetch { from: at, to: number(from), link, id, run }),
                None => self.network.after(MS, later(Input::FetchEnded { id, how: FetchEnd::Failed })),
            },
            Effect::Store(run) => self.save_later(at, Save::Run(run)),
            Effect::Compare { with } => {
                if let Some(link) = link_to(self, with).map(LinkId) {
                    self.network.after(10 * MS, later(Input::Compared { with, link }));
                }
            }
            Effect::QueryHomes(query) => {
                let (to, after) = (number(query.peer), query.after);
                if let Some(link) = self.network.link(at, to) {
                    self.network.after(10 * MS, Event::HomesQuery { from: at, to, link, after });
                }
            }
            Effect::Release(devices) => self.nodes[at].arrived.retain(|device| !devices.contains(device)),
            Effect::Recover(recovery) => {
                let recovered = self.recover(at, recovery.journal_id);
                let input = Input::Recovered {
                    journal_id: recovery.journal_id,
                    events: recovery.events,
                    recovered: Some(recovered),
                };
                self.network.after(50 * MS, later(input));
            }
            Effect::PublishPanes { of, .. } => self.published.push((at, of.origin)),
            Effect::SaveDocument { id, rows } => self.save_later(at, Save::Documents(id, rows)),
            Effect::WakeForDocuments { at: due } => {
                self.network.after(due.0 - self.network.now.min(due.0), later(Input::DocumentsDue));
            }
            Effect::Define { heads, definitions } => {
                self.nodes[at].rules = definitions.rules.iter().map(|rule| rule.name.clone()).collect();
                self.network.after(30 * MS, later(Input::Defined { heads, problems: Vec::new() }));
            }
            Effect::SaveTwins(rows) => {
                let row = |(device, row): (String, Vec<u8>)| (device, record::decode(&row).expect("a state"));
                self.nodes[at].disk.twins.extend(rows.into_iter().map(row));
            }
            Effect::DesiredChanged(_) => {}
            Effect::DeleteTwin(device) => drop(self.nodes[at].disk.twins.remove(&device)),
            Effect::Retain(twins::Retain { device, delta }) => match delta {
                Some(delta) => drop(self.nodes[at].retained.insert(device, delta)),
                None => drop(self.nodes[at].retained.remove(&device)),
            },
            Effect::Command(commands::Effect::Save(id, entry)) => self.save_later(at, Save::Command(id, entry)),
            Effect::Command(commands::Effect::Deliver(command)) => self.delivered.push((at, command.name)),
            Effect::CheckCommands { device, .. } => self.network.after(10 * MS, later(Input::CommandsChecked(device))),
            // As often as real nodes compare their rows.
            Effect::Ping => self.nodes[at].disk.commands.clone().values().for_each(|entry| self.share(at, entry)),
            _ => {}
        }
    }

    fn share(&mut self, from: usize, entry: &Entry) {
        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            if let Some(link) = self.network.link(from, to) {
                self.network.after(5 * MS, Event::Command { from, to, link, entry: Box::new(entry.clone()) });
            }
        }
    }

    fn save_later(&mut self, at: usize, save: Save) {
        let boot = self.nodes[at].boots;
        self.network.after(10 * MS, Event::Save { at, boot, save: Box::new(save) });
    }

    fn save(&mut self, at: usize, save: Save) {
        let disk = &mut self.nodes[at].disk;
        match save {
            Save::Run(run) => {
                let key = RunKey::of(&run);
                let replica = disk.replicas.entry(key.journal_id).or_default();
                replica.covered[key.track as usize].insert(key.first.0, key.last.0);
                replica.records.extend(run.records.into_iter().map(|record| (record.seq, record)));
                self.input(at, Input::Stored { run: key, is_stored: true });
            }
            Save::Documents(id, rows) => {
                for (key, value) in rows {
                    match value {
                        Some(value) => drop(disk.documents.insert(key, value)),
                        None => drop(disk.documents.remove(&key)),
                    }
                }
                self.input(at, Input::DocumentSaved(id));
            }
            Save::Command(id, entry) => {
                match entry {
                    Some(entry) => {
                        self.accepted.insert(entry.command.name.clone());
                        disk.commands.insert(id.0.clone(), entry.clone());
                        self.share(at, &entry);
                    }
                    None => drop(disk.commands.remove(&id.0)),
                }
                self.input(at, Input::Command(commands::Input::Saved(id)));
            }
            Save::Report { device, write } => {
                disk.twins.insert(device.clone(), record::decode(&write.row).expect("a state"));
                self.append(at, vec![(RecordKind::Twin, write.record.into())]);
                self.with(at, |core, _, _| core.report_saved(&device, &write.change, true));
            }
        }
    }

    /// Writes records to the node's own journal.
    fn append(&mut self, at: usize, new: Vec<(RecordKind, Bytes)>) {
        let journal = &mut self.nodes[at].disk.journal;
        let from = journal.len();
        for (kind, payload) in new {
            let (seq, time) = (Seq(journal.len() as u64 + 1), Timestamp(0));
            journal.push(Record { seq, kind, hlc: Hlc(0), rows: 1, min_time: time, max_time: time, payload });
        }
        let (own, (head, last)) = (state_records(journal[from..].iter(), StateRecord::OWN), ends(journal));
        self.input(at, Input::Committed { head, last });
        self.input(at, Input::Own(own));
    }

    fn read(&self, at: usize, key: RunKey) -> Run {
        let RunKey { journal_id: JournalId { origin, incarnation }, track, first, last } = key;
        let disk = &self.nodes[at].disk;
        let wanted = |record: &&Record| record.kind.class().track() == track && (first..=last).contains(&record.seq);
        let records: Vec<Record> = match disk.replicas.get(&key.journal_id) {
            Some(replica) => replica.records.values().filter(wanted).cloned().collect(),
            None => disk.journal.iter().filter(wanted).cloned().collect(),
        };
        Run { origin, incarnation, track, first, last, records, age_h: 0, epoch: None }
    }

    /// What a replica says: the numbers of each device's events, and a pane if there are any.
    fn recover(&self, at: usize, journal_id: JournalId) -> Recovered {
        let mut seen: BTreeMap<String, RangeSet> = BTreeMap::new();
        for record in self.nodes[at].disk.replicas[&journal_id].records.values() {
            if record.kind == RecordKind::Events {
                let (device, seq): (String, u64) = record::decode(&record.payload).expect("an event");
                seen.entry(device).or_default().insert(seq, seq);
            }
        }
        let pane = json!({"window": "w", "key": "k", "start": 0, "end": 1, "revision": 0, "metrics": []});
        let panes =
            if seen.is_empty() { Vec::new() } else { vec![serde_json::from_value::<Pane>(pane).expect("a pane")] };
        let known = |(device, seqs): (String, RangeSet)| {
            (device.clone(), Known { device, seen: seqs.iter().collect(), ..Known::default() })
        };
        Recovered { panes, devices: seen.into_iter().map(known).collect(), ..Recovered::default() }
    }
}

fn state_records<'a>(records: impl Iterator<Item = &'a Record>, kinds: &[RecordKind]) -> Vec<StateRecord> {
    let records = records.filter(|record| kinds.contains(&record.kind));
    records.map(|record| StateRecord { seq: record.seq, kind: record.kind, payload: record.payload.clone() }).collect()
}

fn ends(journal: &[Record]) -> (Seq, [Seq; 2]) {
    let last =
        |track| journal.iter().rfind(|record| record.kind.class().track() == track).map_or(Seq(0), |record| record.seq);
    (Seq(journal.len() as u64), Track::ALL.map(last))
}
