//! The promises, by the names of their checkers.

use serde::{Deserialize, Serialize};

use crate::follow::Subject;

/// [`Promise::meaning`] says when each of them holds.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Promise {
    NothingLost,
    NothingTwice,
    PanesAgree,
    StaysBounded,
    AlertsOnce,
    HealthIsHonest,
    Converges,
    SurvivorsContinue,
    LedgerCloses,
    NobodyImpersonates,
    TwinNeverLost,
    KeepsToTerms,
    CausalOrder,
    EdgeAndCloudAgree,
    LiveFirst,
    BudgetIsTrue,
    OnceInTheLake,
    CanaryFirst,
    MessagesArrive,
    ThinnedNotLost,
    CriticalInTime,
    NoSilentGaps,
    PollsContinue,
    SinksGetAll,
    FirmwareInWaves,
    LikeOneNode,
    InstructionsArrive,
    StatusIsTrue,
    Recovers,
    HistoryHasCopies,
    CorrectionsHold,
    ShiftsAgree,
    WithdrawalWins,
    OpenOrShelved,
    SitesFollow,
    OneAnswer,
    LevelHolds,
    ClocksAreJudged,
    LossesAreTold,
    UpdatesAreSafe,
    AssertionsHold,
}

impl Promise {
    pub const ALL: &[Promise] = <Promise as strum::VariantArray>::VARIANTS;

    pub fn all() -> Vec<Promise> {
        Promise::ALL.to_vec()
    }

