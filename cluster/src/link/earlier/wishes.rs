//! Exchanges [wishes](millpond_proto::sites::earlier::wishes) with a cloud of version 0.4.

use std::collections::BTreeMap;

use millpond_core::record;
use millpond_proto::{
    sites::{
        Answer, Question,
        earlier::wishes::{Request, Response},
    },
    uplink::wishes::Wishes,
};

use crate::link::{Line, SLOW, rows::Failure};

/// The devices for which the site has other wishes under this name.
pub(crate) async fn differing(line: &Line, name: &str) -> Result<Vec<String>, Failure> {
    let mut theirs = BTreeMap::<String, u64>::new();
    loop {
        let after = theirs.last_key_value().map(|(device, _)| device.clone());
        let Response::Hashes { by_device, has_more } = ask(line, &Request::List { after }).await? else {
            return Err(Failure::NoResponse);
        };
        let before = theirs.len();
        theirs.extend(by_device);
        if !has_more || theirs.len() == before {
            break;
        }
    }
    let mut differing = Vec::new();
    for (device, wishes) in line.sites.own.node.site.rows.wishes().after(name, None) {
        if theirs.remove(device).unwrap_or(0) != wishes.hash(device) {
            differing.push(device.clone());
        }
    }
    differing.extend(theirs.into_keys());
    Ok(differing)
}

pub(crate) async fn fetch(line: &Line, device: &str) -> Result<Wishes, Failure> {
    match ask(line, &Request::Fetch { device: device.to_owned() }).await? {
        Response::Wishes(wishes) => Ok(wishes),
        _ => Err(Failure::NoResponse),
    }
}

pub(crate) async fn store(line: &Line, device: &str, wishes: Wishes) -> Result<(), Failure> {
    ask(line, &Request::Store { device: device.to_owned(), wishes }).await.map(drop)
}

async fn ask(line: &Line, request: &Request) -> Result<Response, Failure> {
    match line.ask(&Question::Wishes(record::encode(request).into()), SLOW).await? {
        Answer::Wishes(Response::Refused(why)) => Err(Failure::Refused(why)),
        Answer::Wishes(response) => Ok(response),
        _ => Err(Failure::NoResponse),
    }
}
