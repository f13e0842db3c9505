//! The actor of one window definition. It combines the deltas of all shards into panes and has fired panes journaled.
//! Once they are on disk, it publishes them and evaluates the rules on them. Merged panes of other sites are handled in
//! the same way. In a site with peers, [`SiteWindow`] merges them first.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use millpond_api::Publisher;
use millpond_core::{
    content,
    ids::{Incarnation, Origin, Seq},
    record::{self, Blob, Class, RecordKind},
    revision::{Marks, Times, Withholding},
    rule::{PaneRules, Signal},
    time::{Span, Timestamp},
    window::{Change, Complete, Emit, GroupBy, LateEvent, Packer, Pane, Panes, Role, WindowEffect},
};
use millpond_env::Env;
use millpond_store::{Append, Reader};
use tokio::sync::oneshot;

use super::{
    Alignment, Party, Pipeline, alert::AlertMsg, alerted::Alerted, firing::Firing, shard::ShardMsg,
    site_window::SiteWindow, window_part,
};
use crate::{
    duties::DutyBoard,
    ingest::credits::{Credit, Credits},
    journal::{JournalMsg, Unit, Verdict, Work},
    monitoring::metrics::WindowMetrics,
    panes::site_panes::{self, Source},
    settings::Settings,
    site::Site,
    supervision::{Actor, Address, Handled},
};

const TICK: Span = Span::from_millis(250);

pub enum WindowMsg {
    Deltas {
        shard: usize,
        deltas: Vec<Change>,
        /// Held until the resulting panes are on disk, if there are any.
        credit: Option<Credit>,
    },
    Barrier {
        shard: usize,
        id: u64,
    },
    Verdict(Verdict),
    /// Merged panes of other sites, or whole panes and totals of this one. `stored` gets whether they are on disk; it is dropped when this
    /// actor stops before that.
    Merged {
        panes: Vec<Pane>,
        stored: oneshot::Sender<bool>,
    },
    /// Partial panes that this window has not made: a record of a peer, or one on behalf of a failed node.
    Parts {
        by: (Origin, Incarnation),
        record: Seq,
        panes: Bytes,
    },
    /// The data plane that this window belongs to is complete.
    Pipeline(Arc<Pipeline>),
    Tick,
}

pub struct Window;

/// The state and decisions of a window, without its actor.
pub struct WindowCore {
    pub panes: Panes,
    pub rules: PaneRules,
}

impl WindowCore {
    /// # Errors
    /// The problems of the definition or of the rules on it.
    pub fn new(settings: &Settings, index: usize) -> Result<WindowCore, Vec<millpond_core::problem::SpecProblem>> {
        let spec = &settings.windows[index];
        Ok(WindowCore {
            panes: Panes::new(Arc::new(spec.clone()), settings.shards)
                .with_shares(settings.membership.is_some() && millpond_core::window::of_site(spec)),
            rules: PaneRules::new(&spec.name, &settings.rules)?,
        })
    }

    pub fn save(&self) -> Vec<u8> {
        Blob(self.panes.save()).encode_with(&Blob(self.rules.save()))
    }

    /// # Errors
    /// When the bytes do not come from [`save`](Self::save).
    pub fn load(&mut self, saved: &[u8]) -> Result<(), String> {
        let (Blob(panes), Blob(rules)): (Blob, Blob) = record::decode(saved).map_err(|error| error.to_string())?;
        self.panes.load(&panes).map_err(|error| error.to_string())?;
        self.rules.load(&rules).map_err(|error| error.to_string())
    }
}

pub struct Arguments {
    pub env: Env,
    pub settings: Arc<Settings>,
    pub index: usize,
    pub generation: u64,
    pub core: WindowCore,
    /// Effects of the recovery that must be carried out first.
    pub backlog: Vec<WindowEffect>,
    pub journal: Address<JournalMsg>,
    pub alerts: Address<AlertMsg>,
    pub publisher: Arc<dyn Publisher>,
    pub metrics: WindowMetrics,
    pub site: Arc<Site>,
    pub duties: Arc<DutyBoard>,
    pub alerted: Alerted,
    /// This node's journal.
    pub own: ((Origin, Incarnation), Reader),
}

