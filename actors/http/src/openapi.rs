//! The OpenAPI document, generated from the table of routes.

use std::collections::BTreeSet;

use millpond_core::limits::PAYLOAD_BYTES_MAX;
use millpond_gateway::auth::Role;
use millpond_query::warnings::Warning;
use schemars::{
    Schema, SchemaGenerator,
    generate::SchemaSettings,
    transform::{RecursiveTransform, Transform},
};
use serde_json::{Map, Value, json};

use crate::{
    TENANT,
    endpoint::BodyOf,
    problem::Code,
    routes::{Answer, Route, routes},
};

const REQUEST: &str = "Request";

/// OpenAPI 3.1.
pub fn document() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut types = Types {
        of_requests: settings.clone().for_deserialize().into_generator(),
        of_responses: settings.for_serialize().into_generator(),
    };
    let mut paths = Map::new();
    for route in routes() {
        let item = paths.entry(route.path).or_insert_with(|| json!({}));
        item[route.method] = operation(&route, &mut types);
    }
    types.of_responses.subschema_for::<Warning>();
    let mut schemas = schemas();
    for (name, mut schema) in types.into_definitions(&mut paths) {
        debug_assert!(!schemas.contains_key(&name), "two schemas have the name {name}");
        replace_true(&mut schema);
        schemas.insert(name, schema);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Millpond",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "An edge node that stores events before it acknowledges them. Devices may only send \
                telemetry; operators read and handle alerts; admins do everything.",
            "license": {"name": "MIT OR Apache-2.0", "identifier": "MIT OR Apache-2.0"},
        },
        "servers": [{"url": "/"}],
        "security": [{"bearer": []}, {"basic": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "bearer": {"type": "http", "scheme": "bearer", "description": "A user's token."},
                "basic": {"type": "http", "scheme": "basic", "description": "A user's name and password (or token)."},
            },
            "responses": {"Problem": {
                "description": "The reason for the error. The codes: ".to_string() + &codes(),
                "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Problem"}}},
            }},
            "schemas": schemas,
        },
    })
}

/// A field with a default is optional in a request, and required in a response.
struct Types {
    of_requests: SchemaGenerator,
    of_responses: SchemaGenerator,
}

impl Types {
    /// A type whose schema differs between both gets a second one, with `Request` after its name. The request bodies in
    /// `paths` then refer to that.
    fn into_definitions(mut self, paths: &mut Map<String, Value>) -> Map<String, Value> {
        let mut all = self.of_responses.take_definitions(true);
        let of_requests = self.of_requests.take_definitions(true);
        let differing =
            of_requests.iter().filter(|(name, schema)| all.get(*name).is_some_and(|other| other != *schema));
        let renamed = BTreeSet::from_iter(differing.map(|(name, _)| name.clone()));
        for (mut name, mut schema) in of_requests {
            if renamed.contains(&name) {
                name.push_str(REQUEST);
            }
            refer_to_requests(&mut schema, &renamed);
            all.entry(name).or_insert(schema);
        }
        let operations = paths.values_mut().filter_map(Value::as_object_mut).flat_map(Map::values_mut);
        for body in operations.filter_map(|operation| operation.get_mut("requestBody")) {
            refer_to_requests(body, &renamed);
        }
        all
    }
}

fn refer_to_requests(value: &mut Value, renamed: &BTreeSet<String>) {
    match value {
        Value::String(text)
            if text.strip_prefix("#/components/schemas/").is_some_and(|name| renamed.contains(name)) =>
        {
            text.push_str(REQUEST);
        }
        Value::Array(items) => items.iter_mut().for_each(|item| refer_to_requests(item, renamed)),
        Value::Object(fields) => fields.values_mut().for_each(|field| refer_to_requests(field, renamed)),
        _ => {}
    }
}

/// Writes the schema of any value as `{}`, also inside `schema`. Generators of clients cannot read the form `true`.
fn replace_true(schema: &mut Value) {
    let replace = |schema: &mut Schema| {
        if schema.as_bool() == Some(true) {
            *schema = Schema::default();
        }
    };
    if let Ok(schema) = <&mut Schema>::try_from(schema) {
        RecursiveTransform(replace).transform(schema);
    }
}

/// The same for schemas by media type.
fn without_true(mut content: Value) -> Value {
    for media in content.as_object_mut().into_iter().flat_map(Map::values_mut) {
        replace_true(&mut media["schema"]);
    }
    content
}

