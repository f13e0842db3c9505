//! What the sources of a node have stored and what they could not read, for the API and for alerts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use millpond_api::sources::{FailingItem, Source, SourceApi, SourceState, Unreachable};
use millpond_core::time::{Mono, Span};
use millpond_env::Env;
use parking_lot::Mutex;

const FAILING_MAX: usize = 1000;
/// Shorter troubles raise no alert.
const LASTING: Span = Span::from_secs(10);
/// How long a rejected message is shown.
const SHOWN_FOR: Span = Span::from_secs(600);

#[derive(Default)]
pub struct Board {
    accounts: Mutex<BTreeMap<String, Weak<Mutex<Account>>>>,
    unreachable: Mutex<BTreeMap<String, Weak<Unreachable>>>,
}

/// A source is listed as long as this exists.
#[derive(Default)]
pub(crate) struct Account {
    pub shown: Source,
    pub kind: &'static str,
    /// Those whose values become stale when the source is down.
    pub devices: BTreeSet<String>,
    failing: BTreeMap<String, Failure>,
    /// The first and the last rejection since something was stored.
    only_rejected: Option<(Mono, Mono)>,
}

struct Failure {
    shown: FailingItem,
    since: Mono,
    /// When a message was last rejected. `None` for an item that fails until it is said to work.
    last: Option<Mono>,
    is_told: bool,
}

impl Board {
    /// It is listed as long as the result exists.
    pub(crate) fn list_unreachable(&self, unreachable: Unreachable) -> Arc<Unreachable> {
        let listed = Arc::new(unreachable);
        self.unreachable.lock().insert(listed.source.clone(), Arc::downgrade(&listed));
        listed
    }

    pub(crate) fn account(&self, node: &str, name: &str) -> Arc<Mutex<Account>> {
        let mut all = self.accounts.lock();
        all.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let shown = Source { name: name.to_owned(), node: node.to_owned(), ..Source::default() };
            let account = Arc::new(Mutex::new(Account { shown, ..Account::default() }));
            all.insert(name.to_owned(), Arc::downgrade(&account));
            account
        })
    }
}

impl Account {
    /// Returns whether this is news. A failure that `is_once` is that of one message.
    pub fn fails(&mut self, env: &Env, item: &str, reason: &str, is_once: bool) -> bool {
        let last = is_once.then(|| env.now());
        if let Some(known) = self.failing.get_mut(item) {
            (known.last, known.shown.reason) = (known.last.and(last), reason.to_owned());
            return false;
        }
        let has_room = self.failing.len() < FAILING_MAX;
        if has_room {
            let shown = FailingItem { item: item.to_owned(), reason: reason.to_owned(), since: env.wall().as_millis() };
            self.failing.insert(item.to_owned(), Failure { shown, since: env.now(), last, is_told: false });
        }
        has_room
    }

    pub fn works(&mut self, item: &str) {
        self.failing.remove(item);
    }

    pub fn stored(&mut self, env: &Env) {
        (self.shown.last_stored_at, self.only_rejected) = (Some(env.wall().as_millis()), None);
    }

    pub fn rejected_all(&mut self, now: Mono) {
        self.only_rejected.get_or_insert((now, now)).1 = now;
    }

    pub fn is_down(&mut self, env: &Env, why: &str) {
        self.shown.state = SourceState::Down;
        (self.shown.last_error, self.shown.last_error_at) = (Some(why.to_owned()), Some(env.wall().as_millis()));
    }

    /// The next connection finds out again what fails.
    pub fn forget_items(&mut self) {
        self.failing.clear();
        self.only_rejected = None;
    }

    /// The connection works. Returns `false` when everything that it has brought for a while was rejected.
    pub fn is_up(&mut self, now: Mono) -> bool {
        self.failing.retain(|_, failure| failure.last.is_none_or(|last| now.since(last) < SHOWN_FOR));
        self.only_rejected.take_if(|(_, last)| now.since(*last) >= SHOWN_FOR);
        self.shown.state = if self.failing.is_empty() { SourceState::Up } else { SourceState::Partial };
        self.only_rejected.is_none_or(|(first, last)| last.since(first) < LASTING)
    }

    /// A description of a lasting failure of which nobody was told.
    pub fn news(&self, now: Mono) -> Option<String> {
        let FailingItem { item, reason, .. } =
            &self.failing.values().find(|of| !of.is_told && of.is_lasting(now))?.shown;
        let more =
            if self.failing.len() > 1 { format!("; {} more fail", self.failing.len() - 1) } else { String::new() };
        Some(format!("`{item}` of the source {} fails: {reason}{more}", self.shown.name))
    }

    pub fn told(&mut self, now: Mono) {
        self.failing.values_mut().for_each(|failure| failure.is_told = failure.is_lasting(now));
    }
}

impl Failure {
    fn is_lasting(&self, now: Mono) -> bool {
        self.last.unwrap_or(now).since(self.since) >= LASTING
    }
}

impl SourceApi for Board {
    fn sources(&self) -> Vec<Source> {
        let describe = |account: Arc<Mutex<Account>>| {
            let account = account.lock();
            Source {
                kind: account.kind.to_owned(),
                failing: account.failing.values().map(|of| of.shown.clone()).collect(),
                ..account.shown.clone()
            }
        };
        self.accounts.lock().values().filter_map(Weak::upgrade).map(describe).collect()
    }

    fn unreachable(&self) -> Vec<Unreachable> {
        self.unreachable.lock().values().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
    }
}
