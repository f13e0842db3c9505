//! Reads the variables of a Siemens controller.

use std::{convert::Infallible, sync::Arc};

use anyhow::{Result, bail};
use millpond_core::{time::Span, value::Quality};
use millpond_macros::boxed_async;
use millpond_payload::{Datum, Reading};

use super::{
    Settings,
    protocol::{Area, Connection, Range},
    variables::Located,
};
use crate::{
    Node,
    sources::{intake::Intake, rhythm::Rhythm},
    supervisor::{Connector, Status},
};

/// A range spans this many unused bytes at most, which cost about as much as another range.
const GAP_MAX: usize = 32;
/// The operating mode is requested after a poll, but not more often than this.
const MODE_EVERY: Span = Span::from_millis(400);

pub(crate) struct S7 {
    node: Arc<Node>,
    settings: Settings,
    tells_mode: TellsMode,
}

/// Whether the controller reports its operating mode.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TellsMode {
    Yes,
    /// So many connections have ended over the request.
    Unknown(u8),
    No,
}

impl S7 {
    pub fn new(node: Arc<Node>, settings: Settings) -> S7 {
        S7 { node, settings, tells_mode: TellsMode::Unknown(0) }
    }
}

impl TellsMode {
    /// A controller that does not tell counts as running.
    async fn is_running(&mut self, connection: &mut Connection) -> Result<bool> {
        if *self == TellsMode::No {
            return Ok(true);
        }
        let answer = connection.is_running().await;
        *self = match (&answer, *self) {
            (Ok(Some(_)), _) | (_, TellsMode::Yes) => TellsMode::Yes,
            (Err(_), TellsMode::Unknown(0)) => TellsMode::Unknown(1),
            _ => TellsMode::No,
        };
        Ok(answer?.unwrap_or(true))
    }
}

/// A range with its variables.
type Joined = (Range, Vec<Located>);

#[boxed_async]
impl Connector for S7 {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let S7 { node, settings, tells_mode } = self;
        let (mut intake, mut rhythm) =
            (Intake::of_device(node, "s7", &settings.name).polling(), Rhythm::new(node, [settings.every]));
        let mut connection = Connection::open(&node.env, settings).await?;
        let mut all =
            join(settings.variables.iter().map(Located::of).collect::<Result<_>>()?, connection.range_bytes_max());
        let locks_out = "takes the place of a programming device, because the controller refuses other connections";
        intake.condition("the connection", connection.is_programming_device.then(|| locks_out.to_owned()));
        let mut due = rhythm.first().await;
        let mut mode_due = node.env.now();
        let mut is_running = true;
        loop {
            intake.slot = rhythm.slot(due);
            let mut readings = poll(&mut connection, &mut all, &mut intake).await?;
            if node.env.now() >= mode_due {
                mode_due = node.env.now().after(MODE_EVERY);
                is_running = tells_mode.is_running(&mut connection).await?;
                intake.condition("the CPU", (!is_running).then(|| "is not in RUN, so its values are stale".to_owned()));
            }
            if !is_running {
                // It still answers, with what its memory had last.
                readings.iter_mut().for_each(|reading| reading.quality = Quality::Bad);
            }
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
                    // The addresses between two modules do not exist.
                    && area != Area::Periphery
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
