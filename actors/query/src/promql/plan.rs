//! Parses expressions and checks that they are supported.

use millpond_core::time::{Span, Timestamp};
use promql_parser::{
    label::{MatchOp, Matcher},
    parser::{
        self, AtModifier, BinModifier, Expr, LabelModifier, Offset, VectorMatchCardinality, VectorSelector, token,
    },
};

use super::{
    eval::LabelSet,
    functions::{EACH, MATH, OF_DATES},
    tree::{
        ALERTS, Across, Aggregate, At, Binary, Call, Labels, Leaf, NAME, Node, Operator, Order, Plan, SITE, Selector,
        Shift, Side, Subquery,
    },
    window::{FUNCTIONS, Function},
};

/// Maximum length of an expression in bytes.
const BYTES_MAX: usize = 64 << 10;
/// The same without the strings. Parsed expressions are as deeply nested as they are long, and are dropped recursively.
const CODE_BYTES_MAX: usize = 2000;
const DEPTH_MAX: usize = 50;
const REPLACEMENT_BYTES_MAX: usize = 1024;
/// The step of a subquery that names none: the default of Prometheus' `evaluation_interval`.
const SUBQUERY_STEP: Span = Span::from_secs(60);

const OPERATORS: [(token::TokenId, Operator); 16] = [
    (token::T_ADD, Operator::Arithmetic(|a, b| a + b)),
    (token::T_SUB, Operator::Arithmetic(|a, b| a - b)),
    (token::T_MUL, Operator::Arithmetic(|a, b| a * b)),
    (token::T_DIV, Operator::Arithmetic(|a, b| a / b)),
    (token::T_MOD, Operator::Arithmetic(|a, b| a % b)),
    (token::T_POW, Operator::Arithmetic(f64::powf)),
    (token::T_ATAN2, Operator::Arithmetic(f64::atan2)),
    (token::T_EQLC, Operator::Comparison(f64::eq)),
    (token::T_NEQ, Operator::Comparison(f64::ne)),
    (token::T_LSS, Operator::Comparison(f64::lt)),
    (token::T_LTE, Operator::Comparison(f64::le)),
    (token::T_GTR, Operator::Comparison(f64::gt)),
    (token::T_GTE, Operator::Comparison(f64::ge)),
    (token::T_LAND, Operator::And),
    (token::T_LOR, Operator::Or),
    (token::T_LUNLESS, Operator::Unless),
];

/// Checks the length of an expression, and returns its regular expressions with their quotes.
fn scan(text: &str) -> Result<Vec<&str>, String> {
    let (mut quote, mut escaped, mut is_comment, mut code) = (None, false, false, 0);
    let (mut last, mut regexes) = (' ', Vec::new());
    for (at, c) in text.char_indices() {
        match quote {
            // The parser panics at such an escape.
            Some(_) if escaped && !c.is_ascii() => return Err(format!("`\\{c}` is not a valid escape")),
            Some(_) if escaped => escaped = false,
            Some((open, start)) if c == open => {
                // That of `label_replace` is its last argument.
                let is_last = last == ',' && text[at + 1..].trim_start().starts_with([')', '#']);
                regexes.extend((last == '~' || is_last).then(|| &text[start..=at]));
                (quote, last) = (None, c);
            }
            Some(_) => escaped = c == '\\',
            None if is_comment || c == '#' => is_comment = !matches!(c, '\r' | '\n'),
            None if matches!(c, '"' | '\'' | '`') => quote = Some((c, at)),
            None => (code, last) = (code + c.len_utf8(), if c.is_whitespace() { last } else { c }),
        }
    }
    if text.len() > BYTES_MAX || code > CODE_BYTES_MAX {
        return Err("the expression is too long".to_owned());
    }
    Ok(regexes)
}

/// The memory that [`parse`] would need for regular expressions. More than `bytes_max` means any more.
///
/// # Errors
/// When the expression is too long, or a regular expression is invalid.
pub fn regex_bytes(text: &str, bytes_max: usize) -> Result<usize, String> {
    let mut bytes = 0;
    for literal in scan(text)? {
        let Some(left) = bytes_max.checked_sub(bytes) else { break };
        bytes += caught(|| super::regex::bytes(literal, left))?;
    }
    Ok(bytes)
}

