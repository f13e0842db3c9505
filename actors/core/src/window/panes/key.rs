//! The panes of one key.

use std::borrow::Cow;

use super::{sorted::Sorted, *};
use crate::{
    limits::WINDOW_PARTS_MAX,
    window::{
        Metrics, PaneMetric, Part, PartMetric, complete::Row, counter::Tail, digest::digest_of_pane, grid::Shape,
    },
};

/// So many earlier parts are searched for the levels by which the first steps of a counter are judged.
const CONTEXT_PARTS_MAX: usize = 16;

#[derive(Debug, Serialize, Deserialize)]
pub struct Key {
    pub watermark: i64,
    /// Whether all its devices are idle.
    pub idle: bool,
    /// Slices, or sessions (which neither overlap nor touch), by start.
    parts: Sorted<i64, Stretch>,
    /// By (end, start). A pane that is due and missing here is [`State::unpublished`], like most panes.
    panes: Sorted<(i64, i64), State>,
    /// Panes that have changed since they were last published as closed.
    due: BTreeSet<(i64, i64)>,
    /// Windows up to here were dropped early because of the limit.
    forced: i64,
    shards: Vec<Shard>,
    /// By metric: the last levels of a counter that are no longer in `parts`.
    #[serde(default)]
    before: Vec<(Arc<str>, Tail)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Stretch {
    end: i64,
    metrics: Metrics,
}

/// The published state of a pane.
#[derive(Debug, Default, Serialize, Deserialize)]
struct State {
    /// The last used revision. A session starts with the highest one of the sessions that it contains.
    revision: Option<u32>,
    /// The digest of the last published pane of this name.
    digest: Option<u64>,
    /// Whether the pane has changed since it was last published.
    fresh: bool,
    /// `(revision, digest)` of later panes in the journal, in order.
    ahead: Vec<(u32, u64)>,
    /// The panes in `ahead` may contain events that are excluded now. Only set during a recovery.
    #[serde(skip)]
    is_doubted: bool,
}

/// The content of a pane.
#[derive(Default)]
struct Content {
    metrics: Vec<PaneMetric>,
    /// See [`Pane::share`].
    share: Option<Vec<PartMetric>>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Shard {
    judged: i64,
    progress: Progress,
}

impl Key {
    pub fn new(shards: usize) -> Key {
        let mut key = Key {
            watermark: i64::MIN,
            idle: false,
            parts: Sorted::default(),
            panes: Sorted::default(),
            due: BTreeSet::new(),
            forced: i64::MIN,
            shards: Vec::new(),
            before: Vec::new(),
        };
        key.expect_shards(shards);
        key
    }

    /// Discards the progress of the shards when their number has changed.
    pub fn expect_shards(&mut self, shards: usize) {
        if self.shards.len() == shards {
            return;
        }
        self.shards = vec![Shard { judged: i64::MIN, progress: Progress::Unchanged }; shards];
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.panes.is_empty() && self.due.is_empty() && self.before.is_empty()
    }

    pub fn emitted(&mut self, pane: &Pane) {
        let at = (pane.end.0, pane.start.0);
        let state = self.panes.get_or_insert_with(at, || State { fresh: self.due.contains(&at), ..State::default() });
        let last = state.last_revision();
        if last.is_none_or(|last| pane.revision > last) {
            state.ahead.push((pane.revision, digest_of_pane(&pane.metrics, pane.open)));
        }
    }

    /// Marks the panes in the journal to which events from `first` to `last` may have contributed.
    pub fn doubt(&mut self, definition: &super::Definition, (first, last): (i64, i64)) {
        // An event can also join sessions that do not contain it.
        let is_session = matches!(definition.grid.shape, Shape::Session { .. });
        for ((end, start), state) in self.panes.iter_mut() {
            let is_concerned = is_session || (start <= last && first < end);
            state.is_doubted |= is_concerned && !definition.grid.is_dropped(end, self.watermark);
        }
    }

    pub fn take_back(&mut self, definition: &super::Definition, name: &str, out: &mut Vec<WindowEffect>) {
        let doubted: Vec<_> = self.panes.iter().filter(|(_, state)| state.is_doubted).map(|(at, _)| at).collect();
        doubted.into_iter().for_each(|at| self.correct(definition, name, at, out));
    }

