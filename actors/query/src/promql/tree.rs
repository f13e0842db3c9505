//! A parsed expression.

use millpond_core::time::{Span, Timestamp};
use promql_parser::label::Matcher;

use super::{eval::LabelSet, window::Function};

pub const NAME: &str = "__name__";
pub const DEVICE: &str = "device";
pub const TYPE: &str = "type";
pub const SITE: &str = "site";
/// The alerts, as Prometheus names them, and the labels that only they have.
pub const ALERTS: &str = "ALERTS";
pub const ALERT_NAME: &str = "alertname";
pub const ALERT_STATE: &str = "alertstate";
pub const SEVERITY: &str = "severity";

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
    Call(Call, Vec<Node>),
    Binary(Box<Binary>),
    Aggregate(Box<Aggregate>),
    Subquery(Box<Subquery>),
}

/// The values of a selector, or a function of them.
#[derive(Clone, Debug)]
pub struct Leaf {
    pub selector: Selector,
    pub function: Function,
    /// `None`: as far back as the newest value counts.
    pub range: Option<Span>,
    pub shift: Shift,
    pub is_in_subquery: bool,
}

#[derive(Clone, Debug)]
pub struct Selector {
    /// `None` when the matchers choose among all metrics.
    pub metric: Option<String>,
    pub names: Vec<Matcher>,
    /// Of the other labels.
    pub matchers: Vec<Matcher>,
}

/// `offset` and `@`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shift {
    pub offset: Span,
    pub at: Option<At>,
}

#[derive(Clone, Copy, Debug)]
pub enum At {
    Start,
    End,
    Time(Timestamp),
}

/// A function over the values that an expression has at all multiples of `step` in a range.
#[derive(Clone, Debug)]
pub struct Subquery {
    pub function: Function,
    pub of: Node,
    pub range: Span,
    pub step: Span,
    pub shift: Shift,
}

/// A function of the values at one time.
#[derive(Clone, Debug)]
pub enum Call {
    /// Of each value and up to two numbers. `None` removes the value.
    Each(fn(f64, [f64; 2]) -> Option<f64>),
    Math(fn(f64) -> f64),
    Vector,
    Scalar,
    Timestamp,
    /// With the labels of its result.
    Absent(LabelSet),
    Sort(Order),
    /// The regular expression is on the source label.
    Replace {
        label: String,
        replacement: String,
        source: Matcher,
    },
    Join {
        label: String,
        separator: String,
        sources: Vec<String>,
    },
    HistogramQuantile,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Ascending,
    Descending,
}

#[derive(Clone, Copy, Debug)]
pub enum Operator {
    Arithmetic(fn(f64, f64) -> f64),
    Comparison(fn(&f64, &f64) -> bool),
    And,
    Or,
    Unless,
}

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
    /// The labels that the result gets from the other side.
    pub included: Vec<String>,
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

#[derive(Clone, Debug, PartialEq)]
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
    /// With the label that gets the value.
    CountValues(String),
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

impl Plan {
    /// The order of the series in a result for one time.
    pub fn order(&self) -> Option<Order> {
        match &self.root {
            Node::Call(Call::Sort(order), _) => Some(*order),
            Node::Aggregate(aggregate) if matches!(aggregate.across, Across::Top(_)) => Some(Order::Descending),
            Node::Aggregate(aggregate) if matches!(aggregate.across, Across::Bottom(_)) => Some(Order::Ascending),
            _ => None,
        }
    }
}

impl Node {
    /// The aggregations that can take the series of a leaf one by one.
    pub fn totals(&mut self) -> Vec<&mut Node> {
        let is_total = match self {
            Node::Aggregate(aggregate) => {
                use Across::{Avg, Bottom, Count, Group, Max, Min, Sum, Top};
                let by_type = match &aggregate.by {
                    Labels::Only(labels) => labels.iter().all(|label| label == TYPE),
                    Labels::Without(_) => false,
                };
                let is_foldable = match aggregate.across {
                    Sum | Avg | Min | Max | Count | Group => by_type,
                    Top(_) | Bottom(_) => aggregate.by == Labels::Only(Vec::new()),
                    _ => false,
                };
                is_foldable && matches!(aggregate.of, Node::Leaf(_))
            }
            _ => false,
        };
        match self {
            _ if is_total => vec![self],
            Node::Number(_) | Node::Time | Node::Leaf(_) | Node::Subquery(_) => Vec::new(),
            Node::Call(_, args) => args.iter_mut().flat_map(Node::totals).collect(),
            Node::Aggregate(aggregate) => aggregate.of.totals(),
            Node::Binary(binary) => binary.left.totals().into_iter().chain(binary.right.totals()).collect(),
        }
    }
}
