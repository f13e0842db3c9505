//! A report as a mail: plain text, a page, and a table for spreadsheets.

use millpond_actors::settings::Receiver;
use millpond_api::plant::{Figures, Report, Revised};
use millpond_client::{http::escape, mail::Mail};
use millpond_core::{
    language::Language,
    plant::{Plant, ReportSpec},
    time::Timestamp,
};
use millpond_plant::energy::EnergyFigures;

use super::sums::REVISIONS_MAX;

const TITLES: [[&str; 3]; 11] = [
    ["OEE", "OEE", "OEE"],
    ["Availability", "Verfügbarkeit", "Disponibilidad"],
    ["Performance", "Leistung", "Rendimiento"],
    ["Quality", "Qualität", "Calidad"],
    ["Pieces", "Stück", "Piezas"],
    ["Scrap", "Ausschuss", "Desecho"],
    ["Running", "Läuft", "En marcha"],
    ["Idle", "Leerlauf", "En espera"],
    ["Fault", "Störung", "Falla"],
    ["Planned stop", "Geplanter Stillstand", "Paro planificado"],
    ["No data", "Keine Daten", "Sin datos"],
];
const OF_REVISIONS: [[&str; 3]; 5] = [
    ["OEE before", "OEE vorher", "OEE anterior"],
    ["OEE", "OEE", "OEE"],
    ["Pieces before", "Stück vorher", "Piezas anteriores"],
    ["Pieces", "Stück", "Piezas"],
    ["Because", "Grund", "Motivo"],
];
const OF_ENERGY: [[&str; 3]; 4] = [
    ["kWh", "kWh", "kWh"],
    ["While standing", "Im Stillstand", "En paro"],
    ["Outside the shifts", "Außerhalb der Schichten", "Fuera de los turnos"],
    ["kWh per piece", "kWh je Stück", "kWh por pieza"],
];
const OF_REASONS: [[&str; 3]; 2] = [["Time", "Zeit", "Tiempo"], ["Stops", "Stillstände", "Paros"]];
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
pub fn of(plant: &Plant, spec: &ReportSpec, report: &Report, since: &Since, site: &str, receiver: &Receiver) -> Mail {
    let language = receiver.language();
    let whole = &report.whole;
    let place = spec.place.as_deref();
    let title = language.pick(["report of", "Bericht für", "informe de"]);
    let subject = format!("{}: {title} {}", place.map_or(site, |place| plant.label(place)), whole.label);
    let mut letter = Letter { language, ..Letter::default() };
    letter.part("h2", &subject);
    put_figures(&mut letter, plant, spec, report);
    put_energy(&mut letter, spec, report, since);
    put_changes(&mut letter, plant, spec, whole.revision, since);
    put_reasons(&mut letter, report);
    if let Some(console) = receiver.console.as_deref().map(|console| console.trim_end_matches('/')) {
        let place = escape(place.unwrap_or_default());
        letter.part("p", &format!("{console}/#/reports?from={}&to={}&place={place}", whole.start, whole.end));
    }
    let html = format!("<!doctype html><body style=\"font:14px/1.4 sans-serif\">{}</body>", letter.html);
    let layout = millpond_http::ReportLayout { has_comma: spec.decimal_comma, has_certainty: false };
    let table = millpond_http::report_as_csv(plant, report, layout);
    Mail { subject, text: letter.text, page: Some((html, format!("{}.csv", spec.name), table)), ..Mail::default() }
}

fn put_figures(letter: &mut Letter, plant: &Plant, spec: &ReportSpec, report: &Report) {
    let language = letter.language;
    let whole = &report.whole;
    let form = language.pick(["%a %Y-%m-%d %H:%M", "%d.%m.%Y %H:%M", "%d/%m/%Y %H:%M"]);
    let local = |ms| plant.clock.local(Timestamp::from_millis(ms)).strftime(form).to_string();
    let [start, end] = [whole.start, whole.end].map(local);
    let zone = plant.time_zone.as_deref().unwrap_or("UTC");
    letter.say([
        format!("From {start} to {end} ({zone})."),
        format!("Von {start} bis {end} ({zone})."),
        format!("Del {start} al {end} ({zone})."),
    ]);
    for warning in report.warnings.iter().filter(|warning| warning.doubt.is_none()) {
        letter.say(["Incomplete", "Unvollständig", "Incompleto"].map(|word| format!("{word}: {}", warning.message)));
    }
    let rows = whole.rows.iter().map(|row| (row.label.clone(), !row.is_machine, cells(row, spec.decimal_comma)));
    letter.table(&TITLES, rows);
    for row in whole.rows.iter().filter(|row| row.is_machine) {
        if let Some(why) = &row.approximate {
            letter.part("p", &format!("≈ {}: {why}.", row.label));
        }
    }
    for correction in &report.corrections {
        let metric = &correction.metric;
        let action = &correction.action;
        let device = plant.label(&correction.device_id);
        let start = local(correction.start);
        letter.say([
            format!("Corrected: {metric} of {device}, from {start} ({action})."),
            format!("Korrigiert: {metric} von {device}, ab {start} ({action})."),
            format!("Corregido: {metric} de {device}, desde el {start} ({action})."),
        ]);
    }
}

