//! Queries over many devices.

use async_trait::async_trait;
use millpond_core::{limits::LIST_LINES_MAX, ranges::RangeSet, record, time::Timestamp};
use millpond_gateway::{
    api::series::{Series, SeriesApi, SeriesQuery, Totals, TotalsQuery, TypePatterns},
    backend::{AskError, Backend, DevicesAsked, Query, QueryAggregate},
};
use millpond_store::Reader;
use tokio::sync::oneshot;

use super::{Api, QUERY, is_of_another};
use crate::query::{
    self, Found, Journal,
    series::{Rows, Sought},
};

/// Number of devices whose events in a cloud are queried concurrently.
const CLOUD_QUERIES: usize = 8;

#[async_trait]
impl SeriesApi for Api {
    async fn series(&self, asked: SeriesQuery) -> Result<Vec<Series>, AskError> {
        let question = query::series::question(&asked, self.device_types());
        let sought = query::series::sought(&question).ok_or(AskError::Unavailable)?;
        let is_own = !is_of_another(question.tenant.as_deref());
        let mut rows = if is_own {
            self.rows_of_site(&question).await?
        } else {
            Rows::new(question.aggregate.ok_or(AskError::Unavailable)?)
        };
        if self.site.others().is_some_and(|others| others.cloud().is_ok()) {
            self.add_rows_of_cloud(&asked.query, &sought, &mut rows).await?;
        }
        rows.answer(&question, asked.series_max)
    }

    async fn totals(&self, asked: TotalsQuery) -> Result<Option<Vec<Totals>>, AskError> {
        if is_of_another(asked.tenant.as_deref()) || asked.count == 0 || self.has_other_journals(&asked).await {
            return Ok(None);
        }
        // Both halves are read at the same time.
        let half = asked.count / 2;
        let first = Timestamp(asked.first.0.saturating_add(asked.step.0.saturating_mul(half as i64)));
        let later = TotalsQuery { first, count: asked.count - half, ..asked.clone() };
        let halves = [TotalsQuery { count: half, ..asked }, later].map(|half| {
            let types = self.device_types();
            self.read(move |reader| match half.count {
                0 => Ok(Some(Vec::new())),
                _ => {
                    let journal = Journal { reader: reader.clone(), without: RangeSet::default() };
                    query::totals::find(&journal, &half, types.clone())
                }
            })
        });
        let [earlier, later] = halves;
        let (earlier, later) = tokio::join!(earlier, later);
        let (Some(earlier), Some(later)) = (earlier?, later?) else { return Ok(None) };
        Ok(Some(query::totals::join(earlier, half, later)))
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        let settings = self.settings.now();
        let types = settings.device_types.iter();
        types.map(|of| TypePatterns { name: of.name.clone(), devices: of.devices.clone() }).collect()
    }
}

impl Api {
    /// Whether other nodes, or replicas on this one, have events of this node's devices.
    async fn has_other_journals(&self, asked: &TotalsQuery) -> bool {
        let Some(others) = self.site.others() else { return false };
        if others.cloud().is_ok() {
            return true;
        }
        // The range is empty, so the peers have nothing to read.
        let query = Query {
            many: None,
            tenant: None,
            device_id: String::new(),
            metric: asked.metric.clone(),
            start: asked.first,
            end: asked.first,
            aggregate: Some(QueryAggregate::Count),
            step: None,
            limit: 1,
        };
        let (copies, answers) = others.ask(QUERY, record::encode(&query).into()).await;
        !copies.is_empty() || !answers.is_empty()
    }

    /// Queries the journals of this node and of its peers.
    async fn rows_of_site(&self, question: &Query) -> Result<Rows, AskError> {
        let (copies, elsewhere) = match self.site.others() {
            Some(others) => others.ask(QUERY, record::encode(question).into()).await,
            None => (Vec::new(), Vec::new()),
        };
        let copies: Vec<Reader> = copies.into_iter().map(|copy| copy.reader).collect();
        // Both halves are read at the same time.
        let halves = halves(question).map(|half| {
            let copies = copies.clone();
            self.read(move |reader| {
                let journals: Vec<&Reader> = [reader].into_iter().chain(&copies).collect();
                query::find(&journals, &half)
            })
        });
        let [first, second] = halves;
        let (first, second) = tokio::join!(first, second);
        let mut found = first?;
        query::join(&mut found, second?);
        for more in elsewhere {
            match record::decode(&more) {
                Ok(more @ Found::Rows(_)) => query::join(&mut found, more),
                _ => {
                    let error = "a node of the site has an older version, which only answers for single devices";
                    return Err(AskError::Failed(error.into()));
                }
            }
        }
        match found {
            Found::Rows(rows) => Ok(rows),
            _ => Err(AskError::Unavailable),
        }
    }

    /// Adds the events that sites delivered to this cloud. Its archive is sorted by device, so each is queried.
    async fn add_rows_of_cloud(&self, query: &Query, sought: &Sought, rows: &mut Rows) -> Result<(), AskError> {
        let Some(others) = self.site.others() else { return Ok(()) };
        let mut after = None;
        loop {
            let asked = DevicesAsked {
                after: after.take(),
                tenant: query.tenant.clone(),
                limit: LIST_LINES_MAX,
                ..DevicesAsked::default()
            };
            let devices = self.devices(asked).await?;
            let classes = sought.classes();
            let names = devices.iter().map(|device| device.name());
            let wanted: Vec<(String, String)> =
                names.filter_map(|name| Some((name.to_owned(), classes.of(name)?.to_owned()))).collect();
            for some in wanted.chunks(CLOUD_QUERIES) {
                let found = some.iter().map(|(device, series)| {
                    let (tell, found) = oneshot::channel();
                    let (others, query) = (others.clone(), Query { device_id: device.clone(), ..query.clone() });
                    self.env.spawn(async move {
                        let _ = tell.send(others.find(&query).await);
                    });
                    (series, found)
                });
                for (series, found) in found.collect::<Vec<_>>() {
                    let found = found.await.unwrap_or(Some(Err(AskError::Unavailable)));
                    if let Some((Found::Steps(steps), _)) = found.transpose()?.map(Found::split) {
                        rows.add_steps(series, &steps);
                    }
                }
            }
            match devices.last() {
                Some(last) if devices.len() >= LIST_LINES_MAX => after = Some(last.name().to_owned()),
                _ => return Ok(()),
            }
        }
    }
}

/// The query for the first and for the second half of the range. No step is in both.
fn halves(query: &Query) -> [Query; 2] {
    let length = query::step_length(query);
    let middle = query.start.0 / 2 + query.end.0 / 2;
    let middle = Timestamp(middle.div_euclid(length).saturating_mul(length)).clamp(query.start, query.end);
    let middle = if query.step.is_none() { query.end } else { middle };
    [Query { end: middle, ..query.clone() }, Query { start: middle, ..query.clone() }]
}
