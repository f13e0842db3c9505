//! Reads the variables of a Siemens controller.

use std::{convert::Infallible, sync::Arc};

use anyhow::{Result, bail};
use async_trait::async_trait;
use millpond_payload::{Datum, Reading};

use super::{
    Settings,
    protocol::{Connection, Range},
    variables::Located,
};
use crate::{
    Node,
    sources::{intake::Intake, rhythm::Rhythm},
    supervisor::{Connector, Status},
};

/// A range spans this many unused bytes at most, which cost about as much as another range.
const GAP_MAX: usize = 32;

pub(crate) struct S7(pub Arc<Node>, pub Settings);

/// A range with its variables.
type Joined = (Range, Vec<Located>);

#[async_trait]
impl Connector for S7 {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let S7(node, settings) = self;
        let (mut intake, mut rhythm) =
            (Intake::of_device(node, "s7", &settings.name).polling(), Rhythm::new(node, [settings.every]));
        let mut connection = Connection::open(&node.env, settings).await?;
        let mut all =
            join(settings.variables.iter().map(Located::of).collect::<Result<_>>()?, connection.range_bytes_max());
        let mut due = rhythm.first().await;
        loop {
            intake.slot = rhythm.slot(due);
            let readings = poll(&mut connection, &mut all, &mut intake).await?;
            intake.polled(&settings.name, readings).await?;
            status.up().await;
            due = rhythm.next(due, settings.every);
            node.env.clock.timer(due.at).await;
        }
    }
}

fn join(mut variables: Vec<Located>, bytes_max: usize) -> Vec<Joined> {
    variables.sort_by_key(|variable| variable.range);
    let mut all: Vec<Joined> = Vec::new();
    for variable in variables {
        let Range { area, start, bytes } = variable.range;
        match all.last_mut() {
            Some((range, near))
                if range.area == area
                    && start <= range.start + range.bytes + GAP_MAX
                    && start + bytes - range.start <= bytes_max =>
            {
                range.bytes = range.bytes.max(start + bytes - range.start);
                near.push(variable);
            }
            _ => all.push((variable.range, vec![variable])),
        }
    }
    all
}

/// Ranges that the controller refuses are split, until single variables remain.
async fn poll(connection: &mut Connection, all: &mut Vec<Joined>, intake: &mut Intake) -> Result<Vec<Reading>> {
    let (mut open, mut outcomes) = (std::mem::take(all), Vec::new());
    while !open.is_empty() {
        let items = connection.read(&Vec::from_iter(open.iter().map(|(range, _)| *range))).await?;
        for ((range, mut variables), item) in std::mem::take(&mut open).into_iter().zip(items) {
            if item.is_err() && variables.len() > 1 {
                let later = variables.split_off(variables.len() / 2);
                open.extend([variables, later].into_iter().flat_map(|half| join(half, range.bytes)));
                continue;
            }
            for of in &variables {
                let reading = item.as_ref().map_err(|why| *why).and_then(|bytes| {
                    of.reading(&bytes[of.range.start - range.start..][..of.range.bytes])
                        .ok_or("its bytes do not fit `type` and `length`")
                });
                outcomes.push(
                    reading.map_err(|why| (of.variable.name.clone(), format!("at {}: {why}", of.variable.address))),
                );
            }
            all.push((range, variables));
        }
    }
    if let (Some(Err((name, why))), true) = (outcomes.first(), outcomes.iter().all(Result::is_err)) {
        bail!("no variable can be read; `{name}` {why}");
    }
    let reading = |outcome: Result<Reading, (String, String)>| {
        outcome.inspect(|reading| intake.works(&reading.name)).unwrap_or_else(|(name, why)| {
            intake.fails(&name, &why);
            Reading::new(name, Datum::Float(f64::NAN))
        })
    };
    Ok(outcomes.into_iter().map(reading).collect())
}
