//! `millpond firmware`.

use std::{
    io::Read,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use bytes::Bytes;
use indicatif::ProgressBar;
use millpond_api::firmware::{
    Firmware, Piece, Signed,
    signature::{self, SigningKey},
};
use millpond_client::http::escape;
use millpond_core::time::Span;
use millpond_firmware::{FILE_BYTES_MAX, PIECE_BYTES};
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    key_file, out,
    remote::{Remote, typed},
    table::{self, Column},
    table_file::input,
};
use crate::{
    exit::{self, Failure, UserError},
    world::os,
};

const PURPOSE: &str = "firmware";

/// Sign firmware, and roll it out to devices in waves
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond firmware key firmware.key
  millpond firmware add press.bin --version 2.1 --for press --key firmware.key
  millpond firmware rollout 2.1 --hours 22:00-05:00 --min-battery 30
  millpond firmware status")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Create a private key unless the file exists, and print its public key for the devices
    Key {
        /// File of the private key
        file: PathBuf,
    },
    /// Print the signature of a file for `add --signature`; needs no network
    Sign {
        #[command(flatten)]
        image: Image,
        /// File of the private key
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
    },
    /// Sign a file and store it on a node; no device gets it before a rollout
    Add {
        #[command(flatten)]
        image: Image,
        /// File of the private key, which does not leave this machine
        #[arg(long, value_name = "FILE", required_unless_present = "signature")]
        key: Option<PathBuf>,
        /// What `sign` printed, instead of --key
        #[arg(long, conflicts_with = "key")]
        signature: Option<String>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the stored firmware
    List(Remote),
    /// Remove stored firmware from all nodes
    Remove {
        /// Type of the devices
        #[arg(value_name = "TYPE")]
        device_type: String,
        /// Version of the firmware
        version: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Start a rollout: on a cloud node for its sites, otherwise for the node's own site
    Rollout {
        /// Version of the firmware
        version: String,
        /// Type of the devices, if several have this version
        #[arg(long = "for", value_name = "TYPE")]
        device_type: Option<String>,
        #[command(flatten)]
        policy: Box<Policy>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the rollouts, and the devices that have failed or are late in the newest one
    Status(Remote),
    /// Stop a rollout, and return its devices to their earlier versions
    Undo {
        /// ID of the rollout, as `status` shows it
        id: String,
        #[command(flatten)]
        remote: Remote,
    },
}

#[derive(Debug, clap::Args)]
struct Image {
    /// The firmware, up to 2 GiB
    file: PathBuf,
    /// Version that devices report when they run it
    #[arg(long, value_parser = label)]
    version: String,
    /// Type that the devices report
    #[arg(long = "for", value_name = "TYPE", value_parser = label)]
    device_type: String,
}

#[derive(Debug, clap::Args, Serialize)]
struct Policy {
    /// Percentage of the devices that have the firmware after each wave. Default: 5,25,100
    #[arg(long, value_delimiter = ',')]
    waves: Option<Vec<u8>>,
    /// Roll back when more devices fail. Default: 5
    #[arg(long, value_name = "PERCENT")]
    failures_max: Option<u8>,
    /// How long a device must run the firmware to count as healthy. Default: 10m
    #[arg(long, value_name = "DURATION")]
    healthy_for: Option<Span>,
    /// How much longer a wave waits for its devices. Default: 1h
    #[arg(long, value_name = "DURATION")]
    patience: Option<Span>,
    /// When devices may install, such as "Mon-Fri 22:00-05:00"
    #[arg(long)]
    hours: Option<String>,
    /// Time zone of --hours. Default: `ingest.time_zone` of each node, or UTC
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Least value of `battery` in the state of a device
    #[arg(long, value_name = "VALUE")]
    min_battery: Option<f64>,
    /// Condition on the state and registry entry of a device, such as 'mode == "idle"'
    #[arg(long, value_name = "EXPRESSION")]
    when: Option<String>,
    /// Patterns of devices
    #[arg(long, value_delimiter = ',')]
    devices: Option<Vec<String>>,
    /// Patterns of sites
    #[arg(long, value_delimiter = ',')]
    sites: Option<Vec<String>>,
    /// Tenant of the sites. Default: `default`
    #[arg(long)]
    tenant: Option<String>,
}

const IMAGES: &[Column] = &[
    Column("TYPE", "type"),
    Column("VERSION", "version"),
    Column("BYTES", "size"),
    Column("DEVICES", "devices"),
    Column("ADDED", "added@"),
];
const ROLLOUTS: &[Column] = &[
    Column("ID", "id"),
    Column("TYPE", "type"),
    Column("VERSION", "firmware_version"),
    Column("PHASE", "phase"),
    Column("WAVE", "wave"),
    Column("WAITING", "steps.waiting"),
    Column("RUNNING", "steps.running"),
    Column("HEALTHY", "steps.healthy"),
    Column("FAILED", "steps.failed"),
    Column("SUCCESS %", "success_rate"),
    Column("WHY", "why"),
];
const STRAGGLERS: &[Column] = &[
    Column("DEVICE", "device_id"),
    Column("SITE", "site"),
    Column("VERSION", "version"),
    Column("STEP", "step"),
    Column("REASON", "reason"),
];

fn label(text: &str) -> Result<String, &'static str> {
    signature::is_label(text).then(|| text.into()).ok_or("use up to 64 letters, digits, `.`, `_`, `+` and `-`")
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let show = |remote: &Remote, columns, items: &[Value]| table::answer(remote.json, columns, items).map(drop);
    match args.what {
        What::Key { file } => out(SigningKey::new(&key_file::read_or_create(&file, PURPOSE)?).public() + "\n")?,
        What::Sign { image, key } => out(sign(&image.read()?.0, &key)? + "\n")?,
        What::Add { image, key, signature, remote } => {
            let (unsigned, content) = image.read()?;
            let signature = key.map_or(Ok(signature.unwrap_or_default()), |key| sign(&unsigned, &key))?;
            show(&remote, IMAGES, &[add(&remote, unsigned, &signature, content).await?])?;
        }
        What::List(remote) => {
            show(&remote, IMAGES, &table::rows(remote.get_typed::<Firmware>("/v1/ota").await?.images))?
        }
        What::Remove { device_type, version, remote } => {
            let path = format!("/v1/ota/images/{}/{}", escape(&device_type), escape(&version));
            show(&remote, IMAGES, &[remote.ask("DELETE", &path, None).await?])?;
        }
        What::Rollout { version, device_type, policy, remote } => {
            let mut policy = json!(policy);
            policy.as_object_mut().into_iter().for_each(|keys| keys.retain(|_, value| !value.is_null()));
            let rollout = json!({ "firmware_version": version, "type": device_type, "policy": policy });
            show(&remote, ROLLOUTS, &[remote.post("/v1/ota/rollout", &rollout).await?])?;
        }
        What::Status(remote) => {
            let Firmware { rollouts, .. } = remote.get_typed("/v1/ota").await?;
            show(&remote, ROLLOUTS, &table::rows(&rollouts))?;
            let stragglers = table::rows(rollouts.iter().take(1).flat_map(|newest| &newest.stragglers));
            if !remote.json && !stragglers.is_empty() {
                out(format!("\n{}", table::render(STRAGGLERS, &stragglers)))?;
            }
        }
        What::Undo { id, remote } => {
            show(
                &remote,
                ROLLOUTS,
                &[remote.ask("POST", &format!("/v1/ota/rollout/{}/undo", escape(&id)), None).await?],
            )?;
        }
    }
    Ok(exit::OK)
}

impl Image {
    fn read(&self) -> Result<(Signed, Bytes)> {
        if os::size_of(&self.file) > Some(FILE_BYTES_MAX) {
            return Err(UserError::new(format!("{} has more than 2 GiB", self.file.display()))
                .failure(Failure::BadInput)
                .into());
        }
        let mut content = Vec::new();
        input(&self.file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut content)?;
        Ok((signature::describe(&self.device_type, &self.version, &content), content.into()))
    }
}

fn sign(image: &Signed, key: &Path) -> Result<String> {
    let key = SigningKey::new(&key_file::read(key, PURPOSE)?);
    Ok(format!("{}:{}", key.public(), key.sign(image)))
}

async fn add(remote: &Remote, unsigned: Signed, signature: &str, content: Bytes) -> Result<Value> {
    let (public_key, signature) = signature.trim().split_once(':').unwrap_or_default();
    let signed = Signed { signature: signature.into(), ..unsigned };
    if !signature::is_valid(&signed, public_key) {
        return Err(UserError::new("the signature is not for this file, type and version")
            .failure(Failure::BadInput)
            .into());
    }
    upload(remote, &signed, public_key, content).await
}

/// Stores an image on a node.
pub async fn upload(remote: &Remote, signed: &Signed, public_key: &str, content: Bytes) -> Result<Value> {
    let client = remote.client()?;
    let progress = ProgressBar::new(signed.size);
    let mut pieces = Vec::new();
    for piece in content.chunks(PIECE_BYTES) {
        let stored = client.post_bytes("/v1/ota/pieces", "application/octet-stream", content.slice_ref(piece)).await;
        pieces.push(typed::<Piece>(&stored.map_err(|error| remote.told(error))?)?.hash);
        progress.inc(piece.len() as u64);
    }
    progress.finish_and_clear();
    // The node computes the deltas before it responds.
    let client = client.with_timeout(millpond_core::time::Span::from_secs(600));
    let image = json!({ "signed": signed, "public_key": public_key, "pieces": pieces });
    client.post("/v1/ota/images", &image).await.map_err(|error| remote.told(error))
}
