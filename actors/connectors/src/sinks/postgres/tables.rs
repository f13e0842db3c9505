//! Keeps [the plant's tables](millpond_query::tables) up to date in PostgreSQL.
//!
//! Each part is written in one transaction: its rows are inserted or updated by their keys, those that no longer count are
//! deleted, and its version is noted in the table `…_parts`. So the node keeps nothing, and any other can continue.

mod owners;

use std::{collections::BTreeMap, convert::Infallible};

use anyhow::{Context, Result, bail};
use millpond_core::{
    schema::Pattern,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_query::{
    budget::Meter,
    scope::Scope as Whose,
    tables::{Cell, Column, Definition, Kind, Part, PartQuery, Purpose, Row, Table},
};
use tokio_postgres::{
    Client,
    types::{ToSql, Type},
};

use super::{
    Settings,
    writer::{connect, quoted},
};
use crate::{
    sinks::{Scope, Setup},
    supervisor::{Connector, Status},
    within,
};

const EVERY: Span = Span::from_secs(60);
/// A server that has not finished some statements in this time is taken for lost.
const TIMEOUT: Span = Span::from_secs(300);
const ROWS_AT_ONCE: usize = 10_000;

pub struct Copier {
    setup: Setup,
    prefix: String,
    tables: Vec<Table>,
    scope: Scope,
    first: usize,
}

#[boxed_async]
impl Connector for Copier {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        loop {
            let (client, guard) = connect(&self.setup, &mut self.first).await?;
            let mut outcome = Ok(());
            for table in &self.tables {
                let updated = self.update(&client, *table).await.with_context(|| format!("the table {}", table.name()));
                if updated.is_err() {
                    within(&self.setup.env, TIMEOUT, async { Ok(client.batch_execute("ROLLBACK").await?) }).await?;
                }
                outcome = outcome.and(updated);
            }
            outcome?;
            drop(guard);
            status.up().await;
            self.setup.env.sleep(self.setup.spec.batch_wait.unwrap_or(EVERY)).await;
        }
    }
}

impl Copier {
    pub fn new(setup: Setup, settings: &Settings, scope: Scope) -> Copier {
        let prefix = settings.table.clone().unwrap_or_else(|| "millpond".to_owned());
        Copier { setup, prefix, tables: settings.tables.clone(), scope, first: 0 }
    }

    async fn update(&self, client: &Client, table: Table) -> Result<()> {
        let env = &self.setup.env;
        let noted = within(env, TIMEOUT, self.prepare(client, table)).await?;
        let now = env.wall();
        let parts = self.parts(table).await?;
        let refused = self.claim_sites(client, &parts).await?;
        for part in parts.iter().rev() {
            if refused.contains_key(&part.site) {
                continue;
            }
            if noted.get(&(part.site.clone(), part.period.clone())).is_some_and(|noted| part.is_current(*noted, now)) {
                continue;
            }
            let rows = self.setup.node.services.tables.rows(table, part, Meter::default()).await?;
            let version = part.noted_version(!rows.warnings.is_empty(), now);
            let is_whole = part.is_whole && rows.warnings.is_empty();
            within(env, TIMEOUT, self.write(client, table, part, version, is_whole, &rows.items)).await?;
            self.setup
                .node
                .metrics
                .sink_items
                .with_label_values(&[&self.setup.spec.name])
                .inc_by(rows.items.len() as u64);
        }
        if let Some(reason) = refused.into_values().next() {
            bail!(reason);
        }
        Ok(())
    }

