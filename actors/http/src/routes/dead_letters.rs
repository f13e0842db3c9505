//! Routes: rejected input.

use millpond_api::dead_letters::{DeadLetterQuery, DeadLetters, reason};
use millpond_core::dead_letter::Reason;
use serde::Deserialize;

use crate::{
    Access::{Admin, Viewer},
    LIMIT, OptionalBody, Route, endpoint, endpoint_with_body, limit, may_replay, param,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    #[serde(default, deserialize_with = "reason")]
    reason: Option<Reason>,
    device: Option<String>,
    after: Option<u64>,
    limit: Option<usize>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/dead-letters",
            Viewer,
            "Lists rejected input with the reasons, oldest first.",
            |call| async move {
                let Asked { reason, device, after, limit: lines } = call.params()?;
                let asked = DeadLetterQuery { reason, device, after, limit: limit(lines), meter: call.meter()? };
                Ok(DeadLetters { dead_letters: call.node().dead_letters.dead_letters(asked).await? })
            },
        )
        .params(
            const {
                &[
                    param("reason", "Only this reason, such as out_of_range."),
                    param("device", "Only this device."),
                    param("after", "Only dead letters with a higher identifier."),
                    LIMIT,
                ]
            },
        ),
        endpoint_with_body(
            "post",
            "/v1/dead-letters/replay",
            Admin,
            "Resubmits dead letters. Those that are accepted are deleted from the list.",
            |call, OptionalBody(replay)| async move {
                let may_send = |letter: &_, device: &_| may_replay(call.auth(), letter, device);
                Ok(call.node().dead_letters.replay_dead_letters(replay, &may_send).await?)
            },
        ),
    ]
}
