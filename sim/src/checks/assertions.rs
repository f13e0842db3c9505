//! The `[[assert]]`s of a scenario hold at each node that was asked.

use serde_json::Value;

use super::tally::Findings;
use crate::{
    asking::{Response, shortened},
    evidence::Evidence,
    oracle::comparison::differences,
    promise::Promise,
    scenario::AssertSpec,
    verdict::Verdicts,
};

pub fn check(evidence: &Evidence, verdicts: &mut Verdicts) {
    for (number, spec) in evidence.scenario.assertions.iter().enumerate() {
        let nodes = evidence.scenario.asked(&spec.nodes);
        for node in nodes.into_iter().filter(|node| evidence.node(node).is_some()) {
            let key = (number, node.to_owned());
            let unasked = Response::None("the run ended before it".to_owned());
            let response = evidence.witness.asserted.get(&key).unwrap_or(&unasked);
            let without_faults = evidence.without_faults.as_ref().map(|answers| answers.get(&key).unwrap_or(&unasked));
            let mut said = Findings::new(Promise::AssertionsHold, node);
            said.compared(1);
            if let Err(failure) = judge(spec, response, without_faults) {
                said.say(format!("the assertion `{}` fails: {failure}", title(spec)));
            }
            said.finish(verdicts);
        }
    }
}

/// Without `: `, which ends the kind of a violation.
fn title(spec: &AssertSpec) -> String {
    spec.name.clone().unwrap_or_else(|| spec.question().send).replace(": ", " ")
}

/// The error has the question and both answers. `without_faults` is `None` if this run has no faults.
fn judge(spec: &AssertSpec, response: &Response, without_faults: Option<&Response>) -> Result<(), String> {
    let failure = |given: String, expected: String| {
        let part = if spec.pointer().is_empty() { String::new() } else { format!(", at {}", spec.pointer()) };
        format!("\nasked     {}{part}\nanswered  {given}\nexpected  {expected}", spec.question().send)
    };
    let pick = |response: &Response| match response {
        Response::Given(whole) => whole.pointer(spec.pointer()).cloned(),
        _ => None,
    };
    let Some(given) = pick(response) else {
        return Err(failure(response.to_string(), "an answer with that part".to_owned()));
    };
    let warnings = match response {
        Response::Given(whole) if !whole["warnings"].is_null() => format!(", with {}", shortened(&whole["warnings"])),
        _ => String::new(),
    };
    let differs = |given: &Value, expected: String| Err(failure(shortened(given) + &warnings, expected));
    if let Some(expected) = spec.expected().filter(|expected| !equals(&given, expected)) {
        return differs(&given, shortened(&expected));
    }
    if let Some([least, most]) = spec.between
        && !given.as_f64().is_some_and(|number| (least..=most).contains(&number))
    {
        return differs(&given, format!("a number from {least} to {most}"));
    }
    if let Some(count) = spec.count.filter(|count| given.as_array().map(Vec::len) != Some(*count)) {
        let given = given.as_array().map_or(shortened(&given), |items| format!("a list of {}", items.len()));
        return Err(failure(given + &warnings, format!("a list of {count}")));
    }
    let Some(without_faults) = without_faults.filter(|_| spec.same_as.is_some()) else { return Ok(()) };
    let Some(right) = pick(without_faults) else {
        return differs(&given, format!("{without_faults}, as without faults"));
    };
    let Some((field, (given, right))) = differences(&given, &right, &[]).pop_first() else { return Ok(()) };
    let field = if field.is_empty() { field } else { format!(" in {field}") };
    differs(&given, format!("{}{field}, as without faults", shortened(&right)))
}

/// Tables may have further keys, and numbers may differ in their last digits.
fn equals(given: &Value, expected: &Value) -> bool {
    match (given, expected) {
        (Value::Object(given), Value::Object(expected)) => {
            expected.iter().all(|(key, expected)| given.get(key).is_some_and(|given| equals(given, expected)))
        }
        (Value::Array(given), Value::Array(expected)) => {
            given.len() == expected.len() && given.iter().zip(expected).all(|(given, expected)| equals(given, expected))
        }
        _ => differences(given, expected, &[]).is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn judged(keys: &str, without_faults: Option<Value>) -> Result<(), String> {
        let spec = millpond_core::toml_text::parse(&format!("get = '/v1/query'\n{keys}")).unwrap();
        let response = Response::Given(json!({ "points": [[1, 2.5], [2, 4.0]], "id": "a" }));
        judge(&spec, &response, without_faults.map(Response::Given).as_ref())
    }

    #[test]
    fn each_expectation_holds_or_shows_both_answers() {
        for keys in [
            "pick = '/points/1/1'\nequals = 4",
            "pick = '/points/0/1'\nbetween = [2, 3]",
            "pick = '/points'\ncount = 2",
        ] {
            assert_eq!(judged(keys, None), Ok(()));
        }
        let failure = judged("pick = '/points/1/1'\nequals = 5", None).unwrap_err();
        assert_eq!(failure, "\nasked     GET /v1/query, at /points/1/1\nanswered  4.0\nexpected  5");
        for keys in [
            "pick = '/points'\ncount = 3",
            "pick = '/id'\nbetween = [0, 9]",
            "equals = { id = 'b' }",
            "pick = '/none'\ncount = 0",
        ] {
            assert!(judged(keys, None).is_err(), "{keys}");
        }
    }

    #[test]
    fn an_answer_is_compared_with_that_of_the_run_without_faults() {
        let same = |points: Value| judged("same_as = 'without_faults'", Some(json!({ "points": points, "id": "b" })));
        assert_eq!(same(json!([[1, 2.5], [2, 4]])), Ok(()));
        assert!(same(json!([[1, 2.5]])).unwrap_err().ends_with("in /points, as without faults"));
    }
}
