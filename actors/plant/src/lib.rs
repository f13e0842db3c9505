//! From the readings of a machine to its shifts, stops, orders and OEE. Everything here is a plain value: readings and time
//! are arguments.
//!
//! The [model](millpond_core::plant) says what a plant consists of, and [`history`] gives it dates. [`figures`] computes a
//! shift, [`day`] and [`week`] are its stored forms, and the [`ledger`] shares them. `millpond-floor` fetches the readings.

pub mod calendar;
pub mod course;
pub mod day;
pub mod energy;
pub mod erasing;
pub mod figures;
pub mod history;
pub mod ledger;
pub mod orders;
pub mod plausible;
pub mod schedule;
mod spans;
pub mod stops;
pub mod strokes;
pub mod subjects;
#[cfg(test)]
mod tests;
pub mod totals;
pub mod week;
pub mod worked;
