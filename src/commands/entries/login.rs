//! The options of `millpond user`.

use std::path::PathBuf;

use millpond_gateway::auth;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Options, add_keys};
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

/// The keys of a user that these options read or set.
#[derive(Default, Serialize, Deserialize)]
struct LoginKeys {
    role: Option<String>,
    password_hash: Option<String>,
    token_hash: Option<String>,
    certificate: Option<bool>,
}

impl LoginKeys {
    fn can_log_in(&self) -> bool {
        self.password_hash.is_some() || self.token_hash.is_some() || self.certificate == Some(true)
    }
}

impl Options for Login {
    fn apply(&self, user: &mut Value, is_new: bool) -> anyhow::Result<Vec<(&'static str, String)>> {
        let mut created = Vec::new();
        let mut keys = LoginKeys { role: self.role.clone(), ..LoginKeys::default() };
        if let Some(file) = &self.password_file {
            keys.password_hash = Some(secrets::hash_of(&secrets::read_password(file)?)?);
        }
        if self.new_token {
            let token = auth::new_token(&World::client());
            keys.token_hash = Some(auth::hash_token(&token));
            created.push(("token", token));
        }
        if self.new_password || is_new && !keys.can_log_in() && !LoginKeys::deserialize(&*user)?.can_log_in() {
            let password = secrets::new_password();
            keys.password_hash = Some(secrets::hash_of(&password)?);
            created.push(("password", password));
        }
        add_keys(user, &keys);
        Ok(created)
    }
}
