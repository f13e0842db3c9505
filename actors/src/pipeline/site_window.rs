//! What the actor of a window does in a site with peers: its rules and subscribers get merged panes.
//!
//! Every node evaluates the rules, so that it can take over at once. The signals of a window by type or site count only at
//! the holder of its duty, and those of a window by device at the nodes that have a part of the pane.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use millpond_core::{
    duty::Duty,
    ids::{Incarnation, Origin},
    record::{Class, RecordKind},
    rule::{PaneRules, Phase, Signal},
    time::{Mono, Span},
    window::{self, GroupBy, Pane, WindowSpec},
};
use millpond_store::Reader;

use super::{alerted::Alerted, window::Arguments};
use crate::{
    duties::Offer,
    journal::read::newest,
    panes::site_panes::{SitePanes, Source},
    site::Site,
};

/// How long a node keeps the signals that are the holder's to give. The holder may have failed.
const HELD_FOR: Span = Span::from_secs(30);
/// Maximum number of records that are read from each journal at the start.
const PAST_RECORDS_MAX: usize = 4096;
/// A peer whose panes end later than this from now has a wrong clock. They would hide all others.
const AHEAD_MAX: Span = Span::from_secs(300);

pub struct SiteWindow {
    spec: Arc<WindowSpec>,
    site: Arc<Site>,
    alerted: Alerted,
    panes: SitePanes,
    rules: PaneRules,
    /// `None` for a window by device, or without rules.
    duty: Option<Offer>,
    holds_duty: bool,
    held: VecDeque<(Mono, Signal)>,
    has_read_past: bool,
    /// The alerts of the table were continued at this count of [`Alerted::merges`].
    resumed: Option<u64>,
}

impl SiteWindow {
    pub fn new(args: &Arguments) -> Option<SiteWindow> {
        let spec = args.core.panes.spec().clone();
        let rules = PaneRules::new(&spec.name, &args.settings.rules).ok()?;
        let has_duty = spec.by != GroupBy::Device && !rules.is_empty();
        Some(SiteWindow {
            site: args.site.clone(),
            alerted: args.alerted.clone(),
            panes: SitePanes::new(spec.clone(), args.own.0.0),
            duty: has_duty.then(|| args.duties.offer(Duty::new(Duty::WINDOW, &spec.name))),
            holds_duty: false,
            held: VecDeque::new(),
            has_read_past: false,
            resumed: None,
            rules,
            spec,
        })
    }

    /// Whether subscribers get merged panes. Those of a device they get from its node.
    pub fn shows(&self) -> bool {
        self.spec.by != GroupBy::Device
    }

    pub fn take(&mut self, args: &Arguments, source: Source, pane: Pane) {
        let latest = args.env.wall().saturating_add(AHEAD_MAX + self.spec.size.unwrap_or_default());
        if pane.end <= latest || source.journal == args.own.0 {
            self.panes.take(args.env.now(), source, pane);
        }
    }

    /// Reads the last panes of all journals, once the replicas are open. The time in `for` follows from them.
    pub async fn read_past(&mut self, args: &Arguments) {
        let Some(replicas) = (!self.has_read_past).then(|| self.site.replicas()).flatten() else { return };
        let holds = args.settings.rules.iter().map(|rule| rule.hold).filter(|_| !self.rules.is_empty());
        let size = self.spec.size.or(self.spec.gap).unwrap_or_default();
        let period = holds.max().unwrap_or_default() + size + size + self.panes.patience();
        let mut journals: Vec<_> =
            replicas.into_iter().map(|copy| ((copy.origin, copy.incarnation), copy.reader)).collect();
        journals.push(args.own.clone());
        let (name, since) = (self.spec.name.clone(), args.env.wall().saturating_sub(period).as_millis());
        let read = move || journals.iter().flat_map(|(journal, reader)| past(reader, *journal, &name, since)).collect();
        let records: Vec<(Source, Bytes)> = args.env.unblock(read).await.unwrap_or_default();
        for (source, record) in records {
            args.panes_in(source.journal, source.record, &record)
                .into_iter()
                .for_each(|pane| self.take(args, source, pane));
        }
        self.has_read_past = true;
    }

    /// The panes for subscribers, and the signals for the alerts.
    pub fn news(&mut self, now: Mono) -> (Vec<Pane>, Vec<Signal>) {
        let (view, mut shown, mut signals) = (self.site.view(), Vec::new(), Vec::new());
        if !self.has_read_past || !view.is_current() {
            return (shown, signals);
        }
        // Of the past, only what still holds is told.
        let mut past: BTreeMap<(Arc<str>, Arc<str>), Signal> = BTreeMap::new();
        for merged in self.panes.news(now, &view) {
            let mut new = Vec::new();
            if !merged.pane.open {
                self.rules.apply(&merged.pane, &mut new);
            }
            for signal in new.into_iter().filter(|_| self.shows() || merged.is_here) {
                let earlier = past.remove(&(signal.rule.clone(), signal.key.clone()));
                if !merged.is_past {
                    signals.extend(earlier.into_iter().chain([signal]));
                } else if matches!(signal.phase, Phase::Pending | Phase::Firing) {
                    past.insert((signal.rule.clone(), signal.key.clone()), signal);
                }
            }
            shown.extend((self.shows() && !merged.is_past).then_some(merged.pane));
        }
        signals.extend(past.into_values());
        let mut more: Vec<Signal> = self.rules.standing().collect();
        self.resume(&mut more);
        signals.extend(more.into_iter().filter(|signal| self.shows() || !self.site.is_away(&signal.key)));
        (shown, self.of_holder(now, signals))
    }

    /// Continues the alerts that fire in the table.
    fn resume(&mut self, out: &mut Vec<Signal>) {
        if !self.rules.is_empty() && self.resumed.replace(self.alerted.merges()) != self.resumed {
            self.alerted.all_unfinished().iter().for_each(|(key, alert)| self.rules.resume(key, alert, out));
        }
    }

    fn of_holder(&mut self, now: Mono, mut signals: Vec<Signal>) -> Vec<Signal> {
        let Some(duty) = &self.duty else { return signals };
        let has_held = std::mem::replace(&mut self.holds_duty, duty.is_held());
        if !self.holds_duty {
            self.held.drain(..self.held.partition_point(|(at, _)| now.since(*at) > HELD_FOR));
            self.held.extend(
                signals.iter().filter(|signal| signal.phase != Phase::Standing).map(|signal| (now, signal.clone())),
            );
            // A pending alert is this node's own.
            signals.retain(|signal| signal.phase == Phase::Withdrawn);
        } else if !has_held {
            signals.splice(..0, self.held.drain(..).map(|(_, signal)| signal));
            self.rules.repeat(&mut signals);
            self.resumed = None;
        }
        signals
    }
}

/// The records of a window that a journal has written since a time, as far as they can be read.
fn past(reader: &Reader, journal: (Origin, Incarnation), window: &str, since_ms: i64) -> Vec<(Source, Bytes)> {
    let mut records = Vec::new();
    let _ = newest(reader, Class::Pane, |row| {
        let is_recent = row.hlc.wall_ms() >= since_ms;
        if is_recent
            && row.kind == RecordKind::Panes
            && window::window_of(row.payload).is_none_or(|name| name == window)
        {
            records.push((Source { journal, record: row.seq, is_past: true }, Bytes::copy_from_slice(row.payload)));
        }
        is_recent && records.len() < PAST_RECORDS_MAX
    });
    records
}
