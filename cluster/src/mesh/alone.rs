//! A node that has founded its site by itself opens no port, until it expects a peer or another site. So several such
//! nodes run on one machine, and none listens on the network without being asked to.

use super::{Mesh, MeshError, MeshMsg, links::advertised, scrub};
use crate::{identity::files, settings::SiteSettings, transport::Transport};
use millpond_env::Env;

/// Opens the port, and saves its address for invitations.
pub(super) async fn open_port(env: &Env, transport: &Transport, config: &SiteSettings) -> Result<(), MeshError> {
    transport.wake().await?;
    let disk = env.disk.clone();
    let by_number = || advertised(config, transport.local_addr()).to_string();
    let address = config.advertised_name().map_or_else(by_number, str::to_owned);
    let save =
        move || files::save_address(disk.as_ref(), &address).and_then(|()| files::set_alone(disk.as_ref(), false));
    Ok(env.unblock(save).await.unwrap_or(Ok(()))?)
}

impl Mesh {
    pub(super) fn open_port(&self) {
        let (env, actor) = (self.context.env.clone(), self.context.actor.clone());
        let (transport, config) = (self.context.transport.clone(), self.context.config.clone());
        self.context.env.spawn(async move {
            let opened = open_port(&env, &transport, &config).await;
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| mesh.port_opened(opened))));
        });
    }

    /// After a failure, the next look at the files tries again.
    fn port_opened(&mut self, opened: Result<(), MeshError>) {
        let problem =
            opened.err().map(|error| format!("{error} (MP0501); `site.listen` is {}", self.context.config.listen));
        if let Some(problem) = problem.as_ref().filter(|_| self.reports.port.is_none()) {
            tracing::error!("{problem}");
        }
        self.reports.port = problem;
        if self.reports.port.is_none() && self.context.node.progress.is_alone() {
            tracing::info!(address = %self.context.transport.local_addr(), "opened the port for other nodes and sites");
            self.context.node.expect_peers();
            self.credentials.look_soon();
            self.journal_grew();
            scrub::start(&self.context);
        }
    }
}
