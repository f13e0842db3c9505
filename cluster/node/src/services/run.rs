//! A run: reads a range of history in the order of event time, and feeds it to fresh copies of the live evaluators.
//! Previews, revisions, joins and the search for late episodes are all runs.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use millpond_actors::journal::search::find;
use millpond_api::windows::PaneQuery;
use millpond_core::{
    batch::Batch,
    expr::Expr,
    learned::Against,
    plant::Plant,
    problem::SpecProblem,
    revision::Times,
    rule::{Condition, RuleSpec, Trial},
    time::{Span, Timestamp},
    window::{Pane, WindowSpec},
};
use millpond_query::{
    self as query, ApiError, Form, Json, Query, Summarized,
    corrected::{self, View},
    events,
    read::{Pages, Source},
    scan::Page,
    scope::{Catalogue, Scope},
    series::Selection,
    warnings::{Warning, Warnings},
};
use serde_json::json;

use super::{Combined, queries::of_one_tenant};

/// The memory for the events of one page from each journal.
const PAGE_BYTES: usize = 2 << 20;

/// The devices of one page.
const GROUP_MAX: usize = 4096;

/// A larger group of devices is divided if its events need several pages.
const PAGED_GROUP_MAX: usize = 4;

/// The number of panes in one page.
const PANES_MAX: usize = 5000;

/// What a run feeds. It works off the executor.
pub trait Evaluator: Send + 'static {
    /// The events of each device come in the order of their times.
    fn events(&mut self, site: &str, batch: &Batch);

    /// Whether it needs no events from this time on.
    fn has_enough(&self, _next: Timestamp) -> bool {
        false
    }

    /// Whether the events of different devices must come in the order of their times too.
    fn compares_devices(&self) -> bool {
        false
    }
}

/// The same for the panes of a window, which come in the order of their ends.
pub trait PaneEvaluator: Send {
    fn pane(&mut self, pane: &Pane);
}

impl PaneEvaluator for Trial {
    fn pane(&mut self, pane: &Pane) {
        Trial::pane(self, pane);
    }
}

impl PaneEvaluator for Vec<Pane> {
    fn pane(&mut self, pane: &Pane) {
        self.push(pane.clone());
    }
}

pub struct Run<'a> {
    node: &'a Combined,
    pub scope: Scope,
    pub view: View,
    /// The metrics that the evaluator reads. `None` for all.
    pub metrics: Option<Vec<String>>,
    /// It reads only the journal of this node.
    pub is_local: bool,
    /// It fails when events may be missing that can still turn up.
    pub is_strict: bool,
    /// The number of events or panes so far.
    pub count: u64,
    pub warnings: Warnings,
    /// Where events were deleted.
    pub summarized: Vec<Summarized>,
}

