//! Determines the place of rows: the current slice of their key, an older one, or the late stream.

use std::sync::Arc;

use super::{Held, Key, Route, Scratch, Slicer};
use crate::{
    batch::{Batch, Column, ColumnValues, Run},
    revision::{ALL_KEYS, Reason, Task, Times, Work},
    simd,
    time::Timestamp,
    value::{EXACT_MAX, Value},
    window::{
        GroupBy, LateEvent,
        grid::{Grid, Shape, event_time},
        plan::{Layouts, Mapping},
        slots::{Block, Slots},
    },
};

/// The place of a row.
enum Place {
    Current,
    /// Position in the key's held slices.
    Held(usize),
    Late,
}

impl Slicer {
    /// Adds a run to its key and returns its greatest event time. The fast path: all rows belong to the key's current
    /// slice.
    #[inline]
    pub(super) fn take_run(
        &mut self,
        route: &mut Route,
        key: u32,
        batch: &Batch,
        run: &Run,
        rows: Option<&[bool]>,
        received: Timestamp,
    ) -> i64 {
        let (high, end) = within(&self.grid, &self.keys[key as usize], batch, run);
        if let (Some(end), None, false) = (end, rows, route.empty) {
            if self.keys[key as usize].layout != route.layout {
                self.fit(route, key);
            }
            let state = &mut self.keys[key as usize];
            state.end = end;
            state.dirty = true;
            let block = Block { at: state.block, len: 0 };
            add_columns(&mut self.slots, &mut self.scratch, block, &route.mapping, batch, run.rows());
            if route.mapping.left_out > 0 {
                self.leave_out(route, key, batch, run.rows(), received);
            }
            return high;
        }
        self.take_rows(route, key, batch, run, rows, received)
    }

    /// The same for rows of any slice.
    fn take_rows(
        &mut self,
        route: &mut Route,
        key: u32,
        batch: &Batch,
        run: &Run,
        rows: Option<&[bool]>,
        received: Timestamp,
    ) -> i64 {
        let time = |row: usize| event_time(batch.times[row], received);
        let high = run.rows().map(time).max().unwrap_or(i64::MIN);
        if route.empty {
            return high;
        }
        if self.keys[key as usize].layout != route.layout {
            self.fit(route, key);
        }
        let takes_part = |row: usize| rows.is_none_or(|rows| rows[row]);
        let mut row = run.rows().start;
        while row < run.rows().end {
            if !takes_part(row) {
                row += 1;
                continue;
            }
            let place = self.place(key, time(row));
            let (start, end) = self.bounds(key, &place);
            let first = row;
            row += 1;
            // Sessions grow with each row; consecutive rows of a slice are added together.
            let same = |row: usize| row < run.rows().end && takes_part(row) && (start..end).contains(&time(row));
            while !matches!(self.grid.shape, Shape::Session { .. }) && same(row) {
                row += 1;
            }
            self.put(route, key, &place, batch, first..row, run, received);
        }
        high
    }

    fn put(
        &mut self,
        route: &mut Route,
        key: u32,
        place: &Place,
        batch: &Batch,
        rows: std::ops::Range<usize>,
        run: &Run,
        received: Timestamp,
    ) {
        let (block, layout) = match place {
            Place::Current => {
                let state = &mut self.keys[key as usize];
                state.dirty = true;
                (Block { at: state.block, len: 0 }, state.layout)
            }
            Place::Held(at) => {
                let held = self.held_of(key)[*at];
                (held.block, held.layout)
            }
            Place::Late => {
                for row in rows {
                    let event = self.late_event(route.plan, key, batch, row, run, received);
                    self.late.entry(key).or_default().push(event);
                }
                return;
            }
        };
        if route.mapping.left_out > 0 {
            self.leave_out(route, key, batch, rows.clone(), received);
        }
        let held_mapping;
        let mapping = if layout == route.layout {
            &route.mapping
        } else {
            held_mapping = self.mapping(route.plan, layout);
            &held_mapping
        };
        let exact_times = batch.times[rows.clone()].iter().all(|time| event_time(*time, received) == time.0);
        if exact_times {
            return add_columns(&mut self.slots, &mut self.scratch, block, mapping, batch, rows);
        }
        note_repeats(&mut self.slots, block, mapping, batch, rows.clone());
        for row in rows {
            let at = [Timestamp(event_time(batch.times[row], received))];
            for (column, slot) in mapping.pairs.iter() {
                match batch.columns[*column as usize].value(row) {
                    Some(Value::I64(n)) if n.unsigned_abs() > EXACT_MAX => self.slots.add_large(block, *slot, at[0], n),
                    value => {
                        if let Some(value) = value.and_then(|value| value.as_f64()) {
                            self.slots.add(block, *slot, &at, &[value]);
                        }
                    }
                }
            }
        }
    }

