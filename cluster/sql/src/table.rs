//! The table `readings`. It reads archived records from the lake and all others from the replicas, as the ledger
//! says.

use std::{fmt, ops::ControlFlow, sync::Arc};

use async_trait::async_trait;
use datafusion::{
    arrow::{array::RecordBatch, datatypes::SchemaRef},
    catalog::{Session, TableProvider},
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_plan::{
        ExecutionPlan,
        stream::RecordBatchStreamAdapter,
        streaming::{PartitionStream, StreamingTableExec},
    },
};
use futures_util::stream;
use millpond_actors::journal::{
    events::{Wanted, each_event},
    search::Journal,
};
use millpond_core::time::Timestamp;
use millpond_lake::{Commit, Filter, Lake, LakeError, Row, Scan};
use millpond_query::ApiError;
use tokio::sync::mpsc;

use crate::{
    BATCH,
    bounds::{Bounds, Names, has},
    corrections::Corrections,
    rows::{Reading, Rows, SCHEMA},
};

/// Maximum number of batches from the journals that wait to be processed.
const AHEAD: usize = 2;

/// All readings of a tenant at the time of the query.
#[derive(Clone)]
pub struct Readings {
    pub tenant: String,
    /// Snapshots of the replicas without their archived records, each with the name of its site.
    pub journals: Vec<(String, Journal)>,
    pub archived: Option<(Lake, Arc<Commit>)>,
    /// A query of a later time reads the archived records from the replicas too.
    pub whole_since: Timestamp,
    pub corrections: Arc<Corrections>,
    /// Runs a job off the executor.
    pub unblock: Arc<dyn Fn(Box<dyn FnOnce() + Send>) + Send + Sync>,
}

impl fmt::Debug for Readings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Readings").field("tenant", &self.tenant).finish_non_exhaustive()
    }
}

#[async_trait]
impl TableProvider for Readings {
    fn schema(&self) -> SchemaRef {
        SCHEMA.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(Bounds::wanted(filters, "time"))
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns = projection.map_or_else(|| (0..SCHEMA.fields().len()).collect(), <[usize]>::to_vec);
        let schema = Arc::new(SCHEMA.project(&columns)?);
        let mut bounds = Bounds::of(filters, "time");
        bounds.devices.take_if(|devices| devices.iter().any(|device| self.corrections.has_former_name(device)));
        let mut readings = self.clone();
        readings.journals.retain(|(site, _)| has(&bounds.sites, site));
        if bounds.start > readings.whole_since {
            readings.archived = None;
            readings.journals.iter_mut().for_each(|(_, journal)| journal.without = Default::default());
        }
        let part = Arc::new(Part { readings, bounds, schema: schema.clone(), columns });
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![part], None, None, false, limit)?))
    }
}

/// The readings that a query selects.
struct Part {
    readings: Readings,
    bounds: Bounds,
    schema: SchemaRef,
    columns: Vec<usize>,
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Readings").field("bounds", &self.bounds).finish_non_exhaustive()
    }
}

impl PartitionStream for Part {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rows = Rows::new(self.schema.clone(), &self.columns);
        let flow = Flow {
            recent: Some(self.recent()),
            archived: self.readings.archived.as_ref().map(|(lake, commit)| lake.rows(commit, self.filter())),
            metrics: self.bounds.metrics.clone(),
            corrections: self.readings.corrections.clone(),
            rows,
        };
        let batches = stream::try_unfold(flow, async |mut flow| {
            let batch = flow.next().await?;
            Ok(batch.map(|batch| (batch, flow)))
        });
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), batches))
    }
}

type Batches = mpsc::Receiver<Result<Option<RecordBatch>>>;

impl Part {
    fn filter(&self) -> Filter {
        Filter {
            tenant: Some(self.readings.tenant.clone()),
            sites: self.bounds.sites.clone(),
            devices: self.bounds.devices.clone(),
            metrics: self.bounds.metrics.clone(),
            start: (self.bounds.start > Timestamp(i64::MIN)).then_some(self.bounds.start),
            end: (self.bounds.end < Timestamp(i64::MAX)).then_some(self.bounds.end),
        }
    }

