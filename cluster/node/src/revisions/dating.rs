//! Notes from when on streams and windows have their definitions, and marks the past that `since` asks for.

use std::sync::Arc;

use millpond_actors::{DataPlaneHandle, settings::Settings, site::revisions};
use millpond_core::{
    revision::{ALL_KEYS, Book, Defined, Marks, Row, Target, Task, Times, Work},
    stream::{LookupChanges, Stream},
    time::{Span, Timestamp},
};
use millpond_query::ApiError;

/// A definition can have applied for this long before it gets its date.
const UNDATED_MAX: Span = Span::from_secs(5);

/// A row has what a stream reads of so many descriptions.
const LOOKUPS_PER_ROW: usize = 100;

/// The first node of a site dates all changes. The others date only definitions that have no date at all, because their
/// files may differ.
pub(super) async fn date_definitions(
    plane: &DataPlaneHandle,
    is_first: bool,
    dated: &mut Option<(Arc<Settings>, bool)>,
) -> Result<(), ApiError> {
    let settings = plane.settings.now();
    if dated.as_ref().is_some_and(|(known, was_first)| Arc::ptr_eq(known, &settings) && *was_first == is_first) {
        return Ok(());
    }
    let mut marks = Marks::default();
    let now = plane.env.wall();
    let rows = plane.site.revisions(|book| changes(book, &settings, is_first, now, &mut marks));
    let mut puts = plane.site.puts_of_marks(marks);
    puts.extend(rows.iter().filter_map(revisions::put_of));
    plane.write_rows(puts).await?;
    *dated = Some((settings, is_first));
    Ok(())
}

fn changes(book: &Book, settings: &Settings, is_first: bool, now: Timestamp, marks: &mut Marks) -> Vec<Row> {
    let plant = settings.plant.now();
    let may_date = |target: &Target| is_first || book.defined(target).is_none();
    let mut rows = Vec::new();
    for stream in plant.streams.all() {
        let target = Target::Stream(stream.name.clone());
        if !may_date(&target) {
            continue;
        }
        if let Some(defined) = next(book, target, stream.definition, stream.spec.since.map(|since| since.0), now) {
            if let Some(past) = defined.past.filter(|past| *past < now) {
                marks.add(Task::of_stream(&stream.name, Work::Past), ALL_KEYS, Times::new(past, now));
            }
            rows.push(Row::Defined(Defined { lineage: Some(stream.lineage()), ..defined }));
        }
        rows.extend(lookups(book, stream, &plant, now));
    }
    for spec in &settings.windows {
        let target = Target::Window(spec.name.clone());
        let Some(past) = spec.since.map(|since| since.0).filter(|past| *past < now && may_date(&target)) else {
            continue;
        };
        if let Some(defined) = next(book, target, spec.fingerprint(), Some(past), now) {
            marks.add(Task::of_window(&spec.name, Work::Panes), ALL_KEYS, spec.ends_of(Times::new(past, now)));
            rows.push(Row::Defined(defined));
        }
    }
    rows
}

/// The row for a definition, unless the last one is that.
fn next(book: &Book, target: Target, definition: u32, past: Option<Timestamp>, now: Timestamp) -> Option<Defined> {
    let last = book.defined(&target);
    let same = last.filter(|last| last.definition == definition);
    if same.is_some_and(|same| same.past == past) {
        return None;
    }
    let valid_from = same.map_or(now.saturating_sub(UNDATED_MAX), |same| same.valid_from);
    Some(Defined {
        at: last.map_or(now, |last| now.max(last.at.saturating_add(Span(1)))),
        valid_from: past.map_or(valid_from, |past| past.min(valid_from)),
        target,
        definition,
        past,
        lineage: None,
    })
}

fn lookups(book: &Book, stream: &Stream, plant: &millpond_core::plant::Plant, now: Timestamp) -> Vec<Row> {
    if !stream.looks_up() {
        return Vec::new();
    }
    let known = book.looked_up(stream);
    let since = known.keys().next_back().map_or(now, |last| now.max(last.saturating_add(Span(1))));
    let changes = Vec::from_iter(stream.lookup_changes(plant, known.values()));
    let row = |some: &[_]| Row::LookedUp {
        stream: stream.name.clone(),
        definition: stream.definition,
        since,
        changes: LookupChanges::from_iter(some.to_vec()),
    };
    changes.chunks(LOOKUPS_PER_ROW).map(row).collect()
}
