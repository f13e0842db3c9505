//! Certificates with which devices and users log in.

use millpond_api::{devices::Revoked, members::Member};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{Access::Admin, Call, Code, OptionalBody, Problem, Route, endpoint_with_body};

const KEEP_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 128;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct RevokeCertificates {
    /// SHA-256 fingerprints of at most 16 certificates that stay valid, in hexadecimal. Default: none.
    keep: Vec<String>,
}

async fn revoke(call: Call, OptionalBody(wanted): OptionalBody<RevokeCertificates>) -> Result<Revoked, Problem> {
    // OpenSSL prints them with colons.
    let keep: Vec<String> = wanted.keep.iter().map(|given| given.replace(':', "").to_ascii_lowercase()).collect();
    let is_fingerprint = |text: &String| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if keep.len() > KEEP_MAX || !keep.iter().all(is_fingerprint) {
        let because = format!("`keep` must have at most {KEEP_MAX} SHA-256 fingerprints of 64 hexadecimal digits");
        return Err(Problem::new(Code::BadRequestBody).because(because));
    }
    let name = call.path("name");
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Err(Problem::new(Code::BadParameter).because(format!("a name has 1 to {NAME_BYTES_MAX} bytes")));
    }
    let revocation = call.auth().revoke_certificates(name, keep).await?;
    let members = call.site().members().await?.members;
    let is_unreached = |member: &Member| member.connection.as_ref().is_some_and(|connection| !connection.linked);
    Ok(Revoked { revocation, unreached: members.into_iter().filter(is_unreached).map(|member| member.name).collect() })
}

pub(super) fn routes() -> Vec<Route> {
    vec![endpoint_with_body(
        "post",
        "/v1/certificates/{name}/revoke",
        Admin,
        "Revokes the certificates of a device or user that were issued until now, on every node of the site.",
        revoke,
    )]
}
