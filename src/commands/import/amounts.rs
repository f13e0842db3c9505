//! Asks before an import whether a date begins or ends the day of its amount.

use millpond_api::machines::Described;
use millpond_client::http::{HttpError, escape};
use millpond_core::signal::Kind;

use super::File;
use crate::{
    commands::remote::Remote,
    exit::{Failure, UserError},
};

/// The descriptions of so many devices of a file are read.
const DEVICES_MAX: usize = 100;

/// An `amount` counts for the time before its reading, so that of a date would count for the day before.
pub async fn check(remote: &Remote, file: &File) -> anyhow::Result<()> {
    let client = remote.client()?;
    for device in file.survey.rows.devices.iter().take(DEVICES_MAX).filter(|_| file.survey.has_only_dates) {
        let Described { description, .. } =
            match client.get_as(&format!("/v1/devices/{}/description", escape(device))).await {
                // A login that may only send events cannot read descriptions.
                Err(HttpError::Refused { status, .. }) if status.is_client_error() => continue,
                described => described.map_err(|error| remote.told(error))?,
            };
        let mut metrics = file.survey.metrics.all.iter().map(|(name, _)| name);
        if let Some(metric) = metrics.find(|name| description.meaning(name).kind == Some(Kind::Amount)) {
            let told = UserError::new(format!(
                "{}: rows have only a date, and `{metric}` of {device} is an amount that counts for the day before its \
                 date; nothing was stored",
                file.name
            ));
            let hint = "if a row has the amount of its own date, give the metric the kind `amount_at_start`; otherwise use \
                        --stamped-at-end";
            return Err(told.failure(Failure::BadInput).hint(hint).into());
        }
    }
    Ok(())
}