    /// Determines the place of a row, and creates its slice or session if necessary.
    fn place(&mut self, key: u32, time: i64) -> Place {
        match self.grid.shape {
            Shape::Aligned { .. } | Shape::Calendar(_) => self.place_in_slice(key, time),
            Shape::Session { gap } => self.place_in_session(key, time, time + gap),
        }
    }

    fn place_in_slice(&mut self, key: u32, time: i64) -> Place {
        let state = self.keys[key as usize];
        let (start, end) = self.grid.slice(time);
        let empty = state.start == state.end;
        if !empty && state.start == start {
            return Place::Current;
        }
        if self.grid.is_closed(end, state.watermark) {
            // A row that is not late may still miss the first of its sliding windows.
            self.miss(key, time);
            if self.grid.is_dropped(self.grid.last_end(start, end), state.watermark) {
                return Place::Late;
            }
            self.keys[key as usize].news = true;
            return self.hold(key, start, end);
        }
        if empty || start > state.start {
            self.hold_current(key);
            self.begin(key, start, end);
            return Place::Current;
        }
        self.hold(key, start, end)
    }

    /// `start..end` is the session of this event alone. It is merged with every session that it overlaps or touches.
    fn place_in_session(&mut self, key: u32, start: i64, end: i64) -> Place {
        self.forget_sessions(key);
        let state = self.keys[key as usize];
        // A session that was published and forgotten may reach this event.
        if start.saturating_sub(1) <= state.watermark {
            self.miss(key, start);
        }
        let empty = state.start == state.end;
        let joins_current = !empty && start <= state.end && end >= state.start;
        let older = self.sessions.get(&key).map_or(&[][..], Vec::as_slice);
        let touching = |from: i64, to: i64| move |s: &&(i64, i64)| s.0 <= to && s.1 >= from;
        let (mut from, mut to) = (start, end);
        if joins_current {
            (from, to) = (from.min(state.start), to.max(state.end));
        }
        for session in older.iter().filter(touching(start, end)) {
            (from, to) = (from.min(session.0), to.max(session.1));
        }
        if self.grid.is_dropped(to, state.watermark) {
            return Place::Late;
        }
        let joins_older = older.iter().any(|session| touching(start, end)(&session));
        let latest = empty || joins_current || start > state.end;
        if !latest || self.grid.is_closed(to, state.watermark) {
            self.remember_session(key, from, to);
            return self.hold_session(key, start, end);
        }
        if !joins_current {
            self.hold_current(key);
            self.begin(key, start, end);
        }
        if joins_older {
            // The window actor must not treat the older session as ended.
            self.sessions.entry(key).or_default().retain(|session| !(session.0 <= to && session.1 >= from));
            self.keys[key as usize].ship = true;
        }
        let state = &mut self.keys[key as usize];
        (state.start, state.end) = (from, to);
        Place::Current
    }

    /// Marks an event behind the watermark, unless `lateness` says which events count.
    #[cold]
    fn miss(&mut self, key: u32, time: i64) {
        if self.spec.lateness.is_none() {
            self.mark(Work::Events, key, Times::at(Timestamp(time)));
        }
    }

