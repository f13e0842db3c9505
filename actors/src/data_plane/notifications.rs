//! What this node does about notifications.

use std::ops::ControlFlow;

use millpond_api::notifications::{Mute, NewMute, NotificationApi, Receiver, Test};
use millpond_core::{
    problem::did_you_mean,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use millpond_store::{Reader, Table};
use rand::RngExt;

use crate::{
    DataPlaneHandle,
    journal::read::unreadable,
    notifier::{mutes, receiver, status::Status, trial},
};

/// Maximum number of mutes.
const MUTES_MAX: usize = 1000;

#[boxed_async]
impl NotificationApi for DataPlaneHandle {
    async fn receivers(&self) -> Result<Vec<Receiver>, ApiError> {
        let settings = self.settings.now();
        self.read(move |reader| settings.webhooks.iter().map(|receiver| describe(reader, receiver)).collect()).await
    }

    async fn test_receiver(&self, name: &str) -> Result<Vec<Test>, ApiError> {
        let reader = Some(self.reader.clone());
        let sender = receiver::Sender { env: self.env.clone(), settings: self.settings.clone(), reader };
        let tests = trial::test(&sender, name).await;
        if !tests.is_empty() {
            return Ok(tests);
        }
        let settings = self.settings.now();
        let names = settings.webhooks.iter().map(|receiver| receiver.name.as_str());
        let hint = did_you_mean(name, names).map(|hint| format!(": {hint}")).unwrap_or_default();
        Err(ApiError::NotFound(format!("no webhook or mail is named `{name}`{hint}")))
    }

    async fn mutes(&self) -> Result<Vec<Mute>, ApiError> {
        let now = self.env.wall();
        let mutes = self.read(|reader| mutes::MUTES.values(reader).map_err(unreadable)).await?;
        Ok(mutes.iter().filter(|mute| mute.holds(now)).map(Mute::from).collect())
    }

    async fn mute(&self, wanted: NewMute, by: &str) -> Result<Mute, ApiError> {
        let now = self.env.wall();
        let known = self.read(|reader| mutes::MUTES.values(reader).map_err(unreadable)).await?;
        let (ended, known): (Vec<_>, Vec<_>) = known.into_iter().partition(|mute| mute.until <= now);
        if known.iter().filter(|mute| mute.holds(now)).count() >= MUTES_MAX {
            return Err(ApiError::Invalid(format!("there are already {MUTES_MAX} mutes")));
        }
        let NewMute { place, rule, device, lasts, note } = wanted;
        let id = format!("{:08x}", self.env.rng("mute").random::<u32>());
        let mute = mutes::Mute {
            place,
            id,
            rule,
            device,
            since: now,
            until: now.saturating_add(lasts),
            by: by.into(),
            note,
            is_ended: false,
        };
        let puts = ended.iter().map(|mute| mutes::MUTES.delete(mute.id.as_bytes())).chain([mute.put()]).collect();
        self.commit_all(puts).await?;
        let (rule, device) = (mute.rule.as_deref().unwrap_or("*"), mute.device.as_deref().unwrap_or("*"));
        tracing::info!(by, id = mute.id, rule, device, until = %mute.until, "notifications are muted");
        Ok(Mute::from(&mute))
    }

    async fn unmute(&self, id: &str, by: &str) -> Result<Mute, ApiError> {
        let (now, known) =
            (self.env.wall(), self.read(|reader| mutes::MUTES.values(reader).map_err(unreadable)).await?);
        let mute = known.into_iter().find(|mute| mute.id == id && mute.holds(now));
        let mute = mute.ok_or_else(|| ApiError::NotFound(format!("there is no mute `{id}`")))?;
        self.commit_all(vec![mutes::Mute { is_ended: true, ..mute.clone() }.put()]).await?;
        tracing::info!(by, id, "a mute of notifications was ended");
        Ok(Mute::from(&mute))
    }
}

impl DataPlaneHandle {
    pub(crate) async fn commit_all(&self, puts: Vec<millpond_store::Put>) -> Result<(), ApiError> {
        self.write_rows(puts).await?;
        self.site.rows.spread(0, Span::ZERO).await;
        Ok(())
    }
}

fn describe(reader: &Reader, receiver: &receiver::Receiver) -> Result<Receiver, ApiError> {
    let (prefix, mut waiting) = (format!("{}/", receiver.queue), 0);
    let counted = reader.range(Table::Outbox, prefix.as_bytes(), |key, _| {
        let is_own = key.starts_with(prefix.as_bytes());
        waiting += u64::from(is_own);
        if is_own { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    counted.map_err(unreadable)?;
    let Status { delivered, failed, error } = Status::read(reader, &receiver.queue);
    Ok(Receiver {
        delivered_at: delivered.map(Timestamp::as_millis),
        error,
        failed_at: failed.map(Timestamp::as_millis),
        kind: receiver.kind().to_owned(),
        name: receiver.name.clone(),
        to: receiver.to(),
        waiting,
    })
}

impl From<&mutes::Mute> for Mute {
    fn from(mute: &mutes::Mute) -> Mute {
        let mutes::Mute { id, place, rule, device, since, until, by, note, .. } = mute.clone();
        Mute { by, device, id, place, note, rule, since: since.as_millis(), until: until.as_millis() }
    }
}
