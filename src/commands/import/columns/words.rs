//! Names that columns usually have, in several languages.

use millpond_payload::tables::{Zone, plain};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Word {
    Time,
    Date,
    Device,
    Metric,
    Value,
    Quality,
    /// A quality in a long table, and a metric in a wide one.
    Status,
    Millis,
    Unit,
}

const WORDS: [(Word, &[&str]); 9] = [
    (
        Word::Time,
        &[
            "time",
            "timestamp",
            "ts",
            "datetime",
            "dateandtime",
            "eventtime",
            "eventtimems",
            "sampletime",
            "timestring",
            "timestampms",
            "sourcetimestamp",
            "tstamp",
            "localtime",
            "recordedat",
            "measuredat",
            "epoch",
            "unixtime",
            "zeit",
            "zeitstempel",
            "zeitpunkt",
            "datumzeit",
            "datumuhrzeit",
            "datumundzeit",
            "messzeit",
            "messzeitpunkt",
            "uhrzeit",
            "heure",
            "dateheure",
            "dateetheure",
            "horodatage",
            "hora",
            "fechahora",
            "fechayhora",
            "ora",
            "dataora",
            "tijd",
            "tijdstip",
            "datumtijd",
        ],
    ),
    (Word::Date, &["date", "day", "datum", "jour", "fecha", "data"]),
    (
        Word::Device,
        &[
            "device",
            "deviceid",
            "devicename",
            "key",
            "machine",
            "machineid",
            "machinename",
            "asset",
            "assetid",
            "assetname",
            "equipment",
            "equipmentid",
            "station",
            "stationid",
            "stationname",
            "sensor",
            "sensorid",
            "sensorname",
            "logger",
            "thing",
            "maschine",
            "maschinennummer",
            "maschinenname",
            "anlage",
            "gerät",
            "geraet",
            "gerätename",
            "appareil",
            "équipement",
            "dispositivo",
            "equipo",
            "máquina",
            "macchina",
            "apparaat",
        ],
    ),
    (
        Word::Metric,
        &[
            "metric",
            "metricname",
            "tag",
            "tagname",
            "varname",
            "variablename",
            "tagpath",
            "entityid",
            "tagid",
            "tagindex",
            "itemid",
            "nodeid",
            "pointname",
            "signalname",
            "variable",
            "parameter",
            "signal",
            "channel",
            "measurement",
            "field",
            "point",
            "messgröße",
            "messgroesse",
            "messstelle",
            "kanal",
            "grandeur",
            "variabile",
        ],
    ),
    (
        Word::Value,
        &[
            "value",
            "reading",
            "val",
            "varvalue",
            "tagvalue",
            "metricvalue",
            "realvalue",
            "floatvalue",
            "wert",
            "messwert",
            "valeur",
            "valor",
            "valore",
            "waarde",
        ],
    ),
    (Word::Unit, &["unit", "units", "uom", "engineeringunit", "einheit", "unité", "unidad", "unità", "eenheid"]),
    (Word::Status, &["status", "statuscode", "validity"]),
    (Word::Millis, &["millitm", "millis", "milliseconds", "msec"]),
    (
        Word::Quality,
        &["quality", "qualitycode", "opcquality", "qualität", "qualitaet", "qualité", "calidad", "qualità"],
    ),
];

/// What a column of this name usually holds.
pub fn of(name: &str) -> Option<Word> {
    let name = plain(zone(name).map_or(name, |(before, _)| if plain(before).is_empty() { name } else { before }));
    let name = name.strip_suffix("utc").filter(|rest| !rest.is_empty()).unwrap_or(&name);
    let name = name.strip_prefix("utc").filter(|rest| !rest.is_empty()).unwrap_or(name);
    WORDS.iter().find(|(_, names)| names.contains(&name)).map(|(word, _)| *word)
}

/// Whether a column of this name has what a machine does or makes, and no names of values.
pub fn is_state(name: &str) -> bool {
    ["state", "mode", "phase", "product", "recipe", "order", "zustand", "betriebsart"].contains(&plain(name).as_str())
}

/// Whether a column of this name has the names of values, whatever its cells are.
pub fn is_metric_for_sure(name: &str) -> bool {
    ["metricname", "tagname", "tagpath", "entityid"].contains(&plain(name).as_str())
}

/// The zone in `Time (UTC)`, `timestamp_utc`, `Date Time, GMT-05:00` or `Time [Europe/Berlin]`, and the text before it.
pub fn zone(name: &str) -> Option<(&str, Zone)> {
    if let Some((before, rest)) = name.split_once(['(', '[']).filter(|(_, rest)| rest.contains('/'))
        && let Ok(zone) = rest.trim_end_matches([')', ']']).parse()
    {
        return Some((before, zone));
    }
    let lower = name.to_ascii_lowercase();
    let is_word =
        |at: &usize| !lower[..*at].ends_with(char::is_alphabetic) && !lower[at + 3..].starts_with(char::is_alphabetic);
    let at = lower.find("utc").or_else(|| lower.find("gmt")).filter(is_word)?;
    let rest = lower[at + 3..].replace(' ', "").replace(['−', '–'], "-");
    let Some(digits) = rest.strip_prefix(['+', '-']).filter(|rest| rest.starts_with(char::is_numeric)) else {
        return Some((&name[..at], Zone::UTC));
    };
    let digits = String::from_iter(
        digits.chars().take_while(|c| c.is_ascii_digit() || matches!(c, ':' | '.')).filter(|c| *c != ':'),
    );
    let number: u32 = digits.parse().ok()?;
    let (hours, minutes) = if digits.len() > 2 { (number / 100, number % 100) } else { (number, 0) };
    Some((&name[..at], format!("{}{hours:02}:{minutes:02}", &rest[..1]).parse().ok()?))
}
