//! A whole node: the data plane and the listeners for devices and users.
//!
//! The order is required: the state is recovered before a listener opens, and listeners close before the last commit of
//! the journal.


use std::{io, net::SocketAddr, sync::Arc};

use millpond_core::problem::SpecProblem;
use millpond_env::Env;
use millpond_gateway::{auth::Auth, broker::Broker, http, listeners::{ListenerSettings, Listeners, TlsError}, mqtt};
use millpond_payload::tap::Tap;
use millpond_query::budget::Budgets;
use prometheus::Registry;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};
use millpond_actors::{audit::Trail, data_plane::{DataPlane, StartError}, monitoring::traces::Tracer, settings::{Membership, Settings}};

use crate::{admin, backup::{self, Backups}, broker_store::BrokerStore, config::Config, local_definitions::LocalDefinitions, own};
pub use crate::reload::Reload;

/// A node with open listeners.
pub struct Edge {
    pub running: DataPlane,
    /// The addresses of the listeners: the main one, and the additional ones.
    pub mqtt: SocketAddr,
    pub http: SocketAddr,
    pub more_mqtt: Vec<SocketAddr>,
    pub more_http: Vec<SocketAddr>,
    pub reload: Arc<Reload>,
    pub auth: Arc<Auth>,
    pub audit: Trail,
    listeners: OpenListeners,
}

