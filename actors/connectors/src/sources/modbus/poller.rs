//! Reads the registers of a Modbus device, and writes them on command.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use anyhow::{Context, Result, bail};
use millpond_core::{backoff::Backoff, time::Span};
use millpond_env::Mono;
use millpond_macros::boxed_async;
use millpond_payload::Reading;
use millpond_query::Json;

use super::{
    ByteOrder, Register, Settings,
    bus::Silent,
    device::{Device, Refusal},
    registers,
    values::Values,
};
use crate::{
    Node,
    sources::{
        commands::{Command, Commands},
        intake::Intake,
        rhythm::{Due, Rhythm},
        stored,
    },
    supervisor::{Connector, Status},
};

/// How long a register is not read that the device has rejected, and one for which it costs a timeout to ask.
const REJECTED: Backoff = Backoff { first: Span::from_secs(2), max: Span::from_secs(60) };
const IGNORED: Backoff = Backoff { first: Span::from_secs(60), max: Span::from_secs(600) };

pub struct Modbus {
    node: Arc<Node>,
    device: Device,
    /// A register that has been read. It tells a device that is away from a request that it ignores.
    witness: Option<Arc<Register>>,
    attempts: usize,
    /// The last attempt has ended without a response.
    is_silent: bool,
    values: Values,
}

/// The registers of one request.
struct Read {
    registers: Vec<Arc<Register>>,
    has_worked: bool,
    failures: u32,
    /// Why it has failed, and until when it is skipped.
    paused: Option<(String, Mono)>,
}

impl Read {
    fn new(registers: Vec<Arc<Register>>) -> Read {
        Read { registers, has_worked: false, failures: 0, paused: None }
    }
}

/// The register with the order of its device, unless it has one. Most stay shared with the configuration.
fn with_order(register: &Arc<Register>, order: ByteOrder) -> Arc<Register> {
    if register.order.is_some() || order == ByteOrder::default() {
        return register.clone();
    }
    Arc::new(Register { order: Some(order), ..Register::clone(register) })
}

/// Registers with the same interval.
struct Group {
    every: Span,
    due: Due,
    reads: Vec<Read>,
}

impl Modbus {
    pub(crate) fn new(node: &Arc<Node>, settings: &Settings) -> Modbus {
        let bus = node.buses.of(&settings.url);
        Modbus {
            node: node.clone(),
            witness: None,
            attempts: 0,
            is_silent: false,
            values: Values::default(),
            device: Device { env: node.env.clone(), settings: settings.clone(), bus },
        }
    }

    async fn groups(&self) -> (Vec<Group>, Rhythm) {
        let (settings, mut groups) = (&self.device.settings, BTreeMap::<Span, Vec<Arc<Register>>>::new());
        for register in settings.registers.iter() {
            groups
                .entry(register.every.unwrap_or(settings.every))
                .or_default()
                .push(with_order(register, settings.order));
        }
        let rhythm = Rhythm::new(&self.node, groups.keys().copied());
        let due = rhythm.first().await;
        let reads = |all| registers::join(all, settings.registers_max).into_iter().map(Read::new).collect();
        (groups.into_iter().map(|(every, all)| Group { every, due, reads: reads(all) }).collect(), rhythm)
    }

    async fn read(&self, registers: &[Arc<Register>]) -> Result<Vec<u16>> {
        let (first, count) = registers::extent(registers);
        self.device.read(registers[0].table, first, count).await
    }

    /// Fails unless the device responds to a request for one register. Each attempt tries another, until one has worked.
    async fn probe(&mut self) -> Result<()> {
        let all = &self.device.settings.registers;
        let register = self.witness.take().unwrap_or_else(|| all[self.attempts % all.len()].clone());
        self.attempts += 1;
        match self.read(std::slice::from_ref(&register)).await {
            Err(error) if !error.is::<Refusal>() => return Err(error),
            _ => self.witness = Some(register),
        }
        Ok(())
    }