fn operation(route: &Route, types: &mut Types) -> Value {
    let in_path = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<Value> = in_path
        .map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}))
        .collect();
    let tenant = (route.of_tenants && route.params.iter().all(|param| param.name != TENANT.name)).then_some(&TENANT);
    parameters.extend(route.params.iter().chain(tenant).map(|param| {
        let kind = if param.name == "limit" { "integer" } else { "string" };
        json!({
            "name": param.name,
            "in": "query",
            "required": param.required,
            "description": param.about,
            "schema": {"type": kind},
        })
    }));
    parameters.extend(route.memory.map(|_| {
        let about = "A random text. A repetition with the same key has no further effect, and gets the first response.";
        json!({"name": crate::repeats::KEY, "in": "header", "required": false, "description": about, "schema": {"type": "string"}})
    }));
    let content = match route.answer {
        Answer::Type(schema) => without_true(json!({"application/json": {"schema": schema(&mut types.of_responses)}})),
        Answer::Schema(name) => {
            json!({"application/json": {"schema": {"$ref": format!("#/components/schemas/{name}")}}})
        }
        Answer::Media(media) => json!({media: {"schema": {"type": "string"}}}),
    };
    let mut operation = json!({
        "operationId": operation_id(route),
        "summary": route.summary,
        "parameters": parameters,
        "responses": {
            "200": {"description": "Done.", "content": content},
            "default": {"$ref": "#/components/responses/Problem"},
        },
    });
    add_other_responses(route, &mut operation["responses"]);
    match route.access.least() {
        None => operation["security"] = json!([]),
        Some(Role::Device) => {}
        Some(role) => operation["description"] = format!("Needs at least the role {}.", role.name()).into(),
    }
    match (route.method, route.path) {
        (_, "/v1/telemetry") => operation["requestBody"] = telemetry_body(),
        ("post", path) if path.starts_with("/prometheus/") => {
            let form = json!({"application/x-www-form-urlencoded": {"schema": {"type": "object"}}});
            operation["requestBody"] =
                json!({"required": false, "description": "The parameters, URL-encoded.", "content": form});
        }
        _ => {}
    }
    if let Some(BodyOf { content, is_required }) = route.body {
        let content = without_true(content(&mut types.of_requests));
        operation["requestBody"] = json!({"required": is_required, "content": content});
    }
    operation
}

/// Responses that are neither 200 nor a `Problem`.
fn add_other_responses(route: &Route, responses: &mut Value) {
    let content = responses["200"]["content"].clone();
    match (route.method, route.path) {
        (_, "/write" | "/api/v2/write" | "/ping") | ("delete", "/v1/session") => {
            responses["204"] = json!({"description": "Done."});
        }
        (_, "/healthz" | "/readyz" | "/console/ready") => {
            responses["503"] = json!({"description": "The node is failing, or not ready.", "content": content});
        }
        (_, "/v1/ota/files/{file}") => {
            responses["206"] = json!({"description": "The range that was requested.", "content": content});
        }
        (_, path) if path.starts_with("/prometheus/") => {
            let forms = json!([{"$ref": "#/components/schemas/Prometheus"}, {"$ref": "#/components/schemas/Problem"}]);
            responses["default"] = json!({
                "description": "The reason for the error. Errors of the query have the form of Prometheus.",
                "content": {"application/json": {"schema": {"anyOf": forms}}},
            });
        }
        _ => {}
    }
}

/// `get_v1_devices_device_quarantine`.
fn operation_id(route: &Route) -> String {
    let words = route.path.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let words: Vec<&str> = std::iter::once(route.method).chain(words).collect();
    words.join("_")
}

fn telemetry_body() -> Value {
    json!({
        "required": true,
        "description": format!("At most {PAYLOAD_BYTES_MAX} bytes after decompression; Content-Encoding may be gzip or zstd. \
            Stored completely or not at all."),
        "content": {
            "application/json": {"schema": {"oneOf": [
                {"$ref": "#/components/schemas/Event"},
                {"type": "array", "items": {"$ref": "#/components/schemas/Event"}},
            ]}},
            "application/x-ndjson": {"schema": {"type": "string", "description": "One event (or array of events) per \
                line."}},
            "application/msgpack": {"schema": {"type": "string", "description": "Maps with the keys of an event, one \
                after another or in an array."}},
            "application/octet-stream": {"schema": {"type": "string", "description": "A message in Protobuf or Avro, \
                which `format` or the type of the device describes."}},
            "application/x-millpond-block": {"schema": {"type": "string", "description": "A block of events in the \
                format of docs/reference/block.md."}},
        },
    })
}