    pub fn name(self) -> &'static str {
        self.into()
    }

    /// When the promise holds, in Markdown.
    pub fn meaning(self) -> &'static str {
        match self {
            Promise::NothingLost => {
                "each acknowledged reading is in the journal as it was sent, in a dead letter, or covered by a drop \
                 range; so is every gap in the journal's sequence numbers"
            }
            Promise::NothingTwice => "no reading is stored twice, no pane is published twice",
            Promise::PanesAgree => {
                "panes equal those of a simple model, which computes each window separately from the stored \
                 records; events are late only for a reason; no stored event is from the future"
            }
            Promise::StaysBounded => {
                "disk, classes, bytes in flight and connections stay within the configuration's limits"
            }
            Promise::AlertsOnce => {
                "alerts change from pending to firing to resolved; each webhook receives each alert under one \
                 identity; planned breaks fire once"
            }
            Promise::HealthIsHonest => {
                "a node without faults reports that it is ready, one that refuses events does not, and \
                 acknowledgements arrive within a minute"
            }
            Promise::Converges => {
                "at the end every node of a site is up, has the results of all other nodes, and returns the same \
                 panes and home nodes; events are on as many other nodes as `replicas` requires, and on one more \
                 if their own node or its disk was lost"
            }
            Promise::SurvivorsContinue => {
                "while nodes are down and links are broken, a node that reaches enough peers acknowledges within 3 s, \
                 and one that reaches a majority makes events final within 15 s, or 30 s while a single link is cut; in the end one alert fires for each \
                 destroyed node that was not removed"
            }
            Promise::LedgerCloses => {
                "replicas of a journal have the records that they claim to cover, and claim no sequence number that \
                 was never assigned"
            }
            Promise::NobodyImpersonates => {
                "replicas are of journals of the site's own nodes, and each record in them is the one that its \
                 origin wrote"
            }
            Promise::TwinNeverLost => {
                "each change of a twin (desired or reported), a device or a rule that a node acknowledged is on all \
                 nodes of the site at the end, unless a later change of the same key replaced it; all nodes return \
                 the same values, and only values that were written"
            }
            Promise::CorrectionsHold => {
                "each correction, rename and undoing that a node acknowledged is on all nodes of the site and of its \
                 cloud at the end, and each of them returns the readings and sums that a model makes of its corrections"
            }
            Promise::ShiftsAgree => {
                "each finished shift is stored once at the end, has the figures of its events, and is the same with its \
                 revisions on all nodes of the site and of its cloud"
            }
            Promise::WithdrawalWins => {
                "a token that was replaced, or whose user was removed, is refused for good by each node that has heard of \
                 that, and by all nodes at the end, whatever was edited concurrently"
            }
            Promise::OpenOrShelved => {
                "an alert whose condition holds is open or shelved, or out of service until the next reading; all nodes \
                 have the acknowledgements and shelves of both sides of a partition"
            }
            Promise::SitesFollow => {
                "however long a site was away and whichever disk it has now, its nodes end up with the desired states, \
                 registry entries and rules that all nodes of its cloud show for it; and the cloud still shows each set point \
                 and the last rollout that it accepted, unless they were overruled"
            }
            Promise::KeepsToTerms => {
                "a node that fetches another site's records has every part of them that the sharing policy permits, \
                 once, and nothing else; what was written within the last minute may be missing"
            }
            Promise::CausalOrder => {
                "a cloud node processes the results of each journal in the order of their sequence numbers, skips \
                 none, and repeats them only after a restart; it processes results that one node published on \
                 behalf of another only after the records that they were computed from"
            }
            Promise::EdgeAndCloudAgree => {
                "a site's nodes and the cloud return the same panes for the site's windows; a pane of the cloud's \
                 own windows has the counts and sums of the sites' panes; with cells, a total has what the level \
                 below had 15 s earlier or has a warning, and the cloud above has the alerts of all sites"
            }
            Promise::LiveFirst => {
                "a reading is on the cloud's disk within 15 s after its node acknowledged it, however large the \
                 backlog; not checked within a minute after the node or the cloud was down or disconnected"
            }
            Promise::BudgetIsTrue => {
                "all traffic of an uplink, in both directions, stays within its `budget` over any period and per \
                 day; and while a disconnected node reports that it can work without the cloud, it deletes nothing \
                 that the cloud does not have"
            }
            Promise::OnceInTheLake => {
                "an event that the cloud accepted counts once: in the archive if the ledger of the newest commit \
                 has its record, otherwise in the replica; events that a site excluded count in neither; events \
                 move to the archive within a minute and two rounds of the archive after their deduplication is \
                 final; and the cloud node, queried for all readings of each device before the end, returns the \
                 same number; the tables of results have each pane, alert and report of their ledgers once"
            }
            Promise::InstructionsArrive => {
                "each command that a node of a cloud accepted reaches its device, but not after its answer, and the cloud's \
                 remaining nodes have that answer; each set point is at all nodes of its site, and no earlier one overtakes it"
            }
            Promise::CanaryFirst => {
                "each rollout ends as the scenario requires; rules that were returned, with a reason, were only at \
                 the first site and are at none now; and all nodes have the rules of the last good set"
            }
            Promise::MessagesArrive => {
                "each MQTT message that a node acknowledged reaches every client that had subscribed before it was \
                 sent with a session that outlives its connection, in order, and with QoS 2 once; the client finds its \
                 session at any node of the site; a client with a clean session misses nothing while it is connected; one \
                 member of a shared subscription gets each message; each accepted command reaches its device"
            }
            Promise::ThinnedNotLost => {
                "a node with `retention.summaries` has the extremes of each minute in which it deleted acknowledged \
                 readings, and its totals count no reading twice; not checked on nodes with peers"
            }
            Promise::CriticalInTime => {
                "a node with critical devices acknowledges their readings within 200 ms, and its peers and its cloud have \
                 each of its alerts within 2 s; a thin link excuses no late alert, and other faults excuse a minute"
            }
            Promise::PollsContinue => {
                "an HTTP source stores a reading in each of its periods, except within a minute after a fault of its \
                 site or of a receiver"
            }
            Promise::SinksGetAll => {
                "the receiver of a webhook sink accepts each reading that the sink's node or site acknowledged, always \
                 under the same key, unless it refused the reading and a node has it as a dead letter, or a node counts it as \
                 lost; the sink must select all events, and all nodes of a site must have it"
            }
            Promise::FirmwareInWaves => {
                "all devices of a `[[firmware]]` run the new version in the end; if it is `faulty`, only devices of the \
                 first wave install it, and they return to the old one"
            }
            Promise::UpdatesAreSafe => {
                "a flawed program of an `[update]` reaches one node, or one site if it only rejects events, and is left \
                 within five minutes; a forged or foreign one is never started; a sound one is not blamed; no two nodes \
                 of a site are on trial at once"
            }
            Promise::LikeOneNode => {
                "a site's queries, panes, sinks and messages are those of one node that never failed, as \
                 `no_silent_gaps`, `panes_agree`, `sinks_get_all` and `messages_arrive` define it; \
                 of an HTTP source that several nodes have, no time slot \
                 counts twice (in queries: from 15 s after the nodes have met again), and no reading is more than 10 s \
                 overdue while a node that reaches the device is up; a sink gets a reading under two keys only if a \
                 node counts that in `millpond_site_forwarded_twice_events_total`; all nodes have the same alerts; each \
                 episode beyond a threshold, and each lasting silence, gives one alert, and a webhook gets its beginning \
                 and then its end under one id each; a device that keeps sending raises no silence; each accepted \
                 command reaches its device, but not after its answer was acknowledged, and all nodes know that answer; \
                 a device that moves to a node which reaches fewer than half of the site may get a second alert, or a \
                 command again. With the oracle, every reading route answers at each node, other site and cloud as that \
                 one node does, or warns"
            }
            Promise::StatusIsTrue => {
                "at the end, the retained status of each machine of a `[[presence]]` is the same at all nodes: its own \
                 message if it is connected, and otherwise its will"
            }
            Promise::Recovers => {
                "within `recovers_within` after the faults end, every remaining node is ready, is linked with its peers \
                 and reports no trouble except a node that stays dead; devices have all their acknowledgements; \
                 sinks and uplinks deliver; and an `[update]` has ended or is paused, with a sound program at each node"
            }
            Promise::HistoryHasCopies => {
                "in the end every event that a site keeps is on `replicas` + 1 nodes, or health says that a replica is full, \
                 and only then; after a loss, each response that lacks an acknowledged reading has `warnings`"
            }
            Promise::OneAnswer => {
                "in the end, each node, each site that fetches and the cloud list the readings of a `[[plant]]` as they were \
                 acknowledged; sums, increases, PromQL, windows, reports, exports and newest values agree with that list, \
                 and so do the sums of a `[[reader]]`; or the response warns. A warning does not account for too much"
            }
            Promise::LevelHolds => {
                "an `upgraded` site keeps its format level until an operator confirms the upgrade; then all its nodes \
                 reach the new level, and none falls back while it has its disk"
            }
            Promise::ClocksAreJudged => {
                "no node doubts a right clock for 10 s, unless as many of its witnesses are wrong as right; and none trusts a \
                 wrong clock for that long while it reaches right ones"
            }
            Promise::LossesAreTold => {
                "the events that a node has deleted before their age, and the items that its sinks have lost, are in its \
                 record of losses; `messages_arrive` requires the same of the messages that a small queue has dropped"
            }
            Promise::AssertionsHold => "each `[[assert]]` gets the answer that it expects, at each of its nodes",
            Promise::NoSilentGaps => {
                "each response to a `[[reader]]` has all readings that were acknowledged before its query, or is an \
                 error, or has `warnings`; a minute after the last fault it is neither"
            }
        }
    }

    /// The table of promises in `docs/reference/sim.md`.
    pub fn table() -> String {
        let row = |promise: Promise| format!("| `{}` | {} |\n", promise.name(), promise.meaning().replace('|', "\\|"));
        "| name | holds when |\n|---|---|\n".to_owned() + &Promise::ALL.iter().copied().map(row).collect::<String>()
    }
}