/// # Errors
/// A description of what is not supported.
pub fn parse(text: &str) -> Result<Plan, String> {
    scan(text)?;
    let parsed = caught(|| parser::parse(text)).map_err(|why| why.trim_end().to_owned())?;
    let mut plan = Plan { root: Node::Number(0.0), leaves: Vec::new(), needs_sites: false };
    plan.root = plan.node(&parsed, 0)?;
    Ok(plan)
}

/// A selector alone, as in `match[]`.
///
/// # Errors
/// As [`parse`].
pub fn selector(text: &str) -> Result<Selector, String> {
    let mut plan = parse(text)?;
    match (plan.root, plan.leaves.pop()) {
        (Node::Leaf(_), Some(Leaf { selector, range: None, function: Function::Last, .. })) => Ok(selector),
        _ => Err(format!("`{text}` is not a selector, such as METRIC{{device=\"NAME\"}}")),
    }
}

/// Parses a duration in Prometheus' notation: `5m`, `1h30m`, `1w`.
pub fn length(text: &str) -> Option<Span> {
    caught(|| promql_parser::util::parse_duration(text)).ok().and_then(span)
}

/// The parser panics at some input, such as durations that are too long.
fn caught<T>(parse: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let parsed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(parse));
    parsed.unwrap_or_else(|_| Err("the expression is invalid".to_owned()))
}

fn span(duration: std::time::Duration) -> Option<Span> {
    i64::try_from(duration.as_nanos()).ok().map(Span)
}

fn unsupported<T>(what: &str) -> Result<T, String> {
    Err(format!("{what} is not supported"))
}

impl Plan {
    fn node(&mut self, expr: &Expr, depth: usize) -> Result<Node, String> {
        if depth > DEPTH_MAX {
            return Err("the expression is too deeply nested".to_owned());
        }
        match expr {
            Expr::NumberLiteral(number) => Ok(Node::Number(number.val)),
            Expr::Paren(inner) => self.node(&inner.expr, depth + 1),
            Expr::Unary(inner) => Ok(Node::Call(Call::Math(|value| -value), vec![self.node(&inner.expr, depth + 1)?])),
            Expr::VectorSelector(selector) => self.leaf(selector, Function::Last, None),
            Expr::Call(call) => {
                self.call(call.func.name, &call.args.args.iter().map(|arg| bare(arg)).collect::<Vec<_>>(), depth)
            }
            Expr::Binary(binary) => self.binary(binary, depth),
            Expr::Aggregate(aggregate) => self.aggregate(aggregate, depth),
            Expr::MatrixSelector(_) | Expr::Subquery(_) => {
                Err("a range needs a function, such as avg_over_time".to_owned())
            }
            Expr::StringLiteral(_) => unsupported("a string as the result"),
            Expr::Extension(_) => unsupported("this extension"),
        }
    }

    fn leaf(&mut self, selector: &VectorSelector, function: Function, range: Option<Span>) -> Result<Node, String> {
        let (shift, selector) = (shift(selector.offset.as_ref(), selector.at.as_ref())?, self.selector(selector)?);
        if selector.metric.as_deref() == Some(ALERTS) && (range.is_some() || function != Function::Last) {
            return Err("a function over ALERTS needs a subquery, such as ALERTS[1h:1m]".to_owned());
        }
        self.leaves.push(Leaf { selector, function: function.shifted(shift)?, range, shift, is_in_subquery: false });
        Ok(Node::Leaf(self.leaves.len() - 1))
    }

