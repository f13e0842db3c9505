//! The register of a node's [notices](millpond_core::notice). Health, the node's alerts and the warnings of answers are views of
//! it.
//!
//! A part registers a function that tells its present notices. So no notice outlasts its cause, and one that a search has
//! just found is in that search's answer.

use std::sync::{Arc, Weak};

use millpond_core::notice::{Missing, Notice, Topic};
use parking_lot::Mutex;

use crate::{DataPlaneHandle, panes::skipped};

type Tell = dyn Fn() -> Vec<Notice> + Send + Sync;

#[derive(Default)]
pub struct Register(Mutex<Vec<Registered>>);

struct Registered {
    /// Answers call only these, because the others may take longer.
    affects_answers: bool,
    tell: Weak<Tell>,
}

/// The part is in the register until this is dropped.
pub struct Registration(#[expect(dead_code, reason = "it keeps the function alive")] Arc<Tell>);

impl Register {
    /// For a part whose notices can affect answers.
    pub fn add(&self, tell: impl Fn() -> Vec<Notice> + Send + Sync + 'static) -> Registration {
        self.register(true, Arc::new(tell))
    }

    /// For a part whose problems only need a person's attention.
    pub fn add_problems<Texts: IntoIterator<Item = String>>(
        &self,
        topic: Topic,
        problems: impl Fn() -> Texts + Send + Sync + 'static,
    ) -> Registration {
        self.register(false, Arc::new(move || problems().into_iter().map(|text| topic.notice(text)).collect()))
    }

    pub(crate) fn for_health(&self) -> Vec<Notice> {
        self.tell(|_| true)
    }

    fn register(&self, affects_answers: bool, tell: Arc<Tell>) -> Registration {
        self.0.lock().push(Registered { affects_answers, tell: Arc::downgrade(&tell) });
        Registration(tell)
    }

    fn tell(&self, is_wanted: impl Fn(&Registered) -> bool) -> Vec<Notice> {
        let parts =
            Vec::from_iter(self.0.lock().iter().filter(|part| is_wanted(part)).filter_map(|part| part.tell.upgrade()));
        parts.iter().flat_map(|tell| tell()).collect()
    }
}

impl DataPlaneHandle {
    /// The notices of this node that can affect answers of a kind. Those for panes include those for all other kinds.
    pub fn notices_for(&self, missing: Missing) -> Vec<Notice> {
        let name = &self.settings.now().name;
        let mut notices = Notice::of_node(name, &self.env.judge.lock().datings, &self.env.losses.lock());
        notices.extend(self.notices.tell(|part| part.affects_answers));
        notices.retain(|notice| !notice.affects.is_empty());
        if missing == Missing::Panes {
            notices.extend(skipped::notices(&self.reader, name));
            notices.extend(self.site.notices_of_marks());
        }
        notices.extend(self.site.notices_of_streams(&self.settings.now().plant.now()));
        notices
    }
}
