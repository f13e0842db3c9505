//! The limits of the product that a checker may accept in place of a promise.
//!
//! Something is a limit if the node that acts can reach nothing that knows better, and could only avoid it by stopping
//! work. A limit may repeat or delay. It never loses or miscounts in silence.
//!
//! An excuse covers one item, such as a reading or a pane. It names the fault that touched the item, and a sentence of
//! the manual. The report counts each use.

use serde::{Deserialize, Serialize};

#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Excuse {
    NotCopiedYet,
    EditNotShared,
    TooManyDisksLost,
    ReplicaAtCapacity,
    LastCopyDamaged,
    LostBeforeComparison,
    ResentWhileApart,
    ForwardedByTwo,
    PolledByTwo,
    RaisedOnBothSides,
    NotifiedAgain,
    SplitEpisode,
    HeldWhileAway,
    JudgedWithoutPart,
    SilentBehindPartition,
    CommandAgain,
    Delayed,
    SessionOutOfReach,
    SessionOnBothSides,
    LastMoments,
    PublisherMoved,
    RestoredAlone,
    RestoredUnawares,
    CloneUnseen,
    CloneStopped,
    RecordOnLostDisk,
    AheadOnAbsentNode,
    ForgottenByWrongClock,
    ErasedAfterUpgrade,
}

/// Where the manual states a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// Below `docs/`.
    pub page: &'static str,
    pub words: &'static str,
}

/// One use of an excuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excused {
    pub excuse: Excuse,
    /// The kind of the fault, or `start` for the first start of a node.
    pub fault: &'static str,
}

impl Excuse {
    pub const ALL: &[Excuse] = <Excuse as strum::VariantArray>::VARIANTS;

    pub fn name(self) -> &'static str {
        self.into()
    }

    pub fn by(self, fault: &'static str) -> Excused {
        Excused { excuse: self, fault }
    }

    pub fn limit(self) -> Limit {
        let site = |words| Limit { page: "reference/site.md", words };
        let failover = |words| Limit { page: "guides/failover.md", words };
        let restores = |words| Limit { page: "operations/restores.md", words };
        let mqtt = |words| Limit { page: "reference/mqtt.md", words };
        let forget = |words| Limit { page: "guides/forget.md", words };
        match self {
            Excuse::AheadOnAbsentNode => forget("an event with a later time stays if only an absent node has it"),
            Excuse::ForgottenByWrongClock => {
                forget("If nothing contradicts a clock that is ahead, new readings are erased")
            }
            Excuse::ErasedAfterUpgrade => {
                forget("erases readings in the future only when its own upgrade to 0.6 is confirmed")
            }
            Excuse::RestoredUnawares => restores("cannot know what it lacks until it has reached its cloud"),
            Excuse::CloneUnseen => restores("no one notices a copy of the only box"),
            Excuse::CloneStopped => restores("What it has not delivered when it stops waits on its disk"),
            Excuse::RecordOnLostDisk => {
                Limit { page: "errors/MP0408.md", words: "Without a copy, only the alert outlasts the disk" }
            }
            Excuse::NotCopiedYet => site("events that a node has acknowledged without a peer"),
            Excuse::EditNotShared => {
                site("acknowledgements of alerts and mutes stay with it if it took them while it was alone")
            }
            Excuse::TooManyDisksLost => site("more than `replicas` disks are lost before the copies are made again"),
            Excuse::ReplicaAtCapacity => site("history that exceeded the capacity of its replica"),
            Excuse::LastCopyDamaged => {
                Limit { page: "operations/archive.md", words: "when no site has the events any more" }
            }
            Excuse::LostBeforeComparison => site("a node is lost before it has compared a resent event"),
            Excuse::ResentWhileApart => failover("If it cannot reach that node, it stores them again"),
            Excuse::ForwardedByTwo => site("both forward them before they have compared them"),
            Excuse::PolledByTwo => site("a query can return the readings of both pollers"),
            Excuse::RaisedOnBothSides => site("Each raises its own alerts about the site"),
            Excuse::NotifiedAgain => site("a peer may send it again, with the same id"),
            Excuse::SplitEpisode => site("one episode may raise two alerts"),
            Excuse::HeldWhileAway => {
                site("its last value holds, so an alert can fire that its next reading would have prevented")
            }
            Excuse::JudgedWithoutPart => {
                site("an alert that a rule has raised or ended without that part stays as it is")
            }
            Excuse::SilentBehindPartition => site("the majority may report them as silent"),
            Excuse::CommandAgain => site("the command can arrive again, with the same id"),
            Excuse::Delayed => site("work that needs it waits"),
            Excuse::SessionOutOfReach => {
                mqtt("A client whose session is only on nodes that are out of reach gets a new one")
            }
            Excuse::SessionOnBothSides => mqtt("a client that leaves an unreachable node can see QoS 2 repeated"),
            Excuse::RestoredAlone => mqtt(
                "A node without peers that is restored repeats the messages of QoS 2 that it has finished since its backup",
            ),
            Excuse::LastMoments => mqtt("the last moments before the loss of a node can be missing, or come twice"),
            Excuse::PublisherMoved => {
                mqtt("a client that leaves an unreachable node can see QoS 2 repeated and the order changed")
            }
        }
    }

    /// The table of excuses in `docs/reference/sim.md`.
    pub fn table() -> String {
        let mut table = String::from("| excuse | limit | page |\n|---|---|---|\n");
        for excuse in Excuse::ALL {
            let Limit { page, words } = excuse.limit();
            table.push_str(&format!("| `{}` | {words} | [{page}](../{page}) |\n", excuse.name()));
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_excuse_quotes_the_manual() {
        for excuse in Excuse::ALL {
            let Limit { page, words } = excuse.limit();
            let text = match page {
                "reference/site.md" => include_str!("../../docs/reference/site.md"),
                "guides/failover.md" => include_str!("../../docs/guides/failover.md"),
                "operations/archive.md" => include_str!("../../docs/operations/archive.md"),
                "reference/mqtt.md" => include_str!("../../docs/reference/mqtt.md"),
                "operations/restores.md" => include_str!("../../docs/operations/restores.md"),
                "guides/forget.md" => include_str!("../../docs/guides/forget.md"),
                "errors/MP0408.md" => include_str!("../../docs/errors/MP0408.md"),
                other => panic!("{other} is not included here"),
            };
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(text.contains(words), "{page} does not say: {words}");
        }
    }
}