    fn selector(&mut self, VectorSelector { name, matchers, .. }: &VectorSelector) -> Result<Selector, String> {
        if !matchers.or_matchers.is_empty() {
            return unsupported("`or` between labels");
        }
        let (names, matchers): (Vec<_>, Vec<_>) = matchers.matchers.iter().cloned().partition(|one| one.name == NAME);
        self.needs_sites |= matchers.iter().any(|matcher| matcher.name == SITE);
        let named = names.iter().find(|matcher| matcher.op == MatchOp::Equal).map(|matcher| matcher.value.clone());
        Ok(Selector { metric: name.clone().or(named), names, matchers })
    }

    /// A function of a selector with a range, or of a subquery.
    fn over(&mut self, function: Function, of: &Expr, depth: usize) -> Result<Node, String> {
        let length =
            |of| span(of).filter(|length| *length > Span::ZERO).ok_or("a range or step must be longer than 0s");
        match of {
            Expr::MatrixSelector(matrix) => self.leaf(&matrix.vs, function, Some(length(matrix.range)?)),
            Expr::Subquery(inner) => {
                let (before, shift) = (self.leaves.len(), shift(inner.offset.as_ref(), inner.at.as_ref())?);
                let (range, step) = (length(inner.range)?, inner.step.map_or(Ok(SUBQUERY_STEP), length)?);
                let of = self.node(&inner.expr, depth + 1)?;
                self.leaves[before..].iter_mut().for_each(|leaf| leaf.is_in_subquery = true);
                Ok(Node::Subquery(Box::new(Subquery { function: function.shifted(shift)?, of, range, step, shift })))
            }
            _ => Err("the function needs a range".to_owned()),
        }
    }

    fn call(&mut self, name: &str, args: &[&Expr], depth: usize) -> Result<Node, String> {
        let over = match (name, args) {
            ("quantile_over_time", [share, of]) => Some((Function::Quantile(number(share)?), of)),
            ("predict_linear", [of, seconds]) => Some((Function::Predict(number(seconds)?), of)),
            ("double_exponential_smoothing", [of, level, trend]) => {
                Some((Function::Smooth(factor(level)?, factor(trend)?), of))
            }
            (_, [of]) => named(&FUNCTIONS, name).map(|function| (function, of)),
            _ => None,
        };
        if let Some((function, of)) = over {
            return self.over(function, of, depth);
        }
        let (call, args) = match (name, args) {
            ("time", []) => return Ok(Node::Time),
            ("pi", []) => return Ok(Node::Number(std::f64::consts::PI)),
            ("timestamp", [Expr::VectorSelector(of)]) if of.name.as_deref() != Some(ALERTS) => {
                return self.leaf(of, Function::Timestamp, None);
            }
            ("absent_over_time", [of]) => {
                return Ok(Node::Call(Call::Absent(fixed_labels(of)), vec![self.over(Function::Present, of, depth)?]));
            }
            ("absent", [of]) => (Call::Absent(fixed_labels(of)), args),
            ("timestamp", _) => (Call::Timestamp, args),
            ("vector", _) => (Call::Vector, args),
            ("scalar", _) => (Call::Scalar, args),
            ("sort", _) => (Call::Sort(Order::Ascending), args),
            ("sort_desc", _) => (Call::Sort(Order::Descending), args),
            ("histogram_quantile", _) => (Call::HistogramQuantile, args),
            ("label_replace", [_, label, replacement, source, regex]) => {
                let (label, replacement) = (self.label(label)?, text(replacement)?);
                if replacement.len() > REPLACEMENT_BYTES_MAX {
                    return Err(format!("a replacement has at most {REPLACEMENT_BYTES_MAX} bytes"));
                }
                self.needs_sites |= text(source)? == SITE;
                let source = Matcher::new_matcher(token::T_EQL_REGEX, text(source)?, text(regex)?)?;
                (Call::Replace { label, replacement, source }, &args[..1])
            }
            ("label_join", [_, label, separator, sources @ ..]) => {
                let sources = sources.iter().map(|source| self.label(source)).collect::<Result<_, _>>()?;
                (Call::Join { label: self.label(label)?, separator: text(separator)?, sources }, &args[..1])
            }
            _ => {
                let math = named(&MATH, name).or(named(&OF_DATES, name)).map(Call::Math);
                let Some(call) = math.or(named(&EACH, name).map(Call::Each)) else {
                    return unsupported(&format!("the function `{name}`"));
                };
                if args.is_empty() {
                    return Ok(Node::Call(call, vec![Node::Call(Call::Vector, vec![Node::Time])]));
                }
                (call, args)
            }
        };
        Ok(Node::Call(call, args.iter().map(|arg| self.node(arg, depth + 1)).collect::<Result<_, _>>()?))
    }

