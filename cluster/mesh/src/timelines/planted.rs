//! Deliberate bugs, one for each rule, which prove that the checker finds them.

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray)]
pub enum Bug {
    #[cfg(test)]
    CountEpochs,
    TakeAnyEpoch,
    TermBeforeWriter,
    ForgetOtherPaths,
    NameByArrival,
    DeleteBeforeCopying,
    CloudFollowsWriter,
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
