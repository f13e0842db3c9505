//! Deliberate bugs, which tests plant to prove that the simulation's checkers find them.
//!
//! Only tests call `plant`. In a release build [`is`] is a constant, and the program contains none of them.

/// Mistakes that a careless change could make.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// Doubts a clock as long as any witness contradicts it.
    DoubtForOneWitness,
    /// Drops the messages of a full session without an entry in the record of losses.
    DropInSilence,
    /// Takes the fall of a counter's glitch for a restart.
    CountGlitches,
    /// Doubts each step of a counter, so that no figure is wrong.
    DoubtEveryStep,
    /// Searches the events of a site in its cloud without their corrections.
    CloudIgnoresCorrections,
    /// Acknowledges events when they are sent to the journal, not when they are on disk.
    AckBeforeCommit,
    /// Writes the cursor of a checkpoint in an earlier transaction than its parts.
    CursorOutsideTransaction,
    /// Starts at the cursor of the checkpoint without restoring the saved state.
    ForgetCheckpoint,
    /// Accepts times in the future without a limit.
    FutureStampMovesWatermark,
    /// Deletes old records without a drop range.
    DropWithoutRecord,
    /// Treats a resent event as a new one.
    ForgetDuplicates,
    /// Ignores quotas, and deletes nothing.
    ForgetQuota,
    /// Gives each attempt to deliver a notification a new idempotency key.
    NewKeyForEachTry,
    /// Always reports the node as ready.
    AlwaysReady,
    /// Sends changes and records to other nodes before they are on its own disk.
    ShipBeforeDurable,
    /// Reuses the actor id of an earlier run in documents.
    ReuseDocumentActor,
    /// Restores a deleted device because a node that was away for a long time still knows it.
    ResurrectDevice,
    /// Accepts every node without checking its identity.
    SkipIdentityCheck,
    /// Does not announce the records that a repair restored.
    ForgetToAnnounce,
    /// Replaces a document by a later epoch, and loses edits that only this node has.
    ForgetUnsentEdits,
    /// Does not save the members of the site.
    ForgetMembers,
    /// Pushes events only to the holders that all nodes choose, also when this node cannot reach them.
    OnlyPlacedHolders,
    /// Confirms new records only when the same peer has all earlier ones.
    HistoryBeforeConfirmation,
    /// Does not copy a journal again whose node is down, or has lost it.
    NoSecondCopy,
    /// Holds events back from sinks for as long as a node is down.
    WaitForAbsentNodes,
    /// Never checks stored data for damage.
    NeverScrub,
    /// Does not report what the result of a query lacks.
    HideGaps,
    /// Queries only the journals that linked nodes write to.
    QueryOnlyLinkedNodes,
    /// Sends another site everything that it requests.
    ForgetTerms,
    /// The cloud acknowledges deliveries before they are on disk.
    ReceiptBeforeCommit,
    /// The cloud treats a revision of a pane as another partial pane.
    CountRevisionTwice,
    /// A cloud above adds up the totals of all nodes of a cell.
    CountEachNodeOfCell,
    /// A cloud deletes results from a replica although the archive lacks them.
    DeleteUnarchivedResults,
    /// The cloud applies results published on behalf of another node before the records that they depend on.
    ApplyBeforeAfter,
    /// The cloud ignores the drop ranges of a site.
    ForgetDropRanges,
    /// A cloud query returns archived records twice: from the archive and from the replicas.
    ServeBorderTwice,
    /// The bandwidth limit counts only delivered records, and not the other traffic.
    ForgetWhatIsCarried,
    /// Computes how long a node can work offline from what its cloud lacked at the last contact.
    TellTimeAsOfLastContact,
    /// Sends definitions for a canary to all sites.
    EverybodyIsCanary,
    /// A cloud hands out the waiting instructions in reverse.
    NewestInstructionFirst,
    /// A cloud forgets its oldest rollouts, also those that are in force.
    RolloutInForceForgotten,
    /// A cloud sends desired states only as instructions.
    WishesNotCompared,
    /// The cloud's replicas may delete archived records before a commit contains them.
    ReleaseBeforeManifest,
    /// Measures the age of records by the wall clock.
    AgeByWallClock,
    /// A node that was restored from an earlier state of its disk reuses sequence numbers.
    NumbersAgainAfterRestore,
    /// Acknowledges MQTT messages before they are on disk for absent subscribers.
    AckBeforeSessions,
    /// Skips records between two summaries.
    SummariesLeaveGaps,
    /// Sends alerts to peers in the queue of the events.
    AlertsBehindEvents,
    /// Commits events of critical devices like all others.
    NothingIsCritical,
    /// Replaces the shards while their events wait for a commit.
    RebuildWithoutWaiting,
    /// Leaves a published pane as it is when events of it are excluded.
    KeepExcludedInPanes,
    /// Keeps a checkpoint with excluded events as the one from which windows are rebuilt.
    RebuildFromStaleCheckpoint,
    /// Compares only events with sequence numbers with those of other nodes.
    CompareOnlyNumbered,
    /// Knows only a node's own older events of a returning device, not those that its last home node reports.
    ForgetReportedEvents,

    /// Makes events final without comparing them with the replicas of absent nodes.
    IgnoreAbsentJournals,
    /// Offers firmware to all devices of a rollout, also to those of later waves.
    IgnoreWaves,
    /// Updates a node without asking whether a peer is being updated.
    IgnoreTurns,
    /// Does not restart a connector that has failed.
    NeverRestartConnector,
    /// Treats a delivery to a sink as done although it has failed.
    SkipFailedDelivery,
    /// Passes the items that a sink refuses without keeping them.
    ForgetRefusedItems,
    /// Does not number polled readings by their time slot, so that those of two holders of a duty both count.
    UnnumberedReadings,
    /// Does not forward the records of a lost node to its sinks.
    ForgetLostSinks,
    /// Starts the rules of a device anew when it moves, and ends its open alerts nowhere.
    LoseAlertInHandover,
    /// Does not take over the outcome of a command from other nodes, so that the device gets it again after a move.
    ForgetCommandOutcomes,
    /// Brings an MQTT session to another node without the messages that wait in it.
    MoveWithoutQueue,
    /// Omits a record of each segment that it merges.
    MergeLosesRecords,
    /// A site's actor in the cloud restarts with the ranges that a replica had when it was first opened.
    CoverageOfFirstOpening,
    /// A site's actor in the cloud publishes results again after it has restarted.
    PublishAgainAfterRestart,
    /// Withholds what it knows of a device until peers confirm the records from before its start.
    AwaitOldConfirmation,
    /// Saves the first cursor of a peer's sink no sooner than later ones.
    SaveFirstCursorLate,
    /// Takes the records that a replica has deleted for copies.
    HideShortage,
    /// Takes what the replicas of a removed node have deleted for deleted by its retention.
    ForgetLosses,
    /// Stores a peer's row that has ended in the site.
    AdmitEndedRows,
    /// Raises an alert again whose record it reads a second time, although it has ended and was forgotten.
    RaiseForgottenAlerts,
    /// Leaves an alert closed that an operator has resolved, although readings meet its condition.
    StayOutOfService,
    /// Stores late events without a mark, so that stored shifts stay as they are.
    OverlookLateEvents,
    /// Computes finished shifts with the newest version of a machine.
    UndatedModel,
    /// Replaces the token of a user without noting that the old one is withdrawn.
    ForgetWithdrawals,
}

#[cfg(debug_assertions)]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in everything that this thread runs from now on; `None` removes it.
#[cfg(debug_assertions)]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Whether this bug is planted in this thread.
#[cfg(debug_assertions)]
pub fn is(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always false in a program for users.
#[cfg(not(debug_assertions))]
pub const fn is(_: Bug) -> bool {
    false
}
