//! Definitions that the site shares: rules, windows, schemas and device types.
//!
//! A definition is a text in TOML or JSON in the site's [`documents`](crate::documents). Before a node writes one, it
//! checks it together with its own configuration and the other definitions ([`DefinitionSet`]). Each node then applies the
//! definitions of all nodes to its data plane, on top of its configuration. The document of the kind `configuration` has
//! no definitions, but [`shared`](crate::shared) entries.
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
//!    earlier ones, or after a start gets those that fit. The status lists the problems.
//! 3. The data plane applies one set at a time.

pub mod cloud;
pub mod order;

use std::collections::BTreeMap;

use millpond_core::definitions::{DefinitionKind, DefinitionSet, Named};

use crate::documents::{Documents, Kind};

/// The hash of each kind of definitions, by name. It is the same on every node that has the same definitions.
pub type Heads = BTreeMap<String, String>;

/// Why a definition was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    #[error("there are no definitions of the kind `{0}`; the kinds are {kinds}", kinds = text_kinds())]
    NoSuchKind(String),
    #[error(
        "`configuration` is no kind of definition: `millpond config apply` and /v1/site/config change the configuration of the site"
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

/// The texts of definitions, by kind and name.
pub type Texts = BTreeMap<(DefinitionKind, String), String>;

pub fn texts(documents: &Documents) -> Texts {
    let of_kind =
        |kind: DefinitionKind| documents.texts(kind.into()).into_iter().map(move |(name, text)| ((kind, name), text));
    DefinitionKind::ALL.into_iter().flat_map(of_kind).collect()
}

pub fn named(texts: &Texts) -> Vec<Named<'_>> {
    texts.iter().map(|((kind, name), text)| (*kind, name.as_str(), text.as_str())).collect()
}

/// The definitions of a configuration with these on top. Other nodes may have accepted one that this version cannot
/// read, which is omitted.
pub fn with(configured: &DefinitionSet, texts: &Texts) -> DefinitionSet {
    let mut set = configured.clone();
    set.add_all(&named(texts));
    set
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
    /// Why some definitions are not among those that the data plane is applying.
    left_out: Vec<String>,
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
            left_out: Vec::new(),
        }
    }

    pub fn configured(&self) -> &DefinitionSet {
        &self.configured
    }

    /// The node's configuration has changed.
    pub fn configure(&mut self, configured: DefinitionSet) {
        (self.configured, self.is_wanted) = (configured, true);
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
        let texts = texts(documents);
        let definitions = if self.applied.is_empty() {
            let set;
            (set, self.left_out) = self.configured.with_fitting(&named(&texts));
            Ok(set)
        } else {
            let mut set = self.configured.clone();
            let problems = set.add_all(&named(&texts));
            if problems.is_empty() { Ok(set) } else { Err(problems) }
        };
        Some(Candidate { heads: heads(documents), definitions })
    }

    /// The data plane has applied definitions, or has rejected them with `problems`.
    pub fn applied(&mut self, heads: Heads, mut problems: Vec<String>) {
        problems.append(&mut self.left_out);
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

    /// Checks a new definition, or with `None` the removal of one, together with everything that the node would apply.
    ///
    /// # Errors
    /// When the node could not apply the result.
    pub fn check(&self, documents: &Documents, kind: Kind, name: &str, text: Option<&str>) -> Result<(), Rejected> {
        let kind = kind.definition().ok_or(Rejected::Configuration)?;
        if let Some(text) = text {
            DefinitionSet::default().add(kind, name, text).map_err(Rejected::Invalid)?;
        }
        let mut texts = texts(documents);
        let before = with(&self.configured, &texts);
        texts.remove(&(kind, name.to_owned()));
        texts.extend(text.map(|text| ((kind, name.to_owned()), text.to_owned())));
        match (with(&self.configured, &texts).problems_after(&before).join("; "), text) {
            (problems, _) if problems.is_empty() => Ok(()),
            (problems, Some(_)) => Err(Rejected::Invalid(problems)),
            (problems, None) => Err(Rejected::Invalid(format!("others need `{name}`: {problems}"))),
        }
    }
}

#[cfg(test)]
mod tests;
