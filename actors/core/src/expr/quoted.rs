//! Names in backticks, which CEL's parser does not know.

/// A source with `metrics["a b"]` in place of `` `a b` ``.
#[derive(Default)]
pub(super) struct Unquoted {
    pub text: String,
    /// For each character, its position in the source, from 1.
    columns: Vec<u32>,
}

impl Unquoted {
    pub fn new(source: &str) -> Unquoted {
        let mut unquoted = Unquoted::default();
        let mut quote = None;
        let mut is_escaped = false;
        for (column, c) in (1..).zip(source.chars()) {
            let written = match (quote, c) {
                (None, '`') => "metrics[\"".to_owned(),
                (Some('`'), '`') => "\"]".to_owned(),
                (Some('`'), '"' | '\\') => format!("\\{c}"),
                _ => c.to_string(),
            };
            unquoted.columns.extend(written.chars().map(|_| column));
            unquoted.text.push_str(&written);
            match (quote, c) {
                _ if is_escaped => is_escaped = false,
                (Some('"' | '\''), '\\') => is_escaped = true,
                (None, '`' | '"' | '\'') => quote = Some(c),
                (Some(open), _) if open == c => quote = None,
                _ => {}
            }
        }
        unquoted
    }

    /// Where a position of the text is in the source.
    pub fn column(&self, in_text: u32) -> u32 {
        let end = self.columns.last().map_or(1, |last| last + 1);
        self.columns.get(in_text.saturating_sub(1) as usize).copied().unwrap_or(end)
    }
}
