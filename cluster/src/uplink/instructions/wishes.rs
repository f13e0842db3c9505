//! Applies the [wishes](millpond_link::uplink::wishes) of a cloud, compares them with the cloud's, and amends those that
//! people at the site have overruled.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::{
    audit::Author,
    commands::Status,
    devices::LOGIN,
    instructions::{Action, ledger},
};
use millpond_core::time::{Mono, Span};
use millpond_link::{
    sites::QUESTION_BYTES_MAX,
    uplink::wishes::{Present, Rank, Row, Wishes},
};
use millpond_query::{ApiError, Json};

use super::{Uplink, audited, carry_out, is_final};
use crate::link::rows::{Failure, WishesOfCloud};

/// After so many devices, waiting instructions get their turn.
const COMPARED_AT_ONCE: usize = 64;
const AMEND_EVERY: Span = Span::from_secs(9);
const AMENDED_AT_ONCE: usize = 200;

pub(super) struct Keeper {
    uplink: Uplink,
    of_cloud: WishesOfCloud,
    /// The name under which the site keeps the wishes that it has applied.
    name: String,
    /// The devices that differ and are not dealt with, and the cloud's digest when they were listed.
    differing: (BTreeSet<String>, u64),
    /// The digests of the site and of the cloud after the last comparison. They differ by what the site does not permit.
    compared: Option<(u64, u64)>,
    unmet: BTreeSet<String>,
    /// The last device that was checked for changes, and when.
    checked: (Option<String>, Mono),
    /// Changes count when they are seen twice, because an edit and its wish reach a node by different ways.
    seen_once: BTreeMap<String, Wishes>,
}

impl Keeper {
    pub fn new(uplink: Uplink) -> Keeper {
        let name = ledger(&uplink.line.trusted.site);
        Keeper {
            of_cloud: WishesOfCloud::new(uplink.line.clone(), name.clone()),
            name,
            differing: Default::default(),
            compared: None,
            unmet: BTreeSet::new(),
            checked: (None, uplink.line.sites.env.now()),
            seen_once: BTreeMap::new(),
            uplink,
        }
    }

    /// The digests of the cloud with which there is nothing to do.
    pub fn digests(&self) -> Vec<u64> {
        let own = self.digest();
        let of_cloud = self.compared.filter(|(compared, _)| *compared == own).map(|(_, of_cloud)| of_cloud);
        [own].into_iter().chain(of_cloud.filter(|of_cloud| *of_cloud != own)).collect()
    }

    pub fn unmet(&self) -> usize {
        self.unmet.len()
    }

    /// Carries out an instruction that the cloud also keeps as a wish.
    pub async fn follow(&self, action: &Action, stamp: i64, by: &str) -> Result<(), ApiError> {
        let rank = Rank { stamp, revision: 0 };
        let (device, wishes) = match action {
            Action::Desire { device, patch } => (device, Wishes::of_patch(patch, rank, by)),
            Action::Register { device, fields } => (device, Wishes::of_entry(fields, rank, by)),
            _ => return Err(ApiError::Invalid("the site's version does not know this instruction".to_owned())),
        };
        let mut done = Ok(());
        for (author, action) in self.actions(device, &wishes).await? {
            done = done.and(carry_out(&self.uplink.node, action, &author.login, 0.0).await);
        }
        // The amendment of a wish that cannot be applied tells the cloud what the site has instead.
        if done.as_ref().err().is_none_or(is_final) {
            self.store(device, wishes).await?;
        }
        done
    }

    /// Deals with some of the devices whose wishes differ from those of the cloud, which have this digest.
    pub async fn compare(&mut self, digest: u64) -> Result<(), ApiError> {
        if self.differing.0.is_empty() {
            let devices = self.of_cloud.differing().await.map_err(|_| ApiError::Unavailable)?;
            self.differing = (devices.into_iter().collect(), digest);
            self.unmet.retain(|device| self.differing.0.contains(device));
        }
        for device in Vec::from_iter(self.differing.0.iter().take(COMPARED_AT_ONCE).cloned()) {
            self.exchange(&device).await?;
            self.differing.0.remove(&device);
        }
        if self.differing.0.is_empty() {
            self.compared = Some((self.digest(), self.differing.1));
        }
        Ok(())
    }

