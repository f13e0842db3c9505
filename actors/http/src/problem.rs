//! The error responses of the HTTP listener: JSON documents with a code that has a page in `docs/errors/`.

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use hyper::{StatusCode, header};
use millpond_api::ingest::Refusal;
use millpond_core::dead_letter::Reason;
use millpond_payload::PayloadError;
use millpond_query::{ApiError, budget::Exceeded};
use serde_json::{Value, json};

/// The problems of HTTP requests. Rejected events have the codes of their reasons (`MP01xx`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray)]
pub enum Code {
    LoginNeeded,
    NotAllowed,
    ForeignDevice,
    NotFound,
    WrongMethod,
    BadParameter,
    TooLarge,
    UnknownFormat,
    BadCompression,
    TooSlow,
    NothingAccepted,
    Full,
    Busy,
    Unavailable,
    ShardFailed,
    Failed,
    BadRequestBody,
    TooManyWatchers,
    DiskFailed,
    TooManyConnections,
    NotConfirmed,
    ShareReached,
    NeedsTooMuch,
    LostSite,
    Outdated,
    KeyTaken,
}

/// One problem. Its title is also the title of its page in `docs/errors/`.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub code: &'static str,
    pub status: u16,
    /// What happened.
    pub title: &'static str,
    /// What to do.
    pub hint: &'static str,
}

impl Code {
    pub const ALL: &[Code] = <Code as strum::VariantArray>::VARIANTS;

    pub fn entry(self) -> Entry {
        let (code, status, title, hint) = match self {
            Code::LoginNeeded => (
                "MP0201",
                401,
                "the request has no login, or a wrong one",
                "send `Authorization: Bearer TOKEN` or `Basic`; the configuration's section `auth` defines users",
            ),
            Code::NotAllowed => (
                "MP0202",
                403,
                "the login's role does not allow this",
                "devices send telemetry, viewers read, operators also handle alerts and send commands, admins do everything",
            ),
            Code::ForeignDevice => (
                "MP0203",
                403,
                "the login may not send for this device",
                "send with the device's own login, or let the user publish on `devices/DEVICE/telemetry`",
            ),
            Code::NotFound => {
                ("MP0204", 404, "the route or resource does not exist", "GET /openapi.json lists all routes")
            }
            Code::WrongMethod => (
                "MP0205",
                405,
                "the route does not support this method",
                "GET /openapi.json lists all routes with their methods",
            ),
            Code::BadParameter => (
                "MP0206",
                400,
                "a parameter is missing, unknown or invalid",
                "GET /openapi.json describes all parameters and bodies",
            ),
            Code::TooLarge => {
                ("MP0207", 413, "the body is too large", "send at most 1 MiB at a time, counted after decompression")
            }
            Code::UnknownFormat => (
                "MP0208",
                415,
                "the body's type or compression is not supported",
                "send JSON, NDJSON, MessagePack (application/msgpack) or a block (application/x-millpond-block), plain or in gzip",
            ),
            Code::BadCompression => {
                ("MP0209", 400, "the body cannot be decompressed", "nothing was stored; resend the request")
            }
            Code::TooSlow => (
                "MP0210",
                408,
                "the body did not arrive in time",
                "nothing was stored; resend the events, in smaller requests when the connection is slow",
            ),
            Code::NothingAccepted => (
                "MP0211",
                422,
                "all events were rejected",
                "they are stored as dead letters with their reasons: see GET /v1/dead-letters",
            ),
            Code::Full => (
                "MP0212",
                507,
                "the disk is full",
                "nothing was stored; keep the events and retry later, and see `millpond journal inspect`",
            ),
            Code::Busy => (
                "MP0213",
                503,
                "too many events wait to be stored",
                "nothing was stored; retry after the time in Retry-After",
            ),
            Code::Unavailable => {
                ("MP0214", 503, "the node is starting or stopping", "retry after the time in Retry-After")
            }
            Code::ShardFailed => (
                "MP0215",
                503,
                "the shard that processed the events failed",
                "nothing was acknowledged; retry, and see the log for the cause",
            ),
            Code::Failed => ("MP0216", 500, "the node could not process the request", "see the log for the cause"),
            Code::BadRequestBody => (
                "MP0217",
                400,
                "the body is not valid for this route",
                "GET /openapi.json shows what the route expects",
            ),
            Code::TooManyWatchers => {
                ("MP0218", 503, "too many clients are reading live events", "close another connection to /v1/tap")
            }

            Code::DiskFailed => (
                "MP0220",
                503,
                "the disk of the node reports errors",
                "nothing was stored; keep the events and resend them later, and see `millpond explain MP0405`",
            ),
            Code::TooManyConnections => (
                "MP0221",
                503,
                "too many clients are connected",
                "retry later; if that happens often, raise `http.connections_max`",
            ),
            Code::NotConfirmed => (
                "MP0222",
                503,
                "the node could not confirm in time that the events are stored",
                "resend them: the node recognizes events that it has. With `ack = \"site\"`, see `millpond node list`",
            ),
            Code::ShareReached => (
                "MP0223",
                503,
                "the login has reached its share of the node's memory",
                "retry after the time in Retry-After, with fewer concurrent requests, or raise the key that the error names",
            ),
            Code::NeedsTooMuch => (
                "MP0224",
                422,
                "the request needs more memory than a limit allows",
                "request or store less, or raise the key that the error names",
            ),
            Code::LostSite => (
                "MP0225",
                503,
                "the node no longer belongs to its site",
                "send to another node, and let this one join its site again",
            ),
            Code::Outdated => {
                ("MP0226", 412, "the version has changed", "read it again, and send the change with its new `ETag`")
            }
            Code::KeyTaken => (
                "MP0227",
                409,
                "the Idempotency-Key belongs to an earlier request",
                "look at what is in effect now; a new request needs a new key",
            ),
        };
        Entry { code, status, title, hint }
    }
}