impl<'a> Run<'a> {
    pub fn new(node: &'a Combined, scope: Scope) -> Run<'a> {
        Run {
            node,
            scope,
            view: View::default(),
            metrics: None,
            is_local: false,
            is_strict: false,
            count: 0,
            warnings: Warnings::default(),
            summarized: Vec::new(),
        }
    }

    /// A run over the history of the node's own site.
    pub fn of_own_site(node: &'a Combined) -> Run<'a> {
        Run::new(node, Scope { tenant: None, site: Some(node.site.site_name()) })
    }

    /// Feeds the events of some devices, or without any those of all.
    pub async fn feed<E: Evaluator>(
        &mut self,
        mut evaluator: E,
        devices: &[String],
        range: Range<Timestamp>,
    ) -> Result<E, ApiError> {
        let first = self.page(devices, range.clone()).await?;
        if first.next.is_none() || devices.len() == 1 || evaluator.compares_devices() {
            return self.feed_from(evaluator, devices, first, range.end).await;
        }
        // Segments are sorted by device. Pages over all devices would read each segment many times. So it reads
        // groups of devices, which grow as long as their events fit into one page.
        drop(first);
        let all = if devices.is_empty() { self.devices().await? } else { devices.to_vec() };
        let mut rest = &all[..];
        let mut size = 1;
        while !rest.is_empty() && !evaluator.has_enough(range.start) {
            let (group, others) = rest.split_at(size.min(rest.len()));
            let first = self.page(group, range.clone()).await?;
            let fits = first.next.is_none();
            size = if fits { (2 * size).min(GROUP_MAX) } else { (size / 4).max(1) };
            if fits || group.len() <= PAGED_GROUP_MAX {
                evaluator = self.feed_from(evaluator, group, first, range.end).await?;
                rest = others;
            }
        }
        Ok(evaluator)
    }

    pub async fn devices(&self) -> Result<Vec<String>, ApiError> {
        Ok(self.node.device_names(&of_one_tenant(&self.scope)).await?.items)
    }

    /// The last `count` events of a device before a time, after the last reading of each metric that these lack.
    pub async fn before(&self, device: &str, end: Timestamp, count: usize) -> Result<Vec<Batch>, ApiError> {
        let base = Query {
            scope: self.scope.clone(),
            view: self.view.clone(),
            ..Query::of_events(device, Timestamp::MIN..end)
        };
        let last = self.node.query(Query { newest_first: true, limit: count, ..base.clone() }).await?.points;
        let oldest = last.last().map_or(end, |(_, event)| events::time_of(event));
        let newest = Query { form: Form::Newest, limit: Query::of_newest(device).limit, ..base };
        let mut all = self.node.query(newest).await?.points;
        all.retain(|(_, event)| events::time_of(event) < oldest);
        all.extend(last.into_iter().rev());
        all.sort_by_key(|(_, event)| events::time_of(event));
        Ok(events::batches(all.iter().map(|(_, event)| (device, event)), |_| true))
    }

    /// The last reading of each metric of some devices before a time.
    pub async fn newest(&mut self, devices: &[String], end: Timestamp) -> Result<Vec<Batch>, ApiError> {
        let newest = Query { scope: self.scope.clone(), view: self.view.clone(), end, ..Query::of_newest("") };
        let page = self.node.scan(newest.with_devices(Selection::each_of(devices.to_vec()), Vec::new())).await?;
        if self.is_strict && page.warnings.iter().any(Warning::may_end) {
            return Err(ApiError::Unavailable);
        }
        self.warnings.add(page.warnings);
        let mut all = Vec::new();
        for readings in page.blocks.into_iter().map(|block| block.readings) {
            let is_read = self.metrics.as_ref().is_none_or(|metrics| metrics.contains(&readings.metric));
            let Some((ms, point)) = readings.points.last().filter(|_| is_read) else { continue };
            let time = query::historian::time_of(*ms).min(end.saturating_sub(Span(1)));
            let value = point.get("value").unwrap_or(point);
            let event =
                json!({ "time_ns": time.0, "metrics": { &readings.metric: value }, "quality": point.get("quality") });
            all.push((readings.device_id, event));
        }
        Ok(events::batches(all.iter().map(|(device, event)| (device.as_str(), event)), |_| true))
    }

    /// Feeds the closed panes of a window in the order of their ends, from `ends.first` on. It stops at `ends.last`,
    /// or where `has_enough` says so.
    pub async fn feed_panes<E: PaneEvaluator>(
        &mut self,
        evaluator: &mut E,
        asked: PaneQuery,
        ends: Times,
        has_enough: impl Fn(&E, Timestamp, u64) -> bool,
    ) -> Result<(), ApiError> {
        let spec = self.node.known_window(&asked.window)?;
        let mut length = Span(spec.slice_length().0.saturating_mul(16));
        let mut limit = PANES_MAX;
        let mut rest = Some(ends);
        while let Some(left) = rest.filter(|left| !has_enough(evaluator, left.first, self.count)) {
            let page = Times::new(left.first, left.first.saturating_add(length).min(left.last));
            let start = (!spec.is_session()).then(|| spec.start_of(page.first));
            let listed =
                self.node.panes(&spec, PaneQuery { start, end: Some(page.last), limit, ..asked.clone() }).await?;
            let mut panes = listed.noting(&mut self.warnings);
            if panes.len() >= limit && panes.last().is_some_and(|oldest| oldest.end >= page.first) {
                (length, limit) =
                    if length >= spec.slice_length() { (Span(length.0 / 8), limit) } else { (length, limit * 4) };
                continue;
            }
            panes.retain(|pane| page.contains(pane.end) && !pane.open);
            panes.iter().rev().for_each(|pane| evaluator.pane(pane));
            self.count += panes.len() as u64;
            if panes.len() < limit / 8 {
                length = Span(length.0.saturating_mul(4));
            }
            rest = left.after(page.last);
        }
        Ok(())
    }

    async fn feed_from<E: Evaluator>(
        &mut self,
        mut evaluator: E,
        devices: &[String],
        mut page: Page,
        end: Timestamp,
    ) -> Result<E, ApiError> {
        loop {
            let next = page.next;
            self.count += page.blocks.iter().map(|block| block.readings.points.len() as u64).sum::<u64>();
            if !page.blocks.is_empty() {
                let fed = self.node.plane.env.unblock(move || {
                    feed_page(&mut evaluator, &page);
                    evaluator
                });
                evaluator =
                    fed.await.ok_or_else(|| ApiError::Failed("the stored events could not be evaluated".into()))?;
            }
            let Some(next) = next.filter(|next| !evaluator.has_enough(*next)) else { return Ok(evaluator) };
            page = self.page(devices, next..end).await?;
        }
    }

    async fn page(&mut self, devices: &[String], range: Range<Timestamp>) -> Result<Page, ApiError> {
        let start = range.start;
        let query = Query {
            scope: self.scope.clone(),
            view: self.view.clone(),
            only_metrics: self.metrics.clone(),
            page_bytes: Some(PAGE_BYTES),
            limit: usize::MAX,
            is_by_site: true,
            ..Query::of_events("", range).with_devices(Selection::each_of(devices.to_vec()), Vec::new())
        };
        let mut page = if self.is_local { self.local_page(query).await? } else { self.node.scan(query).await? };
        if page.next.is_some_and(|next| next <= start) {
            return Err(ApiError::Failed("a node has returned a page that ends before it begins".into()));
        }
        if self.is_strict && page.warnings.iter().any(Warning::may_end) {
            return Err(ApiError::Unavailable);
        }
        // A name with a star also selects other devices.
        if devices.iter().any(|name| name.contains('*')) {
            page.blocks.retain(|block| devices.contains(&block.readings.device_id));
        }
        self.warnings.add(std::mem::take(&mut page.warnings));
        Summarized::join(&mut self.summarized, std::mem::take(&mut page.summarized));
        Ok(page)
    }

    async fn local_page(&self, query: Query) -> Result<Page, ApiError> {
        let overlay = corrected::select(self.node.plane.site.rows.corrections().own(), "", &query).overlay;
        let query = Query { overlay, ..query };
        let read = move |own: &_| Ok(Page::of_sites(&query, vec![(String::new(), find(&[own], &query)?)]));
        let mut page = self.node.plane.read(read).await?;
        page.blocks.iter_mut().for_each(|block| self.node.unite_revised(&mut block.readings));
        Ok(page)
    }
}

fn feed_page(evaluator: &mut impl Evaluator, page: &Page) {
    let mut by_site: BTreeMap<&str, Vec<(&str, &Json)>> = BTreeMap::new();
    for block in &page.blocks {
        let device = block.readings.device_id.as_str();
        by_site.entry(&block.site).or_default().extend(block.readings.points.iter().map(|(_, event)| (device, event)));
    }
    for (site, mut all) in by_site {
        let compares_devices = evaluator.compares_devices();
        if compares_devices {
            all.sort_by_key(|(_, event)| events::time_of(event));
        }
        for of_device in all.chunk_by(|(one, _), (other, _)| one == other) {
            events::batches(of_device.iter().copied(), |_| true).iter().for_each(|batch| evaluator.events(site, batch));
        }
    }
}

/// One rule on events. Namesakes at different sites stay apart.
pub struct Trials {
    rule: RuleSpec,
    plant: Arc<Plant>,
    /// By site. For a rule on silence also by device, because each needs a clock of its own.
    pub all: BTreeMap<(String, String), Trial>,
    /// After this time it only follows the conditions that have begun.
    pub last: Timestamp,
    /// The number of further events that it takes.
    pub room: u64,
}

impl Trials {
    pub fn new(rule: &RuleSpec, plant: Arc<Plant>) -> Result<Trials, ApiError> {
        Trial::new(rule, &plant).map_err(invalid)?;
        Ok(Trials { rule: rule.clone(), plant, all: BTreeMap::new(), last: Timestamp::MAX, room: u64::MAX })
    }

    /// The metrics that the rule reads. `None` where any can matter.
    pub fn metrics(&self) -> Option<Vec<String>> {
        match &self.rule.when {
            _ if !self.rule.enrich.is_empty() => None,
            Condition::Threshold { metric, .. } | Condition::Rate { metric, .. } | Condition::Zscore { metric, .. } => {
                Some(vec![metric.clone()])
            }
            Condition::Expression { expr } => Some(Expr::compile(expr).ok()?.metrics().map(str::to_owned).collect()),
            Condition::Sequence { .. } => Some(self.rule.when.metrics()),
            Condition::Silence { .. } => Some(Vec::new()),
            _ => None,
        }
    }
}

impl Evaluator for Trials {
    fn events(&mut self, site: &str, batch: &Batch) {
        let is_on_silence = matches!(self.rule.when, Condition::Silence { .. });
        let device = batch.runs().first().filter(|_| is_on_silence).map_or("", |run| batch.device(run));
        let key = (site.to_owned(), device.to_owned());
        if !self.all.contains_key(&key) {
            self.all.extend(Trial::new(&self.rule, &self.plant).map(|trial| (key.clone(), trial)));
        }
        self.all.entry(key).and_modify(|trial| trial.events(batch));
        self.room = self.room.saturating_sub(batch.rows() as u64);
    }

    fn has_enough(&self, next: Timestamp) -> bool {
        self.room == 0 || next > self.last && !self.all.values().any(|trial| trial.holds_since(self.last))
    }

    fn compares_devices(&self) -> bool {
        matches!(&self.rule.when, Condition::Learned(spec) if spec.against == Against::Fleet)
    }
}

/// The metrics that a window reads. `None` where any can matter.
pub fn metrics_of(spec: &WindowSpec) -> Option<Vec<String>> {
    (!spec.metrics.is_empty() && spec.filter.is_none()).then(|| spec.metrics.clone())
}

pub fn invalid(problems: Vec<SpecProblem>) -> ApiError {
    ApiError::Invalid(Vec::from_iter(problems.into_iter().map(|problem| problem.to_string())).join("; "))
}