    /// Publishes a pane as it is now, if the journal ends with a revision that the deltas have not led to.
    fn correct(&mut self, definition: &super::Definition, name: &str, at: (i64, i64), out: &mut Vec<WindowEffect>) {
        let (end, start) = at;
        let is_session = matches!(definition.grid.shape, Shape::Session { .. });
        let exists = !is_session || self.parts.get(start).is_some_and(|session| session.end == end);
        let content = if exists { self.content(definition, name, at) } else { Content::default() };
        let Some(state) = self.panes.get_mut(at) else { return };
        state.is_doubted = false;
        let Some((revision, digest)) = std::mem::take(&mut state.ahead).pop() else { return };
        (state.revision, state.digest, state.fresh) = (Some(revision), Some(digest), false);
        // A pane that the clock has closed is still due, and stays closed as long as it does not change.
        let is_due = self.due.contains(&at) && !content.metrics.is_empty();
        let open = is_due && digest != digest_of_pane(&content.metrics, false);
        say(definition, name, at, content, open, state, out);
    }

    /// Adds a part whose rows were compared with `judged`. Returns the number of values that belong to no window any
    /// more.
    pub fn add(
        &mut self,
        definition: &super::Definition,
        name: &Arc<str>,
        part: Part,
        judged: i64,
        out: &mut Vec<WindowEffect>,
    ) -> u64 {
        let closed = judged.max(self.forced);
        let (start, end) = (part.start.0, part.end.0);
        if definition.grid.is_dropped(definition.grid.last_end(start, end), self.forced) {
            return part.metrics.iter().map(|(_, stats)| stats.count).sum();
        }
        if matches!(definition.grid.shape, Shape::Session { .. }) {
            self.add_session(definition, name, start, end, part.metrics, out);
            return 0;
        }
        if part.metrics.is_empty() {
            return 0;
        }
        match self.parts.get_mut(start) {
            Some(stretch) => stretch.metrics.merge(&part.metrics),
            None => self.parts.insert(start, Stretch { end, metrics: part.metrics }),
        }
        for (start, end) in
            definition.grid.windows(start, end).take_while(|(_, end)| !definition.grid.is_dropped(*end, closed))
        {
            let is_new = self.due.insert((end, start));
            if let Some(state) = self.panes.get_mut((end, start)) {
                state.fresh = true;
            } else if is_new && definition.grid.is_closed(end, definition.again.until) {
                self.panes.insert((end, start), State { fresh: true, ..State::new(definition, end) });
            }
        }
        0
    }

    fn add_session(
        &mut self,
        definition: &super::Definition,
        name: &str,
        start: i64,
        end: i64,
        mut metrics: Metrics,
        out: &mut Vec<WindowEffect>,
    ) {
        let (mut from, mut to) = (start, end);
        let mut absorbed = Vec::new();
        // Sessions are disjoint: those that touch are the last ones that begin by `end`, as long as they reach `start`.
        while let Some((at, stretch)) = self.parts.last_until(to)
            && stretch.end >= from
        {
            let Some(stretch) = self.parts.remove(at) else { break };
            (from, to) = (from.min(at), to.max(stretch.end));
            absorbed.push((stretch.end, at));
            metrics.merge(&stretch.metrics);
        }
        self.parts.insert(from, Stretch { end: to, metrics });
        // The deltas of a recovery can be larger than those before the crash, and pass over a session that the journal has.
        for (at @ (_, begin), state) in self.panes.range((start, i64::MIN)..(to, i64::MAX)) {
            if begin >= from && !state.ahead.is_empty() && !absorbed.contains(&at) {
                absorbed.push(at);
            }
        }
        let mut above = None;
        for old in absorbed.into_iter().filter(|old| *old != (to, from)) {
            self.due.remove(&old);
            let Some(state) = self.panes.get_mut(old) else { continue };
            if state.digest.is_some() || !state.ahead.is_empty() {
                say(definition, name, old, Content::default(), false, state, out);
                above = above.max(state.revision);
            } else {
                above = above.max(state.revision);
                self.panes.remove(old);
            }
        }
        let state = self.panes.get_or_insert_with((to, from), || State::new(definition, to));
        state.revision = state.revision.max(above);
        state.fresh = true;
        self.due.insert((to, from));
    }

