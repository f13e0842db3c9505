//! The paths of shared state. Each is also part of a URL and of an MQTT topic.

pub const PATH_BYTES_MAX: usize = 256;

/// # Errors
/// What is wrong with the path, for people.
pub fn check_path(path: &str) -> Result<(), String> {
    if path.len() > PATH_BYTES_MAX {
        return Err(format!("a path has at most {PATH_BYTES_MAX} bytes"));
    }
    if path.split('/').any(|part| ["", ".", ".."].contains(&part)) {
        return Err(format!("{path:?} has a part that is empty, `.` or `..`: write a path like line-1/scrap"));
    }
    if path.chars().any(|letter| letter.is_control() || ['+', '#', '*'].contains(&letter)) {
        return Err(format!("{path:?} has a control character, or one of + # *"));
    }
    Ok(())
}