    /// Counts and marks the values of rows for which their key has no slot.
    #[cold]
    fn leave_out(&mut self, route: &Route, key: u32, batch: &Batch, rows: std::ops::Range<usize>, received: Timestamp) {
        self.left_out += u64::from(route.mapping.left_out) * rows.len() as u64;
        let times = batch.times[rows].iter().map(|time| Times::at(Timestamp(event_time(*time, received))));
        if let Some(times) = times.reduce(Times::covering) {
            self.mark(Work::Kept(Reason::TooManyMetrics), key, self.spec.ends_of(times));
        }
    }

    fn mark(&mut self, work: Work, key: u32, times: Times) {
        let key = if self.spec.by == GroupBy::Device { &self.names[key as usize] } else { ALL_KEYS };
        self.marks.add(Task::of_window(&self.spec.name, work), key, times);
    }

    /// Starts a new current slice; the key has none.
    fn begin(&mut self, key: u32, start: i64, end: i64) {
        let state = &mut self.keys[key as usize];
        (state.start, state.end) = (start, end);
        state.notify = state.notify.min(end - 1);
    }

    /// Moves the current slice, if there is one, to the held ones.
    pub(super) fn hold_current(&mut self, key: u32) {
        let state = self.keys[key as usize];
        if state.start == state.end {
            return;
        }
        if matches!(self.grid.shape, Shape::Session { .. }) {
            self.remember_session(key, state.start, state.end);
        }
        if state.dirty {
            let len = self.layouts.names(state.layout).len() as u32;
            self.layouts.share(state.layout);
            let fresh = self.slots.alloc(len);
            let Key { start, end, layout, .. } = state;
            let held = Held { start, end, block: Block { at: state.block, len }, layout };
            let all = self.held_of(key);
            all.insert(all.partition_point(|held| held.start <= start), held);
            self.keys[key as usize].block = fresh.at;
        }
        let state = &mut self.keys[key as usize];
        state.notify = state.notify.min(state.end - 1);
        (state.start, state.end, state.dirty) = (0, 0, false);
    }

    fn hold(&mut self, key: u32, start: i64, end: i64) -> Place {
        let layout = self.keys[key as usize].layout;
        let all = self.held_of(key);
        let after = all.partition_point(|held| held.start <= start);
        let of_slice = all[..after].iter().rev().take_while(|held| held.start == start);
        if let Some(back) = of_slice.enumerate().find_map(|(back, held)| (held.layout == layout).then_some(back)) {
            return Place::Held(after - 1 - back);
        }
        let block = self.slots.alloc(self.layouts.names(layout).len() as u32);
        self.layouts.share(layout);
        self.held_of(key).insert(after, Held { start, end, block, layout });
        let state = &mut self.keys[key as usize];
        state.notify = state.notify.min(end - 1);
        Place::Held(after)
    }

    pub(super) fn held_of(&mut self, key: u32) -> &mut Vec<Held> {
        let at = key as usize;
        if self.held.len() <= at {
            self.held.resize_with(at + 1, Vec::new);
        }
        &mut self.held[at]
    }

    /// Adds an event to a held part of a session if it is inside one, or starts another part. The window actor merges
    /// them.
    fn hold_session(&mut self, key: u32, start: i64, end: i64) -> Place {
        let layout = self.keys[key as usize].layout;
        self.keys[key as usize].news = true;
        let all = self.held_of(key);
        let after = all.partition_point(|held| held.start <= start);
        if let Some(held) = all[..after].last_mut()
            && held.end >= start
            && held.layout == layout
        {
            held.end = held.end.max(end);
            return Place::Held(after - 1);
        }
        self.hold(key, start, end)
    }

