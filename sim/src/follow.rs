//! Follows one event, message or session through a run: what its clients did and saw, what the nodes logged and stored
//! about it, and the faults meanwhile.

use std::{fmt, str::FromStr};

use millpond_gateway::broker::fingerprint;
use serde::{Deserialize, Serialize};

use crate::{
    checks,
    evidence::Evidence,
    floor::{chat_topic, client_id, machine_id},
    witness::{Login, Sent},
    world::core::Instant,
};

/// The host of all simulated clients.
const FLOOR: &str = "floor";
/// How much of the time before and after a message or an event is shown.
const AROUND_NS: u64 = 5_000_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Subject {
    /// `event:DEVICE/SEQ`
    Event { device: String, seq: u64 },
    /// `message:GROUP/NUMBER`, where the group is the position of a `[[subscriber]]`.
    Message { group: usize, number: usize },
    /// `session:CLIENT`
    Session(String),
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    pub at: Instant,
    pub host: String,
    pub text: String,
}

impl Line {
    pub fn new(at: Instant, host: &str, text: String) -> Line {
        Line { at, host: host.to_owned(), text }
    }

    /// Whether a line of a log has a field with this value.
    fn names(&self, value: &str) -> bool {
        self.text.split(['=', ' ', '"', '{', '}']).any(|word| word == value)
    }
}

impl Subject {
    pub fn event(device: &str, seq: u64) -> Subject {
        Subject::Event { device: device.to_owned(), seq }
    }

    /// What happened to it, in the order of time. `log` has the lines of all nodes.
    ///
    /// # Errors
    /// When the run has no such thing.
    pub fn follow(&self, evidence: &Evidence, log: &[Line]) -> Result<Vec<Line>, String> {
        let lines = match self {
            Subject::Event { device, seq } => event(device, *seq, evidence, log),
            Subject::Message { group, number } => message(*group, *number, evidence, log),
            Subject::Session(client) => session(client, evidence, log),
        };
        let mut lines = lines.ok_or_else(|| format!("the run has no {self}"))?;
        lines.extend(faults(evidence));
        lines.sort_by_key(|line| line.at);
        Ok(lines)
    }
}

/// A line for each fault of the run.
pub fn faults(evidence: &Evidence) -> Vec<Line> {
    let mut lines = Vec::new();
    for injection in &evidence.injections {
        let mut keys = toml::Table::try_from(&injection.fault).unwrap_or_default();
        keys.retain(|key, _| !["kind", "node"].contains(&key));
        let keys: Vec<String> = keys.iter().map(|(key, value)| format!(" {key}={value}")).collect();
        let text = format!("FAULT {}{}", injection.fault.name(), keys.concat());
        lines.push(Line::new(Instant(injection.at_ns), injection.fault.node().unwrap_or(FLOOR), text));
    }
    lines.push(Line::new(evidence.ended.0, FLOOR, "all faults end".to_owned()));
    lines
}

fn event(name: &str, seq: u64, evidence: &Evidence, log: &[Line]) -> Option<Vec<Line>> {
    let witness = &evidence.witness;
    let number = *witness.by_name.get(name)?;
    let device = &witness.devices[number as usize];
    let mut lines = checks::places_of((number, seq), evidence);
    if let Some(sent) = device.readings.get((seq as usize).wrapping_sub(1)) {
        let node = witness.node_at(device, sent.measured);
        lines.push(Line::new(sent.measured, FLOOR, format!("{name} measures it, and is connected to {node}")));
        lines.push(match sent.is_acked() {
            true => {
                Line::new(sent.acked, FLOOR, format!("{} has acknowledged it", witness.node_at(device, sent.acked)))
            }
            false => Line::new(evidence.ended.1, FLOOR, "no node has acknowledged it".to_owned()),
        });
    }
    let from = Instant(lines.iter().map(|line| line.at).min()?.0.saturating_sub(AROUND_NS));
    let period = from..=lines.iter().map(|line| line.at).max()?.after(AROUND_NS);
    for (at, node) in witness.moves.get(name).into_iter().flatten().filter(|(at, _)| period.contains(at)) {
        lines.push(Line::new(*at, FLOOR, format!("{name} connects to {node}")));
    }
    lines.extend(log.iter().filter(|line| period.contains(&line.at) && line.names(name)).cloned());
    for (sink, readings) in &witness.forwarded {
        let keys = readings.get(&(number, seq));
        let text = keys.map_or_else(|| format!("{sink} never got it"), |keys| format!("{sink} got it as {keys:?}"));
        lines.push(Line::new(evidence.ended.1, FLOOR, text));
    }
    Some(lines)
}

