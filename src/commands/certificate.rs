//! `millpond certificate`.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context;
use millpond_api::{certificates::ClientCertificate, devices::Revoked};
use millpond_client::http::{HttpError, escape};
use millpond_cluster::identity::{
    files,
    tls::{self, Certified, Holder, IssueError},
};
use millpond_core::time::{Span, Timestamp};
use serde_json::{Value, json};

use crate::{
    commands::{
        node::{Place, identity_told},
        out,
        remote::{Remote, typed, warn},
    },
    exit::{self, Failure, UserError},
    world::{World, os},
};

const DAY: Span = Span::from_secs(86_400);

/// Print the site's certificate authority, create certificates for listeners and devices, and revoke those of devices
///
/// The first call of `server` or `client` creates another authority in the folder, which signs their certificates. Clients need its certificate, `authority.pem`. Keep `authority.key` secret.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond certificate authority > millpond.crt
  millpond certificate server plant-1.local 10.0.0.5 >> edge.toml
  millpond certificate client press-1
  millpond certificate revoke press-1")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Print the certificate of the authority that clients of the site's listeners must trust
    ///
    /// It signs the certificates of listeners with `tls = true`, at all nodes of the site. Its fingerprint goes to stderr.
    Authority {
        /// Print a new authority, which all nodes use from then on. Clients connect again only when they trust it
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Create a certificate for the listeners of a node; prints their configuration
    ///
    /// Call it again before the certificate expires. The node uses the new one within a minute.
    Server {
        /// Host names and IP addresses at which clients reach the node; `localhost` is always included
        #[arg(required = true)]
        names: Vec<String>,
        /// Number of days that the certificate is valid. Many clients refuse more than 825
        #[arg(long, default_value_t = 825, value_parser = clap::value_parser!(u16).range(1..=3650))]
        days: u16,
        #[command(flatten)]
        folder: Folder,
    },
    /// Create a certificate with which a device or user logs in
    Client {
        /// Name of the device or user
        name: String,
        /// Number of days that the certificate is valid
        #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u16).range(1..=14_600))]
        days: u16,
        #[command(flatten)]
        folder: Folder,
    },
    /// Revoke the certificates of a device or user that were issued until now, and end their connections
    ///
    /// This holds on every node of the site, and for certificates of any authority. A certificate that `millpond certificate client` creates
    /// afterwards is valid.
    Revoke {
        /// Name of the device or user
        name: String,
        #[command(flatten)]
        keep: Keep,
        #[command(flatten)]
        remote: Remote,
    },
}

