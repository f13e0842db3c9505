//! A report as CSV: a row for each period and each line or machine.

use std::collections::BTreeSet;

use millpond_api::plant::{Figures, Report};
use millpond_core::{plant::Plant, time::Timestamp, value::rounded};

use crate::put_csv_text;

const TITLES: &str = "period start end name label kind running_s idle_s planned_stop_s fault_s break_s no_data_s pieces scrap \
    availability performance quality oee";

/// A report with a meter has these columns last.
const OF_ENERGY: &str = "energy_total_kwh energy_kwh energy_idle_kwh energy_outside_kwh kwh_per_piece energy_doubts";

#[derive(Clone, Copy, Debug)]
pub struct ReportLayout {
    /// With a decimal comma, semicolons separate the columns.
    pub has_comma: bool,
    /// The columns `setup_s`, `short_stop_s`, `revision`, `known` and `doubts` come last. Without them, a report that has a
    /// doubt still gets the column `doubts`.
    pub has_certainty: bool,
}

/// A row without its states has about this size.
const ROW_BYTES: usize = 400;

fn states_of(report: &Report) -> BTreeSet<&String> {
    report.whole.rows.iter().flat_map(|row| row.totals.states.keys()).collect()
}

/// The memory for the table while it grows. Each row has a cell for each state.
pub(super) fn bytes_of(report: &Report) -> usize {
    let rows: usize = report.periods.iter().chain(&report.outside).map(|period| period.rows.len()).sum();
    3 * rows.saturating_mul(ROW_BYTES + states_of(report).len())
}

/// Times are those of the plant's clocks.
pub fn report_as_csv(
    plant: &Plant,
    report: &Report,
    ReportLayout { has_comma, has_certainty }: ReportLayout,
) -> String {
    let (separator, mark) = if has_comma { (";", ",") } else { (",", ".") };
    let text = |text: &str| {
        let mut cell = String::new();
        put_csv_text(&mut cell, text);
        cell
    };
    let local = |ms| plant.clock.local(Timestamp::from_millis(ms)).strftime("%Y-%m-%d %H:%M:%S").to_string();
    let states = states_of(report);
    let titles = TITLES.split(' ').map(text).chain(states.iter().map(|state| text(&format!("seconds in {state}"))));
    let mut titles = Vec::from_iter(titles);
    if has_certainty {
        titles.extend(["setup_s", "short_stop_s", "revision", "known", "doubts"].map(text));
    }
    let has_energy = report.whole.rows.iter().any(|row| row.energy.has_meter());
    if has_energy {
        titles.extend(OF_ENERGY.split(' ').map(text));
    }
    let mut all_rows = report.periods.iter().chain(&report.outside).flat_map(|period| &period.rows);
    let has_doubts = !has_certainty && all_rows.any(|row| !row.totals.doubts.is_empty());
    if has_doubts {
        titles.push(text("doubts"));
    }
    let mut table = titles.join(separator) + "\r\n";
    let number = |number: Option<f64>| number.map(|x| rounded(x, 6).to_string().replace('.', mark)).unwrap_or_default();
    let periods = report.periods.iter().map(|period| (period, false));
    for (period, is_outside) in periods.chain(report.outside.iter().map(|period| (period, true))) {
        for Figures { name, label, is_machine, totals: of, ratios, energy, .. } in &period.rows {
            let kind = match (is_outside, is_machine) {
                (false, true) => "machine",
                (false, false) => "sum",
                (true, true) => "machine outside shifts",
                (true, false) => "sum outside shifts",
            };
            let texts = [&period.label, &local(period.start), &local(period.end), name, label, kind].map(text);
            let times = [of.running_s, of.idle_s, of.planned_stop_s, of.fault_s, of.break_s, of.no_data_s].map(Some);
            let others = [of.pieces, of.scrap, ratios.availability, ratios.performance, ratios.quality, ratios.oee];
            let numbers =
                times.into_iter().chain(others).chain(states.iter().map(|state| of.states.get(*state).copied()));
            let mut cells = Vec::from_iter(texts.into_iter().chain(numbers.map(number)));
            if has_certainty {
                cells.extend([of.setup_s, of.short_stop_s, period.revision as f64].map(Some).map(number));
                cells.extend([number(ratios.known), of.doubts.names()]);
            }
            if has_energy {
                let parts = [energy.energy_kwh, energy.energy_idle_kwh, energy.energy_outside_kwh];
                cells.push(number(energy.energy_total_kwh));
                cells.extend(parts.map(number));
                cells.push(number(energy.kwh_per_piece));
                let doubts = [&energy.energy_approximate, &energy.energy_idle_approximate];
                cells.push(text(&Vec::from_iter(doubts.into_iter().filter_map(Option::as_deref)).join("; ")));
            }
            if has_doubts {
                cells.push(of.doubts.names());
            }
            table += &(cells.join(separator) + "\r\n");
        }
    }
    if table.is_ascii() { table } else { format!("\u{feff}{table}") }
}
