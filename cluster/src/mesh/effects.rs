//! Carries out the effects of the core.

use millpond_core::clock::judge::Witness;
use millpond_env::Env;
use millpond_mesh::{
    membership::{Health, Member},
    mesh::{Effect, Input},
    replication::RunKey,
};
use millpond_store::{Put, RowKind, Table};

use super::{
    MeshMsg,
    actor::Mesh,
    journal_writer::{Job, Then},
    peer::PeerMsg,
    replication::Push,
    roster,
    twins::Part,
};

impl Mesh {
    pub(super) fn carry_out(&mut self, effects: Vec<Effect>) {
        effects.into_iter().for_each(|effect| self.act(effect));
    }

    fn act(&mut self, effect: Effect) {
        match effect {
            Effect::Send { to, class, message } => self.connections.send(to, class, &message),
            Effect::Datagram { to, bytes } => self.connections.datagram(to, bytes.into()),
            Effect::Dial(addr) => self.context.transport.dial(vec![addr]),
            Effect::Close { peer, why } => self.connections.close(peer, why),
            Effect::Unlike { peer, theirs, ours } => {
                tracing::warn!(peer = %peer.short(), theirs, ours, "no common protocol version");
                self.connections.close(peer, "no common version");
            }
            Effect::Ping => self.ping(),
            Effect::SaveMember(member) => {
                self.journal.insist(Job { puts: roster::puts(&member, self.credentials.identity()), ..Job::default() });
            }
            Effect::ResolveSeeds => self.resolve_seeds(),
            Effect::SendRevocations { to } => self.send_revocations(to),
            Effect::CheckRevocations { from, list } => self.revocations_received(from, &list),

            Effect::SendKnown { to } => self.send_known(to),
            Effect::LearnKnown { from, known, has_authority } => self.known_received(from, known, has_authority),
            Effect::TakeAuthority(key) => self.key_received(key),
            Effect::EntriesChanged { unreadable } => self.entries_changed(unreadable),
            Effect::Member { member, health } => {
                self.context.metrics.peers_down.inc_by(u64::from(health == Health::Down));
                log_member(&self.context.env, &member, health);
            }
            Effect::Timer { after, token } => {
                let timer = self.context.env.sleep(after);
                self.later(timer, Input::Timer(token));
            }

            Effect::Push { to, track, first, last } => {
                self.connections.cast(to, PeerMsg::Push(Push { track, first, last }))
            }
            Effect::Fetch { id, from, run, bytes_max } => {
                self.connections.cast(from, PeerMsg::Fetch { id, wanted: run, bytes_max });
            }
            Effect::Store(run) => {
                self.context.metrics.kept(&run);
                if !self.core.is_recalled(RunKey::of(&run).journal_id) {
                    self.alerts.publish(&self.context, &self.core, &run);
                    self.merge_panes(&run);
                }
                self.replicas.keep(run);
            }
            Effect::StoreCheckpoint(checkpoint) => self.replicas.keep_checkpoint(checkpoint),
            Effect::KeepTimelines(family) => self.replicas.keep_timelines(family),
            Effect::Clock { of, asked, reading } => {
                let env = &self.context.env;
                env.judge.lock().hear(env.now(), Witness::Peer(of), asked, reading);
            }
            Effect::Rearrange { trunk, family } => self.replicas.rearrange(trunk, family),
            Effect::TellTimelines { to } => self.tell_timelines(to),
            Effect::Compare { with } => self.connections.cast(with, PeerMsg::Compare),
            Effect::Succeed { newest } => self.succeed(newest),
            Effect::Confirmed { head } => {
                self.context.node.acks.confirm(head);
                self.context.node.progress.wake_listeners();
            }
            Effect::Released { head } => {
                self.context.node.acks.release(head);
                self.context.node.progress.wake_listeners();
            }
            Effect::Ignored => self.context.metrics.ignored.inc(),
            Effect::Malformed => self.context.metrics.malformed.inc(),

            Effect::QueryHomes(query) => self.query_homes(query),
            Effect::Excluded(record) => self.context.node.progress.has_left_out(record),
            Effect::Release(devices) => {
                self.context.node.handover.release(devices.iter().map(String::as_str));
                let moved =
                    devices.iter().filter(|device| self.core.devices().home(device) != Some(self.context.me.origin));
                moved.for_each(|device| self.context.node.site.set_away(device, true));
            }
            Effect::Recover(recovery) => self.recover_node(recovery),
            Effect::PublishPanes { of, panes } => self.publish_panes(of, &panes),

            Effect::SaveDocument { id, rows } => {
                let put = |(key, value): (Vec<u8>, Option<Vec<u8>>)| Put {
                    table: Table::Documents,
                    key,
                    value: value.map(Into::into),
                };
                let puts = rows.into_iter().map(put).collect();
                self.journal.insist(Job { puts, then: Some(Then::Document(id)), ..Job::default() });
            }
            Effect::WakeForDocuments { at } => {
                let timer = self.context.env.clock.timer(at);
                self.later(timer, Input::DocumentsDue);
            }
            Effect::Unreadable { from } => {
                self.context.metrics.malformed.inc();
                tracing::error!(
                    peer = %from.short(),
                    "the document library panicked on a peer's message; closing the link"
                );
                self.connections.close(from, "its documents cannot be read");
            }
            Effect::DefinitionChanged { kind, name } => {
                let head = self.core.documents().head(kind);
                tracing::info!(kind = kind.name(), name, %head, "a definition of the site has changed");
            }
            Effect::Define { heads, definitions } => self.define(heads, definitions),
            Effect::DefinitionsJudged { problems } => {
                if !problems.is_empty() {
                    tracing::error!(
                        ?problems,
                        "the site's definitions contradict each other, and are not all in effect"
                    );
                }
                self.context.metrics.rejected_definitions.set(problems.len() as i64);
            }
            Effect::AllowCheckpoints => self.context.node.checkpoints.resume(),
            Effect::NotRegistered { device, why } => {
                tracing::warn!(device, refused = why, "a device could not be registered");
            }

            Effect::SaveTwins(rows) => {
                rows.iter().for_each(|(device, _)| self.twin_charges.weigh(&self.core, Part::Reported, device, None));
                let put = |(device, row): (String, Vec<u8>)| RowKind::Reported.put(device.as_bytes(), row.into());
                self.journal.attempt(Job { puts: rows.into_iter().map(put).collect(), ..Job::default() });
            }
            Effect::DesiredChanged(device) => self.twin_charges.weigh(&self.core, Part::Desired, &device, None),
            Effect::DeleteTwin(device) => {
                self.twin_charges.weigh(&self.core, Part::Reported, &device, None);
                self.journal.insist(Job::put(RowKind::Reported.delete(device.as_bytes())));
            }
            Effect::Retain(retain) => self.retain(&retain),
            Effect::CheckCommands { device, ids } => self.check_commands(device, ids),
            Effect::Command(effect) => self.command_effect(effect),
        }
    }

    /// Passes an input to the core when the timer has expired.
    fn later(&self, timer: impl Future<Output = ()> + Send + 'static, input: Input) {
        let actor = self.context.actor.clone();
        self.context.env.spawn(async move {
            timer.await;
            let _ = actor.cast(MeshMsg::Input(input));
        });
    }
}

fn log_member(env: &Env, member: &Member, health: Health) {
    let (peer, name) = (member.origin.short(), &member.name);
    match health {
        Health::Up => {
            tracing::info!(%peer, name, "member is up");
            env.trace.event("member up", &member.origin.0);
        }
        Health::Suspected => tracing::info!(%peer, name, "member is suspected to be down"),
        Health::Down => {
            tracing::warn!(%peer, name, "member is down");
            env.trace.event("member down", &member.origin.0);
        }
    }
}
