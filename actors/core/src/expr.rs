//! Conditions, filters and enrichment, written in CEL.
//!
//! An expression only uses one event. It has no clock, no memory and no loops, so it always gives the same result, and
//! its length limits its cost.
//!
//! Differences from standard CEL:
//! - A name is a metric of the event, including dots (`motor.temperature`); others are in backticks, or in
//!   `metrics["any name"]`.
//!   `device`, `device_type` and `quality` (`good`, `uncertain`, `bad`) are text, and `ts` is the event's time in epoch
//!   milliseconds.
//! - Every number of an event is a double, whether its device wrote `20` or `20.0`. An integer that is combined with a
//!   metric in arithmetic becomes a double, so `2` works like `2.0`. A metric before `%` becomes an integer.
//! - `has(name)` is true when the event has the metric. When a condition needs a missing metric, its result is neither
//!   true nor false but [`Truth::Missing`], unless `||`, `&&` or `?:` can be decided without it.
//! - There are no macros (`all`, `exists`, `map` …), no maps, no messages and no `null`.
//!
//! `docs/reference/expressions.md` lists the functions, and a test runs its examples.

use std::{fmt, sync::Arc};

use cel::common::ast::IdedExpr;
use smallvec::SmallVec;

use crate::{
    batch::{Batch, DeviceRef, Shape},
    time::Timestamp,
    value::Value,
};

mod compile;
mod eval;
mod held;
mod math;
mod quoted;

pub(crate) use held::Held;

/// A compiled expression. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Expr {
    source: Arc<str>,
    tree: Arc<IdedExpr>,
    variables: Arc<[Variable]>,
}

/// The meaning of a name in an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Variable {
    Metric(Box<str>),
    /// A value that the caller looks up, unless the event has a metric of this name.
    Foreign(Box<str>),
    Device,
    DeviceType,
    /// The event's quality, unless it has a metric of this name.
    Quality,
    Ts,
}

/// The positions of an expression's metrics among the columns of one shape.
#[derive(Clone, Debug)]
pub struct Binding(SmallVec<Option<u16>, 4>);

/// One event, as input for an expression.
#[derive(Clone, Copy, Debug)]
pub struct EventView<'a> {
    pub batch: &'a Batch,
    pub row: usize,
    pub device: &'a str,
    /// Empty when the device has no type.
    pub device_type: &'a str,
    pub time: Timestamp,
}

/// Returns the value that a metric had before an event.
pub type Earlier<'a> = &'a (dyn Fn(&str) -> Option<Value<'a>> + Sync);

/// The value of an expression.
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Outcome {
    F64(f64),
    I64(i64),
    Bool(bool),
    Text(String),
}

/// The result of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truth {
    True,
    False,
    /// The event lacks a metric that the condition needs. Counts as false.
    Missing,
}

/// Why an expression cannot be compiled, or has no value for an event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ExprError {
    pub message: String,
    /// Position of the problem in the source, in characters from 1; `None` when it has no single position.
    pub column: Option<u32>,
}

impl Expr {
    /// Compiles an expression.
    ///
    /// # Errors
    /// Invalid syntax, unknown functions, features of CEL that this dialect does not have, and sources that are longer
    /// than [`EXPR_BYTES_MAX`](crate::limits::EXPR_BYTES_MAX) or nested deeper than
    /// [`EXPR_DEPTH_MAX`](crate::limits::EXPR_DEPTH_MAX).
    pub fn compile(source: &str) -> Result<Expr, ExprError> {
        compile::compile(source)
    }

    pub fn source(&self) -> &str {
        &self.source
    }

    /// The metrics that the expression names, in order.
    pub fn metrics(&self) -> impl Iterator<Item = &str> {
        self.variables.iter().filter_map(|variable| match variable {
            Variable::Metric(name) => Some(&**name),
            _ => None,
        })
    }

    /// The same expression, in which some names are no metrics of the event, such as those of a joined device.
    #[must_use]
    pub(crate) fn with_foreign(self, is_foreign: impl Fn(&str) -> bool) -> Expr {
        let changed = |variable: &Variable| match variable {
            Variable::Metric(name) if is_foreign(name) => Variable::Foreign(name.clone()),
            other => other.clone(),
        };
        Expr { variables: self.variables.iter().map(changed).collect(), ..self }
    }

    /// Those names, in order.
    pub(crate) fn foreign(&self) -> impl Iterator<Item = &str> {
        self.variables.iter().filter_map(|variable| match variable {
            Variable::Foreign(name) => Some(&**name),
            _ => None,
        })
    }

    /// Whether the expression uses the event's quality.
    pub fn reads_quality(&self) -> bool {
        self.variables.contains(&Variable::Quality)
    }

    /// Finds the expression's metrics in a shape. Call it once per batch, or once per shape if bindings are cached.
    pub fn bind(&self, shape: &Shape) -> Binding {
        let column = |variable: &Variable| match variable {
            Variable::Metric(name) | Variable::Foreign(name) => shape.position(name).map(|at| at as u16),
            Variable::Quality => shape.position("quality").map(|at| at as u16),
            _ => None,
        };
        Binding(self.variables.iter().map(column).collect())
    }

