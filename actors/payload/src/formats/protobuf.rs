//! Protobuf: a `.proto` as tables of messages, by which [`read`] walks them. <https://protobuf.dev/programming-guides/proto3/>

pub mod compatibility;
mod in_order;
mod read;
mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    field_descriptor_proto::{self, Type},
};

pub use self::read::Scratch;
use self::wire::Wire;
use crate::{
    declared::{Declared, FieldType},
    forms,
};

/// The types that every `.proto` can use without their files. A schema registry lists no references for them.
const BUILT_IN: [&str; 3] = [
    include_str!("protobuf/well_known.proto"),
    include_str!("protobuf/common_types.proto"),
    include_str!("protobuf/registry_types.proto"),
];
const WELL_KNOWN_PACKAGE: &str = "google.protobuf.";
/// The parser calls itself for each level of brackets.
const BRACKETS_MAX: usize = 64;
/// These describe an event. When a sender leaves one out, it has none, and not 0 or an empty text.
const NUMBERS_OF_HEAD: [&str; 3] = ["ts", "timestamp", "seq"];
const TEXTS_OF_HEAD: [&str; 7] = ["ts", "timestamp", "device", "device_id", "quality", "region", "integrity_hash"];

#[derive(Debug, Default)]
pub struct Protobuf {
    messages: Vec<Message>,
    enums: Vec<Enum>,
    /// The messages at the top of the schema's own file.
    top: Vec<usize>,
}

#[derive(Debug)]
struct Message {
    /// With its package, and the messages around it.
    name: String,
    /// By number.
    members: Vec<Member>,
    reserved: Vec<Range<i32>>,
    /// The messages that are declared in it.
    nested: Vec<usize>,
    form: Form,
}

/// What a message stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Object,
    /// A key and a value of a map.
    Entry,
    /// The value of its only member that is set.
    Bare,
    Time,
    /// Its seconds.
    Duration,
    /// A number, of digits as text, or of digits as bytes and a scale.
    Decimal,
}

#[derive(Debug)]
struct Member {
    number: u32,
    name: String,
    /// It is one of several types for the value of a named value, and is given out as `value`.
    is_value: bool,
    kind: Kind,
    wire: Wire,
    /// As the schema writes it.
    type_name: String,
    label: Label,
    /// The bit of its `oneof`, or 0.
    choice: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Scalar(Type),
    Enum(usize),
    Message(usize),
    /// A type that no file declares, or a group.
    Missing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Label {
    /// It is zero when a message does not have it.
    Implicit,
    Optional,
    Required,
    Repeated,
}

#[derive(Debug)]
struct Enum {
    names: BTreeMap<i32, String>,
    is_null: bool,
}

/// The declarations of all files, before the types of their fields are looked up.
#[derive(Default)]
struct Declarations<'f> {
    schema: Protobuf,
    kinds: BTreeMap<String, Kind>,
    /// By position: each message, and whether its file is of proto3.
    messages: Vec<(&'f DescriptorProto, bool)>,
}

impl Protobuf {
    pub fn parse<'t>(schema: &str, imports: impl Iterator<Item = (&'t str, &'t str)>) -> Result<Protobuf, String> {
        let own = parsed("schema", schema)?;
        let mut others = BUILT_IN.iter().map(|text| parsed("a built-in file", text)).collect::<Result<Vec<_>, _>>()?;
        for (name, text) in imports {
            others.push(parsed(name, text)?);
        }
        let mut declared = Declarations::default();
        for file in &others {
            declared.file(file);
        }
        declared.schema.top = declared.file(&own);
        declared.resolved()
    }

    pub fn declared(&self) -> Declared {
        let is_built_in =
            |message: &&Message| ["google.", "confluent."].iter().any(|package| message.name.starts_with(package));
        let members = self.messages.iter().filter(|message| !is_built_in(message)).flat_map(|message| &message.members);
        Declared::of(members.map(|member| {
            let is_time = matches!(member.kind, Kind::Message(at) if self.messages[at].form == Form::Time);
            (member.key(), if is_time { FieldType::Dated } else { FieldType::Plain })
        }))
    }

    /// That of the message with this name, which may lack its package. Without a name, that of the only one at the top that no
    /// other contains.
    pub fn position_of(&self, name: Option<&str>) -> Result<usize, String> {
        let found = match name {
            Some(name) => self.named(name.trim_start_matches('.')),
            None => self.outermost(),
        };
        let names = Vec::from_iter(self.top.iter().map(|at| self.messages[*at].name.as_str())).join(", ");
        match (&found[..], name) {
            ([only], _) => Ok(*only),
            _ if self.top.is_empty() => Err("the schema has no message".into()),
            ([], Some(name)) => Err(format!("the schema has no message `{name}`, but {names}")),
            _ => Err(format!("say which message the devices send: {names}")),
        }
    }