impl Arguments {
    /// The panes in a record of this node or of a peer. Its journal reports one that cannot be decoded.
    pub(super) fn panes_in(&self, journal: (Origin, Incarnation), record: Seq, payload: &[u8]) -> Vec<Pane> {
        content::PANES.of(RecordKind::Panes, payload).unwrap_or_else(|_| {
            let replicas = self.site.replicas().unwrap_or_default().into_iter();
            let all = replicas.map(|copy| ((copy.origin, copy.incarnation), copy.reader)).chain([self.own.clone()]);
            for (_, reader) in all.filter(|(of, _)| *of == journal) {
                reader.report_undecodable(RecordKind::Panes, record);
            }
            Vec::new()
        })
    }
}

pub struct State {
    args: Arguments,
    plane: Option<Arc<Pipeline>>,
    alignment: Alignment<(usize, Vec<Change>, Option<Credit>)>,
    in_flight: VecDeque<InFlight>,
    next_no: u64,
    packer: Packer,
    of_site: Option<SiteWindow>,
}

/// Panes that are being written to disk.
struct InFlight {
    no: u64,
    /// The records that contain them.
    panes: Vec<Bytes>,
    /// Gets the result, if a caller waits for it.
    stored: Option<oneshot::Sender<bool>>,
    _credit: Option<Credit>,
}

impl Actor for Window {
    type Msg = WindowMsg;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(&self, me: &Address<WindowMsg>, mut args: Arguments) -> Handled<State> {
        crate::every(&args.env, TICK, me.clone(), || WindowMsg::Tick);
        let backlog = std::mem::take(&mut args.backlog);
        let alignment = Alignment::new(args.settings.shards);
        let in_flight = VecDeque::new();
        let mut packer = Packer::default();
        packer.definition = args.core.panes.spec().fingerprint();
        let mut state = State { args, plane: None, alignment, in_flight, next_no: 1, packer, of_site: None };
        state.follow_site();
        state.carry_out(backlog, None);
        Ok(state)
    }

    async fn handle(&self, _: &Address<WindowMsg>, msg: WindowMsg, state: &mut State) -> Handled {
        state.args.env.schedule_point().await;
        match msg {
            WindowMsg::Deltas { shard, deltas, credit } => {
                if let Some(held) = state.alignment.admit(shard, (shard, deltas, credit)) {
                    state.deltas(held);
                }
            }
            WindowMsg::Barrier { shard, id } => {
                if let Some(held) = state.alignment.barrier(shard, id) {
                    state.save(id);
                    held.into_iter().for_each(|deltas| state.deltas(deltas));
                }
            }
            WindowMsg::Verdict(verdict) => state.verdict(verdict),
            WindowMsg::Merged { panes, stored } => {
                let mut firing = state.firing();
                panes.iter().for_each(|pane| firing.pane(pane));
                state.append(firing, &[], Marks::default(), Some(stored), None);
            }
            WindowMsg::Parts { by, record, panes } => {
                state.follow_site();
                state.args.panes_in(by, record, &panes).into_iter().for_each(|pane| state.add_part(by, record, pane));
                state.tell_merged();
            }
            WindowMsg::Pipeline(plane) => state.plane = Some(plane),
            WindowMsg::Tick => {
                let mut effects = Vec::new();
                // A window closes by the clock only when it has certainly ended.
                let error = state.args.env.clock.synchronization().and_then(|clock| clock.uncertainty());
                let passed = state.args.env.wall().saturating_sub(error.unwrap_or_default());
                state.args.core.panes.tick(passed, &mut effects);
                state.carry_out(effects, None);
                let standing = state.args.core.rules.standing().collect();
                state.signal(standing);
                state.follow_site();
                if let Some(of_site) = &mut state.of_site {
                    of_site.read_past(&state.args).await;
                }
                state.tell_merged();
            }
        }
        Ok(())
    }
}

impl State {
    fn deltas(&mut self, (shard, deltas, credit): (usize, Vec<Change>, Option<Credit>)) {
        let mut effects = Vec::new();
        self.args.core.panes.apply(shard, deltas, &mut effects);
        self.carry_out(effects, credit);
    }

    /// A node can get its first peer at any time.
    fn follow_site(&mut self) {
        let Arguments { site, settings, core, .. } = &self.args;
        if self.of_site.is_none() && site.merges_panes() && site_panes::is_needed(settings, core.panes.spec()) {
            self.of_site = SiteWindow::new(&self.args);
        }
    }

    fn add_part(&mut self, journal: (Origin, Incarnation), record: Seq, pane: Pane) {
        if let Some(of_site) = &mut self.of_site {
            of_site.take(&self.args, Source { journal, record, is_past: false }, pane);
        }
    }

