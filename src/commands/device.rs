//! `millpond device`.

mod rename;
mod sheet;

use std::process::ExitCode;

use hyper::StatusCode;
use millpond_api::{devices::ClaimCode, twins::Twin};
use millpond_client::http::{HttpError, escape, query_string};
use millpond_core::time::Span;
use serde_json::{Value, json};

use super::{certificate, devices};
use crate::{
    commands::{
        out,
        remote::{Remote, typed},
    },
    exit::{self, UserError},
};

/// List, show, change, command or delete devices of the site
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond device list
  millpond device show press-1
  millpond device send press-1 restart --body '{\"in_s\":5}' --deadline 600
  millpond device sent press-1 1935c1a2b0000-7f3a21c4
  millpond device set press-9 type=press line=4
  millpond device import devices.csv
  millpond device claim press-9
  millpond device rename prss-9 press-9
  millpond device delete press-9
  millpond device forget reader-1")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Show the devices of the site, whatever their home node
    List(devices::Args),
    /// Show everything that the site knows about a device
    Show {
        /// Name of the device
        device: String,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
    /// Send a command to a device
    ///
    /// The command is on disk when this returns. The site delivers it on devices/DEVICE/commands/ID as soon as the device is connected, until the
    /// command expires at its deadline. Repeated calls with the same --id send a single command.
    Send {
        /// Name of the device
        device: String,
        /// Name of the command, as the device expects it
        command: String,
        /// Content of the command: JSON, or else text
        #[arg(long, value_name = "JSON")]
        body: Option<String>,
        /// Seconds until the command expires
        #[arg(long, value_name = "SECONDS", default_value_t = 3600.0)]
        deadline: f64,
        /// ID of the command, so that it can be resent without running twice
        #[arg(long)]
        id: Option<String>,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
    /// Show the state of a command, or all commands that are not finished
    Sent {
        /// Name of the device
        device: String,
        /// ID of the command, as `send` printed it
        id: Option<String>,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
    /// Replace the registry entry of a device; registers a deleted device again
    Set {
        /// Name of the device
        device: String,
        /// All fields of the device; the registry removes those that are not listed
        #[arg(value_name = "KEY=VALUE")]
        fields: Vec<String>,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
    /// Print the registry as CSV, with a row for each device
    Export {
        /// Only devices with this value, or with it in a list, such as tags=outdoor; may be repeated
        #[arg(long = "where", value_name = "KEY=VALUE")]
        only: Vec<String>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Add devices and fields to the registry from a CSV file or spreadsheet
    ///
    /// The column `device` has the names. Each other column is a field, and an empty cell removes it. Other fields and devices stay.
    Import {
        /// The table; - for stdin
        file: std::path::PathBuf,
        #[command(flatten)]
        form: super::table_file::FileForm,
        #[command(flatten)]
        remote: Remote,
    },
    /// Print a code with which a new device gets its token; an earlier code or token becomes invalid
    Claim(Claim),
    /// Let a spare device take over a name, with its history, registry entry and desired state
    ///
    /// Revokes the certificates of the device, and clears its reported state, so that the spare gets the whole desired state. Then it does the same
    /// as `claim`. The connections of the old device end.
    Replace {
        #[command(flatten)]
        claim: Claim,
        #[command(flatten)]
        keep: certificate::Keep,
    },
    /// Rename a device, with its registry entry, desired state and events
    ///
    /// For a device that was set up with a misspelled name. First correct the name on the device itself: if it still publishes under the old name,
    /// that name appears again, with the new events. The past of the device appears under the new name, and nothing is copied. Then the command
    /// deletes the old name. If it is interrupted, repeat it.
    Rename {
        /// Present name of the device
        device: String,
        /// New name of the device
        name: String,
        /// Leave the events under the old name
        #[arg(long)]
        without_events: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Put a device into quarantine: its events become dead letters, at every node
    Quarantine {
        /// Name of the device
        device: String,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
    /// Release a device from quarantine
    Release {
        /// Name of the device
        device: String,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
    /// Delete a device from the registry, permanently and on every node
    ///
    /// Its token and its certificates are revoked.
    /// Nodes that are offline delete the device when they reconnect; changes that they make to it until then do not restore it.
    /// The events of the device stay until retention deletes them.
    Delete {
        /// Name of the device
        device: String,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
    /// Erase all that a device has sent until now, permanently
    ///
    /// At a site, this deletes the device, and erases its events, aggregates, panes, alerts, shifts, corrections, twin and dead letters. All nodes,
    /// clouds and other sites that have its records do the same, also those that are away now. At a cloud, it erases only what the cloud has.
    /// The output lists what is not reached, such as sinks and backups.
    Forget {
        /// Name of the device
        device: String,
        /// Tenant that owns the device. Default: the user's tenant, or `default`
        #[arg(long)]
        tenant: Option<String>,
        #[command(flatten)]
        at: AtSite,
        #[command(flatten)]
        remote: Remote,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct AtSite {
    /// Site of the device. A cloud needs it when several sites have this name
    #[arg(long)]
    site: Option<String>,
}

impl AtSite {
    pub fn path(&self, device: &str, rest: &str) -> String {
        path(device, rest) + &query_string(&[("site", self.site.clone())])
    }
}

#[derive(Debug, clap::Args)]
struct Claim {
    /// Name of the device
    device: String,
    /// How long the code is valid
    #[arg(long, value_name = "DURATION", default_value = "7d")]
    code_lasts: Span,
    /// How long the token is valid, after the claim and after each renewal
    #[arg(long, value_name = "DURATION", default_value = "365d")]
    token_lasts: Span,
    #[command(flatten)]
    remote: Remote,
}

async fn claim(Claim { device, code_lasts, token_lasts, remote }: Claim) -> anyhow::Result<()> {
    let new = remote
        .post(&path(&device, "/claim-code"), &json!({ "code_lasts": code_lasts, "token_lasts": token_lasts }))
        .await?;
    eprintln!("Within {code_lasts}, the device can exchange this code for its token, with POST /v1/claim.");
    if remote.json { show(&remote, &new) } else { out(format!("{}\n", typed::<ClaimCode>(&new)?.code)) }
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::List(args) => return devices::run(args).await,
        What::Show { device, at, remote } => show(&remote, &remote.get(&at.path(&device, "")).await?)?,
        What::Send { device, command, body, deadline, id, at, remote } => {
            let body = body.map(|body| serde_json::from_str(&body).unwrap_or(Value::String(body)));
            let command = json!({ "id": id, "name": command, "body": body, "deadline_s": deadline });
            show(&remote, &remote.post(&at.path(&device, "/commands"), &command).await?)?;
        }
        What::Quarantine { device, at, remote } => {
            show(&remote, &remote.ask("POST", &at.path(&device, "/quarantine"), None).await?)?
        }
        What::Release { device, at, remote } => {
            show(&remote, &remote.ask("POST", &at.path(&device, "/release"), None).await?)?
        }
        What::Sent { device, id, at, remote } => {
            let id = id.map_or(String::new(), |id| format!("/{}", escape(&id)));
            show(&remote, &remote.get(&at.path(&device, &format!("/commands{id}"))).await?)?;
        }
        What::Set { device, fields, at, remote } => {
            let fields = assignments(&fields)?;
            show(&remote, &remote.ask("PUT", &at.path(&device, ""), Some(fields.to_string())).await?)?;
        }
        What::Export { only, remote } => sheet::export(&remote, &assignments(&only)?).await?,
        What::Import { file, form, remote } => sheet::import(&remote, &file, &form.form()).await?,
        What::Claim(args) => claim(args).await?,
        What::Replace { claim: args, keep } => {
            // A misspelled name revokes nothing. After other failures the old device still loses its access.
            let twin = match args.remote.client()?.get(&path(&args.device, "/twin")).await {
                Err(error @ HttpError::Refused { status: StatusCode::NOT_FOUND, .. }) => {
                    return Err(args.remote.told(error));
                }
                twin => twin,
            };
            certificate::revoke(&args.remote, &args.device, &keep).await?.map_err(|error| args.remote.told(error))?;
            eprintln!("Certificates of {} are revoked.", args.device);
            let Twin { mut reported, .. } = typed(&twin.map_err(|error| args.remote.told(error))?)?;
            reported.as_object_mut().into_iter().flatten().for_each(|(_, value)| *value = Value::Null);
            args.remote.ask("PATCH", &path(&args.device, "/twin/reported"), Some(reported.to_string())).await?;
            claim(args).await?;
        }
        What::Forget { device, tenant, at, remote } => {
            let scope = query_string(&[("tenant", tenant), ("site", at.site)]);
            let sites = remote.client()?.get("/v1/cloud/sites").await;
            let path = match sites {
                Err(HttpError::Refused { status: StatusCode::NOT_FOUND, .. }) if scope.is_empty() => {
                    path(&device, "/events")
                }
                _ => format!("/v1/cloud/devices/{}/events{scope}", escape(&device)),
            };
            show(&remote, &remote.ask("DELETE", &path, None).await?)?;
        }
        What::Rename { device, name, without_events, remote } => {
            rename::run(&remote, &device, &name, !without_events).await?;
        }
        What::Delete { device, at, remote } => {
            show(&remote, &remote.ask("DELETE", &at.path(&device, ""), None).await?)?;
        }
    }
    Ok(exit::OK)
}

fn path(device: &str, rest: &str) -> String {
    format!("/v1/devices/{}{rest}", escape(device))
}

pub fn show(remote: &Remote, answer: &Value) -> anyhow::Result<()> {
    out(if remote.json { format!("{answer}\n") } else { serde_json::to_string_pretty(answer)? + "\n" })
}

/// Parses `a.b=5 c=text d=` as a patch. Values are JSON, or else text. An empty value removes the key.
pub fn assignments(all: &[String]) -> anyhow::Result<Value> {
    let mut patch = json!({});
    for assignment in all {
        let Some((key, value)) = assignment.split_once('=').filter(|(key, _)| !key.split('.').any(str::is_empty))
        else {
            return Err(UserError::new(format!("`{assignment}` is not KEY=VALUE"))
                .hint("for example net.rate=5")
                .into());
        };
        let value = if value.is_empty() { Value::Null } else { serde_json::from_str(value).unwrap_or(value.into()) };
        let mut at = &mut patch;
        for part in key.split('.') {
            if !at.is_object() {
                *at = json!({});
            }
            at = &mut at[part];
        }
        *at = value;
    }
    Ok(patch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_become_a_patch() {
        let check = |all: &[&str], expected: Value| {
            let all: Vec<String> = all.iter().map(|text| (*text).to_owned()).collect();
            assert_eq!(assignments(&all).expect("good"), expected);
        };
        check(&["a=5", "b.c=true", "b.d=on the left"], json!({"a": 5, "b": {"c": true, "d": "on the left"}}));
        check(&["a=", "b=\"7\"", "c=[1,2]", "d=x=y"], json!({"a": null, "b": "7", "c": [1, 2], "d": "x=y"}));
        for bad in ["a", "=5", "a..b=1"] {
            assert!(assignments(&[bad.to_owned()]).is_err(), "{bad}");
        }
    }
}
