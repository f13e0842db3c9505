//! `millpond state`.

use std::process::ExitCode;

use millpond_api::state::{State, StateChange, States};
use millpond_client::http::{escape, query_string};
use millpond_query::warnings::Warnings;
use serde_json::{Value, json};

use crate::{
    commands::{
        out,
        remote::{Remote, typed, warn},
        table::{self, Column},
    },
    exit::{self, UserError},
};

/// Paths in one request.
const PAGE: usize = 1000;

/// Read and change the values, counters, sets and maps that applications share
///
/// Any node takes changes, also without a network, and the nodes merge them when they meet. A value is JSON, or else text.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond state add line-1/scrap 3 --id order-17-first
  millpond state set line-1/speed 120
  millpond state insert line-1/open-orders A-17 A-18
  millpond state fields line-1/recipe oven=180 belt=
  millpond state get line-1/scrap --site '*'
  millpond state list line-1/")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Show the paths with their values
    List {
        /// Only paths that begin with this text
        prefix: Option<String>,
        #[command(flatten)]
        from: Source,
    },
    /// Print the value at a path
    Get {
        /// The path, such as line-1/scrap
        path: String,
        #[command(flatten)]
        from: Source,
    },
    /// Set a value, which also ends its conflicts
    Set {
        #[command(flatten)]
        at: Target,
        /// The new value
        #[arg(allow_negative_numbers = true)]
        value: String,
    },
    /// Add to a counter
    Add {
        #[command(flatten)]
        at: Target,
        /// A whole number, which can be negative
        #[arg(allow_negative_numbers = true)]
        amount: i64,
        /// With an ID, the addition counts once however often it is sent
        #[arg(long)]
        id: Option<String>,
    },
    /// Insert members into a set
    Insert(Members),
    /// Remove members from a set
    Remove(Members),
    /// Set some fields of a map
    Fields {
        #[command(flatten)]
        at: Target,
        /// The fields to set; an empty value removes one
        #[arg(value_name = "FIELD=VALUE", required = true)]
        fields: Vec<String>,
    },
    /// Delete a path
    Delete(Target),
}

#[derive(Debug, clap::Args)]
struct Source {
    /// Another site that shares its state, or * for all sites joined
    #[arg(long)]
    site: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
struct Target {
    /// The path, such as line-1/scrap
    path: String,
    /// Change it only if it has this version at the node; 0 if it must not exist
    #[arg(long, value_name = "VERSION")]
    if_match: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
struct Members {
    #[command(flatten)]
    at: Target,
    /// The members
    #[arg(value_name = "MEMBER", required = true, allow_negative_numbers = true)]
    members: Vec<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let none = StateChange::default();
    let values = |texts: &[String]| Some(texts.iter().map(|text| value_of(text)).collect());
    let (at, change) = match args.what {
        What::List { prefix, from } => return list(prefix, &from).await,
        What::Get { path, from } => {
            let url = format!("{}{}", url_of(&path), query_string(&[("site", from.site)]));
            return show(&from.remote, from.remote.get(&url).await?);
        }
        What::Set { at, value } => (at, StateChange { value: Some(value_of(&value)), ..none }),
        What::Add { at, amount, id } => (at, StateChange { add: Some(amount), id, ..none }),
        What::Insert(Members { at, members }) => (at, StateChange { insert: values(&members), ..none }),
        What::Remove(Members { at, members }) => (at, StateChange { remove: values(&members), ..none }),
        What::Fields { at, fields } => {
            let fields = fields.iter().map(|text| field_of(text)).collect::<Result<_, _>>()?;
            (at, StateChange { fields: Some(fields), ..none })
        }
        What::Delete(at) => (at, StateChange { delete: true, ..none }),
    };
    let change = StateChange { if_match: at.if_match, ..change };
    show(&at.remote, at.remote.post(&url_of(&at.path), &json!(change)).await?)
}

fn url_of(path: &str) -> String {
    format!("/v1/state/{}", Vec::from_iter(path.split('/').map(escape)).join("/"))
}

fn value_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}

fn field_of(text: &str) -> Result<(String, Value), UserError> {
    let malformed = || UserError::new(format!("`{text}` is not FIELD=VALUE")).hint("for example oven=180");
    let (name, value) = text.split_once('=').ok_or_else(malformed)?;
    Ok((name.to_owned(), if value.is_empty() { Value::Null } else { value_of(value) }))
}

fn show(remote: &Remote, response: Value) -> anyhow::Result<ExitCode> {
    if remote.json {
        table::print_json(&[response])?;
        return Ok(exit::OK);
    }
    let state: State = typed(&response)?;
    for rival in &state.conflicts {
        let field = rival.field.as_ref().map(|field| format!(" for {field}")).unwrap_or_default();
        let by = rival.by.as_ref().map(|by| format!(", by {by}")).unwrap_or_default();
        warn(&format!("{} was written concurrently{field}{by}", rival.value));
    }
    if state.of_type.is_some() {
        out(format!("{}\n", state.value))?;
    }
    Ok(exit::OK)
}

async fn list(prefix: Option<String>, from: &Source) -> anyhow::Result<ExitCode> {
    let mut warnings = Warnings::default();
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let limit = Some(PAGE.to_string());
        let asked = [("prefix", prefix.clone()), ("site", from.site.clone()), ("after", after), ("limit", limit)];
        let (page, more) = from.remote.get_with_warnings(&format!("/v1/state{}", query_string(&asked))).await?;
        warnings.add(more);
        let page: States = typed(&page)?;
        all.extend(page.states);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    warnings.iter().for_each(|warning| warn(&warning.message));
    if from.remote.json {
        table::print_json(&Vec::from_iter(all.iter().map(|state| json!(state))))?;
        return Ok(exit::OK);
    }
    let line = |state: &State| {
        let conflicts = Some(state.conflicts.len()).filter(|count| *count > 0);
        json!({ "path": state.path, "type": state.of_type, "conflicts": conflicts, "value": state.value.to_string() })
    };
    let columns =
        [Column("PATH", "path"), Column("TYPE", "type"), Column("CONFLICTS", "conflicts"), Column("VALUE", "value")];
    table::print(&columns, &table::shortened(&Vec::from_iter(all.iter().map(line)), "value"))?;
    Ok(exit::OK)
}
