//! InfluxDB's line protocol: `pump,host=gateway flow=118.4,starts=42i 1772439300000000000`.
//! <https://docs.influxdata.com/influxdb/v2/reference/syntax/line-protocol/>

use std::borrow::Cow;

use millpond_core::time::Timestamp;

use crate::{
    PayloadError,
    forms::Series,
    row::Field,
    sheet::{Output, Sheet},
    time,
};

/// Unit of the times in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    Nanoseconds,
    Microseconds,
    Milliseconds,
    Seconds,
    Minutes,
    Hours,
}

impl Precision {
    /// The values of InfluxDB's parameter `precision`.
    pub fn named(name: &str) -> Option<Precision> {
        Some(match name {
            "n" | "ns" => Precision::Nanoseconds,
            "u" | "us" | "µ" | "µs" => Precision::Microseconds,
            "ms" => Precision::Milliseconds,
            "s" => Precision::Seconds,
            "m" => Precision::Minutes,
            "h" => Precision::Hours,
            _ => return None,
        })
    }

    fn ns(self) -> i64 {
        [1, 1_000, 1_000_000, 1_000_000_000, 60_000_000_000, 3_600_000_000_000][self as usize]
    }
}

/// Whether a text is in line protocol, determined by its first line.
pub(super) fn is_lines(text: &str) -> bool {
    text.lines().find(|line| is_line(line)).is_some_and(|line| InfluxPoint::parse(line).is_some())
}

/// Neither empty nor a comment.
pub(super) fn is_line(line: &str) -> bool {
    !line.trim().is_empty() && !line.trim_start().starts_with('#')
}

/// Reads one line and writes its event.
pub(super) fn read<'t>(line: &'t str, sheet: &mut Sheet<'t>, out: &mut Output<'_>) -> Result<(), PayloadError> {
    let Some(line) = InfluxPoint::parse(line) else {
        return Err(PayloadError::malformed("this is not a line of InfluxDB's line protocol"));
    };
    let delivery = sheet.delivery();
    let series = Series::new(line.measurement, line.tags.into_iter(), delivery.device);
    series.begin(delivery.database.map(Cow::Borrowed), sheet)?;
    if let Some(time) = line.time {
        let at = match delivery.precision {
            Some(precision) => time.checked_mul(precision.ns()).map(Timestamp),
            None => time::of_number(Field::Signed(time)),
        };
        sheet.time = at.ok_or_else(|| PayloadError::malformed(format!("{time} is not a time")))?;
    }
    for (field, value) in line.fields {
        let name = series.metric(&field);
        match value {
            Value::Field(field) => sheet.push(&name, field),
            Value::Text(text) => sheet.push_text(&name, &text),
        }
    }
    sheet.write(out)
}

type Tag<'t> = (Cow<'t, str>, Cow<'t, str>);

struct InfluxPoint<'t> {
    measurement: Cow<'t, str>,
    tags: Vec<Tag<'t>>,
    fields: Vec<(Cow<'t, str>, Value<'t>)>,
    time: Option<i64>,
}

enum Value<'t> {
    Field(Field<'t>),
    Text(Cow<'t, str>),
}

impl<'t> InfluxPoint<'t> {
    fn parse(line: &'t str) -> Option<InfluxPoint<'t>> {
        // The format allows an equals sign in a measurement, but in practice these are pairs of names and values.
        let (measurement, mut rest) = token(line.trim(), &[',', ' ']).filter(|(name, _)| !name.contains('='))?;
        let (mut tags, mut fields) = (Vec::new(), Vec::new());
        while let Some(more) = rest.strip_prefix(',') {
            let (key, more) = token(more, &['='])?;
            let (value, more) = token(more.strip_prefix('=')?, &[',', ' '])?;
            tags.push((key, value));
            rest = more;
        }
        rest = rest.strip_prefix(' ')?.trim_start();
        loop {
            let (key, more) = token(rest, &['='])?;
            let (value, more) = value(more.strip_prefix('=')?)?;
            fields.push((key, value));
            match more.strip_prefix(',') {
                Some(more) => rest = more,
                None => {
                    let time = more.trim();
                    let time = if time.is_empty() { None } else { Some(time.parse().ok()?) };
                    return Some(InfluxPoint { measurement, tags, fields, time });
                }
            }
        }
    }
}

/// Splits the text before the first of `ends` that is not escaped with a backslash.
fn token<'t>(text: &'t str, ends: &[char]) -> Option<(Cow<'t, str>, &'t str)> {
    let mut is_escaped = false;
    let mut has_escapes = false;
    let end = text.char_indices().find(|(_, c)| {
        let is_end = !is_escaped && ends.contains(c);
        is_escaped = !is_escaped && *c == '\\';
        has_escapes |= is_escaped;
        is_end
    });
    let (token, rest) = text.split_at(end.map_or(text.len(), |(at, _)| at));
    // Neither the text before an `=` nor a value can contain an unescaped space.
    if token.is_empty() || !ends.contains(&' ') && token.contains(' ') && !has_escapes {
        return None;
    }
    Some((if has_escapes { unescaped(token, &[',', '=', ' ']) } else { Cow::Borrowed(token) }, rest))
}

/// Removes backslashes before `special` characters; others are literal.
fn unescaped(text: &str, special: &[char]) -> Cow<'static, str> {
    let mut plain = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '\\' && chars.peek().is_some_and(|next| special.contains(next)) {
            continue;
        }
        plain.push(c);
    }
    Cow::Owned(plain)
}

fn value(text: &str) -> Option<(Value<'_>, &str)> {
    if let Some(quoted) = text.strip_prefix('"') {
        let mut is_escaped = false;
        let end = quoted.find(|c| {
            let is_end = !is_escaped && c == '"';
            is_escaped = !is_escaped && c == '\\';
            is_end
        })?;
        let inner = &quoted[..end];
        let inner = if inner.contains('\\') { unescaped(inner, &['"', '\\']) } else { Cow::Borrowed(inner) };
        return Some((Value::Text(inner), &quoted[end + 1..]));
    }
    let (value, rest) = text.split_at(text.find([',', ' ']).unwrap_or(text.len()));
    let field = match value {
        "t" | "T" | "true" | "True" | "TRUE" => Field::Bool(true),
        "f" | "F" | "false" | "False" | "FALSE" => Field::Bool(false),
        _ => match value.as_bytes().last()? {
            b'i' => Field::Signed(value[..value.len() - 1].parse().ok()?),
            b'u' => Field::Unsigned(value[..value.len() - 1].parse().ok()?),
            b'0'..=b'9' | b'.' => Field::Float(value.parse().ok()?),
            _ => return None,
        },
    };
    Some((Value::Field(field), rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_is_no_line_is_not_taken_for_one() {
        for text in [
            "",
            "hello",
            "hello world",
            "flow=1",
            "pump flow",
            "pump flow=",
            "pump flow=1 noon",
            "pump, flow=1",
            "21.5;44",
        ] {
            assert!(!is_lines(text), "{text}");
        }
        for text in ["pump flow=1", "# a comment\n\npump,a=b flow=1i,on=t 12", r#"pum\ p,a\,b=c\=d text="a \"b\" c" 1"#]
        {
            assert!(is_lines(text), "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC{0,60}", like_a_line in "[a-c,= \\\\\"0-9ti.\n#]{0,60}") {
            let _ = InfluxPoint::parse(&text);
            let _ = InfluxPoint::parse(&like_a_line);
        }
    }
}