    fn binary(&mut self, binary: &parser::BinaryExpr, depth: usize) -> Result<Node, String> {
        let Some(operator) = named(&OPERATORS, binary.op.id()) else { return unsupported(&format!("`{}`", binary.op)) };
        let default = BinModifier::default();
        let modifier = binary.modifier.as_ref().unwrap_or(&default);
        let (many, included) = match &modifier.card {
            VectorMatchCardinality::ManyToOne(labels) => (Some(Side::Left), labels.labels.clone()),
            VectorMatchCardinality::OneToMany(labels) => (Some(Side::Right), labels.labels.clone()),
            VectorMatchCardinality::OneToOne | VectorMatchCardinality::ManyToMany => (None, Vec::new()),
        };
        if modifier.fill_values.lhs.is_some() || modifier.fill_values.rhs.is_some() {
            return unsupported("`fill`");
        }
        self.needs_sites |= included.iter().any(|label| label == SITE);
        let on = self.labels(modifier.matching.as_ref(), Labels::Without(Vec::new()));
        let (left, right) = (self.node(&binary.lhs, depth + 1)?, self.node(&binary.rhs, depth + 1)?);
        Ok(Node::Binary(Box::new(Binary {
            operator,
            left,
            right,
            returns_bool: modifier.return_bool,
            on,
            many,
            included,
        })))
    }

    fn aggregate(&mut self, aggregate: &parser::AggregateExpr, depth: usize) -> Result<Node, String> {
        let param = || aggregate.param.as_deref().map(bare).ok_or("a parameter is missing");
        let across = match aggregate.op.id() {
            token::T_SUM => Across::Sum,
            token::T_AVG => Across::Avg,
            token::T_MIN => Across::Min,
            token::T_MAX => Across::Max,
            token::T_COUNT => Across::Count,
            token::T_GROUP => Across::Group,
            token::T_STDDEV => Across::Stddev,
            token::T_STDVAR => Across::Stdvar,
            token::T_QUANTILE => Across::Quantile(number(param()?)?),
            token::T_TOPK => Across::Top(number(param()?)?.max(0.0) as usize),
            token::T_BOTTOMK => Across::Bottom(number(param()?)?.max(0.0) as usize),
            token::T_COUNT_VALUES => Across::CountValues(self.label(param()?)?),
            _ => return unsupported(&format!("`{}`", aggregate.op)),
        };
        let by = self.labels(aggregate.modifier.as_ref(), Labels::Only(Vec::new()));
        let of = self.node(&aggregate.expr, depth + 1)?;
        Ok(Node::Aggregate(Box::new(Aggregate { across, of, by })))
    }

    fn labels(&mut self, modifier: Option<&LabelModifier>, default: Labels) -> Labels {
        let Some(modifier) = modifier else { return default };
        let labels = modifier.labels().labels.clone();
        self.needs_sites |= !modifier.is_include() || labels.iter().any(|label| label == SITE);
        if modifier.is_include() { Labels::Only(labels) } else { Labels::Without(labels) }
    }

    /// The name of a label as a parameter.
    fn label(&mut self, expr: &Expr) -> Result<String, String> {
        let name = Some(text(expr)?).filter(|name| !name.is_empty()).ok_or("the name of a label is empty")?;
        self.needs_sites |= name == SITE;
        Ok(name)
    }
}

fn named<K: PartialEq<N>, N, T: Copy>(all: &[(K, T)], name: N) -> Option<T> {
    all.iter().find(|(known, _)| *known == name).map(|(_, found)| *found)
}

