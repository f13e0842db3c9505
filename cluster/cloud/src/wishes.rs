//! The cloud's side of the [wishes](millpond_proto::uplink::wishes) for the devices of its sites. They are shared rows of the
//! cloud's own site, so all its nodes have them.

use std::collections::BTreeMap;

use millpond_api::{
    devices::LOGIN,
    instructions::{Action, Instruction, InstructionApi},
};
use millpond_core::{record, time::Span};
use millpond_env::{Encoding, StateFile};
use millpond_proto::{
    devices::check_name,
    joined::Join,
    sites::Answer,
    uplink::wishes::{DEVICE_BYTES_MAX, Rank, Request, Response, Row, Wishes},
};
use millpond_query::{ApiError, Json};

use crate::Cloud;

/// The memory of the wishes for one site, and for all.
const OF_SITE_BYTES_MAX: usize = 64 << 20;
const OF_ALL_BYTES_MAX: usize = 2 << 30;
const LISTED_AT_ONCE: usize = 1000;
/// It exists when this node has looked for what an earlier version has set.
const ADOPTED: &str = "control/wishes-adopted";
const RETRY: Span = Span::from_secs(10);

impl Cloud {
    pub(crate) fn wishes(&self, site: &str, device: &str) -> Wishes {
        self.inner.plane.site.rows.wishes().wishes(site, device)
    }

    /// The row that keeps what an instruction asks for, if that is state. The instruction gets its stamp.
    pub(crate) fn wish_of(&self, site: &str, instruction: &mut Instruction) -> Result<Option<Row>, ApiError> {
        if let Action::Register { fields, .. } = &mut instruction.action {
            fields.remove(LOGIN);
        }
        let (Action::Desire { device, patch: fields } | Action::Register { device, fields }) = &instruction.action
        else {
            return Ok(None);
        };
        let rank = self.next_rank(site, device);
        let make =
            if matches!(instruction.action, Action::Desire { .. }) { Wishes::of_patch } else { Wishes::of_entry };
        let row = self.checked(site, device, make(fields, rank, &instruction.author.login))?;
        instruction.stamp = (rank.revision == 0).then_some(rank.stamp);
        Ok(Some(row))
    }

    /// A site of an earlier version does not note what it has applied. After its upgrade, a new stamp would undo what its
    /// people have set since. So its wishes only get a new revision.
    pub(crate) fn next_rank(&self, site: &str, device: &str) -> Rank {
        let latest = self.wishes(site, device).latest();
        let now_ms = self.inner.env.wall().as_millis().max(1);
        if !self.inner.presence.lock().reports.get(site).is_some_and(|(_, report)| report.keeps_wishes()) {
            return Rank { revision: now_ms.max(latest.revision.saturating_add(1)), ..latest };
        }
        let mut last = self.inner.last_stamp.lock();
        *last = now_ms.max(last.saturating_add(1));
        Rank { stamp: latest.stamp.saturating_add(1).max(*last), revision: 0 }
    }

    /// Returns when the rows are on disk, and at the peers that respond at once.
    pub(crate) async fn keep(&self, rows: &[Row]) -> Result<(), ApiError> {
        self.inner.plane.store_wishes(rows).await?;
        self.inner.plane.site.rows.spread(0, RETRY).await;
        Ok(())
    }

    pub(crate) async fn compare_wishes(&self, site: &str, request: &[u8]) -> Answer {
        let Ok(request) = record::decode(request) else { return Answer::Unknown };
        self.respond(site, request).await.map_or(Answer::Busy { retry_ms: 1000 }, Answer::Wishes)
    }

    async fn respond(&self, site: &str, request: Request) -> Result<Response, ApiError> {
        match request {
            Request::List { after } => {
                let book = self.inner.plane.site.rows.wishes();
                let page = book.after(site, after.as_deref()).take(LISTED_AT_ONCE);
                let by_device = BTreeMap::from_iter(page.map(|(device, of)| (device.clone(), of.hash(device))));
                Ok(Response::Hashes { has_more: by_device.len() == LISTED_AT_ONCE, by_device })
            }
            Request::Fetch { device } => {
                // In this order, because a wish is stored after its instruction. It must not overtake earlier commands.
                let wishes = self.wishes(site, &device);
                let waiting = self.waiting(site).await?;
                let is_on_its_way = waiting.iter().any(|(_, action)| is_wish(action));
                if is_on_its_way { Err(ApiError::Unavailable) } else { Ok(Response::Wishes(wishes)) }
            }
            Request::Store { device, wishes } => match self.checked(site, &device, wishes) {
                Ok(row) => self.inner.plane.store_wishes(&[row]).await.map(|()| Response::Stored),
                Err(error) => Ok(Response::Refused(error.to_string())),
            },
        }
    }

    /// What adds nothing is always accepted.
    fn checked(&self, site: &str, device: &str, wishes: Wishes) -> Result<Row, ApiError> {
        check_name(device).map_err(|invalid| ApiError::Invalid(invalid.to_string()))?;
        let book = self.inner.plane.site.rows.wishes();
        let before = book.wishes(site, device);
        let after = before.join(&wishes);
        let too_large = |whom: &str, bytes: usize| {
            ApiError::TooLarge(format!(
                "the cloud keeps at most {} MiB of desired states and registry entries for {whom}; set values to null, or \
                 delete devices",
                bytes >> 20
            ))
        };
        let grows = after.bytes() > before.bytes();
        if !wishes.is_sound() || grows && !after.is_sound() {
            return Err(too_large("a device", DEVICE_BYTES_MAX));
        } else if grows && book.bytes_of(site) >= OF_SITE_BYTES_MAX {
            return Err(too_large("a site", OF_SITE_BYTES_MAX));
        } else if grows && book.bytes() >= OF_ALL_BYTES_MAX {
            return Err(too_large("all sites", OF_ALL_BYTES_MAX));
        }
        Ok(Row::Wishes { site: site.to_owned(), device: device.to_owned(), wishes })
    }

    /// Versions up to 0.3 have kept these values by the name of the device alone. They become wishes where only one site has
    /// that name.
    pub(crate) async fn adopt_earlier_wishes(self) {
        let mark = StateFile::<bool>::new(&self.inner.env, ADOPTED, Encoding::Json);
        while !matches!(mark.load().await, Ok(Some(true))) {
            if self.adopt().await.is_err() || mark.save(true).await.is_err() {
                self.inner.env.sleep(RETRY).await;
            }
        }
    }

    async fn adopt(&self) -> Result<(), ApiError> {
        let own = self.inner.mesh.devices_without_home().await?;
        if own.is_empty() {
            return Ok(());
        }
        let sites_of = self.inner.facts.0.lock().devices(|_| true);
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
        for some in rows.chunks(LISTED_AT_ONCE) {
            self.inner.plane.store_wishes(some).await?;
        }
        Ok(())
    }
}

pub(crate) fn is_wish(action: &Action) -> bool {
    matches!(action, Action::Desire { .. } | Action::Register { .. })
}
