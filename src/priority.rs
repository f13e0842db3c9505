//! Adds priorities to messages under systemd, whose journal reads `<3>` to `<7>` at the start of each line.

use tracing::Level;

use crate::world::os;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Priority {
    Error = 3,
    Warning = 4,
    Info = 6,
    Debug = 7,
}

impl Priority {
    pub fn of(level: Level) -> Priority {
        match level {
            Level::ERROR => Priority::Error,
            Level::WARN => Priority::Warning,
            Level::INFO => Priority::Info,
            _ => Priority::Debug,
        }
    }

    /// The text with the priority before each of its lines.
    pub fn mark(self, text: &str) -> String {
        text.split_inclusive('\n').map(|line| format!("<{}>{line}", self as u8)).collect()
    }
}

/// Writes to stderr, with the priority when systemd's journal reads it.
pub fn complain(priority: Priority, text: &str) {
    match os::stderr_is_journal() {
        true => eprint!("{}", priority.mark(text)),
        false => eprint!("{text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_has_the_priority() {
        assert_eq!(Priority::Error.mark("error: one\nhint: two\n"), "<3>error: one\n<3>hint: two\n");
        assert_eq!(Priority::of(Level::TRACE).mark("x"), "<7>x");
    }
}
