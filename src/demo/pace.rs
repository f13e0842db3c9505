//! How often the view polls: rarely while all is well, because the nodes share the computer with the visitor's browser.

use millpond_core::time::Span;
use millpond_env::{Env, Mono};

use super::{Shared, status::Status};

/// The pause while the visitor watches a fault.
const SHORT: Span = Span::from_millis(700);
/// After a fault has ended, nodes reconnect and catch up within this time.
const RECOVERY: Span = Span::from_secs(40);

/// Waits for `calm`, or less during a fault and the recovery from it.
pub async fn pause(env: &Env, status: &Shared, calm: Span) {
    let until = env.now().after(calm);
    loop {
        env.clock.timer(until.min(env.now().after(SHORT))).await;
        if env.now() >= until || is_eventful(&mut status.lock(), env.now()) {
            return;
        }
    }
}

fn is_eventful(status: &mut Status, now: Mono) -> bool {
    let has_dead_node = status.nodes.iter().any(|node| node.up_since.is_none());
    if has_dead_node || status.cloud.sites.iter().any(|site| site.is_cut) {
        status.eventful_until = now.after(RECOVERY);
    }
    now < status.eventful_until
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_uplink_is_watched_until_the_site_has_had_time_to_recover() {
        let mut status = Status::new(Mono(0), "data".into(), Vec::new());
        assert!(!is_eventful(&mut status, Mono(1)));
        status.cloud.sites[0].is_cut = true;
        assert!(is_eventful(&mut status, Mono(2)));
        status.cloud.sites[0].is_cut = false;
        assert!(is_eventful(&mut status, Mono(3)));
        assert!(!is_eventful(&mut status, Mono(2).after(RECOVERY)));
    }
}
