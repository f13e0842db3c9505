//! Sends the site's [corrections](millpond_proto::uplink::corrections) to a cloud, as long as the connection lasts.

use std::sync::Arc;

use millpond_core::{
    record::{self, Class},
    time::Span,
};
use millpond_proto::{
    joined::Kind,
    sites::{
        Answer, Question,
        policy::{ByDevice, Filter},
    },
    uplink::{budget::Lane, corrections::Sender},
    wire,
};

use super::bandwidth;
use crate::{identity::Trusted, sites::Inner, transport::SiteLink};

const TIMEOUT: Span = Span::from_secs(120);
const RETRY: Span = Span::from_secs(5);
/// The corrections of an import travel together.
const PAUSE: Span = Span::from_millis(200);

enum Failure {
    NoResponse,
    Refused(String),
}

pub(super) async fn deliver(sites: Arc<Inner>, trusted: Arc<Trusted>, link: Arc<SiteLink>) {
    let rows = &sites.own.node.site.rows;
    let mut sender = Sender::default();
    let mut delivered = 0;
    loop {
        let changed = rows.changed();
        let version = rows.corrections().own().version();
        if version == delivered {
            changed.await;
            continue;
        }
        let outcome = send_all(&sites, &trusted, &link, &mut sender).await;
        let pause = if outcome.is_ok() { PAUSE } else { RETRY };
        match outcome {
            Ok(()) => {
                delivered = version;
                rows.set_refusal(&trusted.site, Kind::Correction, None);
            }
            Err(Failure::NoResponse) => {}
            Err(Failure::Refused(why)) => {
                let problem = format!("shows values without their corrections: {why}");
                rows.set_refusal(&trusted.site, Kind::Correction, Some(problem));
            }
        }
        sites.env.sleep(bandwidth::unhurried(&trusted, pause)).await;
    }
}

async fn send_all(sites: &Inner, trusted: &Trusted, link: &SiteLink, sender: &mut Sender) -> Result<(), Failure> {
    let filter = Filter::new(&trusted.terms, &Class::ALL, ByDevice::default());
    let shared = filter.corrections(sites.own.node.site.rows.corrections().own());
    while let Some(request) = sender.next(&shared) {
        let body = record::encode(&request);
        sites.afford(trusted, Lane::State, body.len()).await;
        let question = wire::encode(&Question::Corrections(body.into()));
        let answer = async { wire::decode(&link.ask(question).await.ok()?.next().await.ok()??).ok() };
        match sites.env.timeout(TIMEOUT, answer).await {
            Ok(Some(Answer::Corrections(response))) => {
                sender.responded(&shared, &request, response).map_err(Failure::Refused)?;
            }
            Ok(Some(Answer::Unknown)) => return Err(Failure::Refused("it runs an earlier version".to_owned())),
            _ => return Err(Failure::NoResponse),
        }
    }
    Ok(())
}
