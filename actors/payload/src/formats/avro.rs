//! Avro: an `.avsc` as a table of types, by which [`read`] walks messages. <https://avro.apache.org/docs/1.12.0/specification/>

pub mod compatibility;
pub mod container;
mod json;
mod read;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use crate::declared::{Declared, FieldType};

#[derive(Debug, Default)]
pub struct Avro {
    types: Vec<Type>,
    /// The name of each, by which JSON chooses it in a union.
    names: Vec<String>,
    root: usize,
}

/// Other types are given by their positions.
#[derive(Clone, Debug, PartialEq)]
enum Type {
    Null,
    Boolean,
    /// Also `int`, which is written in the same way.
    Long,
    /// A time without a zone, with the nanoseconds of its unit.
    LocalTime(i64),
    Float,
    Double,
    String,
    /// With a size it is `fixed`, and with a scale a `decimal`.
    Bytes {
        size: Option<u64>,
        scale: Option<u64>,
    },
    Enum(Vec<String>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<Member>),
    /// Its name has been used, but not declared so far.
    Undeclared,
}

#[derive(Clone, Debug, PartialEq)]
struct Member {
    name: String,
    of: usize,
    has_default: bool,
    declared: FieldType,
}

#[derive(Default)]
struct Parser {
    avro: Avro,
    named: BTreeMap<String, usize>,
}

impl Avro {
    pub fn parse<'t>(schema: &str, imports: impl Iterator<Item = (&'t str, &'t str)>) -> Result<Avro, String> {
        let mut parser = Parser::default();
        for (name, text) in imports {
            parser.file(name, text)?;
        }
        parser.avro.root = parser.file("schema", schema)?;
        let avro = parser.avro;
        match avro.types.iter().position(|of| *of == Type::Undeclared) {
            Some(at) => Err(format!("the type `{}` is not declared (hint: add its file to `imports`)", avro.names[at])),
            None => Ok(avro),
        }
    }

    pub fn declared(&self) -> Declared {
        let records =
            self.types.iter().filter_map(|of| if let Type::Record(members) = of { Some(members) } else { None });
        Declared::of(records.flatten().map(|member| (member.name.as_str(), member.declared)))
    }

    pub fn is_record(&self) -> bool {
        matches!(self.types[self.root], Type::Record(_))
    }
}

impl Parser {
    fn file(&mut self, name: &str, text: &str) -> Result<usize, String> {
        let json: Json = serde_json::from_str(text).map_err(|error| format!("{name} is not JSON: {error}"))?;
        self.schema(&json, "").map_err(|why| format!("{name}: {why}"))
    }

    fn schema(&mut self, json: &Json, namespace: &str) -> Result<usize, String> {
        if let Json::Array(branches) = json {
            if branches.iter().any(Json::is_array) {
                return Err("a union cannot contain a union".into());
            }
            let branches = branches.iter().map(|branch| self.schema(branch, namespace)).collect::<Result<_, _>>()?;
            return Ok(self.add("union", Type::Union(branches)));
        }
        let name = match (json, &json["type"]) {
            (Json::String(name), _) | (_, Json::String(name)) => name.as_str(),
            (_, Json::Null) => return Err("a type is missing".into()),
            (_, inner) => return self.schema(inner, namespace),
        };
        let of = match (name, json["logicalType"].as_str()) {
            ("null", _) => Type::Null,
            ("boolean", _) => Type::Boolean,
            ("long", Some("local-timestamp-millis")) => Type::LocalTime(1_000_000),
            ("long", Some("local-timestamp-micros")) => Type::LocalTime(1_000),
            ("long", Some("local-timestamp-nanos")) => Type::LocalTime(1),
            ("int" | "long", _) => Type::Long,
            ("float", _) => Type::Float,
            ("double", _) => Type::Double,
            ("string", _) => Type::String,
            ("bytes", _) => Type::Bytes { size: None, scale: scale_of(json) },
            ("array", _) => Type::Array(self.schema(&json["items"], namespace)?),
            ("map", _) => Type::Map(self.schema(&json["values"], namespace)?),
            ("record" | "error" | "enum" | "fixed", _) => return self.declare(name, json, namespace),
            _ => return Ok(self.used(name, namespace)),
        };
        Ok(self.add(name, of))
    }

