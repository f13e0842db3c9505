//! Names of devices and metrics: which are valid, and how others are changed.

use std::borrow::Cow;

use millpond_core::{
    dead_letter::Reason,
    limits::{DEVICE_NAME_BYTES_MAX, METRIC_NAME_BYTES_MAX},
};

use crate::{
    Conventions, PayloadError,
    names::{Key, Undecided},
};

/// Whether a text can be used unchanged as a device's name, which becomes a topic level.
pub(super) fn is_device(name: &str) -> bool {
    let is_plain = |b: u8| (b'0'..0x7f).contains(&b) || (0x20..b'/').contains(&b) && !matches!(b, b'+' | b'#');
    // The fast path: nearly all names contain only these bytes.
    let is_ascii = (1..=DEVICE_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain);
    is_ascii || is_name(name, DEVICE_NAME_BYTES_MAX) && !name.contains(RESERVED)
}

pub(super) fn is_metric(name: &str) -> bool {
    is_name(name, METRIC_NAME_BYTES_MAX)
}

/// Characters with a special meaning in topics.
const RESERVED: [char; 3] = ['/', '+', '#'];

/// The name for a device that its sender calls `name`: `hall-2/press-5` becomes `hall-2.press-5`. If another sender has
/// that name, it becomes `hall-2%2Fpress-5`.
///
/// # Errors
/// When the name is invalid.
pub(super) fn device<'n>(
    name: Cow<'n, str>,
    conventions: &Conventions,
    undecided: &mut Vec<Undecided>,
) -> Result<Cow<'n, str>, PayloadError> {
    check_device(&name)?;
    if !name.contains(RESERVED) {
        return Ok(name);
    }
    let plain = name.replace(RESERVED, ".");
    let key = Key::of_device(&plain, &name);
    let own = || name.replace('%', "%25").replace('/', "%2F").replace('+', "%2B").replace('#', "%23");
    match conventions.names().is_owner(key) {
        Some(true) => {}
        Some(false) => {
            let own = own();
            return check_device(&own).map(|()| Cow::Owned(own));
        }
        None => undecided.push(Undecided { key, device: plain.clone(), metric: None, own: own() }),
    }
    Ok(Cow::Owned(plain))
}

/// A device's name: text without control characters, neither empty nor too long.
pub(super) fn check_device(device: &str) -> Result<(), PayloadError> {
    if is_name(device, DEVICE_NAME_BYTES_MAX) {
        return Ok(());
    }
    let detail = format!(
        "the device's name {:?} is empty, longer than {DEVICE_NAME_BYTES_MAX} bytes, or has control characters",
        shown(device)
    );
    Err(PayloadError::new(Reason::BadDevice, detail))
}

/// Applies the rules for a device's name to a metric's name.
pub(super) fn check_metric(name: &str) -> Result<(), PayloadError> {
    if is_metric(name) {
        return Ok(());
    }
    Err(PayloadError::malformed(format!(
        "the metric's name {:?} is empty, longer than {METRIC_NAME_BYTES_MAX} bytes, or has control characters",
        shown(name)
    )))
}

/// The start of a text, for messages.
pub(super) fn shown(text: &str) -> &str {
    text.char_indices().nth(60).map_or(text, |(end, _)| &text[..end])
}

/// Neither empty nor too long, and no control characters: bytes below 0x20 and 0x7f in ASCII names, the C1 range too in
/// others.
fn is_name(name: &str, bytes_max: usize) -> bool {
    if name.is_empty() || name.len() > bytes_max {
        return false;
    }
    name.bytes().fold(true, |is_plain, byte| is_plain & (0x20..0x7f).contains(&byte))
        || !name.chars().any(char::is_control)
}
