use millpond_api::calls::golden::Golden;

use super::*;

#[test]
fn every_call_has_its_released_bytes() {
    let mut golden = Golden::new(include_str!("../../../../tests/golden/calls/mesh.tsv"));
    golden.check(aggregates::LIST);
    golden.check(aggregates::PART);
    golden.check(authority::REVOKE);
    golden.check(broker::BROKER);
    golden.check(commands::OPEN);
    golden.check(commands::STATUS);
    golden.check(commands::OUTCOMES);
    golden.check(devices::DEVICES);
    golden.check(edit_copies::HAS_EDITS);

    golden.check(outlook::GLIMPSE);
    golden.check(outlook::FLEETS);
    golden.check(outlook::OPEN_PANES);
    golden.check(panes::PANES);

    golden.check(promises::PROMISE);
    golden.check(query_plan::QUERY);
    golden.check(query_plan::METRICS);
    golden.check(resends::STORED);
    golden.check(reservations::PROPOSE);
    golden.check(rows::ROWS);
    golden.check(rows::COMPARE);
    golden.check(rows::LIST);
    golden.check(rows::CAUGHT_UP);
    golden.check(survey::HOLDINGS);
    golden.check(survey::SEARCH);
    golden.check(timelines::TIMELINES);
    golden.check(sites::AUDIT);
    golden.check(sites::FIRMWARE);
    let mut all = handlers().names();
    all.push(survey::SEARCH.name);
    assert_eq!(golden.problems(&all), [""; 0]);
}

#[test]
fn every_error_survives_the_trip() {
    let text = || "\"press-1\" fails\n".to_owned();
    let errors = [
        ApiError::NotFound(text()),
        ApiError::Invalid(text()),
        ApiError::Unavailable,
        ApiError::Unconfirmed(text()),
        ApiError::Busy(text()),
        ApiError::TooLarge(text()),
        ApiError::Failed(text()),
    ];
    for call in [Call::<(), ()>::json("call"), Call::message_pack("call")] {
        for error in &errors {
            let frame = wire::encode(&reply_of(call.encode_response(&Err(error.clone()))));
            let answer = answer_in(wire::decode(&frame).ok()).expect("an answer");
            assert_eq!(call.decode_response(answer), Err(CallError::Refused(error.clone())));
        }
    }
}

#[test]
fn errors_have_their_released_bytes() {
    let answer = |status, body: &'static str| Answer { status, body: body.into() };
    let json = Call::<(), ()>::json("call");
    assert_eq!(json.encode_response(&Err(ApiError::NotFound("no".into()))), answer(404, "\"no\""));
    assert_eq!(json.encode_response(&Err(ApiError::Unavailable)), answer(503, "\"the node is starting or stopping\""));
    let packed = Call::<(), ()>::message_pack("call");
    assert_eq!(packed.encode_response(&Err(ApiError::Invalid("no".into()))), answer(400, "no"));
    assert_eq!(packed.encode_response(&Err(ApiError::TooLarge("no".into()))), answer(422, "no"));
    assert_eq!(packed.encode_response(&Err(ApiError::Busy("no".into()))), answer(429, "no"));
}
