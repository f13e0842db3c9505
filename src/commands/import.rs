//! `millpond import`.

mod amounts;
mod columns;
mod comparison;
mod events;
mod known;
mod registers;
mod repeats;
mod room;
pub(super) mod sending;
#[cfg(test)]
mod tests;
mod vector;

use std::{
    collections::BTreeSet,
    io::{Cursor, Read},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use columns::{Asked, Role};
use events::{Event, Survey};
use indicatif::{ProgressBar, ProgressStyle};
use known::{Against, Known};
use millpond_client::{http::HttpError, node::HttpClient};
use millpond_core::batch::Batch;
use millpond_payload::tables::{Form, Input, Table};
use sending::Counts;
use serde_json::json;

use crate::{
    commands::{
        out,
        remote::{Remote, warn},
        table_file::{self, FileForm, count},
    },
    exit::{self, Failure, UserError},
    world::World,
};

/// Send the rows of CSV files or spreadsheets to a node
///
/// Reads CSV as spreadsheets, loggers and databases write it, also compressed with gzip, and xlsx workbooks. The names in the header show which
/// columns have the device, the time and the metrics. The command first checks the whole file and prints how it reads each column. If something is
/// ambiguous, it stops and names the option that decides it.
///
/// You can repeat an import, for example after an interruption: the node does not store values twice. Invalid rows are listed with their line
/// numbers, all other rows are stored, and the exit code is 65. If the node has other values for the same times, or would have to delete the
/// imported events at once, the command stores nothing and says so.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, disable_help_subcommand = true)]
#[command(after_help = "Examples:
  millpond import 2025.csv --dry-run                             show what would be stored
  millpond import 2025.csv --time-zone Europe/Berlin --data data
  millpond import press-1.xlsx --device press-1 --time-zone UTC  a file about one device
  millpond import meter.csv --replace --reason 'wrong factor'    a corrected file
  millpond import log.csv --columns 'device=Line,time=Measured at,-=Remark'
  millpond import gas.csv --device gas --split-by Unit           rows in m³ and in kWh
  millpond import log.csv --columns device,time,temperature,-    by position, without a header

Names for --columns:
  device, time, quality    what every event has
  date                     the day, if the column time has only the time of day
  metric, value            in a table with one value per row
  -                        a column to ignore
  any other name           a metric of that name")]
pub struct Args {
    #[command(subcommand)]
    configuration: Option<Configuration>,
    /// Files to import; `-` reads stdin
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Name of the device, for files about a single device
    #[arg(long, value_name = "NAME")]
    device: Option<String>,
    /// Meaning of the columns: NAME=COLUMN for some of them, or the names of all columns from the left
    #[arg(long, value_name = "NAMES", allow_hyphen_values = true)]
    columns: Option<String>,
    /// A column that tells series apart, such as a unit or a meter: its cell is appended to the names of the metrics. Can be repeated
    #[arg(long, value_name = "COLUMN")]
    split_by: Vec<String>,
    /// In a file with only dates, an amount is that of the day before its date
    #[arg(long)]
    stamped_at_end: bool,
    /// Show how the file is read, with the first events, and send nothing
    #[arg(long)]
    dry_run: bool,
    /// Send all values without checking which of them the node already has
    #[arg(long)]
    no_check: bool,
    /// Replace the values that the node has for the same times, by corrections that can be undone
    #[arg(long, conflicts_with = "no_check")]
    replace: bool,
    /// Why they are replaced. Default: the name of the file
    #[arg(long, requires = "replace")]
    reason: Option<String>,
    /// Import the file although the node lacks the space to keep it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    form: FileForm,
    #[command(flatten)]
    remote: Remote,
}

/// Files that become a part of the configuration.
#[derive(Debug, clap::Subcommand)]
enum Configuration {
    Registers(registers::Args),
    Vector(vector::Args),
}

/// The number of events that a dry run shows.
const EVENTS_SHOWN: usize = 5;
/// The number of events and of values that are sent and compared in one batch.
const BATCH_EVENTS: usize = 20_000;
const BATCH_VALUES: usize = 200_000;
/// The maximum size of stdin. It is held in memory, because it is read twice.
const STDIN_BYTES_MAX: u64 = 256 << 20;

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match &args.configuration {
        Some(Configuration::Registers(args)) => return registers::run(args),
        Some(Configuration::Vector(args)) => return vector::run(args),
        None => {}
    }
    let form = args.form.form();
    let mut files = Vec::new();
    for path in &args.files {
        files.push(File::survey(path, &args, &form)?);
    }
    for file in &files {
        file.show();
    }
    if !args.dry_run && !args.force {
        room::check(&args.remote, &files, &form).await?;
    }
    for file in files.iter().filter(|_| !args.dry_run && !args.stamped_at_end) {
        amounts::check(&args.remote, file).await?;
    }
    let mut lost = 0;
    for file in &files {
        lost += file.survey.unreadable.count;
        if args.dry_run {
            file.show_events(&form)?;
            continue;
        }
        let mut import = Import::new(&args, file)?;
        let counts = import.run(&form).await?;
        let Import { replaced, corrections, .. } = import;
        lost += counts.rejected;
        let (name, unreadable) = (&file.name, file.survey.unreadable.count);
        let Counts { stored, repeated, rejected } = counts;
        if args.remote.json {
            let answer = json!({
                "file": name, "stored": stored, "repeated": repeated, "rejected": rejected, "unreadable": unreadable,
                "replaced": replaced, "corrections": corrections,
            });
            out(format!("{answer}\n"))?;
        } else {
            out(format!(
                "{name}: {stored} stored, {repeated} repeated, {rejected} rejected, {unreadable} unreadable\n"
            ))?;
            if replaced > 0 {
                let ids = corrections.join(" ");
                out(format!(
                    "{name}: {} replaced; `millpond correct undo {ids}` undoes that\n",
                    count(replaced, "value")
                ))?;
            }
        }
    }
    if lost == 0 {
        return Ok(exit::OK);
    }
    let message = match args.dry_run {
        true => format!("{} cannot be read", count(lost, "place")),
        false => format!("{} of the input could not be stored", count(lost, "place")),
    };
    let told = UserError::new(message).failure(Failure::BadInput);
    Err(told
        .hint("correct the places listed above and import the file again; the node does not store values twice")
        .into())
}