    /// Processes the progress of a shard, and updates the watermark.
    pub fn hear(&mut self, shard: usize, judged: i64, progress: Progress) {
        if let Progress::SetBack { to, .. } = progress {
            return self.set_back(to);
        }
        let Some(heard) = self.shards.get_mut(shard) else { return };
        heard.judged = heard.judged.max(judged);
        if progress != Progress::Unchanged {
            heard.progress = progress;
        }
        let reached = self.shards.iter().filter_map(|shard| match shard.progress {
            Progress::Reached(at) => Some(at.0),
            Progress::Idle => None,
            Progress::Unchanged | Progress::SetBack { .. } => Some(i64::MIN),
        });
        let least = reached.min();
        self.idle = least.is_none();
        self.reach(judged.max(least.unwrap_or(i64::MIN)));
    }

    fn set_back(&mut self, to: Timestamp) {
        (self.watermark, self.forced) = (self.watermark.min(to.0), self.forced.min(to.0));
        for shard in &mut self.shards {
            shard.judged = shard.judged.min(to.0);
            if let Progress::Reached(at) = &mut shard.progress {
                *at = to.min(*at);
            }
        }
    }

    /// Advances the watermark; it never decreases here.
    pub fn reach(&mut self, watermark: i64) {
        self.watermark = self.watermark.max(watermark);
    }

    /// Drops the oldest windows when too many slices are open, which happens when a device is far behind the others of
    /// its group.
    pub fn bound_parts(&mut self, definition: &super::Definition) {
        let Some(excess) = self.parts.len().checked_sub(WINDOW_PARTS_MAX + 1) else { return };
        if let Some((start, stretch)) = self.parts.iter().nth(excess) {
            let end = definition.grid.last_end(start, stretch.end);
            self.forced = self.forced.max(definition.grid.dropping(end));
            self.watermark = self.watermark.max(self.forced);
        }
    }

    /// Publishes the changed panes whose end the watermark has passed.
    pub fn fire_closed(&mut self, definition: &super::Definition, name: &Arc<str>, out: &mut Vec<WindowEffect>) {
        self.fire_ended(definition, name, self.watermark, out);
    }

    /// Publishes the open panes that have changed since they were last published.
    pub fn fire_open(&mut self, definition: &super::Definition, name: &str, out: &mut Vec<WindowEffect>) {
        let fresh: Vec<_> =
            self.due.iter().filter(|at| self.panes.get(**at).is_none_or(|state| state.fresh)).copied().collect();
        for at in fresh {
            let content = self.content(definition, name, at);
            say(definition, name, at, content, true, self.panes.get_or_insert_with(at, State::unpublished), out);
        }
    }

    /// Publishes the changed panes that end before `passed`, which may be the node's clock.
    pub fn fire_ended(
        &mut self,
        definition: &super::Definition,
        name: &Arc<str>,
        passed: i64,
        out: &mut Vec<WindowEffect>,
    ) {
        while let Some(&at) = self.due.first()
            && definition.grid.is_closed(at.0, passed)
        {
            self.due.pop_first();
            if self.publish_at_once(definition, name, at, out) {
                continue;
            }
            let content = self.content(definition, name, at);
            say(definition, name, at, content, false, self.panes.get_or_insert_with(at, State::unpublished), out);
        }
    }

