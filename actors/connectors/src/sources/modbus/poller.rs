//! Reads the registers of a Modbus device, and writes them on command.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use millpond_core::{dead_letter::Reason, time::Span};
use millpond_env::Mono;
use millpond_payload::Reading;
use millpond_query::Json;

use super::{
    Register, Settings,
    bus::{Device, Illegal},
    registers,
};
use crate::{
    Node,
    sources::{
        commands::{Command, Commands},
        intake::Intake,
        rhythm::{Due, Rhythm},
    },
    supervisor::{Connector, Status},
};

/// How long a register that the device rejected is not read.
const REJECTED_PAUSE: Span = Span::from_secs(600);

pub struct Modbus {
    node: Arc<Node>,
    device: Device,
}

/// Registers with the same interval.
struct Group {
    every: Span,
    due: Due,
    /// The registers of each request, and the time before which it is skipped.
    reads: Vec<(Vec<Register>, Mono)>,
}

impl Modbus {
    pub(crate) fn new(node: &Arc<Node>, settings: &Settings) -> Modbus {
        let bus = node.buses.of(&settings.url);
        Modbus { node: node.clone(), device: Device { env: node.env.clone(), settings: settings.clone(), bus } }
    }

    async fn groups(&self) -> (Vec<Group>, Rhythm) {
        let (settings, mut groups) = (&self.device.settings, BTreeMap::<Span, Vec<Register>>::new());
        for register in &settings.registers {
            let order = register.order.or(Some(settings.order));
            groups
                .entry(register.every.unwrap_or(settings.every))
                .or_default()
                .push(Register { order, ..register.clone() });
        }
        let rhythm = Rhythm::new(&self.node, groups.keys().copied());
        let due = rhythm.first().await;
        let reads = |all| registers::join(all, settings.registers_max).into_iter().map(|read| (read, due.at)).collect();
        (groups.into_iter().map(|(every, all)| Group { every, due, reads: reads(all) }).collect(), rhythm)
    }

    /// Requests that the device rejects are split, until single registers remain.
    async fn poll(&self, group: &mut Group, intake: &mut Intake) -> Result<Vec<Reading>> {
        let (name, now) = (&self.device.settings.name, self.node.env.now());
        let (mut readings, mut at) = (Vec::new(), 0);
        while let Some((read, paused_until)) = group.reads.get_mut(at) {
            at += 1;
            if now < *paused_until {
                continue;
            }
            let (first, count) = registers::extent(read);
            match self.device.read(read[0].table, first, count).await {
                Ok(words) => readings.extend(read.iter().map(|register| {
                    let value = registers::decode(register, &words[usize::from(register.address - first)..]);
                    Reading { unit: register.unit.clone().unwrap_or_default(), ..Reading::new(&register.name, value) }
                })),
                Err(error) if !error.is::<Illegal>() => return Err(error),
                Err(_) if read.len() > 1 => {
                    let later = registers::split(read);
                    group.reads.insert(at, (later, now));
                    at -= 1;
                }
                Err(error) => {
                    let why = format!("`{}` at the address {first}: {error}", read[0].name);
                    tracing::warn!(name, why, "a register cannot be read");
                    intake.reject(name, Reason::Malformed, why, &[]);
                    *paused_until = now.after(REJECTED_PAUSE);
                }
            }
        }
        Ok(readings)
    }

    /// Polls the groups that are due. In a slot they become one event, because that has one number.
    async fn poll_due(&self, groups: &mut [Group], rhythm: &mut Rhythm, intake: &mut Intake) -> Result<()> {
        let (name, now) = (&self.device.settings.name, self.node.env.now());
        let Some(due) = groups.iter().map(|group| group.due).filter(|due| due.at <= now).max() else { return Ok(()) };
        let (mut readings, mut outcome) = (Vec::new(), Ok(()));
        intake.slot = rhythm.slot(due);
        for group in groups.iter_mut().filter(|group| group.due.at <= now) {
            outcome = self.poll(group, intake).await.map(|more| readings.extend(more));
            if outcome.is_err() {
                break;
            }
            group.due = rhythm.next(group.due, group.every);
            if intake.slot.is_none() {
                intake.readings(name, &std::mem::take(&mut readings));
                intake.submit().await?;
            }
        }
        intake.readings(name, &readings);
        intake.submit().await.and(outcome)
    }

    /// Checks all values before it writes the first.
    async fn write(&self, command: &Command) -> Result<Json> {
        let (settings, mut writes) = (&self.device.settings, Vec::new());
        let values = command.body.as_object().filter(|_| command.name == "write");
        for (name, value) in values.context("the only command is `write`, with values by name")? {
            let Some(register) = settings.registers.iter().find(|register| register.name == *name && register.writable)
            else {
                bail!("`{name}` is not a register with `writable = true`");
            };
            let register = Register { order: register.order.or(Some(settings.order)), ..register.clone() };
            writes.push((
                registers::encode(&register, value).with_context(|| format!("`{name}` cannot hold {value}"))?,
                register,
            ));
        }
        for (words, Register { name, table, address, .. }) in writes {
            self.device.write(table, address, &words).await.with_context(|| format!("writing `{name}`"))?;
        }
        Ok(command.body.clone())
    }
}

#[async_trait]
impl Connector for Modbus {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let (env, name) = (&self.node.env, &self.device.settings.name);
        let ((mut groups, mut rhythm), mut intake) = (self.groups().await, Intake::new(&self.node, "modbus", name));
        // Commands wait until the device has responded.
        let mut commands = None;
        loop {
            self.poll_due(&mut groups, &mut rhythm, &mut intake).await?;
            let any = groups.iter().flat_map(|group| &group.reads).any(|(_, paused_until)| *paused_until <= env.now());
            ensure!(any, "the device rejects all registers; check `table` and `address`");
            status.up().await;
            let commands = match &mut commands {
                Some(commands) => commands,
                none => none.insert(Commands::open(&self.node, name)?),
            };
            let pause = groups.iter().map(|group| group.due.at.since(env.now())).min().unwrap_or_default();
            if env.timeout(pause, commands.due()).await.is_ok()
                && let Some(command) = commands.next().await
            {
                let result = self.write(&command).await;
                commands.finish(command, result).await;
            }
        }
    }
}