fn message(group: usize, number: usize, evidence: &Evidence, log: &[Line]) -> Option<Vec<Line>> {
    let chat = evidence.witness.chats.get(group)?;
    let message = chat.messages.get(number)?;
    let publisher = client_id(group, None);
    let node_at = |logins: &[Login], time| {
        logins.iter().rfind(|login| login.at <= time).map_or_else(|| "no node".to_owned(), |login| login.node.clone())
    };
    let sent = format!("{publisher} sends it to {}", node_at(&chat.logins, message.sent));
    let mut lines = vec![Line::new(message.sent, FLOOR, sent)];
    lines.push(match message.acked {
        Sent::NEVER => Line::new(evidence.ended.1, FLOOR, "no node has acknowledged it".to_owned()),
        acked => Line::new(acked, FLOOR, format!("{} has acknowledged it", node_at(&chat.logins, acked))),
    });
    let own = fingerprint(&chat_topic(group), number.to_string().as_bytes());
    lines.extend(log.iter().filter(|line| line.names(&own)).cloned());
    for (at, subscriber) in chat.subscribers.iter().enumerate() {
        let client = client_id(group, Some(at));
        let arrivals =
            Vec::from_iter(subscriber.received.iter().filter(|(_, got)| *got == number).map(|(time, _)| *time));
        for time in &arrivals {
            lines.push(Line::new(
                *time,
                FLOOR,
                format!("{client} gets it from {}", node_at(&subscriber.logins, *time)),
            ));
        }
        let mut before_it = subscriber.received.iter().take_while(|(_, got)| *got != number);
        let overtaking = before_it.find(|(_, got)| *got > number);
        if let Some((time, later)) = overtaking {
            lines.push(Line::new(
                *time,
                FLOOR,
                format!("{client} gets the later message {later} without having this one"),
            ));
        }
        if arrivals.is_empty() {
            lines.push(Line::new(evidence.ended.1, FLOOR, format!("{client} never got it")));
        }
        // The session matters only where something went wrong.
        if arrivals.len() != 1 || overtaking.is_some() {
            let until = arrivals.last().or(overtaking.map(|(time, _)| time)).unwrap_or(&evidence.ended.1);
            let period = Instant(message.sent.0.saturating_sub(AROUND_NS))..=until.after(AROUND_NS);
            let of_session = session(&client, evidence, log).into_iter().flatten();
            lines.extend(of_session.filter(|line| period.contains(&line.at)));
        }
    }
    Some(lines)
}

/// Without the lines about single messages.
fn session(client: &str, evidence: &Evidence, log: &[Line]) -> Option<Vec<Line>> {
    let is_own = |line: &&Line| line.names(client) && !line.text.contains("fingerprint=");
    let mut lines: Vec<Line> = log.iter().filter(is_own).cloned().collect();
    for login in logins_of(client, evidence) {
        let session = if login.has_session { "with its session" } else { "without a session" };
        lines.push(Line::new(login.at, FLOOR, format!("{client} is logged in at {}, {session}", login.node)));
        if login.subscribed != Sent::NEVER {
            lines.push(Line::new(login.subscribed, FLOOR, format!("{client} has subscribed")));
        }
        if login.ended != Sent::NEVER {
            lines.push(Line::new(login.ended, FLOOR, format!("{client} is disconnected")));
        }
    }
    (!lines.is_empty()).then_some(lines)
}

fn logins_of<'a>(client: &str, evidence: &'a Evidence) -> Vec<&'a Login> {
    let mut all = Vec::new();
    for (group, chat) in evidence.witness.chats.iter().enumerate() {
        all.push((client_id(group, None), &chat.logins));
        all.extend(chat.subscribers.iter().enumerate().map(|(at, of)| (client_id(group, Some(at)), &of.logins)));
    }
    for (group, presence) in evidence.witness.presences.iter().enumerate() {
        all.extend(presence.machines.iter().enumerate().map(|(at, of)| (machine_id(group, at), &of.logins)));
    }
    all.into_iter().filter(|(id, _)| id == client).flat_map(|(_, logins)| logins).collect()
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Event { device, seq } => write!(f, "event:{device}/{seq}"),
            Subject::Message { group, number } => write!(f, "message:{group}/{number}"),
            Subject::Session(client) => write!(f, "session:{client}"),
        }
    }
}

impl FromStr for Subject {
    type Err = String;

    fn from_str(text: &str) -> Result<Subject, String> {
        let parse = || {
            let (kind, name) = text.split_once(':')?;
            match (kind, name.rsplit_once('/')) {
                ("event", Some((device, seq))) => Some(Subject::event(device, seq.parse().ok()?)),
                ("message", Some((group, number))) => {
                    Some(Subject::Message { group: group.parse().ok()?, number: number.parse().ok()? })
                }
                ("session", _) => Some(Subject::Session(name.to_owned())),
                _ => None,
            }
        };
        parse().ok_or_else(|| format!("`{text}` is not event:DEVICE/SEQ, message:GROUP/NUMBER or session:CLIENT"))
    }
}

impl From<Subject> for String {
    fn from(subject: Subject) -> String {
        subject.to_string()
    }
}

impl TryFrom<String> for Subject {
    type Error = String;

    fn try_from(text: String) -> Result<Subject, String> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_read_as_it_is_written() {
        for text in ["event:line/press-1/17", "message:0/3", "session:subscriber-1-of-0"] {
            assert_eq!(text.parse::<Subject>().map(String::from).as_deref(), Ok(text));
        }
        for bad in ["", "event:press-1", "message:a/b", "pane:1/2"] {
            assert!(bad.parse::<Subject>().is_err(), "{bad}");
        }
    }
}
