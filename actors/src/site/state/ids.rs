//! Forgets the oldest ids of additions.

use std::ops::ControlFlow;

use millpond_core::time::Span;
use millpond_mesh::{joined::Kind, state::Addition};
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};

use crate::{DataPlaneHandle, journal::read::unreadable};

pub(super) const ADDITIONS: Rows<Addition> = Rows::new(RowKind::Addition);
/// The site remembers at least so many ids.
const KEPT: usize = 100_000;
/// So many more make it worth reading all.
const EXCESS_MIN: usize = 10_000;
const LOOK_EVERY: Span = Span::from_secs(2);

pub(super) async fn forget_old(plane: &DataPlaneHandle) {
    loop {
        plane.env.sleep(LOOK_EVERY).await;
        let has_excess = plane.site.rows.table().usage(Kind::Addition).rows > KEPT + EXCESS_MIN;
        if has_excess
            && plane.site.view().is_first()
            && let Err(error) = forget_excess(plane).await
        {
            tracing::debug!(%error, "old ids of additions could not be deleted; retrying");
        }
    }
}

/// A node that is away may have made the same additions. It finds that out when it gets their ids, so these stay until then.
async fn forget_excess(plane: &DataPlaneHandle) -> Result<(), ApiError> {
    let site = &plane.site;
    let has_all_links = site.rows.table().linked_peers() >= site.view().peers;
    if !has_all_links {
        return Ok(());
    }
    let puts = plane.read(|reader| {
        let mut ids = Vec::new();
        let read = ADDITIONS.range(reader, b"", |key, addition| {
            ids.push((addition.at, key.to_vec()));
            ControlFlow::Continue(())
        });
        read.map_err(unreadable)?;
        ids.sort_unstable();
        ids.truncate(ids.len().saturating_sub(KEPT));
        Ok(Vec::from_iter(ids.iter().map(|(_, key)| ADDITIONS.delete(key))))
    });
    let puts = puts.await?;
    let version = site.rows.table().version();
    let sent = site.rows.until_peers_have(version, site.view().peers);
    plane.env.timeout(LOOK_EVERY, sent).await.map_err(|_| ApiError::Unavailable)?;
    for some in puts.chunks(EXCESS_MIN / 10) {
        plane.write_rows(some.to_vec()).await?;
    }
    Ok(())
}
