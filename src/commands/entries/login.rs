//! The options of `millpond user`.

use std::path::PathBuf;

use millpond_gateway::auth;
use serde_json::Value;

use super::Options;
use crate::{commands::secrets, world::World};

#[derive(Debug, clap::Args)]
pub struct Login {
    /// Role of the user: device, viewer, operator, admin, or one of `millpond role list`. Default for a new user: device
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    /// File with the user's password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Print a new random password. Default for a new user without another way to log in
    #[arg(long, conflicts_with = "password_file")]
    new_password: bool,
    /// Print a new token, for a device or a program
    #[arg(long)]
    new_token: bool,
}

impl Options for Login {
    fn apply(&self, user: &mut Value, is_new: bool) -> anyhow::Result<Vec<(&'static str, String)>> {
        let mut created = Vec::new();
        if let Some(role) = &self.role {
            user["role"] = role.as_str().into();
        }
        if let Some(file) = &self.password_file {
            user["password_hash"] = secrets::hash_of(&secrets::read_password(file)?)?.into();
        }
        if self.new_token {
            let token = auth::new_token(&World::client());
            user["token_hash"] = auth::hash_token(&token).into();
            created.push(("token", token));
        }
        let can_log_in = user.get("password_hash").or(user.get("token_hash")).is_some() || user["certificate"] == true;
        if self.new_password || is_new && !can_log_in {
            let password = secrets::new_password();
            user["password_hash"] = secrets::hash_of(&password)?.into();
            created.push(("password", password));
        }
        Ok(created)
    }
}