    fn named(&self, name: &str) -> Vec<usize> {
        if let Some(exact) = self.messages.iter().position(|message| message.name == name) {
            return vec![exact];
        }
        let ending = format!(".{name}");
        let own = Vec::from_iter(self.top.iter().copied().filter(|at| self.messages[*at].name.ends_with(&ending)));
        if own.is_empty() {
            (0..self.messages.len()).filter(|at| self.messages[*at].name.ends_with(&ending)).collect()
        } else {
            own
        }
    }

    fn outermost(&self) -> Vec<usize> {
        let mut contained = BTreeSet::new();
        for (at, message) in self.messages.iter().enumerate() {
            contained.extend(message.contents().filter(|inner| *inner != at));
        }
        self.top.iter().copied().filter(|at| !contained.contains(at)).collect()
    }

    /// Each index is the position of a message in its file, or in the message before.
    pub fn position_at(&self, indexes: &[i64]) -> Option<usize> {
        let mut level = &self.top;
        let mut found = None;
        for index in indexes {
            let at = *level.get(usize::try_from(*index).ok()?)?;
            level = &self.messages[at].nested;
            found = Some(at);
        }
        found
    }

    /// Whether all that a message can contain is declared. Other parts of the files may refer to what is not.
    pub fn check_types(&self, position: usize) -> Result<(), String> {
        let mut seen = BTreeSet::from([position]);
        let mut pending = vec![position];
        while let Some(at) = pending.pop() {
            let message = &self.messages[at];
            if let Some(member) = message.members.iter().find(|member| member.kind == Kind::Missing) {
                return Err(format!("`{}.{}`: {}", message.name, member.name, member.why_missing()));
            }
            pending.extend(message.contents().filter(|inner| seen.insert(*inner)));
        }
        Ok(())
    }
}

impl Message {
    /// The positions of the messages that are its members.
    fn contents(&self) -> impl Iterator<Item = usize> {
        self.members.iter().filter_map(|member| if let Kind::Message(at) = member.kind { Some(at) } else { None })
    }

    fn reserves(&self, number: u32) -> bool {
        self.reserved.iter().any(|range| range.contains(&(number as i32)))
    }
}

impl Member {
    fn key(&self) -> &str {
        if self.is_value { "value" } else { &self.name }
    }

    fn why_missing(&self) -> String {
        match self.type_name.as_str() {
            "group" => "groups are not supported".into(),
            name => format!("the type `{name}` is not declared (hint: add its file to `imports`)"),
        }
    }
}

