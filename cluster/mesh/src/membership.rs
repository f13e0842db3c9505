//! The members of the site, tracked by SWIM with suspicion. It uses foca, with its own identity, wire format and
//! parameters.
//!
//! This module decides which members are up, suspected or down, and knows their names and addresses. It uses only
//! monotonic time, and only for the intervals between announcements. foca's times are timers that the caller runs.
//!
//! A member is identified by its [`Origin`]. For each origin there is one [`Member`] at a time, the one with the
//! highest (boot, round). A node that restarts has a higher boot. A node that was wrongly declared down increases its
//! round and is up again at once.
//!
//! Invariants
//! 1. A datagram is applied only after it was decoded completely. Malformed datagrams, and those that name a sender
//!    other than the peer whose certificate was checked, are counted and otherwise ignored.
//! 2. No member is forgotten. Each [`Input::Tick`] announces this node to some members that are not up, so that two
//!    halves of a site find each other after any time. The caller also saves the known peers on disk, and passes them
//!    to [`Input::Join`] after a restart.
//! 3. No datagram is longer than [`DATAGRAM_BYTES_MAX`].
//! 4. The effects of a member alternate. `Up`, `Suspected` and `Down` are emitted only when the last one is no longer
//!    true.
//! 5. A suspicion ends. The member is asked to refute it after one suspicion time, and is down after two.
//! 6. A member whose datagrams still arrive has ten suspicion times. On a full link, probes and refutations are late.
//! 7. A member that goes down right after it has refuted several suspicions is probably alive behind a poor link. It is
//!    [expected back](Membership::is_expected_back) for a while, unless it has said goodbye.
//!
//! Limits: at most [`MEMBERS_MAX`] members, including those that are down. A node whose timers stand still for longer
//! than the suspicion time is declared down, which is correct. Detection costs each node one probe per period, whatever
//! the size of the site.
//!
//! Das, Gupta, Motivala: "SWIM", 2002; Dadgar, Phillips, Currey: "Lifeguard", 2017, on the use of suspicion.

mod codec;
#[cfg(test)]
mod tests;

use core::net::SocketAddr;
use std::{collections::BTreeMap, num::NonZeroUsize};

use foca::{Config as FocaConfig, Foca, Identity, Notification, PeriodicParams, Runtime, State, Timer};
use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};
use rand::RngExt;

use self::codec::Layout;

/// Fits into a datagram of any QUIC connection.
pub const DATAGRAM_BYTES_MAX: usize = 1_100;
/// Maximum number of members, including those that are down.
pub const MEMBERS_MAX: usize = 256;
/// Up to this number of other members, a site is small.
pub const SMALL: usize = 8;
/// Maximum number of bytes in a member's name. Longer names are cut.
pub const NAME_BYTES_MAX: usize = 32;

/// So many refutations, each within [`POOR_LINK_FOR`] of the one before, show a poor link.
const POOR_LINK_REFUTATIONS: u8 = 2;
const POOR_LINK_FOR: Span = Span::from_secs(15);
/// For so long a member behind a poor link is expected back.
const EXPECTED_FOR: Span = Span::from_secs(20);

/// A node of the site, as its peers know it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub origin: Origin,
    /// The address at which other nodes reach it.
    pub addr: SocketAddr,
    /// The number of starts of the node.
    pub boot: u64,
    /// How many times it has refuted being down since that start.
    pub round: u32,
    /// The display name.
    pub name: String,
}

impl Member {
    pub fn new(origin: Origin, addr: SocketAddr, boot: u64, name: &str) -> Member {
        let end = (0..=NAME_BYTES_MAX.min(name.len())).rev().find(|end| name.is_char_boundary(*end)).unwrap_or(0);
        Member { origin, addr, boot, round: 0, name: name[..end].to_string() }
    }
}

impl Identity for Member {
    type Addr = Origin;

    fn renew(&self) -> Option<Member> {
        Some(Member { round: self.round.checked_add(1)?, ..self.clone() })
    }