    /// Those of the selected sites.
    async fn parts(&self, table: Table) -> Result<Vec<Part>> {
        let node = &self.setup.node;
        let mut scopes = vec![Whose { tenant: None, site: Some(node.site_name.clone()) }];
        if self.scope == Scope::Sites {
            let sites = node.services.cloud()?.sites(None).await?.sites;
            let tenants = std::collections::BTreeSet::from_iter(sites.into_iter().map(|site| site.tenant));
            scopes = tenants.into_iter().map(|tenant| Whose { tenant: Some(tenant), site: None }).collect();
        }
        let mut parts = Vec::new();
        for scope in scopes {
            let asked = PartQuery { table, scope, range: Timestamp::MIN..Timestamp::MAX, purpose: Purpose::Follow };
            parts.extend(node.services.tables.parts(asked).await?.items);
        }
        let selection = &self.setup.spec.selection;
        let matches = |patterns: &[String], name: &str| {
            patterns.is_empty() || patterns.iter().any(|pattern| Pattern::new(pattern).matches(name))
        };
        parts.retain(|part| {
            let site = node.site(&part.site);
            matches(&selection.sites, &part.site)
                && matches(&selection.tenants, &site.tenant)
                && matches(&selection.regions, &site.region)
        });
        Ok(parts)
    }

    fn name_of(&self, name: &str) -> String {
        quoted(&format!("{}_{name}", self.prefix))
    }

    /// Creates what is missing. Returns the noted versions by site and period.
    async fn prepare(&self, client: &Client, table: Table) -> Result<BTreeMap<(String, String), u64>> {
        let parts = self.name_of("parts");
        let name = self.name_of(table.name());
        if is_missing(client, &parts).await? {
            let columns =
                "name text, site text, period text, version bigint NOT NULL, PRIMARY KEY (name, site, period)";
            client.batch_execute(&format!("CREATE TABLE {parts} ({columns})")).await?;
        }
        if is_missing(client, &name).await? {
            let Definition { columns, key, period, .. } = table.definition();
            let typed =
                Vec::from_iter(columns.iter().map(|column| format!("\"{}\" {}", column.name, type_of(column.kind))));
            let index =
                period.map(|period| format!("CREATE INDEX ON {name} (site, \"{period}\");")).unwrap_or_default();
            let create =
                format!("CREATE TABLE {name} ({}, PRIMARY KEY ({}));", typed.join(", "), listed(&columns[..*key], ""));
            let forget = format!("DELETE FROM {parts} WHERE name = '{}';", table.name());
            client.batch_execute(&format!("BEGIN; {create} {index} {forget} COMMIT")).await?;
        }
        add_columns(client, &name, &parts, table).await?;
        let mut noted = BTreeMap::new();
        let select = format!("SELECT site, period, version FROM {parts} WHERE name = $1");
        for row in client.query_typed(&select, &[(&table.name(), Type::TEXT)]).await? {
            noted.insert((row.try_get(0)?, row.try_get(1)?), row.try_get::<_, i64>(2)?.cast_unsigned());
        }
        Ok(noted)
    }

    /// With `is_whole`, other rows of the part are deleted.
    async fn write(
        &self,
        client: &Client,
        table: Table,
        part: &Part,
        version: u64,
        is_whole: bool,
        rows: &[Row],
    ) -> Result<()> {
        let Definition { columns, key, period, .. } = table.definition();
        let name = self.name_of(table.name());
        let (keys, others) = columns.split_at(*key);
        client.batch_execute("BEGIN").await?;
        if is_whole {
            let mut values = arrays(keys, rows);
            let in_period = columns.iter().find(|column| Some(column.name) == *period);
            let in_period =
                in_period.map(|of| format!("AND t.\"{}\" = (${}::text[])[2]::{}", of.name, key + 1, type_of(of.kind)));
            values.push(vec![Some(part.site.clone()), Some(part.period.clone())]);
            let delete = format!(
                "DELETE FROM {name} t WHERE t.site = (${}::text[])[1] {} AND NOT EXISTS (SELECT FROM ({}) n WHERE ({}) = ({}))",
                key + 1,
                in_period.unwrap_or_default(),
                select_from_arrays(keys),
                listed(keys, "n."),
                listed(keys, "t."),
            );
            execute(client, &delete, &values).await?;
        }
        let upsert = format!(
            "INSERT INTO {name} AS t ({}) SELECT DISTINCT ON ({}) * FROM ({}) n ON CONFLICT ({}) DO UPDATE SET ({}) = ROW({}) \
             WHERE ROW({}) IS DISTINCT FROM ROW({})",
            listed(columns, ""),
            listed(keys, ""),
            select_from_arrays(columns),
            listed(keys, ""),
            listed(others, ""),
            listed(others, "excluded."),
            listed(others, "t."),
            listed(others, "excluded."),
        );
        for some in rows.chunks(ROWS_AT_ONCE) {
            execute(client, &upsert, &arrays(columns, some)).await?;
        }
        let note = format!(
            "INSERT INTO {} VALUES ($1, $2, $3, $4) ON CONFLICT (name, site, period) DO UPDATE SET version = excluded.version",
            self.name_of("parts")
        );
        let version = version.cast_signed();
        let texts = [table.name(), &part.site, &part.period];
        let mut values = Vec::from_iter(texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)));
        values.push((&version, Type::INT8));
        client.execute_typed(&note, &values).await?;
        Ok(client.batch_execute("COMMIT").await?)
    }
}

