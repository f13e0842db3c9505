//! Evaluates an expression for one event.

use std::sync::{Arc, LazyLock};

use cel::{
    Context, Env, ExecutionError, Value as Cel,
    common::{
        types::{CelBool, CelBytes, CelDouble, CelInt, CelString},
        value::CowVal,
    },
    context::VariableResolver,
};

use super::{Binding, Earlier, EventView, Expr, ExprError, Outcome, Variable};
use crate::value::Value;

/// The functions for expressions. They are constant, and created once.
static FUNCTIONS: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::default().with_optional_support(false).with_stdlib();
    env.add_extension(cel::extensions::math).expect("nothing of `math` is in the standard library");
    env.add_extension(super::math::extension).expect("`math` has none of these");
    Arc::new(env)
});

pub(super) fn eval<'a>(
    expr: &'a Expr,
    event: &'a EventView<'a>,
    binding: &'a Binding,
    earlier: Earlier<'a>,
) -> Result<Option<Outcome>, ExprError> {
    let names = Names { expr, event, binding, earlier };
    let mut context = Context::with_env(FUNCTIONS.clone());
    context.set_variable_resolver(&names);
    match Cel::resolve_val(&expr.tree, &context) {
        Ok(value) => outcome(&value).map(Some),
        // All names were replaced by known numbers, so an unresolved one is a missing metric.
        Err(ExecutionError::UndeclaredReference(name)) if names.variable(&name, 'v').is_some() => Ok(None),
        Err(error) => Err(error_of(expr, error)),
    }
}

/// Resolves the variables of an expression: `v3` is the value of the third one, `h3` whether it has one.
struct Names<'a> {
    expr: &'a Expr,
    event: &'a EventView<'a>,
    binding: &'a Binding,
    earlier: Earlier<'a>,
}

impl Names<'_> {
    fn variable(&self, name: &str, question: char) -> Option<(&Variable, Option<u16>)> {
        let number: usize = name.strip_prefix(question)?.parse().ok()?;
        Some((self.expr.variables.get(number)?, self.binding.0.get(number).copied().flatten()))
    }
}

impl VariableResolver for Names<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        if let Some((variable, column)) = self.variable(name, 'h') {
            let there = match variable {
                Variable::Metric(_) => self.event.metric(column).is_some(),
                Variable::Foreign(name) => self.event.metric(column).or_else(|| (self.earlier)(name)).is_some(),
                _ => true,
            };
            return Some(CowVal::owned(CelBool::from(there)));
        }
        let (variable, column) = self.variable(name, 'v')?;
        let metric = match (self.event.metric(column), variable) {
            (None, Variable::Metric(name) | Variable::Foreign(name)) => (self.earlier)(name),
            (metric, _) => metric,
        };
        Some(match variable {
            Variable::Device => CowVal::owned(CelString::from(self.event.device)),
            Variable::DeviceType => CowVal::owned(CelString::from(self.event.device_type)),
            Variable::Ts => CowVal::owned(CelInt::from(self.event.time.as_millis())),
            Variable::Quality if metric.is_none() => {
                CowVal::owned(CelString::from(self.event.batch.quality_of(self.event.row).name()))
            }
            Variable::Metric(_) | Variable::Foreign(_) | Variable::Quality => match metric? {
                Value::F64(v) => CowVal::owned(CelDouble::from(v)),
                Value::I64(v) => CowVal::owned(CelDouble::from(v as f64)),
                Value::Bool(v) => CowVal::owned(CelBool::from(v)),
                Value::Text(v) => CowVal::owned(CelString::from(v)),
                Value::Bytes(v) => CowVal::owned(CelBytes::from(v)),
            },
        })
    }
}

fn outcome(value: &CowVal<'_, '_>) -> Result<Outcome, ExprError> {
    if let Some(v) = value.downcast_ref::<CelBool>() {
        return Ok(Outcome::Bool(*v.inner()));
    }
    if let Some(v) = value.downcast_ref::<CelDouble>() {
        return Ok(Outcome::F64(*v.inner()));
    }
    if let Some(v) = value.downcast_ref::<CelInt>() {
        return Ok(Outcome::I64(*v.inner()));
    }
    if let Some(v) = value.downcast_ref::<CelString>() {
        return Ok(Outcome::Text(v.inner().to_owned()));
    }
    match Cel::try_from(value.as_ref()) {
        Ok(Cel::UInt(v)) => Ok(i64::try_from(v).map_or(Outcome::F64(v as f64), Outcome::I64)),
        _ => Err(ExprError {
            message: format!(
                "the value is neither a number, nor a boolean, nor text, but a {}",
                value.get_type().name()
            ),
            column: None,
        }),
    }
}

fn error_of(expr: &Expr, error: ExecutionError) -> ExprError {
    let mut message = error.to_string();
    // The error contains lists and texts of events, which can be long.
    if let Some((cut, _)) = message.char_indices().nth(300) {
        message.truncate(cut);
        message.push('…');
    }
    ExprError { message: format!("`{}`: {message}", expr.source), column: None }
}
