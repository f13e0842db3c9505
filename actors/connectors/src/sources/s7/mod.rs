//! The source `s7`.

#[cfg(feature = "s7")]
pub mod poller;
#[cfg(feature = "s7")]
pub mod protocol;
#[cfg(feature = "s7")]
mod variables;

use millpond_core::time::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    address::Scheme,
    login::Login,
    problems::{Problems, feature},
};

const SCHEME: Scheme = Scheme("s7", 102, 102);

/// A Siemens controller, which is one device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "S7Source")]
pub struct Settings {
    /// Name of the device: letters, digits, `-` and `_`.
    pub name: String,
    /// `s7://HOST:102`.
    pub url: String,
    /// The rack of the CPU. Default: 0.
    #[serde(default)]
    #[schemars(range(max = 7))]
    pub rack: u8,
    /// The slot of the CPU. Default: the first of 1, 2, 3 and 0 that responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 31))]
    pub slot: Option<u8>,
    /// For LOGO! and S7-200: the node's TSAP in the project, such as `0x0100`. Default: 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_tsap: Option<u16>,
    /// The controller's TSAP. Default: from `rack` and `slot`, for a connection of basic communication, or else of a panel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote_tsap: Option<u16>,
    /// How often the node reads the variables. At least 10ms. Default: 1s.
    #[serde(default = "Span::seconds::<1>")]
    pub every: Span,
    /// How long it waits for a response. Default: 2s.
    #[serde(default = "Span::seconds::<2>")]
    pub timeout: Span,
    /// The values to read.
    pub variables: Vec<S7Variable>,
}

/// One value of a Siemens controller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct S7Variable {
    /// Name of the metric.
    pub name: String,
    /// As in the controller's project: `DB1.DBD4`, `DB1.DBX8.0`, `%MW10`, `I0.1`, `AB2`, `VW0`, `PIW256`, `C5`, `T7`.
    pub address: String,
    /// A word or a double word needs it. Default: `bool` for a bit, `byte` for a byte, `counter` and `s5time` for those.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub value_type: Option<S7Type>,
    /// The number of characters of `string`, `wstring` and `char`. Default: 254, and 1 for `char`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 254))]
    pub length: Option<u8>,
    /// The value is the number times `scale`, plus `offset`. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<f64>,
    /// Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<f64>,
    /// Unit of the value, such as `Cel`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum S7Type {
    Bool,
    Byte,
    Word,
    Dword,
    Lword,
    Sint,
    Int,
    Dint,
    Lint,
    Usint,
    Uint,
    Udint,
    Ulint,
    Real,
    Lreal,
    Char,
    String,
    Wstring,
    Time,
    S5time,
    Tod,
    Date,
    Dt,
    Dtl,
    Ltime,
    Ltod,
    Ldt,
    Counter,
}

impl Settings {
    pub(super) fn problems(&self, check: &mut Problems) {
        check.source(&self.name, feature!("s7"));
        check.address("url", &self.url, SCHEME, &Login::default());
        check.interval("every", self.every);
        check.interval("timeout", self.timeout);
        let hint = r#"for example [{ name = "speed", address = "DB1.DBD4", type = "real" }]"#;
        check.that(!self.variables.is_empty(), "variables", "needs at least one variable", hint);
        let mut names = std::collections::BTreeSet::new();
        check.each(&format!("{}.variables", check.place), &self.variables, |variable, check| {
            let is_named = !variable.name.is_empty() && names.insert(variable.name.clone());
            check.that(is_named, "name", "each variable needs its own name", "");
            check.scaling(variable.scale, variable.offset);
            #[cfg(feature = "s7")]
            if let Err(error) = variables::Located::of(variable) {
                check.that(false, "address", &error.to_string(), "");
            }
        });
    }
}
