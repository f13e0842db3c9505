//! Payloads that cannot be read without a schema: Protobuf and Avro.
//!
//! A [`Format`] has a schema that a user has uploaded, or those of a [`Registry`]. A message is walked by its schema,
//! and its values go to an [`Outlet`]: into the batch if it is a plain row, and otherwise to the general path.
//! So it has the names of the same message in JSON, and the types and the time that its schema [declares](Declared).

mod avro;
mod outlets;
mod preview;
mod protobuf;
mod registry;
#[cfg(test)]
mod tests;
mod walk;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use self::{avro::Avro, protobuf::Protobuf};
pub(crate) use self::{
    avro::container,
    outlets::{PlainRow, Translation, written},
    protobuf::Scratch,
    walk::{Container, Misfit, Outlet, decimal},
};
pub use self::{
    preview::{Preview, preview},
    registry::{Failure, Registry, Request, Unfetched},
};
use crate::{Declared, row::Leave};

/// A schema with all its imports.
pub const SCHEMA_BYTES_MAX: usize = 512 << 10;

/// The formats of a node, by name.
pub type Formats = BTreeMap<String, Format>;

/// The files of a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaFiles {
    /// The text of a `.proto` or of an `.avsc`.
    pub schema: String,
    /// The texts of the files that it refers to, by name.
    pub imports: BTreeMap<String, String>,
    /// It is a JSON Schema. Its messages are read like any JSON.
    pub is_json: bool,
}

#[derive(Debug)]
pub struct Schema(Language, Declared);

#[derive(Debug)]
enum Language {
    Protobuf(Protobuf),
    Avro(Avro),
    Json,
}

impl Schema {
    /// # Errors
    /// What is wrong with the files, and where.
    pub fn parse(files: &SchemaFiles) -> Result<Schema, String> {
        let bytes = files.schema.len() + files.imports.values().map(String::len).sum::<usize>();
        if bytes > SCHEMA_BYTES_MAX {
            return Err(format!("the schema and its imports have {bytes} bytes, more than {SCHEMA_BYTES_MAX}"));
        }
        if files.is_json {
            return Ok(Schema(Language::Json, Declared::default()));
        }
        let schema = without_mark(&files.schema);
        let imports = files.imports.iter().map(|(name, text)| (name.as_str(), without_mark(text)));
        // The schemas of Avro are JSON, and no `.proto` begins like that.
        if schema.trim_start().starts_with(['{', '[', '"']) {
            let avro = Avro::parse(schema, imports)?;
            let declared = avro.declared();
            Ok(Schema(Language::Avro(avro), declared))
        } else {
            let protobuf = Protobuf::parse(schema, imports)?;
            let declared = protobuf.declared();
            Ok(Schema(Language::Protobuf(protobuf), declared))
        }
    }
}

/// Editors on Windows begin a file with a byte order mark.
fn without_mark(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

#[derive(Clone, Debug)]
pub struct Format {
    schemas: Schemas,
    ignores_unknown_fields: bool,
}

#[derive(Clone, Debug)]
enum Schemas {
    /// With the position of the message, for Protobuf.
    Uploaded(Arc<Schema>, usize),
    Registered(Arc<Registry>),
}

/// Why a payload has no schema.
#[derive(Debug)]
pub(crate) enum Unresolved {
    Misfit(Misfit),
    /// The registry has not been asked yet.
    Unfetched(Unfetched),
    Failed(u32, Failure),
}

/// A message with the schema that it was written with.
#[derive(Debug)]
pub(crate) struct Message<'p> {
    schema: Arc<Schema>,
    /// Its position among the messages of a `.proto`.
    position: usize,
    /// Without the header of a registry.
    pub bytes: &'p [u8],
    ignores_unknown_fields: bool,
    is_registered: bool,
}

impl Format {
    /// `message` names one of a `.proto`. It can be left out if there is only one that no other contains.
    ///
    /// # Errors
    /// The key that is wrong, which is `schema` or `message`, and why.
    pub fn uploaded(files: &SchemaFiles, message: Option<&str>) -> Result<Format, (&'static str, String)> {
        let schema = Schema::parse(files).map_err(|why| ("schema", why))?;
        let position = match &schema.0 {
            Language::Protobuf(protobuf) => {
                let position = protobuf.position_of(message).map_err(|why| ("message", why))?;
                protobuf.check_types(position).map_err(|why| ("schema", why))?;
                position
            }
            _ if message.is_some() => return Err(("message", "only a schema of Protobuf has messages".into())),
            _ => 0,
        };
        Ok(Format { schemas: Schemas::Uploaded(Arc::new(schema), position), ignores_unknown_fields: false })
    }

    pub fn registered(registry: Arc<Registry>) -> Format {
        Format { schemas: Schemas::Registered(registry), ignores_unknown_fields: false }
    }