    /// The expression's value for an event; `None` when a metric is missing.
    ///
    /// # Errors
    /// When the types of operands do not match, on integer division by zero, and on overflow.
    pub fn eval(&self, event: &EventView<'_>) -> Result<Option<Outcome>, ExprError> {
        self.eval_bound(event, &self.bind(&event.batch.shape))
    }

    /// Like [`eval`](Self::eval), with the binding of the event's shape.
    pub fn eval_bound(&self, event: &EventView<'_>, binding: &Binding) -> Result<Option<Outcome>, ExprError> {
        eval::eval(self, event, binding, &|_| None)
    }

    /// The same, with `earlier` values for the metrics that the event lacks.
    pub(crate) fn eval_with<'a>(
        &'a self,
        event: &'a EventView<'a>,
        binding: &'a Binding,
        earlier: Earlier<'a>,
    ) -> Result<Option<Outcome>, ExprError> {
        eval::eval(self, event, binding, earlier)
    }

    /// Whether the condition holds for an event; a missing metric makes it false.
    ///
    /// # Errors
    /// Like [`eval`](Self::eval), and when the value is not a boolean.
    pub fn is_true(&self, event: &EventView<'_>) -> Result<bool, ExprError> {
        Ok(self.truth(event, &self.bind(&event.batch.shape))? == Truth::True)
    }

    /// Like [`is_true`](Self::is_true), but distinguishes false from missing.
    ///
    /// # Errors
    /// Like [`is_true`](Self::is_true).
    pub fn truth(&self, event: &EventView<'_>, binding: &Binding) -> Result<Truth, ExprError> {
        self.truth_with(event, binding, &|_| None)
    }

    /// The same, with `earlier` values for the metrics that the event lacks. `has` does not see them.
    ///
    /// # Errors
    /// Like [`is_true`](Self::is_true).
    pub fn truth_with<'a>(
        &'a self,
        event: &'a EventView<'a>,
        binding: &'a Binding,
        earlier: Earlier<'a>,
    ) -> Result<Truth, ExprError> {
        match eval::eval(self, event, binding, earlier)? {
            Some(Outcome::Bool(true)) => Ok(Truth::True),
            Some(Outcome::Bool(false)) => Ok(Truth::False),
            None => Ok(Truth::Missing),
            Some(other) => Err(ExprError {
                message: format!("a condition must be true or false, but its value is `{other}`"),
                column: None,
            }),
        }
    }

    /// Evaluates the condition for the rows of a batch: `mask[row]` is true when it holds. `devices` has one entry per
    /// run, and `types` are the names of the device types. If `mask` already has the batch's length, rows that are
    /// false in it are skipped; otherwise it is replaced.
    pub fn mask(&self, batch: &Batch, devices: &[DeviceRef], types: &[String], mask: &mut Vec<bool>) -> MaskCount {
        if mask.len() != batch.rows() {
            mask.clear();
            mask.resize(batch.rows(), true);
        }
        let binding = self.bind(&batch.shape);
        let mut count = MaskCount::default();
        for (run, known) in batch.runs().iter().zip(devices) {
            let (device, device_type) = (batch.device(run), type_name(*known, types));
            for row in run.rows() {
                if !mask[row] {
                    continue;
                }
                let event = EventView { batch, row, device, device_type, time: batch.times[row] };
                mask[row] = match self.truth(&event, &binding) {
                    Ok(truth) => {
                        count.missing += u64::from(truth == Truth::Missing);
                        truth == Truth::True
                    }
                    Err(error) => {
                        count.errors += 1;
                        count.first_error.get_or_insert(error);
                        false
                    }
                };
            }
        }
        count
    }
}

/// Rows that [`Expr::mask`] could not evaluate. They are false in the mask.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaskCount {
    pub missing: u64,
    pub errors: u64,
    pub first_error: Option<ExprError>,
}

/// The name of a device's type; empty when it has none.
pub fn type_name(device: DeviceRef, types: &[String]) -> &str {
    types.get(device.device_type as usize).map_or("", String::as_str)
}

impl EventView<'_> {
    pub fn value(&self, metric: &str) -> Option<Value<'_>> {
        self.batch.columns[self.batch.shape.position(metric)?].value(self.row)
    }

    fn metric(&self, column: Option<u16>) -> Option<Value<'_>> {
        self.batch.columns.get(usize::from(column?))?.value(self.row)
    }
}

impl Outcome {
    pub fn value(&self) -> Value<'_> {
        match self {
            Outcome::F64(x) => Value::F64(*x),
            Outcome::I64(n) => Value::I64(*n),
            Outcome::Bool(on) => Value::Bool(*on),
            Outcome::Text(text) => Value::Text(text),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::F64(v) => write!(f, "{v}"),
            Outcome::I64(v) => write!(f, "{v}"),
            Outcome::Bool(v) => write!(f, "{v}"),
            Outcome::Text(v) => f.write_str(v),
        }
    }
}

#[cfg(test)]
mod tests;
