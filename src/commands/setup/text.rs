//! What `millpond setup` writes and prints.

use std::{fmt::Write, net::IpAddr, path::Path};

use super::{answers::Answers, console};

/// The configuration, with comments for users who edit it.
pub fn configuration(answers: &Answers, data: &Path, password_hash: &str, token_hash: &str) -> String {
    let quoted = |text: &str| toml::Value::String(text.to_owned()).to_string();
    let host = if answers.local { "127.0.0.1" } else { "0.0.0.0" };
    let (name, data, user) = (quoted(&answers.name), quoted(&data.to_string_lossy()), quoted(&answers.user));
    // Names of users are unique.
    let commands = if answers.user == "local" { "local-commands" } else { "local" };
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

# `millpond hash-password` creates a new password.
[[auth.users]]
name = {user}
role = "admin"
password_hash = "{password_hash}"

# Commands on this machine log in with the token in the file admin.token of the data directory.
[[auth.users]]
name = "{commands}"
role = "admin"
token_hash = "{token_hash}"

# Add a user for each device: `millpond token new press-1` prints the lines.

# Results for each device and minute. Windows, rules and device types can also be changed in the web console.
[[windows]]
name = "per-minute"
size = "1m"

# An example of an alert:
#
# [[rules]]
# name = "too-hot"
# when = {{ type = "threshold", metric = "temperature", op = ">", value = 80.0 }}
# for = "10s"
# severity = "critical"
"#
    )
}

/// The user's next steps. `password` is shown only when it is new.
pub fn summary(answers: &Answers, config: &Path, addresses: &[IpAddr], password: Option<&str>) -> String {
    let mut text = format!("Configuration  {}\n", config.display());
    let mut consoles: Vec<String> = addresses.iter().take(3).map(|address| console(Some(address))).collect();
    if consoles.is_empty() {
        consoles.push(console(None));
    }
    let _ = writeln!(text, "Web console    {}", consoles.join("  "));
    let _ = writeln!(text, "User           {}", answers.user);
    if let Some(password) = password {
        let _ = writeln!(text, "Password       {password}   (not shown again)");
    }
    let _ = write!(text, "\nStart the node:\n  millpond edge --config {}\n", config.display());
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config, world::World};

    #[tokio::test]
    async fn the_configuration_is_valid_whatever_the_names_are() {
        for (user, local) in [("admin", true), ("local", false), ("Ann \"Q\" \\ 'x'", false)] {
            let name = "press-hall".to_owned();
            let answers = Answers { name, local, user: user.into(), password: None, invitation: None };
            let hash = millpond_gateway::auth::hash_password(b"secret", [7; 16]).unwrap();
            let token = millpond_gateway::auth::hash_token("token");
            let text = configuration(&answers, Path::new("/tmp/a \"b\""), &hash, &token);
            let loaded = config::load_text(&World::client(), "edge.toml", &text, &[]).unwrap_or_else(|problems| {
                panic!("{}", problems.render(false));
            });
            assert_eq!(loaded.warnings.list.len(), 0, "{}", loaded.warnings.render(false));
            assert_eq!(loaded.config.auth.users[0].name, user);
            assert_eq!(loaded.config.mqtt.listen.ip().is_loopback(), local);
        }
    }
}
