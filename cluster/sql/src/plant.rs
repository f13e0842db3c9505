//! [The plant's tables](millpond_query::tables), read part by part.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use async_trait::async_trait;
use datafusion::{
    arrow::{
        array::{
            ArrayRef, BooleanArray, Date32Array, Float64Array, Int64Array, RecordBatch, RecordBatchOptions,
            StringArray, TimestampNanosecondArray,
        },
        datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit},
    },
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
use futures_util::{StreamExt, stream};
use millpond_query::{
    ApiError,
    budget::Meter,
    scope::Scope,
    tables::{Cell, Kind, Part, PartQuery, Purpose, Row, Table, Tables},
    warnings::{Listed, Warnings},
};

use crate::{
    bounds::{Bounds, has},
    rows::UTC,
};

#[derive(Clone)]
pub(super) struct PlantTable {
    pub table: Table,
    pub source: Arc<dyn Tables>,
    pub tenant: String,
    pub meter: Meter,
    /// Those of all parts that the query has read.
    pub warnings: Arc<Mutex<Warnings>>,
}

/// The parts and columns that a query selects.
#[derive(Clone, Debug)]
struct Selected {
    of: PlantTable,
    parts: Vec<Part>,
    schema: SchemaRef,
    columns: Vec<usize>,
}

impl fmt::Debug for PlantTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.table.name())
    }
}

impl PlantTable {
    fn time(&self) -> &'static str {
        self.table.definition().time.unwrap_or_default()
    }

    fn noting<T>(&self, listed: std::result::Result<Listed<T>, ApiError>) -> Result<Vec<T>> {
        let listed = listed.map_err(|error| DataFusionError::External(Box::new(error)))?;
        Ok(listed.noting(&mut self.warnings.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

#[async_trait]
impl TableProvider for PlantTable {
    fn schema(&self) -> SchemaRef {
        let fields = self.table.definition().columns.iter().map(|column| {
            let kind = match column.kind {
                Kind::Text => DataType::Utf8,
                Kind::Number => DataType::Float64,
                Kind::Whole => DataType::Int64,
                Kind::Flag => DataType::Boolean,
                Kind::Time => DataType::Timestamp(TimeUnit::Nanosecond, Some(UTC.into())),
                Kind::Date => DataType::Date32,
            };
            Field::new(column.name, kind, true)
        });
        Arc::new(Schema::new(Vec::from_iter(fields)))
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(Bounds::wanted(filters, self.time()))
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let all = self.schema();
        let columns = projection.map_or_else(|| (0..all.fields().len()).collect(), <[usize]>::to_vec);
        let schema = Arc::new(all.project(&columns)?);
        let bounds = Bounds::of(filters, self.time());
        let scope = Scope { tenant: Some(self.tenant.clone()), site: None };
        let asked = PartQuery { table: self.table, scope, range: bounds.start..bounds.end, purpose: Purpose::Read };
        let mut parts = self.noting(self.source.parts(asked).await)?;
        parts.retain(|part| has(&bounds.sites, &part.site));
        let selected = Arc::new(Selected { of: self.clone(), parts, schema: schema.clone(), columns });
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![selected], None, None, false, limit)?))
    }
}

impl PartitionStream for Selected {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let selected = Arc::new(self.clone());
        let batches = stream::iter(0..self.parts.len()).then(move |at| selected.clone().batch(at));
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), batches))
    }
}

impl Selected {
    async fn batch(self: Arc<Self>, part: usize) -> Result<RecordBatch> {
        let PlantTable { table, source, meter, .. } = &self.of;
        let rows = self.of.noting(source.rows(*table, &self.parts[part], meter.part()).await)?;
        let arrays = self.columns.iter().map(|at| array(&rows, *at, table.definition().columns[*at].kind));
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(self.schema.clone(), arrays.collect(), &options)?)
    }
}

fn array(rows: &[Row], column: usize, kind: Kind) -> ArrayRef {
    macro_rules! values {
        ($variant:ident($value:ident) => $converted:expr) => {
            rows.iter().map(|row| if let Cell::$variant($value) = &row[column] { Some($converted) } else { None })
        };
    }
    match kind {
        Kind::Text => Arc::new(StringArray::from_iter(values!(Text(text) => text))),
        Kind::Number => Arc::new(Float64Array::from_iter(values!(Number(number) => *number))),
        Kind::Whole => Arc::new(Int64Array::from_iter(values!(Whole(number) => *number))),
        Kind::Flag => Arc::new(BooleanArray::from_iter(values!(Flag(flag) => *flag))),
        Kind::Time => Arc::new(TimestampNanosecondArray::from_iter(values!(Time(time) => time.0)).with_timezone(UTC)),
        Kind::Date => Arc::new(Date32Array::from_iter(values!(Date(date) => date.0))),
    }
}
