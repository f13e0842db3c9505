//! `millpond auth`.

use std::{path::PathBuf, process::ExitCode};

use millpond_gateway::auth::{Auth, Login, UserSettings};
use millpond_http as http;

use crate::{
    commands::out,
    config,
    exit::{self, UserError},
    world::World,
};

/// Show what a user may do
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    what: AuthCommand,
}

#[derive(Debug, clap::Subcommand)]
enum AuthCommand {
    /// Explain whether a user may use a topic or an HTTP route
    ///
    /// The exit code is 1 if it is not permitted.
    #[command(after_help = "Examples:
  millpond auth check press-1 devices/press-1/telemetry --config edge.toml
  millpond auth check anna 'GET /v1/query' --config edge.toml
  millpond auth check press-7 telemetry --role device")]
    Check {
        /// Name of the user or device
        user: String,
        /// A topic, or a method and a path
        what: String,
        /// The node's configuration
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Role of a user who is not in the configuration, because it has a certificate or a JSON Web Token
        #[arg(long)]
        role: Option<String>,
    },
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let AuthCommand::Check { user, what, config, role } = args.what;
    let env = World::client();
    let mut settings = config::load(config.as_deref(), &[])?.config.auth;
    if let Some(role) = role {
        settings.users.retain(|known| known.name != user);
        let entry = UserSettings {
            certificate: true,
            token_hash: None,
            ..UserSettings::with_token(&user, "", Default::default())
        };
        settings.users.push(UserSettings { role, ..entry });
    }
    let auth = Auth::new(&env, &settings, Vec::new()).map_err(|problems| {
        let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
        UserError::new(problems.join("; "))
    })?;
    let Some(login) = auth.user(&user) else {
        let names: Vec<&str> = settings.users.iter().map(|user| user.name.as_str()).collect();
        let known =
            if names.is_empty() { "it has no users".to_owned() } else { format!("it has {}", names.join(", ")) };
        return Err(UserError::new(format!("the configuration has no user `{user}`: {known}"))
            .hint("pass the file with --config, or the user's role with --role")
            .into());
    };
    let is_permitted = match what.split_once(' ') {
        Some((method, path)) => route(&login, method, path.trim())?,
        None => topic(&login, &what)?,
    };
    Ok(if is_permitted { exit::OK } else { exit::FAILED })
}

fn topic(login: &Login, topic: &str) -> anyhow::Result<bool> {
    let [publish, subscribe] = login.topics();
    let name = &login.name;
    let decisions = [
        ("publish on", login.may_publish(name, topic), publish),
        ("subscribe to", login.may_subscribe(name, topic), subscribe),
    ];
    for (verb, is_permitted, patterns) in &decisions {
        let may = if *is_permitted { "may" } else { "may not" };
        let patterns = if patterns.is_empty() { "nothing".to_owned() } else { patterns.join(", ") };
        out(format!("{name} {may} {verb} {topic} (permitted: {patterns})\n"))?;
    }
    Ok(decisions.iter().any(|(_, is_permitted, _)| *is_permitted))
}

fn route(login: &Login, method: &str, path: &str) -> anyhow::Result<bool> {
    let Some((pattern, least)) = http::least_role(method, path) else {
        return Err(UserError::new(format!("the route `{method} {path}` does not exist"))
            .hint("docs/reference/http.md lists all routes")
            .into());
    };
    let has_role = least.is_none_or(|least| login.role >= least);
    let is_permitted = has_role && login.may_call(method, path);
    let why = match (least, has_role) {
        (None, _) => "it needs no login".to_owned(),
        (Some(least), false) => format!("it needs the role {}", least.name()),
        (Some(_), true) if !is_permitted => "it is not in the `routes` of the role".to_owned(),
        (Some(least), true) => {
            format!("it needs the role {}; devices may only use what concerns themselves", least.name())
        }
    };
    let may = if is_permitted { "may" } else { "may not" };
    out(format!("{} {may} use {} {pattern}: {why}\n", login.name, method.to_uppercase()))?;
    Ok(is_permitted)
}
