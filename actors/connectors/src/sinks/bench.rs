//! A sink's client as a plain producer: no journal, selection or cursor.

use anyhow::{Result, ensure};
use millpond_core::{
    batch::Metric,
    record::Class,
    time::Span,
    value::{Quality, Value, ValueType},
};

use super::{
    Answers, Part, Setup, SinkSpec,
    delivery::{Delivery, Ending, Limits},
    format::Encode,
    item::Item,
    load::Load,
};
use crate::Connectors;

const DEVICES: usize = 10_000;

impl Connectors {
    /// Sends events of the devices `bench-N` to a destination, and returns how long that took. They are encoded before.
    ///
    /// # Errors
    /// When a delivery fails, or the destination rejects an event.
    pub async fn produce(&self, spec: &SinkSpec, events: usize) -> Result<Span> {
        let setup = Setup::new(&self.node, spec);
        let mut sink = setup.open()?;
        let (loads, env) = (loads(&setup, sink.encoding(), events), &self.node.env);
        let (began, mut limits) = (env.now(), Limits::new(None));
        for load in &loads {
            let mut delivery = Delivery::new(load.sizes(), (0..load.len()).collect());
            while let Some(items) = delivery.next(&limits) {
                let (part, mut answers) = (
                    Part { load, items: &items, message_bytes_max: limits.message_bytes_max, traces: &[] },
                    Answers::default(),
                );
                setup.traffic.watch(sink.send(part, &mut answers), || false).await.transpose()?;
                delivery.answered(&items, began, answers, Ending::Answered, &mut limits);
            }
            let outcome = delivery.finish();
            let why =
                outcome.refused.into_iter().chain(outcome.waiting).map(|(_, why)| why).chain(outcome.doubt).next();
            ensure!(why.is_none(), "the destination rejected an event: {}", why.unwrap_or_default());
        }
        Ok(env.now().since(began))
    }
}

fn loads(setup: &Setup, encode: Encode, events: usize) -> Vec<Load> {
    let metric = Metric { name: "force".into(), value_type: ValueType::F64, unit: "".into() };
    let start = setup.node.env.wall();
    let (mut loads, mut load) = (Vec::new(), Load::default());
    for n in 0..events {
        let (round, device) = (n / DEVICES, n % DEVICES);
        let item = Item {
            key: &format!("{:032}/{}/{round}/{device}", 0, start.as_millis()),
            site: "bench",
            class: Class::Raw,
            device: &format!("bench-{device}"),
            time: start.saturating_add(Span::from_millis(round as i64)),
            seq: None,
            quality: Quality::Good,
            is_repeat: false,
            cells: &[(&metric, Value::F64((6500 + n % 997) as f64 / 100.0))],
            document: None,
            units: setup.spec.selection.units,
        };
        load.add(&item, encode);
        if load.bodies.len() >= setup.batch_bytes() || n + 1 == events {
            loads.push(std::mem::take(&mut load).finish());
        }
    }
    loads
}
