//! The key of a Kafka record as the levels of a topic.
//!
//! | written by | example | levels |
//! |---|---|---|
//! | a serializer of strings | `press-1` | `press-1` |
//! | one of integers, with 4 or 8 bytes | `00 00 00 07` | `7` |
//! | one of JSON, or Kafka Connect | `"press-1"`, `{"hall":2,"id":"press-1"}` | `press-1`, `2/press-1` |
//! | one with a schema registry | a string, a number or a record | as in JSON |

use std::borrow::Cow;

use crate::{
    Conventions,
    formats::{Format, Scratch, Unresolved},
    forms,
    row::Field,
    tape::{Tape, View},
};

/// The registry has not answered, so the key must be read again later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the schema of a key cannot be fetched from its registry: {0}")]
pub struct RegistryOutage(String);

/// `None` for a key of another kind. `formats` are those of the key's topic, of which the first with a registry counts.
///
/// # Errors
/// See [`RegistryOutage`].
pub async fn levels<'k>(
    key: &'k [u8],
    formats: &[&str],
    conventions: &Conventions,
) -> Result<Option<Cow<'k, str>>, RegistryOutage> {
    if let Some(text) = str::from_utf8(key).ok().filter(|text| !text.contains(char::is_control)) {
        return Ok(Some(of_json(text).map_or(Cow::Borrowed(text), Cow::Owned)));
    }
    let mut known = formats.iter().filter_map(|name| conventions.formats().get(*name));
    // No schema has the identifier 0, which most integers of 8 bytes would name.
    if let Some(format) = known.find(|format| format.is_registered()).filter(|_| !key.starts_with(&[0; 5]))
        && let Some(levels) = of_registered(key, format).await?
    {
        return Ok(Some(levels.into()));
    }
    let integer =
        key.try_into().map(i64::from_be_bytes).or_else(|_| key.try_into().map(i32::from_be_bytes).map(i64::from));
    Ok(integer.ok().map(|integer| integer.to_string().into()))
}

async fn of_registered(key: &[u8], format: &Format) -> Result<Option<String>, RegistryOutage> {
    if let Err(Unresolved::Unfetched(schema)) = format.message(key) {
        schema.fetch().await;
    }
    let message = match format.message(key) {
        Ok(message) => message,
        Err(Unresolved::Failed(_, failure)) if failure.is_outage => return Err(RegistryOutage(failure.why)),
        Err(Unresolved::Unfetched(_)) => return Err(RegistryOutage("it has not been asked yet".into())),
        Err(Unresolved::Failed(..) | Unresolved::Misfit(_)) => return Ok(None),
    };
    if message.is_json() {
        return Ok(str::from_utf8(message.bytes).ok().map(|text| of_json(text).unwrap_or_else(|| text.to_owned())));
    }
    let mut tape = Tape::default();
    let walked = message.walk(&mut Scratch::default(), &mut tape.walked());
    Ok(walked.ok().and_then(|()| of_value(tape.root())))
}

fn of_json(text: &str) -> Option<String> {
    let mut tape = Tape::default();
    if !text.starts_with(['"', '{']) || !matches!(tape.read_json(text), Ok(true)) {
        return None;
    }
    of_value(forms::open_connect(tape.root()).map_or(tape.root(), |(payload, _)| payload))
}

fn of_value(value: View<'_>) -> Option<String> {
    match value.field() {
        Some(Field::Text(text)) => Some(text.to_owned()),
        Some(number) => number.integer().map(|number| number.to_string()),
        None => {
            let levels: Vec<String> = value.entries().map(|(_, inner)| of_value(inner)).collect::<Option<_>>()?;
            (!levels.is_empty()).then(|| levels.join("/"))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::formats::{Failure, Formats, Registry, Schema, SchemaFiles};

    /// Its format `f` knows a string as schema 1 and a record as schema 2. The registry fails for schema 3.
    fn with_registry() -> Conventions {
        let (registry, _) = Registry::new();
        let record =
            r#"{"type":"record","name":"K","fields":[{"name":"hall","type":"int"},{"name":"id","type":"string"}]}"#;
        for (id, schema) in [(1, r#""string""#), (2, record)] {
            registry.add(id, Schema::parse(&SchemaFiles { schema: schema.into(), ..SchemaFiles::default() }).unwrap());
        }
        registry.fail(3, Failure { why: "503".into(), is_outage: true });
        Conventions::default().with_formats(Arc::new(Formats::from([("f".into(), Format::registered(registry))])))
    }

    #[tokio::test]
    async fn the_keys_of_all_usual_serializers_name_a_device() {
        let conventions = with_registry();
        let cases: [(&[u8], Option<&str>); 10] = [
            (b"press-1", Some("press-1")),
            (b"1234", Some("1234")),
            (b"\0\0\0\x07", Some("7")),
            (b"\0\0\0\0\0\0\x01\x01", Some("257")),
            (br#""press-1""#, Some("press-1")),
            (br#"{"hall":2,"id":"press-1"}"#, Some("2/press-1")),
            (br#"{"schema":{"type":"string"},"payload":"press-1"}"#, Some("press-1")),
            (b"\0\0\0\0\x01\x04ab", Some("ab")),
            (b"\0\0\0\0\x02\x04\x06saw", Some("2/saw")),
            (b"\xff", None),
        ];
        for (key, expected) in cases {
            assert_eq!(levels(key, &["f"], &conventions).await.unwrap().as_deref(), expected, "{key:?}");
        }
    }

    #[tokio::test]
    async fn a_key_waits_for_its_registry() {
        let read = levels(b"\0\0\0\0\x03\x06saw", &["f"], &with_registry()).await;
        assert_eq!(read, Err(RegistryOutage("503".into())));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_key_or_none(id in 1..3u8, rest in proptest::collection::vec(any::<u8>(), 0..24)) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let framed = [&[0, 0, 0, 0, id], &rest[..]].concat();
            prop_assert!(runtime.block_on(levels(&framed, &["f"], &with_registry())).is_ok());
            prop_assert!(runtime.block_on(levels(&rest, &[], &Conventions::default())).is_ok());
        }
    }
}