fn parsed(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    let mut depth = 0_usize;
    for byte in text.bytes() {
        match byte {
            b'{' => depth += 1,
            b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > BRACKETS_MAX {
            return Err(format!("{name} has more than {BRACKETS_MAX} levels of brackets"));
        }
    }
    protox_parse::parse(name, text).map_err(|error| {
        let before = error.span().and_then(|span| text.as_bytes().get(..span.start)).unwrap_or_default();
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        format!("line {line} of {name}: {error}")
    })
}

fn within(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

impl<'f> Declarations<'f> {
    /// Returns the positions of the messages at its top.
    fn file(&mut self, file: &'f FileDescriptorProto) -> Vec<usize> {
        self.declare(file.package(), &file.message_type, &file.enum_type, file.syntax() == "proto3")
    }

    fn declare(
        &mut self,
        scope: &str,
        messages: &'f [DescriptorProto],
        enums: &[EnumDescriptorProto],
        is_proto3: bool,
    ) -> Vec<usize> {
        for declared in enums {
            let name = within(scope, declared.name());
            // Of several names for a number, the first one counts.
            let names = declared.value.iter().rev().map(|value| (value.number(), value.name().to_owned())).collect();
            self.schema.enums.push(Enum { names, is_null: name == "google.protobuf.NullValue" });
            self.kinds.insert(name, Kind::Enum(self.schema.enums.len() - 1));
        }
        let mut positions = Vec::new();
        for declared in messages {
            let name = within(scope, declared.name());
            let nested = self.declare(&name, &declared.nested_type, &declared.enum_type, is_proto3);
            let reserved = declared.reserved_range.iter().map(|range| range.start()..range.end()).collect();
            let form = form_of(&name, declared);
            positions.push(self.schema.messages.len());
            self.kinds.insert(name.clone(), Kind::Message(self.schema.messages.len()));
            self.schema.messages.push(Message { name, members: Vec::new(), reserved, nested, form });
            self.messages.push((declared, is_proto3));
        }
        positions
    }

    fn resolved(mut self) -> Result<Protobuf, String> {
        for (at, (declared, is_proto3)) in self.messages.iter().enumerate() {
            let scope = &self.schema.messages[at].name;
            let mut members = Vec::from_iter(declared.field.iter().map(|field| self.member(scope, field, *is_proto3)));
            mark_values(declared, &mut members);
            members.sort_by_key(|member| member.number);
            if let Some(pair) = members.windows(2).find(|pair| pair[0].number == pair[1].number) {
                return Err(format!("`{scope}` has two fields with the number {}", pair[0].number));
            }
            self.schema.messages[at].members = members;
        }
        Ok(self.schema)
    }

    fn member(&self, scope: &str, field: &FieldDescriptorProto, is_proto3: bool) -> Member {
        let (kind, type_name) = match field.r#type.map(|_| field.r#type()) {
            Some(Type::Group) => (Kind::Missing, "group".to_owned()),
            None | Some(Type::Message | Type::Enum) => {
                (self.kind_named(scope, field.type_name()), field.type_name().to_owned())
            }
            Some(scalar) => (Kind::Scalar(scalar), scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase()),
        };
        let is_head = match kind {
            Kind::Scalar(Type::String | Type::Bytes) => TEXTS_OF_HEAD.contains(&field.name()),
            _ => NUMBERS_OF_HEAD.contains(&field.name()),
        };
        let is_message = matches!(kind, Kind::Message(_) | Kind::Missing);
        let has_presence = !is_proto3 || field.proto3_optional() || field.oneof_index.is_some() || is_message;
        let label = match field.label() {
            field_descriptor_proto::Label::Repeated => Label::Repeated,
            field_descriptor_proto::Label::Required => Label::Required,
            _ if has_presence || is_head => Label::Optional,
            _ => Label::Implicit,
        };
        let choice = field.oneof_index.and_then(|index| 1_u64.checked_shl(index as u32)).unwrap_or(0);
        let wire = Wire::of(kind);
        Member {
            number: field.number() as u32,
            name: field.name().to_owned(),
            is_value: false,
            kind,
            wire,
            type_name,
            label,
            choice,
        }
    }

    /// A name is looked up from the innermost scope outwards.
    fn kind_named(&self, mut scope: &str, name: &str) -> Kind {
        if let Some(whole) = name.strip_prefix('.') {
            return self.kinds.get(whole).copied().unwrap_or(Kind::Missing);
        }
        loop {
            if let Some(kind) = self.kinds.get(&within(scope, name)) {
                return *kind;
            }
            if scope.is_empty() {
                return Kind::Missing;
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
    }
}

/// Marks the `oneof` of a message that is a name with a value of one of several types.
fn mark_values(declared: &DescriptorProto, members: &mut [Member]) {
    let is_name = |member: &Member| member.choice == 0 && forms::is_name_key(&member.name);
    if !members.iter().any(is_name) || members.iter().any(|member| forms::is_value_key(&member.name)) {
        return;
    }
    for (index, oneof) in declared.oneof_decl.iter().enumerate().take(u64::BITS as usize) {
        let mut choices = Vec::from_iter(members.iter_mut().filter(|member| member.choice == 1 << index));
        let is_typed_value =
            |member: &&mut Member| ["value", "val"].iter().any(|word| member.name.to_lowercase().ends_with(word));
        if choices.len() > 1 && (forms::is_value_key(oneof.name()) || choices.iter().all(is_typed_value)) {
            choices.iter_mut().for_each(|member| member.is_value = true);
            return;
        }
    }
}

fn form_of(name: &str, declared: &DescriptorProto) -> Form {
    match name.strip_prefix(WELL_KNOWN_PACKAGE) {
        _ if declared.options.as_ref().is_some_and(|options| options.map_entry()) => Form::Entry,
        None if name == "google.type.Decimal" || name == "confluent.type.Decimal" => Form::Decimal,
        Some("Timestamp") => Form::Time,
        Some("Duration") => Form::Duration,
        Some(name) if name == "Struct" || name.ends_with("Value") => Form::Bare,
        _ => Form::Object,
    }
}