async fn is_missing(client: &Client, table: &str) -> Result<bool> {
    let row = client.query_typed_one("SELECT to_regclass($1) IS NULL", &[(&table, Type::TEXT)]).await?;
    Ok(row.try_get(0)?)
}

fn type_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Text => "text",
        Kind::Number => "double precision",
        Kind::Whole => "bigint",
        Kind::Flag => "boolean",
        Kind::Time => "timestamptz",
        Kind::Date => "date",
    }
}

fn listed(columns: &[Column], prefix: &str) -> String {
    Vec::from_iter(columns.iter().map(|column| format!("{prefix}\"{}\"", column.name))).join(", ")
}

/// The rows that [`arrays`] of these columns have, as the first parameters.
fn select_from_arrays(columns: &[Column]) -> String {
    let typed = columns.iter().map(|Column { name, kind }| format!("\"{name}\"::{} AS \"{name}\"", type_of(*kind)));
    let places = (1..=columns.len()).map(|place| format!("${place}"));
    let typed = Vec::from_iter(typed).join(", ");
    format!("SELECT {typed} FROM unnest({}) AS a({})", Vec::from_iter(places).join(", "), listed(columns, ""))
}

/// The first columns of rows, as text.
fn arrays(columns: &[Column], rows: &[Row]) -> Vec<Vec<Option<String>>> {
    let text = |cell: &Cell| match cell {
        Cell::Null => None,
        Cell::Text(text) => Some(text.replace('\0', "\u{fffd}")),
        Cell::Number(number) => Some(format!("{number:?}")),
        Cell::Whole(number) => Some(number.to_string()),
        Cell::Flag(flag) => Some(flag.to_string()),
        // The server would round.
        Cell::Time(time) => Some(Timestamp(time.0.saturating_sub(time.0.rem_euclid(1000))).to_string()),
        Cell::Date(date) => Some(date.to_string()),
    };
    (0..columns.len()).map(|at| rows.iter().map(|row| text(&row[at])).collect()).collect()
}

async fn execute(client: &Client, statement: &str, arrays: &[Vec<Option<String>>]) -> Result<()> {
    let values = Vec::from_iter(arrays.iter().map(|array| (array as &(dyn ToSql + Sync), Type::TEXT_ARRAY)));
    Ok(client.execute_typed(statement, &values).await.map(drop)?)
}

/// Adds the columns that a table of an earlier version lacks. All its rows are then written again.
async fn add_columns(client: &Client, name: &str, parts: &str, table: Table) -> Result<()> {
    let select = "SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass($1) AND NOT attisdropped";
    let rows = client.query_typed(select, &[(&name, Type::TEXT)]).await?;
    let present = rows.iter().map(|row| row.try_get(0)).collect::<std::result::Result<Vec<String>, _>>()?;
    let missing = table.definition().columns.iter().filter(|column| present.iter().all(|known| known != column.name));
    let added =
        Vec::from_iter(missing.map(|column| format!("ADD COLUMN \"{}\" {}", column.name, type_of(column.kind))));
    if !added.is_empty() {
        let forget = format!("DELETE FROM {parts} WHERE name = '{}';", table.name());
        client.batch_execute(&format!("BEGIN; ALTER TABLE {name} {}; {forget} COMMIT", added.join(", "))).await?;
    }
    Ok(())
}
