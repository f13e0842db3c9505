//! The functions on numbers that CEL lacks.

use cel::{
    DeclarationError, Env, ExecutionError, add_overload,
    common::types::{CelBool, CelDouble},
};

use crate::value::EXACT_MAX;

pub(super) fn extension(env: &mut Env) -> Result<(), DeclarationError> {
    add_overload!(env, fn round_to: (CelDouble, CelDouble) -> Result<CelDouble>, name = "math.round")?;
    add_overload!(env, fn pow: (CelDouble, CelDouble) -> CelDouble, name = "math.pow")?;
    add_overload!(env, fn exp: (CelDouble) -> CelDouble, name = "math.exp")?;
    add_overload!(env, fn ln: (CelDouble) -> CelDouble, name = "math.ln")?;
    add_overload!(env, fn log10: (CelDouble) -> CelDouble, name = "math.log10")?;
    add_overload!(env, fn bit: (CelDouble, CelDouble) -> Result<CelBool>, name = "math.bit")?;
    add_overload!(env, fn bits: (CelDouble, CelDouble, CelDouble) -> Result<CelDouble>, name = "math.bits")
}

fn round_to(x: &CelDouble, digits: &CelDouble) -> Result<CelDouble, ExecutionError> {
    let x = *x.inner();
    let digits = whole("round", *digits.inner(), -15, 15)?;
    let scale = 10_u64.pow(digits.unsigned_abs() as u32) as f64;
    let rounded = if digits < 0 { (x / scale).round() * scale } else { (x * scale).round() / scale };
    Ok(CelDouble::from(if rounded.is_finite() { rounded } else { x }))
}

fn pow(x: &CelDouble, exponent: &CelDouble) -> CelDouble {
    x.inner().powf(*exponent.inner()).into()
}

fn exp(x: &CelDouble) -> CelDouble {
    x.inner().exp().into()
}

fn ln(x: &CelDouble) -> CelDouble {
    x.inner().ln().into()
}

fn log10(x: &CelDouble) -> CelDouble {
    x.inner().log10().into()
}

fn bit(word: &CelDouble, number: &CelDouble) -> Result<CelBool, ExecutionError> {
    Ok(CelBool::from(shifted("bit", word, number)? & 1 == 1))
}

fn bits(word: &CelDouble, first: &CelDouble, count: &CelDouble) -> Result<CelDouble, ExecutionError> {
    let mask = (1 << whole("bits", *count.inner(), 1, 32)?) - 1;
    Ok(CelDouble::from((shifted("bits", word, first)? & mask) as f64))
}

/// A negative word has the bits of its two's complement. A double has lost the low bits of a larger one.
fn shifted(function: &str, word: &CelDouble, by: &CelDouble) -> Result<i64, ExecutionError> {
    let word_max = EXACT_MAX as i64 - 1;
    Ok(whole(function, *word.inner(), -word_max, word_max)? >> whole(function, *by.inner(), 0, 52)?)
}

fn whole(function: &str, x: f64, min: i64, max: i64) -> Result<i64, ExecutionError> {
    if x.fract() == 0.0 && (min..=max).contains(&(x as i64)) {
        return Ok(x as i64);
    }
    Err(ExecutionError::function_error(function, format!("{x} is not a whole number from {min} to {max}")))
}
