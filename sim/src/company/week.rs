//! What a machine does in each minute of its week. All its weeks are alike.

use millpond_core::plant::clock::{Clock, Date};

use super::{DAY, HOUR, Second, second_of};
use crate::fleet::noise::Noise;

const WEEK: Second = 7 * DAY;
/// The counters were 0 on this Monday, the first of 2018.
const FIRST_MONDAY: Date = Date(17_532);
/// Work begins and ends an hour within the week's shifts, so that summer time moves none of it outside.
const BEGINS: Second = 7 * HOUR;
const WORKING_MINUTES: i64 = (5 * DAY - 2 * HOUR) / 60;
const ORDER_MINUTES: i64 = 336;
const SETUP_MINUTES: i64 = 12;
/// The pieces of a minute, for the two products of a line. Their ideal cycles allow 24 and 20.
const PACES: [i64; 2] = [23, 19];

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum State {
    Running,
    Waiting,
    Setup,
    Jam,
    Off,
}

#[derive(Clone, Debug)]
pub(super) struct Week {
    first: Second,
    /// The last one begins with the next week.
    stays: Vec<Moment>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    /// Since the beginning of the week.
    at: Second,
    pub state: State,
    /// Orders alternate between the two products.
    pub order: i64,
    pub pieces: i64,
    pub running_s: i64,
}

impl Moment {
    pub fn product(self) -> usize {
        self.order.rem_euclid(2) as usize
    }

    fn continued_until(self, at: Second) -> Moment {
        let running_s = if self.state == State::Running { at - self.at } else { 0 };
        let pieces = self.pieces + PACES[self.product()] * running_s / 60;
        Moment { at, pieces, running_s: self.running_s + running_s, ..self }
    }
}

impl Week {
    /// The machines of a line change their tools together, so `of_line` is the same for them.
    pub fn new(clock: &Clock, works_on_weekends: bool, mut of_line: Noise, mut noise: Noise) -> Week {
        let offset = (of_line.next() % ORDER_MINUTES as u64) as i64;
        let mut stays = Vec::new();
        let mut stay = Moment { at: 0, state: State::Off, order: 0, pieces: 0, running_s: 0 };
        let mut stop = State::Jam;
        let mut stop_end = 0;
        for minute in 0..=WEEK / 60 {
            if minute > stop_end && noise.happens(1.0 / 41.0) {
                stop = if noise.happens(0.4) { State::Jam } else { State::Waiting };
                stop_end = minute + 2 + (noise.next() % 7) as i64;
            }
            let order = (minute + offset) / ORDER_MINUTES;
            let state = match (minute + offset) % ORDER_MINUTES {
                _ if minute >= WORKING_MINUTES && !works_on_weekends => State::Off,
                ..SETUP_MINUTES => State::Setup,
                _ if minute < stop_end => stop,
                _ => State::Running,
            };
            if state != stay.state || minute == WEEK / 60 {
                stay = Moment { state, order, ..stay.continued_until(60 * minute) };
                stays.push(stay);
            }
        }
        Week { first: second_of(clock.time(FIRST_MONDAY, BEGINS)), stays }
    }

    pub fn at(&self, second: Second) -> Moment {
        let weeks = (second - self.first).div_euclid(WEEK);
        let at = (second - self.first).rem_euclid(WEEK);
        let whole = self.stays[self.stays.len() - 1];
        let mut moment = self.stays[self.stays.partition_point(|stay| stay.at <= at) - 1].continued_until(at);
        moment.order += weeks * whole.order;
        moment.pieces += weeks * whole.pieces;
        moment.running_s += weeks * whole.running_s;
        moment
    }
}
