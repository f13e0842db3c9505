//! Puts calls into the messages between sites. Four were released with a request and a response of their own, and keep them.

use bytes::Bytes;
use millpond_api::calls::{self, CallError};
use millpond_core::record;
use millpond_link::sites::{Answer, Question};
use millpond_query::ApiError;

use crate::link::BUSY;

pub(crate) const FIRMWARE: &str = "firmware";
pub(crate) const AUDIT: &str = "audit";
pub(crate) const INSTRUCTIONS: &str = "instructions";
pub(crate) const DIAGNOSTICS: &str = "diagnostics";

pub(crate) fn question(what: &str, body: Bytes) -> Question {
    match what {
        FIRMWARE => Question::Firmware(body),
        AUDIT => Question::Audit(body),
        INSTRUCTIONS => Question::Instructions(body),
        DIAGNOSTICS => Question::Diagnostics(body),
        _ => Question::Call { what: what.to_owned(), body },
    }
}

/// The name and the request of a call. `None` for other questions.
pub(crate) fn call_in(question: &Question) -> Option<(&str, &Bytes)> {
    Some(match question {
        Question::Firmware(body) => (FIRMWARE, body),
        Question::Audit(body) => (AUDIT, body),
        Question::Instructions(body) => (INSTRUCTIONS, body),
        Question::Diagnostics(body) => (DIAGNOSTICS, body),
        Question::Call { what, body } => (what, body),
        _ => return None,
    })
}

pub(crate) fn answer(what: &str, response: calls::Answer) -> Answer {
    let released = match what {
        FIRMWARE => Answer::Firmware,
        AUDIT => Answer::Audit,
        INSTRUCTIONS => Answer::Instructions,
        DIAGNOSTICS => |_| Answer::Taken,
        _ => return Answer::Called { status: response.status, body: response.body },
    };
    if response.is_ok() { released(response.body) } else { BUSY }
}

pub(crate) fn response_in(answer: Answer) -> Result<calls::Answer, CallError> {
    match answer {
        Answer::Called { status, body } => Ok(calls::Answer { status, body }),
        Answer::Firmware(body) | Answer::Audit(body) | Answer::Instructions(body) => Ok(calls::Answer::ok(body)),
        Answer::Taken => Ok(calls::Answer::ok(record::encode(&()).into())),
        Answer::Busy { .. } => Err(CallError::Refused(ApiError::Unavailable)),
        Answer::Unknown => Err(CallError::Unknown),
        _ => Err(CallError::Malformed("it is of another request".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_arrives_as_it_was_sent_in_each_kind_of_message() {
        let body = Bytes::from(record::encode(&()));
        for what in [FIRMWARE, AUDIT, INSTRUCTIONS, DIAGNOSTICS, "rows"] {
            assert_eq!(call_in(&question(what, body.clone())), Some((what, &body)));
            let response = calls::Answer::ok(body.clone());
            assert_eq!(response_in(answer(what, response.clone())), Ok(response));
        }
    }

    #[test]
    fn a_released_call_that_fails_is_repeated() {
        assert_eq!(answer(AUDIT, calls::Answer { status: 400, body: Bytes::new() }), BUSY);
    }
}