#[derive(Debug, clap::Args)]
pub struct Keep {
    /// A certificate that stays valid: one that was created earlier for a spare, or whose authority dates it back; may be repeated
    #[arg(long = "keep", value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// Revokes the certificates of a name at a node, and warns of the nodes that do not know that yet.
pub async fn revoke(remote: &Remote, name: &str, keep: &Keep) -> anyhow::Result<Result<Value, HttpError>> {
    let mut fingerprints = Vec::new();
    for file in &keep.files {
        let pem = os::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        let certificate = ClientCertificate::read_pem(&pem).filter(|certificate| *certificate.name == *name);
        let other = || UserError::new(format!("{} is not a certificate of `{name}` in PEM format", file.display()));
        fingerprints.push(certificate.ok_or_else(other)?.fingerprint);
    }
    let path = format!("/v1/certificates/{}/revoke", escape(name));
    let revoked = remote.client()?.post(&path, &json!({ "keep": fingerprints })).await;
    if let Ok(response) = &revoked {
        for node in typed::<Revoked>(response)?.unreached {
            warn(&format!("{node} is not connected, and may accept the certificates until it is"));
        }
    }
    Ok(revoked)
}

#[derive(Debug, clap::Args)]
struct Folder {
    /// Folder for the authority and the certificates
    #[arg(long = "folder", value_name = "DIR", default_value = "tls")]
    path: PathBuf,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let now = World::client().wall();
    match args.what {
        What::Authority { replace, place } => print_authority(&place.data, replace)?,
        What::Server { mut names, days, folder } => {
            let own = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
            names.extend(own.into_iter().filter(|name| !names.contains(name)).collect::<Vec<_>>());
            let [certificate, key] = folder.issue("server", Holder::Listener(&names), now, days)?;
            let authorities = folder.file("authority.pem")?;
            eprintln!("Clients reach the node with TLS at {}.", names.join(", "));
            eprintln!("Give them {}, and add these lines to the node's configuration:", authorities.display());
            let listener = |part: &str, port: u16| {
                format!(
                    "\n[[{part}.listeners]]\nlisten = \"0.0.0.0:{port}\"\ncertificate = {certificate:?}\nkey = {key:?}\n"
                )
            };
            let clients = format!("client_authorities = {authorities:?}\n");
            out(listener("mqtt", 8883) + &clients + &listener("http", 8443))?;
        }
        What::Client { name, days, folder } => {
            let is_bad = |c: char| c.is_control() || matches!(c, '/' | '+' | '#');
            if name.is_empty()
                || name.starts_with('.')
                || name.contains(is_bad)
                || name == "authority"
                || name == "server"
            {
                return Err(UserError::new(format!("{name:?} cannot be the name of a device or user")).into());
            }
            let [certificate, key] = folder.issue(&name, Holder::Client(&name), now, days)?;
            eprintln!("Copy these files to {name}, and {}:", folder.file("authority.pem")?.display());
            out(format!("{}\n{}\n", certificate.display(), key.display()))?;
        }
        What::Revoke { name, keep, remote } => {
            let revoked = revoke(&remote, &name, &keep).await?.map_err(|error| remote.told(error))?;
            if remote.json {
                out(format!("{revoked}\n"))?;
            } else {
                eprintln!(
                    "The certificates of {name} are revoked. Create a new one with `millpond certificate client`."
                );
            }
        }
    }
    Ok(exit::OK)
}

fn print_authority(data: &Path, replace: bool) -> anyhow::Result<()> {
    let missing = || {
        let told =
            UserError::new(format!("{} has no authority for listeners", data.display())).failure(Failure::NoInput);
        told.hint(
            "name the node's directory with --data; it gets one when it starts with a listener that has `tls = true`",
        )
    };
    if !data.is_dir() {
        return Err(missing().into());
    }
    let env = World::new(data)?;
    let disk = env.disk.as_ref();
    let mut authority =
        files::load_certified(disk, files::LISTENERS_AUTHORITY).map_err(identity_told)?.ok_or_else(missing)?;
    if replace {
        authority = tls::found_for_site()?;
        files::save_certified(disk, files::NEXT_LISTENERS_AUTHORITY, &authority).map_err(identity_told)?;
        eprintln!("The nodes of the site use the new authority within seconds, if this one runs.");
    }
    if let Some(fingerprint) = authority.fingerprint() {
        eprintln!("SHA-256 fingerprint: {fingerprint}");
    }
    out(authority.certificate)
}

impl Folder {
    /// Writes a new certificate and its key, and returns their paths.
    fn issue(&self, name: &str, holder: Holder<'_>, now: Timestamp, days: u16) -> anyhow::Result<[PathBuf; 2]> {
        let authority = self.authority(now)?;
        let issued = tls::issue(&authority, holder, now, Span(DAY.0 * i64::from(days)));
        let issued = issued.map_err(|error| match error {
            IssueError::BadName(_) => UserError::new(error.to_string()).hint("for example plant-1.local or 10.0.0.5"),
            IssueError::BadAuthority => UserError::new(format!("{}: {error}", self.path.display()))
                .hint("choose another folder with --folder to create a new authority"),
            IssueError::OtherAuthority | IssueError::Failed(_) => UserError::new(error.to_string()),
        })?;
        self.write(name, &issued)
    }

    /// Reads the authority, or creates it.
    fn authority(&self, now: Timestamp) -> anyhow::Result<Certified> {
        let read = |name: &str| -> anyhow::Result<Option<String>> {
            let path = self.path.join(name);
            match os::read(&path) {
                Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
            }
        };
        match (read("authority.pem")?, read("authority.key")?) {
            (Some(certificate), Some(key)) => Ok(Certified { certificate, key }),
            (None, None) => {
                let authority = tls::found(now)?;
                self.write("authority", &authority)?;
                eprintln!("Created an authority in {}. Back it up.", self.path.display());
                Ok(authority)
            }
            _ => Err(UserError::new(format!("{} has only one file of the authority", self.path.display()))
                .hint("authority.pem and authority.key belong together: restore the missing one from the backup")
                .into()),
        }
    }

    fn write(&self, name: &str, certified: &Certified) -> anyhow::Result<[PathBuf; 2]> {
        os::create_private_dir_in(&self.path).with_context(|| format!("cannot create {}", self.path.display()))?;
        let write = |extension: &str, text: &str| {
            let path = self.file(&format!("{name}.{extension}"))?;
            os::write_secret(&path, text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))?;
            anyhow::Ok(path)
        };
        let key = write("key", &certified.key)?;
        Ok([write("pem", &certified.certificate)?, key])
    }

    /// The absolute path of a file, because the node may run in another directory.
    fn file(&self, name: &str) -> anyhow::Result<PathBuf> {
        std::path::absolute(Path::join(&self.path, name)).context("the current directory does not exist")
    }
}
