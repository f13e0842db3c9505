//! Makes and undoes the corrections of this site.

pub mod erasing;
mod forget;
mod preview;
#[cfg(test)]
mod tests;

use std::{ops::Range, sync::Arc};

use millpond_api::{
    corrections::{Correction, CorrectionApi, CorrectionPreview, ForgottenDevice, NewCorrection, Rename, Undo},
    devices::{Device, DeviceApi, RegistryApi},
};
use millpond_core::{
    correction::{self, Action, CORRECTIONS_MAX, Entry, Signature, VALUES_MAX},
    signal::Kind,
    time::Timestamp,
};
use millpond_floor::Floor;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, budget::Meter};

pub use self::erasing::Erasing;
use crate::services::{Combined, is_of_another};

pub struct Corrector {
    pub node: Arc<Combined>,
    pub floor: Arc<Floor>,
    pub erasing: Arc<Erasing>,
}

/// A correction before the site's book has placed it.
struct Draft<'a> {
    id: Option<String>,
    device: &'a str,
    metric: String,
    range: Range<Timestamp>,
    action: Action,
    made: Signature,
}

#[boxed_async]
impl CorrectionApi for Corrector {
    fn corrections(&self, tenant: Option<&str>) -> Vec<Correction> {
        let mut all = self.node.cloud.as_ref().map(|cloud| cloud.corrections(tenant)).unwrap_or_default();
        if !is_of_another(tenant) {
            let books = self.node.plane.site.rows.corrections();
            all.extend(books.own().all().map(|(made, undone)| Correction::of(books.own(), "", made, undone)));
        }
        if self.node.cloud.is_none() && tenant.is_none() {
            for (site, book) in self.node.plane.site.rows.corrections().of_sites() {
                all.extend(book.all().map(|(made, undone)| Correction::of(book, site, made, undone)));
            }
        }
        all.sort_by_key(|of| std::cmp::Reverse(of.made.at));
        all
    }

    fn correction(&self, id: &str) -> Result<Correction, ApiError> {
        let books = self.node.plane.site.rows.corrections();
        let found = books.own().find(id).map(|(made, undone)| Correction::of(books.own(), "", made, undone));
        found.ok_or_else(|| ApiError::NotFound(format!("this site has made no correction `{id}`")))
    }

    async fn correct(&self, device: &str, new: NewCorrection, by: &str) -> Result<Correction, ApiError> {
        if new.reason.trim().is_empty() {
            return Err(ApiError::Invalid("a correction needs a `reason`".into()));
        }
        let made = self.of_values(device, new, by).await?;
        self.store(made).await
    }

    async fn preview(&self, device: &str, new: NewCorrection, meter: Meter) -> Result<CorrectionPreview, ApiError> {
        preview::of(&self.floor, self.of_values(device, new, "").await?, meter).await
    }

    async fn rename(&self, device: &str, Rename { to, reason }: Rename, by: &str) -> Result<Correction, ApiError> {
        // The clock of the device may be ahead.
        let last_ms = self.own_device(device).await?.last_time.flatten();
        let last = last_ms.map_or(Timestamp::MIN, Timestamp::from_millis).max(self.node.plane.env.wall());
        let made = self.place(Draft {
            id: None,
            device,
            metric: String::new(),
            range: Timestamp::MIN..Timestamp::from_millis(last.as_millis() + 1),
            action: Action::Rename { to: to.clone() },
            made: self.sign(by, &reason),
        })?;
        self.make_known(&to).await?;
        self.store(made).await
    }

    async fn undo(&self, id: &str, Undo { reason }: Undo, by: &str) -> Result<Correction, ApiError> {
        let known = self.correction(id)?;
        if known.undone.is_none() {
            if known.to.is_some() {
                self.make_known(&known.device_id).await?;
            }
            self.write(Entry::Undone { id: id.to_owned(), undone: self.sign(by, &reason) }).await?;
        }
        self.confirmed(id).await
    }

    async fn forget(&self, device: &str) -> Result<ForgottenDevice, ApiError> {
        forget::forget(self, device).await
    }
}