fn put_energy(letter: &mut Letter, spec: &ReportSpec, report: &Report, since: &Since) {
    let rows = Vec::from_iter(report.whole.rows.iter().filter(|row| row.energy.has_meter()));
    let Some(all) = rows.first() else { return };
    letter.part("h3", letter.language.pick(["Energy", "Energie", "Energía"]));
    let cells = |row: &&Figures| (row.label.clone(), !row.is_machine, energy_cells(&row.energy, spec.decimal_comma));
    letter.table(&OF_ENERGY, rows.iter().map(cells));
    for row in rows.iter().filter(|row| row.is_machine) {
        for why in row.energy.energy_approximate.iter().chain(&row.energy.energy_idle_approximate) {
            letter.part("p", &format!("≈ {}: {why}.", row.label));
        }
    }
    if let Some(machines) = all.energy.without_meter {
        let words = ["Machines without a meter", "Maschinen ohne Zähler", "Máquinas sin medidor"];
        letter.say(words.map(|words| format!("{words}: {machines}.")));
    }
    if let Some(energy) = since.rows.first().map(|row| &row.energy).filter(|of| of.energy_outside_kwh.is_some()) {
        let kwh = &energy_cells(energy, spec.decimal_comma)[2];
        letter.say([
            format!("Outside the shifts, since the last report: {kwh} kWh."),
            format!("Außerhalb der Schichten, seit dem letzten Bericht: {kwh} kWh."),
            format!("Fuera de los turnos, desde el último informe: {kwh} kWh."),
        ]);
    }
}

fn energy_cells(energy: &EnergyFigures, has_comma: bool) -> Vec<String> {
    let cell = |kwh: Option<f64>, digits: usize, is_estimated: bool| {
        let mark = if is_estimated || energy.energy_approximate.is_some() { "≈ " } else { "" };
        number(kwh.map(|kwh| format!("{mark}{kwh:.digits$}")), has_comma)
    };
    vec![
        cell(energy.energy_total_kwh, 1, false),
        cell(energy.energy_idle_kwh, 1, energy.energy_idle_approximate.is_some()),
        cell(energy.energy_outside_kwh, 1, false),
        cell(energy.kwh_per_piece, 4, false),
    ]
}

fn put_changes(letter: &mut Letter, plant: &Plant, spec: &ReportSpec, revision: u64, since: &Since) {
    for row in since.rows.iter().filter(|row| row.is_machine && row.pieces_outside.is_some()) {
        let pieces = count(row.pieces_outside, spec.decimal_comma);
        let machine = &row.label;
        letter.say([
            format!("Outside the shifts, since the last report: {pieces} pieces of {machine}."),
            format!("Außerhalb der Schichten, seit dem letzten Bericht: {pieces} Stück von {machine}."),
            format!("Fuera de los turnos, desde el último informe: {pieces} piezas de {machine}."),
        ]);
    }
    if revision > 0 {
        letter.say([
            format!("This is revision {revision} of these figures."),
            format!("Dies ist Revision {revision} dieser Zahlen."),
            format!("Esta es la revisión {revision} de estas cifras."),
        ]);
    }
    if since.revisions.is_empty() {
        return;
    }
    let title =
        ["Revised since the last report", "Geändert seit dem letzten Bericht", "Revisado desde el último informe"];
    let mut title = letter.language.pick(title).to_owned();
    if since.revisions.len() >= REVISIONS_MAX {
        title += letter.language.pick([" (the newest)", " (die neuesten)", " (lo más reciente)"]);
    }
    letter.part("h3", &title);
    let row = |of: &Revised| {
        let oee = [of.oee_before, of.oee].map(|oee| percent(oee, spec.decimal_comma));
        let pieces = [of.pieces_before, of.pieces].map(|pieces| count(pieces, spec.decimal_comma));
        let cells = oee.into_iter().chain(pieces).chain([of.reason.clone()]).collect();
        (format!("{}, {}", plant.label(&of.device_id), of.shift), false, cells)
    };
    letter.table(&OF_REVISIONS, since.revisions.iter().map(row));
}

fn put_reasons(letter: &mut Letter, report: &Report) {
    if report.reasons.is_empty() {
        return;
    }
    let language = letter.language;
    letter.part("h3", language.pick(["Why machines stood still", "Gründe der Stillstände", "Motivos de los paros"]));
    let not_given = language.pick([" (no reason given)", " (kein Grund angegeben)", " (sin motivo indicado)"]);
    let rows = report.reasons.iter().take(REASONS_MAX).map(|of| {
        let reason = format!("{}{}", of.reason, if of.is_given { "" } else { not_given });
        (reason, false, vec![length(of.seconds), of.stops.to_string()])
    });
    letter.table(&OF_REASONS, rows);
    let more = report.reasons.len().saturating_sub(REASONS_MAX);
    if more > 0 {
        letter.say([
            format!("Further reasons in the console: {more}."),
            format!("Weitere Gründe in der Konsole: {more}."),
            format!("Otros motivos en la consola: {more}."),
        ]);
    }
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
    language: Language,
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

    fn say(&mut self, texts: [String; 3]) {
        self.part("p", &self.language.pick(texts));
    }

    /// Each row has a name, whether it is a sum, and its cells.
    fn table(&mut self, titles: &[[&str; 3]], rows: impl Iterator<Item = (String, bool, Vec<String>)>) {
        const CELL: &str = "padding:6px 10px;border-bottom:1px solid #ccc";
        let titles = Vec::from_iter(titles.iter().map(|title| self.language.pick(*title)));
        let number = format!("{CELL};text-align:right;white-space:nowrap");
        self.html += "<table style=\"border-collapse:collapse\"><tr>";
        [""].iter().chain(&titles).for_each(|title| self.element("td", &number, title));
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
