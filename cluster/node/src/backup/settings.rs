//! The section `backup` of the configuration.

use std::path::PathBuf;

use millpond_core::{problem::SpecProblem, time::Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Regular backups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BackupSettings {
    /// Directory for the backups of this node, as an absolute path. It must exist, so that a missing disk is noticed, and
    /// no other node can use it. It contains the node's keys: protect it like the node. Default: unset, which means no
    /// regular backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<PathBuf>,
    /// How often the node makes a backup. At least 1m. The node reports a problem when the last one is older than twice
    /// this time. Default: 1d.
    pub every: Span,
    /// Number of backups to keep, from 1 to 1000. Default: 7.
    #[schemars(range(min = 1, max = 1000))]
    pub keep: u32,
    /// More files for each backup, such as the configuration and certificates, as absolute paths. Default: none.
    pub files: Vec<PathBuf>,
}

impl Default for BackupSettings {
    fn default() -> BackupSettings {
        BackupSettings { target: None, every: Span::from_secs(86_400), keep: 7, files: Vec::new() }
    }
}

impl BackupSettings {
    /// What the types do not exclude.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        let paths = self.files.iter().enumerate().map(|(at, path)| (format!("backup.files[{at}]"), path));
        for (place, path) in self.target.iter().map(|path| ("backup.target".to_owned(), path)).chain(paths) {
            if !path.is_absolute() {
                let problem = SpecProblem::new(place, format!("`{}` is not an absolute path", path.display()));
                found.push(problem.hint("for example \"/mnt/backup/edge-1\""));
            }
        }
        if self.every < Span::from_secs(60) {
            found.push(SpecProblem::new("backup.every", "must be at least 1m").hint("for example \"1d\""));
        }
        found
    }
}