/// Reads a table as the command does with these `options`, without a node.
///
/// # Errors
/// When the options are wrong, or any row cannot be read.
pub fn each_batch(path: &Path, options: &[String], mut each: impl FnMut(&Batch)) -> anyhow::Result<()> {
    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }
    let words = ["import".into(), path.as_os_str().to_owned()].into_iter().chain(options.iter().map(Into::into));
    let line = <Line as clap::Parser>::try_parse_from(words);
    let args = line.map_err(|error| UserError::new(format!("`read_as`: {}", error.to_string().trim_end())))?.args;
    let form = args.form.form();
    let file = File::survey(path, &args, &form)?;
    if let Some(problem) = file.survey.unreadable.first.first() {
        return Err(table_file::told(&file.name, problem.clone()).into());
    }
    for events in file.batches(&form)? {
        sending::batches(&file.survey.metrics, &events?).iter().for_each(&mut each);
    }
    Ok(())
}

/// A file that was read once.
struct File {
    name: String,
    source: Source,
    survey: Survey,
}

enum Source {
    Path(PathBuf),
    Stdin(Arc<[u8]>),
}

impl Source {
    fn of(path: &Path) -> anyhow::Result<Source> {
        if path.as_os_str() != "-" {
            return Ok(Source::Path(path.to_owned()));
        }
        let mut bytes = Vec::new();
        std::io::stdin().lock().take(STDIN_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > STDIN_BYTES_MAX {
            let told =
                UserError::new(format!("stdin has more than {} MiB", STDIN_BYTES_MAX >> 20)).failure(Failure::BadInput);
            return Err(told.hint("save it to a file, which is read in pieces").into());
        }
        Ok(Source::Stdin(bytes.into()))
    }

    fn open(&self) -> anyhow::Result<Input> {
        match self {
            Source::Path(path) => table_file::input(path),
            Source::Stdin(bytes) => Ok(Box::new(Cursor::new(bytes.clone()))),
        }
    }
}

impl File {
    fn survey(path: &Path, args: &Args, form: &Form) -> anyhow::Result<File> {
        let (name, source) = (path.display().to_string(), Source::of(path)?);
        let table = table_file::open(&name, source.open()?, form, 2)?;
        let asked =
            Asked { columns: args.columns.as_deref(), device: args.device.as_deref(), split_by: &args.split_by };
        let survey = Survey::of(table, asked, form);
        Ok(File { survey: survey.map_err(|problem| table_file::told(&name, problem))?, name, source })
    }

