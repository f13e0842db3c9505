//! The options that upload the files of a format.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Options, add_keys};
use crate::config::read_text;

#[derive(Debug, clap::Args)]
pub struct SchemaFiles {
    /// The .proto or .avsc that describes the messages
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// A file whose types the schema uses; may be repeated
    #[arg(long, value_name = "FILE")]
    import: Vec<PathBuf>,
}

/// The keys of a format that hold its files.
#[derive(Serialize, Deserialize)]
struct FileKeys {
    schema: Option<String>,
    imports: Option<BTreeMap<String, String>>,
}

impl Options for SchemaFiles {
    fn apply(&self, value: &mut Value, _is_new: bool) -> anyhow::Result<Vec<(&'static str, String)>> {
        let mut keys = FileKeys::deserialize(&*value)?;
        if let Some(file) = &self.schema {
            keys.schema = Some(read_text(file)?);
        }
        for file in &self.import {
            let name = file.file_name().unwrap_or(file.as_os_str()).to_string_lossy();
            keys.imports.get_or_insert_default().insert(name.into_owned(), read_text(file)?);
        }
        add_keys(value, &keys);
        Ok(Vec::new())
    }
}