    fn tell_merged(&mut self) {
        let Some((panes, signals)) = self.of_site.as_mut().map(|of_site| of_site.news(self.args.env.now())) else {
            return;
        };
        // The node that has computed a whole pane shows it to the whole site.
        panes.iter().filter(|pane| !pane.is_whole()).for_each(|pane| self.show(pane));
        self.signal(signals);
    }

    fn shows_merged(&self) -> bool {
        self.of_site.as_ref().is_some_and(SiteWindow::shows)
    }

    fn save(&self, checkpoint: u64) {
        let name = window_part(&self.args.settings.windows[self.args.index].name);
        let part = JournalMsg::Part { checkpoint, name, state: self.args.core.save().into() };
        let _ = self.args.journal.cast(part);
        let sender = self.args.settings.shards + self.args.index;
        let _ = self.args.alerts.cast(AlertMsg::Barrier { sender, id: checkpoint });
    }

    fn firing(&mut self) -> Firing {
        Firing::new(self.args.core.panes.spec().clone(), std::mem::take(&mut self.packer))
    }

    fn carry_out(&mut self, effects: Vec<WindowEffect>, credit: Option<Credit>) {
        let (mut firing, mut late) = (self.firing(), Vec::new());
        let forgotten = self.args.site.rows.corrections().own().forgotten().clone();
        let coverage = forgotten.by_time();
        let spec = self.args.core.panes.spec().clone();
        let site = self.args.site.clone();
        let fires =
            effects.iter().any(|effect| matches!(effect, WindowEffect::Fire(_) | WindowEffect::Complete { .. }));
        let withholding = fires.then(|| site.withholding(&spec)).flatten();
        let mut marks = self.args.core.panes.take_marks();
        let mut judge = |pane: Pane| {
            let Some(withholding) = &withholding else { return pane };
            let is_away = spec.by == GroupBy::Device && site.is_away(&pane.key);
            withholding.judge(pane, is_away, &mut marks)
        };
        // Panes stay in columns unless one of them is special.
        let are_plain = |windows: &Complete| {
            let is_withheld =
                |of: &Withholding<'_>| windows.ends().any(|(key, end)| of.work(key, Times::at(end), false).is_some());
            let has_forgotten = !forgotten.is_empty() && windows.keys().any(|key| forgotten.get(key).is_some());
            !has_forgotten && !withholding.as_ref().is_some_and(|of| !of.is_idle() && is_withheld(of))
        };
        for effect in effects {
            match effect {
                // Windows of a forgotten device may still be open.
                WindowEffect::Fire(pane) if coverage.covers_pane(&pane) => {}
                WindowEffect::Late(event) if coverage.covers(&event.device, event.time) => {}
                WindowEffect::Complete { windows, shares } if !are_plain(&windows) => {
                    let panes = windows.panes(&spec, shares).filter(|pane| !coverage.covers_pane(pane));
                    let mut panes = Vec::from_iter(panes.map(&mut judge));
                    // The panes of a record have one role.
                    panes.sort_by_key(|pane| pane.basis.role == Role::Withheld);
                    panes.iter().for_each(|pane| firing.pane(pane));
                }
                // Open panes are published but not stored, unless other nodes need them.
                WindowEffect::Fire(pane) if pane.open && !self.keeps_open() && self.shows_merged() => {
                    self.args.site.offer_open_pane(pane.clone());
                    // The time orders the versions of one revision, as a record would.
                    self.add_part(self.args.own.0, Seq(self.args.env.now().0), pane);
                }
                WindowEffect::Fire(pane) if pane.open && !self.keeps_open() => self.show(&pane),
                WindowEffect::Fire(pane) => firing.pane(&judge(pane)),
                WindowEffect::Complete { windows, shares } => firing.complete(&windows, shares),
                WindowEffect::Late(event) => late.push(event),
                WindowEffect::Watermark { key, at } => self.share_watermark(&key, at),
            }
        }
        self.append(firing, &late, marks, None, credit);
    }