    fn addr(&self) -> Origin {
        self.origin
    }

    /// The later one wins. If both have the same boot and round, the other fields decide, so that all nodes keep the
    /// same one.
    fn win_addr_conflict(&self, other: &Member) -> bool {
        let rank = |member: &Member| (member.boot, member.round, member.addr, member.name.clone());
        rank(self) > rank(other)
    }
}

/// The parameters of the protocol. All nodes of a site have the same.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Each node probes one other member in each period.
    pub probe_period: Span,
    /// Timeout of a direct probe, after which other members probe for this node. It must be shorter than the period.
    pub probe_rtt: Span,
    /// How long a suspected member has to refute the suspicion.
    pub suspicion: Span,
    /// The interval at which news is passed on, while there is any.
    pub gossip_period: Span,
    /// The interval at which a member gets a request for the members that it knows.
    pub feed_period: Span,
    /// The same in a site with at most [`SMALL`] other members, where one response contains them all.
    pub feed_period_small: Span,
    /// The interval at which this node announces itself to members that are not up, and to how many of them.
    pub announce_period: Span,
    pub announce_to: usize,
}

impl Default for Config {
    /// For 3 to 50 nodes in one building. Measured with 40 simulated sites of 3, 10 and 50 nodes, median/maximum in ms:
    /// the last node suspects a failed one after 338/576, 409/1360, 536/1312 and declares it down after 1237/1476,
    /// 1368/2262, 1428/2208. After a partition, both halves are merged after 200/400, 320/480, 1060/1660. Idle traffic:
    /// 796, 456, 187 B/s per pair.
    fn default() -> Config {
        Config {
            probe_period: Span::from_millis(200),
            probe_rtt: Span::from_millis(80),
            suspicion: Span::from_millis(900),
            gossip_period: Span::from_millis(100),
            feed_period: Span::from_millis(300),
            feed_period_small: Span::from_millis(1_500),
            announce_period: Span::from_millis(400),
            announce_to: 6,
        }
    }
}

impl Config {
    fn foca(self) -> FocaConfig {
        let three = NonZeroUsize::new(3).expect("not zero");
        FocaConfig {
            probe_period: self.probe_period.into(),
            probe_rtt: self.probe_rtt.into(),
            num_indirect_probes: three,
            suspect_to_down_after: self.suspicion.into(),
            remove_down_after: None,
            max_packet_size: NonZeroUsize::new(DATAGRAM_BYTES_MAX).expect("not zero"),
            notify_down_members: true,
            // The member list of a large site does not fit into one datagram. A new node queries several members.
            periodic_announce: Some(PeriodicParams {
                frequency: self.feed_period.into(),
                num_members: NonZeroUsize::MIN,
            }),
            periodic_announce_to_down_members: None,
            periodic_gossip: Some(PeriodicParams {
                frequency: self.gossip_period.into(),
                num_members: NonZeroUsize::new(5).expect("not zero"),
            }),
            ..FocaConfig::simple()
        }
    }
}

/// Identifies a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerToken(pub u64);

#[derive(Clone, Debug)]
pub enum Input<'a> {
    /// `from` is the origin in the certificate of the connection.
    Datagram { from: Origin, bytes: &'a [u8] },
    /// The timer of an [`Effect::Timer`] has expired.
    Timer(TimerToken),
    /// A known peer: from the configuration, from disk, or because it connected to this node.
    Join { origin: Origin, addr: SocketAddr },
    /// A peer has said goodbye.
    Left(Origin),
    /// This node shuts down. No other input may follow.
    LeftInGoodOrder,
    /// Time has passed. Expected at least twice per second.
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Best effort. If there is no connection, the datagram may be dropped, but the caller should connect.
    Send {
        to: Member,
        bytes: Vec<u8>,
    },
    Timer {
        after: Span,
        token: TimerToken,
    },
    /// The member is up: for the first time, again, no longer suspected, or with another boot, address or name.
    Up(Member),
    /// The member does not respond. It counts as up until it is down.
    Suspected(Member),
    Down(Member),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Up,
    Suspected,
    Down,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Malformed datagrams.
    pub malformed: u64,
    /// Datagrams that name another sender than the one they came from.
    pub forged: u64,
    /// Datagrams ignored because they would have exceeded [`MEMBERS_MAX`].
    pub crowded: u64,
    /// Inputs that foca rejected, for example the response to a probe that had timed out.
    pub refused: u64,
}

