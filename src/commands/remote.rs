//! Code shared by the commands that query a running node.

use std::path::PathBuf;

use anyhow::Context;
use hyper::StatusCode;
use millpond_client::{http::HttpError, node::HttpClient};
use millpond_cluster::identity::{files, tls::Certified};
use millpond_core::erased::Erased;
use millpond_node::admin;
use millpond_query::warnings::Warnings;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    commands::places::Places,
    exit::{Failure, UserError},
    world::{World, os},
};

/// The node that a command queries, and the login for it.
#[derive(Clone, Debug, clap::Args)]
pub struct Remote {
    /// Address of the node's HTTP listener: http://HOST:PORT or https://HOST:PORT
    ///
    /// Default: the environment variable MILLPOND_URL, or else the address of the node in the data directory, or else http://127.0.0.1:8080.
    #[arg(long, value_name = "URL", help_heading = "Node")]
    pub url: Option<String>,
    /// File with the authority of the node's certificate, for https://
    ///
    /// Default: the environment variable MILLPOND_AUTHORITY, or else the site's authority from the data directory. Public authorities are always trusted.
    #[arg(long, value_name = "FILE", help_heading = "Node")]
    pub authority: Option<PathBuf>,
    /// Token to log in with
    ///
    /// Default: the environment variable MILLPOND_TOKEN, or else the administrator's token from the data directory.
    #[arg(long, value_name = "TOKEN", help_heading = "Node")]
    pub token: Option<String>,
    /// Data directory of a node on this machine, which has its address and the administrator's token
    ///
    /// If it has none, the command looks in the directories that `millpond setup` uses.
    #[arg(long, default_value = "millpond-data", value_name = "DIR", help_heading = "Node")]
    pub data: PathBuf,
    /// Print JSON, one document per line, instead of a table
    #[arg(long, help_heading = "Output")]
    pub json: bool,
}

/// The address of a node with the default configuration.
const DEFAULT_URL: &str = "http://127.0.0.1:8080";

/// In a data directory: the address at which this machine reaches the node, since its last start.
pub const URL_FILE: &str = "node.url";

/// Warns the user that the output may be incomplete.
pub fn warn(message: &str) {
    eprintln!("warning: {message}");
}

/// A response as its type in the API. `--json` prints the response itself, with the fields of other versions.
pub fn typed<T: DeserializeOwned>(response: &Value) -> anyhow::Result<T> {
    let typed = Erased::deserialize(response).map(Erased::into_inner);
    typed.context("the response of the node is malformed, or of a version that this program does not know")
}

impl Remote {
    /// Whether the user has named a node.
    pub fn is_named(&self) -> bool {
        self.named_url().is_some_and(|url| url != DEFAULT_URL)
    }

    fn named_url(&self) -> Option<String> {
        self.url.clone().or_else(|| os::var("MILLPOND_URL"))
    }

    pub fn url(&self) -> String {
        let of_data = || Some(String::from_utf8(Places::read_data(&self.data, URL_FILE)?).ok()?.trim().to_owned());
        self.named_url().or_else(of_data).filter(|url| !url.is_empty()).unwrap_or_else(|| DEFAULT_URL.to_owned())
    }

    pub fn client(&self) -> anyhow::Result<HttpClient> {
        let from_file = || {
            let bytes = Places::read_data(&self.data, admin::TOKEN_FILE)?;
            Some(String::from_utf8_lossy(&bytes).trim().to_owned())
        };
        let token = self.token.clone().or_else(|| os::var("MILLPOND_TOKEN")).or_else(from_file);
        let file = self.authority.clone().or_else(|| os::var("MILLPOND_AUTHORITY").map(PathBuf::from));
        let read = |file: PathBuf| os::read(&file).with_context(|| format!("cannot read {}", file.display()));
        let of_site = || {
            let authority = Certified::of_text(&Places::read_data(&self.data, files::LISTENERS_AUTHORITY)?)?;
            Some(authority.certificate.into_bytes())
        };
        let authorities = file.map(read).transpose()?.or_else(of_site);
        HttpClient::trusting(World::client(), &self.url(), token.as_deref(), authorities.as_deref()).map_err(|error| {
            let hint = match error {
                HttpError::BadTrust(_) => "pass a certificate in PEM format, for example --authority millpond.crt",
                _ => "for example --url http://127.0.0.1:8080",
            };
            UserError::new(error.to_string()).hint(hint).into()
        })
    }

    /// Converts an error into a message and an exit code.
    pub fn told(&self, error: HttpError) -> anyhow::Error {
        let told = UserError::new(format!("the request to {} failed", self.url()));
        let told = match &error {
            HttpError::Connect { .. } | HttpError::TimedOut(_) | HttpError::Broken(_) => told
                .failure(Failure::Unavailable)
                .hint("is the node running? It prints its HTTP address when it is ready; pass that with --url"),
            HttpError::Tls { .. } => told.failure(Failure::Unavailable).hint(
                "pass the authority of the node's certificate with --authority (`millpond certificate authority` prints that of its site); the URL needs a name that this \
                certificate has, and the port of a listener with TLS",
            ),
            HttpError::Refused { status: StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, .. } => told
                .failure(Failure::Refused)
                .hint("pass a token with --token, or the node's data directory with --data"),
            HttpError::Refused { status, .. } if status.is_server_error() => told.failure(Failure::Unavailable),
            _ => told,
        };
        let told = error.hint().into_iter().fold(told, UserError::hint);
        told.because(error).into()
    }

    /// Sends a GET request, and prints the warnings of the response.
    pub async fn get(&self, path: &str) -> anyhow::Result<Value> {
        let (response, warnings) = self.get_with_warnings(path).await?;
        warnings.iter().for_each(|warning| warn(&warning.message));
        Ok(response)
    }

    pub async fn get_typed<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        typed(&self.get(path).await?)
    }

    /// For commands that send many requests, and print each warning once.
    pub async fn get_with_warnings(&self, path: &str) -> anyhow::Result<(Value, Warnings)> {
        let response = self.client()?.get(path).await.map_err(|error| self.told(error))?;
        let warnings = Warnings::in_json(&response);
        Ok((response, warnings))
    }

    /// Any other method.
    pub async fn ask(&self, method: &'static str, path: &str, body: Option<String>) -> anyhow::Result<Value> {
        self.client()?.ask(method, path, body.map(Into::into)).await.map_err(|error| self.told(error))
    }

    pub async fn post(&self, path: &str, body: &Value) -> anyhow::Result<Value> {
        self.client()?.post(path, body).await.map_err(|error| self.told(error))
    }
}
