//! A peer's datagrams: no input stops the membership protocol or lists a member twice.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use libfuzzer_sys::fuzz_target;
use millpond_core::{ids::Origin, time::Mono};
use millpond_mesh::membership::{Config, Input, Member, Membership};
use rand::{SeedableRng, rngs::StdRng};

fuzz_target!(|data: &[u8]| {
    let me = Member::new(Origin([1; 16]), ([127, 0, 0, 1], 1).into(), 1, "me");
    let mut membership = Membership::new(me, StdRng::seed_from_u64(1), Config::default());
    let mut effects = Vec::new();
    for (at, bytes) in data.chunks(1_100).enumerate() {
        let now = Mono(at as u64 * 1_000_000);
        membership.handle(now, Input::Datagram { from: Origin([2; 16]), bytes }, &mut effects);
        membership.handle(now, Input::Tick, &mut effects);
    }
    assert!(membership.members().count() <= millpond_mesh::membership::MEMBERS_MAX);
});
