//! Routes: what the console needs to set a node up, and passwords.

use bytes::Bytes;
use millpond_api::configuration::{Applied, Change, Changes, Provenance};
use millpond_gateway::auth::{self, LoginKind};
use millpond_query::ApiError;
use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    Access::{Admin, Viewer},
    Call, JsonBody, OptionalBody, Problem, Route, endpoint, endpoint_with_body, param,
};

const PASSWORD_CHARS_MIN: usize = 8;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewSecret {
    /// At least 8 characters. Default: a new token instead.
    password: Option<String>,
}

/// The first key, or the two others.
#[derive(Default, Serialize, JsonSchema)]
struct Secret {
    #[serde(skip_serializing_if = "Option::is_none")]
    password_hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token_hash: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    old_password: String,
    /// At least 8 characters.
    password: String,
}

async fn hash(call: &Call, password: String) -> Result<String, ApiError> {
    if password.chars().count() < PASSWORD_CHARS_MIN {
        return Err(ApiError::Invalid(format!("a password needs at least {PASSWORD_CHARS_MIN} characters")));
    }
    call.auth().hash(password, call.env().rng("salt").random()).await
}

async fn secret(call: Call, OptionalBody(NewSecret { password }): OptionalBody<NewSecret>) -> Result<Secret, Problem> {
    if let Some(password) = password {
        return Ok(Secret { password_hash: Some(hash(&call, password).await?), ..Secret::default() });
    }
    let token = auth::new_token(call.env());
    Ok(Secret { token_hash: Some(auth::hash_token(&token)), token: Some(token), password_hash: None })
}

async fn change_password(call: Call, JsonBody(wanted): JsonBody<NewPassword>) -> Result<Applied, Problem> {
    let (login, configuration) = (&call.who.login, &call.node().configuration);
    let invalid = |why: &str| Problem::from(ApiError::Invalid(why.into()));
    let from = call.address.ok_or(ApiError::Unavailable)?;
    let proved = call.auth().password(&login.name, wanted.old_password.as_bytes(), from).await;
    if !proved.is_ok_and(|proved| proved.kind() == LoginKind::User && proved.id() == login.id()) {
        return Err(invalid("the present password is wrong"));
    }
    let hash = hash(&call, wanted.password).await?;
    let entry = configuration.entry("users", &login.name).await.ok();
    let entry = entry.filter(|entry| entry.from == Provenance::Site && entry.value.get("password_hash").is_some());
    let mut entry =
        entry.ok_or_else(|| invalid("this login has a token, or is in the node's file: ask an administrator"))?;
    entry.value["password_hash"] = hash.into();
    let change = Change::new(entry.kind, entry.name, Some(entry.value));
    Ok(configuration.change(Changes { changes: vec![change], ..Changes::default() }, None).await?)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/setup/schema",
            Admin,
            "Returns the JSON Schema of the configuration.",
            |call| async move { Ok(call.node().setup.schema()) },
        ),
        endpoint_with_body(
            "post",
            "/v1/setup/browse",
            Admin,
            "Shows what a device or server offers.",
            |call, JsonBody(asked)| async move { Ok(call.node().setup.browse(asked).await?) },
        )
        .changes_nothing(),
        endpoint_with_body(
            "post",
            "/v1/setup/certificates",
            Admin,
            "Returns the site's certificate for OPC UA, and that of a server.",
            |call, JsonBody(asked)| async move { Ok(call.node().setup.certificates(asked).await?) },
        )
        .changes_nothing(),
        endpoint_with_body(
            "post",
            "/v1/setup/registers",
            Admin,
            "Reads a manufacturer's list of Modbus registers, as CSV or xlsx, with up to 20,000 rows.",
            |call, file: Bytes| async move { Ok(call.node().setup.read_registers(file, call.params()?).await?) },
        )
        .changes_nothing()
        .params(
            const {
                &[
                    param("numbering", "zero, one or prefixed. Required."),
                    param("table", "The table, where the list does not name it. Default: holding."),
                    param("type", "uint, int or float, where the list does not name it."),
                    param("column", "What a column means, such as divisor=Gain. Can be repeated."),
                    param("decimal", "point or comma, where the list does not show it."),
                    param("sheet", "The sheet of a workbook."),
                ]
            },
        ),
        endpoint_with_body(
            "post",
            "/v1/setup/secrets",
            Admin,
            "Returns the hash of a password, or a new token, for the entry of a user.",
            secret,
        )
        .changes_nothing(),
        endpoint_with_body(
            "post",
            "/v1/site/invitations",
            Admin,
            "Creates an invitation for a node, or a ticket for a site.",
            |call, JsonBody(wanted)| async move { Ok(call.node().setup.invite(wanted).await?) },
        )
        .after(|_| Value::Null),
        endpoint_with_body(
            "post",
            "/v1/site/join",
            Admin,
            "Joins the site of an invitation, or connects to the cloud or the other site of a ticket.",
            |call, JsonBody(invitation)| async move { Ok(call.node().setup.accept(invitation).await?) },
        )
        .request_fields(&["policy"]),
        endpoint_with_body(
            "put",
            "/v1/session/password",
            Viewer,
            "Changes one's own password, which ends all one's sessions.",
            change_password,
        )
        .request_fields(&[])
        .of_tenants()
        .of_places(),
    ]
}
