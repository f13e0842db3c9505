//! `millpond site doctor`, `logs` and `support`.

use std::path::PathBuf;

use base64ct::{Base64, Encoding};
use millpond_api::{
    commands::{CommandStatus, Status},
    fleet::{Diagnosis, Diagnostics, Examined},
};
use millpond_client::http::escape;
use millpond_cluster::identity::is_file_name;
use millpond_core::time::Span;
use serde_json::json;

use crate::{
    commands::{
        out,
        remote::{Remote, typed},
    },
    exit::{Failure, UserError},
    world::{World, os},
};

const LOOK_EVERY: Span = Span::from_millis(250);
const TOLD_AFTER: Span = Span::from_secs(5);

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    /// Name of the site, as `millpond site list` shows it
    site: String,
    /// Name of a node of the site. Default: the one that speaks for it
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// How long to wait for the site
    #[arg(long, default_value = "5m", value_name = "SPAN")]
    wait: Span,
    #[command(flatten)]
    remote: Remote,
}

impl Args {
    pub async fn print(&self, kind: Diagnosis) -> anyhow::Result<()> {
        let (node, content) = self.fetch(kind).await?;
        let text = String::from_utf8_lossy(&content);
        if self.remote.json {
            return out(format!("{}\n", json!({ "site": self.site, "node": node, "text": text })));
        }
        eprintln!("From {} of the site {}:", node.escape_debug(), self.site);
        // The site must not control this terminal.
        out(text.replace(|c: char| c.is_control() && c != '\n' && c != '\t', "\u{fffd}"))
    }

    pub async fn save(&self, output: Option<PathBuf>) -> anyhow::Result<()> {
        let (node, content) = self.fetch(Diagnosis::Support).await?;
        let node = if is_file_name(&node) { &node } else { "node" };
        let path = output.unwrap_or_else(|| format!("millpond-support-{}-{node}.tar.gz", self.site).into());
        os::write_secret(&path, &content)?;
        eprintln!("Secrets are masked. Names of devices, users and hosts are not: look through it before you send it.");
        out(format!("{}\n", path.display()))
    }

    /// Returns the name of the node too.
    async fn fetch(&self, kind: Diagnosis) -> anyhow::Result<(String, Vec<u8>)> {
        let Args { site, node, wait, remote } = self;
        let path = format!("/v1/cloud/sites/{}/diagnostics", escape(site));
        let asked: CommandStatus = typed(&remote.post(&path, &json!({ "kind": kind, "node": node })).await?)?;
        let path = format!("{path}/{}", escape(&asked.id));
        let env = World::client();
        let begun = env.now();
        let mut has_told = false;
        loop {
            let Diagnostics { status: CommandStatus { status, .. }, content } = remote.get_typed(&path).await?;
            if let (Status::Delivered { answer }, Some(content)) = (&status, content) {
                let content = Base64::decode_vec(&content).map_err(|_| UserError::new("the response is malformed"))?;
                return Ok((typed::<Examined>(answer)?.node, content));
            }
            if let Status::Failed { error } = &status {
                return Err(UserError::new(format!("{site} gives no diagnostics: {error}")).into());
            }
            let waited = env.now().since(begun);
            if waited >= *wait || status == Status::Expired {
                let told = UserError::new(format!("{site} has sent no diagnostics within {wait}"));
                let hint = "`millpond site list` shows when it was last heard; a thin link may need a longer --wait";
                return Err(told.failure(Failure::Unavailable).hint(hint).into());
            }
            if waited >= TOLD_AFTER && !std::mem::replace(&mut has_told, true) {
                eprintln!("Waiting for {site}, for up to {wait}.");
            }
            env.sleep(LOOK_EVERY).await;
        }
    }
}
