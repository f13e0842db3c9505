//! Routes: the audit trail.

use millpond_api::audit::{AuditOutcome, AuditPage, AuditQuery};
use millpond_core::schema::Pattern;
use serde::Deserialize;

use crate::{Access::Admin, At, Call, Code, END, LIMIT, Problem, Route, START, TENANT, endpoint, limit, param};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    start: Option<At>,
    end: Option<At>,
    login: Option<String>,
    address: Option<String>,
    operation: Option<String>,
    object: Option<String>,
    outcome: Option<String>,
    before: Option<String>,
    limit: Option<usize>,
}

async fn list(call: Call) -> Result<AuditPage, Problem> {
    let asked: Asked = call.params()?;
    let outcome = match asked.outcome.as_deref() {
        None => None,
        Some("done") => Some(AuditOutcome::Done),
        Some("refused") => Some(AuditOutcome::Refused),
        Some("failed") => Some(AuditOutcome::Failed),
        Some("unknown") => Some(AuditOutcome::Unknown),
        Some(_) => {
            return Err(Problem::new(Code::BadParameter).because("`outcome` must be done, refused, failed or unknown"));
        }
    };
    let pattern = |text: Option<String>| text.as_deref().map(Pattern::new);
    let asked = AuditQuery {
        start: asked.start.map(|At(start)| start),
        end: asked.end.map(|At(end)| end),
        login: pattern(asked.login),
        address: pattern(asked.address),
        operation: asked.operation.map(|part| part.to_lowercase()),
        object: pattern(asked.object),
        change_set: None,
        outcome,
        site: call.scope.site.clone(),
        tenant: call.scope.tenant.clone(),
        before: asked.before,
        limit: limit(asked.limit),
    };
    Ok(call.node().audit.records(asked).await?)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint("get", "/v1/audit", Admin, "Lists changes, refused changes and failed logins, newest first.", list)
            .params(
                const {
                    &[
                        START,
                        END,
                        param("login", "Only this login; * stands for any characters."),
                        param("address", "Only this IP address, in the same form."),
                        param("operation", "Only operations that contain this text, such as commands or DELETE."),
                        param("object", "Only this object, such as rules/hot or devices/press-*."),
                        param("outcome", "done, refused, failed or unknown."),
                        param("site", "On a cloud node: only records of this site."),
                        TENANT,
                        param("before", "Only records older than the one with this id: `next` of the page before."),
                        LIMIT,
                    ]
                },
            )
            .of_tenants(),
    ]
}
