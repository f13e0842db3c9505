//! The site and the cloud of a node in memory. They record the requests that they get.

use std::sync::Arc;

use millpond_api::{
    SiteApi,
    cloud::{Archive, CloudApi, Forgotten, Repair, Repaired, SiteLedger, Sites, SqlQuery},
    commands::{CommandApi, CommandStatus, Commands, NewCommand, Status},
    definitions::{Changed, Choice, ConflictApi, Conflicts, Definition, DefinitionApi, Definitions, Resolved},
    devices::{Device, Fields, RegistryApi, Revocation},
    members::{Ledger, MemberApi, Members, Removal},
    other_sites::{OtherSiteApi, Uplinks},
    rollouts::{DefinitionSets, NewRollout, Planned, Rollout, RolloutApi, Rollouts},
    twins::{Reported, Twin, TwinApi},
};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, scope::Scope, sql::SqlAnswer};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::node::Seen;

pub(super) struct MemorySite(pub Arc<Mutex<Seen>>);

impl MemorySite {
    fn called(&self, call: String) {
        self.0.lock().calls.push(call);
    }

    fn changed(&self, what: &str, kind: &str, name: &str) -> Changed {
        self.called(format!("{what} {kind} {name}"));
        Changed { kind: kind.into(), name: name.into(), head: String::new() }
    }

    fn twin_of(&self, device: &str) -> Twin {
        let (desired, reported, delta) = (json!({}), json!({}), json!({}));
        Twin { device_id: device.into(), home: None, desired, reported, delta, reported_at: None, conflicts: vec![] }
    }
}

#[boxed_async]
impl CommandApi for MemorySite {
    async fn send_command(&self, device: &str, command: NewCommand) -> Result<CommandStatus, ApiError> {
        let NewCommand { id, name, body, deadline_s } = command;
        self.called(format!("command {device} {id:?} {name} {body} {deadline_s:?}"));
        Ok(CommandStatus { id: "c-1".into(), status: Status::Delivered { answer: Value::Null } })
    }

