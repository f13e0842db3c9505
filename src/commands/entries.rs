//! `millpond user`, `role`, `topic`, `format`, `source`, `sink`, `model` and `receiver`: the entries of the site's configuration.

pub mod help;
pub mod keys;
mod login;
mod schema_files;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use hyper::StatusCode;
pub use login::Login;
use millpond_api::configuration::{Applied, Change, Changes, Consequence, Entries, Entry, Provenance};
use millpond_client::http::{HttpError, escape};
use millpond_core::definitions;
pub use schema_files::SchemaFiles;
use serde_json::{Value, json};

use crate::{
    commands::{
        out,
        remote::{Remote, warn},
        table::{self, Column},
    },
    config,
    exit::{self, Failure, UserError},
};

const ROUTE: &str = "/v1/site/config";

#[derive(Debug, clap::Args)]
pub struct Args<O: Options = NoOptions> {
    #[command(subcommand)]
    what: What<O>,
}

/// Options that only one kind of entries has.
pub trait Options: clap::Args {
    /// Adds their keys to an entry. Returns the secrets that it has created, with their names.
    fn apply(&self, _value: &mut Value, _is_new: bool) -> anyhow::Result<Vec<(&'static str, String)>> {
        Ok(Vec::new())
    }
}

/// Sets those fields of `keys` in an entry that have a value. Its other keys stay, also unknown ones.
fn add_keys(entry: &mut Value, keys: &impl serde::Serialize) {
    let Value::Object(keys) = json!(keys) else { return };
    for (key, value) in keys.into_iter().filter(|(_, value)| !value.is_null()) {
        entry[key] = value;
    }
}

#[derive(Debug, clap::Args)]
pub struct NoOptions {}

impl Options for NoOptions {}

