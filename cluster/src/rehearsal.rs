//! Options for rehearsals that the configuration does not offer. They produce conditions that a node would reach only
//! after years.

use millpond_core::time::Span;
use millpond_mesh::documents::OPS_MAX;

use crate::identity::VALID;
pub use crate::transport::Dialect;

/// The default is what every node in production uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RehearsalOptions {
    /// Number of operations after which a document starts its next epoch.
    pub document_operations: u64,
    /// Validity of the certificates that this node issues.
    pub certificate_life: Span,
    /// The versions of the protocol that the node supports.
    pub dialect: Dialect,
    /// The node's first start is that after an upgrade: it works at the previous format level until that is raised.
    pub is_upgraded: bool,
}

impl Default for RehearsalOptions {
    fn default() -> RehearsalOptions {
        RehearsalOptions {
            document_operations: OPS_MAX,
            certificate_life: VALID,
            dialect: Dialect::Own,
            is_upgraded: false,
        }
    }
}