    /// Checks the next devices for changes that were made at the site.
    pub async fn amend(&mut self) -> Result<(), ApiError> {
        let sites = self.uplink.line.sites.clone();
        let site = &sites.own.node.site;
        if sites.env.now().since(self.checked.1) < AMEND_EVERY || site.view().lacks_definitions {
            return Ok(());
        }
        let next = {
            let book = site.rows.wishes();
            let after = book.after(&self.name, self.checked.0.as_deref());
            Vec::from_iter(after.take(AMENDED_AT_ONCE).map(|(device, _)| device.clone()))
        };
        self.checked = (next.get(AMENDED_AT_ONCE - 1).cloned(), sites.env.now());
        let seen_once = std::mem::take(&mut self.seen_once);
        let shares_values = self.uplink.line.trusted.terms.has_settings();
        for device in BTreeSet::from_iter(next.iter().chain(seen_once.keys())) {
            let known = self.permitted(device, self.known(device));
            let amendments = known.amendments(&self.present(device).await?, shares_values);
            if amendments.is_empty() {
                continue;
            }
            if seen_once.get(device) == Some(&amendments) {
                self.differing.0.clear();
                self.store(device, amendments).await?;
            } else {
                self.seen_once.insert(device.clone(), amendments);
            }
        }
        Ok(())
    }

    async fn exchange(&mut self, device: &str) -> Result<(), ApiError> {
        let theirs = self.of_cloud.fetch(device).await.map_err(|_| ApiError::Unavailable)?;
        let permitted = self.permitted(device, theirs.clone()).beyond(&self.known(device));
        if permitted.is_sound() && !permitted.is_empty() {
            for (author, action) in self.actions(device, &permitted).await? {
                let node = &self.uplink.node;
                let work = carry_out(node, action.clone(), &author.login, 0.0);
                let work = async { work.await.map(|()| Status::Delivered { answer: Json::Null }) };
                match audited(node, author.clone(), &action, work).await {
                    Err(error) if !is_final(&error) => return Err(error),
                    // Its amendment tells the cloud what the site has instead.
                    _ => {}
                }
            }
            self.store(device, permitted).await?;
        }
        let known = self.known(device);
        let unmet = theirs.beyond(&known);
        if unmet.desired().is_empty() && unmet.registry().is_none() {
            self.unmet.remove(device);
        } else {
            self.unmet.insert(device.to_owned());
        }
        let fits = |wishes: &Wishes| wishes.bytes() < QUESTION_BYTES_MAX / 2;
        for wishes in self.permitted(device, known).beyond(&theirs).one_by_one().filter(fits) {
            match self.of_cloud.store(device, wishes).await {
                Ok(()) => {}
                Err(Failure::Refused(why)) => {
                    tracing::warn!(
                        cloud = self.uplink.line.trusted.site,
                        device,
                        why,
                        "the cloud shows an outdated value"
                    );
                }
                Err(Failure::NoResponse | Failure::Unknown) => return Err(ApiError::Unavailable),
            }
        }
        Ok(())
    }

    /// What the site must do for these wishes.
    async fn actions(&self, device: &str, wishes: &Wishes) -> Result<Vec<(Author, Action)>, ApiError> {
        let present = self.present(device).await?;
        let edits = wishes.edits(&self.known(device), &present);
        let author = |login| self.uplink.author(Author { login, ..Author::default() });
        let mut actions = Vec::new();
        // In this order, because a deleted device has no desired state.
        if let Some((fields, by)) = edits.registry {
            actions.push((author(by), Action::Register { device: device.to_owned(), fields }));
        }
        if let Some((patch, by)) = edits.desired {
            actions.push((author(by), Action::Desire { device: device.to_owned(), patch }));
        }
        Ok(actions)
    }

    async fn present(&self, device: &str) -> Result<Present, ApiError> {
        let site = &self.uplink.node.site;
        let mut present = Present { registry: site.registry_entry(device).await?, ..Present::default() };
        present.registry.remove(LOGIN);
        match site.twin(device).await {
            Err(ApiError::NotFound(_)) => {}
            twin => present.desired = twin?.desired.as_object().cloned().unwrap_or_default(),
        }
        Ok(present)
    }

    fn permitted(&self, device: &str, wishes: Wishes) -> Wishes {
        let may = |what| self.uplink.line.trusted.may(what) && self.uplink.shares(device);
        wishes.permitted(may("desired"), may("registry"))
    }

    fn known(&self, device: &str) -> Wishes {
        self.uplink.line.sites.own.node.site.rows.wishes().wishes(&self.name, device)
    }

    fn digest(&self) -> u64 {
        self.uplink.line.sites.own.node.site.rows.wishes().digest(&self.name)
    }

    async fn store(&self, device: &str, wishes: Wishes) -> Result<(), ApiError> {
        let row = Row::Wishes { site: self.name.clone(), device: device.to_owned(), wishes };
        self.uplink.line.sites.own.node.store_wishes(&[row]).await
    }
}