    /// Merges `start..end` with the earlier sessions that it touches.
    fn remember_session(&mut self, key: u32, start: i64, end: i64) {
        let sessions = self.sessions.entry(key).or_default();
        let (mut from, mut to) = (start, end);
        sessions.retain(|session| {
            let touches = session.0 <= to && session.1 >= from;
            if touches {
                (from, to) = (from.min(session.0), to.max(session.1));
            }
            !touches
        });
        let at = sessions.partition_point(|session| session.0 < from);
        sessions.insert(at, (from, to));
    }

    /// Forgets sessions that are dropped.
    pub(super) fn forget_sessions(&mut self, key: u32) {
        if let Some(sessions) = self.sessions.get_mut(&key) {
            let watermark = self.keys[key as usize].watermark;
            sessions.retain(|(_, end)| !self.grid.is_dropped(*end, watermark));
            if sessions.is_empty() {
                self.sessions.remove(&key);
            }
        }
    }

    /// The watermark at which the window actor must get the next delta of the key, if nothing else happens.
    pub(super) fn next_notify(&self, key: u32) -> i64 {
        let state = &self.keys[key as usize];
        let watermark = state.watermark;
        match self.grid.shape {
            // A window ends at the end of a slice.
            Shape::Aligned { .. } | Shape::Calendar(_) => {
                self.grid.slice(event_time(Timestamp(watermark.saturating_add(1)), Timestamp::default())).1 - 1
            }
            Shape::Session { .. } => {
                let current = (state.start < state.end).then_some((state.start, state.end));
                let sessions = self.sessions.get(&key).into_iter().flatten().copied().chain(current);
                sessions.map(|(_, end)| end - 1).filter(|end| *end > watermark).min().unwrap_or(i64::MAX)
            }
        }
    }

    fn bounds(&self, key: u32, place: &Place) -> (i64, i64) {
        match place {
            Place::Current => {
                let state = &self.keys[key as usize];
                (state.start, state.end)
            }
            Place::Held(at) => {
                self.held.get(key as usize).and_then(|all| all.get(*at)).map_or((0, 0), |held| (held.start, held.end))
            }
            Place::Late => (0, 0),
        }
    }

    /// Gives the key slots for all metrics of the route's plan, and sets the route's layout to that of the key.
    fn fit(&mut self, route: &mut Route, key: u32) {
        let mut layout = self.keys[key as usize].layout;
        if self.plans.mapping(route.plan, layout).is_none()
            && let Some(wider) = self.plans.widened(route.plan, self.layouts.names(layout))
        {
            self.widen(key, wider);
            layout = self.keys[key as usize].layout;
        }
        route.mapping = self.mapping(route.plan, layout);
        route.layout = layout;
    }

    fn mapping(&mut self, plan: usize, layout: u32) -> Mapping {
        match self.plans.mapping(plan, layout) {
            Some(mapping) => mapping.clone(),
            None => self.plans.map(plan, layout, self.layouts.names(layout)),
        }
    }

    /// Gives a key the layout `names`, which must contain all metrics that it has.
    pub(super) fn widen(&mut self, key: u32, names: Vec<Arc<str>>) {
        let state = self.keys[key as usize];
        let old = self.layouts.names(state.layout).clone();
        let from = Block { at: state.block, len: old.len() as u32 };
        let to = self.slots.alloc(names.len() as u32);
        let slot = |name: &Arc<str>| names.binary_search(name).map_or(0, |slot| slot as u32);
        self.slots.move_to(from, to, old.iter().map(slot));
        self.slots.free(from);
        let layout = self.layouts.enter(names);
        let state = &mut self.keys[key as usize];
        let left = state.layout;
        (state.block, state.layout) = (to.at, layout);
        if left != Layouts::EMPTY {
            self.leave(left);
        }
    }