#[derive(Debug, clap::Subcommand)]
enum What<O: Options> {
    /// Add an entry, for all nodes of the site
    Add {
        /// Name of the entry
        name: String,
        /// Its keys, as in a configuration file. VALUE is TOML, or else text; dots select nested keys
        #[arg(value_name = "KEY=VALUE")]
        keys: Vec<String>,
        /// File with its keys, in TOML or JSON; KEY=VALUE overrides them
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// Replace an entry that has this name
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        options: O,
        #[command(flatten)]
        remote: Remote,
    },
    /// Change keys of an entry; its other keys stay
    Set {
        /// Name of the entry
        name: String,
        /// The keys to change. VALUE is TOML, or else text; dots select nested keys
        #[arg(value_name = "KEY=VALUE")]
        keys: Vec<String>,
        /// Remove a key, so that its default applies; may be repeated
        #[arg(long, value_name = "KEY")]
        unset: Vec<String>,
        #[command(flatten)]
        options: O,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the entries of the site and of its nodes' files
    List {
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the keys of an entry, without its secrets
    Show {
        /// Name of the entry
        name: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Remove an entry from the site
    Remove {
        /// Name of the entry
        name: String,
        #[command(flatten)]
        remote: Remote,
    },
}

/// `noun` is the name of the command, and its plural is the kind of its entries.
pub async fn run<O: Options>(noun: &str, args: Args<O>) -> anyhow::Result<ExitCode> {
    let kind = &format!("{noun}s");
    match args.what {
        What::Add { name, keys, file, replace, options, remote } => {
            let mut value = file.as_deref().map_or_else(|| Ok(json!({})), read)?;
            keys::assign(&mut value, &keys)?;
            if !replace && let Some(there) = fetch(&remote, Some(kind)).await?.iter().find(|there| there.name == name) {
                let told = UserError::new(format!("the {noun} {name} already exists ({})", provenance(there)));
                return Err(told.hint(format!("change it with `millpond {noun} set`, or add --replace")).into());
            }
            let secrets = options.apply(&mut value, true)?;
            write(&remote, Change::new(kind.clone(), name, Some(value)), &secrets).await?;
        }
        What::Set { name, keys, unset, options, remote } => {
            let Entry { mut value, secret_version, .. } = one(&remote, kind, &name).await?;
            let before = value.clone();
            unset.iter().try_for_each(|key| keys::remove(&mut value, key))?;
            keys::assign(&mut value, &keys)?;
            let secrets = options.apply(&mut value, false)?;
            if value == before {
                eprintln!("Nothing has changed.");
            } else {
                let change = Change { base: Some(before), secret_version, ..Change::new(kind, name, Some(value)) };
                write(&remote, change, &secrets).await?;
            }
        }
        What::List { remote } => list(&remote, Some(kind)).await?,
        What::Show { name, remote } => show(&remote, &one(&remote, kind, &name).await?)?,
        What::Remove { name, remote } => write(&remote, Change::new(kind.clone(), name, None), &[]).await?,
    }
    Ok(exit::OK)
}

/// The keys in a file.
pub fn read(file: &Path) -> anyhow::Result<Value> {
    let invalid = |why| UserError::new(format!("{}: {why}", file.display())).failure(Failure::BadInput);
    Ok(definitions::parse(&config::read_text(file)?).map_err(invalid)?)
}

/// The entries of a kind, or of all kinds.
pub async fn fetch(remote: &Remote, kind: Option<&str>) -> anyhow::Result<Vec<Entry>> {
    let path = kind.map_or(ROUTE.to_owned(), |kind| format!("{ROUTE}/{kind}"));
    Ok(serde_json::from_value::<Entries>(remote.get(&path).await?)?.entries)
}

async fn one(remote: &Remote, kind: &str, name: &str) -> anyhow::Result<Entry> {
    Ok(serde_json::from_value(remote.get(&format!("{ROUTE}/{kind}/{}", escape(name))).await?)?)
}

pub async fn list(remote: &Remote, kind: Option<&str>) -> anyhow::Result<()> {
    let entries = fetch(remote, kind).await?;
    if remote.json {
        return table::print_json(&Vec::from_iter(entries.iter().map(|entry| json!(entry))));
    }
    let row = |entry: &Entry| {
        let (kind, from) = (kind.is_none().then_some(&entry.kind), provenance(entry));
        json!({ "kind": kind, "name": entry.name, "from": from, "detail": detail(&entry.value), "problem": entry.problem })
    };
    let columns = [
        Column("KIND", "kind"),
        Column("NAME", "name"),
        Column("FROM", "from"),
        Column("DETAIL", "detail"),
        Column("PROBLEM", "problem"),
    ];
    table::print(&columns, &table::shortened(&Vec::from_iter(entries.iter().map(row)), "detail"))
}

fn provenance(entry: &Entry) -> String {
    match entry.from {
        Provenance::Site => "site".to_owned(),
        Provenance::File => format!("file of {}", entry.nodes.join(", ")),
    }
}

/// What tells an entry from others of its kind.
fn detail(value: &Value) -> Option<String> {
    const KEYS: [&str; 11] =
        ["role", "kind", "url", "target", "listen", "to", "format", "file", "uplink", "size", "value"];
    let shown = Vec::from_iter(KEYS.iter().filter_map(|key| value.get(key)).map(table::show));
    (!shown.is_empty()).then(|| shown.join(" "))
}

/// Keys without a value are left out, because TOML has no null.
pub fn toml_of(mut tree: Value) -> anyhow::Result<String> {
    let mut pending = vec![&mut tree];
    while let Some(value) = pending.pop() {
        match value {
            Value::Object(keys) => {
                keys.retain(|_, value| !value.is_null());
                pending.extend(keys.values_mut());
            }
            Value::Array(items) => pending.extend(items),
            _ => {}
        }
    }
    Ok(toml::to_string(&tree)?)
}

fn show(remote: &Remote, entry: &Entry) -> anyhow::Result<()> {
    if remote.json {
        return out(format!("{}\n", json!(entry)));
    }
    out(toml_of(entry.value.clone())?)?;
    eprintln!("from: {}", provenance(entry));
    entry.problem.iter().for_each(|problem| warn(problem));
    Ok(())
}

/// Makes one change, and then shows the secrets that were created for it.
pub async fn write(remote: &Remote, change: Change, secrets: &[(&str, String)]) -> anyhow::Result<()> {
    let mut applied = send(remote, &Changes { changes: vec![change], ..Changes::default() }).await?;
    for (name, secret) in secrets {
        applied[name] = secret.as_str().into();
        if !remote.json {
            eprintln!("The new {name}, which is not shown again:");
            out(format!("{secret}\n"))?;
        }
    }
    if remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

/// The node's own hint for a bad entry is meant for programs.
pub fn refusal(remote: &Remote, error: HttpError) -> anyhow::Error {
    let hint = match &error {
        HttpError::Refused { status: StatusCode::BAD_REQUEST, .. } => "`millpond config reference` describes every key",
        HttpError::Refused { status: StatusCode::NOT_FOUND, .. } => "`millpond config list` shows all entries",
        _ => return remote.told(error),
    };
    UserError::new("the site's configuration was not changed").hint(hint).because(error).into()
}

/// Makes changes, and tells what they did. Returns the response.
pub async fn send(remote: &Remote, changes: &Changes) -> anyhow::Result<Value> {
    post(remote, ROUTE, &json!(changes), changes.dry_run).await
}

/// The same for another route that changes entries.
pub async fn post(remote: &Remote, route: &str, request: &Value, is_dry_run: bool) -> anyhow::Result<Value> {
    let answer = remote.client()?.post(route, request).await.map_err(|error| refusal(remote, error))?;
    tell(&answer, is_dry_run)?;
    Ok(answer)
}

/// Prints what changes did.
pub fn tell(answer: &Value, is_dry_run: bool) -> anyhow::Result<()> {
    let Applied { change_set, added, changed, removed, edits, consequences, mut affected, warnings, .. } =
        serde_json::from_value(answer.clone())?;
    let is_several = added.len() + changed.len() + removed.len() > 1;
    let verbs =
        if is_dry_run { ["would add", "would change", "would remove"] } else { ["added", "changed", "removed"] };
    affected.retain(|one| {
        let own = format!("machines/{}", one.machine);
        !added.contains(&own) && !removed.contains(&own) && (is_dry_run || !changed.contains(&own))
    });
    if added.is_empty() && changed.is_empty() && removed.is_empty() {
        eprintln!("Nothing has changed.");
    }
    for (verb, names) in verbs.into_iter().zip([added, changed, removed]) {
        for name in names {
            eprintln!("{verb} {}", table::show(&name.as_str().into()));
            let own = edits.iter().filter(|edit| is_dry_run && edit.entry == name).flat_map(|edit| &edit.changes);
            own.for_each(|words| eprintln!("  {}", table::show(&words.as_str().into())));
        }
    }
    for one in affected {
        let overrides = one.overrides.iter().map(|key| format!("keeps its own {key}"));
        let words = Vec::from_iter(one.changes.into_iter().chain(overrides)).join("; ");
        eprintln!("  {}", table::show(&format!("{}: {words}", one.machine).into()));
    }
    for Consequence { message, is_question, .. } in consequences {
        eprintln!("{} {}", if is_question { "intended?" } else { "so:" }, table::show(&message.into()));
    }
    if let Some(id) = change_set.filter(|_| is_several) {
        eprintln!("`millpond config undo {id}` takes all of it back.");
    }
    warnings.iter().for_each(|warning| warn(&warning.message));
    Ok(())
}
