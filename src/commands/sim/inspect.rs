//! Shows why a run went as it did: the logs of its nodes, or the way of one event, message or session.

use std::{fmt::Write as _, io, sync::Arc};

use millpond_sim::{
    follow::{self, Line, Subject},
    rehearsal::Outcome,
    world::{
        self,
        core::{HostId, Instant},
    },
};
use parking_lot::Mutex;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::EnvFilter;

use super::words;

/// The lines about single messages are the most detailed ones.
const FOLLOW_FILTER: &str = "debug,millpond_gateway=trace,quinn=off,quinn_proto=off,rustls=off,foca=off";

#[derive(Clone, Debug, Default, clap::Args)]
pub struct Inspect {
    /// Print the logs of all nodes with simulated times. The filter is a level, or directives as in MILLPOND_LOG
    #[arg(long, value_name = "FILTER", num_args = 0..=1, default_missing_value = "info", value_parser = filter)]
    log: Option<String>,
    /// Print what happened to event:DEVICE/SEQ, message:GROUP/NUMBER or session:CLIENT. Default: the first that went wrong
    #[arg(long, value_name = "WHAT", num_args = 0..=1, conflicts_with = "log")]
    follow: Option<Option<Subject>>,
}

fn filter(text: &str) -> Result<String, String> {
    EnvFilter::try_new(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// Collects what the simulated hosts of this thread log, until it is dropped.
pub struct Log {
    lines: Lines,
    _subscriber: DefaultGuard,
}

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<(HostId, Instant, String)>>>);

impl Inspect {
    /// `None` when nothing is to be shown.
    pub fn begin(&self) -> Option<Log> {
        let filter = self.log.as_deref().or(self.follow.as_ref().map(|_| FOLLOW_FILTER))?;
        // The spans of ractor name actors by numbers that differ from run to run. A later directive overrides this one.
        let filter = format!("ractor=off,{filter}");
        let lines = Lines::default();
        let writer = lines.clone();
        let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_writer(move || writer.clone());
        let subscriber = subscriber.with_ansi(false).without_time().with_target(self.log.is_some()).finish();
        Some(Log { lines, _subscriber: tracing::subscriber::set_default(subscriber) })
    }

    /// `hosts` are the names of the world's hosts.
    ///
    /// # Errors
    /// When there is nothing to follow.
    pub fn show(&self, log: &Log, hosts: &[String], Outcome { report, evidence }: &Outcome) -> Result<String, String> {
        let logged = std::mem::take(&mut *log.lines.0.lock()).into_iter();
        let mut lines: Vec<Line> =
            logged.map(|(host, at, text)| Line::new(at, &hosts[host.0 as usize], text)).collect();
        let Some(wanted) = &self.follow else {
            lines.extend(follow::faults(evidence));
            lines.sort_by_key(|line| line.at);
            return Ok(table(&lines));
        };
        let first = report.broken.iter().find_map(|broken| broken.subject.as_ref());
        let subject = wanted.as_ref().or(first).ok_or("no event, message or session went wrong in this run")?;
        Ok(format!("\n{subject}\n{}", table(&subject.follow(evidence, &lines)?)))
    }
}

fn table(lines: &[Line]) -> String {
    let width = lines.iter().map(|line| line.host.len()).max().unwrap_or_default();
    let mut text = String::new();
    for line in lines {
        let _ = writeln!(text, "{}  {:width$}  {}", words::moment(line.at.0), line.host, line.text);
    }
    text
}

/// The subscriber writes each line at once.
impl io::Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some((host, at)) = world::running() {
            self.0.lock().push((host, at, String::from_utf8_lossy(line).trim().to_owned()));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
