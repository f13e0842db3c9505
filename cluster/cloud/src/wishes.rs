//! The cloud's side of the [wishes](millpond_link::uplink::wishes) for the devices of its sites. They are shared rows of the
//! cloud's own site, so all its nodes have them.

use std::sync::Arc;

use millpond_actors::supervision::Subject;
use millpond_api::{
    devices::LOGIN,
    instructions::{Action, Instruction},
};
use millpond_core::time::Span;
use millpond_env::{Encoding, StateFile};
use millpond_link::uplink::wishes::{Rank, Row, Wishes};
use millpond_macros::boxed_async;
use millpond_mesh::{devices::check_name, joined::Join};
use millpond_query::{ApiError, Json};

use crate::{Context, instructions};

const STORED_AT_ONCE: usize = 1000;
/// It exists when this node has looked for what an earlier version has set.
const ADOPTED: &str = "control/wishes-adopted";
const RETRY: Span = Span::from_secs(10);

pub(crate) fn of_device(cloud: &Context, site: &str, device: &str) -> Wishes {
    cloud.plane.site.rows.wishes().wishes(site, device)
}

/// The row that keeps what an instruction asks for, if that is state. The instruction gets its stamp.
pub(crate) async fn wish_of(
    cloud: &Context,
    site: &str,
    instruction: &mut Instruction,
) -> Result<Option<Row>, ApiError> {
    if let Action::Register { fields, .. } = &mut instruction.action {
        fields.remove(LOGIN);
    }
    let (Action::Desire { device, patch: fields } | Action::Register { device, fields }) = &instruction.action else {
        return Ok(None);
    };
    let rank = next_rank(cloud, site, device).await?;
    let make = if matches!(instruction.action, Action::Desire { .. }) { Wishes::of_patch } else { Wishes::of_entry };
    let row = checked(cloud, site, device, make(fields, rank, &instruction.author.login))?;
    instruction.stamp = (rank.revision == 0).then_some(rank.stamp);
    Ok(Some(row))
}

/// A site of an earlier version does not note what it has applied. After its upgrade, a new stamp would undo what its
/// people have set since. So its wishes only get a new revision.
pub(crate) async fn next_rank(cloud: &Context, site: &str, device: &str) -> Result<Rank, ApiError> {
    let latest = of_device(cloud, site, device).latest();
    let now_ms = cloud.env.wall().as_millis().max(1);
    if !cloud.presence.read().reports.get(site).is_some_and(|(_, report)| report.keeps_wishes()) {
        return Ok(Rank { revision: now_ms.max(latest.revision.saturating_add(1)), ..latest });
    }
    let stamp = cloud.desk.ask(move |desk| desk.stamp(now_ms)).await?;
    Ok(Rank { stamp: latest.stamp.saturating_add(1).max(stamp), revision: 0 })
}

/// Returns when the rows are on disk, and at the peers that respond at once.
pub(crate) async fn keep(cloud: &Context, rows: &[Row]) -> Result<(), ApiError> {
    cloud.plane.store_wishes(rows).await?;
    cloud.plane.site.rows.spread(0, RETRY).await;
    Ok(())
}

/// What a site fetches of them. It fails while that could overtake an instruction.
pub(crate) async fn for_site(cloud: &Context, site: &str, device: &str) -> Result<Wishes, ApiError> {
    // In this order, because a wish is stored after its instruction.
    let wishes = of_device(cloud, site, device);
    let waiting = instructions::waiting(cloud, site).await?;
    if waiting.iter().any(|(_, action)| is_wish(action)) { Err(ApiError::Unavailable) } else { Ok(wishes) }
}

fn checked(cloud: &Context, site: &str, device: &str, wishes: Wishes) -> Result<Row, ApiError> {
    check_name(device).map_err(|invalid| ApiError::Invalid(invalid.to_string()))?;
    if let Some(problem) = cloud.plane.site.rows.wishes().problem_of(site, device, &wishes) {
        return Err(ApiError::TooLarge(problem));
    }
    Ok(Row::Wishes { site: site.to_owned(), device: device.to_owned(), wishes })
}

/// Versions up to 0.3 have kept these values by the name of the device alone. They become wishes where only one site has
/// that name.
pub(crate) struct Adoption(pub Arc<Context>);

#[boxed_async]
impl Subject for Adoption {
    async fn tick(&mut self) -> Option<Span> {
        let mark = StateFile::<bool>::new(&self.0.env, ADOPTED, Encoding::Json);
        let is_done = matches!(mark.load().await, Ok(Some(true)))
            || adopt(&self.0).await.is_ok() && mark.save(true).await.is_ok();
        (!is_done).then_some(RETRY)
    }
}

async fn adopt(cloud: &Context) -> Result<(), ApiError> {
    let own = cloud.mesh.devices_without_home().await?;
    if own.is_empty() {
        return Ok(());
    }
    let sites_of = cloud.facts.read().devices(|_| true);
    let mut rows = Vec::new();
    for (device, desired, entry) in own {
        let Some([site]) = sites_of.get(&device).map(Vec::as_slice) else { continue };
        let object = |json: Option<Json>| json.and_then(|json| json.as_object().cloned()).unwrap_or_default();
        let mut wishes = Wishes::of_patch(&object(Some(desired)), Rank::default(), "cloud");
        let mut fields = object(entry);
        fields.remove(LOGIN);
        if !fields.is_empty() {
            wishes = wishes.join(&Wishes::of_entry(&fields, Rank::default(), "cloud"));
        }
        if !wishes.is_empty() {
            rows.push(Row::Wishes { site: site.clone(), device, wishes });
        }
    }
    for some in rows.chunks(STORED_AT_ONCE) {
        cloud.plane.store_wishes(some).await?;
    }
    Ok(())
}

pub(crate) fn is_wish(action: &Action) -> bool {
    matches!(action, Action::Desire { .. } | Action::Register { .. })
}
