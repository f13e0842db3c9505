//! The HTTP listener: telemetry, queries, alerts, dead letters, metrics, and a live view.
//!
//! hyper speaks the protocol on streams from [`Env`], and axum's router finds the handler. One table ([`routes`]) lists
//! each route with its access level and parameters. The router, the login check and the OpenAPI document are made from
//! it.

mod audited;
pub(crate) mod body;
mod compressed;
mod connections;
mod console;
mod endpoint;
mod influx;
mod login;
mod metrics;
mod oidc;
mod openapi;
mod origin;
mod params;
mod peers;
mod pieces;
mod places;
pub mod problem;
mod prometheus;
mod query;
mod reference;
mod repeats;
mod routes;
mod scope;
mod screens;
mod session;
mod settings;
mod status;
mod stream;
mod tap;
mod telemetry;
#[cfg(test)]
mod tests;
mod websocket;

use std::{net::SocketAddr, pin::pin, sync::Arc};

pub(crate) use audited::only;
use axum::{Router, body::Body, response::IntoResponse};
pub use console::Page;
pub(crate) use endpoint::{Call, DefinitionBody, JsonBody, OptionalBody, endpoint, endpoint_with_body};
use hyper::{
    Request,
    body::Incoming,
    header::{DATE, HeaderValue},
    service::{Service, service_fn},
};
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
pub(crate) use login::Access;
pub use metrics::HttpMetrics;
use millpond_api::{Services, ingest::QUIET_BYTES};
use millpond_core::{admission::Sender, time::Span};
use millpond_env::{Env, Placement, yield_now};
use millpond_gateway::{
    auth::Auth,
    broker::Broker,
    listeners::{Addresses, Arrival, Listeners, SiteCertificate, Sockets},
};
use millpond_payload::tap::Tap;
use millpond_query::budget::{Exceeded, Meter};
pub use openapi::document as openapi_document;
pub(crate) use params::{At, Limited, limit};
pub(crate) use problem::{Code, Problem};
pub use query::csv::put_text as put_csv_text;
pub use reference::{least_role, route_tables};
pub use routes::plant::table::{ReportLayout, report_as_csv};
pub(crate) use routes::{Answer, END, LIMIT, Param, Route, SITE, START, TENANT, param};
pub use settings::HttpSettings;
pub(crate) use telemetry::may_replay;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::connections::{Connections, Place};

/// How long requests may still run after the listener closes.
const GRACE: Span = Span::from_secs(10);
/// Maximum bytes of a request's head.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// How long a connection for health checks may be idle.
const SPARE_IDLE_MAX: Span = Span::from_secs(5);
/// What a client can ask for when all connections are used.
const ALWAYS_ANSWERED: [&str; 3] = ["/healthz", "/readyz", "/console/ready"];

/// State that the handlers share.
pub(crate) struct Server {
    pub env: Env,
    pub node: Arc<Services>,
    pub auth: Arc<Auth>,
    tap: Arc<Tap>,
    broker: Arc<Broker>,
    /// Where WebSockets with MQTT go.
    sockets: Option<Sockets>,
    settings: HttpSettings,
    /// The address of each listener, and whether it has TLS.
    ports: Vec<(SocketAddr, bool)>,
    site_certificate: Option<Arc<dyn SiteCertificate>>,
    console: console::Console,
    metrics: HttpMetrics,
    turns: audited::Turns,
    peer_taps: tap::PeerTaps,
    /// Permits for long polls and for downloads of firmware, so that a fleet leaves connections for others.
    pub polls: Arc<Semaphore>,
    pub downloads: Arc<Semaphore>,
    stop: CancellationToken,
}

impl Server {
    /// Begins a query.
    fn meter(&self, who: &login::Who) -> Result<Meter, Exceeded> {
        self.broker.budgets.queries.meter(who.login.id())
    }
}

/// Serves until `stop` is cancelled. Then idle connections close immediately, running requests get [`GRACE`] to finish,
/// and the function returns when the last connection is closed.
pub async fn serve(
    env: Env,
    listeners: Listeners,
    node: Arc<Services>,
    auth: Arc<Auth>,
    tap: Arc<Tap>,
    broker: Arc<Broker>,
    sockets: Option<Sockets>,
    settings: HttpSettings,
    metrics: HttpMetrics,
    stop: CancellationToken,
) {
    let connections = Arc::new(Connections::new(settings.connections_max));
    let console = console::Console::new(settings.pages);
    let [polls, downloads] = [(); 2].map(|()| Arc::new(Semaphore::new(settings.connections_max.div_ceil(3) as _)));
    let turns = audited::Turns::default();
    let server = Arc::new(Server {
        turns,
        peer_taps: tap::PeerTaps::default(),
        polls,
        downloads,
        env,
        node,
        auth,
        tap,
        broker,
        sockets,
        settings,
        ports: listeners.ports(),
        site_certificate: listeners.site_certificate.clone(),
        console,
        metrics,
        stop,
    });
    server.node.peers.serve(peers::handlers().with(server.clone()));
    // Cancelled when the grace period is over: the remaining connections are closed.
    let cut = CancellationToken::new();
    accept(&server, listeners, &connections, &cut).await;
    if server.env.timeout(GRACE, connections.closed()).await.is_err() {
        tracing::info!("closing HTTP connections that did not finish in time");
        cut.cancel();
        connections.closed().await;
    }
}

