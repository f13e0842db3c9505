//! `millpond replay`: runs a recorded file through a window in event time.

mod rows;

use std::{
    io::{BufWriter, Write},
    path::PathBuf,
    process::ExitCode,
};

use millpond_core::{replay::Replay, time::Span};

use crate::{
    commands::table_file::{self, FileForm},
    exit::{self, UserError},
};
use rows::{Columns, Row, Rows};

/// Run a recorded file through a window in event time
///
/// The whole input shares one watermark. The command prints `W,key,start_ms,end_ms,count,sum,min,max` for each pane that fires, and
/// `L,key,event_time_ms,value` for each event that arrives too late. It reads the rows in order, and stops with the line number at a row that it
/// cannot read. It skips rows without a value, and reports their number.
///
/// The file is CSV as spreadsheets, loggers and databases write it, also compressed with gzip, or an xlsx workbook. The command recognizes its
/// encoding, separator, decimal comma and order of dates. If something is ambiguous, it stops and names the option that decides it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Names for --columns, from the left:
  key            the key of the window; without this column all rows have the key `all`
  time           dates in all usual forms, or numbers since 1970 in s, ms, µs or ns
  event_time_ms  numbers since 1970 in ms
  value          the value to aggregate
  -              a column to ignore
Times without an offset are UTC, unless --time-zone is set. A title and a header above the first
time are skipped.

Examples:
  millpond replay in.csv --columns key,event_time_ms,value --size 10s --bound 2s --lateness 15s
  millpond replay in.csv.gz --columns key,event_time_ms,value --size 10s --slide 2500ms
  millpond replay ovens.xlsx --columns time,-,value --size 1h --time-zone Europe/Berlin
  millpond replay export.csv --columns key,time,value --size 1h --date-order mdy")]
pub struct Args {
    /// File to replay; `-` reads stdin
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Meaning of the columns, from the left: key, event_time_ms or time, value, or - for others
    #[arg(long, value_name = "NAMES", default_value = "key,event_time_ms,value", allow_hyphen_values = true)]
    columns: String,
    /// Length of the windows
    #[arg(long, value_name = "DURATION")]
    size: Span,
    /// Distance between the starts of sliding windows. Default: tumbling windows
    #[arg(long, value_name = "DURATION")]
    slide: Option<Span>,
    /// How far out of order events may arrive
    #[arg(long, value_name = "DURATION", default_value = "2s")]
    bound: Span,
    /// How long after its end a window still accepts late events
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    lateness: Span,
    #[command(flatten)]
    form: FileForm,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let columns = Columns::parse(&args.columns)?;
    let replay = Replay::new(args.size, args.slide, args.bound, args.lateness).map_err(|problems| {
        let all: Vec<String> = problems.iter().map(|p| format!("--{}: {}", p.place, p.message)).collect();
        let told = UserError::new(all.join("; "));
        problems.into_iter().filter_map(|problem| problem.hint).fold(told, UserError::hint)
    })?;
    let (name, form) = (args.file.display().to_string(), args.form.form());
    let table = table_file::open(&name, table_file::input(&args.file)?, &form, columns.needed())?;
    let mut rows = Rows::new(table, columns, &form).map_err(|problem| table_file::told(&name, problem))?;
    rows.notes().iter().for_each(|note| table_file::note_on(&name, note));
    through(replay, &name, &mut rows, BufWriter::new(std::io::stdout().lock()))?;
    if let Some(note) = rows.left_out() {
        table_file::note_on(&name, &note);
    }
    Ok(exit::OK)
}

/// Results from before a bad row are still printed.
fn through(mut replay: Replay, name: &str, rows: &mut Rows, mut out: impl Write) -> anyhow::Result<()> {
    let mut written = Ok(());
    loop {
        let Row { key, time, value } = match rows.next() {
            Ok(Some(row)) => row,
            Ok(None) => break,
            Err(problem) => {
                out.flush()?;
                return Err(table_file::told(name, problem).into());
            }
        };
        replay.push(&key, time, value, &mut |line| {
            if written.is_ok() {
                written = writeln!(out, "{line}");
            }
        });
        written?;
        written = Ok(());
    }
    replay.finish(&mut |line| {
        if written.is_ok() {
            written = writeln!(out, "{line}");
        }
    });
    written?;
    out.flush()?;
    Ok(())
}

#[cfg(test)]
mod tests;