    /// Publishes a pane that is dropped with the present watermark and was not published before. Nothing has to be
    /// remembered of it, and it stays in columns. Returns `false` when the pane is not such.
    fn publish_at_once(
        &mut self,
        definition: &super::Definition,
        name: &Arc<str>,
        at: (i64, i64),
        out: &mut Vec<WindowEffect>,
    ) -> bool {
        let (end, start) = at;
        let is_last = definition.spec.by == GroupBy::Device && definition.grid.is_dropped(end, self.watermark);
        if !is_last || definition.counts_on || !self.panes.get(at).is_none_or(State::is_unknown) {
            return false;
        }
        let mut parts = self.parts.range(start..end).map(|(_, stretch)| &stretch.metrics);
        let Some(first) = parts.next() else { return false };
        let mut metrics = Cow::Borrowed(first);
        parts.for_each(|more| metrics.to_mut().merge(more));
        let (squares, extras) = (definition.wants.squares, definition.wants.beyond_squares().any());
        if !metrics.is_plain(squares, extras) {
            return false;
        }
        let shares = definition.shares;
        let fits = |last: &WindowEffect| match last {
            WindowEffect::Complete { windows, shares: same } => *same == shares && windows.takes(metrics.names()),
            _ => false,
        };
        if !out.last().is_some_and(fits) {
            out.push(WindowEffect::Complete { windows: Complete::new(metrics.names()), shares });
        }
        if let Some(WindowEffect::Complete { windows, .. }) = out.last_mut() {
            let (judged, reached) = (Timestamp(self.watermark), Timestamp(self.watermark));
            let row = Row { key: name.clone(), start: Timestamp(start), end: Timestamp(end), judged, reached };
            metrics.complete(row, windows);
        }
        self.panes.remove(at);
        true
    }

    /// The end of the next window to publish.
    pub fn next_end(&self) -> Option<i64> {
        self.due.first().map(|(end, _)| *end)
    }

    pub fn open(&self, definition: &super::Definition, name: &str) -> Vec<Pane> {
        let pane = |at: &(i64, i64)| {
            let revision = self.panes.get(*at).and_then(State::last_revision).map_or(0, |last| last.saturating_add(1));
            let content = self.content(definition, name, *at);
            // A silent device's pane may have been published as closed before the checkpoint that this state is from.
            let last = self.panes.get(*at).and_then(State::last_digest);
            let is_over = last == Some(digest_of_pane(&content.metrics, false));
            let is_open = !content.metrics.is_empty() && !is_over;
            is_open.then(|| pane(definition, name, *at, revision, true, content))
        };
        self.due.iter().filter(|at| !definition.grid.is_closed(at.0, self.watermark)).filter_map(pane).collect()
    }

    /// Removes dropped windows, once no shard can send rows that were compared with an earlier watermark.
    pub fn forget(&mut self, definition: &super::Definition, name: &str, out: &mut Vec<WindowEffect>) {
        let judged = self.shards.iter().map(|shard| shard.judged).min().unwrap_or(i64::MIN);
        // A device's own watermark applies from the next batch on.
        let own = if definition.spec.by == GroupBy::Device { self.watermark } else { judged };
        let floor = own.max(self.forced);
        while let Some((at, state)) = self.panes.first()
            && definition.grid.is_dropped(at.0, floor)
        {
            if state.is_doubted {
                self.correct(definition, name, at, out);
            }
            self.panes.pop_first();
        }
        while self.due.first().is_some_and(|(end, _)| definition.grid.is_dropped(*end, floor)) {
            self.due.pop_first();
        }
        while let Some((start, stretch)) = self.parts.first()
            && definition.grid.is_dropped(definition.grid.last_end(start, stretch.end), floor)
        {
            let Some((_, dropped)) = self.parts.pop_first() else { break };
            for (name, last) in definition.counts_on.then(|| dropped.metrics.tails()).into_iter().flatten() {
                match self.before.iter_mut().find(|(known, _)| known == name) {
                    Some((_, before)) => before.merge(&last),
                    None => self.before.push((name.clone(), last)),
                }
            }
            if let Some(newest) = self.parts.values_mut().next_back() {
                newest.metrics.move_into(dropped.metrics);
            }
        }
    }

    /// Makes the counters of a window continue from their last readings before it.
    fn count_on(&self, start: i64, metrics: &mut [PartMetric]) {
        for PartMetric { name, stats } in metrics {
            let open = self.parts.range(i64::MIN..start).rev().filter_map(|(_, stretch)| stretch.metrics.tail_of(name));
            let dropped = self.before.iter().filter(|(known, _)| known == name).map(|(_, tail)| tail.clone());
            let mut before = Tail::default();
            for tail in open.chain(dropped).take(CONTEXT_PARTS_MAX) {
                before.merge(&tail);
                if before.is_full() {
                    break;
                }
            }
            if let Some(extra) = &mut stats.extra {
                extra.counter.follow(&before, start);
            }
        }
    }

