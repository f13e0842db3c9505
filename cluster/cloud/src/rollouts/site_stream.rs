//! The stream of a node of a site: sends definitions and receives the results of applying them.

use millpond_cluster::transport::{Replies, ReplyFrames};
use millpond_core::{ids::Origin, time::Span};
use millpond_link::uplink::{cloud_definitions::Outcome, rollout::Effect};
use millpond_mesh::{definitions::order::Order, wire};

use super::Control;

/// A node reports every five seconds.
const SILENCE_MIN: Span = Span::from_secs(20);

/// Whether a node counts as connected.
struct Presence<'a> {
    control: &'a Control,
    site: &'a str,
    node: &'a str,
    is_there: bool,
}

impl Presence<'_> {
    /// The node that writes the definitions may change with it.
    fn set(&mut self, is_there: bool) {
        if std::mem::replace(&mut self.is_there, is_there) == is_there {
            return;
        }
        let site = self.site.to_owned();
        let node = self.node.to_owned();
        self.control.note(move |rollouts, now_ms, out| {
            if is_there {
                rollouts.came(now_ms, &site, &node, out);
            } else {
                rollouts.went(&site, &node);
            }
            out.push(Effect::Keep);
        });
    }
}

impl Control {
    /// Runs until the node disconnects.
    pub async fn tell(&self, site: &str, from: Origin, outcomes: ReplyFrames, orders: Replies) {
        let node = from.to_string();
        let name = site.to_owned();
        let tenant = self.settings.site(site).tenant;
        self.note(move |rollouts, _, _| _ = rollouts.site(&name, &tenant));
        let mut presence = Presence { control: self, site, node: &node, is_there: false };
        presence.set(true);
        tokio::select! {
            biased;
            () = self.hear(outcomes, &mut presence) => {}
            () = self.order_all(site, &node, orders) => {}
        }
        presence.set(false);
    }

    /// The connection of a dead node lasts for minutes, in which no other node would write the definitions. So a node that
    /// stops reporting counts as gone, until it reports again.
    async fn hear(&self, mut outcomes: ReplyFrames, presence: &mut Presence<'_>) {
        let Presence { site, node, .. } = *presence;
        let mut patience = SILENCE_MIN;
        loop {
            let began = self.env.now();
            let mut next = std::pin::pin!(outcomes.next());
            let frame = if let Ok(frame) = self.env.timeout(patience, &mut next).await {
                frame
            } else {
                presence.set(false);
                next.await
            };
            let Ok(Some(frame)) = frame else { return };
            // A site with a limit on its bandwidth reports less often.
            patience = SILENCE_MIN.max(Span(self.env.now().since(began).0.saturating_mul(3)));
            presence.set(true);
            match wire::decode::<Outcome>(&frame) {
                Ok(outcome) => {
                    let site = site.to_owned();
                    let node = node.to_owned();
                    self.note(move |rollouts, now_ms, out| rollouts.said(now_ms, &site, &node, outcome, out));
                }
                Err(error) => {
                    tracing::debug!(site, %error, "malformed report about definitions");
                    self.metrics.refused.with_label_values(&[site]).inc();
                    return;
                }
            }
        }
    }

    async fn order_all(&self, site: &str, node: &str, mut orders: Replies) {
        let kept = self.listen();
        let mut told = None::<Order>;
        // The actor has noted the node's arrival by then.
        let Ok(since) = self.keeper.ask(|keeper| keeper.state.read().changed).await else { return };
        loop {
            if let Some(order) = self.order(site, node, since, told.as_ref()) {
                if orders.send(wire::encode(&order)).await.is_err() {
                    return;
                }
                told = Some(Order { texts: Vec::new(), ..order });
            }
            kept.notified().await;
        }
    }
}
