use std::time::Duration;

use rustls::pki_types::UnixTime;

use super::*;
use crate::quic::Peers;

const NOW: Timestamp = Timestamp(1_800_000_000_000_000_000);

/// In this case the authority's clock was ahead when it issued the certificate, or the clock here is behind.
#[test]
fn a_certificate_that_begins_later_is_valid_and_an_expired_one_is_not() {
    let authority = Authority::found("plant", &Key::new([1; 32]), NOW);
    let mut roots = RootCertStore::empty();
    roots.add(authority.certificate().clone()).unwrap();
    let peers = Peers::new(Arc::new(roots), &millpond_client::tls::provider(), true);
    let chain = [authority.issue(&Order {
        origin: Origin([7; 16]),
        node: "x",
        public_key: Key::new([2; 32]).public(),
        now: NOW,
    })];
    let at = |time: Timestamp| {
        let since_1970 = Duration::from_millis(time.as_millis() as u64);
        peers.check(&chain, UnixTime::since_unix_epoch(since_1970))
    };
    for time in [Timestamp(0), NOW.saturating_sub(VALID), NOW] {
        assert_eq!(at(time), Ok(Origin([7; 16])), "{time}");
    }
    let end = NOW.saturating_add(VALID).saturating_add(Span::from_secs(3600));
    assert!(matches!(at(end), Err(rustls::Error::InvalidCertificate(_))), "{:?}", at(end));
}
