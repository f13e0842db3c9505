//! Units of values: which texts name the same unit, and how a value is converted from one into another.
//!
//! A value keeps the unit that it was sent with. Only when the schema of its device names another one is it converted.
//! Where that is impossible, the value stays as it is, and admission rejects it with both units.

use std::sync::Arc;

use millpond_core::{
    batch::{Batch, Column, ColumnValues, Metric, Shape},
    value::ValueType,
};

use crate::Conventions;

/// Longer texts are not units.
const UNIT_BYTES_MAX: usize = 32;

/// A unit, with its relation to the first unit of its quantity: `value × factor + offset`.
struct Unit {
    quantity: Quantity,
    factor: f64,
    offset: f64,
    /// In the spelling of [`plain`].
    names: &'static [&'static str],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Quantity {
    Temperature,
    Pressure,
    Length,
    Speed,
    Acceleration,
    Mass,
    Force,
    Torque,
    Power,
    Energy,
    Current,
    Voltage,
    Flow,
    Volume,
    Frequency,
    Time,
    Fraction,
}
use Quantity::{
    Acceleration, Current, Energy, Flow, Force, Fraction, Frequency, Length, Mass, Power, Pressure, Speed, Temperature,
    Time, Torque, Voltage, Volume,
};

const fn unit(quantity: Quantity, factor: f64, names: &'static [&'static str]) -> Unit {
    Unit { quantity, factor, offset: 0.0, names }
}

/// The same text may name units of several quantities: `F` is Fahrenheit where the schema wants a temperature.
const UNITS: [Unit; 79] = [
    unit(Temperature, 1.0, &["Cel", "°C", "C", "degC", "celsius"]),
    Unit { offset: -160.0 / 9.0, ..unit(Temperature, 5.0 / 9.0, &["°F", "F", "degF", "fahrenheit"]) },
    Unit { offset: -273.15, ..unit(Temperature, 1.0, &["K", "°K", "kelvin"]) },
    unit(Pressure, 1.0, &["Pa"]),
    unit(Pressure, 1e2, &["hPa", "mbar"]),
    unit(Pressure, 1e3, &["kPa"]),
    unit(Pressure, 1e5, &["bar"]),
    unit(Pressure, 1e6, &["MPa", "N/mm2"]),
    unit(Pressure, 6_894.757_293_168, &["psi", "lbf/in2"]),
    unit(Pressure, 101_325.0, &["atm"]),
    unit(Pressure, 133.322_387_415, &["mmHg", "Torr"]),
    unit(Length, 1.0, &["m"]),
    unit(Length, 1e-9, &["nm"]),
    unit(Length, 1e-6, &["um"]),
    unit(Length, 1e-3, &["mm"]),
    unit(Length, 1e-2, &["cm"]),
    unit(Length, 1e3, &["km"]),
    unit(Length, 0.0254, &["in", "in_i", "inch"]),
    unit(Length, 0.3048, &["ft", "ft_i"]),
    unit(Speed, 1.0, &["m/s"]),
    unit(Speed, 1e-3, &["mm/s"]),
    unit(Speed, 1.0 / 60.0, &["m/min"]),
    unit(Speed, 1.0 / 3.6, &["km/h"]),
    unit(Speed, 0.0254, &["in/s", "ips"]),
    unit(Speed, 0.447_04, &["mph"]),
    unit(Acceleration, 1.0, &["m/s2"]),
    unit(Acceleration, 1e-3, &["mm/s2"]),
    unit(Acceleration, 9.806_65, &["g", "gn"]),
    unit(Mass, 1.0, &["kg"]),
    unit(Mass, 1e-6, &["mg"]),
    unit(Mass, 1e-3, &["g"]),
    unit(Mass, 1e3, &["t"]),
    unit(Mass, 0.453_592_37, &["lb", "lbs", "lb_av"]),
    unit(Force, 1.0, &["N"]),
    unit(Force, 1e3, &["kN"]),
    unit(Force, 1e6, &["MN"]),
    unit(Force, 4.448_221_615_260_5, &["lbf"]),
    unit(Torque, 1.0, &["Nm", "N.m"]),
    unit(Torque, 1e3, &["kNm", "kN.m"]),
    unit(Power, 1.0, &["W"]),
    unit(Power, 1e-3, &["mW"]),
    unit(Power, 1e3, &["kW"]),
    unit(Power, 1e6, &["MW"]),
    unit(Energy, 1.0, &["J", "Ws"]),
    unit(Energy, 1e3, &["kJ"]),
    unit(Energy, 1e6, &["MJ"]),
    unit(Energy, 3.6e3, &["Wh"]),
    unit(Energy, 3.6e6, &["kWh"]),
    unit(Energy, 3.6e9, &["MWh"]),
    unit(Current, 1.0, &["A"]),
    unit(Current, 1e-3, &["mA"]),
    unit(Current, 1e3, &["kA"]),
    unit(Voltage, 1.0, &["V"]),
    unit(Voltage, 1e-3, &["mV"]),
    unit(Voltage, 1e3, &["kV"]),
    unit(Flow, 1.0, &["m3/s"]),
    unit(Flow, 1e-3, &["l/s"]),
    unit(Flow, 1e-3 / 60.0, &["l/min", "lpm"]),
    unit(Flow, 1e-3 / 3600.0, &["l/h"]),
    unit(Flow, 1.0 / 60.0, &["m3/min"]),
    unit(Flow, 1.0 / 3600.0, &["m3/h"]),
    unit(Volume, 1.0, &["m3"]),
    unit(Volume, 1e-6, &["ml"]),
    unit(Volume, 1e-3, &["l"]),
    unit(Volume, 3.785_411_784e-3, &["gal", "gal_us"]),
    unit(Frequency, 1.0, &["Hz", "1/s"]),
    unit(Frequency, 1e3, &["kHz"]),
    unit(Frequency, 1e6, &["MHz"]),
    unit(Frequency, 1.0 / 60.0, &["1/min", "rpm", "U/min"]),
    unit(Time, 1.0, &["s", "sec"]),
    unit(Time, 1e-6, &["us"]),
    unit(Time, 1e-3, &["ms"]),
    unit(Time, 60.0, &["min"]),
    unit(Time, 3600.0, &["h"]),
    unit(Time, 86_400.0, &["d"]),
    unit(Fraction, 1.0, &["1", "/"]),
    unit(Fraction, 1e-2, &["%", "%RH"]),
    unit(Fraction, 1e-3, &["‰"]),
    unit(Fraction, 1e-6, &["ppm"]),
];

