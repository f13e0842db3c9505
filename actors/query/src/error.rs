//! Why a request has no result.

use crate::budget::Exceeded;

/// Why the node could not answer a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApiError {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Invalid(String),
    #[error("the node is starting or stopping")]
    Unavailable,

    /// A change is on this node's disk, but not yet on as many peers as `site.ack` requires.
    #[error("{0}")]
    Unconfirmed(String),
    /// The login has reached its share of a budget. A retry may succeed.
    #[error("{0}")]
    Busy(String),
    /// The request exceeds a limit on memory, also when it is repeated.
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    Failed(String),
    /// A change names another version than the present one.
    #[error("{0}")]
    Outdated(String),
}

impl ApiError {
    /// Whether the same request would be refused again.
    pub fn is_final(&self) -> bool {
        match self {
            ApiError::NotFound(_) | ApiError::Invalid(_) | ApiError::TooLarge(_) | ApiError::Outdated(_) => true,
            ApiError::Unavailable | ApiError::Unconfirmed(_) | ApiError::Busy(_) | ApiError::Failed(_) => false,
        }
    }
}

impl From<Exceeded> for ApiError {
    fn from(exceeded: Exceeded) -> ApiError {
        match exceeded {
            Exceeded::Share { .. } => ApiError::Busy(exceeded.to_string()),
            Exceeded::Size { .. } => ApiError::TooLarge(exceeded.to_string()),
        }
    }
}