/// Without its parentheses. Those of a string stay, because the limit on regular expressions does not look into them.
fn bare(expr: &Expr) -> &Expr {
    match expr {
        Expr::Paren(inner) if !matches!(*inner.expr, Expr::StringLiteral(_)) => bare(&inner.expr),
        _ => expr,
    }
}

fn shift(offset: Option<&Offset>, at: Option<&AtModifier>) -> Result<Shift, String> {
    let offset = match offset {
        None => Some(Span::ZERO),
        Some(Offset::Pos(by)) => span(*by),
        Some(Offset::Neg(by)) => span(*by).map(|by| Span(-by.0)),
    };
    let at = at.map(|at| match at {
        AtModifier::Start => Some(At::Start),
        AtModifier::End => Some(At::End),
        AtModifier::At(at) => {
            at.duration_since(std::time::UNIX_EPOCH).ok().and_then(span).map(|at| At::Time(Timestamp(at.0)))
        }
    });
    let at = at.map(|at| at.ok_or("the time after `@` is out of range")).transpose()?;
    Ok(Shift { offset: offset.ok_or("the offset is too long")?, at })
}

/// The labels that a selector gives exactly one value.
fn fixed_labels(expr: &Expr) -> LabelSet {
    let all = match expr {
        Expr::VectorSelector(selector) => &selector.matchers.matchers[..],
        Expr::MatrixSelector(matrix) => &matrix.vs.matchers.matchers,
        _ => &[],
    };
    let is_alone = |one: &&Matcher| all.iter().filter(|other| other.name == one.name).count() == 1;
    let fixed = all.iter().filter(|one| one.op == MatchOp::Equal && one.name != NAME && !one.value.is_empty());
    fixed.filter(is_alone).map(|one| (one.name.clone().into(), one.value.clone())).collect()
}

fn text(expr: &Expr) -> Result<String, String> {
    match expr {
        Expr::StringLiteral(text) => Ok(text.val.clone()),
        _ => unsupported("a parameter that is not a plain string"),
    }
}

/// A parameter, which must be the same at all times.
fn number(expr: &Expr) -> Result<f64, String> {
    match bare(expr) {
        Expr::NumberLiteral(number) => return Ok(number.val),
        Expr::Unary(inner) => return number(&inner.expr).map(|value| -value),
        Expr::Binary(binary) => {
            if let Some(Operator::Arithmetic(of)) = named(&OPERATORS, binary.op.id()) {
                return Ok(of(number(&binary.lhs)?, number(&binary.rhs)?));
            }
        }
        _ => {}
    }
    unsupported("a parameter that is not a number")
}

