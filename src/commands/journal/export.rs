//! `millpond journal export`.

use std::{
    io::{BufWriter, Write},
    ops::ControlFlow,
    path::PathBuf,
    process::ExitCode,
};

use anyhow::Context;
use millpond_actors::stopped_journal;
use millpond_core::{
    alert::Alert,
    batch::Batch,
    block,
    clock::ClockState,
    ids::{Origin, Seq},
    record::{self, RecordKind},
    schema::Pattern,
    window::{LateEvent, decode_panes},
};
use millpond_payload::tap::event_line;
use millpond_store::{Options, RecordRef, Store};

use crate::{
    commands::journal,
    exit::{self, Failure, UserError},
    roles::edge::store_error,
};

/// Print records as JSON, one per line, in order
///
/// A node accepts the lines of events again as telemetry. The state of windows and alerts is not exported.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Data directory of the node
    #[arg(value_name = "DATA_DIR")]
    data: PathBuf,
    /// Kind of records to print
    #[arg(long, value_enum, default_value = "events")]
    kind: ExportKind,
    /// Only events of devices whose names match; `*` stands for any run of characters
    #[arg(long, value_name = "PATTERN")]
    device: Option<String>,
    /// Start at the record with this sequence number
    #[arg(long, default_value_t = 0, value_name = "SEQ")]
    from: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum ExportKind {
    Events,
    Panes,
    Alerts,
    Late,
    /// Ranges of deleted records, with the reason
    DropRanges,
    /// Events excluded here because they count at another node of the site
    LeftOut,
    /// How well the clock was synchronized: a line for the first record, and for each at which that changed
    Clock,
}

impl ExportKind {
    fn record_kind(self) -> Option<RecordKind> {
        Some(match self {
            ExportKind::Events => RecordKind::Events,
            ExportKind::Panes => RecordKind::Panes,
            ExportKind::Alerts => RecordKind::Alerts,
            ExportKind::Late => RecordKind::Late,
            ExportKind::DropRanges => RecordKind::DropRange,
            ExportKind::LeftOut => RecordKind::LeftOut,
            ExportKind::Clock => return None,
        })
    }
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let env = journal::world_of(&args.data)?;
    let open = stopped_journal(&env.disk);
    // Opening counts as a boot of the stored origin. An existing journal never gets a new one.
    let store =
        journal::spin(&env, "opening the journal", move || Store::open(open, Options::default(), Origin::default()))
            .await?;
    let (store, _) = store.map_err(|error| store_error("cannot open the journal", error))?;
    let reader = store.reader();
    let written = env
        .unblock(move || {
            let mut lines = Lines {
                out: BufWriter::new(std::io::stdout().lock()),
                args: &args,
                decoder: block::Decoder::new(),
                line: Vec::new(),
                clock: None,
            };
            let mut failed = None;
            let exported = millpond_store::export(&reader, Seq(args.from), |record| match lines.record(record) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => {
                    failed = Some(error.context(format!("record {}", record.seq.0)));
                    ControlFlow::Break(())
                }
            });
            match (failed, exported) {
                (Some(error), _) => Err(error),
                (None, Err(error)) => Err(UserError::new("the journal could not be read to its end")
                    .code("MP0402")
                    .failure(Failure::BadInput)
                    .because(error)
                    .into()),
                (None, Ok(())) => lines.out.flush().map_err(anyhow::Error::from),
            }
        })
        .await;
    drop(store);
    written.context("this is a bug in millpond: the export panicked")??;
    Ok(exit::OK)
}

struct Lines<'a> {
    out: BufWriter<std::io::StdoutLock<'static>>,
    args: &'a Args,
    decoder: block::Decoder,
    line: Vec<u8>,
    clock: Option<ClockState>,
}

impl Lines<'_> {
    fn record(&mut self, record: RecordRef<'_>) -> anyhow::Result<()> {
        let Some(kind) = self.args.kind.record_kind() else { return self.clock(&record) };
        if record.kind != kind {
            return Ok(());
        }
        match record.kind {
            RecordKind::Events => {
                let batch = millpond_core::forgotten::without_blanks(self.decoder.decode(record.payload)?);
                self.events(&batch)?;
            }
            RecordKind::Panes => self.each(decode_panes(record.payload)?)?,
            RecordKind::Alerts => self.each(record::decode::<Vec<Alert>>(record.payload)?)?,
            RecordKind::Late => self.each(record::decode::<Vec<LateEvent>>(record.payload)?)?,
            RecordKind::Homes => self.each(record::decode::<Vec<record::Home>>(record.payload)?)?,
            RecordKind::Twin => self.each(record::decode::<Vec<serde_json::Value>>(record.payload)?)?,
            RecordKind::LeftOut => self.each(record::decode::<Vec<record::LeftOut>>(record.payload)?)?,
            RecordKind::Corrected => self.each(record::decode::<Vec<record::Corrected>>(record.payload)?)?,
            RecordKind::DropRange => {
                self.each(vec![record::DropRange::decode(record.payload)?])?;
            }
        }
        Ok(())
    }

    fn clock(&mut self, record: &RecordRef<'_>) -> anyhow::Result<()> {
        // The store writes drop ranges without it.
        if record.kind == RecordKind::DropRange || self.clock.replace(record.clock) == Some(record.clock) {
            return Ok(());
        }
        self.each(vec![serde_json::json!({
            "record": record.seq.0,
            "at": record.committed_at().as_millis(),
            "synchronized": record.clock.is_synchronized(),
            "error_max_us": record.clock.error_max_us(),
        })])
    }

    fn each<T: serde::Serialize>(&mut self, items: Vec<T>) -> anyhow::Result<()> {
        for item in items {
            serde_json::to_writer(&mut self.out, &item)?;
            self.out.write_all(b"\n")?;
        }
        Ok(())
    }

    fn events(&mut self, batch: &Batch) -> anyhow::Result<()> {
        let pattern = self.args.device.as_deref().map(Pattern::new);
        for run in batch.runs() {
            let device = batch.device(run);
            if pattern.as_ref().is_some_and(|pattern| !pattern.matches(device)) {
                continue;
            }
            for row in run.rows() {
                self.line.clear();
                event_line(batch, device, row, &mut self.line);
                self.out.write_all(&self.line)?;
            }
        }
        Ok(())
    }
}