impl Corrector {
    async fn of_values(
        &self,
        device: &str,
        new: NewCorrection,
        by: &str,
    ) -> Result<Arc<correction::Correction>, ApiError> {
        let plant = self.node.plane.settings.now().plant.now();
        // A machine that is worked by hand has sent nothing.
        if plant.machine(device).is_none() {
            self.own_device(device).await?;
        }
        let (action, range) = new.action(plant.meaning(device, &new.metric).kind.is_some_and(Kind::is_amount))?;
        let made = self.sign(by, &new.reason);
        self.place(Draft { id: new.id, device, metric: new.metric, range, action, made })
    }

    /// Finds the stored readings that a correction is about.
    fn place(&self, draft: Draft<'_>) -> Result<Arc<correction::Correction>, ApiError> {
        let Draft { id, device, metric, range, action, made } = draft;
        let env = &self.node.plane.env;
        let books = self.node.plane.site.rows.corrections();
        let book = books.own();
        let order = book.next_order(env.wall());
        let id = id.unwrap_or_else(|| {
            let random = env.entropy.seed(&format!("correction/{order}/{}", env.now().0));
            random[..6].iter().map(|byte| format!("{byte:02x}")).collect()
        });
        let targets = book.targets(device, range.clone());
        let Range { start, end } = range;
        let made =
            correction::Correction { id, device: device.to_owned(), metric, start, end, action, targets, order, made };
        if let Some(problem) = made.problem() {
            return Err(ApiError::Invalid(problem));
        }
        let is_covered = |time: &Timestamp| made.targets.iter().any(|target| (target.start..target.end).contains(time));
        if made.targets.is_empty() || !made.values().iter().all(|(time, _)| is_covered(time)) {
            return Err(ApiError::Invalid(format!("{device} was renamed: correct its past under the new name")));
        }
        Ok(Arc::new(made))
    }

    async fn store(&self, made: Arc<correction::Correction>) -> Result<Correction, ApiError> {
        let is_same = |known: &correction::Correction| {
            (&known.device, &known.metric, known.start, known.end, &known.action)
                == (&made.device, &made.metric, made.start, made.end, &made.action)
        };
        let is_stored = || {
            let known = self.node.plane.site.rows.corrections().own().find(&made.id).map(|(known, _)| is_same(known));
            match known {
                Some(false) => Err(ApiError::Invalid(format!("another correction has the id `{}`", made.id))),
                known => Ok(known.is_some()),
            }
        };
        if !is_stored()? {
            self.write(Entry::Made(made.clone())).await?;
        }
        let confirmed = self.confirmed(&made.id).await;
        // A concurrent request may have got the id.
        is_stored()?;
        confirmed
    }

    async fn write(&self, entry: Entry) -> Result<(), ApiError> {
        if let Some(problem) = entry.problem() {
            return Err(ApiError::Invalid(problem));
        }
        if self.node.plane.site.rows.corrections().own().is_too_full_for(&entry) {
            return Err(ApiError::TooLarge(format!(
                "a site keeps {CORRECTIONS_MAX} corrections, with {VALUES_MAX} replaced values in force: `scale` and \
                 `void` need no values"
            )));
        }
        self.node.plane.correct(entry).await
    }

    async fn confirmed(&self, id: &str) -> Result<Correction, ApiError> {
        if !self.node.site.has_copies().await? {
            let why = format!("the correction {id} is stored on this node, but too few peers have confirmed it");
            return Err(ApiError::Unconfirmed(why));
        }
        self.correction(id)
    }

    async fn own_device(&self, device: &str) -> Result<Device, ApiError> {
        let known = self.node.device(device).await?;
        match known.sites.as_ref().map(|sites| serde_json::json!(sites)) {
            None => Ok(known),
            Some(sites) => {
                Err(ApiError::Invalid(format!("correct {device} at its site, one of {sites}; the cloud then follows")))
            }
        }
    }

    /// So that a device is listed under a name under which it has not sent anything.
    async fn make_known(&self, device: &str) -> Result<(), ApiError> {
        match self.node.device(device).await {
            Err(ApiError::NotFound(_)) => self.node.site.register_device(device, Default::default()).await.map(drop),
            found => found.map(drop),
        }
    }

    fn sign(&self, by: &str, reason: &str) -> Signature {
        let reason = Vec::from_iter(reason.split_whitespace()).join(" ");
        Signature { by: by.to_owned(), at: self.node.plane.env.wall().as_millis(), reason }
    }
}