fn factor(expr: &Expr) -> Result<f64, String> {
    Ok(Some(number(expr)?).filter(|factor| 0.0 < *factor && *factor < 1.0).ok_or("a factor must be between 0 and 1")?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(text: &str) -> String {
        let plan = parse(text).unwrap_or_else(|why| panic!("{text}: {why}"));
        let leaves = plan.leaves.iter().map(|leaf| {
            let Selector { metric, matchers, .. } = &leaf.selector;
            let metric = metric.as_deref().unwrap_or("*");
            let matchers = matchers.iter().map(|matcher| format!("{}{}{}", matcher.name, matcher.op, matcher.value));
            let over = leaf.range.map(|range| format!(" {:?} {range}", leaf.function)).unwrap_or_default();
            let offset = if leaf.shift.offset == Span::ZERO {
                String::new()
            } else {
                format!(" - {}s", leaf.shift.offset.as_secs_f64())
            };
            format!("{metric}{{{}}}{over}{offset}", matchers.collect::<Vec<_>>().join(","))
        });
        leaves.collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn selectors_and_functions_are_read() {
        let check = |text: &str, expected: &str| assert_eq!(shown(text), expected, "{text}");
        check(r#"temperature{device="press-1"}"#, "temperature{device=press-1}");
        check(r#" {device='a"b', __name__ = "oil.temp"} "#, r#"oil.temp{device=a"b}"#);
        check(r#"t{device=~"press-1|oven\\.2",}"#, r"t{device=~press-1|oven\.2}");
        check(r#"t{device!~"(press-.*|x)",type!="oven"}"#, "t{device!~(press-.*|x),type!=oven}");
        check(r#"avg_over_time(t{device="d"}[1h30m])"#, "t{device=d} Avg 1h30m");
        check(r#"max_over_time({"oil.temp", device="d"}[1w])"#, "oil.temp{device=d} Max 7d");
        check("quantile_over_time(0.9, t[5m] offset 1h)", "t{} Quantile(0.9) 5m - 3600s");
        check("sum by (type) (rate(a[5m])) / count without (device) (b) * 100", "a{} Rate 5m; b{}");
        check("topk(3, t) > bool 5", "t{}");
        check(r#"{__name__=~"a|b",host="x"}"#, "*{host=x}");
    }

    #[test]
    fn the_node_can_combine_devices_for_simple_aggregations() {
        let check = |text: &str, expected: usize| {
            let mut plan = parse(text).expect(text);
            assert_eq!(plan.root.totals().len(), expected, "{text}");
        };
        check("avg(t)", 1);
        check("100 * count by (type) (t) / -max(avg_over_time(t[1m]))", 2);
        check("topk(3, sum by (type) (t))", 1);
        check("sum by (device) (t) + sum without (type) (t) + quantile(0.5, t) + sum(t * 2)", 0);
    }

    #[test]
    fn the_rest_is_refused_by_name() {
        let check = |text: &str, what: &str| {
            let why = parse(text).expect_err(text);
            assert!(why.contains(what), "{text}: {why}");
        };
        check("", "");
        check("histogram_count(t)", "`histogram_count`");
        check("t[5m]", "a range needs a function");
        check("rate(ALERTS[5m])", "needs a subquery");
        check("avg_over_time(t)", "");
        check("avg_over_time(t[soon])", "");
        check("avg_over_time(t[0s])", "");
        check("t @ -5", "`@`");
        check("predict_linear(t[5m] @ 5, 1)", "`@`");
        check("t{device=\"x", "");
        check("1+", "");
        check("rate(t[1e300])", "");
        check("rate(t[99999999999999999999y])", "");
        check("limitk(1, t)", "`limitk`");
        check("topk(scalar(t), t)", "a parameter that is not a number");
        check("label_replace(t, 'a', 'b', 'c', ('d'))", "");
    }

    #[test]
    fn long_and_nested_expressions_are_refused() {
        for open in ["(", "abs("] {
            let nested =
                |depth: usize| format!("{}t{}", open.repeat(depth), ")".repeat(open.matches('(').count() * depth));
            assert!(parse(&nested(20)).is_ok(), "{open}");
            assert!(parse(&nested(300)).is_err_and(|why| why.contains("nested")), "{open}");
            assert!(parse(&nested(60_000)).is_err_and(|why| why.contains("too long")), "{open}");
        }
        let many: Vec<String> = (0..2000).map(|number| format!("oven-{number}")).collect();
        assert!(parse(&format!("t{{device=~\"{}\"}}", many.join("|"))).is_ok(), "a choice of many devices");
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "[a-z_(){}\\[\\]=~\"'\\\\|.*+,0-9 é@:^-]{0,60}") {
            let _ = parse(&text);
        }

        #[test]
        fn brackets_and_chains_count_together(levels in prop::collection::vec((0..3usize, 0..40usize), 0..12)) {
            let mut text = "t".to_owned();
            for (kind, terms) in &levels {
                text = format!("{}({text}{})", ["", "abs", "sum"][*kind], "+t".repeat(*terms));
            }
            let depth_min: usize = levels.iter().map(|(_, terms)| terms).sum();
            prop_assert!(parse(&text).is_err() || depth_min <= DEPTH_MAX);
        }

        #[test]
        fn no_string_makes_it_panic(text in "[a-zux0-9'\\\\|.*+é]{0,20}") {
            let _ = parse(&format!("t{{device=~\"{text}\"}}"));
        }
    }
}
