//! What the checks have found, and how it is shown.

use serde::Serialize;

/// A problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Short name of what is affected, such as `clock`.
    pub subject: &'static str,
    pub what: String,
    pub why: String,
    /// A command that fixes it.
    pub fix: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub findings: Vec<Finding>,
    /// Measured values without a problem.
    pub notes: Vec<(&'static str, String)>,
}

impl Report {
    pub fn find(
        &mut self,
        subject: &'static str,
        what: impl Into<String>,
        why: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.findings.push(Finding { subject, what: what.into(), why: why.into(), fix: fix.into() });
    }

    pub fn note(&mut self, subject: &'static str, what: impl Into<String>) {
        self.notes.push((subject, what.into()));
    }

    /// One finding per line.
    pub fn json(&self) -> String {
        let line = |finding| serde_json::to_string(finding).unwrap_or_default() + "\n";
        self.findings.iter().map(line).collect()
    }

    pub fn text(&self, styled: bool) -> String {
        let (red, green, off) = if styled { ("\x1b[31m", "\x1b[32m", "\x1b[0m") } else { ("", "", "") };
        let mut text = String::new();
        for (subject, what) in &self.notes {
            text.push_str(&format!("{green}ok{off}       {subject}: {what}\n"));
        }
        for Finding { subject, what, why, fix } in &self.findings {
            text.push_str(&format!("{red}problem{off}  {subject}: {what}\n         {why}\n         fix: {fix}\n"));
        }
        text.push_str(&match self.findings.len() {
            0 => "nothing is wrong\n".to_owned(),
            1 => "1 problem\n".to_owned(),
            many => format!("{many} problems\n"),
        });
        text
    }
}