pub struct Membership<R> {
    config: Config,
    foca: Foca<Member, Layout, R, foca::NoCustomBroadcast>,
    timers: BTreeMap<TimerToken, Timer<Member>>,
    next_timer: u64,
    /// The last effect emitted for each member.
    told: BTreeMap<Origin, Told>,
    /// Peers from [`Input::Join`] that have not responded yet.
    sought: BTreeMap<Origin, SocketAddr>,
    /// The last member that this node announced itself to, and when the next announcement is due.
    announced: Origin,
    next_announcement: Mono,
    counts: Counts,
    /// Whether the parameters for a small site are in use.
    small: bool,
}

struct Told {
    member: Member,
    health: Health,
    /// foca's incarnation. To refute a suspicion, a member needs a higher one.
    incarnation: u16,
    since: Mono,
    /// When its last datagram arrived.
    heard: Option<Mono>,
    refuted: Refutations,
}

/// How often a member has recently turned out to be up, and when it last did.
#[derive(Clone, Copy, Default)]
struct Refutations {
    count: u8,
    last: Mono,
}

impl Refutations {
    fn count_at(self, now: Mono) -> u8 {
        if now.since(self.last) < POOR_LINK_FOR { self.count } else { 0 }
    }
}

impl Told {
    /// Invariant 6.
    fn is_only_slow(&self, now: Mono, suspicion: Span) -> bool {
        self.health == Health::Suspected
            && self.heard.is_some_and(|heard| now.since(heard) < suspicion)
            && now.since(self.since) < Span(10 * suspicion.0)
    }
}

impl<R: RngExt> Membership<R> {
    pub fn new(me: Member, rng: R, config: Config) -> Membership<R> {
        Membership {
            config,
            foca: Foca::new(me, config.foca(), rng, Layout),
            timers: BTreeMap::new(),
            next_timer: 0,
            told: BTreeMap::new(),
            sought: BTreeMap::new(),
            announced: Origin::default(),
            next_announcement: Mono::default(),
            counts: Counts::default(),
            small: false,
        }
    }

    /// All known members except this node, by origin.
    pub fn members(&self) -> impl Iterator<Item = (&Member, Health)> {
        self.told.values().map(|told| (&told.member, told.health))
    }

    pub fn health(&self, origin: Origin) -> Option<Health> {
        self.told.get(&origin).map(|told| told.health)
    }

    /// Invariant 7.
    pub fn is_expected_back(&self, now: Mono, origin: Origin) -> bool {
        self.told.get(&origin).is_some_and(|told| {
            let has_poor_link = told.refuted.count_at(told.since) >= POOR_LINK_REFUTATIONS;
            has_poor_link && now.since(told.since) < EXPECTED_FOR
        })
    }

