//! What a node must do for the mesh.

use core::net::SocketAddr;

use bytes::Bytes;
use millpond_core::{
    clock::judge::ClockReading,
    definitions::DefinitionSet,
    epoch::Timeline,
    ids::{Incarnation, Origin, Seq},
    record::{Class, Track},
    time::{Mono, Span},
    window::Pane,
};

use crate::{
    commands,
    dedup::HomesQuery,
    definitions::Heads,
    documents::{Kind, SaveId},
    failover::Recovery,
    identity::Known,
    membership::{Health, Member, TimerToken},
    replication::{FetchId, JournalId, RunKey},
    roster::Listed,
    shared::sealing::Secret,
    twins::Retain,
    wire::{Checkpoint, Message, Run},
};

/// The effects of [`MeshCore`](super::MeshCore), to be carried out in order. Those with a response name the
/// [`Input`](super::Input) for it.
#[derive(Debug)]
pub enum Effect {
    /// Send a message, in order within its class.
    Send {
        to: Origin,
        class: Class,
        message: Message,
    },
    /// Best effort.
    Datagram {
        to: Origin,
        bytes: Vec<u8>,
    },
    Dial(SocketAddr),
    Close {
        peer: Origin,
        why: &'static str,
    },
    /// The peer has no protocol version in common with this node. Close the link.
    Unlike {
        peer: Origin,
        theirs: u16,
        ours: u16,
    },
    /// Send a clock reading to all peers.
    Ping,
    /// Save a member of the site, for the next start.
    SaveMember(Listed),
    /// Resolve the names of the configured seeds. Then pass [`Input::Resolved`](super::Input::Resolved).
    ResolveSeeds,
    /// Send the authority's list of revoked nodes.
    SendRevocations {
        to: Origin,
    },
    /// Check a list of revoked nodes and apply it.
    CheckRevocations {
        from: Origin,
        list: Bytes,
    },

    /// Send what this node knows about the credentials of the site.
    SendKnown {
        to: Origin,
    },
    /// A peer has sent what it knows about them.
    LearnKnown {
        from: Origin,
        known: Known,
        has_authority: bool,
    },
    /// A peer has sent the key of the authority.
    TakeAuthority(Secret),
    /// [`MeshCore::entries`](super::MeshCore::entries) has changed. `unreadable` counts those whose key is missing.
    EntriesChanged {
        unreadable: usize,
    },
    /// The health of a member has changed.
    Member {
        member: Member,
        health: Health,
    },
    /// After this time, pass [`Input::Timer`](super::Input::Timer).
    Timer {
        after: Span,
        token: TimerToken,
    },

    /// Read the own journal and send the range as runs, in ascending order. If that fails, pass
    /// [`Input::PushFailed`](super::Input::PushFailed).
    Push {
        to: Origin,
        track: Track,
        first: Seq,
        last: Seq,
    },
    /// Request records. Pass each run as [`Input::Fetched`](super::Input::Fetched), and then
    /// [`Input::FetchEnded`](super::Input::FetchEnded).
    Fetch {
        id: FetchId,
        from: Origin,
        run: RunKey,
        bytes_max: u64,
    },
    /// Store the run in a replica. Then pass [`Input::Stored`](super::Input::Stored).
    Store(Run),
    StoreCheckpoint(Checkpoint),
    /// Store these with the next records of their journals. Those of a family with branches need a file at once.
    KeepTimelines(Vec<Timeline>),
    /// Pass the clock of a peer to the judge of this one.
    Clock {
        of: Origin,
        asked: Mono,
        reading: ClockReading,
    },
    /// Close the replicas of a family, move their records, and call [`rearranged`](super::MeshCore::rearranged).
    Rearrange {
        trunk: JournalId,
        family: Vec<Timeline>,
    },
    /// Exchange timelines with a peer.
    TellTimelines {
        to: Origin,
    },
    /// Compare the peer's replica of this node's journal with the journal. Then pass
    /// [`Input::Compared`](super::Input::Compared).
    Compare {
        with: Origin,
    },
    /// A peer has a later repair of this store. Restart with an incarnation after `newest`.
    Succeed {
        newest: Incarnation,
    },
    /// The site has all records up to `head`.
    Confirmed {
        head: Seq,
    },
    /// Acknowledgements up to `head` wait no longer.
    Released {
        head: Seq,
    },
    /// A run was dropped, because it was already stored or not requested.
    Ignored,
    /// A peer has sent something that is not valid.
    Malformed,

    /// Query a peer for the homes of its devices. Then call
    /// [`MeshCore::homes_reported`](super::MeshCore::homes_reported).
    QueryHomes(HomesQuery),
    /// A record of this journal excludes events from the windows.
    Excluded(Seq),
    /// The data plane must ask other nodes again when these devices return.
    Release(Vec<String>),
    /// Recover the windows and devices of a failed node from a replica. Then pass
    /// [`Input::Recovered`](super::Input::Recovered).
    Recover(Recovery),
    /// Publish partial panes on behalf of a failed node.
    PublishPanes {
        of: JournalId,
        panes: Vec<Pane>,
    },

    /// Write or delete rows of documents, in one transaction and in order. Then pass
    /// [`Input::DocumentSaved`](super::Input::DocumentSaved).
    SaveDocument {
        id: SaveId,
        rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    },
    /// At this time, pass [`Input::DocumentsDue`](super::Input::DocumentsDue).
    WakeForDocuments {
        at: Mono,
    },
    /// The document library panicked on a message of a peer. Close the link.
    Unreadable {
        from: Origin,
    },
    /// A definition of the site has changed.
    DefinitionChanged {
        kind: Kind,
        name: String,
    },
    /// Apply definitions to the data plane. Then pass [`Input::Defined`](super::Input::Defined).
    Define {
        heads: Heads,
        definitions: DefinitionSet,
    },
    /// The definitions of the site contradict each other (or no longer do, when there are no problems).
    DefinitionsJudged {
        problems: Vec<String>,
    },
    /// The windows are as defined, so checkpoints are valid.
    AllowCheckpoints,
    /// A device could not be entered into the registry.
    NotRegistered {
        device: String,
        why: String,
    },

    /// Write these rows of reported states. They may be lost.
    SaveTwins(Vec<(String, Vec<u8>)>),
    /// Delete the row of a deleted device.
    DeleteTwin(String),
    /// The desired state of a device has changed, or was deleted with the device.
    DesiredChanged(String),
    /// Replace or remove a retained message.
    Retain(Retain),
    /// Get the outcomes that peers have of these commands. Then pass
    /// [`Input::CommandsChecked`](super::Input::CommandsChecked).
    CheckCommands {
        device: String,
        ids: Vec<commands::CommandId>,
    },
    /// See [`commands::Effect`]. The inputs are passed as [`Input::Command`](super::Input::Command).
    Command(commands::Effect),
}