    fn late_event(
        &self,
        plan: usize,
        key: u32,
        batch: &Batch,
        row: usize,
        run: &Run,
        received: Timestamp,
    ) -> LateEvent {
        let metric = |(name, column): &(Arc<str>, u32)| {
            let value = batch.columns[*column as usize].value(row)?.as_f64()?;
            Some((name.to_string(), value))
        };
        LateEvent {
            window: self.spec.name.clone(),
            key: self.names[key as usize].to_string(),
            device: batch.device(run).to_owned(),
            time: Timestamp(event_time(batch.times[row], received)),
            metrics: self.plans.columns(plan).iter().filter_map(metric).collect(),
        }
    }
}

/// The greatest time, and the end of the current slice, if all rows belong to it. For a session it is the new end.
#[inline]
fn within(grid: &Grid, state: &Key, batch: &Batch, run: &Run) -> (i64, Option<i64>) {
    match grid.shape {
        Shape::Aligned { .. } | Shape::Calendar(_) => {
            let (Timestamp(low), Timestamp(high)) = batch.times_of(run);
            (high, (state.start <= low && high < state.end).then_some(state.end))
        }
        Shape::Session { gap } => {
            let (mut high, mut end, mut inside) = (i64::MIN, state.end, state.start < state.end);
            for time in &batch.times[run.rows()] {
                high = high.max(time.0);
                inside &= time.0 >= state.start && time.0 <= end;
                end = end.max(time.0.saturating_add(gap));
            }
            (high, inside.then_some(end))
        }
    }
}

/// Adds the values of some rows, all of one slice, to its block.
#[inline]
fn add_columns(
    slots: &mut Slots,
    scratch: &mut Scratch,
    block: Block,
    mapping: &Mapping,
    batch: &Batch,
    rows: std::ops::Range<usize>,
) {
    simd::vectorized(
        #[inline(always)]
        || {
            let all_times = &batch.times[rows.clone()];
            for (column, slot) in mapping.pairs.iter() {
                let column = &batch.columns[*column as usize];
                let (times, values) = match (&column.values, &column.present) {
                    (ColumnValues::F64(values), None) => (all_times, &values[rows.clone()]),
                    _ => scratch.numbers(column, rows.clone(), all_times, |time, large| {
                        slots.add_large(block, *slot, time, large);
                    }),
                };
                slots.add(block, *slot, times, values);
            }
        },
    );
    if !batch.marks.is_empty() {
        note_repeats(slots, block, mapping, batch, rows);
    }
}

/// Notes which of the values that a block has got are repeats.
#[inline(never)]
fn note_repeats(slots: &mut Slots, block: Block, mapping: &Mapping, batch: &Batch, rows: std::ops::Range<usize>) {
    for row in rows.filter(|row| batch.marks_of(*row).is_repeat()) {
        for (column, slot) in mapping.pairs.iter() {
            let number = batch.columns[*column as usize].value(row).and_then(|value| value.as_f64());
            if let Some(number) = number.filter(|number| number.is_finite()) {
                slots.note_repeat(block, *slot, number);
            }
        }
    }
}

impl Scratch {
    /// The numbers in some rows of a column, and their times. Integers that are too large for an `f64` go to `large`.
    #[inline(never)]
    fn numbers<'a>(
        &'a mut self,
        column: &Column,
        rows: std::ops::Range<usize>,
        times: &'a [Timestamp],
        mut large: impl FnMut(Timestamp, i64),
    ) -> (&'a [Timestamp], &'a [f64]) {
        self.values.clear();
        if let (ColumnValues::I64(values), None) = (&column.values, &column.present)
            && values[rows.clone()].iter().all(|n| n.unsigned_abs() <= EXACT_MAX)
        {
            self.values.extend(values[rows].iter().map(|n| *n as f64));
            return (times, &self.values);
        }
        self.times.clear();
        for (row, time) in rows.zip(times) {
            let value = column.value(row);
            if let Some(Value::I64(n)) = value
                && n.unsigned_abs() > EXACT_MAX
            {
                large(*time, n);
            } else if let Some(value) = value.and_then(|value| value.as_f64()) {
                self.values.push(value);
                self.times.push(*time);
            }
        }
        (&self.times, &self.values)
    }
}
