//! Parses expressions and checks that they are supported.

use millpond_core::time::Span;
use promql_parser::{
    label::{MatchOp, Matcher, Matchers},
    parser::{self, BinModifier, Expr, LabelModifier, Offset, VectorMatchCardinality, VectorSelector, token},
};

use super::window::{FUNCTIONS, Function};

/// The supported expressions, for error messages.
pub const SUPPORTED: &str = "supported are selectors such as METRIC{device=~\"…\"} with the labels device, type and site; rate, \
increase, delta and functions such as avg_over_time of METRIC{…}[5m]; sum, avg, min, max, count, stddev, quantile, topk and \
bottomk with `by` or `without`; arithmetic, comparisons, and `offset`";
/// Maximum length of an expression in bytes.
const BYTES_MAX: usize = 64 << 10;
/// The same without the strings. Parsed expressions are as deeply nested as they are long, and are dropped recursively.
const CODE_BYTES_MAX: usize = 2000;
const DEPTH_MAX: usize = 50;

pub const NAME: &str = "__name__";
pub const DEVICE: &str = "device";
pub const TYPE: &str = "type";
pub const SITE: &str = "site";
/// The alerts, as Prometheus names them, and the labels that only they have.
pub const ALERTS: &str = "ALERTS";
pub const ALERT_NAME: &str = "alertname";
pub const ALERT_STATE: &str = "alertstate";
pub const SEVERITY: &str = "severity";
pub const LABELS: [&str; 7] = [NAME, DEVICE, TYPE, SITE, ALERT_NAME, ALERT_STATE, SEVERITY];

/// An expression, and the selectors in it.
#[derive(Clone, Debug)]
pub struct Plan {
    pub root: Node,
    pub leaves: Vec<Leaf>,
    /// Whether the expression needs the sites of devices.
    pub needs_sites: bool,
}

#[derive(Clone, Debug)]
pub enum Node {
    Number(f64),
    /// The time of each point in seconds.
    Time,
    /// A position in [`Plan::leaves`].
    Leaf(usize),
    Negate(Box<Node>),
    Math(Math, Box<Node>),
    /// A number as a series without labels.
    Vector(Box<Node>),
    Binary(Box<Binary>),
    Aggregate(Box<Aggregate>),
}

/// The values of a selector, or a function of them.
#[derive(Clone, Debug)]
pub struct Leaf {
    pub selector: Selector,
    /// `None`: the newest value.
    pub over: Option<(Function, Span)>,
    pub offset: Span,
}

