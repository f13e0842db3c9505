//! What the sinks share that publish to an MQTT broker.

use anyhow::Result;
use millpond_client::mqtt::{Connection, MqttError, Options};

use super::MqttVersion;
use crate::{address::connect_mqtt, login::Login, sinks::Setup};

/// What a publish has at most besides its topic and payload.
pub const HEAD_BYTES_MAX: usize = 10;

/// Without a `version` it tries 5.0 first, because only then a broker can say that it refuses a message.
pub async fn connect(
    setup: &Setup,
    login: &Login,
    version: Option<MqttVersion>,
    options: Options,
) -> Result<Connection> {
    let client_id = if options.client_id.is_empty() { setup.client_id() } else { options.client_id.clone() };
    let options = Options { client_id, ..options };
    let open = |is_5| connect_mqtt(&setup.env, &setup.spec.target, login, Options { is_5, ..options.clone() });
    let lacks_5 = |opened: &Result<Connection>| {
        let error = opened.as_ref().err().and_then(|error| error.downcast_ref());
        version.is_none() && matches!(error, Some(MqttError::Version | MqttError::Closed | MqttError::Lost(_)))
    };
    let mut opened = open(version != Some(MqttVersion::V311)).await;
    if lacks_5(&opened) {
        // Old brokers close the connection without a word, but so does one that was just starting.
        open(false).await?.close().await?;
        opened = open(true).await;
    }
    if lacks_5(&opened) { open(false).await } else { opened }
}

/// Brokers close the connection for noncharacters, too.
pub fn is_in_level(c: char) -> bool {
    !matches!(c, '/' | '+' | '#' | '\u{fdd0}'..='\u{fdef}') && u32::from(c) & 0xfffe != 0xfffe && !c.is_control()
}