    pub fn handle(&mut self, now: Mono, input: Input<'_>, effects: &mut Vec<Effect>) {
        let mut outside = Outside { timers: &mut self.timers, next_timer: &mut self.next_timer, effects };
        let done = match input {
            Input::Datagram { from, bytes } => {
                let Some(addressee) = self.admit(from, bytes) else { return };
                self.outrank(&addressee, effects);
                self.told.entry(from).and_modify(|told| told.heard = Some(now));
                let mut outside = Outside { timers: &mut self.timers, next_timer: &mut self.next_timer, effects };
                self.foca.handle_data(bytes, &mut outside)
            }
            Input::Timer(token) => match outside.timers.remove(&token) {
                // `press` ends this suspicion.
                Some(Timer::ChangeSuspectToDown { member_id: Member { origin, .. }, .. })
                    if self.told.get(&origin).is_some_and(|told| told.is_only_slow(now, self.config.suspicion)) =>
                {
                    Ok(())
                }
                Some(timer) => self.foca.handle_timer(timer, &mut outside),
                None => Ok(()),
            },
            Input::Join { origin, addr } => {
                let known = self.told.contains_key(&origin) || origin == self.foca.identity().origin;
                if known || self.sought.len() + self.told.len() >= MEMBERS_MAX {
                    return;
                }
                self.sought.insert(origin, addr);
                self.foca.announce(Member::new(origin, addr, 0, ""), &mut outside)
            }
            Input::Left(origin) => match self.told.get_mut(&origin) {
                Some(Told { member, health: Health::Up | Health::Suspected, refuted, .. }) => {
                    *refuted = Refutations::default();
                    let down = foca::Member::down(member.clone());
                    self.foca.apply_many([down].into_iter(), true, &mut outside)
                }
                _ => Ok(()),
            },
            Input::LeftInGoodOrder => self.foca.leave_cluster(&mut outside),
            Input::Tick => {
                self.announce(now, effects);
                self.press(now, effects)
            }
        };
        self.counts.refused += u64::from(done.is_err());
        self.tell(now, effects);
        self.pace();
    }

    /// Chooses the parameters for the size of the site.
    fn pace(&mut self) {
        let small = self.told.len() <= SMALL && self.sought.is_empty();
        if small != self.small {
            let feed_period = if small { self.config.feed_period_small } else { self.config.feed_period };
            let config = Config { feed_period, ..self.config };
            self.small = self.foca.set_config(config.foca()).is_ok() == small;
        }
    }

    /// Invariant 1. Returns the member to which the datagram is addressed.
    fn admit(&mut self, from: Origin, bytes: &[u8]) -> Option<Member> {
        let Some(envelope) = codec::open(bytes) else {
            self.counts.malformed += 1;
            return None;
        };
        if envelope.header.src.origin != from {
            self.counts.forged += 1;
            return None;
        }
        let named = envelope.updates.iter().map(|update| update.id().origin).chain([from]);
        let strangers = named.filter(|origin| !self.told.contains_key(origin)).count();
        let fits = strangers == 0 || self.told.len() + strangers <= MEMBERS_MAX;
        self.counts.crowded += u64::from(!fits);
        fits.then_some(envelope.header.dst)
    }

    /// A node that is restored from a backup counts its starts from an earlier number. Its peers would keep the member
    /// that they know, and take that for down.
    fn outrank(&mut self, known: &Member, effects: &mut Vec<Effect>) {
        let me = self.foca.identity();
        if known.origin == me.origin && (known.boot, known.round) > (me.boot, me.round) {
            let later = Member { boot: known.boot, round: known.round.saturating_add(1), ..me.clone() };
            let mut outside = Outside { timers: &mut self.timers, next_timer: &mut self.next_timer, effects };
            self.counts.refused += u64::from(self.foca.change_identity(later, &mut outside).is_err());
        }
    }

    /// Invariant 2: announces this node to the next few members that are not up, in turn.
    fn announce(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        if now < self.next_announcement {
            return;
        }
        self.next_announcement = now.after(self.config.announce_period);
        let mut absent: BTreeMap<Origin, Member> =
            self.sought.iter().map(|(origin, addr)| (*origin, Member::new(*origin, *addr, 0, ""))).collect();
        let down = self.told.values().filter(|told| told.health == Health::Down);
        absent.extend(down.map(|told| (told.member.origin, told.member.clone())));
        let start = self.announced;
        let after = absent.range((std::ops::Bound::Excluded(start), std::ops::Bound::Unbounded));
        let turn: Vec<Member> = after
            .chain(absent.range(..=start))
            .take(self.config.announce_to)
            .map(|(_, member)| member.clone())
            .collect();
        for member in turn {
            self.announced = member.origin;
            let mut outside = Outside { timers: &mut self.timers, next_timer: &mut self.next_timer, effects };
            self.counts.refused += u64::from(self.foca.announce(member, &mut outside).is_err());
        }
    }