/// A promise that did not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broken {
    /// `None`: the run itself failed, by a panic or because less happened than the scenario expects.
    pub promise: Option<Promise>,
    pub node: String,
    /// The violation, with an example.
    pub detail: String,
    /// What `sim replay --follow` can trace to explain the first example.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Subject>,
}

impl Broken {
    /// A failure of the run itself.
    pub fn of_run(node: &str, detail: String) -> Broken {
        Broken { promise: None, node: node.to_owned(), detail, subject: None }
    }

    /// What went wrong, without numbers and examples. Two violations of one kind are the same fault.
    pub fn kind(&self) -> String {
        let line = self.detail.lines().next().unwrap_or_default();
        let statement = match self.promise {
            Some(_) => line.split(": ").next().unwrap_or_default(),
            None => line,
        };
        let words = statement.split_whitespace().filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
        words.collect::<Vec<_>>().join(" ")
    }

    pub fn is_like(&self, other: &Broken) -> bool {
        self.promise == other.promise && self.kind() == other.kind()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_are_alike_when_only_numbers_and_examples_differ() {
        let broken =
            |detail: &str| Broken { promise: Some(Promise::MessagesArrive), ..Broken::of_run("", detail.into()) };
        let lost = broken("3 acknowledged messages did not arrive: 7, for subscriber 1");
        assert!(lost.is_like(&broken("12 acknowledged messages did not arrive: 20, for a group")));
        assert!(!lost.is_like(&broken("3 logins found no session: subscriber 1")));
        assert!(!lost.is_like(&Broken { promise: Some(Promise::LikeOneNode), ..lost.clone() }));
    }
}
