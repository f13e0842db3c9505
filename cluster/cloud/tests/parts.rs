//! Parts of the cloud by themselves. The simulation tests it as a whole.

use millpond_cloud::{
    head_file,
    presence::{Presence, Reports},
    rollouts_file,
};
use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};

#[test]
fn a_site_is_silent_later_when_its_node_of_the_cloud_has_failed() {
    let at = |s| Mono(0).after(Span::from_secs(s));
    let peer = Origin([1; 16]);
    let [mut here, mut there] = [(); 2].map(|()| Presence::new(Reports::new(), at(0)));
    there.hear("mill", Origin([2; 16]), true, at(10));
    here.merge(peer, there.share(at(11)), at(11));
    assert_eq!([50, 60, 130].map(|s| here.is_silent("mill", at(s))), [Some(false), None, Some(true)]);
    here.peers.push(peer);
    assert_eq!(here.is_silent("mill", at(60)), Some(true));
}

#[tokio::test]
async fn the_files_of_rollouts_keep_their_bytes() {
    let env = millpond_env::testing::blank_env();
    millpond_env::testing::assert_keeps_bytes(
        &rollouts_file(&env),
        include_bytes!("../../../tests/golden/state/rollouts.json"),
    );
    millpond_env::testing::assert_keeps_bytes(
        &head_file(&env, "1"),
        include_bytes!("../../../tests/golden/state/head.json"),
    );
}
