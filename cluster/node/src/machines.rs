//! The descriptions of devices, and the ways to describe many machines at once.

mod new_type;
mod table;

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::{
    audit::Author,
    calls::{Call, Handlers},
    configuration::{Applied, Changes, ConfigurationApi},
    machines::{Described, Import, MachineApi, NewType, Trial, Trials},
    peers::PeerApi,
};
use millpond_core::description::Description;
use millpond_macros::boxed_async;
use millpond_query::scope::Catalogue;
use millpond_query::{
    ApiError,
    scope::{DeviceId, Scope, ambiguity},
};

use crate::{
    configuration::Configuration,
    services::{Combined, is_of_another},
};

pub(crate) const TRIALS: Call<(), Vec<Trial>> = Call::json("question/schemas on trial");

pub fn handlers() -> Handlers<Arc<Machines>> {
    Handlers::<Arc<Machines>>::default().on(TRIALS, async |machines, _, ()| Ok(machines.trials_here()))
}

pub struct Machines {
    pub configuration: Arc<Configuration>,
    pub node: Arc<Combined>,
}

impl Machines {
    fn trials_here(&self) -> Vec<Trial> {
        let plane = &self.configuration.plane;
        plane.site.trials.list(&plane.settings.now())
    }
}

#[boxed_async]
impl MachineApi for Machines {
    async fn describe(&self, scope: &Scope, device: &str) -> Result<Described, ApiError> {
        let names = [device.to_owned()];
        let (directory, _) = self.node.directory(scope, Some(&names)).await?;
        if let Some(why) = ambiguity(device, directory.sites_of(device)).filter(|_| directory.is_ambiguous(device)) {
            return Err(ApiError::Invalid(why));
        }
        let is_own = scope.site.is_none() && directory.sites_of(device).is_empty();
        if is_own && is_of_another(scope.tenant.as_deref()) {
            return Err(ApiError::NotFound(format!("there is no device `{device}`")));
        }
        let found = self.node.descriptions(scope, &names.map(DeviceId::bare)).await?;
        let description = Description::clone(&found[0]);
        let mut guesses = self.configuration.plane.site.rows.catalog().guesses(device);
        guesses.retain(|guess| is_own && description.metrics.get(&guess.metric).is_none_or(|of| of.quoted.is_none()));
        let mut clock_guesses = self.configuration.plane.site.rows.catalog().clock_guesses(device);
        clock_guesses.retain(|_| is_own);
        Ok(Described { device_id: device.to_owned(), description, guesses, clock_guesses })
    }

    async fn import(&self, file: Bytes, options: Import, by: Author) -> Result<Applied, ApiError> {
        let (mut entries, mut of_file) = self.configuration.site_and_file().await?;
        entries.append(&mut of_file);
        let dry_run = options.dry_run;
        let read = self.configuration.plane.env.unblock(move || table::changes(file, &options, &entries));
        let changes = read.await.ok_or(ApiError::Unavailable)?.map_err(ApiError::Invalid)?;
        self.configuration.change(Changes { changes, dry_run, ..Changes::default() }, Some(by)).await
    }

    async fn make_type(&self, wanted: NewType, by: Author) -> Result<Applied, ApiError> {
        let (site, of_file) = self.configuration.site_and_file().await?;
        let plant = self.configuration.plane.settings.now().plant.now();
        let changes = new_type::changes(&wanted, &site, &of_file, &plant)?;
        let changes = Changes { changes, dry_run: wanted.dry_run, ..Changes::default() };
        self.configuration.change(changes, Some(by)).await
    }

    async fn trials(&self) -> Result<Trials, ApiError> {
        let mut trials = self.trials_here();
        if trials.is_empty() {
            return Ok(Trials { trials, warnings: Default::default() });
        }
        let answers = (&*self.configuration.mesh as &dyn PeerApi).ask(TRIALS, &()).await?;
        let warnings = answers.warnings("the counts of schemas on trial");
        for theirs in answers.given.into_iter().flat_map(|(_, trials)| trials) {
            let is_same = |own: &&mut Trial| own.device_type == theirs.device_type && own.schema == theirs.schema;
            if let Some(own) = trials.iter_mut().find(is_same) {
                own.since = own.since.max(theirs.since);
                own.counts.add(theirs.counts);
            }
        }
        Ok(Trials { trials, warnings })
    }
}
