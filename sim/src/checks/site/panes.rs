//! The site's pane of a window equals the model's result for all readings stored in the site, whichever node stored
//! them or published the partial pane of a failed node. The site's pane is the merge of each node's newest partial
//! pane, as a node computes it from its journal and replicas.
//!
//! All nodes but one exclude a reading that is stored twice (see [`super::twice`]). A pane may stay open forever if the
//! device moved to another node, but it must be correct once the device has passed its end. A partial pane may include
//! events that were lost with their disk ([`Doubts`]).

use std::collections::BTreeMap;

use millpond_actors::panes::site_windows;
use millpond_core::{
    time::{Span, Timestamp},
    window::{GroupBy, Pane, WindowSpec},
};

use super::{Doubts, Member, Site};
use crate::checks::{
    model,
    panes::{Names, PaneAggregates, told},
    panes_agree::differs,
    plan::{Plan, Seen, Types},
    tally::{Findings, Tally, stamp, true_time},
};

/// A window is compared once its device is this far past its close, or it is closed and the run was quiet this long.
const MARGIN: Span = Span::from_secs(60);

/// Key, start, end.
pub type Name = (String, i64, i64);

#[derive(Default)]
struct Modelled {
    windows: BTreeMap<(u32, i64), model::Window>,
    /// Greatest timestamps by (key, device).
    highs: BTreeMap<(u32, u32), i64>,
}

/// The panes of a window, as a node computes them from its journal and replicas.
pub fn told_by(member: &Member<'_>, spec: &WindowSpec) -> BTreeMap<Name, Pane> {
    let mut panes = with_totals(member, spec);
    panes.retain(|_, pane| !pane.merged);
    panes
}

/// The same with the totals that a cloud has merged from its sites.
pub fn with_totals(member: &Member<'_>, spec: &WindowSpec) -> BTreeMap<Name, Pane> {
    let own = [(&member.reader, member.node.journal_id)];
    let copies = member.copies.iter().map(|(journal_id, copy)| (&copy.reader, *journal_id));
    let journals: Vec<_> = own.into_iter().chain(copies).collect();
    // Read errors are reported elsewhere.
    let panes = site_windows::of_site(spec, &journals).unwrap_or_default();
    panes.into_iter().map(|pane| ((pane.key.clone(), pane.start.0, pane.end.0), pane)).collect()
}

/// A node that stops publishes the panes that have not ended. By then the others may have stopped too.
pub fn is_of_the_stop(site: &Site<'_>, pane: &Pane) -> bool {
    pane.open && pane.end > true_time(site.evidence.stopped())
}

pub fn describe(spec: &WindowSpec, (key, start, end): &Name) -> String {
    format!("{} of {key} from {} to {}", spec.name, stamp(Timestamp(*start)), stamp(Timestamp(*end)))
}