/// How values of one unit become values of another.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Conversion {
    factor: f64,
    offset: f64,
}

impl Conversion {
    /// `None` when a text is not known, when the units measure different quantities, or when it is not clear which unit
    /// is meant (`mw`).
    pub fn of(from: &str, to: &str) -> Option<Conversion> {
        let (from, to) = (plain(from), plain(to));
        if from == to {
            return Some(Conversion { factor: 1.0, offset: 0.0 });
        }
        let mut found = None;
        for (a, b) in
            named(&from).flat_map(|a| named(&to).map(move |b| (a, b))).filter(|(a, b)| a.quantity == b.quantity)
        {
            let way = Conversion { factor: a.factor / b.factor, offset: (a.offset - b.offset) / b.factor };
            if found.replace(way).is_some_and(|before| before != way) {
                return None;
            }
        }
        found
    }

    /// Whether both texts name the same unit.
    pub fn is_none(self) -> bool {
        self.factor == 1.0 && self.offset == 0.0
    }

    /// The converted value, without digits that only the calculation has added.
    pub fn apply(self, value: f64) -> f64 {
        const DIGITS: i32 = 15;
        if self.is_none() || !value.is_finite() {
            return value;
        }
        let scaled = value * self.factor;
        let exact = scaled + self.offset;
        let largest = scaled.abs().max(self.offset.abs()).max(f64::MIN_POSITIVE);
        let places = DIGITS - 1 - largest.log10().floor() as i32;
        match usize::try_from(places) {
            Ok(places) => format!("{exact:.places$}").parse().unwrap_or(exact),
            Err(_) => exact,
        }
    }
}

/// The units that a text names: in this spelling, or else without regard to capitals.
fn named(name: &str) -> impl Iterator<Item = &'static Unit> {
    let is_exact = UNITS.iter().any(|unit| unit.names.contains(&name));
    UNITS.iter().filter(move |unit| {
        unit.names.iter().any(|known| if is_exact { *known == name } else { known.eq_ignore_ascii_case(name) })
    })
}

/// One spelling for signs that look alike: `m³/h` is `m3/h`, `[degF]` is `degF`.
fn plain(text: &str) -> String {
    let same = |c: char| match c {
        ' ' | '^' | '[' | ']' => None,
        '²' => Some('2'),
        '³' => Some('3'),
        'µ' | 'μ' => Some('u'),
        'º' | '˚' => Some('°'),
        '·' | '*' => Some('.'),
        c => Some(c),
    };
    text.replace('℃', "°C").replace('℉', "°F").chars().filter_map(same).collect()
}

