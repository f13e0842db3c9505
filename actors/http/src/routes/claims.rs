//! Logins of devices that are in the registry: a claim code for the first connection, then a token that expires.
//!
//! Codes and tokens are `DEVICE.SECRET`. The registry has only their hashes, in the field [`LOGIN`].

use std::{net::IpAddr, sync::Arc};

use axum::{Extension, Json, extract::State, routing::post};
use millpond_api::devices::ClaimCode;
use millpond_core::time::Span;
use millpond_gateway::{
    auth::{
        Reason, Refusal, Way,
        claims::{Stored, is_secret, stored},
        hash_token, new_token,
    },
    listeners::Caller,
};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Access, Answer, Call, Code, OptionalBody, Problem, Route, Server, body, endpoint_with_body};

const DAY_S: i64 = 86_400;
/// Hexadecimal digits: 96 bits.
const CODE_DIGITS: usize = 24;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewClaimCode {
    /// Default: 7d.
    code_lasts: Option<Span>,
    /// Default: 365d.
    token_lasts: Option<Span>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Claim {
    /// A claim code, or the token that is renewed. It is invalid afterwards.
    code: String,
    /// 32 to 128 random letters and digits for the new token. With them, the request can be repeated when its response
    /// was lost. Default: the node chooses them.
    secret: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct DeviceToken {
    device_id: String,
    token: String,
    /// Epoch milliseconds.
    expires: i64,
}

/// As one text, because the registry would merge the fields of concurrent changes.
fn text(stored: &Stored) -> Value {
    json!(stored).to_string().into()
}

async fn invite(call: Call, OptionalBody(new): OptionalBody<NewClaimCode>) -> Result<ClaimCode, Problem> {
    let device = call.path("device");
    if call.auth().user(device).is_some() {
        return Err(
            Problem::new(Code::BadParameter).because(format!("`{device}` is a configured user; remove that first"))
        );
    }
    let code = format!("{device}.{}", &new_token(call.env())[..CODE_DIGITS]);
    let expires = call
        .server()
        .env
        .time()
        .latest
        .saturating_add(new.code_lasts.unwrap_or(Span::from_secs(7 * DAY_S)))
        .as_millis();
    let token_lasts = new.token_lasts.unwrap_or(Span::from_secs(365 * DAY_S));
    let stored = Stored { hash: hash_token(&code), is_claimed: false, expires, token_lasts };
    call.site().set_login(device, None, text(&stored)).await?;
    call.auth().review().await;
    Ok(ClaimCode { code, expires })
}

async fn claim(server: &Server, from: IpAddr, Claim { code, secret }: Claim) -> Result<DeviceToken, Problem> {
    let (env, site) = (&server.env, &*server.node.site);
    let refused = |device: &str, reason| {
        server.auth.note_refusal(&Refusal::new(Way::ClaimCode, device, from, reason));
        Problem::new(Code::LoginNeeded).because("the code is wrong, used or expired")
    };
    let secret = secret.unwrap_or_else(|| new_token(env));
    if !is_secret(&secret) {
        return Err(Problem::new(Code::BadRequestBody).because("`secret` must have 32 to 128 letters and digits"));
    }
    let (device, _) = code.rsplit_once('.').ok_or_else(|| refused("", Reason::Wrong))?;
    let old = stored(site, device).await?.ok_or_else(|| refused("", Reason::Wrong))?;
    let token = format!("{device}.{secret}");
    if old.hash != hash_token(&code) && old.hash != hash_token(&token) {
        return Err(refused(device, Reason::Wrong));
    }
    if old.expires <= env.time().latest.as_millis() {
        return Err(refused(device, Reason::Expired));
    }
    let expires = env.time().latest.saturating_add(old.token_lasts).as_millis();
    let new = Stored { hash: hash_token(&token), is_claimed: true, expires, ..old };
    site.set_login(device, Some(text(&old)), text(&new)).await?;
    Ok(DeviceToken { device_id: device.to_owned(), token, expires })
}

pub(super) fn routes() -> Vec<Route> {
    let handler =
        async |State(server): State<Arc<Server>>, Extension(caller): Extension<Caller>, content: axum::body::Body| {
            let wanted = serde_json::from_slice(&body::read(&server, content).await?);
            let wanted = wanted.map_err(|error| Problem::new(Code::BadRequestBody).because(error.to_string()))?;
            claim(&server, caller.peer.ip(), wanted).await.map(Json)
        };
    let summary = "Exchanges a claim code for the token of a device, or a token for a new one.";
    let answer = Answer::Type(SchemaGenerator::subschema_for::<DeviceToken>);
    vec![
        endpoint_with_body(
            "post",
            "/v1/devices/{device}/claim-code",
            Access::Admin,
            "Creates a claim code for a device, and revokes its earlier code or token.",
            invite,
        ),
        Route::new("post", "/v1/claim", Access::Open, post(handler), summary, answer)
            .object("devices/{device_id}")
            .json_body::<Claim>(),
    ]
}
