//! What this site shares with each other site, in the form that people enter.

use millpond_api::setup::{Neighbor, Policy};
use millpond_cluster::identity::{self, Trusted};
use millpond_mesh::sharing::{
    mask::{MASK_EXAMPLES, Mask, Masks},
    policy::SharingPolicy,
};
use millpond_query::ApiError;

use super::{Setup, invalid};

impl Setup {
    pub(super) fn policy_of_ticket(&self, policy: Policy) -> Result<SharingPolicy, ApiError> {
        if self.cloud.is_some() {
            return Err(invalid("a cloud shares nothing with sites: invite a site without a `policy`"));
        }
        self.with_secret(policy, None)
    }

    pub(super) async fn trusted_sites(&self) -> Result<Vec<Trusted>, ApiError> {
        if self.cloud.is_some() {
            return Ok(Vec::new());
        }
        let mut all = self.files(|env| identity::load_trusted(env.disk.as_ref())).await?;
        all.retain(|trusted| trusted.uplink.is_empty());
        Ok(all)
    }

    pub(super) async fn change_policy(&self, site: &str, policy: Option<Policy>) -> Result<Neighbor, ApiError> {
        let known = self.trusted_sites().await?.into_iter().find(|trusted| trusted.site == site);
        let mut trusted = known.ok_or_else(|| ApiError::NotFound(format!("no other site `{site}` is connected")))?;
        let Some(policy) = policy else {
            return self
                .files(move |env| identity::remove_trusted(env.disk.as_ref(), &trusted.site).map(|_| shown(&trusted)))
                .await;
        };
        trusted.terms = SharingPolicy {
            paths: trusted.terms.paths.take(),
            ..self.with_secret(policy, Some(&trusted.terms.masks))?
        };
        self.files(move |env| identity::save_trusted(env.disk.as_ref(), &trusted).map(|()| shown(&trusted))).await
    }

    fn with_secret(&self, policy: Policy, known: Option<&Masks>) -> Result<SharingPolicy, ApiError> {
        let mut terms = checked(policy)?;
        identity::draw_secret(&mut terms.masks, known, &mut self.plane.env.rng("masks"));
        Ok(terms)
    }
}

pub(super) fn shown(trusted: &Trusted) -> Neighbor {
    let SharingPolicy { classes, devices, masks, .. } = trusted.terms.clone();
    Neighbor {
        site: trusted.site.clone(),
        is_fetched: trusted.is_fetched(),
        addresses: trusted.addresses.clone(),
        policy: Policy { classes, devices, masks: masks.masks.iter().map(Mask::to_string).collect() },
    }
}

fn checked(Policy { classes, devices, masks }: Policy) -> Result<SharingPolicy, ApiError> {
    if let Some(pattern) = devices.iter().chain(&masks).find(|pattern| pattern.contains(['?', '[', ']'])) {
        return Err(invalid(format!("{pattern}: the only wildcard is `*`")));
    }
    let read = |text: &String| match text.trim().parse::<Mask>() {
        Ok(mask) if mask.devices.is_empty() => Err(invalid(format!("{text}: the mask applies to no device"))),
        mask => mask.map_err(|why| invalid(format!("{text}: {why}; {MASK_EXAMPLES}"))),
    };
    let masks = Masks { masks: masks.iter().map(read).collect::<Result<_, _>>()?, ..Masks::default() };
    Ok(SharingPolicy { classes, devices, paths: None, masks })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masks_of(text: &str) -> Result<Vec<Mask>, ApiError> {
        checked(Policy { classes: Vec::new(), devices: Vec::new(), masks: vec![text.to_owned()] })
            .map(|terms| terms.masks.masks)
    }

    #[test]
    fn spaces_in_a_mask_do_not_keep_it_from_matching() {
        assert_eq!(masks_of(" drop: badge, name @ press-*").expect("a mask")[0].to_string(), "drop:badge,name@press-*");
    }

    #[test]
    fn a_mask_that_would_hide_nothing_is_refused() {
        for text in ["drop:badge@", "drop", "hide:badge", "drop:badge@press-?"] {
            assert!(masks_of(text).is_err(), "{text}");
        }
    }
}