    /// Keeps equal lists of names in memory only once.
    pub fn share_names(&mut self, known: &mut BTreeSet<Arc<[Arc<str>]>>) {
        self.parts.values_mut().for_each(|stretch| stretch.metrics.share_names(known));
    }

    #[cfg(test)]
    pub fn bound_is_kept(&self) -> bool {
        self.parts.len() <= WINDOW_PARTS_MAX
    }

    fn content(&self, definition: &super::Definition, name: &str, (end, start): (i64, i64)) -> Content {
        let mut parts = self.parts.range(start..end).map(|(_, stretch)| &stretch.metrics);
        let Some(first) = parts.next() else { return Content::default() };
        let mut metrics = Cow::Borrowed(first);
        parts.for_each(|more| metrics.to_mut().merge(more));
        let report = |(name, stats): (&Arc<str>, Stats)| stats.report(name, &definition.spec);
        if !definition.shares && !definition.wants.counter {
            return Content { metrics: metrics.iter().map(report).collect(), share: None };
        }
        let mut metrics = Vec::from(&*metrics);
        if definition.counts_on {
            self.count_on(start, &mut metrics);
        }
        if let Some(roster) = &definition.spec.roster {
            for PartMetric { name: metric, stats } in &mut metrics {
                if let Some((extra, meaning)) = stats.extra.as_mut().zip(roster.meaning(name, metric)) {
                    extra.counter.declare(meaning);
                }
            }
        }
        let report = |metric: &PartMetric| metric.stats.report(&metric.name, &definition.spec);
        Content { metrics: metrics.iter().map(report).collect(), share: definition.shares.then_some(metrics) }
    }
}

impl State {
    fn unpublished() -> State {
        State { fresh: true, ..State::default() }
    }

    fn new(definition: &super::Definition, end: i64) -> State {
        let Again { until, revision } = definition.again;
        let may_be_known = definition.grid.is_closed(end, until);
        State { revision: may_be_known.then_some(revision), ..State::default() }
    }

    /// Whether no pane of this name is published, and no earlier revision is possible.
    fn is_unknown(&self) -> bool {
        self.revision.is_none() && self.digest.is_none() && self.ahead.is_empty()
    }

    fn last_digest(&self) -> Option<u64> {
        self.ahead.last().map(|(_, digest)| *digest).or(self.digest)
    }

    fn last_revision(&self) -> Option<u32> {
        self.ahead.last().map(|(revision, _)| *revision).or(self.revision)
    }
}

/// Emits a pane unless it is equal to the last one (invariant 1) or already in the journal after the checkpoint.
fn say(
    definition: &super::Definition,
    name: &str,
    at: (i64, i64),
    content: Content,
    open: bool,
    state: &mut State,
    out: &mut Vec<WindowEffect>,
) {
    state.fresh = false;
    let digest = digest_of_pane(&content.metrics, open);
    let unsaid = state.digest.is_none() && state.ahead.is_empty();
    if (unsaid && content.metrics.is_empty()) || state.digest == Some(digest) {
        return;
    }
    if let Some(found) = state.ahead.iter().position(|(_, known)| *known == digest) {
        (state.revision, state.digest) = (Some(state.ahead[found].0), Some(digest));
        state.ahead.drain(..=found);
        return;
    }
    if open && !state.ahead.is_empty() {
        // The journal contains later panes, and the deltas will lead to them.
        return;
    }
    let revision = state.last_revision().map_or(0, |last| last.saturating_add(1));
    state.ahead.clear();
    (state.revision, state.digest) = (Some(revision), Some(digest));
    out.push(WindowEffect::Fire(pane(definition, name, at, revision, open, content)));
}

fn pane(
    definition: &super::Definition,
    name: &str,
    (end, start): (i64, i64),
    revision: u32,
    open: bool,
    content: Content,
) -> Pane {
    Pane {
        window: definition.spec.name.clone(),
        key: name.to_owned(),
        start: Timestamp(start),
        end: Timestamp(end),
        revision,
        open,
        metrics: content.metrics,
        share: content.share,
        of: None,
        merged: false,
        version: Vec::new(),
        basis: Default::default(),
    }
}
