//! Reads the text format of Prometheus. Labels become part of the name, as the tags of line protocol do.

use millpond_core::{batch::UNTIMED, time::Timestamp};
use millpond_payload::{Datum, Reading};

/// Samples, and lines that are malformed.
pub fn samples(text: &str) -> impl Iterator<Item = Result<Reading, &str>> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| sample(line).ok_or(line))
}

fn sample(line: &str) -> Option<Reading> {
    let (name, mut rest) = word(line)?;
    let mut labels = Vec::new();
    if let Some(inside) = rest.strip_prefix('{') {
        rest = inside.trim_start();
        while !rest.starts_with('}') {
            let (label, after) = word(rest)?;
            let (value, after) = quoted(after.strip_prefix('=')?.trim_start())?;
            // An empty label is the same as none.
            labels.extend((!value.is_empty()).then(|| format!("{label}={value}")));
            rest = after.trim_start_matches([',', ' ', '\t']);
        }
        rest = &rest[1..];
    }
    labels.sort();
    let name = if labels.is_empty() { name.to_owned() } else { format!("{name}{{{}}}", labels.join(",")) };
    // An exemplar follows a `#`.
    let mut numbers = rest.split('#').next()?.split_whitespace();
    let value = Datum::Float(numbers.next()?.parse().ok()?);
    let time = match numbers.next().map(str::parse::<f64>).transpose().ok()? {
        // OpenMetrics has seconds.
        Some(at) => Timestamp::from_millis((if at < 1e11 { at * 1000.0 } else { at }).round().clamp(0.0, 9e12) as i64),
        None => UNTIMED,
    };
    Some(Reading { time, ..Reading::new(name, value) })
}

fn word(text: &str) -> Option<(&str, &str)> {
    let end =
        text.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | ':' | '.' | '-')).filter(|end| *end > 0)?;
    Some((&text[..end], text[end..].trim_start()))
}

/// The text between quotes, with its escapes, and what follows.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let (text, mut is_escaped) = (text.strip_prefix('"')?, false);
    let end = text.bytes().position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    })?;
    Some((&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_sorted_and_may_contain_anything() {
        let text = "# HELP\r\nup 1\r\n\nload{z=\"a\\\"} #\",empty=\"\", cpu=\"0\",} 2.5e1 1760000000123 # {id=\"x\"} 1\n<html>\nload{a 1";
        let load = Reading::new("load{cpu=0,z=a\\\"} #}", Datum::Float(25.0));
        let load = Reading { time: Timestamp::from_millis(1_760_000_000_123), ..load };
        assert_eq!(
            Vec::from_iter(samples(text)),
            [Ok(Reading::new("up", Datum::Float(1.0))), Ok(load), Err("<html>"), Err("load{a 1")]
        );
    }
}
