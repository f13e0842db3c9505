//! Failed logins: why they failed, how long their response is delayed, and when they lock a login.

use std::{collections::BTreeMap, net::IpAddr};

use millpond_api::audit::{AuditOutcome, AuditRecord, Author, LOG_IN};
use millpond_core::{
    limits::REFUSED_NAMES_MAX,
    secrets,
    time::{Span, Timestamp},
};
use millpond_env::Mono;

use super::{AuthSettings, jwt::BadToken};

/// The delay before a wrong password is refused. It doubles with each failure in a row, up to eight times this value.
const DELAY: Span = Span::from_millis(500);
/// Characters of a name that are kept.
const NAME_CHARS_MAX: usize = 128;

/// A failed login.
#[derive(Clone, Debug, PartialEq)]
pub struct Refusal {
    /// The name that the client gave; empty when it gave none.
    pub name: String,
    pub address: IpAddr,
    pub way: Way,
    pub reason: Reason,
}

/// What a client has presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    Password,
    Token,
    Jwt,
    Certificate,
    Key,
    Cookie,
    ClaimCode,
}

/// Why a credential gives no login. It is for the operator: the client only learns that it was refused.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Reason {
    #[error("it is wrong, or its user does not exist")]
    Wrong,
    #[error("it has expired")]
    Expired,
    #[error("the login is locked at this address after repeated wrong passwords (`auth.lock_after`, `auth.lock_for`)")]
    Locked,
    #[error("its user has logged out")]
    LoggedOut,
    #[error(
        "the certificates of this name that were issued until {0} are revoked; issue a new one, or pass this one to \
        `millpond certificate revoke --keep`"
    )]
    Revoked(Timestamp),
    #[error("{0}")]
    BadName(&'static str),
    #[error(transparent)]
    BadToken(#[from] BadToken),
    /// The client should retry, and an open connection stays.
    #[error("the node cannot read what is revoked")]
    Unavailable,
}

impl Refusal {
    pub fn new(way: Way, name: &str, address: IpAddr, reason: Reason) -> Refusal {
        Refusal { name: name.chars().take(NAME_CHARS_MAX).collect(), address, way, reason }
    }

    /// For the audit trail. `is_doubtful`: the name may be a secret in the wrong field.
    pub(super) fn record(&self, is_doubtful: bool) -> AuditRecord {
        let login = if is_doubtful { secrets::name(&self.name) } else { self.name.clone() };
        let (kind, address) = (self.way.name().to_owned(), self.address.to_canonical().to_string());
        AuditRecord {
            outcome: AuditOutcome::Refused,
            reason: self.reason.to_string(),
            is_unauthenticated: true,
            ..AuditRecord::new(Author { login, kind, address, ..Author::default() }, LOG_IN, "")
        }
    }
}

impl Way {
    pub fn name(self) -> &'static str {
        match self {
            Way::Password => "password",
            Way::Token => "token",
            Way::Jwt => "JSON Web Token",
            Way::Certificate => "certificate",
            Way::Key => "pre-shared key",
            Way::Cookie => "cookie",
            Way::ClaimCode => "claim code",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// Consecutive failures by user name as given, and all failures by address. A map is cleared when it is full.
    of_names: BTreeMap<Box<str>, u32>,
    of_addresses: BTreeMap<IpAddr, u32>,
    /// Only of users that have a password, so that invented names cannot displace them.
    guesses: BTreeMap<(Box<str>, IpAddr), Guesses>,
}

#[derive(Clone, Copy, Debug)]
struct Guesses {
    count: u32,
    last: Mono,
}

impl Failures {
    /// Counts a failure, and returns how long its response is delayed.
    pub fn delay(&mut self, refusal: &Refusal) -> Span {
        let of_name = count(&mut self.of_names, refusal.name.as_str().into());
        Span(DELAY.0 << of_name.max(count(&mut self.of_addresses, refusal.address)).min(3))
    }

    pub fn is_locked(&self, name: &str, from: IpAddr, now: Mono, settings: &AuthSettings) -> bool {
        let is_locked = |guesses: &Guesses| {
            (1..=guesses.count).contains(&settings.lock_after) && now < guesses.last.after(settings.lock_for)
        };
        self.guesses.get(&(name.into(), from)).is_some_and(is_locked)
    }

    /// Counts a wrong password of a login that is not locked. Attempts during a lock do not extend it.
    pub fn guessed(&mut self, name: &str, from: IpAddr, now: Mono, settings: &AuthSettings) {
        if self.guesses.len() >= REFUSED_NAMES_MAX {
            let least = self.guesses.iter().min_by_key(|(_, guesses)| guesses.last).map(|(key, _)| key.clone());
            least.and_then(|key| self.guesses.remove(&key));
        }
        let guesses = self.guesses.entry((name.into(), from)).or_insert(Guesses { count: 0, last: now });
        let earlier = if now < guesses.last.after(settings.lock_for) { guesses.count } else { 0 };
        *guesses = Guesses { count: earlier.saturating_add(1), last: now };
    }

    pub fn succeeded(&mut self, name: &str, from: IpAddr) {
        self.of_names.remove(name);
        self.guesses.remove(&(name.into(), from));
    }
}

/// Counts one more failure and returns the number of earlier ones.
fn count<K: Ord>(failures: &mut BTreeMap<K, u32>, key: K) -> u32 {
    if failures.len() >= REFUSED_NAMES_MAX {
        failures.clear();
    }
    let count = failures.entry(key).or_default();
    *count = count.saturating_add(1);
    *count - 1
}