fn schemas() -> Map<String, Value> {
    let count = json!({"type": "integer", "minimum": 0});
    let schemas = json!({
        "OpenApi": {"type": "object", "description": "This document."},
        "Influx": {
            "type": "object",
            "description": "A response of InfluxDB 1 to a statement without a result.",
            "properties": {"results": {"type": "array", "items": {
                "type": "object",
                "properties": {"statement_id": count},
                "required": ["statement_id"],
            }}},
            "required": ["results"],
        },
        "Event": {
            "type": "object",
            "description": "A flat object: every other key is a metric. null means that the metric is missing.",
            "properties": {
                "device": {"type": "string", "minLength": 1, "maxLength": 128},
                "ts": {"type": ["string", "number", "null"], "description": "RFC 3339, or epoch s, ms, µs or ns by \
                    size. Default: the time of receipt."},
                "seq": {"type": ["integer", "null"], "minimum": 0, "description": "The device's own number of the \
                    event: an event that arrives twice is stored once."},
                "quality": {"enum": ["good", "uncertain", "bad", null]},
            },
            "additionalProperties": {"type": ["number", "boolean", "string", "null"]},
            "examples": [{"device": "press-17", "ts": "2026-11-20T08:15:00.250Z", "seq": 42, "temperature": 21.5,
                "running": true}],
        },
        "Receipt": {
            "type": "object",
            "description": "The outcome for the events. Accepted ones are on disk; rejected ones are stored as dead \
                letters.",
            "properties": {"accepted": count, "duplicates": count, "rejected": count},
            "required": ["accepted", "duplicates", "rejected"],
        },
        "QueryAnswer": query_answer(),
        "Prometheus": {
            "type": "object",
            "description": "A response of Prometheus' HTTP API.",
            "properties": {"status": {"enum": ["success", "error"]}, "data": {}, "errorType": {"type": "string"},
                "error": {"type": "string"}, "warnings": {"type": "array", "items": {"type": "string"}},
                "infos": {"type": "array", "items": {"type": "string"}}},
            "required": ["status"],
        },
        "Health": {
            "type": "object",
            "properties": {
                "status": {"enum": ["ok", "degraded", "failing"]},
                "ready": {"type": "boolean"},
                "reasons": {"type": "array", "items": {"type": "string"}},
                "upgrade": {"type": "string", "description": "What waits, while an upgrade is not confirmed."},
            },
            "required": ["status", "ready", "reasons"],
        },
        "Problem": problem(),
    });
    match schemas {
        Value::Object(schemas) => schemas,
        _ => Map::new(),
    }
}

fn problem() -> Value {
    let count = json!({"type": "integer", "minimum": 0, "description": "Only when all events were rejected."});
    json!({
        "type": "object",
        "properties": {
            "code": {"type": "string", "description": "`millpond explain CODE` explains it."},
            "error": {"type": "string"},
            "hint": {"type": "string"},
            "message": {"type": "string", "description": "The same as `error`, for clients of InfluxDB."},
            "reason": {"type": "string", "description": "Why a body with events cannot be decoded."},
            "kept_as": {"type": "string", "description": "How the node has saved such a body."},
            "accepted": count,
            "duplicates": count,
            "rejected": count,
        },
        "required": ["code", "error", "hint"],
    })
}

fn codes() -> String {
    let entries = Vec::from_iter(Code::ALL.iter().map(|code| code.entry()));
    let codes: Vec<String> =
        entries.iter().map(|entry| format!("{} ({}) {}", entry.code, entry.status, entry.title)).collect();
    codes.join("; ") + "; and MP01xx when a body cannot be decoded."
}

fn query_answer() -> Value {
    let points = json!({
        "type": "array",
        "description": "Pairs of epoch milliseconds and value, by time.",
        "items": {"type": "array", "prefixItems": [{"type": "number"}, {}], "minItems": 2, "maxItems": 2},
    });
    let indexes = json!({"type": "array", "items": {"type": "integer"}});
    let quality = json!({
        "type": "object",
        "description": "The indexes in `points`, from 0, of readings that are not good.",
        "properties": {"uncertain": indexes, "bad": indexes},
    });
    let step = json!({"type": "string", "description": "The points of a chart are the extremes of such steps."});
    let summarized = json!({
        "type": "array",
        "description": "Ranges in which events were deleted, and points come from aggregates or summaries.",
        "items": {"type": "object", "properties": {
            "resolution": {"enum": ["1s", "1m", "5m", "1h", "extremes"]}, "start": {"type": "integer"}, "end": {"type": "integer"},
        }},
    });
    let known = json!({"type": "array", "description": "The known share of each step.", "items": {"type": "number"}});
    let point = json!({"type": "object", "properties": {"point": {"type": "integer"}}, "required": ["point"]});
    let doubts = json!({
        "type": "array",
        "description": "Why values may be wrong, each with its index in `points`.",
        "items": {"allOf": [{"$ref": "#/components/schemas/Doubt"}, point]},
    });
    json!({
        "type": "object",
        "properties": {
            "known": known,
            "doubts": doubts,
            "device_id": {"type": "string"},
            "metric": {"type": "string"},
            "points": points,
            "quality": quality,
            "step": step,
            "summarized": summarized,
            "series": {
                "type": "array",
                "description": "For several devices or `metrics`, in place of `device_id` and `points`.",
                "items": {"type": "object", "properties": {
                    "known": known,
                    "doubts": doubts,
                    "name": {"type": "string"}, "metric": {"type": "string"},
                    "points": points, "quality": quality, "step": step, "summarized": summarized,
                }},
            },
            "truncated": {"type": "boolean", "description": "The range has more points than `limit`. For one \
                device only present when it is true."},
            "cursor": {"type": "string", "description": "Add it to the same request to get the next points."},
            "corrections": {"type": "array", "description": "The corrections that have changed values, up to 100.",
                "items": {"$ref": "#/components/schemas/CorrectionMark"}},
            "warnings": {"type": "array", "description": "What the response may lack.",
                "items": {"$ref": "#/components/schemas/Warning"}},
        },
        "required": ["metric"],
    })
}