    async fn commands(&self, _: &str, _: usize) -> Result<Commands, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn command_status(&self, _: &str, _: &str) -> Result<CommandStatus, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn answer_command(&self, _: &str, _: &str, _: Value) -> Result<CommandStatus, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl ConflictApi for MemorySite {
    async fn conflicts(&self) -> Result<Conflicts, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn resolve_conflict(&self, choice: Choice) -> Result<Resolved, ApiError> {
        let Choice { kind, name, path, version, stamp } = choice;
        self.called(format!("resolve {kind} {name} {path:?} {version} {stamp:?}"));
        Ok(Resolved { kind, name, path, value: None })
    }
}

#[boxed_async]
impl RegistryApi for MemorySite {
    async fn register_device(&self, _: &str, _: Fields) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn registry_entry(&self, _: &str) -> Result<Fields, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn set_login(&self, _: &str, _: Option<Value>, _: Value) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn revoke_certificates(&self, _: &str, _: Revocation) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn revoked_certificates(&self, _: &str) -> Result<Option<Revocation>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn logins_version(&self) -> Result<u64, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl MemberApi for MemorySite {
    async fn remove_member(&self, _: &str, _: bool) -> Result<Removal, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn members(&self) -> Result<Members, ApiError> {
        self.called("members".into());
        Ok(Members { site: "mill".into(), members: vec![], ack: "auto".into() })
    }

    async fn ledger(&self) -> Result<Ledger, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl OtherSiteApi for MemorySite {
    fn is_own_site(&self, name: &str) -> bool {
        name == "home"
    }

    async fn uplinks(&self) -> Result<Uplinks, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl TwinApi for MemorySite {
    async fn twin(&self, device: &str) -> Result<Twin, ApiError> {
        self.called(format!("twin {device}"));
        Ok(self.twin_of(device))
    }

    async fn set_desired(
        &self,
        _: &std::sync::Arc<str>,
        device: &str,
        patch: Value,
        _: Option<String>,
    ) -> Result<Twin, ApiError> {
        self.called(format!("desired {device} {patch}"));
        Ok(self.twin_of(device))
    }

    async fn report_state(&self, _: &std::sync::Arc<str>, device: &str, patch: Value) -> Result<Reported, ApiError> {
        self.called(format!("report {device} {patch}"));
        Ok(Reported { device_id: device.into(), reported_at: None })
    }
}

#[boxed_async]
impl DefinitionApi for MemorySite {
    async fn definitions(&self, _: &str) -> Result<Definitions, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn definition(&self, kind: &str, name: &str) -> Result<Definition, ApiError> {
        let Changed { kind, name, head } = self.changed("definition", kind, name);
        Ok(Definition { kind, name, text: String::new(), head })
    }

    async fn put_definition(&self, kind: &str, name: &str, text: &str) -> Result<Changed, ApiError> {
        if text == "bad" {
            return Err(ApiError::Invalid("the first problem".into()));
        }
        Ok(self.changed(&format!("put {text:?} as"), kind, name))
    }

    async fn remove_definition(&self, kind: &str, name: &str) -> Result<Changed, ApiError> {
        Ok(self.changed("remove", kind, name))
    }
}

#[boxed_async]
impl CloudApi for MemorySite {
    fn tenant_of(&self, site: &str) -> String {
        if site == "forge" { "acme" } else { "default" }.to_owned()
    }

    fn has_tenants(&self) -> bool {
        false
    }

    async fn sites(&self, tenant: Option<&str>) -> Result<Sites, ApiError> {
        self.called(format!("sites of {tenant:?}"));
        Ok(Sites { warnings: Default::default(), sites: vec![] })
    }

    async fn site_ledger(&self, tenant: Option<&str>, site: &str) -> Result<SiteLedger, ApiError> {
        self.called(format!("ledger of {tenant:?} {site}"));
        Ok(SiteLedger { warnings: Default::default(), site: site.into(), rows: vec![] })
    }

    async fn archive(&self, _: Option<&str>) -> Result<Archive, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn archive_now(&self) -> Result<Archive, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn adopt_archive(&self) -> Result<millpond_api::cloud::Adopted, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn repair_archive(&self, _: Repair) -> Result<Repaired, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn forget_device(&self, scope: &Scope, device: &str) -> Result<Forgotten, ApiError> {
        let tenant = scope.tenant.as_deref();
        self.called(format!("forget of {tenant:?} {device}"));
        let tenant = tenant.unwrap_or_default().into();
        Ok(Forgotten {
            device: device.into(),
            tenant,
            site: scope.site.clone(),
            rows_in_files_to_be_swept: 0,
            not_reached: Vec::new(),
        })
    }

    async fn sql(&self, query: SqlQuery, _: millpond_query::budget::Meter) -> Result<SqlAnswer, ApiError> {
        self.called(format!("sql of {:?} {}", query.tenant, query.sql));
        Ok(SqlAnswer {
            warnings: Default::default(),
            columns: vec![],
            rows: vec![],
            truncated: false,
            corrected: false,
        })
    }
}

#[boxed_async]
impl RolloutApi for MemorySite {
    async fn definition_sets(&self, _: Option<&str>) -> Result<DefinitionSets, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn roll_out(&self, wanted: NewRollout) -> Result<Planned, ApiError> {
        self.called(format!("roll out of {:?} to {:?}", wanted.tenant, wanted.sites));
        let (head, texts, before, meant) = (String::new(), wanted.texts, vec![], vec![]);
        let covers = Default::default();
        Ok(Planned { head, texts, base: None, before, meant, covers, rollout: Some(8), unchanged: false })
    }

    async fn rollouts(&self, _: Option<&str>) -> Result<Rollouts, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn undo_rollout(&self, tenant: Option<&str>, number: u64) -> Result<Rollout, ApiError> {
        self.called(format!("undo of {tenant:?} {number}"));
        Err(ApiError::Invalid("rollout 7 was undone or replaced before".into()))
    }
}

impl SiteApi for MemorySite {}
