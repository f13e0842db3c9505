//! Routes: what a cloud has asked of a site. Also passes on the requests of other routes that concern a site.

use millpond_api::{
    commands::{CommandStatus, Commands, Status},
    instructions::{Action, Instructed, Instruction, InstructionApi, WithInstruction, queue},
};
use millpond_query::{ApiError, scope::ambiguity};

use crate::{Access::Operator, Call, Code, Param, Problem, Route, endpoint, param};

pub(super) const AT_SITE: Param =
    param("site", "On a cloud node: the site. Default: the only one that has the device.");

/// The site that a request to a cloud node is for.
pub(super) struct Target<'c> {
    call: &'c Call,
    pub cloud: &'c dyn InstructionApi,
    pub site: String,
}

impl<'c> Target<'c> {
    pub fn named(call: &'c Call, site: Option<String>) -> Option<Target<'c>> {
        Some(Target { call, cloud: call.node().instructions.as_deref()?, site: site? })
    }

    /// `None` when the request is for this node's own site.
    pub fn of(call: &'c Call, device: &str) -> Result<Option<Target<'c>>, Problem> {
        let mut sites = Target::sites(call, device);
        match ambiguity(device, &sites) {
            Some(why) => Err(Problem::new(Code::BadParameter).because(why)),
            None => Ok(Target::named(call, sites.pop())),
        }
    }

    /// The sites that a request about a device may be for.
    pub fn all(call: &'c Call, device: &str) -> Vec<Target<'c>> {
        Target::sites(call, device).into_iter().filter_map(|site| Target::named(call, Some(site))).collect()
    }

    fn sites(call: &Call, device: &str) -> Vec<String> {
        match (&call.scope.site, &call.node().instructions) {
            (Some(site), _) if !call.site().is_own_site(site) => vec![site.clone()],
            (None, Some(cloud)) => cloud.sites_of(device),
            _ => Vec::new(),
        }
    }

    pub async fn instruct(&self, action: Action) -> Result<Instructed, ApiError> {
        self.cloud.instruct(&self.site, Instruction { author: self.call.author(), action, stamp: None }).await
    }
}

/// Passes on a change that also has an effect in the cloud itself. So a refusal is a failed instruction, and no error.
pub(super) async fn pass_on<T>(call: &Call, action: Action, response: T) -> WithInstruction<T> {
    let failed = |site: String, error: String| Instructed {
        site,
        status: CommandStatus { id: String::new(), status: Status::Failed { error } },
    };
    let instruction = match Target::of(call, action.device().unwrap_or_default()) {
        Ok(None) => None,
        Ok(Some(target)) => {
            Some(target.instruct(action).await.unwrap_or_else(|error| failed(target.site, error.to_string())))
        }
        Err(_) => Some(failed(String::new(), "several sites have the device; add ?site=NAME".to_owned())),
    };
    WithInstruction { response, instruction }
}

async fn waiting(call: Call) -> Result<Commands, Problem> {
    call.cloud()?.site_ledger(None, call.path("site")).await?;
    Ok(call.site().commands(&queue(call.path("site")), usize::MAX).await?)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/cloud/sites/{site}/instructions",
            Operator,
            "Lists the instructions that wait for a site, in order.",
            waiting,
        ),
        endpoint(
            "get",
            "/v1/cloud/sites/{site}/instructions/{instruction}",
            Operator,
            "Returns the status of an instruction.",
            |call| async move { Ok(call.site().command_status(&queue(call.path("site")), call.path("instruction")).await?) },
        ),
    ]
}
