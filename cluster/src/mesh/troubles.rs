//! Shows what is wrong in the site in health and metrics, and raises and ends the alerts about it. See
//! [`millpond_mesh::troubles`] for what is decided.

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::{alerts::AlertApi, built_in_alerts, overview::Topic};
use millpond_core::{backoff::Backoff, losses::LossKind, site::SiteView, time::Mono};
use millpond_mesh::{
    links::clones::Cloned,
    mesh::Facts,
    troubles::{Kind, Level, Trouble},
};
use millpond_query::ApiError;

use super::{MeshMsg, actor::Mesh};

/// Alerts by their rule and the name of a node.
type Raised = BTreeSet<(&'static str, String)>;

#[derive(Default)]
pub(super) struct Reports {
    /// Damage in stored data that is not repaired.
    pub damage: Vec<String>,
    /// Why the port for peers could not be opened.
    pub port: Option<String>,
    /// The alerts of troubles that have not ended; `None` before the first look. One that an operator has resolved stays
    /// in here, so that it is not raised again.
    raised: Option<Raised>,
    is_busy: bool,
    /// The site at the last look at the alerts. Those of a node that is down since are for the first live node to end.
    site: Arc<SiteView>,
    rests_until: Mono,
}

impl Mesh {
    pub(super) fn report_troubles(&mut self) {
        let (time, node) = (self.context.time(), &self.context.node);
        let (renewal, damage) = (self.credentials.renewal(time.wall), self.reports.damage.clone());
        let facts = Facts {
            settled: node.progress.settled(),
            renewal,
            damage,
            is_alone: node.progress.is_alone(),
            copied_since: self.history.copied_since(),
            without_aggregates: self.aggregates.without_room().collect(),
            uncopied_aggregates: self.uncopied_aggregates(),
            clones: self.context.transport.clones(),
            dead_paths: self.context.transport.dead_paths(&self.connections.addresses()),
        };
        self.note_clones(&facts.clones);
        let mut condition = self.core.condition(time, &facts);
        // A removed node takes its healthy peers for failed ones.
        if node.health.is_removed() {
            condition.troubles.clear();
        }
        self.context.metrics.show(&condition);
        let shown = || condition.troubles.iter().filter(|trouble| trouble.level >= Level::Health);
        let is_held_up = shown().any(|trouble| trouble.kind.stops_acknowledgements());
        let of_node = [
            self.reports.port.clone(),
            self.context.sites.problem(),
            self.context.sites.too_old(),
            self.context.sites.unheard(),
            self.replicas.problem(),
        ]
        .into_iter()
        .flatten();
        let topic = |trouble: &Trouble| trouble.kind.alert().map_or(Topic::Site, |(rule, _)| Topic::OfMesh(rule));
        let reasons = shown().map(|trouble| topic(trouble).notice(&trouble.text));
        node.health
            .set_site_problems(reasons.chain(of_node.map(|text| Topic::Site.notice(text))).collect(), is_held_up);
        self.update_alerts(time.now, condition.troubles);
    }

    /// Only a cloud gets the readings of a clone that its peers refuse.
    fn note_clones(&self, clones: &[Cloned]) {
        if self.context.sites.has_cloud() {
            return;
        }
        let env = &self.context.env;
        let why = "they are only on its disk, until it joins as a node of its own";
        for Cloned { identity: (site, origin), .. } in clones {
            let name = self.core.name_of(*origin);
            if site.is_none()
                && !env
                    .losses
                    .lock()
                    .open()
                    .any(|entry| entry.cause.what == LossKind::Clones && entry.cause.whose == name)
            {
                env.lose(LossKind::Clones.of(&name, why), 1);
            }
        }
    }

    fn update_alerts(&mut self, now: Mono, troubles: Vec<Trouble>) {
        let (Reports { raised, is_busy, rests_until, site, .. }, view) =
            (&mut self.reports, self.context.node.site.view());
        let is_current = |raised: &Raised| due(&troubles, raised).is_empty() && over(&troubles, raised).is_empty();
        if *is_busy || now < *rests_until || raised.as_ref().is_some_and(is_current) && *site == view {
            return;
        }
        *is_busy = true;
        let (env, actor) = (self.context.env.clone(), self.context.actor.clone());
        let (node, before) = (self.context.node.clone(), raised.clone());
        self.context.env.spawn(async move {
            let after = update(&node, &view, &troubles, before.unwrap_or_default()).await;
            let now = env.now();
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| {
                mesh.reports.is_busy = false;
                match after {
                    Ok(raised) => (mesh.reports.raised, mesh.reports.site) = (Some(raised), view),
                    Err(_) => mesh.reports.rests_until = now.after(Backoff::QUICK.max),
                }
            })));
        });
    }
}

fn alert_of(trouble: &Trouble) -> Option<(&'static str, String)> {
    trouble.kind.alert().map(|(rule, _)| (rule, trouble.name.clone()))
}

/// The alerts to raise, with their messages.
fn due<'a>(troubles: &'a [Trouble], raised: &Raised) -> Vec<((&'static str, String), &'a str)> {
    let alerts = troubles.iter().filter(|trouble| trouble.level == Level::Alert);
    let alerts = alerts.filter_map(|trouble| Some((alert_of(trouble)?, trouble.text.as_str())));
    alerts.filter(|(alert, _)| !raised.contains(alert)).collect()
}

/// The alerts to end.
fn over(troubles: &[Trouble], raised: &Raised) -> Raised {
    raised.difference(&troubles.iter().filter_map(alert_of).collect()).cloned().collect()
}

/// After an error, the same call can be repeated.
async fn update(
    node: &dyn AlertApi,
    site: &SiteView,
    troubles: &[Trouble],
    mut raised: Raised,
) -> Result<Raised, ApiError> {
    for (rule, _) in Kind::ALL.iter().filter_map(|kind| kind.alert()) {
        let mut firing = built_in_alerts::firing(node, rule).await?;
        // Only one node ends those of a node that is down, so that their ends are notified once.
        firing.retain(|alert| site.is_first() || alert.node.as_ref().is_none_or(|raiser| *raiser == site.name));
        raised.extend(firing.into_iter().map(|alert| (rule, alert.key)));
    }
    for ((rule, name), message) in due(troubles, &raised) {
        built_in_alerts::raise(node, rule, &name, message).await?;
        raised.insert((rule, name));
    }
    for (rule, name) in over(troubles, &raised) {
        built_in_alerts::end(node, rule, &|key| key == name).await?;
        raised.remove(&(rule, name));
    }
    Ok(raised)
}
