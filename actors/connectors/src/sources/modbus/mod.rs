//! The source `modbus`.

#[cfg(feature = "modbus")]
pub mod bus;
#[cfg(feature = "modbus")]
pub mod device;
#[cfg(feature = "modbus")]
pub mod frame;
pub mod list;
#[cfg(feature = "modbus")]
pub mod poller;
#[cfg(feature = "modbus")]
mod registers;
#[cfg(feature = "modbus")]
mod units;
#[cfg(feature = "modbus")]
mod values;

use millpond_core::time::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problems::{Problems, feature};

/// A Modbus device. Devices with the same `url` share one connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ModbusSource")]
pub struct Settings {
    /// Name of the device: letters, digits, `-` and `_`.
    pub name: String,
    /// `tcp://HOST:502`, `rtu:///dev/ttyUSB0`, or `rtu+tcp://HOST:PORT` for a converter that passes RTU frames.
    pub url: String,
    /// The unit identifier, which manuals also call slave address. Default: 1.
    #[serde(default = "one")]
    pub unit_id: u8,
    /// For a serial port: speed, data bits, parity and stop bits. Default: `19200 8E1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    /// How often the node reads the registers. At least 10ms. Default: 1s.
    #[serde(default = "Span::seconds::<1>")]
    pub every: Span,
    /// How long it waits for a response. Default: 2s.
    #[serde(default = "Span::seconds::<2>")]
    pub timeout: Span,
    /// Order of the bytes in numbers, where `a` is the highest: `cdab` swaps words, `badc` the bytes in them. Default: `abcd`.
    #[serde(default)]
    pub order: ByteOrder,
    /// Maximum number of registers in one request. The node also splits requests that the device rejects. Default: 125.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 125))]
    pub registers_max: Option<u16>,
    /// Silence on the line before each request. Default: what the device turns out to need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<Span>,
    /// Time between connecting and the first request. Default: 0s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connect_pause: Option<Span>,
    /// The values to read.
    pub registers: Registers,
}

/// Each edit of the site copies the settings, and a poller regroups their registers. Neither copies a register.
type Registers = std::sync::Arc<Vec<std::sync::Arc<Register>>>;

/// One value of a Modbus device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Register {
    /// Name of the metric.
    pub name: String,
    /// The address in the request, from 0. What a manual calls 40001 is the address 0 in the table `holding`.
    pub address: u16,
    /// Default: `holding`.
    #[serde(default)]
    pub table: RegisterTable,
    /// Numbers of 32 and 64 bits take two and four registers. Coils and discrete inputs are always booleans. Default: `u16`.
    #[serde(default, rename = "type")]
    pub value_type: RegisterType,
    /// For `text`: the number of registers. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 120))]
    pub length: Option<u16>,
    /// Reads one bit of the number as a boolean; 0 is the lowest. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 63))]
    pub bit: Option<u8>,
    /// Default: that of the device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<ByteOrder>,
    /// The value is the number times `scale`, plus `offset`. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<f64>,
    /// Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<f64>,
    /// Name of the register with a power of ten for the number, such as SunSpec's scale factors. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exponent: Option<String>,
    /// The unscaled number that means that there is no value, such as `0x8000`; -1 has all bits set. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invalid: Option<serde_json::Number>,
    /// The stored value counts on when an integer of 16 or 32 bits wraps around. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counter: bool,
    /// Unit of the value, such as `Cel`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Default: that of the device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every: Option<Span>,
    /// Whether the command `write` may change it. Default: false.
    #[serde(default)]
    pub writable: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RegisterTable {
    #[default]
    Holding,
    Input,
    Coil,
    Discrete,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RegisterType {
    #[default]
    U16,
    I16,
    U32,
    I32,
    U64,
    I64,
    F32,
    F64,
    Text,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ByteOrder {
    #[default]
    Abcd,
    Cdab,
    Badc,
    Dcba,
}

fn one() -> u8 {
    1
}

impl Settings {
    pub(super) fn conflicts(&self, all: &[Settings], check: &mut Problems) {
        let mut earlier = all.iter().take_while(|other| !std::ptr::eq(*other, self));
        let agrees = earlier.all(|other| other.url != self.url || other.serial == self.serial);
        check.that(agrees, "serial", "another device at this port has another `serial`", "");
    }

    pub(super) fn problems(&self, check: &mut Problems) {
        check.source(&self.name, feature!("modbus"));
        #[cfg(feature = "modbus")]
        if let Err(error) = bus::Port::of(self) {
            check.that(false, "url", &error.to_string(), "");
        }
        check.interval("every", self.every);
        check.interval("timeout", self.timeout);
        check.pause("pause", self.pause);
        check.pause("connect_pause", self.connect_pause);
        let hint = "`millpond import registers` reads a list of them";
        check.that(!self.registers.is_empty(), "registers", "needs at least one register", hint);
        let mut names = std::collections::BTreeSet::new();
        check.each(&format!("{}.registers", check.place), &self.registers, |register, check| {
            let is_named = !register.name.is_empty() && names.insert(register.name.clone());
            check.that(is_named, "name", "each register needs its own name", "");
            let is_read_with =
                |name| self.registers.iter().any(|other| other.name == name && other.every == register.every);
            check.that(
                register.exponent.as_deref().is_none_or(is_read_with),
                "exponent",
                "no register with the same `every` has this name",
                "",
            );
            #[cfg(feature = "modbus")]
            register.problems(check);
        });
    }
}

/// A check refuses NaN. With this, a shared register compares by its address.
impl Eq for Register {}

impl Register {
    #[cfg(feature = "modbus")]
    fn problems(&self, check: &mut Problems) {
        check.that(registers::end(self) <= 1 << 16, "address", "the value ends after the last address", "");
        let has_bit = self.bit.is_none_or(|bit| u16::from(bit) < 16 * registers::width(self));
        check.that(has_bit, "bit", "the type does not have this bit", "");
        check.scaling(self.scale, self.offset);
        let is_small =
            matches!(self.value_type, RegisterType::U16 | RegisterType::I16 | RegisterType::U32 | RegisterType::I32);
        check.that(
            !self.counter || is_small && self.bit.is_none() && !registers::has_bits(self.table),
            "counter",
            "only integers of 16 and 32 bits wrap around",
            "",
        );
        check.that(
            !self.writable || self.exponent.is_none(),
            "writable",
            "a register with an `exponent` cannot be written",
            "",
        );
        let can_write = matches!(self.table, RegisterTable::Holding | RegisterTable::Coil) && self.bit.is_none();
        check.that(
            can_write || !self.writable,
            "writable",
            "only coils and whole holding registers can be written",
            "",
        );
        self.every.inspect(|every| check.interval("every", *every));
    }
}

/// Whether the address is that of a serial port, which only its box can use.
pub fn is_serial(url: &str) -> bool {
    url.starts_with("rtu://")
}
