//! Keys of an entry on the command line.

use serde_json::{Value, json};

use crate::exit::{Failure, UserError};

/// TOML, or else text.
pub fn value_of(text: &str) -> Value {
    match millpond_core::toml_text::check_depth_of_value(text).and_then(|()| text.parse::<toml::Value>()) {
        Ok(toml::Value::Datetime(_)) | Err(_) => text.into(),
        Ok(value) => json!(value),
    }
}

/// Applies each `KEY=VALUE`.
pub fn assign(entry: &mut Value, assignments: &[String]) -> Result<(), UserError> {
    for assignment in assignments {
        let Some((key, text)) = assignment.split_once('=').filter(|(key, _)| !key.split('.').any(str::is_empty)) else {
            return Err(invalid(format!("`{assignment}` is not KEY=VALUE")).hint("for example login.user=millpond"));
        };
        let mut place = &mut *entry;
        for part in key.split('.') {
            let table = place.as_object_mut().ok_or_else(|| invalid(format!("`{key}` is not a key of a table")))?;
            place = table.entry(part).or_insert_with(|| json!({}));
        }
        *place = value_of(text);
    }
    Ok(())
}

pub fn remove(entry: &mut Value, key: &str) -> Result<(), UserError> {
    let mut parts = key.split('.');
    let last = parts.next_back().unwrap_or_default();
    let table = parts.try_fold(entry, |table, part| table.get_mut(part));
    let removed = table.and_then(|table| table.as_object_mut()?.remove(last));
    removed.map(drop).ok_or_else(|| invalid(format!("the entry has no key `{key}`")))
}

fn invalid(message: String) -> UserError {
    UserError::new(message).failure(Failure::BadInput)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_toml_or_else_text() {
        let mut entry = json!({ "login": { "user": "anna" } });
        let keys = ["url=tcp://h:502?a=b", "unit=3", "login.password='7'", "day=2026-01-01", "r=[{name=\"flow\"}]"];
        assign(&mut entry, &keys.map(String::from)).unwrap();
        remove(&mut entry, "login.user").unwrap();
        let login = json!({ "password": "7" });
        let expected = json!({ "url": "tcp://h:502?a=b", "unit": 3, "login": login, "day": "2026-01-01", "r": [{ "name": "flow" }] });
        assert_eq!(entry, expected);
        for bad in ["unit", "=1", "a..b=1", "unit.x=1"] {
            assert!(assign(&mut entry, &[bad.to_owned()]).is_err(), "{bad}");
        }
        assert!(remove(&mut entry, "login.user").is_err());
    }
}
