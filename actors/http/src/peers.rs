//! The calls by which each node of the site can show what only another one has.

use std::sync::Arc;

use millpond_api::{
    broker::{Client, Disconnected},
    calls::{Call, Handlers},
    dead_letters::{DeadLetter, Replayed},
    journal::{Budget, BudgetChange},
    peers::Answers,
    sinks::{RefusedItem, Sink, SinkAction, SinkOutcome},
    sources::{Source, Unreachable},
};
use millpond_core::time::Span;
use millpond_gateway::{refused::RefusedClient, untaken::UntakenTopic, untimed::UntimedTopic};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};

use crate::{
    Server,
    routes::{clients, consoles, dead_letters, losses, overview, sinks},
    tap,
};

const VIEW: &str = "question/view";
/// What is asked again and again does not wait long for a node.
const POLL_TIMEOUT: Span = Span::from_secs(1);

pub(crate) const DEAD_LETTERS: Call<dead_letters::Selection, Vec<DeadLetter>> =
    Call::json(VIEW).variant("dead_letters");
/// When the dead letter with this identifier was received.
pub(crate) const RECEIVED_AT: Call<u64, Option<i64>> = Call::json(VIEW).variant("received_at");
pub(crate) const REPLAY: Call<dead_letters::Resubmission, Replayed> =
    Call::json(VIEW).variant("replay").within(Span::from_secs(60));
pub(crate) const TOPICS: Call<TopicsPage, Vec<UntakenTopic>> = Call::json(VIEW).variant("topics");
pub(crate) const UNTIMED: Call<(), Vec<UntimedTopic>> = Call::json(VIEW).variant("untimed");
pub(crate) const REFUSED_CLIENTS: Call<(), Vec<RefusedClient>> =
    Call::json(VIEW).variant("refused_clients").within(POLL_TIMEOUT);
pub(crate) const CLIENTS: Call<ClientsPage, Vec<Client>> = Call::json(VIEW).variant("clients");
pub(crate) const DISCONNECT: Call<clients::Disconnect, Disconnected> = Call::json(VIEW).variant("disconnect");
pub(crate) const LOSSES: Call<(), Vec<losses::DataLoss>> = Call::json(VIEW).variant("losses").within(POLL_TIMEOUT);
pub(crate) const ACKNOWLEDGE_LOSSES: Call<losses::SeenLosses, Vec<losses::DataLoss>> =
    Call::json(VIEW).variant("acknowledge_losses");
pub(crate) const BUDGET: Call<BudgetChange, Budget> = Call::json(VIEW).variant("budget");
/// The number of dead letters, and the hashes of the unread topics.
pub(crate) const COUNTS: Call<(), (u64, Vec<u64>)> = Call::json(VIEW).variant("counts").within(POLL_TIMEOUT);
pub(crate) const CONSOLE: Call<(), consoles::Console> = Call::json(VIEW).variant("console").within(POLL_TIMEOUT);
pub(crate) const SOURCES: Call<(), Vec<Source>> = Call::json(VIEW).variant("sources");
pub(crate) const UNREACHABLE: Call<(), Vec<Unreachable>> = Call::json(VIEW).variant("unreachable");
pub(crate) const SINKS: Call<(), Vec<Sink>> = Call::json(VIEW).variant("sinks");
pub(crate) const REFUSED: Call<RefusedPage, Option<Vec<RefusedItem>>> = Call::json(VIEW).variant("refused");
/// Its timeout is longer than the test of a silent destination.
pub(crate) const SINK_ACTION: Call<ActionOn, Option<SinkOutcome>> =
    Call::json(VIEW).variant("sink_action").within(Span::from_secs(20));
/// The lines for a reader since its last call.
pub(crate) const TAP: Call<TapReader, String> = Call::json(VIEW).variant("tap").within(POLL_TIMEOUT);

#[derive(Serialize, Deserialize)]
pub(crate) struct TopicsPage {
    pub limit: usize,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ClientsPage {
    pub after: String,
    pub limit: usize,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct RefusedPage {
    pub limit: usize,
    pub sink: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ActionOn {
    pub action: SinkAction,
    pub sink: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TapReader {
    pub reader: u64,
    pub watch: tap::Watch,
}

impl Server {
    /// The answers of the other nodes.
    pub(crate) async fn ask_peers<Request, Response>(
        &self,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Answers<Response>, ApiError> {
        self.node.peers.ask(call, request).await
    }
}

pub(crate) fn handlers() -> Handlers<Arc<Server>> {
    Handlers::<Arc<Server>>::default()
        .on(DEAD_LETTERS, async |server, _, selection| {
            let meter = server.broker.budgets.queries.meter(&"view".into())?;
            dead_letters::here(&server, selection, meter).await
        })
        .on(RECEIVED_AT, async |server, _, id| dead_letters::received_at(&server, id).await)
        .on(REPLAY, async |server, _, wanted| dead_letters::replay_here(&server, &wanted).await)
        .on(TOPICS, async |server, _, page| Ok(server.broker.untaken.list(page.limit)))
        .on(UNTIMED, async |server, _, ()| Ok(server.broker.untimed_topics(server.env.wall())))
        .on(REFUSED_CLIENTS, async |server, _, ()| Ok(clients::refused_here(&server)))
        .on(CLIENTS, async |server, _, page| Ok(clients::here(&server, &page.after, page.limit)))
        .on(DISCONNECT, async |server, _, wanted| Ok(clients::disconnect_here(&server, &wanted)))
        .on(LOSSES, async |server, _, ()| Ok(losses::here(&server)))
        .on(ACKNOWLEDGE_LOSSES, async |server, _, seen| losses::acknowledge_here(&server, &seen).await)
        .on(BUDGET, async |server, _, change| server.node.journal.budget(change).await)
        .on(COUNTS, async |server, _, ()| overview::counts(&server).await)
        .on(CONSOLE, async |server, _, ()| Ok(consoles::here(&server)))
        .on(SOURCES, async |server, _, ()| Ok(server.node.sources.sources()))
        .on(UNREACHABLE, async |server, _, ()| Ok(server.node.sources.unreachable()))
        .on(SINKS, async |server, _, ()| Ok(server.node.sinks.sinks()))
        .on(REFUSED, async |server, _, page| Ok(server.node.sinks.refused(&page.sink, page.limit)))
        .on(SINK_ACTION, async |server, _, on| Ok(sinks::act_here(&server, &on.sink, on.action).await))
        .on(TAP, async |server, _, tapped| tap::for_peer(&server, tapped.reader, tapped.watch))
}

#[cfg(test)]
mod tests {
    use millpond_api::calls::golden::Golden;

    use super::*;

    #[test]
    fn every_call_has_its_released_bytes() {
        let mut golden = Golden::new(include_str!("../../../tests/golden/calls/views.tsv"));
        golden.check(DEAD_LETTERS);
        golden.check(RECEIVED_AT);
        golden.check(REPLAY);
        golden.check(TOPICS);
        golden.check(UNTIMED);
        golden.check(LOSSES);
        golden.check(ACKNOWLEDGE_LOSSES);
        golden.check(REFUSED_CLIENTS);
        golden.check(CLIENTS);
        golden.check(DISCONNECT);
        golden.check(BUDGET);
        golden.check(COUNTS);
        golden.check(CONSOLE);
        golden.check(SOURCES);
        golden.check(UNREACHABLE);
        golden.check(SINKS);
        golden.check(REFUSED);
        golden.check(SINK_ACTION);
        golden.check(TAP);
        assert_eq!(golden.problems(&handlers().names()), [""; 0]);
    }
}
