//! A report as a mail: plain text, a page, and a table for spreadsheets.

use millpond_api::plant::{Figures, Report, Revised};
use millpond_client::{http::escape, mail::Mail};
use millpond_core::{
    plant::{Plant, ReportSpec},
    time::Timestamp,
};

use super::sums::REVISIONS_MAX;

const TITLES: [&str; 11] = [
    "OEE",
    "Availability",
    "Performance",
    "Quality",
    "Pieces",
    "Scrap",
    "Running",
    "Idle",
    "Fault",
    "Planned stop",
    "No data",
];
const REASONS_MAX: usize = 10;
const NONE: &str = "–";

/// What has happened since the last mail.
#[derive(Default)]
pub struct Since {
    /// The figures since the end of its period.
    pub rows: Vec<Figures>,
    pub revisions: Vec<Revised>,
}

/// Without addresses, identifier and time.
pub fn of(plant: &Plant, spec: &ReportSpec, report: &Report, since: &Since, site: &str, console: Option<&str>) -> Mail {
    let (whole, place) = (&report.whole, spec.place.as_deref());
    let subject = format!("{}: report of {}", place.map_or(site, |place| plant.label(place)), whole.label);
    let local = |ms| plant.clock.local(Timestamp::from_millis(ms)).strftime("%a %Y-%m-%d %H:%M").to_string();
    let mut letter = Letter::default();
    letter.part("h2", &subject);
    letter.part(
        "p",
        &format!(
            "From {} to {} ({}).",
            local(whole.start),
            local(whole.end),
            plant.time_zone.as_deref().unwrap_or("UTC")
        ),
    );
    for warning in report.warnings.iter().filter(|warning| warning.doubt.is_none()) {
        letter.part("p", &format!("Incomplete: {}", warning.message));
    }
    letter.table(
        &TITLES,
        whole.rows.iter().map(|row| (row.label.clone(), !row.is_machine, cells(row, spec.decimal_comma))),
    );
    for row in whole.rows.iter().filter(|row| row.is_machine) {
        if let Some(why) = &row.approximate {
            letter.part("p", &format!("≈ {}: {why}.", row.label));
        }
    }
    for of in &report.corrections {
        let device = plant.label(&of.device_id);
        letter.part("p", &format!("Corrected: {} of {device}, from {} ({}).", of.metric, local(of.start), of.action));
    }
    for row in since.rows.iter().filter(|row| row.is_machine) {
        if let Some(pieces) = row.pieces_outside {
            let pieces = count(Some(pieces), spec.decimal_comma);
            letter.part("p", &format!("Outside the shifts, since the last report: {pieces} pieces of {}.", row.label));
        }
    }
    if whole.revision > 0 {
        letter.part("p", &format!("This is revision {} of these figures.", whole.revision));
    }
    if !since.revisions.is_empty() {
        let more = if since.revisions.len() < REVISIONS_MAX { "" } else { " (the newest)" };
        letter.part("h3", &format!("Revised since the last report{more}"));
        let row = |of: &Revised| {
            let oee = [of.oee_before, of.oee].map(|oee| percent(oee, spec.decimal_comma));
            let pieces = [of.pieces_before, of.pieces].map(|pieces| count(pieces, spec.decimal_comma));
            let cells = oee.into_iter().chain(pieces).chain([of.reason.clone()]).collect();
            (format!("{}, {}", plant.label(&of.device_id), of.shift), false, cells)
        };
        letter.table(&["OEE before", "OEE", "Pieces before", "Pieces", "Because"], since.revisions.iter().map(row));
    }
    if !report.reasons.is_empty() {
        letter.part("h3", "Why machines stood still");
        let rows = report.reasons.iter().take(REASONS_MAX).map(|of| {
            let reason = format!("{}{}", of.reason, if of.is_given { "" } else { " (no reason given)" });
            (reason, false, vec![length(of.seconds), of.stops.to_string()])
        });
        letter.table(&["Time", "Stops"], rows);
    }
    if let Some(console) = console.map(|console| console.trim_end_matches('/')) {
        let place = escape(place.unwrap_or_default());
        letter.part("p", &format!("{console}/#/reports?from={}&to={}&place={place}", whole.start, whole.end));
    }
    let html = format!("<!doctype html><body style=\"font:14px/1.4 sans-serif\">{}</body>", letter.html);
    let layout = millpond_http::ReportLayout { has_comma: spec.decimal_comma, has_certainty: false };
    let table = millpond_http::report_as_csv(plant, report, layout);
    Mail { subject, text: letter.text, page: Some((html, format!("{}.csv", spec.name), table)), ..Mail::default() }
}

fn cells(Figures { totals: of, ratios, approximate, .. }: &Figures, has_comma: bool) -> Vec<String> {
    let parts = [ratios.oee, ratios.availability, ratios.performance, ratios.quality].map(|of| percent(of, has_comma));
    let counts = [of.pieces, of.scrap].map(|of| count(of, has_comma));
    let marked = |text: String| if approximate.is_some() && text != NONE { format!("≈ {text}") } else { text };
    let numbers = parts.into_iter().chain(counts).map(marked);
    numbers.chain([of.running_s, of.idle_s, of.fault_s, of.planned_stop_s, of.no_data_s].map(length)).collect()
}

fn percent(part: Option<f64>, has_comma: bool) -> String {
    number(part.map(|part| format!("{:.1} %", part * 100.0)), has_comma)
}

fn count(count: Option<f64>, has_comma: bool) -> String {
    number(count.map(|count| millpond_core::value::rounded(count, 3).to_string()), has_comma)
}

fn number(text: Option<String>, has_comma: bool) -> String {
    text.as_deref().unwrap_or(NONE).replace('.', if has_comma { "," } else { "." })
}

fn length(seconds: f64) -> String {
    match seconds.round() as u64 {
        0 => "0".to_owned(),
        seconds @ ..60 => format!("{seconds} s"),
        seconds @ ..3600 => format!("{} min", seconds / 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

#[derive(Default)]
struct Letter {
    text: String,
    html: String,
}

impl Letter {
    fn element(&mut self, tag: &str, style: &str, text: &str) {
        let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        self.html += &format!("<{tag} style=\"{style}\">{text}</{tag}>\n");
    }

    fn part(&mut self, tag: &str, text: &str) {
        self.text += &format!("{text}\n\n");
        self.element(tag, "", text);
    }

    /// Each row has a name, whether it is a sum, and its cells.
    fn table(&mut self, titles: &[&str], rows: impl Iterator<Item = (String, bool, Vec<String>)>) {
        const CELL: &str = "padding:6px 10px;border-bottom:1px solid #ccc";
        let number = format!("{CELL};text-align:right;white-space:nowrap");
        self.html += "<table style=\"border-collapse:collapse\"><tr>";
        [""].iter().chain(titles).for_each(|title| self.element("td", &number, title));
        for (name, is_sum, cells) in rows {
            self.html += if is_sum { "</tr><tr style=\"font-weight:bold\">" } else { "</tr><tr>" };
            self.element("td", CELL, &name);
            cells.iter().for_each(|cell| self.element("td", &number, cell));
            let named = Vec::from_iter(titles.iter().zip(&cells).map(|(title, cell)| format!("{title} {cell}")));
            self.text += &format!("{name}\n  {}\n\n", named.join("; "));
        }
        self.html += "</tr></table>";
    }
}
