//! All routes of the HTTP listener, in one table.

mod alert_journal;
mod alerts;
mod audit;
mod backup;
mod certificates;
mod claims;
pub(crate) mod clients;
mod cloud;
mod commands;
mod configuration;
pub(crate) mod consoles;
mod corrections;
pub(crate) mod dead_letters;
mod definitions;
mod devices;
mod download;
mod firmware;
mod fleet;
mod formats;
mod instructions;
mod journal;
pub(crate) mod losses;
mod machines;
mod members;
mod notifications;
mod other_sites;
pub(crate) mod overview;
pub(crate) mod plant;
mod rollouts;
mod rules;
mod scan;
mod setup;
pub(crate) mod sinks;
mod sources;
mod state;
mod tables;
mod topics;
mod twins;
mod updates;
mod windows;

use std::sync::Arc;

use axum::{
    Router,
    extract::State,
    middleware::{from_fn, from_fn_with_state},
    routing::{MethodRouter, get, post},
};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use crate::{
    Server,
    audited::{self, Audited, Recording},
    compressed::compress,
    console,
    endpoint::{BodyOf, JsonBody, ReadBody, SchemaOf},
    influx,
    login::{Access, Gate, admit},
    problem::{Code, Problem},
    prometheus, query,
    repeats::{self, Memory, Repeatable},
    scope::Sites,
    session, status, tap, telemetry, websocket,
};

/// One route.
pub(crate) struct Route {
    /// `get`, `post`, `put`, `patch` or `delete`.
    pub method: &'static str,
    pub path: &'static str,
    pub access: Access,
    pub handler: MethodRouter<Arc<Server>>,
    /// One sentence for the OpenAPI document.
    pub summary: &'static str,
    /// Parameters of the query string.
    pub params: &'static [Param],
    /// The request body. `None`: no body, or one that [`openapi`](crate::openapi) describes.
    pub body: Option<BodyOf>,
    pub answer: Answer,
    /// The handler restricts the response to the tenant of the login. Users with a tenant cannot use the other routes.
    pub of_tenants: bool,
    /// The same for the places of a login. For the routes of one device, the login check does that.
    pub of_places: bool,
    pub sites: Sites,
    /// `None`: the audit trail omits the route.
    pub recording: Option<Recording>,
    /// Who remembers its requests with an `Idempotency-Key`. `None`: it only reads.
    pub memory: Option<Memory>,
}

