//! Detects the type of a file by its first bytes.

use std::io::{self, Cursor, Read};

use super::{Input, Problem};

/// The default for the maximum size of a workbook, which is held in memory.
pub(super) const WORKBOOK_BYTES_MAX: u64 = 256 << 20;

pub(super) enum Unpacked {
    /// Any text, or something that cannot be distinguished from text.
    Text(Input),
    /// The bytes of an xlsx file.
    Workbook(Vec<u8>),
}

const SAVE_AS: &str = "open it in the program that wrote it, and save it as CSV or xlsx";

/// File types that are mistaken for tables, with a hint for each.
const OTHERS: [(&[u8], &str, &str); 11] = [
    (b"\xd0\xcf\x11\xe0", "an Excel 97 workbook (xls)", "open it in a spreadsheet, and save it as xlsx or CSV"),
    (b"%PDF", "a PDF", "export the table as CSV from the program that made the PDF"),
    (b"PAR1", "a Parquet file", SAVE_AS),
    (b"SQLite format 3", "an SQLite database", "export the table: sqlite3 -header -csv FILE 'SELECT * FROM …'"),
    (b"(\xb5/\xfd", "packed with zstd", "unpack it: zstd -d FILE"),
    (b"BZh", "packed with bzip2", "unpack it: bzip2 -d FILE"),
    (b"\xfd7zXZ", "packed with xz", "unpack it: xz -d FILE"),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive", "unpack it first"),
    (b"Rar!", "a RAR archive", "unpack it first"),
    (b"\xff\xfe\0\0", "text in UTF-32", "save it as UTF-8"),
    (b"\0\0\xfe\xff", "text in UTF-32", "save it as UTF-8"),
];

const MARKUP: [&[u8]; 5] = [b"<!doc", b"<html", b"<?xml", b"<tabl", b"<head"];

/// Inspects the first bytes, and decompresses gzip.
pub(super) fn unpack(mut input: Input, workbook_bytes_max: u64) -> Result<Unpacked, Problem> {
    let mut start = first_bytes(&mut input)?;
    if start.starts_with(b"\x1f\x8b") {
        input = Box::new(flate2::read::MultiGzDecoder::new(Cursor::new(start).chain(input)));
        start = first_bytes(&mut input)?;
    }
    let text = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&start).trim_ascii_start();
    if let Some((_, what, hint)) = OTHERS.iter().find(|(magic, ..)| start.starts_with(magic) || text.starts_with(magic))
    {
        return Err(Problem::new(format!("this is {what}, not a table"), *hint));
    }
    if text.get(..5).is_some_and(|tag| MARKUP.contains(&tag.to_ascii_lowercase().as_slice())) {
        return Err(Problem::new(
            "this is HTML or XML, not a table",
            "open it in a spreadsheet, and save it as CSV or xlsx",
        ));
    }
    if text.starts_with(b"{") || text.starts_with(b"[{") {
        let hint = "nodes accept JSON directly: curl --data-binary @FILE http://127.0.0.1:8080/v1/telemetry";
        return Err(Problem::new("this is JSON, not a table", hint));
    }
    let is_workbook = start.starts_with(b"PK\x03\x04");
    let mut whole = Cursor::new(start).chain(input);
    if !is_workbook {
        return Ok(Unpacked::Text(Box::new(whole)));
    }
    let mut bytes = Vec::new();
    let read = whole.by_ref().take(workbook_bytes_max.saturating_add(1)).read_to_end(&mut bytes);
    if read.map_err(|error| unreadable(&error))? as u64 > workbook_bytes_max
        || unpacks_to_more(&bytes, workbook_bytes_max)
    {
        return Err(too_large(workbook_bytes_max));
    }
    Ok(Unpacked::Workbook(bytes))
}

/// Reads a text into memory, unless it has more than `bytes_max`.
pub(super) fn whole_text(input: Input, bytes_max: u64) -> Result<Input, Problem> {
    let mut bytes = Vec::new();
    input.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes).map_err(|error| unreadable(&error))?;
    if bytes.len() as u64 > bytes_max {
        return Err(Problem::too_large(
            format!("the unpacked text is larger than {bytes_max} bytes"),
            "split the file",
        ));
    }
    Ok(Box::new(Cursor::new(bytes)))
}

/// Counts the content of a ZIP archive, because the sizes in its directory may be wrong. Damage is reported when the
/// workbook is read.
fn unpacks_to_more(archive: &[u8], bytes_max: u64) -> bool {
    let Ok(mut archive) = zip::ZipArchive::new(Cursor::new(archive)) else { return false };
    let mut left = bytes_max.saturating_add(1);
    for number in 0..archive.len() {
        let Ok(part) = archive.by_index(number) else { continue };
        if part.size() >= left {
            return true;
        }
        let mut part = part.take(left);
        let _ = io::copy(&mut part, &mut io::sink());
        left = part.limit();
    }
    left == 0
}

pub(super) fn too_large(bytes_max: u64) -> Problem {
    let message = format!("the unpacked workbook is larger than {bytes_max} bytes");
    Problem::too_large(message, "save it as CSV, which is read in pieces, or raise --workbook-bytes-max")
}

/// Up to 512 bytes: a pipe may return fewer per read.
fn first_bytes(input: &mut Input) -> Result<Vec<u8>, Problem> {
    let mut start = Vec::new();
    input.by_ref().take(512).read_to_end(&mut start).map_err(|error| unreadable(&error))?;
    Ok(start)
}

pub(super) fn unreadable(error: &io::Error) -> Problem {
    Problem::new(format!("the file cannot be read any further: {error}"), "is it complete? Copy or download it again")
}