    /// Whether fields of Protobuf that the schema lacks are skipped. Otherwise their message is rejected.
    #[must_use]
    pub fn ignoring_unknown_fields(self, ignores_unknown_fields: bool) -> Format {
        Format { ignores_unknown_fields, ..self }
    }

    /// Why this would not read the messages of `earlier` as that does. A registry checks its own schemas.
    pub fn breaks(&self, earlier: &Format) -> Vec<String> {
        let (Schemas::Uploaded(new, new_at), Schemas::Uploaded(old, old_at)) = (&self.schemas, &earlier.schemas) else {
            return Vec::new();
        };
        match (&old.0, &new.0) {
            (Language::Protobuf(old), Language::Protobuf(new)) => {
                protobuf::compatibility::breaks((old, *old_at), (new, *new_at))
            }
            (Language::Avro(old), Language::Avro(new)) => avro::compatibility::breaks(old, new),
            _ => vec!["one version is Protobuf, and the other is Avro".into()],
        }
    }

    pub(crate) fn is_registered(&self) -> bool {
        matches!(self.schemas, Schemas::Registered(_))
    }

    pub(crate) fn message<'p>(&self, payload: &'p [u8]) -> Result<Message<'p>, Unresolved> {
        let ignores_unknown_fields = self.ignores_unknown_fields;
        let registry = match &self.schemas {
            Schemas::Registered(registry) => registry,
            Schemas::Uploaded(schema, position) => {
                let schema = schema.clone();
                let position = *position;
                return Ok(Message { schema, position, bytes: payload, ignores_unknown_fields, is_registered: false });
            }
        };
        let (id, mut bytes) = registry::split(payload).map_err(Unresolved::Misfit)?;
        let schema = registry.schema(id)?;
        let position = match &schema.0 {
            Language::Protobuf(protobuf) => {
                let indexes = registry::message_indexes(&mut bytes).map_err(Unresolved::Misfit)?;
                let missing = || Misfit::new(format!("the schema {id} has no message at the position {indexes:?}"));
                protobuf.position_at(&indexes).ok_or_else(missing).map_err(Unresolved::Misfit)?
            }
            Language::Avro(_) | Language::Json => 0,
        };
        Ok(Message { schema, position, bytes, ignores_unknown_fields, is_registered: true })
    }
}

impl Message<'_> {
    pub fn declared(&self) -> &Declared {
        &self.schema.1
    }

    pub fn is_json(&self) -> bool {
        matches!(self.schema.0, Language::Json)
    }

    /// Whether it can be [walked](Self::walk). Otherwise it must be [translated](Self::translate).
    #[inline]
    pub fn is_one_object(&self) -> bool {
        let is_object = match &self.schema.0 {
            Language::Protobuf(_) => true,
            Language::Avro(avro) => avro.is_record(),
            Language::Json => false,
        };
        is_object && !is_json(self.bytes)
    }

    /// Leaves unless it is a plain row without a problem.
    #[inline]
    pub fn write_row(&self, mut row: PlainRow<'_, '_>) -> Result<(), Leave> {
        match &self.schema.0 {
            Language::Protobuf(protobuf) => protobuf.walk_in_order(self.position, self.bytes, &mut row)?,
            Language::Avro(avro) => avro.walk(self.bytes, &mut row).map_err(|_| Leave)?,
            Language::Json => return Err(Leave),
        }
        row.outcome()
    }

    /// Gives its values to `outlet`, which may have got some of them when this fails.
    pub fn walk<'a>(&'a self, scratch: &mut Scratch, outlet: &mut impl Outlet<'a>) -> Result<(), Misfit> {
        match &self.schema.0 {
            Language::Protobuf(protobuf) => {
                protobuf.walk(self.position, self.bytes, self.ignores_unknown_fields, scratch, outlet)
            }
            Language::Avro(avro) => avro.walk(self.bytes, outlet),
            Language::Json => Err(Misfit::new("a JSON Schema describes no binary message")),
        }
    }

    pub fn translate(&self, translation: &mut Translation) -> Result<(), Misfit> {
        match &self.schema.0 {
            Language::Avro(avro) if is_json(self.bytes) => avro.walk_json(self.bytes, translation),
            Language::Avro(avro) => avro.walk(self.bytes, translation),
            Language::Protobuf(_) | Language::Json => Err(Misfit::new("this is JSON, and not Protobuf")),
        }
    }

    pub fn with_hint(&self, misfit: Misfit) -> Misfit {
        if self.is_registered || !matches!(self.bytes, [0, 0, _, _, _, ..]) {
            return misfit;
        }
        misfit.hint("it begins like a message of a schema registry, which needs `schema_registry`")
    }
}

/// Whether it consists of objects in JSON.
#[inline]
fn is_json(bytes: &[u8]) -> bool {
    let documents = || serde_json::Deserializer::from_slice(bytes).into_iter::<serde::de::IgnoredAny>();
    bytes.starts_with(b"{") && documents().all(|document| document.is_ok())
}