/// The content of a successful response.
#[derive(Clone, Copy)]
pub(crate) enum Answer {
    Type(SchemaOf),
    /// A schema of the OpenAPI document, by name.
    Schema(&'static str),
    /// A media type that is not JSON.
    Media(&'static str),
}

pub(crate) struct Param {
    pub name: &'static str,
    pub required: bool,
    pub about: &'static str,
}

pub(crate) const fn param(name: &'static str, about: &'static str) -> Param {
    Param { name, required: false, about }
}

pub(crate) const LIMIT: Param = param("limit", "Maximum number of lines to return. Default 100, at most 10000.");
pub(crate) const START: Param = param("start", "Inclusive: RFC 3339, or epoch seconds or milliseconds.");
pub(crate) const END: Param = param("end", "Exclusive, in the same forms.");
pub(crate) const TENANT: Param = param("tenant", "On a cloud node: only the sites of this tenant.");
pub(crate) const SITE: Param =
    param("site", "Another site, whose records this node has. Default: this site, and in a cloud all.");

pub(super) fn routes() -> Vec<Route> {
    let mut routes = data();
    routes.extend(influx());
    let subjects = [
        dead_letters::routes,
        clients::routes,
        losses::routes,
        consoles::routes,
        sources::routes,
        sinks::routes,
        topics::routes,
        backup::routes,
        scan::routes,
        windows::routes,
        alerts::routes,
        alert_journal::routes,
        journal::routes,
        overview::routes,
        members::routes,
        other_sites::routes,
        definitions::routes,
        rules::routes,
        devices::routes,
        corrections::routes,
        twins::routes,
        state::routes,
        commands::routes,
        claims::routes,
        certificates::routes,
        firmware::routes,
        updates::routes,
        cloud::routes,
        instructions::routes,
        fleet::routes,
        formats::routes,
        rollouts::routes,
        notifications::routes,
        configuration::routes,
        audit::routes,
        plant::routes,
        tables::routes,
        setup::routes,
        machines::routes,
    ];
    routes.extend(subjects.into_iter().flat_map(|routes| routes()));
    routes.extend(grafana().into_iter().map(Route::changes_nothing));
    routes.extend(node());
    routes.extend(console::own_routes());
    routes.extend(session::own_routes());
    routes.extend(crate::oidc::own_routes());
    routes
}

/// Routes of InfluxDB, versions 1 and 2: programs that write to it only need to change the host.
fn influx() -> Vec<Route> {
    use Access::{Anyone, Open};
    const WRITE: &[Param] = &[
        param("db", "The device of lines that have no tag `device`, `device_id`, `machine` or `host`."),
        param("bucket", "The same, for clients of version 2."),
        param("precision", "Unit of the times: ns (default), us, ms, s, m or h."),
        param("device", "The device of all lines."),
    ];
    let write = |path| {
        route(
            "post",
            path,
            Anyone,
            post(influx::write),
            "Stores events in InfluxDB's line protocol. Responds with 204 when they are on disk.",
            "text/plain",
        )
        .params(WRITE)
        .of_reports()
    };
    let query = |method, handler| {
        route(
            method,
            "/query",
            Anyone,
            handler,
            "Accepts InfluxDB's CREATE DATABASE, which has no effect; other queries are refused.",
            "Influx",
        )
        .params(const { &[param("q", "The query.")] })
        .changes_nothing()
    };
    vec![
        write("/write"),
        write("/api/v2/write"),
        query("get", get(influx::query)),
        query("post", post(influx::query)),
        route("get", "/ping", Open, get(influx::ping), "Returns 204, for clients of InfluxDB.", "text/plain"),
    ]
}

fn data() -> Vec<Route> {
    use Access::{Anyone, Open, Viewer};
    vec![
        route(
            "get",
            "/mqtt",
            Open,
            get(websocket::mqtt),
            "Switches to MQTT over a WebSocket with the subprotocol `mqtt`. The login is that of MQTT.",
            "application/octet-stream",
        ),
        route(
            "post",
            "/v1/telemetry",
            Anyone,
            post(telemetry::post),
            "Stores events. Responds when they are on disk.",
            "Receipt",
        )
        .of_reports()
        .params(
            const {
                &[
                    param("device", "The device of all events in the body, which then need no `device`."),
                    param("metric", "The metric, when the body is a single value."),
                    param("tz", "Time zone of times without an offset, such as Europe/Berlin."),
                    param("format", "The format by which a body in Protobuf or Avro is read."),
                    param("keep_times", "true rejects an event whose time cannot be right, instead of replacing it."),
                ]
            },
        ),
        route(
            "get",
            "/v1/query",
            Viewer,
            get(query::query),
            "Returns the values of one or several metrics, of one device or of many.",
            "QueryAnswer",
        )
        .params(
            const {
                &[
                    param(
                        "device_id",
                        "Name of the device; several with commas between them, or a pattern such as oven-*. Default: all.",
                    ),
                    param("metric", "Name of the metric, or * for whole events. Required without `metrics`."),
                    param("metrics", "Several metrics with commas between them, each of which has its own series."),
                    param(
                        "start",
                        "Inclusive: RFC 3339, or epoch seconds or milliseconds. Default: one hour before `end`.",
                    ),
                    param("end", "Exclusive, in the same forms. Default: now."),
                    param(
                        "aggregate",
                        "One point per step: count, sum, min, max, mean, first, last, time_mean, integral, time_in_state, \
                         at_start, changes, increase, stddev, median, or a percentile such as p95. Needs `step`.",
                    ),
                    param("step", "Length of a step, such as 10s, 5m, 8h, 1d, 1mo or 1y. Needs `aggregate`."),
                    param("origin", "When a step begins: a local time of day such as 06:00, or start."),
                    param("fill", "The value of steps that have none: null, previous, linear or a number."),
                    param("interpolation", "For time_mean, integral and at_start: previous (default) or linear."),
                    param("max_gap", "How long a reading holds at most, such as 15m. Default: as the metric's meaning says."),
                    param("previous", "true adds the last reading before `start`. Not with `aggregate`."),
                    param("corrected", "false returns what the devices have sent, under the names that they had."),
                    param("order", "asc (default), or desc for the newest point first."),
                    param("cursor", "Continues a truncated response to the same request, which has this field."),
                    param("type", "Only devices of this type."),
                    crate::places::PLACE,
                    param("attribute", "Only devices with these attributes, such as vendor:Acme,year:201*."),
                    param("near", "Only devices within so many meters of a latitude and a longitude, such as 52.52,13.41,500."),
                    param(
                        "by",
                        "For many devices, one series for: none (all together), device, site, type, place, line, area, location \
                         or attribute.NAME. Default: device for a list.",
                    ),
                    param(
                        "tz",
                        "Time zone of steps, and of times in CSV, such as Europe/Berlin or +01:00. Default: UTC.",
                    ),
                    param("format", "json (default), or csv for a spreadsheet, as with `Accept: text/csv`."),
                    query::csv::DECIMAL,
                    query::csv::CERTAINTY,
                    param("file", "The name of a CSV file, without its ending."),
                    param("limit", "Maximum number of points to return. Default 100000, at most 500000."),
                    param("points", "For a chart: at most this many points, up to 10000. Not with `aggregate`."),
                    param("downsample", "How these are selected: lttb (default), or min_max, which keeps peaks."),
                    SITE,
                    param("tenant", "On a cloud node: the tenant of the device. Default: `default`."),
                ]
            },
        )
        .of_other_sites()
        .of_tenants()
        .of_places(),
        route(
            "get",
            "/v1/tap",
            Viewer,
            get(tap::tap),
            "Streams the events of all nodes as they are committed, one JSON object per line.",
            "application/x-ndjson",
        )
        .params(
            const {
                &[
                    param("device", "Only this device."),
                    param("metric", "Only this metric, and only events that have it."),
                    param("where", "Only events for which this CEL expression is true."),
                ]
            },
        )
        .of_places(),
    ]
}

fn grafana() -> Vec<Route> {
    use Access::Viewer;
    const QUERY: Param = Param { name: "query", required: true, about: "An expression; see docs/guides/grafana.md." };
    const MATCH: Param = param("match[]", "A selector, such as temperature{device=\"press-1\"}.");
    let both = |path, handler: fn(&'static str) -> MethodRouter<Arc<Server>>, summary, params: &'static [Param]| {
        ["get", "post"].map(|method| route(method, path, Viewer, handler(method), summary, "Prometheus").params(params))
    };
    let mut routes = vec![
        route(
            "get",
            "/prometheus/api/v1/label/{label}/values",
            Viewer,
            get(prometheus::label_values),
            "Lists the values of a label, as in Prometheus: names of metrics, devices, device types or sites.",
            "Prometheus",
        )
        .params(const { &[MATCH] }),
        route(
            "get",
            "/prometheus/api/v1/metadata",
            Viewer,
            get(prometheus::metadata),
            "Describes the metrics of devices, as in Prometheus.",
            "Prometheus",
        ),
        route(
            "get",
            "/prometheus/api/v1/status/buildinfo",
            Viewer,
            get(prometheus::build_info),
            "Returns the version of this server, as in Prometheus.",
            "Prometheus",
        ),
    ];
    routes.extend(both(
        "/prometheus/api/v1/query",
        |method| if method == "get" { get(prometheus::query) } else { post(prometheus::query) },
        "Evaluates an expression over metrics of devices at one time, as in Prometheus. POST takes a form.",
        const { &[QUERY, param("time", "Epoch seconds or RFC 3339. Default: now.")] },
    ));
    routes.extend(both(
        "/prometheus/api/v1/query_range",
        |method| if method == "get" { get(prometheus::query_range) } else { post(prometheus::query_range) },
        "Evaluates an expression over metrics of devices at many times, as in Prometheus. POST takes a form.",
        const {
            &[
                QUERY,
                Param { name: "start", required: true, about: "Epoch seconds or RFC 3339; rounded down to the step." },
                Param { name: "end", required: true, about: "In the same formats." },
                Param { name: "step", required: true, about: "Seconds, or a duration such as 15s." },
            ]
        },
    ));
    routes.extend(both(
        "/prometheus/api/v1/labels",
        |method| if method == "get" { get(prometheus::labels) } else { post(prometheus::labels) },
        "Lists the labels, as in Prometheus.",
        &[],
    ));
    routes.extend(both(
        "/prometheus/api/v1/series",
        |method| if method == "get" { get(prometheus::series) } else { post(prometheus::series) },
        "Lists the series that match selectors, as in Prometheus.",
        const { &[MATCH] },
    ));
    routes.into_iter().map(Route::of_tenants).collect()
}

fn node() -> Vec<Route> {
    use Access::{Anyone, Open, Viewer};
    vec![
        route(
            "get",
            "/metrics",
            Viewer,
            get(status::metrics),
            "Returns the node's own metrics in the text format of Prometheus.",
            "text/plain",
        ),
        route(
            "get",
            "/healthz",
            Open,
            get(status::healthz),
            "Returns 200 as long as the node works, possibly degraded; 503 otherwise.",
            "Health",
        ),
        route(
            "get",
            "/readyz",
            Open,
            get(status::readyz),
            "Returns 200 when the node accepts traffic; 503 otherwise.",
            "Health",
        ),
        route(
            "get",
            "/openapi.json",
            Anyone,
            get(status::description),
            "Returns the OpenAPI document, with all parameters and schemas.",
            "OpenApi",
        ),
    ]
}

fn route(
    method: &'static str,
    path: &'static str,
    access: Access,
    handler: MethodRouter<Arc<Server>>,
    summary: &'static str,
    answer: &'static str,
) -> Route {
    let answer = if answer.contains('/') { Answer::Media(answer) } else { Answer::Schema(answer) };
    Route::new(method, path, access, handler, summary, answer)
}

impl Route {
    pub fn new(
        method: &'static str,
        path: &'static str,
        access: Access,
        handler: MethodRouter<Arc<Server>>,
        summary: &'static str,
        answer: Answer,
    ) -> Route {
        let recording = (method != "get").then(Recording::default);
        let of_places = path.starts_with(crate::login::OF_DEVICE);
        Route {
            method,
            path,
            access,
            handler,
            summary,
            params: &[],
            body: None,
            answer,
            of_tenants: false,
            sites: Sites::None,
            of_places,
            recording,
            memory: Memory::of(method, path, access),
        }
    }

    pub fn body(self, body: BodyOf) -> Route {
        Route { body: Some(body), ..self }
    }

    pub fn json_body<T: DeserializeOwned + JsonSchema + 'static>(self) -> Route {
        self.body(BodyOf { content: JsonBody::<T>::content, is_required: true })
    }

    pub fn params(self, params: &'static [Param]) -> Route {
        let sites = if params.iter().any(|param| param.name == SITE.name) { Sites::OfCloud } else { Sites::None };
        Route { params, sites, ..self }
    }

    /// Its parameter `site` also works at a site that receives the records of another.
    pub fn of_other_sites(self) -> Route {
        Route { sites: Sites::Received, ..self }
    }

    /// The handler restricts the response to the tenant of the login.
    pub fn of_tenants(self) -> Route {
        Route { of_tenants: true, ..self }
    }

    /// The same for its places.
    pub fn of_places(self) -> Route {
        Route { of_places: true, ..self }
    }
}

pub(super) fn router(server: Arc<Server>) -> Router {
    let mut router = Router::new();
    for route in routes() {
        let gate = Gate {
            server: server.clone(),
            path: route.path,
            access: route.access,
            of_tenants: route.of_tenants,
            of_places: route.of_places,
            sites: route.sites,
        };
        let audited = Audited::of(&server, &route);
        let is_open = route.access == Access::Open;
        let repeatable = route.memory.map(|memory| Repeatable { server: server.clone(), memory, is_open });
        let mut handler = route.handler;
        // Each layer is around those before it.
        if let Some(audited) = audited.clone() {
            handler = handler.route_layer(from_fn_with_state(audited, audited::changes));
        }
        if let Some(repeatable) = repeatable {
            handler = handler.route_layer(from_fn_with_state(Arc::new(repeatable), repeats::once));
        }
        handler = handler.route_layer(from_fn(compress)).route_layer(from_fn_with_state(gate, admit));
        if let Some(audited) = audited {
            handler = handler.route_layer(from_fn_with_state(audited, audited::refusals));
        }
        // A `{path}` is all the rest, with its slashes.
        router = router.route(&route.path.replace("{path}", "{*path}"), handler);
    }
    router.fallback(unknown).method_not_allowed_fallback(wrong_method).with_state(server)
}

async fn unknown(State(server): State<Arc<Server>>) -> Problem {
    server.metrics.requests.with_label_values(&["unknown", "404"]).inc();
    Problem::new(Code::NotFound).because("this route does not exist")
}

async fn wrong_method(State(server): State<Arc<Server>>) -> Problem {
    server.metrics.requests.with_label_values(&["unknown", "405"]).inc();
    Problem::new(Code::WrongMethod)
}