/// An error response: `{"code":"MP0206","error":"…","hint":"…"}`, with more fields where they help.
#[derive(Debug)]
pub(crate) struct Problem {
    status: u16,
    body: Value,
    retry_after_s: Option<u32>,
    /// Closes the connection after the response: on a new one the node treats events as resent.
    closes: bool,
}

impl Problem {
    pub fn new(code: Code) -> Problem {
        let entry = code.entry();
        Problem {
            status: entry.status,
            body: json!({"code": entry.code, "error": entry.title, "hint": entry.hint}),
            retry_after_s: matches!(entry.status, 503 | 507).then_some(if code == Code::Full { 30 } else { 1 }),
            closes: code == Code::NotConfirmed,
        }
    }

    /// Replaces the title by a more exact description.
    pub fn because(mut self, error: impl Into<String>) -> Problem {
        self.body["error"] = Value::String(error.into());
        self
    }

    /// The description of the problem.
    pub fn error(&self) -> Value {
        self.body["error"].clone()
    }

    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Problem {
        self.body[key] = value.into();
        self
    }

    /// A body that could not be decoded, and is stored as a dead letter.
    pub fn undecodable(error: &PayloadError) -> Problem {
        let hint = match error.reason {
            Reason::BadDevice => {
                "name the device in the key `device` of each event, or for all of them in the parameter `device`"
            }
            Reason::TooLarge => "send fewer or smaller events per request",
            _ => {
                "an event is a flat object, such as {\"device\":\"press-17\",\"ts\":\"2026-11-20T08:15:00Z\",\"temperature\":21.5}"
            }
        };
        let body = json!({
            "code": error.reason.code(),
            "error": error.detail,
            "hint": hint,
            "reason": error.reason.name(),
            "kept_as": "dead letter",
        });
        Problem { status: 400, body, retry_after_s: None, closes: false }
    }

    pub fn refused(refusal: Refusal) -> Problem {
        Problem::new(match refusal {
            Refusal::Full => Code::Full,
            Refusal::DiskFailed => Code::DiskFailed,
            Refusal::Stopping => Code::Unavailable,
            Refusal::Failed => Code::ShardFailed,
            Refusal::NoSite => Code::LostSite,
        })
    }
}

impl From<ApiError> for Problem {
    fn from(error: ApiError) -> Problem {
        let code = match error {
            ApiError::NotFound(_) => Code::NotFound,
            ApiError::Invalid(_) => Code::BadParameter,
            ApiError::Unavailable => Code::Unavailable,
            ApiError::Unconfirmed(_) => Code::NotConfirmed,

            ApiError::Busy(_) => Code::ShareReached,
            ApiError::TooLarge(_) => Code::NeedsTooMuch,
            ApiError::Failed(_) => Code::Failed,
            ApiError::Outdated(_) => Code::Outdated,
        };
        Problem::new(code).because(error.to_string())
    }
}

impl From<Exceeded> for Problem {
    fn from(exceeded: Exceeded) -> Problem {
        ApiError::from(exceeded).into()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = Response::new(Body::from(self.body.to_string()));
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
        if let Some(seconds) = self.retry_after_s {
            headers.insert(header::RETRY_AFTER, seconds.into());
        }
        if self.closes {
            headers.insert(header::CONNECTION, header::HeaderValue::from_static("close"));
        }
        if self.status == 401 {
            let scheme = header::HeaderValue::from_static("Basic realm=\"millpond\", charset=\"UTF-8\"");
            headers.insert(header::WWW_AUTHENTICATE, scheme);
            headers.append(header::WWW_AUTHENTICATE, header::HeaderValue::from_static("Bearer realm=\"millpond\""));
        }
        response
    }
}
