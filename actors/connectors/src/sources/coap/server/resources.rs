//! The resources. Their paths and permissions are those of the MQTT topics.

use std::{net::SocketAddr, sync::Arc};

use coap_lite::{
    CoapOption, Packet,
    RequestType::{self, Get, Post, Put},
    ResponseType::{self, *},
};
use millpond_core::time::Span;
use millpond_gateway::auth::{Client, Lease, Login, Presented};
use millpond_gateway::mqtt::Address;
use millpond_query::ApiError;
use serde_json::json;

use super::{Refusal, Server, blocks, message};
use crate::sources::intake::Intake;

/// What a device can get and observe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Document {
    Delta,
    Commands,
}

/// Uri-Host, Uri-Port, Uri-Path, Uri-Query, Accept, Block2 and Block1.
const CRITICAL_OPTIONS: [u16; 7] = [3, 7, 11, 15, 17, 23, 27];
const UNKNOWN: Refusal = (NotFound, "use devices/ID/telemetry");

impl Server {
    pub async fn respond(
        self: &Arc<Self>,
        method: RequestType,
        request: &Packet,
        peer: SocketAddr,
    ) -> Result<Packet, Refusal> {
        // Odd options are critical: a server must not ignore them (RFC 7252, 5.4.1).
        if request.options().any(|(number, _)| number % 2 == 1 && !CRITICAL_OPTIONS.contains(number)) {
            return Err((ResponseType::BadOption, ""));
        }
        let texts = |option| {
            Vec::from_iter(
                request.get_option(option).into_iter().flatten().map(|bytes| str::from_utf8(bytes).unwrap_or_default()),
            )
        };
        let token = texts(CoapOption::UriQuery).into_iter().find_map(|pair| pair.strip_prefix("token="));
        let login = match token {
            Some(token) => self.node.auth.token(token, peer.ip()).await.ok(),
            None => match self.identified.get(&peer) {
                Some(device) => self.node.auth.keyed(device, peer.ip()).await.ok(),
                None => self.settings.anonymous.then(Login::anonymous),
            },
        };
        let keyed = self.identified.get(&peer).map(|device| Presented::Name(device));
        let presented = token.map(|token| Presented::Token(token.as_bytes())).or(keyed).unwrap_or(Presented::Nothing);
        self.node.auth.note_outcome(Client { protocol: "coap", address: peer.ip(), presented }, login.as_ref());
        // The response to a stranger is not longer than the request, whose sender may be forged.
        let (login, path) = (login.ok_or((Unauthorized, ""))?, texts(CoapOption::UriPath));
        let (device, rest) = match &path[..] {
            ["telemetry"] => (None, &path[..]),
            ["devices", device, rest @ ..]
                if (1..=128).contains(&device.len()) && !device.contains(['/', '+', '#', '\0']) =>
            {
                (Some(*device), rest)
            }
            _ => return Err(UNKNOWN),
        };
        if !device.map_or_else(|| login.may_publish(&login.name, "telemetry"), |device| login.may_send_for(device)) {
            return Err((Forbidden, "the token is not for this device"));
        }
        let (name, lease) = (device.unwrap_or_default(), self.node.auth.lease(&login, None));
        match (method, rest) {
            (Get, ["twin", "delta"]) => return self.get(name, Document::Delta, request, (peer, lease)).await,
            (Get, ["commands"]) => return self.get(name, Document::Commands, request, (peer, lease)).await,
            (Get, ["firmware", file]) => {
                let (firmware, start) = (&self.node.services.firmware, blocks::start(request)? as u64);
                let (size, rest) = firmware.read(file, start).await.map_err(refusal)?;
                return blocks::block(&rest, size.saturating_sub(start) as usize, request);
            }
            (Post, ["firmware"]) => {
                let report =
                    serde_json::from_slice(&request.payload).map_err(|_| (BadRequest, "the payload is no report"))?;
                let offer = self.node.services.firmware.report(name, report, Span::ZERO).await;
                return blocks::part(json!(offer.map_err(refusal)?).to_string().as_bytes(), request);
            }
            (Post | Put, _) => {}
            _ => return Err((MethodNotAllowed, "use POST")),
        }
        let payload = self.state.lock().uploads.add((peer, path.join("/")), request, self.node.env.now())?;
        let code = match payload {
            Some(payload) => {
                let format = texts(CoapOption::UriQuery).into_iter().find_map(|pair| pair.strip_prefix("format="));
                let address =
                    Address { device: device.map(Into::into), format: format.map(Into::into), ..Address::default() };
                self.post(&login, address, rest, payload).await?
            }
            None => Continue,
        };
        let mut response = message(code, "");
        request
            .get_first_option(CoapOption::Block1)
            .inspect(|block| response.add_option(CoapOption::Block1, block.to_vec()));
        Ok(response)
    }

