//! `If-Match`: a change that is made only to the version that its author has read.

use millpond_query::ApiError;

/// The version of what does not exist.
pub const ABSENT: &str = "0";

/// `if_match` is a version, or a list of them in quotes, or `*` for any that exists (RFC 9110, 13.1.1).
///
/// # Errors
/// When it is given, and does not name the present version.
pub fn check(if_match: Option<&str>, present: &str) -> Result<(), ApiError> {
    let matches = |tag: &str| if tag == "*" { present != ABSENT } else { tag.trim_matches('"') == present };
    match if_match {
        Some(tags) if !tags.split(',').map(str::trim).any(matches) => {
            Err(ApiError::Outdated(format!("the version is {present} now, and nothing was changed")))
        }
        _ => Ok(()),
    }
}
