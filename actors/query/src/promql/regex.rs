//! Estimates the memory of regular expressions before the parser compiles them, which it does without a limit for all
//! of them together.

use promql_parser::parser::{self, Expr};
use regex_automata::nfa::thompson::{Compiler, Config};

/// What any expression needs, mostly for the cache of its search.
const BASE_BYTES: usize = 128 << 10;
/// A class such as `\w` has hundreds of ranges in Unicode, before any limit of the compiler applies.
const CLASS_BYTES: usize = 16 << 10;
/// An expression has automata for both directions, and tables that are derived from them.
const AUTOMATA: usize = 3;

/// The memory of the regular expression in a string of PromQL, with its quotes. More than `bytes_max` means any more.
///
/// # Errors
/// When it is not a valid expression.
pub fn bytes(literal: &str, bytes_max: usize) -> Result<usize, String> {
    let Expr::VectorSelector(selector) = parser::parse(&format!("a{{b={literal}}}"))? else { return Ok(BASE_BYTES) };
    let Some(text) = selector.matchers.matchers.first().map(|matcher| &matcher.value) else { return Ok(BASE_BYTES) };
    let classes: usize = [r"\w", r"\W", r"\p", r"\P"].iter().map(|class| text.matches(class).count()).sum();
    let least = BASE_BYTES + classes * CLASS_BYTES;
    if least > bytes_max {
        return Ok(least);
    }
    let config = Config::new().nfa_size_limit(Some((bytes_max - least) / AUTOMATA));
    let anchored = format!("^(?:{text})$");
    for pattern in [&anchored, &with_plain_braces(&anchored)] {
        match Compiler::new().configure(config.clone()).build(pattern) {
            Ok(automaton) => return Ok(least + AUTOMATA * automaton.memory_usage()),
            Err(error) if error.size_limit().is_some() => return Ok(bytes_max.saturating_add(1)),
            Err(_) => {}
        }
    }
    Err(format!("`{text}` is not a valid regular expression"))
}

/// In Prometheus, a brace that does not begin a number of repetitions is an ordinary character.
fn with_plain_braces(pattern: &str) -> String {
    let (mut plain, mut is_escaped) = (String::new(), false);
    for (at, c) in pattern.char_indices() {
        if c == '{' && !is_escaped {
            let rest = &pattern[at + 1..];
            let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
            let end = after.strip_prefix(',').unwrap_or(after).trim_start_matches(|c: char| c.is_ascii_digit());
            plain.extend((after.len() == rest.len() || !end.starts_with('}')).then_some('\\'));
        }
        is_escaped = c == '\\' && !is_escaped;
        plain.push(c);
    }
    plain
}

#[cfg(test)]
mod tests {
    use crate::promql::plan::regex_bytes;

    const LIMIT: usize = 16 << 20;

    #[test]
    fn ordinary_expressions_fit_and_inflated_ones_do_not() {
        let fits = |text: &str| regex_bytes(text, LIMIT).expect("valid") <= LIMIT;
        let names: Vec<String> = (0..4000).map(|number| format!("press-{number}-a")).collect();
        assert!(fits(&format!(r#"t{{device=~"({})"}}"#, names.join("|"))));
        assert!(fits(r#"t{device=~"\\w+-\\d{1,4}",type!~'a{b}',site="\\w{1000}"}"#));
        assert!(!fits(r#"t{device=~"\\w{1000}"}"#));
        assert!(!fits(r#"label_replace(t, "a", "b", "c", "\\w{1000}" )"#));
        assert!(!fits(r#"t{device=~"a{b}\\w{1000}"}"#));
        assert!(!fits("t{device!~ # \"\n '\\\\w{1000}'}"));
        assert!(!fits(&format!("t{{device=~'{}'}}", r"\\w".repeat(20_000))));
        assert!(!fits(&format!("t{{{}}}", r"device=~'\\w{50}',".repeat(20))));
    }
}
