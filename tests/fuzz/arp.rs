//! ARP packets of other machines: none causes a panic, or takes the site's address from a node with a majority.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use millpond_core::time::Mono;
use millpond_mesh::address::{Keeper, PACKET_BYTES, Standing, Station, TICK};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let own = Station { hardware: [2, 0, 0, 0, 0, 1], ip: [10, 0, 0, 1].into() };
    let mut keeper = Keeper::new(own, [10, 0, 0, 100].into());
    let mut now = Mono(0);
    let mut effects = Vec::new();
    for packet in data.chunks(PACKET_BYTES) {
        let was_holding = keeper.is_holding();
        now = now.after(TICK);
        keeper.tick(now, Standing { has_duty: true, has_majority: true }, &mut effects);
        keeper.heard(now, packet, &mut effects);
        assert!(keeper.is_holding() || !was_holding);
    }
});