    /// The same table from its start.
    fn again(&self, form: &Form) -> anyhow::Result<Table> {
        Table::open(self.source.open()?, form, 2).map_err(|problem| table_file::told(&self.name, problem).into())
    }

    /// Shows how the file was interpreted, and which parts are unusable.
    fn show(&self) {
        let Survey { columns, metrics, rows, unreadable, empty, .. } = &self.survey;
        let (events, devices) = (count(rows.count, "event"), count(rows.devices.len() as u64, "device"));
        eprintln!("{}: {events} of {devices}, from {} to {}", self.name, rows.range.0, rows.range.1);
        for (at, role) in columns.roles.iter().enumerate() {
            let what = match role {
                _ if columns.splits.contains(&at) => "names of series".to_owned(),
                Role::Device => "device".to_owned(),
                Role::Time => "time".to_owned(),
                Role::Date => "date".to_owned(),
                Role::Millis => "milliseconds".to_owned(),
                Role::Metric => "names of metrics".to_owned(),
                Role::Value => "values".to_owned(),
                Role::Quality => "quality".to_owned(),
                Role::Unit => "units".to_owned(),
                Role::Named(name) => {
                    let is_split = |known: &str| !columns.splits.is_empty() && known.starts_with(&format!("{name}."));
                    let own = metrics.all.iter().filter(|(known, _)| known == name || is_split(known));
                    let own = Vec::from_iter(own.map(|(known, kind)| format!("metric `{known}` ({})", kind.name())));
                    if own.is_empty() { "empty".to_owned() } else { own.join(", ") }
                }
                Role::Out(why) => format!("ignored: {why}"),
            };
            eprintln!("  {}: {what}", columns.name(at));
        }
        for note in self.survey.notes() {
            eprintln!("  {note}");
        }
        if *empty > 0 {
            eprintln!("  {} without a value", count(*empty, "row"));
        }
        for problem in &unreadable.first {
            eprintln!("{}:{}: {}", self.name, problem.line.unwrap_or_default(), problem.message);
        }
        if unreadable.count > unreadable.first.len() as u64 {
            eprintln!("… and {} more", unreadable.count - unreadable.first.len() as u64);
        }
    }

    fn batches(&self, form: &Form) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Vec<Event>>>> {
        let told = |problem| anyhow::Error::from(table_file::told(&self.name, problem));
        let mut events = self.survey.events(self.again(form)?).map_err(told)?;
        Ok(std::iter::from_fn(move || {
            let mut batch = Vec::new();
            let mut values = 0;
            while batch.len() < BATCH_EVENTS && values < BATCH_VALUES {
                match events.next() {
                    Ok(Some(event)) => {
                        values += event.values.len();
                        batch.push(event);
                    }
                    Ok(None) => break,
                    Err(problem) => return Some(Err(told(problem))),
                }
            }
            (!batch.is_empty()).then_some(Ok(batch))
        }))
    }

    fn show_events(&self, form: &Form) -> anyhow::Result<()> {
        let told = |problem| table_file::told(&self.name, problem);
        let mut events = self.survey.events(self.again(form)?).map_err(told)?;
        for _ in 0..EVENTS_SHOWN {
            let Some(event) = events.next().map_err(told)? else { break };
            out(sending::line(&self.survey.metrics, &event))?;
        }
        Ok(())
    }
}

/// The import of one file.
struct Import<'a> {
    args: &'a Args,
    file: &'a File,
    client: HttpClient,
    bar: ProgressBar,
    counts: Counts,
    /// The number of rejected events whose positions were listed.
    listed: usize,
    /// The number of values that have replaced others, and the ids of these corrections.
    replaced: u64,
    corrections: Vec<String>,
}

