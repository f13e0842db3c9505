//! Deliberate bugs against [the rules](crate). The checker must find each. Only tests contain them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(strum::VariantArray))]
pub enum Bug {
    /// Rule 1.
    LogOnlyForKnownSubscribers,
    /// Rule 2.
    AckWithoutCopies,
    /// Rule 2.
    ConfirmWithoutCatchingUp,
    /// Rule 3.
    AcceptWithoutPeers,
    /// Rule 3.
    HideEndedSession,
    /// Rule 4.
    CursorForUnknownSubscriptions,
    /// Rule 4.
    SendBeforeIdIsSafe,
    /// Rule 4.
    SameIdsAtAllNodes,
    /// Rule 4.
    UseIdWithoutClearing,
    /// Rule 5.
    NoTwins,
    /// Rule 5.
    RepetitionByIdAlone,
    /// Rule 6.
    NoWillsForDeadNode,
    /// Rule 6.
    WillAfterLaterConnection,
    /// Rule 6.
    RetainedWillByStampAlone,
    /// Rule 7.
    WinnerIsNotRepeated,
    /// Rule 8.
    ExpireWithoutPeers,
    /// Rule 9.
    DealOnlyOnce,
    /// Rule 10.
    ForgetBeforeAllHaveIt,
    /// Rule 10.
    KeepWhatPeersHaveDeleted,
    /// Rule 10.
    RetireBeforeAllAreHeard,
}

#[cfg(test)]
thread_local! {
    pub static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub fn is(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

#[cfg(not(test))]
pub const fn is(_: Bug) -> bool {
    false
}
