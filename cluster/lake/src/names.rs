//! The names of objects and columns.

use millpond_core::{
    ids::device_hash,
    time::{Span, Timestamp},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The columns of every file. No metric can have one of these names, or those in the folder names.
pub const FIXED_COLUMNS: [&str; 8] = ["device", "time", "seq", "site", "origin", "incarnation", "record", "quality"];
/// The column with the remaining nanoseconds of a time. It follows the metrics, in files with such times.
pub const NANOSECOND_COLUMN: &str = "time_nanosecond";
/// The column with the marks of events besides their quality. It is the last one, in files with such events.
pub const MARKS_COLUMN: &str = "millpond_marks";
const FOLDER_COLUMNS: [&str; 2] = ["tenant", "day"];
const ESCAPE: &str = "metric:";
const REVISED: &str = ".revised";

/// Earlier versions look here, too. They refuse a commit of a later format, and so never write beside it.
pub const COMMITS: &str = "events/_manifests";
/// Sorts before all commits.
pub const PROOF: &str = "events/_manifests/-kept";
/// Commits that writers are about to make, until they have their copy.
pub const PROPOSALS: &str = "copies/proposals";
pub const EVENTS: &str = "events";
pub const COLD: &str = "cold";
pub const RESULTS: &str = "results";
pub const PLANT: &str = "plant";
/// A lake in a local folder may share it with others.
pub const TOP_FOLDERS: [&str; 6] = [EVENTS, COLD, RESULTS, PLANT, "iceberg", "copies"];
/// No object is here. A [folder](crate::folder) lists all leftovers of interrupted uploads under this name.
pub const DRAFTS: &str = "drafts";

const DAY_NS: i64 = 86_400_000_000_000;

/// Days since 1970 in UTC.
pub fn day_of(time: i64) -> i32 {
    time.div_euclid(DAY_NS) as i32
}

/// The first and the last nanosecond of a day.
pub fn bounds_of(day: i32) -> (i64, i64) {
    let first = i64::from(day).saturating_mul(DAY_NS);
    let last = (i128::from(day) + 1) * i128::from(DAY_NS) - 1;
    (first, last.min(i128::from(i64::MAX)) as i64)
}

/// Whether a day ended at least this long ago.
pub fn older_than(day: i32, span: Span, now_ms: i64) -> bool {
    bounds_of(day).1 < Timestamp::from_millis(now_ms).saturating_sub(span).0
}

/// A date such as `2026-11-20`.
pub fn day_text(day: i32) -> String {
    Timestamp(bounds_of(day).0).to_string()[..10].to_owned()
}

/// The column name of a metric. Query engines ignore the case of names, and so does this.
pub fn column_of(metric: &str) -> String {
    let lower = metric.to_ascii_lowercase();
    let taken =
        [&FIXED_COLUMNS[..], &FOLDER_COLUMNS, &[NANOSECOND_COLUMN, MARKS_COLUMN]].concat().contains(&lower.as_str());
    if taken || lower.starts_with(ESCAPE) { format!("{ESCAPE}{metric}") } else { metric.to_owned() }
}

/// Escapes a value in a folder name as Hive does. Query engines turn `%41` back into `A`.
pub fn folder_value(value: &str) -> String {
    if value.is_empty() {
        return "__HIVE_DEFAULT_PARTITION__".to_owned();
    }
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(value, ESCAPED).to_string()
}

pub fn tenant_folder(top: &str, tenant: &str) -> String {
    format!("{top}/tenant={}", folder_value(tenant))
}

pub fn day_folder(top: &str, tenant: &str, day: i32) -> String {
    format!("{}/day={}", tenant_folder(top, tenant), day_text(day))
}

/// `number` is the number of the commit for which the file is written.
pub fn data_path(top: &str, tenant: &str, day: i32, shape: &str, number: u64, id: &str) -> String {
    format!("{}/{shape}-{number:012}-{id}.parquet", day_folder(top, tenant, day))
}

/// The path for the same file if it has revised readings. Query engines skip names that begin with `_`, and a pattern such as
/// `*.parquet` does not match it.
pub fn of_revised(data_path: &str) -> String {
    let (folder, name) = data_path.rsplit_once('/').unwrap_or_default();
    format!("{folder}/_{name}{REVISED}")
}

pub fn is_of_revised(path: &str) -> bool {
    path.ends_with(REVISED)
}

/// The number in the name of a data file.
pub fn number_of_data(path: &str) -> Option<u64> {
    let name = path.rsplit('/').next()?.trim_end_matches(REVISED).strip_suffix(".parquet")?;
    name.split('-').nth(1)?.parse().ok()
}

/// Whether this is a file that object_store leaves in a folder after an interrupted upload: the object's name, `#` and
/// a number.
pub fn is_draft(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    name.split_once('#').is_some_and(|(_, n)| !n.is_empty() && n.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The second copy of a commit, a manifest list or a manifest.
pub fn copy_of(path: &str) -> String {
    format!("copies/{path}")
}

pub fn proposal_path(number: u64, hash: &str) -> String {
    format!("{PROPOSALS}/v{number}.{hash}.zst")
}

pub fn table_folder(tenant: &str) -> String {
    format!("iceberg/{}", folder_value(tenant))
}

pub fn metadata_folder(tenant: &str) -> String {
    format!("{}/metadata", table_folder(tenant))
}

pub fn metadata_path(tenant: &str, number: u64) -> String {
    format!("{}/v{number}.metadata.json", metadata_folder(tenant))
}

pub fn hint_path(tenant: &str) -> String {
    format!("{}/version-hint.text", metadata_folder(tenant))
}

/// A manifest or a manifest list with the hash of its bytes, written for the commit `number`.
pub fn avro_path(tenant: &str, number: u64, kind: &str, hash: &str) -> String {
    format!("{}/v{number}.{kind}.{hash}.avro", metadata_folder(tenant))
}

pub fn hash_in(avro_path: &str) -> Option<&str> {
    avro_path.rsplit('.').nth(1)
}

/// The number in the name of an object in a [`metadata_folder`], or of a proposal.
pub fn number_of_metadata(path: &str) -> Option<u64> {
    path.rsplit('/').next()?.strip_prefix('v')?.split('.').next()?.parse().ok()
}

pub fn commit_path(number: u64) -> String {
    format!("{COMMITS}/{number:020}.json.zst")
}

pub fn number_of_commit(path: &str) -> Option<u64> {
    let digits = path.rsplit('/').next()?.strip_suffix(".json.zst")?;
    (digits.len() == 20).then(|| digits.parse().ok()).flatten()
}

/// A short name for a text, by its hash.
pub fn hashed(text: &str) -> String {
    format!("{:016x}", device_hash(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_time_has_a_day() {
        assert_eq!(day_text(day_of(0)), "1970-01-01");
        assert_eq!(day_text(day_of(-1)), "1969-12-31");
        assert_eq!(day_text(day_of(i64::MIN)), "1677-09-21");
        assert_eq!(day_text(day_of(i64::MAX)), "2262-04-11");
        let (first, last) = bounds_of(20_000);
        assert_eq!((day_of(first), day_of(last), day_of(last + 1)), (20_000, 20_000, 20_001));
    }

    #[test]
    fn no_metric_takes_the_column_of_something_else() {
        assert_eq!(column_of("temperature"), "temperature");
        assert_eq!(column_of("Time"), "metric:Time");
        assert_eq!(column_of("day"), "metric:day");
        assert_eq!(column_of("metric:day"), "metric:metric:day");
        assert_eq!(column_of("time_nanosecond"), "metric:time_nanosecond");
    }

    #[test]
    fn numbers_are_read_from_names() {
        let path = data_path(EVENTS, "a b/ü", 20_000, "00aa", 42, "beef");
        assert_eq!(path, "events/tenant=a%20b%2F%C3%BC/day=2024-10-04/00aa-000000000042-beef.parquet");
        assert_eq!(number_of_data(&path), Some(42));
        assert_eq!(number_of_data(&of_revised(&path)), Some(42));
        assert_eq!(number_of_commit(&commit_path(42)), Some(42));
        assert_eq!(number_of_commit("events/_manifests/42.json.zst"), None);
        assert_eq!(
            ["#1", "#12", "", "#", "#a"].map(|end| is_draft(&format!("{path}{end}"))),
            [true, true, false, false, false]
        );
    }
}
