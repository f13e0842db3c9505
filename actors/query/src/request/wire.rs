//! A query on its way to a peer. The fields are those that version 0.5 reads and writes.
//!
//! That version refuses a scan, so the node that asks reads replicas in its place.

use std::sync::Arc;

use millpond_core::{
    correction::Overlay,
    signal::Purpose,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};

use super::{Aggregation, DeviceChoice, Form, QueryAggregate, WHOLE_EVENTS};
use crate::{present::Wish, scope::Scope};

/// The name of the metric for [`Form::Newest`] and [`Form::Present`].
const NEWEST_VALUES: &str = "**";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Query {
    device_id: String,
    metric: String,
    /// The metrics of a scan after the first one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    more_metrics: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    only_metrics: Option<Vec<String>>,
    #[serde(default)]
    tenant: Option<String>,
    /// The choice of many devices as JSON, which replaces `device_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    many: Option<String>,
    start: Timestamp,
    end: Timestamp,
    aggregate: Option<QueryAggregate>,
    step: Option<Span>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    includes_end: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    marks_quality: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    purpose: Option<Purpose>,
    /// Stands for [`Purpose::Amounts`], which version 0.5 does not know.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_amount: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    counts_repeats: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    newest_first: bool,
    /// Always false. Version 0.5 responds in an older form to a query without this field.
    #[serde(default)]
    is_outdated: bool,
    limit: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    page_bytes: Option<usize>,
    #[serde(default, skip_serializing_if = "Overlay::is_empty")]
    overlay: Overlay,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    present: Vec<Wish>,
}

impl From<super::Query> for Query {
    fn from(query: super::Query) -> Query {
        let mut sent = Query {
            device_id: query.device().to_owned(),
            metric: query.metric().to_owned(),
            more_metrics: query.metrics.iter().skip(1).cloned().collect(),
            many: query.sought().map(|sought| serde_json::json!(sought).to_string()),
            only_metrics: query.only_metrics,
            tenant: query.scope.tenant,
            start: query.start,
            end: query.end,
            newest_first: query.newest_first,
            limit: query.limit,
            page_bytes: query.page_bytes,
            overlay: query.overlay,
            ..Query::default()
        };
        match query.form {
            Form::Points | Form::Events => {}
            Form::MarkedPoints => sent.marks_quality = true,
            Form::Samples(purpose) => {
                sent.marks_quality = true;
                sent.is_amount = purpose == Purpose::Amounts;
                sent.purpose = Some(if sent.is_amount { Purpose::Steps } else { purpose });
            }
            Form::Steps(aggregation) => {
                sent.aggregate = Some(aggregation.aggregate);
                sent.step = aggregation.step;
                sent.includes_end = aggregation.includes_end;
                sent.counts_repeats = aggregation.counts_repeats;
            }
            Form::Newest => NEWEST_VALUES.clone_into(&mut sent.metric),
            Form::Present(wishes) => {
                NEWEST_VALUES.clone_into(&mut sent.metric);
                sent.present = wishes;
            }
        }
        sent
    }
}

impl From<Query> for super::Query {
    fn from(sent: Query) -> super::Query {
        let Query { step, includes_end, counts_repeats, .. } = sent;
        let form = match (sent.aggregate, sent.metric.as_str(), sent.purpose) {
            (Some(aggregate), ..) => Form::Steps(Aggregation { aggregate, step, includes_end, counts_repeats }),
            _ if !sent.present.is_empty() => Form::Present(sent.present),
            (_, NEWEST_VALUES, _) => Form::Newest,
            (_, WHOLE_EVENTS, _) => Form::Events,
            (.., Some(_)) if sent.is_amount => Form::Samples(Purpose::Amounts),
            (.., Some(purpose)) => Form::Samples(purpose),
            _ if sent.marks_quality => Form::MarkedPoints,
            _ => Form::Points,
        };
        let sought = sent.many.and_then(|text| serde_json::from_str(&text).ok());
        let mut query = super::Query {
            scope: Scope { tenant: sent.tenant, site: None },
            devices: sought.map(Arc::new).map_or(DeviceChoice::One(sent.device_id), DeviceChoice::Many),
            only_metrics: sent.only_metrics,
            start: sent.start,
            end: sent.end,
            form,
            newest_first: sent.newest_first,
            limit: sent.limit,
            page_bytes: sent.page_bytes,
            overlay: sent.overlay,
            ..super::Query::default()
        };
        if !query.is_of_all_metrics() {
            query.metrics = std::iter::once(sent.metric).chain(sent.more_metrics).collect();
        }
        query
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::record;

    use super::*;
    use crate::{Query, series::Selection};

    #[test]
    fn each_form_reaches_a_peer_unchanged() {
        let range = Timestamp(1)..Timestamp(9);
        let one = Query::of("press", "force", range.clone());
        let aggregation = Aggregation { includes_end: true, ..Aggregation::of(QueryAggregate::Sum, Some(Span(2))) };
        let forms = [Form::Points, Form::MarkedPoints, Form::Samples(Purpose::Amounts), Form::Steps(aggregation)];
        let mut all = Vec::from(forms.map(|form| Query { form, ..one.clone() }));
        all.push(Query::of_events("press", range.clone()));
        all.push(Query::of_newest("press"));
        all.push(Query::of_present(vec![Wish { device: "a".into(), metrics: None, followed: vec![] }], range.start));
        all.push(Query { metrics: vec!["a".into(), "b".into()], ..one.with_devices(Selection::default(), Vec::new()) });
        for query in all {
            assert_eq!(record::decode::<Query>(&record::encode(&query)).unwrap(), query);
        }
    }
}
