//! Limits the length of a query, and so the depth of its trees.
//!
//! The parser limits only brackets. Chains of operators, unions, joins and common table expressions become trees that are
//! as deep as the chains are long, and the optimizer makes further chains of what was side by side. DataFusion walks
//! these trees recursively. So the limit is on all tokens together, and the stack is large enough for it.

use datafusion::sql::sqlparser::{
    dialect::GenericDialect,
    keywords::Keyword,
    tokenizer::{Token, Tokenizer},
};
use millpond_core::limits::SQL_TOKENS_MAX;

/// The values of a list after `IN` do not count, because the list stays flat.
pub fn check(sql: &str) -> Result<(), String> {
    let tokens = Tokenizer::new(&GenericDialect {}, sql).tokenize().map_err(|error| error.to_string())?;
    let mut count = 0;
    let mut is_after_in = false;
    let mut is_in_list = false;
    for token in tokens {
        match token {
            Token::Whitespace(_) => continue,
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Comma if is_in_list => continue,
            _ => count += 1,
        }
        is_in_list = is_after_in && token == Token::LParen;
        is_after_in = matches!(token, Token::Word(word) if word.keyword == Keyword::IN);
    }
    if count > SQL_TOKENS_MAX {
        return Err(format!(
            "a query can have at most {SQL_TOKENS_MAX} words, values and signs, and this one has {count}; \
             the values in `IN (...)` do not count"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    #[test]
    fn a_long_list_of_values_is_accepted() {
        let devices = vec!["'press'"; 10_000].join(", ");
        assert_eq!(check(&format!("SELECT value FROM readings WHERE device IN ({devices})")), Ok(()));
    }

    proptest! {
        #[test]
        fn all_chains_of_a_query_count_together(chains in vec((select(LINKS), 0..500usize), 1..6)) {
            let mut sql = "SELECT 1".to_owned();
            let mut tokens = 2;
            for ((link, count), length) in chains {
                sql += &link.repeat(length);
                tokens += count * length;
            }
            prop_assert_eq!(check(&sql).is_ok(), tokens <= SQL_TOKENS_MAX);
        }
    }

    /// Each with the number of its tokens.
    const LINKS: &[(&str, usize)] = &[
        (" + 1", 2),
        ("::int", 2),
        (" IS NULL", 2),
        (" IN (1, 2)", 3),
        (" UNION SELECT 1", 3),
        (", 'readings' a", 3),
        (" FROM (SELECT 1", 4),
    ];
}