async fn accept(
    server: &Arc<Server>,
    mut listeners: Listeners,
    connections: &Arc<Connections>,
    cut: &CancellationToken,
) {
    let router = routes::router(server.clone());
    let addresses = Addresses::new(server.settings.connections_per_address_max);
    let mut stopped = pin!(server.stop.cancelled());
    loop {
        let next = async {
            loop {
                let arrival = listeners.accept().await?;
                if let Some(counted) = addresses.enter(arrival.caller.peer.ip()) {
                    break std::io::Result::Ok((arrival, counted, connections.place(&server.env).await));
                }
                tracing::debug!(peer = %arrival.caller.peer, "closing an HTTP connection: its address has too many");
            }
        };
        let accepted = tokio::select! {
            biased;
            _ = &mut stopped => return,
            next = next => next,
        };
        match accepted {
            Ok((arrival, counted, place)) => {
                server.metrics.accepted.inc();
                let placement = Placement::default();
                let served = connection(server.clone(), arrival, router.clone(), place, placement.clone(), cut.clone());
                let served = async move {
                    served.await;
                    drop(counted);
                };
                server.env.spawner.spawn_placed(Box::pin(served), placement);
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                server.env.sleep(Span::from_millis(50)).await;
            }
        }
    }
}

async fn connection(
    server: Arc<Server>,
    Arrival { stream, caller }: Arrival,
    router: Router,
    place: Place,
    placement: Placement,
    cut: CancellationToken,
) {
    server.metrics.connections.inc();
    let (activity, is_spare) = (place.activity.clone(), place.is_spare);
    let idle_max = if is_spare { SPARE_IDLE_MAX } else { server.settings.idle_timeout };
    let stall_max = server.settings.transfer_timeout;
    let watched = stream::Watched::new(&server.env, stream, activity.clone(), idle_max, stall_max);
    let router = TowerToHyperService::new(router);
    // A client that sends another request on the same connection has received the previous response. So only events of
    // earlier connections can be resent.
    let sender = Sender::default();
    let env = server.env.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        let is_large =
            hyper::body::Body::size_hint(request.body()).upper().is_none_or(|bytes| bytes > QUIET_BYTES as u64);
        let moves = placement.set_background(is_large);
        let extensions = request.extensions_mut();
        extensions.insert(sender.clone());
        extensions.insert(caller.clone());
        extensions.insert(activity.clone());
        let (busy, date) = (activity.begin(), date(&env));
        let is_answered = !is_spare || ALWAYS_ANSWERED.contains(&request.uri().path());
        let answer = is_answered.then(|| router.call(request.map(Body::new)));
        async move {
            if moves {
                yield_now().await;
            }
            let mut answer = match answer {
                Some(answer) => answer.await?,
                None => Problem::new(Code::TooManyConnections).into_response(),
            };
            answer.headers_mut().extend(date.map(|date| (DATE, date)));
            Ok::<_, std::convert::Infallible>(answer.map(|body| stream::Answer { body, _busy: busy }))
        }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    // hyper's Date header would show the clock of the process.
    http.auto_date_header(false).max_buf_size(HEAD_BYTES_MAX);
    let mut served = pin!(http.serve_connection(TokioIo::new(watched), service).with_upgrades());
    let ended = tokio::select! {
        biased;
        ended = served.as_mut() => Some(ended),
        () = server.stop.cancelled() => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            served.as_mut().graceful_shutdown();
            tokio::select! {
                biased;
                ended = served.as_mut() => ended,
                () = cut.cancelled() => Ok(()),
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "HTTP connection ended early");
    }
    server.metrics.connections.dec();
    drop(place);
}

/// The time of a response, by the node's clock.
fn date(env: &Env) -> Option<HeaderValue> {
    let time = jiff::Timestamp::from_second(env.wall().0.div_euclid(1_000_000_000)).ok()?;
    HeaderValue::try_from(time.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()).ok()
}
