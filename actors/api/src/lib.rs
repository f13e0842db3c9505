//! Operations of a node, of a site and of a cloud. Each subject has one file with its types and its routes. Those of a
//! site and a cloud also have the trait that the cluster implements; a node's operations are methods of
//! [`Backend`](crate::backend::Backend).

pub mod tenants;
pub mod alerts;
pub mod audit;
pub mod backend;
pub mod backup;
pub mod built_in_alerts;
pub mod cloud;
pub mod commands;
pub mod configuration;
pub mod dead_letters;
pub mod definitions;
pub mod devices;
pub mod firmware;
pub mod ingest;
pub mod journal;
pub mod members;
pub mod notifications;
pub mod other_sites;
pub mod overview;
pub mod rollouts;
pub mod rules;
pub mod series;
pub mod twins;
pub mod windows;

use crate::{
    commands::CommandApi, definitions::DefinitionApi, devices::DeviceApi, members::MemberApi,
    other_sites::OtherSiteApi, twins::TwinApi,
};

/// All operations of a node of a site.
pub trait SiteApi: CommandApi + DefinitionApi + DeviceApi + MemberApi + OtherSiteApi + TwinApi {}

impl<T: CommandApi + DefinitionApi + DeviceApi + MemberApi + OtherSiteApi + TwinApi> SiteApi for T {}
