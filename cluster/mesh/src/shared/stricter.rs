//! What applies when an entry was changed at two nodes that did not know of each other's edit.
//!
//! | kind | result |
//! |---|---|
//! | user, role | a removal; the lower role; of one role, the topics and routes that both versions permit |
//! | trust | a removal; the classes and devices that both share, with the masks and addresses of both |
//! | revoked nodes of another site | the longer list |
//! | trusted server | a removal |
//! | quarantine, block, withdrawal | it holds |
//! | all others | the later edit |

use millpond_core::budget::BudgetSpec;
use serde_json::{Value as Json, json};

use super::{BLOCKED, QUARANTINE, REVOKED_BY, ROLES, TRUST, TRUSTED_SERVERS, USERS, withdrawn::WITHDRAWN};
use crate::identity::Trusted;

/// From the lowest. An own role ranks by what it can be at most.
const RANKS: [&str; 3] = ["device", "viewer", "operator"];

/// `None` stands for a removal.
pub fn of(kind: &str, name: &str, later: Option<String>, earlier: Option<String>) -> Option<String> {
    if later == earlier {
        return later;
    }
    match kind {
        USERS | ROLES => {
            let (later, earlier) = (later?, earlier?);
            let merged =
                serde_json::from_str(&later).and_then(|later| Ok(permissions(later, serde_json::from_str(&earlier)?)));
            Some(merged.map_or(later, |merged| merged.to_string()))
        }
        TRUST => {
            let (later, earlier) = (later?, earlier?);
            let merged = Trusted::from_json(name, &later)
                .and_then(|later| Ok(trust(later, Trusted::from_json(name, &earlier)?)));
            Some(merged.map_or(later, |merged| merged.to_json()))
        }
        REVOKED_BY => std::cmp::max_by_key(earlier, later, |list| list.as_ref().map(String::len)),
        TRUSTED_SERVERS => earlier.and(later),
        QUARANTINE | BLOCKED | WITHDRAWN => later.or(earlier),
        _ => later,
    }
}

/// The password or token is that of the later version.
fn permissions(mut later: Json, earlier: Json) -> Json {
    let key = if later.get("like").is_some() { "like" } else { "role" };
    let [role, other] = [&later, &earlier].map(|entry| entry[key].as_str().unwrap_or(RANKS[0]).to_owned());
    let rank = |role: &str| {
        RANKS.iter().position(|known| *known == role).unwrap_or(RANKS.len() + usize::from(role == "admin"))
    };
    let Some(fields) = later.as_object_mut() else { return later };
    let takes_earlier = rank(&other) < rank(&role);
    for list in ["publish", "subscribe", "routes"] {
        let patterns =
            |value: Option<&Json>| value.and_then(|value| serde_json::from_value::<Vec<String>>(value.clone()).ok());
        let (own, theirs) = (patterns(fields.get(list)), patterns(earlier.get(list)));
        let both = match (own, theirs) {
            (_, theirs) if takes_earlier => theirs,
            (own, _) if role != other => own,
            (None, None) => None,
            (own, theirs) => {
                let [own, theirs] = [own, theirs].map(|given| given.unwrap_or_else(|| default_of(&role, list)));
                Some(common(&own, &theirs, '#'))
            }
        };
        fields.remove(list);
        fields.extend(both.map(|both| (list.to_owned(), json!(both))));
    }
    if takes_earlier {
        fields.insert(key.to_owned(), other.into());
    }
    if let Some(theirs) = earlier["places"].as_array()
        && let Json::Array(own) = fields.entry("places").or_insert_with(|| json!(theirs))
    {
        own.retain(|place| theirs.contains(place));
    }
    // The tenant `*` lifts a limit, so it stays only if both edits have it.
    if fields.get("tenant").is_some_and(|tenant| *tenant == "*") && earlier["tenant"] != "*" {
        fields.remove("tenant");
    }
    for key in ["tenant", "screen"] {
        if let Some(limit) = earlier.get(key).filter(|limit| **limit != "*") {
            fields.entry(key).or_insert_with(|| limit.clone());
        }
    }
    later
}

/// What a role permits without a list. For an own role that is not known here, so nothing is assumed.
fn default_of(role: &str, list: &str) -> Vec<String> {
    let pattern = match (role, list) {
        (_, "routes") | ("admin", _) | ("viewer" | "operator", "subscribe") => "#",
        ("device", _) => "devices/{user}/#",
        _ => return Vec::new(),
    };
    vec![pattern.to_owned()]
}

/// The patterns of each list that the other one includes. `rest` at the end of a pattern stands for anything.
fn common(a: &[String], b: &[String], rest: char) -> Vec<String> {
    let includes = |all: &[String], pattern: &String| {
        all.iter()
            .any(|wide| wide == pattern || wide.strip_suffix(rest).is_some_and(|start| pattern.starts_with(start)))
    };
    let mut both = Vec::new();
    unite(&mut both, a.iter().chain(b).filter(|pattern| includes(a, pattern) && includes(b, pattern)).cloned());
    both
}

fn unite<T: PartialEq>(all: &mut Vec<T>, more: impl IntoIterator<Item = T>) {
    for item in more {
        if !all.contains(&item) {
            all.push(item);
        }
    }
}

/// Nothing leaves the site that one of the two would hold back.
pub fn trust(mut later: Trusted, earlier: Trusted) -> Trusted {
    if later.permit != earlier.permit {
        later.permit = Some(later.permits().into_iter().filter(|word| earlier.may(word)).collect());
    }
    if later.terms.paths != earlier.terms.paths {
        later.terms.paths = Some(common(&later.terms.shared_paths(), &earlier.terms.shared_paths(), '*'));
    }
    later.terms.classes.retain(|class| earlier.terms.classes.contains(class));
    later.terms.devices = common(&later.terms.devices, &earlier.terms.devices, '*');
    let (masks, more) = (&mut later.terms.masks, earlier.terms.masks);
    unite(&mut masks.masks, more.masks);
    // A missing secret is the lowest.
    masks.secret = masks.secret.max(more.secret);
    if later.addresses.is_empty() {
        later.take = earlier.take;
    }
    unite(&mut later.addresses, earlier.addresses);
    unite(&mut later.uplink, earlier.uplink);
    let limits = |budget: &Option<BudgetSpec>| {
        let limit = |of: fn(&BudgetSpec) -> Option<u64>| budget.as_ref().and_then(of).unwrap_or(u64::MAX);
        (limit(|budget| budget.per_day), limit(|budget| budget.rate), budget.is_none())
    };
    if limits(&earlier.budget) < limits(&later.budget) {
        later.budget = earlier.budget;
    }
    later
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_tenants_lose_against_any_other_edit() {
        let all = json!({ "role": "viewer", "tenant": "*" });
        for other in [json!({ "role": "viewer", "tenant": "acme" }), json!({ "role": "viewer" })] {
            assert_eq!(permissions(all.clone(), other.clone())["tenant"], other["tenant"]);
            assert_eq!(permissions(other.clone(), all.clone())["tenant"], other["tenant"]);
        }
    }
}
