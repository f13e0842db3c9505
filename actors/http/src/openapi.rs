//! The OpenAPI document, generated from the table of routes.

use millpond_core::limits::PAYLOAD_BYTES_MAX;
use millpond_gateway::auth::Role;
use millpond_query::warnings::Warning;
use schemars::{SchemaGenerator, generate::SchemaSettings};
use serde_json::{Map, Value, json};

use crate::{
    TENANT,
    endpoint::BodyOf,
    problem::Code,
    routes::{Answer, Route, routes},
};

/// OpenAPI 3.1.
pub fn document() -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let mut types = settings.with(|settings| settings.definitions_path = "/components/schemas".into()).into_generator();
    let mut paths = Map::new();
    for route in routes() {
        let item = paths.entry(route.path).or_insert_with(|| json!({}));
        item[route.method] = operation(&route, &mut types);
    }
    types.subschema_for::<Warning>();
    let mut schemas = schemas();
    for (name, schema) in types.take_definitions(true) {
        debug_assert!(!schemas.contains_key(&name), "two schemas have the name {name}");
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

fn operation(route: &Route, types: &mut SchemaGenerator) -> Value {
    let in_path = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<Value> = in_path
        .map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}))
        .collect();
    let tenant =
        Some(&TENANT).filter(|_| route.of_tenants && route.params.iter().all(|param| param.name != TENANT.name));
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
    let content = match route.answer {
        Answer::Type(schema) => json!({"application/json": {"schema": schema(types)}}),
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
        operation["requestBody"] = json!({"required": is_required, "content": content(types)});
    }
    operation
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
        "description": format!("At most {PAYLOAD_BYTES_MAX} bytes after decompression; Content-Encoding may be gzip. \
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
                "error": {"type": "string"}, "warnings": {"type": "array", "items": {"type": "string"}}},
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
        "Problem": {
            "type": "object",
            "properties": {
                "code": {"type": "string", "description": "`millpond explain CODE` explains it."},
                "error": {"type": "string"},
                "hint": {"type": "string"},
            },
            "required": ["code", "error", "hint"],
        },
    });
    match schemas {
        Value::Object(schemas) => schemas,
        _ => Map::new(),
    }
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
