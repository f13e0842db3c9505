//! How the program ends: exit codes (after `sysexits.h`) that scripts may rely on, and how an error is shown.

use std::{io, process::ExitCode};

use crate::{
    commands::styled,
    config::Problems,
    priority::{Priority, complain},
};

pub const OK: ExitCode = ExitCode::SUCCESS;
pub const FAILED: ExitCode = ExitCode::FAILURE;

/// The kind of a failure. In the chain of an error, it decides the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Failure {
    /// Invalid input: a bad row, a damaged journal.
    BadInput = 65,
    /// A file that is missing or cannot be read.
    NoInput = 66,
    /// The node cannot be reached, or is not ready.
    Unavailable = 69,
    /// Another process uses the data directory.
    InUse = 75,
    /// The login was refused or lacks a permission.
    Refused = 77,
    /// The configuration has errors.
    BadConfig = 78,
}

/// The list for `--help`.
pub const CODES_HELP: &str = "Exit codes:
  0   success
  1   failure for a reason that is not listed here
  2   invalid command line
  65  invalid input, such as a bad row or a damaged journal
  66  a file is missing or cannot be read
  69  the node cannot be reached or is not ready
  75  another process uses the data directory
  77  the login was refused or lacks a permission
  78  the configuration has errors";

/// An error for the user: cause, hint, page in `docs/errors/` and exit code. Its source is the underlying error.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct UserError {
    message: String,
    hints: Vec<String>,
    code: Option<&'static str>,
    failure: Option<Failure>,
    source: Option<anyhow::Error>,
}

impl UserError {
    pub fn new(message: impl Into<String>) -> UserError {
        UserError { message: message.into(), hints: Vec::new(), code: None, failure: None, source: None }
    }

    /// A command to run or a thing to change.
    pub fn hint(mut self, hint: impl Into<String>) -> UserError {
        self.hints.push(hint.into());
        self
    }

    pub fn code(mut self, code: &'static str) -> UserError {
        self.code = Some(code);
        self
    }

    pub fn failure(mut self, failure: Failure) -> UserError {
        self.failure = Some(failure);
        self
    }

    pub fn because(mut self, source: impl Into<anyhow::Error>) -> UserError {
        self.source = Some(source.into());
        self
    }
}

/// Shows an error on stderr and returns the exit code.
pub fn report(error: &anyhow::Error) -> ExitCode {
    if is_broken_pipe(error) {
        // The reader has closed our output, as `head` does.
        return OK;
    }
    if let Some(problems) = error.downcast_ref::<Problems>() {
        complain(Priority::Error, &format!("{}\n", problems.render(styled())));
        return ExitCode::from(Failure::BadConfig as u8);
    }
    complain(Priority::Error, &render(error));
    let failure = error.chain().find_map(|cause| cause.downcast_ref::<UserError>().and_then(|told| told.failure));
    failure.map_or(FAILED, |failure| ExitCode::from(failure as u8))
}

fn render(error: &anyhow::Error) -> String {
    use std::fmt::Write;
    let told = || error.chain().filter_map(|cause| cause.downcast_ref::<UserError>());
    let mut text = String::from("error");
    if let Some(code) = told().find_map(|told| told.code) {
        let _ = write!(text, "[{code}]");
    }
    let _ = writeln!(text, ": {error}");
    for cause in error.chain().skip(1) {
        let _ = writeln!(text, "  caused by: {cause}");
    }
    for hint in told().flat_map(|told| &told.hints) {
        let _ = writeln!(text, "hint: {hint}");
    }
    if let Some(code) = told().find_map(|told| told.code) {
        let _ = writeln!(text, "hint: `millpond explain {code}` explains this error");
    }
    text
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|e| e.kind() == io::ErrorKind::BrokenPipe))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_shows_its_causes_then_its_hints() {
        let error = anyhow::Error::from(
            UserError::new("cannot open the journal")
                .hint("stop the other node")
                .code("MP0403")
                .failure(Failure::InUse)
                .because(io::Error::other("locked")),
        );
        let expected = "error[MP0403]: cannot open the journal\n  caused by: locked\nhint: stop the other node\nhint: `millpond explain MP0403` explains this error\n";
        assert_eq!(render(&error), expected);
    }

    #[test]
    fn every_failure_is_in_the_help() {
        for failure in [
            Failure::BadInput,
            Failure::NoInput,
            Failure::Unavailable,
            Failure::InUse,
            Failure::Refused,
            Failure::BadConfig,
        ] {
            assert!(CODES_HELP.contains(&format!("\n  {}  ", failure as u8)), "{failure:?}");
        }
    }
}
