//! Checks and matches topics and filters.

use millpond_core::limits::{TOPIC_BYTES_MAX, TOPIC_LEVELS_MAX};

/// Whether a message may be published on `topic`: it is not empty, has no wildcards or control characters, and is within
/// the limits.
pub fn is_topic(topic: &str) -> bool {
    // Most topics pass this loop, which is vectorized.
    let is_usual = (1..=TOPIC_BYTES_MAX.min(255)).contains(&topic.len()) && {
        let check = |(is_plain, slashes): (bool, u8), byte: u8| {
            (is_plain & (b','..0x7f).contains(&byte), slashes + u8::from(byte == b'/'))
        };
        let (is_plain, slashes) = topic.bytes().fold((true, 0), check);
        is_plain && usize::from(slashes) < TOPIC_LEVELS_MAX
    };
    is_usual || is_bounded(topic) && !topic.contains(['+', '#'])
}

/// Whether `filter` is valid for a subscription: wildcards are whole levels, and `#` is the last one.
pub fn is_filter(filter: &str) -> bool {
    if !is_bounded(filter) {
        return false;
    }
    let mut levels = filter.split('/').peekable();
    while let Some(level) = levels.next() {
        if (level.contains('#') && (level != "#" || levels.peek().is_some())) || (level.contains('+') && level != "+") {
            return false;
        }
    }
    true
}

/// Whether `filter` matches `topic`. Wildcards in the first level do not match topics that begin with `$`.
pub fn matches(filter: &str, topic: &str) -> bool {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        match (wanted, levels.next()) {
            ("#", _) => return true,
            (_, None) => return false,
            ("+", Some(_)) => {}
            (wanted, Some(level)) if wanted == level => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// The filter without `$share/GROUP/`.
pub fn pattern(filter: &str) -> &str {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    shared.map_or(filter, |(_, pattern)| pattern)
}

/// The part of `filter` before its first wildcard. Every matching topic begins with it, except that its last slash may
/// be missing (`a/#` matches `a`).
pub(crate) fn literal_prefix(filter: &str) -> &str {
    let end = filter.find(['+', '#']).unwrap_or(filter.len());
    let prefix = &filter[..end];
    if filter[end..].starts_with('#') { prefix.strip_suffix('/').unwrap_or(prefix) } else { prefix }
}

fn is_bounded(text: &str) -> bool {
    !text.is_empty()
        && text.len() <= TOPIC_BYTES_MAX
        && !text.chars().any(char::is_control)
        && text.bytes().filter(|byte| *byte == b'/').count() < TOPIC_LEVELS_MAX
}