/// Returns how many panes were compared.
pub fn check(site: &Site<'_>, said: &mut Findings) -> u64 {
    let Some(first) = site.members.first() else { return 0 };
    let (mut different, mut missing, mut unexplained) = (Tally::default(), Tally::default(), Tally::default());
    let mut compared = 0;
    let types = Types::of(&first.node.config);
    let doubts = Doubts::of(site);
    let deleted_until = site.deleted_until();
    for spec in &first.node.config.windows {
        let plan = Plan::of(spec, &types);
        // Windows by node are compared with that node's journal. The oracle compares sessions.
        if spec.by == GroupBy::Node || plan.rules.aligned.is_none() || !plan.is_modelled() {
            continue;
        }
        let mut names = Names::default();
        let mut modelled = match model(site, &plan, &types, spec, &mut names) {
            Ok(modelled) => modelled,
            Err(error) => {
                said.say(format!("the site's events cannot be read: {error}"));
                continue;
            }
        };
        let mut told = told_by(first, spec);
        // A pane outlasts its events.
        told.retain(|(_, start, _), _| *start > deleted_until.0);
        modelled.windows.retain(|(_, start), _| *start > deleted_until.0);
        // The model has the readings as they were sent. The oracle compares the panes with corrections.
        if has_corrections(site) {
            for ((key, start, _), _) in told.extract_if(.., |_, pane| pane.is_whole()) {
                modelled.windows.remove(&(names.enter(&key), start));
            }
        }
        // By then each node has published the last panes of its idle devices.
        let is_over = site.evidence.scenario.settle.0 >= spec.idle_after.0.saturating_add(MARGIN.0);
        for ((key, start), window) in &modelled.windows {
            let highs = modelled.highs.range((*key, 0)..=(*key, u32::MAX)).map(|(_, high)| *high);
            let high = if spec.by == GroupBy::Device { highs.max() } else { highs.min() };
            let past = plan.rules.is_closed(window.end, high.unwrap_or(i64::MIN).saturating_sub(MARGIN.0));
            let name: Name = (names.name(*key).to_owned(), *start, window.end);
            let is_closed = is_over && told.get(&name).is_some_and(|pane| !pane.open);
            if !(past || is_closed) {
                continue;
            }
            let Some(pane) = told.get(&name).filter(|pane| !pane.metrics.is_empty()) else {
                if window.metrics.iter().any(|(_, acc)| acc.count + acc.skipped > window.less) {
                    missing.add_unless(doubts.about_readings(&first.node.name, spec, &name), || describe(spec, &name));
                }
                continue;
            };
            compared += 1;
            let metrics: Vec<PaneAggregates> =
                pane.metrics.iter().map(|metric| self::told(names.enter(&metric.name), metric)).collect();
            if let Some((metric, what)) = differs(window, &metrics, false) {
                let open = if pane.open { ", open" } else { "" };
                different.add_unless(doubts.about_readings(&first.node.name, spec, &name), || {
                    format!(
                        "{}, revision {}{open}: of {}, {what}",
                        describe(spec, &name),
                        pane.revision,
                        names.name(metric)
                    )
                });
            }
        }
        for (name, _) in told.iter().filter(|(_, pane)| !pane.metrics.is_empty()) {
            let key = names.enter(&name.0);
            let is_explained = modelled.windows.get(&(key, name.1)).is_some_and(|window| window.end == name.2);
            if !is_explained {
                unexplained.add_unless(doubts.about_readings(&first.node.name, spec, name), || describe(spec, name));
            }
        }
    }
    said.compared(compared);
    said.tell(&different, "panes of the site differ from the events that are stored in it");
    said.tell(&missing, "windows of the site have no pane though their time is past");
    said.tell(&unexplained, "panes of the site have no stored events");
    compared
}

fn has_corrections(site: &Site<'_>) -> bool {
    let is_correction = |path: &str| path.contains("/corrections") || path.ends_with("/rename");
    let mut requests = site.evidence.scenario.requests.iter();
    !site.evidence.witness.corrections.is_empty() || requests.any(|request| is_correction(&request.send))
}

fn model(
    site: &Site<'_>,
    plan: &Plan,
    types: &Types,
    spec: &WindowSpec,
    names: &mut Names,
) -> Result<Modelled, String> {
    let mut modelled = Modelled::default();
    site.each_batch(|journal_id, record, batch| {
        let left_out = site.books().find(|(of, _)| *of == journal_id).map(|(_, book)| &book.left_out);
        let devices = types.devices(batch, &site.evidence.witness);
        plan.read((batch, &devices), types, names, |Seen { key, device, seq, time, values }| {
            let high = modelled.highs.entry((key, device)).or_insert(i64::MIN);
            *high = (*high).max(time);
            let seq = site.evidence.witness.number(device, seq, Timestamp(time));
            let is_out = |seq| left_out.is_some_and(|all| all.contains(&(record, (device, seq))));
            let counts = values.is_some() && !seq.is_some_and(is_out);
            for (start, end) in plan.rules.windows(time).filter(|_| counts) {
                window(&mut modelled, key, start, end).add(time, values.unwrap_or_default());
            }
        });
    })?;
    // A late event is missing from the windows that its node had closed by then. The record does not list them.
    for late in site.books().flat_map(|(_, book)| &book.late).filter(|late| late.window == spec.name) {
        let key = names.enter(&late.key);
        for (start, end) in plan.rules.windows(late.time.0) {
            window(&mut modelled, key, start, end).less += 1;
        }
    }
    Ok(modelled)
}

fn window(modelled: &mut Modelled, key: u32, start: i64, end: i64) -> &mut model::Window {
    modelled.windows.entry((key, start)).or_insert_with(|| model::Window { end, ..model::Window::default() })
}