    async fn post(
        &self,
        login: &Login,
        address: Address,
        path: &[&str],
        payload: Vec<u8>,
    ) -> Result<ResponseType, Refusal> {
        let json = || serde_json::from_slice(&payload).map_err(|_| (BadRequest, "the payload is not JSON"));
        let site = &self.node.services.site;
        let address = Arc::new(address);
        let name = address.device.as_deref().unwrap_or_default();
        match path {
            ["telemetry"] => {
                let mut intake = Intake::new(&self.node, "coap", &self.settings.name);
                intake.source.login = login.name.clone();
                let not_stored = |_| (ServiceUnavailable, "not stored; retry later");
                intake.payload(&payload.into(), &address).await.map_err(not_stored)?;
                intake.store().await.map_err(not_stored)?;
                if intake.rejected > 0 {
                    return Err((BadRequest, "events were rejected; see the dead letters"));
                }
            }
            ["twin", "reported"] => drop(site.report_state(login.id(), name, json()?).await.map_err(refusal)?),
            ["commands", id, "result"] => drop(site.answer_command(name, id, json()?).await.map_err(refusal)?),
            _ => return Err(UNKNOWN),
        }
        Ok(Changed)
    }

    async fn get(
        self: &Arc<Self>,
        device: &str,
        document: Document,
        request: &Packet,
        observer: (SocketAddr, Lease),
    ) -> Result<Packet, Refusal> {
        let content = self.content(device, document).await?;
        let mut response = blocks::part(content.as_bytes(), request)?;
        if let Some(number) = self.observe(device, document, request, observer, content) {
            response.set_observe_value(number);
        }
        Ok(response)
    }

    pub async fn content(&self, device: &str, document: Document) -> Result<String, Refusal> {
        let site = &self.node.services.site;
        let (content, empty) = match document {
            Document::Delta => (site.twin(device).await.map(|twin| twin.delta), "{}"),
            Document::Commands => {
                let commands = site.commands(device, 16).await.map(|all| all.commands.into_iter());
                (
                    commands.map(|all| {
                        all.map(|of| json!({ "id": of.id, "name": of.name, "body": of.body, "deadline": of.deadline }))
                            .collect()
                    }),
                    "[]",
                )
            }
        };
        match content {
            Err(ApiError::NotFound(_)) => Ok(empty.to_owned()),
            content => content.map(|content| content.to_string()).map_err(refusal),
        }
    }
}

fn refusal(error: ApiError) -> Refusal {
    match error {
        ApiError::NotFound(_) => (NotFound, "no such command, device or file"),
        ApiError::Invalid(_) | ApiError::Outdated(_) => (BadRequest, "the payload is invalid"),
        ApiError::TooLarge(_) => {
            (BadRequest, "the twin exceeds memory.device_twin_bytes_max or memory.twins_bytes_max")
        }
        ApiError::Unavailable | ApiError::Unconfirmed(_) | ApiError::Busy(_) | ApiError::Failed(_) => {
            (ServiceUnavailable, "retry later")
        }
    }
}
