//! Which tenant a request or an alert belongs to.

use millpond_core::{alert::Alert, rule::Condition};
use millpond_query::DEFAULT_TENANT;

use crate::{panes::cross_site_windows::tenant_of, settings::Settings};

/// Whether a request is about a tenant to which the node's own site does not belong.
pub(super) fn is_of_another(tenant: Option<&str>) -> bool {
    tenant.is_some_and(|tenant| tenant != DEFAULT_TENANT)
}

/// The tenant that an alert belongs to. `None` when its rule, or the rule's window, no longer exists.
pub(super) fn tenant_of_alert<'a>(settings: &Settings, alert: &'a Alert) -> Option<&'a str> {
    let rule = settings.rules.iter().find(|rule| *rule.name == *alert.rule)?;
    let Condition::Window { window, .. } = &rule.when else { return Some(DEFAULT_TENANT) };
    tenant_of(settings.windows.iter().find(|spec| spec.name == *window)?, &alert.key)
}