    /// Starts to read the journals outside the executor. The last item is `None`.
    fn recent(&self) -> Batches {
        let (batches, recent) = mpsc::channel(AHEAD);
        let bounds = self.bounds.clone();
        let mut rows = Rows::new(self.schema.clone(), &self.columns);
        let journals = self.readings.journals.clone();
        let corrections = self.readings.corrections.clone();
        (self.readings.unblock)(Box::new(move || {
            corrections.each_own(&bounds, &mut |reading| {
                rows.push(reading);
                if rows.len() >= BATCH {
                    // The search of the journals notices a receiver that is closed.
                    let _ = batches.blocking_send(rows.take().map(Some).map_err(DataFusionError::from));
                }
            });
            let read = journals
                .iter()
                .try_for_each(|(site, journal)| read(site, journal, &bounds, &corrections, &mut rows, &batches));
            let last = match read {
                Ok(()) if rows.len() > 0 => rows.take().map(Some).map_err(DataFusionError::from),
                Ok(()) => Ok(None),
                Err(error) => Err(DataFusionError::External(Box::new(error))),
            };
            let ends = matches!(last, Ok(None) | Err(_));
            // The receiver is closed when the query was aborted.
            if batches.blocking_send(last).is_ok() && !ends {
                let _ = batches.blocking_send(Ok(None));
            }
        }));
        recent
    }
}

/// Sends the readings of a journal in full batches and leaves the rest in `rows`.
fn read(
    site: &str,
    journal: &Journal,
    bounds: &Bounds,
    corrections: &Corrections,
    rows: &mut Rows,
    batches: &mpsc::Sender<Result<Option<RecordBatch>>>,
) -> std::result::Result<(), ApiError> {
    let device = bounds.devices.as_ref().filter(|devices| devices.len() == 1).and_then(|devices| devices.first());
    let wanted = Wanted { device: device.cloned(), start: bounds.start, end: bounds.end };
    each_event(journal, &wanted, |event| {
        for (metric, value) in event.cells() {
            if has(&bounds.metrics, metric) && has(&bounds.devices, event.device) {
                let (time, device, quality) = (event.time, event.device, event.marks.quality());
                if let Some(reading) = corrections.apply(Reading { time, device, metric, value, quality, site }) {
                    rows.push(&reading);
                }
            }
        }
        if rows.len() < BATCH {
            return ControlFlow::Continue(());
        }
        let batch = rows.take().map(Some).map_err(DataFusionError::from);
        match batches.blocking_send(batch) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    })
}

/// The batches that a query has yet to read.
struct Flow {
    /// From the journals, until all were read.
    recent: Option<Batches>,
    archived: Option<Scan>,
    metrics: Names,
    corrections: Arc<Corrections>,
    rows: Rows,
}

impl Flow {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(recent) = &mut self.recent {
            let ask_again = || DataFusionError::External(Box::new(ApiError::Unavailable));
            if let Some(batch) = recent.recv().await.ok_or_else(ask_again)?? {
                return Ok(Some(batch));
            }
            self.recent = None;
        }
        let Some(archived) = &mut self.archived else { return Ok(None) };
        let rows = &mut self.rows;
        let only = &self.metrics;
        let corrections = &self.corrections;
        let mut more = true;
        while more && rows.len() < BATCH {
            let mut see = |row: &Row<'_>| {
                for (metric, value) in row.cells() {
                    if has(only, &metric.name) {
                        let (time, device, metric) = (row.time, row.device, &*metric.name);
                        let stored = Reading {
                            time,
                            device,
                            metric,
                            value,
                            quality: row.marks.quality(),
                            site: &row.source.site,
                        };
                        if let Some(reading) = corrections.apply(stored) {
                            rows.push(&reading);
                        }
                    }
                }
            };
            let cannot = |error: LakeError| ApiError::Failed(format!("the archive cannot be read: {error}"));
            more = archived.some(&mut see).await.map_err(|error| DataFusionError::External(Box::new(cannot(error))))?;
        }
        if !more {
            self.archived = None;
        }
        match rows.len() {
            0 => Ok(None),
            _ => Ok(Some(rows.take()?)),
        }
    }
}