impl<'a> Import<'a> {
    fn new(args: &'a Args, file: &'a File) -> anyhow::Result<Import<'a>> {
        let bar = ProgressBar::new(file.survey.rows.count).with_message(file.name.clone());
        if let Ok(style) =
            ProgressStyle::with_template("{msg} {wide_bar} {human_pos} of {human_len} events, {eta} left")
        {
            bar.set_style(style);
        }
        let client = args.remote.client()?;
        Ok(Import {
            args,
            file,
            client,
            bar,
            counts: Counts::default(),
            listed: 0,
            replaced: 0,
            corrections: Vec::new(),
        })
    }

    async fn run(&mut self, form: &Form) -> anyhow::Result<Counts> {
        let file = self.file;
        let client = self.client.clone();
        let mut known = Known::new(&client, &file.survey.metrics, file.survey.rows.range);
        if !self.args.no_check && !self.args.replace {
            self.refuse_other_values(&mut known, form).await?;
        }
        for batch in file.batches(form)? {
            let batch = batch?;
            let read = batch.len() as u64;
            self.send(&mut known, batch).await.map_err(|error| self.failed(error))?;
            self.bar.inc(read);
        }
        self.bar.finish_and_clear();
        Ok(self.counts)
    }

    /// Compares the whole file with what the node has, before anything is stored.
    async fn refuse_other_values(&self, known: &mut Known<'_>, form: &Form) -> anyhow::Result<()> {
        let name = &self.file.name;
        let mut conflicts = 0;
        let mut corrected = 0;
        for batch in self.file.batches(form)? {
            let batch = batch?;
            for series in known.compare(&batch, Against::Both).await.map_err(|error| self.failed(error))? {
                corrected += series.comparison.corrected;
                for conflict in &series.comparison.conflicts {
                    if conflicts < PLACES_LISTED as u64 {
                        self.bar.suspend(|| eprintln!("{name}:{}", known.describe(&series, conflict, &batch)));
                    }
                    conflicts += 1;
                }
            }
            self.bar.inc(batch.len() as u64);
        }
        self.bar.reset();
        if corrected > 0 {
            let values = count(corrected, "value");
            self.bar.suspend(|| warn(&format!("{name}: corrections have changed {values} since; they stay in force")));
        }
        if conflicts == 0 {
            return Ok(());
        }
        self.bar.finish_and_clear();
        let told = UserError::new(format!(
            "{name}: the node has other values for {}; nothing of this file was stored",
            count(conflicts, "time")
        ));
        let hint = "--replace replaces them, which can be undone; --no-check stores both";
        Err(told.failure(Failure::BadInput).hint(hint).into())
    }

    async fn send(&mut self, known: &mut Known<'_>, mut events: Vec<Event>) -> Result<(), HttpError> {
        let read = events.len();
        let mut replacing = BTreeSet::new();
        if !self.args.no_check {
            let against = if self.args.replace { Against::Corrected } else { Against::Both };
            let mut taken = BTreeSet::<comparison::Place>::new();
            for series in known.compare(&events, against).await? {
                taken.extend(&series.comparison.known);
                // Without the option, a conflict is one with an earlier row of the same file.
                for places in series.comparison.replacements.iter().filter(|_| self.args.replace) {
                    let reason =
                        self.args.reason.clone().unwrap_or_else(|| format!("imported from {}", self.file.name));
                    self.corrections.push(known.replace(&series, places, &events, reason).await?);
                    taken.extend(places);
                    let new = places.iter().filter(|place| !series.comparison.known.contains(place));
                    self.replaced += new.clone().count() as u64;
                    replacing.extend(new.map(|(event, _)| *event));
                }
            }
            for (at, event) in events.iter_mut().enumerate() {
                let mut values = 0..;
                event.values.retain(|_| !taken.contains(&(at, values.next().unwrap_or_default())));
            }
            replacing.retain(|at| events[*at].values.is_empty());
            events.retain(|event| !event.values.is_empty());
        }
        self.counts.stored += replacing.len() as u64;
        self.counts.repeated += (read - events.len() - replacing.len()) as u64;
        let counts = sending::send(&World::client(), &self.client, &self.file.survey.metrics, &events).await?;
        self.counts += counts;
        if counts.rejected > 0 && self.listed < PLACES_LISTED && !self.args.no_check {
            for event in known.missing(&events).await?.into_iter().take(PLACES_LISTED - self.listed) {
                let why = sending::reason(&self.client, &event.device).await.unwrap_or_default();
                self.bar.suspend(|| eprintln!("{}:{}: the node rejected the event: {why}", self.file.name, event.line));
                self.listed += 1;
            }
        }
        Ok(())
    }

    fn failed(&self, error: HttpError) -> anyhow::Error {
        self.bar.finish_and_clear();
        let stored = self.counts.stored;
        eprintln!("{}: {} stored before this. Repeat the command to continue.", self.file.name, count(stored, "event"));
        if sending::is_not_allowed(&error) && !self.args.no_check {
            eprintln!("A user without permission to query can import with --no-check.");
        }
        self.args.remote.told(error)
    }
}

/// The maximum number of positions of rejected events that are listed for a file.
const PLACES_LISTED: usize = 10;
