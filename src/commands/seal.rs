//! `millpond seal` and `millpond open`. For nodes, a sealed value is text like any other.

mod sealed;

use std::{
    io::{BufRead, BufReader, Read},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use serde_json::Value;

use super::{key_file, out, table_file::input};
use crate::{
    exit::{self, Failure, UserError},
    world::World,
};

const PURPOSE: &str = "sealing";
const LINE_BYTES_MAX: u64 = 256 << 20;

/// Encrypt metrics on a device, so that no node can read them
///
/// Reads one JSON event per line from stdin, and prints it with the named metrics sealed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond seal --new-key customer.key
  read-sensor | millpond seal recipe --for PUBLIC_KEY | mosquitto_pub -l -q 1 -t devices/oven-1/telemetry")]
pub struct Seal {
    /// Keys whose values are sealed, at any depth. An event without any of them is an error
    #[arg(required_unless_present = "new_key")]
    metrics: Vec<String>,
    /// Public key of the reader
    #[arg(long = "for", value_name = "KEY", value_parser = key_file::bytes_of, required_unless_present = "new_key")]
    public_key: Option<[u8; 32]>,
    /// Create a private key unless the file exists, and print its public key
    #[arg(long, value_name = "FILE", exclusive = true)]
    new_key: Option<PathBuf>,
}

/// Decrypt sealed metrics in lines of JSON, from a query or a sink
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond query oven-1 recipe --json | millpond open --key customer.key
  millpond open events.ndjson --key 2026.key --key 2027.key")]
pub struct Open {
    /// File to read. Default: stdin
    #[arg(default_value = "-", hide_default_value = true)]
    file: PathBuf,
    /// File of a private key; may be repeated
    #[arg(long, value_name = "FILE", required = true)]
    key: Vec<PathBuf>,
}

pub fn seal(args: &Seal) -> Result<ExitCode> {
    if let Some(file) = &args.new_key {
        out(hex::encode(sealed::Key::new(&key_file::read_or_create(file, PURPOSE)?).public) + "\n")?;
        return Ok(exit::OK);
    }
    let (key, mut random) = (args.public_key.unwrap_or_default(), World::client().rng(PURPOSE));
    each_line(Path::new("-"), |event| {
        let chosen = find(event, &|name, _| args.metrics.iter().any(|metric| metric == name));
        if chosen.is_empty() {
            return Err("it has none of the metrics to seal".into());
        }
        for value in chosen {
            *value = sealed::seal(value, &key, &mut random).ok_or("the public key is invalid")?.into();
        }
        Ok(())
    })?;
    Ok(exit::OK)
}

pub fn open(args: &Open) -> Result<ExitCode> {
    let keys = args
        .key
        .iter()
        .map(|file| Ok(sealed::Key::new(&key_file::read(file, PURPOSE)?)))
        .collect::<Result<Vec<_>>>()?;
    let (mut failures, mut example) = (0u64, String::new());
    each_line(&args.file, |document| {
        for value in find(document, &|_, value| value.as_str().is_some_and(|text| text.starts_with(sealed::PREFIX))) {
            match sealed::open(value.as_str().unwrap_or_default(), &keys) {
                Ok(opened) => *value = opened,
                Err(why) => (failures, example) = (failures + 1, why),
            }
        }
        Ok(())
    })?;
    if failures > 0 {
        return Err(UserError::new(format!("values that stay sealed: {failures}; the last one {example}"))
            .failure(Failure::BadInput)
            .into());
    }
    Ok(exit::OK)
}

/// The outermost values that are chosen by their key or content.
fn find<'a>(document: &'a mut Value, is_chosen: &dyn Fn(&str, &Value) -> bool) -> Vec<&'a mut Value> {
    let (mut found, mut left) = (Vec::new(), vec![("", document)]);
    while let Some((name, value)) = left.pop() {
        match value {
            value if is_chosen(name, value) => found.push(value),
            Value::Object(fields) => left.extend(fields.iter_mut().map(|(name, value)| (&**name, value))),
            Value::Array(items) => left.extend(items.iter_mut().map(|item| ("", item))),
            _ => {}
        }
    }
    found
}

fn each_line(file: &Path, mut change: impl FnMut(&mut Value) -> Result<(), String>) -> Result<()> {
    let (mut input, mut line) = (BufReader::new(input(file)?), Vec::new());
    for number in 1u64.. {
        line.clear();
        if input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
            break;
        }
        let json = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).trim_ascii();
        if !json.is_empty() {
            let document = serde_json::from_slice(json)
                .map_err(|_| "it is not one JSON document in UTF-8 of up to 256 MiB".to_owned());
            let changed = document.and_then(|mut document| change(&mut document).map(|()| format!("{document}\n")));
            out(changed.map_err(|why| UserError::new(format!("line {number}: {why}")).failure(Failure::BadInput))?)?;
        }
    }
    Ok(())
}