    fn append(
        &mut self,
        firing: Firing,
        late: &[LateEvent],
        mut marks: Marks,
        stored: Option<oneshot::Sender<bool>>,
        mut credit: Option<Credit>,
    ) {
        let (mut records, packer) = firing.finish();
        self.packer = packer;
        if records.is_empty() && late.is_empty() && marks.is_empty() && stored.is_none() {
            return;
        }
        self.args.metrics.fired.inc_by(records.iter().map(|record| u64::from(record.rows)).sum());
        self.args.metrics.late.inc_by(late.len() as u64);
        let plant = self.args.settings.plant.now();
        for record in &records {
            // No pane ends at its start.
            let ends =
                Times::new(record.min_time.saturating_add(Span::from_millis(2)).min(record.max_time), record.max_time);
            plant.streams.mark_panes(&self.args.core.panes.spec().name, ends, &mut marks);
        }
        let panes = records.iter().map(|record| record.payload.clone()).collect();
        records.extend(Append::split(late, late_record));
        if let Some(credit) = &mut credit {
            Credits::keep(credit, records.iter().map(|record| record.payload.len()).sum());
        }
        let puts = self.args.site.puts_of_marks(marks.of_node(self.args.own.0.0, &self.args.settings.windows));
        let work = Work { records, puts, ..Work::default() };
        let unit = Unit::new(Party::Window(self.args.index), self.next_no, self.args.generation, Class::Pane, work);
        self.in_flight.push_back(InFlight { no: self.next_no, panes, stored, _credit: credit });
        self.next_no += 1;
        let _ = self.args.journal.cast(JournalMsg::Append(unit));
    }

    fn verdict(&mut self, verdict: Verdict) {
        let mut signals: Vec<Signal> = Vec::new();
        let topic = format!("windows/{}", self.args.core.panes.spec().name);
        let are_wanted =
            self.of_site.is_some() || !self.args.core.rules.is_empty() || self.args.publisher.wanted_below(&topic);
        for no in verdict.units {
            let flying = self.in_flight.pop_front().filter(|flying| flying.no == no);
            let Some(InFlight { panes, stored, .. }) = flying else { continue };
            if let Some(stored) = stored {
                let _ = stored.send(verdict.stored);
            }
            if !verdict.stored {
                // Panes are refused only when the disk fails completely; recovery computes them again.
                tracing::error!(records = panes.len(), "cannot store panes");
                continue;
            }
            let decode = |record| {
                content::PANES.of(RecordKind::Panes, record).inspect_err(
                    |error| tracing::error!(%error, "rules and subscribers do not get some new panes (MP0402)"),
                )
            };
            for pane in panes.iter().filter(|_| are_wanted).filter_map(|record| decode(&record[..]).ok()).flatten() {
                if !pane.open && self.of_site.is_none() && pane.basis.role != Role::Total {
                    self.args.core.rules.apply(&pane, &mut signals);
                }
                if !self.shows_merged() || pane.is_whole() {
                    self.show(&pane);
                }
                self.add_part(self.args.own.0, verdict.through, pane);
            }
        }
        self.signal(signals);
        self.tell_merged();
    }

    fn signal(&self, signals: Vec<Signal>) {
        if !signals.is_empty() {
            let sender = self.args.settings.shards + self.args.index;
            let _ = self.args.alerts.cast(AlertMsg::Signals { sender, signals, causes: Default::default() });
        }
    }

    /// Whether open panes are journaled. If a device moves to another node of the site during a window, its pane here
    /// is never closed, so other nodes need the open pane. Only idle devices have open panes, so these are few; with
    /// `emit = "update"` there would be too many.
    fn keeps_open(&self) -> bool {
        let settings = &self.args.settings;
        let spec = &settings.windows[self.args.index];
        settings.membership.is_some() && millpond_core::window::of_site(spec) && spec.emit != Emit::Update
    }

    fn show(&self, pane: &Pane) {
        let topic = format!("windows/{}/{}", pane.window, pane.key);
        let is_merged_here = self.shows_merged() && !pane.is_whole();
        let reach = if is_merged_here { millpond_api::Reach::EachNode } else { millpond_api::Reach::Site };
        if self.args.publisher.wanted(&topic)
            && let Ok(json) = serde_json::to_vec(&self.args.site.lacks.shown(self.args.core.panes.spec(), pane))
        {
            self.args.publisher.publish(reach, &topic, Bytes::from(json), 0, false);
        }
    }

    fn share_watermark(&self, key: &str, at: Timestamp) {
        let Some(plane) = &self.plane else { return };
        for shard in &plane.shards {
            let learn = ShardMsg::Learn { window: self.args.index, key: key.into(), watermark: at };
            let _ = shard.cast(learn);
        }
    }
}

fn late_record(late: &[LateEvent]) -> Append {
    Append::of_times(RecordKind::Late, late.iter().map(|event| event.time), record::encode(&late))
}
