//! The [last values](Latest) of one device for an expression on several metrics.

use crate::{
    expr::{EventView, Outcome},
    limits::FACT_BYTES_MAX,
    signal::Latest,
    value::Value,
};

pub(crate) type Held = Latest<Outcome>;

impl Held {
    /// Takes the metrics of an event. One from a backlog does not replace later values.
    pub(crate) fn take<'a>(
        &mut self,
        metrics: impl Iterator<Item = &'a str>,
        event: &EventView<'_>,
        is_stale: bool,
        is_backlog: bool,
    ) {
        for metric in metrics {
            let Some(value) = event.value(metric) else { continue };
            let value = Outcome::held(value).filter(|_| !is_stale);
            self.set(metric, event.time, value, is_backlog);
        }
    }
}

impl Outcome {
    /// A reading as later events see it. `None` for one that does not hold.
    pub(crate) fn held(value: Value<'_>) -> Option<Outcome> {
        match value {
            Value::Bool(on) => Some(Outcome::Bool(on)),
            Value::Text(text) => (text.len() <= FACT_BYTES_MAX).then(|| Outcome::Text(text.to_owned())),
            other => other.as_f64().filter(|x| !x.is_nan()).map(Outcome::F64),
        }
    }
}
