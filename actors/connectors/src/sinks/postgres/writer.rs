//! Copies items into a table of PostgreSQL. Its primary key makes a repeated load change nothing.

use anyhow::{Result, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::SinkExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_postgres::{Client, Config, NoTls, config::SslMode, error::SqlState};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{SCHEME, Settings};
use crate::{
    address::Address,
    login,
    sinks::{
        Load, Rejected, Setup, Sink,
        format::{Encode, json},
        item::Item,
    },
    within,
};

const COLUMNS: &str = "key, site, class, device, quality, time, data";
const DEFINITIONS: &str = "key text COLLATE \"C\" NOT NULL, time timestamptz NOT NULL, site text NOT NULL, class text NOT NULL, \
    device text NOT NULL, quality text NOT NULL, data jsonb NOT NULL";
/// PostgreSQL counts from 2000.
const EPOCH_US: i64 = 946_684_800_000_000;
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

pub struct Postgres {
    pub setup: Setup,
    pub settings: Settings,
    pub connection: Option<(Client, DropGuard)>,
}

/// A row in the binary format of `COPY`.
fn row(item: &Item<'_>, out: &mut Vec<u8>) {
    // The first byte is the version of `jsonb`.
    let mut data = Vec::with_capacity(256);
    data.push(1);
    json::data(item, &mut data);
    replace_nul(&mut data);
    let time = (item.time.0.div_euclid(1000) - EPOCH_US).to_be_bytes();
    let texts = [item.key, item.site, item.class.name(), item.device, item.quality_name()].map(str::as_bytes);
    out.extend(7i16.to_be_bytes());
    for field in texts.into_iter().chain([&time[..], &data]) {
        out.extend((field.len() as i32).to_be_bytes());
        out.extend_from_slice(field);
    }
}

/// `jsonb` cannot hold U+0000.
fn replace_nul(mut json: &mut [u8]) {
    while let Some(at) = json.iter().position(|byte| *byte == b'\\') {
        if json[at..].starts_with(b"\\u0000") {
            json[at + 2..at + 6].copy_from_slice(b"fffd");
        }
        json = &mut json[at + 2..];
    }
}

#[async_trait]
impl Sink for Postgres {
    fn encoding(&self) -> Encode {
        row
    }

    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let parts = self.settings.table.as_deref().unwrap_or("millpond").split('.');
        let table = parts.map(|part| format!("\"{}\"", part.replace('"', "\"\""))).collect::<Vec<_>>().join(".");
        let open = self.connection.take().filter(|(client, _)| !client.is_closed());
        let work = async {
            let (client, guard) = match open {
                Some(open) => open,
                None => connect(&self.setup, &table).await?,
            };
            // Without a transaction, the server would confirm the rows before it commits them.
            client.batch_execute("BEGIN").await?;
            match copy(&client, &table, load).await {
                Err(error) if error.code() == Some(&SqlState::UNIQUE_VIOLATION) => {
                    client
                        .batch_execute(&format!(
                            "ROLLBACK; BEGIN; CREATE TEMP TABLE millpond_repeated ({DEFINITIONS}) ON COMMIT DROP"
                        ))
                        .await?;
                    copy(&client, "millpond_repeated", load).await?;
                    let insert = format!("INSERT INTO {table} ({COLUMNS}) SELECT {COLUMNS} FROM millpond_repeated");
                    client.batch_execute(&format!("{insert} ON CONFLICT DO NOTHING")).await?;
                }
                result => result?,
            }
            client.batch_execute("COMMIT").await?;
            Ok((client, guard))
        };
        self.connection = Some(within(&self.setup.node.env, load.timeout(), work).await?);
        Ok(Rejected::default())
    }
}

async fn copy(client: &Client, table: &str, load: &Load) -> Result<(), tokio_postgres::Error> {
    let mut sink =
        std::pin::pin!(client.copy_in(&format!("COPY {table} ({COLUMNS}) FROM STDIN (FORMAT binary)")).await?);
    for part in [
        Bytes::from_static(b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0"),
        load.bodies.clone(),
        Bytes::from_static(b"\xff\xff"),
    ] {
        sink.send(part).await?;
    }
    sink.finish().await.map(drop)
}

async fn connect(setup: &Setup, table: &str) -> Result<(Client, DropGuard)> {
    let (env, login) = (&setup.node.env, &setup.spec.login);
    let address = Address::parse(&setup.spec.target, SCHEME)?;
    let (host, mut stream) = address.connect_plain(env).await?;
    if address.has_tls {
        stream.write_all(&TLS_REQUEST).await?;
        ensure!(stream.read_u8().await? == b'S', "the server does not offer TLS");
    }
    let mut config = Config::new();
    config.user(login.user.as_deref().unwrap_or("millpond")).dbname(&address.path).application_name(setup.client_id());
    config.password(login::password(env, login).await?.unwrap_or_default()).ssl_mode(SslMode::Disable);
    let (client, connection) = config.connect_raw(address.secure(env, login, host, stream).await?, NoTls).await?;
    let closed = CancellationToken::new();
    let guard = closed.clone().drop_guard();
    env.spawn(async move { drop(closed.run_until_cancelled(connection).await) });

    // A user of an existing table needs no permission to create one.
    let facts = "SELECT to_regclass($1) IS NULL, EXISTS (SELECT FROM pg_extension WHERE extname = 'timescaledb')";
    let facts = client.query_one(facts, &[&table]).await?;
    if facts.try_get(0)? {
        client.batch_execute(&format!("BEGIN; CREATE TABLE {table} ({DEFINITIONS}, PRIMARY KEY (key, time))")).await?;
        if facts.try_get(1)? {
            client.execute("SELECT create_hypertable($1::text::regclass, 'time')", &[&table]).await?;
        }
        client.batch_execute("COMMIT").await?;
    }
    Ok((client, guard))
}
