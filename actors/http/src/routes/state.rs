//! Routes: the state that applications share. A login's MQTT topics say which paths it may read and change.

use millpond_api::state::{Paths, State, StateChange, StateQuery, States, topic_of};
use millpond_query::ApiError;
use serde::Deserialize;
use serde_json::Value;

use crate::{
    Access::{Anyone, Viewer},
    Call, Code, JsonBody, LIMIT, Param, Problem, Route, endpoint, endpoint_with_body, limit, param,
};

const PATH: &str = "/v1/state/{path}";
const SITE: Param = param("site", "Another site that shares its state, or * for all sites joined. Default: this site.");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Listing {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<usize>,
}

/// A user of a tenant has no topics, and reads all that the sites of that tenant share.
fn may_read(call: &Call, path: &str) -> bool {
    let who = &call.who;
    who.anonymous || who.login.tenant.is_some() || who.login.may_subscribe("", &topic_of(path))
}

fn not_allowed(call: &Call, what: &str, key: &str) -> Problem {
    let topic = topic_of(call.path("path"));
    let problem = Problem::new(Code::NotAllowed).because(format!("`{}` may not {what} this path", call.who.login.name));
    problem.with("hint", format!("add \"{topic}\", or a pattern for it, to `{key}` of the user or of its role"))
}

async fn read(call: &Call, paths: Paths) -> Result<States, Problem> {
    if call.scope.site.is_some() && !call.who.may(Viewer) {
        return Err(Problem::new(Code::NotAllowed).because("a device cannot name a `site`"));
    }
    Ok(call.node().state.states(StateQuery { scope: call.scope.clone(), paths, meter: call.meter()? }).await?)
}

async fn list(call: Call) -> Result<States, Problem> {
    let Listing { prefix, after, limit: lines } = call.params()?;
    let limit = limit(lines).max(1);
    let mut all = States { next: after, ..States::default() };
    // The end of a page must not tell a path that the login may not read.
    loop {
        let page = read(&call, Paths::Page { prefix: prefix.clone(), after: all.next.take(), limit }).await?;
        all.states.extend(page.states.into_iter().filter(|state| may_read(&call, &state.path)));
        all.warnings.add(page.warnings);
        all.next = page.next;
        if all.states.len() >= limit {
            all.states.truncate(limit);
            all.next = all.states.last().map(|state| state.path.clone());
            return Ok(all);
        }
        if all.next.is_none() {
            return Ok(all);
        }
    }
}

async fn one(call: Call) -> Result<State, Problem> {
    let path = call.path("path");
    if !may_read(&call, path) {
        return Err(not_allowed(&call, "read", "subscribe"));
    }
    let States { mut states, warnings, .. } = read(&call, Paths::One(path.to_owned())).await?;
    let Some(state) = states.pop() else {
        let unshared = if call.scope.site.is_some() { ", or its site does not share it" } else { "" };
        let doubts = String::from_iter(warnings.iter().map(|warning| format!("; {}", warning.message)));
        return Err(ApiError::NotFound(format!("`{path}` has no state{unshared}{doubts}")).into());
    };
    call.set_version(&state.version);
    Ok(State { warnings, ..state })
}

async fn change(call: Call, mut change: StateChange) -> Result<State, Problem> {
    let path = call.path("path");
    if !call.who.anonymous && !call.who.login.may_publish("", &topic_of(path)) {
        return Err(not_allowed(&call, "change", "publish"));
    }
    change.if_match = call.if_match.clone().or(change.if_match);
    let changed = call.node().state.change(&call.who.login.name, path, change).await?;
    call.set_version(&changed.version);
    Ok(if may_read(&call, path) { changed } else { State { version: changed.version, ..State::absent(path) } })
}

pub(super) fn routes() -> Vec<Route> {
    let reading = [
        endpoint("get", "/v1/state", Anyone, "Lists the state that applications share, by path.", list).params(
            const {
                &[
                    param("prefix", "Only paths that begin with this text, such as line-1/."),
                    param("after", "The `next` of the page before."),
                    LIMIT,
                    SITE,
                ]
            },
        ),
        endpoint("get", PATH, Anyone, "Returns the value, counter, set or map at a path, which can have slashes.", one)
            .params(const { &[SITE] }),
    ];
    let changing = [
        endpoint_with_body(
            "put",
            PATH,
            Anyone,
            "Sets the value at a path to any JSON. Like each change of a path, it honors `If-Match`.",
            |call, JsonBody(value): JsonBody<Value>| {
                change(call, StateChange { value: Some(value), ..Default::default() })
            },
        ),
        endpoint_with_body(
            "post",
            PATH,
            Anyone,
            "Adds to a counter, or changes the members of a set or the fields of a map.",
            |call, JsonBody(asked)| change(call, asked),
        ),
        endpoint("delete", PATH, Anyone, "Deletes a path. Concurrent changes at other nodes stay.", |call| {
            change(call, StateChange { delete: true, ..Default::default() })
        }),
    ];
    let reading = reading.map(|route| route.of_other_sites().of_tenants());
    reading.into_iter().chain(changing.map(Route::unaudited)).map(Route::of_places).collect()
}
