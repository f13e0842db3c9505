//! `millpond sql`.

use std::process::ExitCode;

use millpond_query::sql::SqlAnswer;
use serde_json::{Map, Value, json};

use crate::{
    commands::{
        remote::{Remote, typed},
        table::{self},
    },
    exit,
};

/// Query the data of all sites of a cloud in SQL
///
/// The table `readings` has one row for each value of each event of all sites, recent and archived. Restrict `time`, `device` and `metric` in the
/// query: then the cloud reads only the matching parts of the archive.
///
/// The cloud node needs the package millpond-cloud, the image, or a build with `--features sql`.
/// It supports the functions of DataFusion: datafusion.apache.org/user-guide/sql
#[derive(Debug, clap::Args)]
#[command(after_help = "Columns of `readings`:
  time, device, metric, site
  value      numbers; booleans are 0 and 1
  text       texts; bytes are in hexadecimal
  quality    good, uncertain or bad

Examples:
  millpond sql \"SELECT site, count(*) FROM readings GROUP BY site\"
  millpond sql \"SELECT date_bin(INTERVAL '1 hour', time) AS hour, max(value) FROM readings
        WHERE device = 'press-1' AND metric = 'temperature' AND time > now() - INTERVAL '1 day'
        GROUP BY hour ORDER BY hour\" --json")]
pub struct Args {
    /// The SQL query
    #[arg(value_name = "SELECT")]
    sql: String,
    /// Maximum number of rows, up to 100000. Default: 10000
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Tenant that owns the sites. Default: the user's tenant, or `default`
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let question = json!({ "sql": args.sql, "limit": args.limit, "tenant": args.tenant });
    let SqlAnswer { columns, rows, truncated, .. } = typed(&args.remote.post("/v1/sql", &question).await?)?;
    let names = Vec::from_iter(columns.iter().map(|column| table::printable(&column.name)));
    if args.remote.json {
        let object = |row: Vec<Value>| Value::Object(names.iter().cloned().zip(row).collect::<Map<_, _>>());
        table::print_json(&rows.into_iter().map(object).collect::<Vec<_>>())?;
    } else {
        table::print_rows(&names, &rows)?;
    }
    if truncated {
        eprintln!("hint: there are more rows; raise --limit, or aggregate them with GROUP BY");
    }
    Ok(exit::OK)
}