    fn declare(&mut self, kind: &str, json: &Json, namespace: &str) -> Result<usize, String> {
        let short = json["name"].as_str().ok_or_else(|| format!("a {kind} has no `name`"))?;
        let name = whole_name(short, json["namespace"].as_str().unwrap_or(namespace))?;
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        let at = self.position_of(&name);
        let list = |key: &str| json[key].as_array().ok_or_else(|| format!("`{name}` has no list `{key}`"));
        self.avro.types[at] = match kind {
            "enum" => {
                let symbols = list("symbols")?.iter().map(|symbol| symbol.as_str().map(str::to_owned));
                Type::Enum(symbols.collect::<Option<_>>().ok_or_else(|| format!("a symbol of `{name}` is no text"))?)
            }
            "fixed" => {
                let size = json["size"].as_u64().ok_or_else(|| format!("`{name}` has no `size`"))?;
                Type::Bytes { size: Some(size), scale: scale_of(json) }
            }
            _ => Type::Record(self.members(list("fields")?, namespace)?),
        };
        Ok(at)
    }

    fn members(&mut self, fields: &[Json], namespace: &str) -> Result<Vec<Member>, String> {
        let mut members = Vec::new();
        let mut names = BTreeSet::new();
        for field in fields {
            let name = field["name"].as_str().ok_or("a field has no `name`")?;
            if !names.insert(name) {
                return Err(format!("two fields are named `{name}`"));
            }
            let of = self.schema(&field["type"], namespace).map_err(|why| format!("field `{name}`: {why}"))?;
            let has_default = field.get("default").is_some();
            members.push(Member { name: name.to_owned(), of, has_default, declared: field_type(&field["type"]) });
        }
        Ok(members)
    }

    /// A short name is of the namespace around it, unless it is declared without one.
    fn used(&mut self, name: &str, namespace: &str) -> usize {
        let whole = whole_name(name, namespace).unwrap_or_else(|_| name.to_owned());
        let known = self.named.get(&whole).or_else(|| self.named.get(name)).copied();
        known.unwrap_or_else(|| self.position_of(&whole))
    }

    fn position_of(&mut self, name: &str) -> usize {
        if let Some(at) = self.named.get(name) {
            return *at;
        }
        let at = self.add(name, Type::Undeclared);
        self.named.insert(name.to_owned(), at);
        at
    }

    fn add(&mut self, name: &str, of: Type) -> usize {
        self.avro.names.push(name.to_owned());
        self.avro.types.push(of);
        self.avro.types.len() - 1
    }
}

fn whole_name(name: &str, namespace: &str) -> Result<String, String> {
    // Each type has a copy of its namespace.
    const BYTES_MAX: usize = 512;
    if name.len() + namespace.len() > BYTES_MAX {
        return Err(format!("a name has more than {BYTES_MAX} bytes"));
    }
    Ok(if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") })
}

/// A union counts as its branch, if it has just one besides `null`.
fn field_type(json: &Json) -> FieldType {
    if let Json::Array(branches) = json {
        let mut others = branches.iter().filter(|branch| *branch != "null");
        return others.next().filter(|_| others.next().is_none()).map_or(FieldType::Plain, field_type);
    }
    match json["logicalType"].as_str().filter(|_| json["type"] == "long") {
        Some("timestamp-millis") => FieldType::Counted(1_000_000),
        Some("timestamp-micros") => FieldType::Counted(1_000),
        Some("timestamp-nanos") => FieldType::Counted(1),
        Some("local-timestamp-millis" | "local-timestamp-micros" | "local-timestamp-nanos") => FieldType::Dated,
        _ => FieldType::Plain,
    }
}

fn scale_of(json: &Json) -> Option<u64> {
    (json["logicalType"] == "decimal").then(|| json["scale"].as_u64().unwrap_or(0))
}
