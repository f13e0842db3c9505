//! Writes readings in the formats that a node accepts.

use std::fmt::Write;

use millpond_core::value::Value;

use super::kind::Reading;

impl Reading {
    /// Appends the reading as one JSON object: `{"ts":…,"seq":…,"force":…,…}` with `ts` in epoch milliseconds. With
    /// `device_key`, the object begins with the device's name, which topics for many devices require.
    pub fn write_json(&self, device_key: Option<&str>, out: &mut String) {
        out.push('{');
        if let Some(key) = device_key {
            // Names of machines have nothing that JSON must escape.
            let _ = write!(out, "\"{key}\":\"{}\",", self.device);
        }
        let _ = write!(out, "\"ts\":{},\"seq\":{}", self.ts.as_millis(), self.seq);
        for (name, value) in self.metrics() {
            let _ = match value {
                Value::F64(v) => write!(out, ",\"{name}\":{v}"),
                Value::Bool(v) => write!(out, ",\"{name}\":{v}"),
                Value::Text(v) => write!(out, ",\"{name}\":\"{v}\""),
                Value::I64(_) | Value::Bytes(_) => Ok(()),
            };
        }
        out.push('}');
    }
}
