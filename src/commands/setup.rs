//! `millpond setup`.

mod answers;
mod text;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    process::ExitCode,
};

use answers::Answers;
use millpond_gateway::auth;
use millpond_node::admin::TOKEN_FILE;
use rand::{Rng, RngExt};

use crate::{
    commands::{node, out, places::Places},
    exit::{self, Failure, UserError},
    world::{World, os},
};

/// Configure a node on this machine, with a first user
///
/// Asks at most five questions, or none with --yes. Writes a configuration with comments, and prints the address of the web console and the
/// login, whose password is not shown again. An existing configuration stays as it is.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond setup
  millpond setup --yes --name press-hall
  millpond setup --yes --local                    accept connections from this machine only
  millpond setup --join mpj1-... --name oven-2    join the site of an invitation")]
pub struct Args {
    /// Configuration file to write
    ///
    /// Default: /etc/millpond/edge.toml for root, otherwise ~/.config/millpond/edge.toml.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of the node
    ///
    /// Default: /var/lib/millpond for root, otherwise ~/.local/share/millpond.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Name of the node. Default: the name of this machine
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Accept connections from this machine only. Default: from the network, too
    #[arg(long)]
    local: bool,
    /// Name of the first user, an administrator. Default: admin
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// File with the user's password. Default: a random password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Invitation to a site, which `millpond node invite` printed on one of its nodes
    #[arg(long, value_name = "INVITATION")]
    join: Option<String>,
    /// Ask nothing, and use the defaults for missing options
    #[arg(long, short)]
    yes: bool,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let places = places(&args)?;
    if places.config.exists() {
        if let Some(invitation) = &args.join {
            let name = args.name.clone().unwrap_or_else(os::host_name);
            node::join(&places.data, invitation, name).await?;
        }
        eprintln!("{} exists and stays as it is.", places.config.display());
        eprintln!("To start over, rename it and run this command again.");
        return Ok(exit::OK);
    }
    let answers = Answers::new(&args)?;
    let env = World::client();
    let password = match &answers.password {
        Some(password) => password.clone(),
        None => new_password(&mut env.rng("password")),
    };
    let mut salt = [0; 16];
    env.rng("salt of a password").fill_bytes(&mut salt);
    let password_hash =
        auth::hash_password(password.as_bytes(), salt).map_err(|error| UserError::new(error.to_string()))?;

    os::create_private_dir_in(&places.data).map_err(|error| cannot_write(&places.data, error))?;
    if let Some(invitation) = &answers.invitation {
        node::join(&places.data, invitation, answers.name.clone()).await?;
    }
    // Commands on this machine log in with the token in the data directory.
    let token = auth::new_token(&env);
    let file = places.data.join(TOKEN_FILE);
    os::write_secret(&file, format!("{token}\n").as_bytes()).map_err(|error| cannot_write(&file, error))?;
    let text = text::configuration(&answers, &places.data, &password_hash, &auth::hash_token(&token));
    let folder = places.config.parent().unwrap_or(Path::new("."));
    os::create_private_dir_in(folder).map_err(|error| cannot_write(folder, error))?;
    os::write_secret(&places.config, text.as_bytes()).map_err(|error| cannot_write(&places.config, error))?;

    let addresses = if answers.local { Vec::new() } else { os::addresses() };
    let shown = answers.password.is_none().then_some(password.as_str());
    out(text::summary(&answers, &places.config, &addresses, shown))?;
    Ok(exit::OK)
}

fn places(args: &Args) -> anyhow::Result<Places> {
    let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
    let own = match (&args.config, &args.data) {
        (Some(config), Some(data)) => Places { config: config.clone(), data: data.clone() },
        _ => Places::of_user().ok_or_else(|| {
            UserError::new("the home directory is unknown").hint("give both paths: --config FILE --data DIR")
        })?,
    };
    let (config, data) = (args.config.clone().unwrap_or(own.config), args.data.clone().unwrap_or(own.data));
    Ok(Places { config: absolute(config), data: absolute(data) })
}

fn cannot_write(path: &Path, error: std::io::Error) -> anyhow::Error {
    let told = UserError::new(format!("cannot write {}", path.display())).failure(Failure::NoInput);
    told.hint("choose other places with --config FILE --data DIR").because(error).into()
}

/// A password that people can type: 79 random bits, without characters that look alike.
fn new_password(rng: &mut impl Rng) -> String {
    const CHARACTERS: &[u8] = b"abcdefghjkmnpqrstuvwxyz23456789";
    let mut group =
        || (0..4).map(|_| char::from(CHARACTERS[rng.random_range(0..CHARACTERS.len())])).collect::<String>();
    [group(), group(), group(), group()].join("-")
}

/// The address of the web console on one of the machine's addresses.
fn console(address: Option<&IpAddr>) -> String {
    match address {
        Some(IpAddr::V6(address)) => format!("http://[{address}]:8080/"),
        Some(address) => format!("http://{address}:8080/"),
        None => "http://127.0.0.1:8080/".to_owned(),
    }
}