    /// Invariant 5. foca drops the timers of its suspicions when this node takes a new round, so they would never end.
    fn press(&mut self, now: Mono, effects: &mut Vec<Effect>) -> Result<(), foca::Error> {
        let (ask_after, end_after) = (self.config.suspicion, self.config.suspicion + self.config.suspicion);
        let mut given_up = Vec::new();
        for told in self.told.values().filter(|told| told.health == Health::Suspected) {
            if now.since(told.since) >= end_after && !told.is_only_slow(now, ask_after) {
                given_up.push(foca::Member::new(told.member.clone(), told.incarnation, State::Down));
            } else if now.since(told.since) >= ask_after {
                let bytes = codec::suspicion(self.foca.identity(), &told.member, told.incarnation);
                effects.push(Effect::Send { to: told.member.clone(), bytes });
            }
        }
        let mut outside = Outside { timers: &mut self.timers, next_timer: &mut self.next_timer, effects };
        self.foca.apply_many(given_up.into_iter(), true, &mut outside)
    }

    /// Invariant 4: emits what differs from the last effects.
    fn tell(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        for member in self.foca.iter_membership_state() {
            let health = match member.state() {
                State::Alive => Health::Up,
                State::Suspect => Health::Suspected,
                State::Down => Health::Down,
            };
            let (id, incarnation) = (member.id(), member.incarnation());
            let before = self.told.get(&id.origin);
            if before.is_some_and(|told| told.health == health && told.incarnation == incarnation && told.member == *id)
            {
                continue;
            }
            let was = before.map_or(Health::Down, |told| told.health);
            let same = before.is_some_and(|told| {
                (told.member.boot, told.member.addr, &told.member.name) == (id.boot, id.addr, &id.name)
            });
            match health {
                Health::Up if was != Health::Up || !same => effects.push(Effect::Up(id.clone())),
                Health::Suspected if was == Health::Down || !same => {
                    effects.extend([Effect::Up(id.clone()), Effect::Suspected(id.clone())]);
                }
                Health::Suspected if was == Health::Up => effects.push(Effect::Suspected(id.clone())),
                Health::Down if was != Health::Down => effects.push(Effect::Down(id.clone())),
                _ => {}
            }
            let since = before.filter(|_| was == health && same).map_or(now, |told| told.since);
            let heard = before.and_then(|told| told.heard);
            let mut refuted = before.filter(|_| same).map(|told| told.refuted).unwrap_or_default();
            if same && health == Health::Up && was != Health::Up {
                refuted = Refutations { count: refuted.count_at(now).saturating_add(1), last: now };
            }
            self.sought.remove(&id.origin);
            self.told.insert(id.origin, Told { member: id.clone(), health, incarnation, since, heard, refuted });
        }
    }
}

/// Turns foca's output into effects. Its notifications are not needed, because [`Membership::tell`] detects every
/// change, including suspicions.
struct Outside<'a> {
    timers: &'a mut BTreeMap<TimerToken, Timer<Member>>,
    next_timer: &'a mut u64,
    effects: &'a mut Vec<Effect>,
}

impl Runtime<Member> for Outside<'_> {
    fn notify(&mut self, _: Notification<'_, Member>) {}

    fn send_to(&mut self, to: Member, data: &[u8]) {
        debug_assert!(data.len() <= DATAGRAM_BYTES_MAX, "invariant 3");
        self.effects.push(Effect::Send { to, bytes: data.to_vec() });
    }

    fn submit_after(&mut self, timer: Timer<Member>, after: std::time::Duration) {
        let token = TimerToken(*self.next_timer);
        *self.next_timer += 1;
        self.timers.insert(token, timer);
        self.effects.push(Effect::Timer { after: Span(after.as_nanos() as i64), token });
    }
}