/// Why a node cannot run. No part of it is running.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot store the administrator's token in the data directory")]
    AdminToken(#[source] io::Error),
    #[error("invalid users in `auth`: {}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Users(Vec<SpecProblem>),
    #[error("cannot start the node")]
    Start(#[from] StartError),
    #[error("cannot register the metrics")]
    Metrics(#[from] prometheus::Error),
    #[error("cannot use the certificate of `{protocol}.listeners[{at}]`")]
    Certificate { protocol: &'static str, at: usize, source: TlsError },
    #[error("cannot listen on {address} for {protocol}")]
    Listen { protocol: &'static str, address: SocketAddr, source: io::Error },
}

impl Edge {
    /// Recovers the node and opens its listeners. `cores` is the number of cores of the machine.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open(env: Env, config: &Config, cores: usize) -> Result<Edge, OpenError> {
        Edge::open_as(env, config, cores, None).await
    }

    /// The same for a node of a site.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open_as(
        env: Env,
        config: &Config,
        cores: usize,
        membership: Option<Membership>,
    ) -> Result<Edge, OpenError> {
        let admin = admin::token(&env, &config.auth).map_err(OpenError::AdminToken)?;
        let users = admin.iter().map(|token| admin::user(token)).collect();
        let auth = Arc::new(Auth::new(&env, &config.auth, users).map_err(OpenError::Users)?);
        let broker = Arc::new(Broker::with(Budgets::new(&config.memory)));
        let (tap, registry) = (Arc::new(Tap::new()), Registry::new());
        broker.register(&registry)?;
        let settings = Settings { membership, ..config.settings(cores) };
        let running = DataPlane::start(env.clone(), settings, broker, tap, registry).await?;
        auth.use_registry_of(&running.node);
        // In a site the mesh does this.
        if membership.is_none() {
            // Incompatible changes of schemas are not in effect.
            let config = Config { schemas: running.settings.now().schemas.clone(), ..config.clone() };
            running.define(LocalDefinitions::load(env.clone(), &config).await).await;
        }
        if let Some(tracer) = Tracer::start(&env, &config.node.name, &config.traces, &running.registry)? {
            running.site.trace_with(tracer);
        }
        let store = Arc::new(BrokerStore::of(&env, &running));
        running.broker.open(env.clone(), store, config.mqtt.stored_max()).await;
        let (name, metrics) = (config.node.name.clone(), backup::Metrics::new(&running.registry)?);
        let backups = Backups::open(env.clone(), name, config.backup.clone(), running.journals.clone(), metrics).await;
        running.back_up(backups.clone());
        let audit = match Trail::open(&env, config, &running) {
            Ok(audit) => audit,
            Err(error) => {
                running.stop().await;
                return Err(StartError::Tree(format!("the audit trail cannot be read: {error}")).into());
            }
        };
        running.audit_with(audit.clone());
        let reload = Arc::new(Reload::new(
            config,
            auth.clone(),
            running.broker.clone(),
            running.local_definitions(),
            audit.clone(),
        ));
        match OpenListeners::open(&env, config, &running, auth.clone()).await {
            Ok((listeners, [(mqtt, more_mqtt), (http, more_http)])) => {
                env.spawn(backups.run(listeners.stop_token.clone()));
                Ok(Edge { running, mqtt, http, more_mqtt, more_http, reload, auth, audit, listeners })
            }
            Err(error) => {
                audit.close().await;
                running.stop().await;
                Err(error)
            }
        }
    }

    /// Closes the listeners, commits pending units and saves the state.
    pub async fn close(self) {
        self.listeners.close().await;
        self.audit.close().await;
        let tracer = self.running.site.tracer().cloned();
        self.running.stop().await;
        if let Some(tracer) = tracer {
            tracer.stop().await;
        }
    }
}

/// The open listeners.
struct OpenListeners {
    stop: DropGuard,
    stop_token: CancellationToken,
    closed: Vec<oneshot::Receiver<()>>,
}

impl OpenListeners {
    async fn open(
        env: &Env,
        config: &Config,
        running: &DataPlane,
        auth: Arc<Auth>,
    ) -> Result<(OpenListeners, [Addresses; 2]), OpenError> {
        let Config { mqtt, http, .. } = config;
        let (mut mqtt, of_mqtt) = listen(env, "mqtt", mqtt.listen, mqtt.anonymous, &mqtt.listeners).await?;
        let (http, of_http) = listen(env, "http", http.listen, http.anonymous, &http.listeners).await?;
        let sockets = mqtt.sockets();
        let stop = CancellationToken::new();
        let mut listeners =
            OpenListeners { stop: stop.clone().drop_guard(), stop_token: stop.clone(), closed: Vec::new() };
        listeners.serve(
            env,
            mqtt::serve(
                env.clone(),
                mqtt,
                running.node.clone(),
                running.broker.clone(),
                auth.clone(),
                config.mqtt.clone(),
                mqtt::MqttMetrics::new(&running.registry)?,
                stop.clone(),
            ),
        );
        listeners.serve(
            env,
            http::serve(
                env.clone(),
                http,
                running.node.clone(),
                auth,
                running.tap.clone(),
                running.broker.clone(),
                Some(sockets),
                config.http.clone(),
                http::HttpMetrics::new(&running.registry)?,
                stop.clone(),
            ),
        );
        if let Some(every) = config.node.report_every {
            let (node, device) = (running.node.clone(), own::device(&config.node.name));
            listeners.serve(env, own::report(env.clone(), node, running.registry.clone(), device, every, stop));
        }
        Ok((listeners, [of_mqtt, of_http]))
    }

    fn serve(&mut self, env: &Env, listener: impl Future<Output = ()> + Send + 'static) {
        let (ended, closed) = oneshot::channel();
        self.closed.push(closed);
        env.spawn(async move {
            listener.await;
            let _ = ended.send(());
        });
    }

    /// Each listener allows a few seconds for unfinished requests.
    async fn close(self) {
        self.stop.disarm().cancel();
        for closed in self.closed {
            let _ = closed.await;
        }
    }
}

/// The address of the main listener, and those of the additional ones.
type Addresses = (SocketAddr, Vec<SocketAddr>);

async fn listen(
    env: &Env,
    protocol: &'static str,
    address: SocketAddr,
    anonymous: bool,
    more: &[ListenerSettings],
) -> Result<(Listeners, Addresses), OpenError> {
    let open =
        async |address| env.net.listen(address).await.map_err(|source| OpenError::Listen { protocol, address, source });
    let first = open(address).await?;
    let mut addresses = (first.local_addr(), Vec::new());
    let mut listeners = Listeners::new(first, anonymous);
    for (at, settings) in more.iter().enumerate() {
        let listener = open(settings.listen).await?;
        addresses.1.push(listener.local_addr());
        let added = listeners.add(env, listener, settings).await;
        added.map_err(|source| OpenError::Certificate { protocol, at, source })?;
    }
    Ok((listeners, addresses))
}
