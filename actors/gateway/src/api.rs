//! Operations of a node, of a site and of a cloud. Each subject has one file with its types and its routes. Those of a
//! site and a cloud also have the trait that the cluster implements; a node's operations are methods of
//! [`Backend`](crate::backend::Backend).

pub mod alerts;
pub mod audit;
pub mod backup;
pub mod certificates;
pub mod claims;
pub mod clients;
pub mod cloud;
pub mod commands;
pub mod configuration;
pub mod dead_letters;
pub mod definitions;
pub mod devices;
pub mod firmware;
pub mod journal;
pub mod members;
pub mod notifications;
pub mod other_sites;
pub mod overview;
pub mod rollouts;
pub mod rules;
pub mod series;
pub mod topics;
pub mod twins;
pub mod windows;

use self::{
    commands::CommandApi, definitions::DefinitionApi, devices::DeviceApi, members::MemberApi,
    other_sites::OtherSiteApi, twins::TwinApi,
};
use crate::http::Route;

/// All operations of a node of a site.
pub trait SiteApi: CommandApi + DefinitionApi + DeviceApi + MemberApi + OtherSiteApi + TwinApi {}

impl<T: CommandApi + DefinitionApi + DeviceApi + MemberApi + OtherSiteApi + TwinApi> SiteApi for T {}

pub(crate) fn routes() -> Vec<Route> {
    let mut routes = dead_letters::routes();
    routes.extend(clients::routes());
    routes.extend(topics::routes());
    routes.extend(backup::routes());
    routes.extend(windows::routes());
    routes.extend(alerts::routes());
    routes.extend(journal::routes());
    routes.extend(overview::routes());
    routes.extend(members::routes());
    routes.extend(other_sites::routes());
    routes.extend(definitions::routes());
    routes.extend(rules::routes());
    routes.extend(devices::routes());
    routes.extend(twins::routes());
    routes.extend(commands::routes());
    routes.extend(claims::routes());
    routes.extend(certificates::routes());
    routes.extend(firmware::routes());
    routes.extend(cloud::routes());
    routes.extend(rollouts::routes());
    routes.extend(notifications::routes());
    routes.extend(series::routes());
    routes.extend(configuration::routes());
    routes.extend(audit::routes());
    routes
}
