//! Finds two running nodes with one identity.
//!
//! A node draws a *boot* at each start. After a restart, the earlier boot is never heard of again. If it is, two nodes run.
//! The mesh admits the one with the lower boot, so that all peers choose the same. Time is monotonic.

use std::{collections::BTreeMap, net::SocketAddr};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};

/// A clone that has not been heard of for so long is taken to be switched off.
const SILENCE: Span = Span::from_secs(45);
/// A single return can be a delayed packet, or a snapshot with memory.
const RETURNS_MIN: u32 = 2;
const BOOTS_MAX: usize = 8;

/// A node of this site, or of the named one.
pub type Identity = (Option<String>, Origin);

#[derive(Debug, Default)]
pub struct Clones(BTreeMap<Identity, Boots>);

#[derive(Debug, Default)]
struct Boots {
    /// With their addresses. The admitted one is the last.
    all: Vec<(u64, SocketAddr)>,
    returns: u32,
    last_return: Option<(Mono, [SocketAddr; 2])>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cloned {
    pub identity: Identity,
    /// That of the lower boot first.
    pub addresses: [SocketAddr; 2],
}

/// When a peer has last refused this node as a clone.
#[derive(Debug, Default)]
pub struct Refusal(Option<Mono>);

impl Refusal {
    pub fn at(now: Mono) -> Refusal {
        Refusal(Some(now))
    }

    pub fn holds(&self, now: Mono) -> bool {
        self.0.is_some_and(|at| now.since(at) < SILENCE)
    }
}

impl Clones {
    pub fn has_met(&self, identity: &Identity, boot: u64) -> bool {
        self.0.get(identity).is_some_and(|boots| boots.all.iter().any(|(known, _)| *known == boot))
    }

    /// Returns whether the node is admitted. `is_linked`: the one that was admitted last still has its connection.
    pub fn meet(&mut self, now: Mono, identity: Identity, boot: u64, address: SocketAddr, is_linked: bool) -> bool {
        let boots = self.0.entry(identity).or_default();
        let has_run_before = boots.all.iter().any(|(known, _)| *known == boot);
        if let Some(&(other, other_address)) = boots.all.last().filter(|(other, _)| *other != boot && has_run_before) {
            let is_recent = boots.last_return.is_some_and(|(at, _)| now.since(at) < SILENCE);
            boots.returns = if is_recent { boots.returns.saturating_add(1) } else { 1 };
            let addresses = if boot < other { [address, other_address] } else { [other_address, address] };
            boots.last_return = Some((now, addresses));
            if is_linked && other < boot {
                return false;
            }
        }
        boots.all.retain(|(known, _)| *known != boot);
        boots.all.drain(..boots.all.len().saturating_sub(BOOTS_MAX));
        boots.all.push((boot, address));
        true
    }

    pub fn found(&self, now: Mono) -> Vec<Cloned> {
        let cloned = |(identity, boots): (&Identity, &Boots)| {
            let (at, addresses) = boots.last_return.filter(|_| boots.returns >= RETURNS_MIN)?;
            (now.since(at) < SILENCE).then(|| Cloned { identity: identity.clone(), addresses })
        };
        self.0.iter().filter_map(cloned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: Identity = (None, Origin([1; 16]));

    fn address(boot: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, boot], 7800))
    }

    fn meet<const N: usize>(clones: &mut Clones, boots: [u8; N]) -> [bool; N] {
        boots.map(|boot| clones.meet(Mono(0), NODE, boot.into(), address(boot), true))
    }

    #[test]
    fn a_node_that_restarts_is_no_clone() {
        let mut clones = Clones::default();
        assert_eq!(meet(&mut clones, [3, 3, 1, 2, 2]), [true; 5]);
        assert_eq!(clones.found(Mono(0)), []);
    }

    #[test]
    fn a_clone_is_refused_and_named_until_it_is_silent() {
        let mut clones = Clones::default();
        assert_eq!(meet(&mut clones, [1, 2, 1, 2, 2]), [true, true, true, false, false]);
        assert_eq!(clones.found(Mono(0)), [Cloned { identity: NODE, addresses: [address(1), address(2)] }]);
        assert_eq!(clones.found(Mono(0).after(SILENCE)), []);
    }

    #[test]
    fn a_refusal_ends_unless_it_is_repeated() {
        assert!(!Refusal::default().holds(Mono(0)));
        assert!(Refusal::at(Mono(0)).holds(Mono(1)));
        assert!(!Refusal::at(Mono(0)).holds(Mono(0).after(SILENCE)));
    }

    #[test]
    fn a_clone_is_admitted_when_the_other_one_has_gone() {
        let mut clones = Clones::default();
        meet(&mut clones, [2, 1, 2]);
        assert!(clones.meet(Mono(0), NODE, 2, address(2), false));
    }
}
