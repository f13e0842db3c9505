//! Translates the programs of `remap`, which are in the Vector Remap Language, statement by statement.
//!
//! A statement is translated whole or not at all. What an untranslated one may have set is unknown to later ones.

use std::collections::{BTreeMap, BTreeSet};

use logos::Logos;
use millpond_core::{expr::Expr, time::Timestamp, zone::Zone};
use millpond_payload::{Conventions, Delivery, PayloadDecoder};

/// What the sources of Vector add to a record. The node stores none of them.
const ADDED: [&str; 8] =
    ["message", "source_type", "timestamp", "topic", "partition", "offset", "message_key", "headers"];

/// The names under which an event tells its device.
const DEVICES: [&str; 2] = ["device", "device_id"];

#[derive(Clone, Copy, Debug, PartialEq, Logos)]
#[logos(skip r"[ \t\r]+")]
#[logos(skip(r"#[^\n]*", allow_greedy = true))]
enum Token<'a> {
    #[regex(r"(\.[A-Za-z_@][A-Za-z0-9_@]*)+", |lexer| &lexer.slice()[1..])]
    Field(&'a str),
    /// A variable, a function or a keyword.
    #[regex(r"[A-Za-z_][A-Za-z0-9_]*!?", |lexer| lexer.slice().trim_end_matches('!'))]
    Word(&'a str),
    #[regex(r"[0-9]+(\.[0-9]+)?", |lexer| lexer.slice().parse().ok())]
    Number(f64),
    #[regex(r#""([^"\\]|\\.)*""#, |lexer| &lexer.slice()[1..lexer.slice().len() - 1])]
    Text(&'a str),
    #[regex(r"==|!=|<=|>=|&&|\|\||\|=|\?\?|[-+*/<>!=(){}\[\],:.;\n]")]
    Sign(&'a str),
    #[regex(r"[a-z]'([^'\\]|\\.)*'")]
    Other,
}

use Token::{Field, Number, Sign, Text, Word};

/// What the programs after one source do to its records.
#[derive(Debug, Default)]
pub struct Remap {
    /// The record's fields are those of the event. Before that, `.message` is its text.
    pub is_parsed: bool,
    /// Paths in the record.
    pub time: Option<String>,
    pub device: Option<String>,
    pub time_zone: Option<String>,
    /// Expressions over the metrics of the record.
    pub set: BTreeMap<String, String>,
    pub dropped: BTreeSet<String>,
    /// The variable that has the parsed record.
    record: Option<String>,
    variables: BTreeMap<String, String>,
    unknown: BTreeSet<String>,
}

impl Remap {
    /// `is_parsed`: the source decodes JSON itself.
    pub fn new(is_parsed: bool) -> Remap {
        Remap { is_parsed, ..Remap::default() }
    }

    /// Returns the lines that it cannot translate, with their numbers.
    pub fn add<'a>(&mut self, program: &'a str) -> Vec<(usize, &'a str)> {
        let mut left = BTreeSet::new();
        for (tokens, lines) in statements(program) {
            if self.translate(&tokens).is_none() {
                let targets = tokens.array_windows().filter(|[_, next]| matches!(next, Sign("=" | "|=" | ",")));
                for [target, _] in targets {
                    match target {
                        Field(name) => _ = self.unknown.insert((*name).to_owned()),
                        Word(name) => _ = self.variables.remove(*name),
                        _ => {}
                    }
                }
                left.extend(lines);
            }
        }
        let lines = (1..).zip(program.lines().map(str::trim));
        lines.filter(|(number, _)| left.contains(number)).collect()
    }

    fn translate(&mut self, tokens: &[Token<'_>]) -> Option<()> {
        let (target, value) = match tokens {
            [Word("del"), Sign("("), Field(name), Sign(")")] => {
                self.delete(name);
                return Some(());
            }
            [target, Sign("=" | "|="), value @ ..] | [target, Sign(","), Word(_), Sign("="), value @ ..] => {
                (target, value)
            }
            _ => return None,
        };
        match (target, value) {
            (Sign("."), value) if self.is_record(value) => self.is_parsed = true,
            (Word(name), value) if self.is_record(value) => self.record = Some((*name).to_owned()),
            (Field("timestamp" | "ts"), value) => self.date(value)?,
            (Field(name), [Word("del"), Sign("("), Field(old), Sign(")")]) => {
                self.assign(name, &[Field(old)])?;
                self.delete(old);
            }
            (Field(name), value) => self.assign(name, value)?,
            (Word(name), value) => _ = self.variables.insert((*name).to_owned(), self.expression(value)?),
            _ => return None,
        }
        Some(())
    }

    /// Whether a value is the record as an object.
    fn is_record(&self, tokens: &[Token<'_>]) -> bool {
        match tokens {
            [Word(name)] => self.record.as_deref() == Some(name),
            [Word("parse_json"), Sign("("), text @ .., Sign(")")] => {
                !self.is_parsed && without_assertions(text) == [Field("message")]
            }
            [Word("object"), Sign("("), inner @ .., Sign(")")]
            | [Word("merge"), Sign("("), Sign("."), Sign(","), inner @ .., Sign(")")] => self.is_record(inner),
            _ => false,
        }
    }

    fn delete(&mut self, name: &str) {
        self.set.remove(name);
        self.unknown.remove(name);
        if self.is_parsed && !ADDED.contains(&name) {
            self.dropped.insert(name.to_owned());
        }
    }

    fn assign(&mut self, name: &str, value: &[Token<'_>]) -> Option<()> {
        if DEVICES.contains(&name) {
            self.device = Some(self.path(value)?.to_owned());
            return Some(());
        }
        let expression = self.expression(value)?;
        self.unknown.remove(name);
        self.set.insert(name.to_owned(), expression);
        Some(())
    }

    /// The path of a value that is as the record has it.
    fn path<'a>(&self, tokens: &[Token<'a>]) -> Option<&'a str> {
        match *without_assertions(tokens) {
            [Word(variable), Field(path)] => (self.record.as_deref() == Some(variable)).then_some(path),
            [Field(path)] => {
                let is_changed =
                    self.set.contains_key(path) || self.dropped.contains(path) || self.unknown.contains(path);
                let is_added = ADDED.contains(&path) && path != "timestamp";
                (self.is_parsed && !is_changed && !is_added).then_some(path)
            }
            _ => None,
        }
    }

    fn date(&mut self, value: &[Token<'_>]) -> Option<()> {
        let [Word(function), Sign("("), arguments @ .., Sign(")")] = value else { return None };
        let mut arguments = arguments.split(|token| *token == Sign(","));
        let path = self.path(arguments.next()?)?;
        let text = |argument: &[Token<'_>]| match argument {
            [Text(text)] | [Word(_), Sign(":"), Text(text)] => Some((*text).to_owned()),
            _ => None,
        };
        let texts: Vec<String> = arguments.map(text).collect::<Option<_>>()?;
        match (*function, &texts[..]) {
            // The node tells the unit by the size of the number.
            ("from_unix_timestamp" | "to_timestamp", [] | [_]) => {}
            ("parse_timestamp", [format]) if is_understood(format) => {}
            ("parse_timestamp", [format, zone]) if is_understood(format) && Zone::named(zone).is_some() => {
                self.time_zone = Some(zone.clone());
            }
            _ => return None,
        }
        self.time = Some(path.to_owned());
        Some(())
    }

    /// The same in CEL. The operators of both languages bind alike.
    fn expression(&self, mut tokens: &[Token<'_>]) -> Option<String> {
        let mut text = String::new();
        while !tokens.is_empty() {
            let (part, length) = match tokens {
                [Word("precision"), Sign(":"), ..] => (String::new(), 2),
                [Word(function), Sign("("), ..] => (format!("{}(", function_of(function)?), 2),
                [Word(_), Field(_), ..] => (metric(self.path(&tokens[..2])?), 2),
                [Field(name), ..] if self.set.contains_key(*name) && !self.unknown.contains(*name) => {
                    (format!("({})", self.set[*name]), 1)
                }
                [Field(_), ..] => (metric(self.path(&tokens[..1])?), 1),
                [Word(word @ ("true" | "false")), ..] => ((*word).to_owned(), 1),
                [Word(name), ..] => (format!("({})", self.variables.get(*name)?), 1),
                // Vector divides whole numbers with a fraction.
                [Number(number), ..] => (format!("{number:?}"), 1),
                [Text(text), ..] if !text.contains("{{") => (format!("\"{text}\""), 1),
                [Sign(sign @ ("(" | ")" | "!")), ..] => ((*sign).to_owned(), 1),
                [Sign(","), ..] => (", ".to_owned(), 1),
                [Sign(sign @ ("+" | "-" | "*" | "/" | "<" | ">" | "<=" | ">=" | "==" | "!=" | "&&" | "||")), ..] => {
                    (format!(" {sign} "), 1)
                }
                _ => return None,
            };
            text += &part;
            tokens = &tokens[length..];
        }
        Expr::compile(&text).is_ok().then_some(text)
    }
}

/// Those that mean the same in both languages. An assertion of a type becomes parentheses.
fn function_of(name: &str) -> Option<&str> {
    match name {
        "abs" | "round" | "floor" | "ceil" => Some(name),
        "to_float" => Some("double"),
        "to_int" => Some("int"),
        "float" | "int" | "string" | "bool" => Some(""),
        _ => None,
    }
}

fn metric(path: &str) -> String {
    let reads_it = |text: &str| Expr::compile(text).is_ok_and(|expr| expr.metrics().eq([path]));
    if reads_it(path) { path.to_owned() } else { format!("metrics[\"{path}\"]") }
}

fn without_assertions<'t, 'a>(tokens: &'t [Token<'a>]) -> &'t [Token<'a>] {
    match tokens {
        [Word("string" | "to_string" | "int" | "to_int"), Sign("("), inner @ .., Sign(")")] => inner,
        _ => tokens,
    }
}

/// Whether the node reads times of a `strftime` format rightly. The sample has a day that could be a month.
fn is_understood(format: &str) -> bool {
    let sample = jiff::Timestamp::constant(1_772_643_967, 0);
    let format = if format == "%+" { "%FT%T%:z" } else { format };
    let Ok(text) = jiff::fmt::strtime::format(format, &sample.to_zoned_datetime(jiff::tz::TimeZone::UTC)) else {
        return false;
    };
    let time = Timestamp::from_millis(sample.as_millisecond());
    let payload = serde_json::json!({ "device": "sample", "ts": text, "value": 1 }).to_string();
    let conventions = Conventions::default();
    let mut decoder = PayloadDecoder::new();
    let received = time.saturating_add(millpond_core::time::Span::from_secs(1));
    drop(decoder.decode(&Delivery::new(&conventions, received), &payload.into()));
    decoder.finish().iter().any(|inbound| inbound.batch.times == [time])
}

/// The statements, each with the numbers of its lines. One continues while a bracket is open, and after an operator.
fn statements(program: &str) -> Vec<(Vec<Token<'_>>, BTreeSet<usize>)> {
    let mut all = vec![(Vec::new(), BTreeSet::new())];
    let mut depth = 0_usize;
    let mut line = 1;
    let mut counted = 0;
    for (token, span) in Token::lexer(program).spanned() {
        line += program[counted..span.start].matches('\n').count();
        counted = span.start;
        let token = token.unwrap_or(Token::Other);
        let Some((tokens, lines)) = all.last_mut() else { break };
        let is_open = matches!(tokens.last(), Some(Sign(sign)) if !")]}.".contains(sign));
        match token {
            Sign("\n" | ";") if depth == 0 && !is_open => all.push(Default::default()),
            Sign("\n") => {}
            _ => {
                depth = (depth + usize::from(matches!(token, Sign("(" | "[" | "{"))))
                    .saturating_sub(usize::from(matches!(token, Sign(")" | "]" | "}"))));
                tokens.push(token);
                lines.insert(line);
            }
        }
    }
    all.retain(|(tokens, _)| !tokens.is_empty());
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(program: &str) -> (Remap, Vec<usize>) {
        let mut remap = Remap::new(false);
        let left = remap.add(program).into_iter().map(|(number, _)| number).collect();
        (remap, left)
    }

    #[test]
    fn it_parses_dates_renames_computes_and_deletes() {
        let (remap, left) = translated(
            r#". = parse_json!(string!(.message)) # The record.
            .timestamp = parse_timestamp!(.when, format: "%d.%m.%Y %H:%M:%S", timezone: "Europe/Berlin")
            .device = del(.machine)
            .celsius = (to_float!(.oil.fahrenheit) - 32) * 5 /
                9
            .hot, err = .celsius > 80
            .kind = del(.device_type); del(.offset)"#,
        );
        assert_eq!(left, [0; 0]);
        let found = [remap.time, remap.time_zone, remap.device].map(Option::unwrap);
        assert_eq!(found, ["when", "Europe/Berlin", "machine"]);
        let celsius = "(double(oil.fahrenheit) - 32.0) * 5.0 / 9.0";
        let set = [celsius, &format!("({celsius}) > 80.0"), "metrics[\"device_type\"]"];
        assert_eq!(Vec::from_iter(remap.set.values()), set);
        assert_eq!(Vec::from_iter(remap.dropped), ["device_type", "machine"]);
    }

    #[test]
    fn a_variable_can_have_the_record() {
        let (remap, left) =
            translated("record = parse_json!(.message)\n.kw = record.watts / 1000\n. = merge!(., record)");
        assert_eq!((left, &*remap.set["kw"], remap.is_parsed), (vec![], "watts / 1000.0", true));
    }

    #[test]
    fn each_untranslated_line_is_named_and_so_is_what_needs_it() {
        let program =
            ".early = .a\n. = parse_json!(.message)\nif .a > 1 {\n  .b = 2\n}\n.c = .b\n.d = upcase!(.a)\n.e = .a";
        let (remap, left) = translated(program);
        assert_eq!((left, Vec::from_iter(remap.set.into_keys())), (vec![1, 3, 4, 5, 6, 7], vec!["e".to_owned()]));
    }

    #[test]
    fn a_format_of_times_is_accepted_only_if_the_node_reads_it_alike() {
        let formats = ["%+", "%F %T%.3f", "%s", "%d/%m/%Y %T", "%m.%d.%Y %T", "%Y-%j"];
        assert_eq!(formats.map(is_understood), [true, true, true, false, false, false]);
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_translated_or_named(program in r#"(\.a|\.|del|[=(){}\n,"' é#1]|parse_json!)*"#) {
            let (_, left) = translated(&program);
            proptest::prop_assert!(left.len() <= program.lines().count());
        }
    }
}