#[derive(Clone, Debug)]
pub struct Selector {
    pub metric: String,
    /// Of the labels `device`, `type` and `site`.
    pub matchers: Vec<Matcher>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Math {
    Abs,
    Ceil,
    Floor,
    Round,
    Sqrt,
    Exp,
    Ln,
    Log2,
    Log10,
}

const MATH: [(&str, Math); 9] = [
    ("abs", Math::Abs),
    ("ceil", Math::Ceil),
    ("floor", Math::Floor),
    ("round", Math::Round),
    ("sqrt", Math::Sqrt),
    ("exp", Math::Exp),
    ("ln", Math::Ln),
    ("log2", Math::Log2),
    ("log10", Math::Log10),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

const OPERATORS: [(token::TokenId, Operator); 12] = [
    (token::T_ADD, Operator::Add),
    (token::T_SUB, Operator::Subtract),
    (token::T_MUL, Operator::Multiply),
    (token::T_DIV, Operator::Divide),
    (token::T_MOD, Operator::Remainder),
    (token::T_POW, Operator::Power),
    (token::T_EQLC, Operator::Equal),
    (token::T_NEQ, Operator::NotEqual),
    (token::T_LSS, Operator::Less),
    (token::T_LTE, Operator::LessOrEqual),
    (token::T_GTR, Operator::Greater),
    (token::T_GTE, Operator::GreaterOrEqual),
];

#[derive(Clone, Debug)]
pub struct Binary {
    pub operator: Operator,
    pub left: Node,
    pub right: Node,
    /// Comparisons return 0 or 1 instead of removing values.
    pub returns_bool: bool,
    /// The labels by which series of both sides belong together.
    pub on: Labels,
    /// The side that may have several series for one of the other side.
    pub many: Option<Side>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Left,
    Right,
}

#[derive(Clone, Debug)]
pub struct Aggregate {
    pub across: Across,
    pub of: Node,
    pub by: Labels,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Across {
    Sum,
    Avg,
    Min,
    Max,
    Count,
    Group,
    Stddev,
    Stdvar,
    Quantile(f64),
    Top(usize),
    Bottom(usize),
}

/// A choice of labels.
#[derive(Clone, Debug, PartialEq)]
pub enum Labels {
    Only(Vec<String>),
    Without(Vec<String>),
}

impl Labels {
    pub fn has(&self, label: &str) -> bool {
        match self {
            Labels::Only(labels) => labels.iter().any(|of| of == label),
            Labels::Without(labels) => label != NAME && labels.iter().all(|of| of != label),
        }
    }
}

impl Node {
    /// The aggregations whose result follows from the totals of a leaf.
    pub fn totals(&mut self) -> Vec<&mut Node> {
        let is_total = match self {
            Node::Aggregate(aggregate) => {
                use Across::{Avg, Count, Group, Max, Min, Sum};
                let by_type = match &aggregate.by {
                    Labels::Only(labels) => labels.iter().all(|label| label == TYPE),
                    Labels::Without(_) => false,
                };
                by_type
                    && matches!(aggregate.of, Node::Leaf(_))
                    && matches!(aggregate.across, Sum | Avg | Min | Max | Count | Group)
            }
            _ => false,
        };
        match self {
            _ if is_total => vec![self],
            Node::Number(_) | Node::Time | Node::Leaf(_) => Vec::new(),
            Node::Negate(inner) | Node::Math(_, inner) | Node::Vector(inner) => inner.totals(),
            Node::Aggregate(aggregate) => aggregate.of.totals(),
            Node::Binary(binary) => binary.left.totals().into_iter().chain(binary.right.totals()).collect(),
        }
    }
}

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
                regexes.extend((last == '~').then(|| &text[start..=at]));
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
    let parsed = caught(|| parser::parse(text)).map_err(|why| format!("{}; {SUPPORTED}", why.trim_end()))?;
    let mut plan = Plan { root: Node::Number(0.0), leaves: Vec::new(), needs_sites: false };
    plan.root = plan.node(&parsed, 0).map_err(|why| format!("{why}; {SUPPORTED}"))?;
    Ok(plan)
}

/// A selector alone, as in `match[]`.
///
/// # Errors
/// As [`parse`].
pub fn selector(text: &str) -> Result<Selector, String> {
    let mut plan = parse(text)?;
    match (plan.root, plan.leaves.pop()) {
        (Node::Leaf(_), Some(Leaf { selector, over: None, .. })) => Ok(selector),
        _ => Err(format!("`{text}` is not a selector; {SUPPORTED}")),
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
            Expr::Unary(inner) => Ok(Node::Negate(Box::new(self.node(&inner.expr, depth + 1)?))),
            Expr::VectorSelector(selector) => self.leaf(selector, None),
            Expr::Call(call) => self.call(call, depth),
            Expr::Binary(binary) => self.binary(binary, depth),
            Expr::Aggregate(aggregate) => self.aggregate(aggregate, depth),
            Expr::MatrixSelector(_) => Err("a range needs a function".to_owned()),
            Expr::Subquery(_) => unsupported("a subquery such as [1h:5m]"),
            Expr::StringLiteral(_) => unsupported("a string as the result"),
            Expr::Extension(_) => unsupported("this extension"),
        }
    }

    fn leaf(&mut self, selector: &VectorSelector, over: Option<(Function, Span)>) -> Result<Node, String> {
        if selector.at.is_some() {
            return unsupported("`@`");
        }
        let offset = match &selector.offset {
            None => Some(Span::ZERO),
            Some(Offset::Pos(by)) => span(*by),
            Some(Offset::Neg(by)) => span(*by).map(|by| Span(-by.0)),
        };
        let offset = offset.ok_or("the offset is too long")?;
        let selector = self.selector(selector.name.clone(), &selector.matchers)?;
        if selector.metric == ALERTS && over.is_some() {
            return unsupported("a range of ALERTS");
        }
        self.leaves.push(Leaf { selector, over, offset });
        Ok(Node::Leaf(self.leaves.len() - 1))
    }

    fn selector(&mut self, name: Option<String>, matchers: &Matchers) -> Result<Selector, String> {
        if !matchers.or_matchers.is_empty() {
            return unsupported("`or` between labels");
        }
        let (mut metric, mut rest) = (name, Vec::new());
        for matcher in &matchers.matchers {
            match matcher.name.as_str() {
                NAME if matcher.op == MatchOp::Equal => {
                    if metric.replace(matcher.value.clone()).is_some_and(|before| before != matcher.value) {
                        return Err("a metric must be named only once".to_owned());
                    }
                }
                NAME => return unsupported("`__name__` with another operator than ="),
                label => {
                    self.check_label(label)?;
                    rest.push(matcher.clone());
                }
            }
        }
        let metric = metric.filter(|metric| !metric.is_empty()).ok_or("a metric is missing")?;
        Ok(Selector { metric, matchers: rest })
    }

    fn check_label(&mut self, label: &str) -> Result<(), String> {
        self.needs_sites |= label == SITE;
        match LABELS.contains(&label) {
            true => Ok(()),
            false => Err(format!("the label `{label}` does not exist, only device, type and site")),
        }
    }

    fn call(&mut self, call: &parser::Call, depth: usize) -> Result<Node, String> {
        let name = call.func.name;
        let args: Vec<&Expr> = call.args.args.iter().map(|arg| &**arg).collect();
        let over = FUNCTIONS.iter().find(|(known, _)| *known == name).map(|(_, function)| *function);
        let over = match (over, args.as_slice()) {
            (None, [share, _]) if name == "quantile_over_time" => Some(Function::Quantile(number(share)?)),
            (over, _) => over,
        };
        if let (Some(function), Some(last)) = (over, args.last()) {
            let Expr::MatrixSelector(matrix) = last else {
                return unsupported(&format!("{name} of anything but a selector with a range"));
            };
            let range = span(matrix.range).filter(|range| *range > Span::ZERO);
            return self.leaf(&matrix.vs, Some((function, range.ok_or("a range must be longer than 0s")?)));
        }
        let math = MATH.iter().find(|(known, _)| *known == name).map(|(_, math)| *math);
        match (name, math, args.as_slice()) {
            ("time", _, []) => Ok(Node::Time),
            ("vector", _, [inner]) => Ok(Node::Vector(Box::new(self.node(inner, depth + 1)?))),
            (_, Some(math), [inner]) => Ok(Node::Math(math, Box::new(self.node(inner, depth + 1)?))),
            (_, Some(_), _) => unsupported(&format!("a second argument of {name}")),
            _ => unsupported(&format!("the function `{name}`")),
        }
    }

    fn binary(&mut self, binary: &parser::BinaryExpr, depth: usize) -> Result<Node, String> {
        let operator = OPERATORS.iter().find(|(token, _)| *token == binary.op.id()).map(|(_, operator)| *operator);
        let Some(operator) = operator else { return unsupported(&format!("`{}`", binary.op)) };
        let default = BinModifier::default();
        let modifier = binary.modifier.as_ref().unwrap_or(&default);
        let many = match &modifier.card {
            VectorMatchCardinality::ManyToOne(labels) if labels.labels.is_empty() => Some(Side::Left),
            VectorMatchCardinality::OneToMany(labels) if labels.labels.is_empty() => Some(Side::Right),
            VectorMatchCardinality::OneToOne => None,
            _ => return unsupported("a label in group_left or group_right"),
        };
        if modifier.fill_values.lhs.is_some() || modifier.fill_values.rhs.is_some() {
            return unsupported("`fill`");
        }
        let on = self.labels(modifier.matching.as_ref(), Labels::Without(Vec::new()))?;
        let (left, right) = (self.node(&binary.lhs, depth + 1)?, self.node(&binary.rhs, depth + 1)?);
        Ok(Node::Binary(Box::new(Binary { operator, left, right, returns_bool: modifier.return_bool, on, many })))
    }

    fn aggregate(&mut self, aggregate: &parser::AggregateExpr, depth: usize) -> Result<Node, String> {
        let param = || number(aggregate.param.as_deref().ok_or("a parameter is missing")?);
        let across = match aggregate.op.id() {
            token::T_SUM => Across::Sum,
            token::T_AVG => Across::Avg,
            token::T_MIN => Across::Min,
            token::T_MAX => Across::Max,
            token::T_COUNT => Across::Count,
            token::T_GROUP => Across::Group,
            token::T_STDDEV => Across::Stddev,
            token::T_STDVAR => Across::Stdvar,
            token::T_QUANTILE => Across::Quantile(param()?),
            token::T_TOPK => Across::Top(param()?.max(0.0) as usize),
            token::T_BOTTOMK => Across::Bottom(param()?.max(0.0) as usize),
            _ => return unsupported(&format!("`{}`", aggregate.op)),
        };
        let by = self.labels(aggregate.modifier.as_ref(), Labels::Only(Vec::new()))?;
        let of = self.node(&aggregate.expr, depth + 1)?;
        Ok(Node::Aggregate(Box::new(Aggregate { across, of, by })))
    }

    fn labels(&mut self, modifier: Option<&LabelModifier>, default: Labels) -> Result<Labels, String> {
        let Some(modifier) = modifier else { return Ok(default) };
        let labels = modifier.labels().labels.clone();
        labels.iter().try_for_each(|label| self.check_label(label))?;
        self.needs_sites |= !modifier.is_include();
        Ok(if modifier.is_include() { Labels::Only(labels) } else { Labels::Without(labels) })
    }
}

/// A parameter, which must be a number.
fn number(expr: &Expr) -> Result<f64, String> {
    match expr {
        Expr::NumberLiteral(number) => Ok(number.val),
        Expr::Paren(inner) => number(&inner.expr),
        Expr::Unary(inner) => number(&inner.expr).map(|value| -value),
        _ => unsupported("a parameter that is not a number"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(text: &str) -> String {
        let plan = parse(text).unwrap_or_else(|why| panic!("{text}: {why}"));
        let leaves = plan.leaves.iter().map(|leaf| {
            let Selector { metric, matchers } = &leaf.selector;
            let matchers = matchers.iter().map(|matcher| format!("{}{}{}", matcher.name, matcher.op, matcher.value));
            let over = leaf.over.map(|(function, range)| format!(" {function:?} {range}")).unwrap_or_default();
            let offset =
                if leaf.offset == Span::ZERO { String::new() } else { format!(" - {}s", leaf.offset.as_secs_f64()) };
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
            assert!(why.contains(what) && why.contains("supported"), "{text}: {why}");
        };
        check("", "");
        check("deriv(t[5m])", "`deriv`");
        check("t[5m]", "a range needs a function");
        check("t{host=\"x\"}", "`host`");
        check("sum by (host) (t)", "`host`");
        check("{device=\"x\"}", "a metric is missing");
        check("{__name__=~\"t.*\"}", "`__name__`");
        check("avg_over_time(t)", "");
        check("avg_over_time(t[soon])", "");
        check("avg_over_time(t[0s])", "");
        check("max_over_time(rate(t[5m])[1h:5m])", "max_over_time");
        check("t and u", "`and`");
        check("t @ 5", "`@`");
        check("t{device=\"x", "");
        check("1+", "");
        check("rate(t[1e300])", "");
        check("rate(t[99999999999999999999y])", "");
        check("count_values(\"v\", t)", "`count_values`");
        check("topk(scalar(t), t)", "a parameter that is not a number");
        check("t * on (device) group_left (type) u", "group_left");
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
        fn no_string_makes_it_panic(text in "[a-zux0-9'\\\\|.*+é]{0,20}") {
            let _ = parse(&format!("t{{device=~\"{text}\"}}"));
        }
    }
}