/// The text as a unit; empty when it cannot be one.
pub(super) fn of_text(text: &str) -> &str {
    let text = text.trim();
    if text.len() > UNIT_BYTES_MAX || text.contains(char::is_control) { "" } else { text }
}

/// Converts the columns of a block whose unit the schemas of its devices do not have. Returns whether any was.
pub(super) fn convert(batch: &mut Batch, conventions: &Conventions) -> bool {
    let mut metrics = None;
    for at in 0..batch.columns.len() {
        let metric = &batch.shape.metrics()[at];
        if metric.unit.is_empty() || !conventions.knows_other_unit(&metric.name, &metric.unit) {
            continue;
        }
        let mut wanted = batch.runs().iter().filter_map(|run| conventions.unit_of(batch.device(run), &metric.name));
        // A column has one unit: devices whose schemas differ need blocks of their own.
        let Some(to) = wanted.next().filter(|first| wanted.all(|unit| unit == *first)) else { continue };
        let Some(way) = Conversion::of(&metric.unit, to).filter(|_| *to != *metric.unit) else { continue };
        let Some(value_type) = convert_column(&mut batch.columns[at], way) else { continue };
        let metrics: &mut Vec<Metric> = metrics.get_or_insert_with(|| batch.shape.metrics().to_vec());
        (metrics[at].unit, metrics[at].value_type) = (to.into(), value_type);
    }
    let is_changed = metrics.is_some();
    if let Some(metrics) = metrics {
        batch.shape = Arc::new(Shape::new(metrics));
    }
    is_changed
}

/// Returns the type of the converted values; `None` when they are not numbers.
fn convert_column(column: &mut Column, way: Conversion) -> Option<ValueType> {
    let Column { values, present } = column;
    let is_there = |row: usize| present.as_ref().is_none_or(|present| present[row]);
    match values {
        ColumnValues::I64(_) if way.is_none() => Some(ValueType::I64),
        ColumnValues::I64(integers) => {
            let of = |(row, n): (usize, &i64)| if is_there(row) { way.apply(*n as f64) } else { 0.0 };
            *values = ColumnValues::F64(integers.iter().enumerate().map(of).collect());
            Some(ValueType::F64)
        }
        ColumnValues::F64(numbers) => {
            let there = numbers.iter_mut().enumerate().filter(|(row, _)| is_there(*row));
            there.for_each(|(_, number)| *number = way.apply(*number));
            Some(ValueType::F64)
        }
        ColumnValues::Bool(_) | ColumnValues::Text(_) | ColumnValues::Bytes(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_are_converted_between_units_of_one_quantity() {
        let check = |value: f64, from: &str, to: &str, expected: Option<f64>| {
            assert_eq!(Conversion::of(from, to).map(|way| way.apply(value)), expected, "{value} {from} in {to}");
        };
        check(50.0, "F", "Cel", Some(10.0));
        check(300.0, "K", "°C", Some(26.85));
        check(-40.0, "[degF]", "Cel", Some(-40.0));
        check(21.5, "°C", "Cel", Some(21.5));
        check(87.0, "psi", "bar", Some(5.998_438_845_056_16));
        check(1.2, "bar", "kPa", Some(120.0));
        check(36.0, "km/h", "m/s", Some(10.0));
        check(90.0, "l/min", "m³/h", Some(5.4));
        check(1480.0, "rpm", "1/min", Some(1480.0));
        check(12.5, "KWH", "Wh", Some(12_500.0));
        check(0.5, "g", "m/s2", Some(4.903_325));
        check(500.0, "g", "kg", Some(0.5));
        check(5.0, "mw", "kW", None);
        check(5.0, "bar", "Cel", None);
        check(5.0, "pieces", "Cel", None);
        check(5.0, "pieces", "pieces", Some(5.0));
    }

    #[test]
    fn every_name_is_in_the_plain_spelling() {
        for name in UNITS.iter().flat_map(|unit| unit.names) {
            assert_eq!(plain(name), *name);
        }
    }

    proptest! {
        #[test]
        fn a_value_comes_back_from_another_unit(value in -1e6..1e6f64, from in 0..UNITS.len(), to in 0..UNITS.len()) {
            let (from, to) = (UNITS[from].names[0], UNITS[to].names[0]);
            if let (Some(there), Some(back)) = (Conversion::of(from, to), Conversion::of(to, from)) {
                let again = back.apply(there.apply(value));
                prop_assert!((again - value).abs() <= 1e-6 * value.abs().max(1.0), "{value} {from} {to} {again}");
            }
        }
    }
}
