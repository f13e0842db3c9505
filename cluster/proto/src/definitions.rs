//! Definitions that the site shares: rules, windows, schemas and device types.
//!
//! A definition is a text in TOML or JSON in the site's [`documents`](crate::documents). Before a node writes one, it
//! checks it together with its own configuration and the other definitions ([`DefinitionSet`]). Each node then applies the
//! definitions of all nodes to its data plane, on top of its configuration. Definitions of the kind `configuration`,
//! which earlier versions accepted, are stored but never applied.
//!
//! ```text
//!           changed, and all on disk              applied or rejected
//! settled ───────────────────────────▶ applying ───────────────────────▶ settled
//!                                         │ changed in the meantime
//!                                         └────────────────────────────▶ applying again
//! ```
//!
//! Invariants
//! 1. Definitions take effect only when they are on disk. Otherwise their effects, such as alerts, could outlast a
//!    power loss that the definition does not.
//! 2. Definitions that were accepted at different nodes may contradict each other. The data plane then keeps the
//!    earlier ones, and the status lists the problems.
//! 3. The data plane applies one set at a time.

pub mod cloud;

use std::collections::BTreeMap;

use millpond_core::definitions::{DefinitionKind, DefinitionSet};

use crate::documents::{Documents, Kind};

/// The hash of each kind of definitions, by name. It is the same on every node that has the same definitions.
pub type Heads = BTreeMap<String, String>;

/// Why a definition was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    #[error("there are no definitions of the kind `{0}`; the kinds are {kinds}", kinds = text_kinds())]
    NoSuchKind(String),
    #[error(
        "a site does not apply definitions of the kind `configuration`: change the configuration file of each node"
    )]
    Configuration,
    #[error("{0}")]
    Invalid(String),
}

/// # Errors
/// When there are no definitions of this kind.
pub fn kind_of(name: &str) -> Result<Kind, Rejected> {
    let kind = Kind::ALL.iter().copied().find(|kind| kind.is_text() && kind.name() == name);
    kind.ok_or_else(|| Rejected::NoSuchKind(name.to_owned()))
}

fn text_kinds() -> String {
    let kinds: Vec<&str> = Kind::ALL.iter().copied().filter(|kind| kind.is_text()).map(Kind::name).collect();
    kinds.join(", ")
}

pub fn heads(documents: &Documents) -> Heads {
    DefinitionKind::ALL.map(|kind| (kind.name().to_owned(), documents.head(kind.into()).to_string())).into()
}

/// Definitions for the data plane. Report the result with [`Definitions::applied`].
#[derive(Clone, Debug, PartialEq)]
pub struct Candidate {
    pub heads: Heads,
    /// The definitions, or why they contradict each other.
    pub definitions: Result<DefinitionSet, Vec<String>>,
}

/// The state of applying the site's definitions to the data plane.
#[derive(Debug)]
pub struct Definitions {
    /// The definitions in the node's configuration.
    configured: DefinitionSet,
    is_wanted: bool,
    is_applying: bool,
    /// The definitions that the data plane applies.
    applied: Heads,
    /// Those that it last applied or rejected.
    judged: Heads,
    problems: Vec<String>,
}

impl Definitions {
    /// At a start, the stored definitions must be applied.
    pub fn new(configured: DefinitionSet) -> Definitions {
        Definitions {
            configured,
            is_wanted: true,
            is_applying: false,
            applied: Heads::new(),
            judged: Heads::new(),
            problems: Vec::new(),
        }
    }

    pub fn configured(&self) -> &DefinitionSet {
        &self.configured
    }

    /// A definition of the site has changed.
    pub fn changed(&mut self, kind: Kind) {
        self.is_wanted |= kind.definition().is_some();
    }

    /// Whether the data plane has applied or rejected the definitions that are on disk. Until then its checkpoints
    /// could contain windows with other definitions.
    pub fn is_settled(&self) -> bool {
        !self.is_wanted && !self.is_applying
    }

    /// The definitions to apply now, if there are new ones.
    pub fn next(&mut self, documents: &Documents) -> Option<Candidate> {
        let is_due = self.is_wanted && !self.is_applying;
        if !is_due || !DefinitionKind::ALL.iter().all(|kind| documents.are_settled((*kind).into())) {
            return None;
        }
        (self.is_wanted, self.is_applying) = (false, true);
        let (mut set, mut problems) = (self.configured.clone(), Vec::new());
        for kind in DefinitionKind::ALL {
            for (name, text) in documents.texts(kind.into()) {
                if let Err(problem) = set.add(kind, &name, &text) {
                    problems.push(format!("{} {name}: {problem}", kind.name()));
                }
            }
        }
        let definitions = if problems.is_empty() { Ok(set) } else { Err(problems) };
        Some(Candidate { heads: heads(documents), definitions })
    }

    /// The data plane has applied definitions, or has rejected them with `problems`.
    pub fn applied(&mut self, heads: Heads, problems: Vec<String>) {
        self.is_applying = false;
        self.judged.clone_from(&heads);
        if problems.is_empty() {
            self.applied = heads;
        }
        self.problems = problems;
    }

    /// The definitions that the data plane applies.
    pub fn in_effect(&self) -> &Heads {
        &self.applied
    }

    /// Why it rejected newer ones.
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    /// Whether the data plane has applied or rejected the newest definitions.
    pub fn are_judged(&self, documents: &Documents) -> bool {
        self.is_settled() && self.judged == heads(documents)
    }

    /// Checks a definition together with everything that the node would apply if it were accepted.
    ///
    /// # Errors
    /// When the node could not apply it.
    pub fn check(&self, documents: &Documents, kind: Kind, name: &str, text: &str) -> Result<(), Rejected> {
        let kind = kind.definition().ok_or(Rejected::Configuration)?;
        let mut all = self.configured.clone();
        for other in DefinitionKind::ALL {
            for (name_of_other, text) in documents.texts(other.into()) {
                // Other nodes may have accepted a definition that this version cannot read. That is not a problem of
                // this one.
                if (other, name_of_other.as_str()) != (kind, name) {
                    let _ = all.add(other, &name_of_other, &text);
                }
            }
        }
        all.add(kind, name, text).map_err(Rejected::Invalid)?;
        let problems = all.problems(kind, name);
        if problems.is_empty() { Ok(()) } else { Err(Rejected::Invalid(problems.join("; "))) }
    }
}

#[cfg(test)]
mod tests;
