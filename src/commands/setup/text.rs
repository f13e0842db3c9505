//! What `millpond setup` writes and prints.

use std::{fmt::Write, net::IpAddr, path::Path};

use millpond_node::config::entries::{self, Entry};
use serde_json::json;

use super::{answers::Answers, console};

/// The configuration, with comments for users who edit it.
pub fn configuration(answers: &Answers, data: &Path, token_hash: &str) -> String {
    let quoted = |text: &str| toml::Value::String(text.to_owned()).to_string();
    let host = if answers.local { "127.0.0.1" } else { "0.0.0.0" };
    let (name, data) = (quoted(&answers.name), quoted(&data.to_string_lossy()));
    // Names of users are unique.
    let commands = if answers.user.as_deref() == Some("local") { "local-commands" } else { "local" };
    format!(
        r#"# Configuration of a Millpond node. `millpond config reference` explains every key, and `millpond validate FILE` checks this file.

[node]
name = {name}
data = {data}

# 127.0.0.1 accepts only this machine, 0.0.0.0 also others. `millpond certificate server` shows how to encrypt connections.
[mqtt]
listen = "{host}:1883"

[http]
listen = "{host}:8080"

# In a site with further nodes, an event is acknowledged when a peer has it too. Without a peer, the node continues alone after seconds.
[site]
ack = "auto"

# Commands on this machine log in with the token in the file admin.token of the data directory.
[[auth.users]]
name = "{commands}"
role = "admin"
token_hash = "{token_hash}"

# Users, sources, sinks, windows and rules belong to the site, and hold for all its nodes. Change them in the web console, or with commands:
#
#   millpond user add press-1 --new-token
#   millpond config list
"#
    )
}

/// What a new site starts with: an administrator, and its time zone.
pub fn entries(user: &str, password_hash: &str, time_zone: Option<&str>) -> Vec<Entry> {
    entries::of_tree(&json!({
        "auth": { "users": [{ "name": user, "role": "admin", "password_hash": password_hash }] },
        "ingest": { "time_zone": time_zone },
    }))
}

/// Where and how to log in. `password` is shown only when it is new.
pub fn summary(answers: &Answers, config: &Path, addresses: &[IpAddr], password: Option<&str>) -> String {
    let mut text = format!("Configuration  {}\n", config.display());
    let mut consoles: Vec<String> = addresses.iter().take(3).map(|address| console(Some(address))).collect();
    if consoles.is_empty() {
        consoles.push(console(None));
    }
    let _ = writeln!(text, "Web console    {}", consoles.join("  "));
    let Some(user) = &answers.user else { return text + "Log in with the users of the site.\n" };
    let _ = writeln!(text, "User           {user}");
    if let Some(password) = password {
        let _ = writeln!(text, "Password       {password}   (not shown again)");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config;

    #[test]
    fn the_configuration_is_valid_whatever_the_names_are() {
        for (user, local) in [("admin", true), ("local", false), ("Ann \"Q\" \\ 'x'", false)] {
            let name = "press-hall".to_owned();
            let answers =
                Answers { time_zone: None, name, local, user: Some(user.into()), password: None, invitation: None };
            let token = millpond_gateway::auth::hash_token("token");
            let text = configuration(&answers, Path::new("/tmp/a \"b\""), &token);
            let loaded = config::load_text("edge.toml", &text, &[]).unwrap_or_else(|problems| {
                panic!("{}", problems.render(false));
            });
            assert_eq!(loaded.warnings.list.len(), 0, "{}", loaded.warnings.render(false));
            assert_ne!(loaded.config.auth.users[0].name, user);
            assert!(entries(user, "hash", None).iter().any(|entry| entry.kind == "users" && entry.name == user));
            assert_eq!(loaded.config.mqtt.listen.ip().is_loopback(), local);
        }
    }
}
