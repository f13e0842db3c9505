//! The archive of a cloud as Iceberg tables.

#[cfg(feature = "iceberg")]
pub(crate) mod publisher;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    login::Login,
    problems::{Problems, feature},
};

/// Each tenant has a table in the folder `iceberg/TENANT` of the archive. It can also be in a catalog.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct IcebergSettings {
    /// Where readers find the archive, if not where the node does, such as `file:///mnt/lake`. Default: `cloud.lake`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// Address of a REST catalog, without `/v1`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catalog: Option<String>,
    /// The catalog's warehouse, if it has several. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warehouse: Option<String>,
    /// The namespace of the tables, which have the names of the tenants. Default: `millpond`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// For the catalog: a token as `password`, or the identifier and secret of an OAuth client as `user` and `password`.
    pub login: Login,
}

impl IcebergSettings {
    pub(crate) fn problems(&self, check: &mut Problems) {
        let Some(catalog) = &self.catalog else { return };
        check.place = "cloud.iceberg".into();
        check.built("catalog", feature!("iceberg"));
        check.http("catalog", catalog);
        self.login.problems(check);
    }
}