    /// Requests that the device rejects or ignores are split, until single registers remain.
    async fn poll(&mut self, group: &mut Group, intake: &mut Intake) -> Result<Vec<Reading>> {
        let (now, mut raw, mut at) = (self.node.env.now(), BTreeMap::new(), 0);
        while let Some(read) = group.reads.get_mut(at) {
            at += 1;
            if read.paused.as_ref().is_some_and(|(_, until)| now < *until) {
                continue;
            }
            let (first, result) = (read.registers[0].address, self.read(&read.registers).await);
            if result.as_ref().is_err_and(|error| error.is::<Silent>()) && self.witness.is_some() {
                self.probe().await?;
                // The device may have been away for a moment.
                if std::mem::take(&mut read.has_worked) {
                    at -= 1;
                    continue;
                }
            }
            match result {
                Ok(words) => {
                    (read.has_worked, read.failures, read.paused) = (true, 0, None);
                    self.witness.get_or_insert_with(|| read.registers[0].clone());
                    for register in &read.registers {
                        let value = registers::decode(register, &words[usize::from(register.address - first)..]);
                        raw.insert(register.name.clone(), value);
                        intake.works(&register.name);
                    }
                }
                Err(error) if !error.is::<Refusal>() && (!error.is::<Silent>() || self.witness.is_none()) => {
                    self.is_silent = error.is::<Silent>();
                    return Err(error);
                }
                Err(error) if read.registers.len() > 1 && error.downcast_ref() != Some(&Refusal::Busy) => {
                    let later = Read::new(registers::split(&mut read.registers));
                    group.reads.insert(at, later);
                    at -= 1;
                }
                Err(error) => {
                    read.registers
                        .iter()
                        .for_each(|of| intake.fails(&of.name, &format!("at the address {}: {error}", of.address)));
                    read.failures += 1;
                    let pause = if error.is::<Silent>() { IGNORED } else { REJECTED }.pause(read.failures, now.0);
                    read.paused = Some((error.to_string(), now.after(pause)));
                }
            }
        }
        Ok(group
            .reads
            .iter()
            .flat_map(|read| &read.registers)
            .map(|register| self.values.reading(register, &raw))
            .collect())
    }

    /// Polls the groups that are due. In a slot they become one event, because that has one number.
    async fn poll_due(&mut self, groups: &mut [Group], rhythm: &mut Rhythm, intake: &mut Intake) -> Result<()> {
        let (name, now) = (&self.device.settings.name.clone(), self.node.env.now());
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
                intake.polled(name, std::mem::take(&mut readings)).await?;
            }
        }
        intake.polled(name, readings).await.and(outcome)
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
            let register = with_order(register, settings.order);
            writes.push((
                registers::encode(&register, value).with_context(|| format!("`{name}` cannot hold {value}"))?,
                register,
            ));
        }
        for (words, register) in writes {
            let Register { name, table, address, .. } = &*register;
            self.device.write(*table, *address, &words).await.with_context(|| format!("writing `{name}`"))?;
        }
        Ok(command.body.clone())
    }
}

#[boxed_async]
impl Connector for Modbus {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let (env, name) = (&self.node.env.clone(), &self.device.settings.name.clone());
        let mut intake = Intake::of_device(&self.node, "modbus", name).polling();
        if self.is_silent {
            self.probe().await?;
        }
        (self.is_silent, self.values) = (false, Values::default());
        if self.device.settings.registers.iter().any(|register| register.counter) {
            self.values.stored = stored::newest_if_known(&self.node, name).await;
        }
        let (mut groups, mut rhythm) = self.groups().await;
        // Commands wait until the device has responded.
        let mut commands = None;
        loop {
            self.poll_due(&mut groups, &mut rhythm, &mut intake).await?;
            let paused: Option<Vec<_>> =
                groups.iter().flat_map(|group| &group.reads).map(|read| read.paused.as_ref()).collect();
            if let Some([(why, _), ..]) = paused.as_deref() {
                bail!("no register can be read: {why}; check `table` and `address`");
            }
            status.up().await;
            let commands = match &mut commands {
                Some(commands) => commands,
                none => none.insert(Commands::open(&self.node, name)),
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
