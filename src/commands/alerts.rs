//! `millpond alerts`.

use std::process::ExitCode;

use millpond_api::{
    alerts::{Alert, Alerts},
    definitions::{Definitions, NamedText},
};
use millpond_client::http::{escape, query_string};
use millpond_core::{
    definitions::{DefinitionKind, DefinitionSet},
    learned::NormalPeriod,
    rule::Condition,
    time::Timestamp,
};
use serde_json::json;

use crate::{
    commands::{
        out,
        remote::{Remote, typed},
        table::{self, Column},
    },
    exit::{self, UserError},
    world::World,
};

/// Show, acknowledge, shelve or resolve alerts
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond alerts --state firing
  millpond alerts --rule overheat --json
  millpond alerts --search \"press-1 door\"
  millpond alerts --acknowledge ID --note \"on my way\"
  millpond alerts --shelve ID --for 2h --note \"new sensor\"
  millpond alerts --status ended_unacknowledged
  millpond alerts --resolve ID
  millpond alerts --normal ID")]
pub struct Args {
    /// Only alerts in this state: pending, firing or resolved
    #[arg(long)]
    state: Option<String>,
    /// Only alerts with these statuses, such as unacknowledged,ended_unacknowledged or shelved,out_of_service
    #[arg(long, conflicts_with_all = ["site", "acknowledge", "resolve", "shelve", "normal"])]
    status: Option<String>,
    /// Only alerts of this rule
    #[arg(long)]
    rule: Option<String>,
    /// Only alerts with all these words in their message, device or rule, in any case
    #[arg(long, value_name = "WORDS", conflicts_with = "site")]
    search: Option<String>,
    /// Maximum number of alerts, up to 10000. Default: 100
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Mark this alert as acknowledged, with your name
    #[arg(long, value_name = "ID", conflicts_with_all = ["resolve", "state", "rule", "search", "limit"])]
    acknowledge: Option<String>,
    /// Shelve this alert for some time. The note is the reason
    #[arg(long, value_name = "ID", requires_all = ["lasts", "note"], conflicts_with_all = ["acknowledge", "resolve", "normal"])]
    shelve: Option<String>,
    /// For how long --shelve applies, such as 2h
    #[arg(long = "for", value_name = "DURATION", requires = "shelve")]
    lasts: Option<String>,
    /// Resolve this firing alert by hand. It opens again with the next reading that meets its condition
    #[arg(long, value_name = "ID", conflicts_with_all = ["state", "rule", "search", "limit"])]
    resolve: Option<String>,
    /// Declare that this alert of a learned rule was no fault, so that the rule accepts such values of the device
    #[arg(long, value_name = "ID", conflicts_with_all = ["acknowledge", "resolve", "note", "state", "rule", "search", "limit", "site"])]
    normal: Option<String>,
    /// A note for --acknowledge, --shelve or --resolve, which the alert shows
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["state", "rule", "search", "limit", "site"])]
    note: Option<String>,
    /// Show alerts of another site, from which the node fetches records (`millpond site trusts`)
    #[arg(long, value_name = "NAME", conflicts_with_all = ["acknowledge", "resolve"])]
    site: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(id) = &args.normal {
        declare_normal(&args.remote, id).await?;
        return Ok(exit::OK);
    }
    if let Some(id) = &args.shelve {
        let body = json!({ "for": args.lasts, "reason": args.note });
        let answer = args.remote.post(&format!("/v1/alerts/{}/shelve", escape(id)), &body).await?;
        out(format!("{answer}\n"))?;
        return Ok(exit::OK);
    }
    let body = args.note.map_or(json!({}), |note| json!({ "note": note }));
    for (id, action) in [(&args.acknowledge, "acknowledge"), (&args.resolve, "resolve")] {
        if let Some(id) = id {
            let answer = args.remote.post(&format!("/v1/alerts/{}/{action}", escape(id)), &body).await?;
            out(format!("{answer}\n"))?;
            return Ok(exit::OK);
        }
    }
    let query = query_string(&[
        ("state", args.state),
        ("status", args.status),
        ("rule", args.rule),
        ("search", args.search),
        ("limit", args.limit.map(|limit| limit.to_string())),
        ("site", args.site),
    ]);
    let answer = args.remote.get(&format!("/v1/alerts{query}")).await?;
    let items = table::items(&answer);

    let columns = [
        Column("ID", "id"),
        Column("STATE", "state"),
        Column("SEVERITY", "severity"),
        Column("RULE", "rule"),
        Column("KEY", "key"),
        Column("SINCE", "since@"),
        Column("FIRED", "fired@"),
        Column("RESOLVED", "resolved@"),
        Column("VALUE", "value"),
        Column("ACKNOWLEDGED", "acknowledged_by"),
        Column("MESSAGE", "message"),
    ];
    let is_table = table::answer(args.remote.json, &columns, items)?;
    if let Some(total) = typed::<Alerts>(&answer)?.total.filter(|total| is_table && *total > items.len()) {
        eprintln!("the newest {} of {total} alerts", items.len());
    }
    Ok(exit::OK)
}

async fn declare_normal(remote: &Remote, id: &str) -> anyhow::Result<()> {
    let alert: Alert = remote.get_typed(&format!("/v1/alerts/{}", escape(id))).await?;
    let rules: Definitions = remote.get_typed("/v1/site/definitions/rules").await?;
    // The times of the response are rounded down to milliseconds.
    let until = alert.resolved.unwrap_or(World::client().wall().as_millis()).max(alert.since) + 1;
    let period = NormalPeriod {
        device: Some(alert.key),
        from: Timestamp::from_millis(alert.since),
        to: Timestamp::from_millis(until),
    };
    let text =
        rule_with_normal(&[rules.texts, rules.configured].concat(), &alert.rule, period).map_err(UserError::new)?;
    let path = format!("/v1/site/definitions/rules/{}", escape(&alert.rule));
    let answer = remote.ask("PUT", &path, Some(text)).await?;
    out(format!("{answer}\n"))
}

/// The first definition of a rule, with a further normal period.
fn rule_with_normal(rules: &[NamedText], name: &str, period: NormalPeriod) -> Result<String, String> {
    let text = rules.iter().find(|rule| rule.name == name).map(|rule| rule.text.as_str());
    let mut set = DefinitionSet::default();
    set.add(DefinitionKind::Rules, name, text.ok_or(format!("there is no rule `{name}`"))?)?;
    let Condition::Learned(learned) = &mut set.rules[0].when else {
        return Err(format!("the condition of the rule `{name}` is not `learned`"));
    };
    learned.add_normal(period);
    toml::to_string(&set.rules[0]).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_an_alert_becomes_a_normal_period_of_its_rule() {
        let period = NormalPeriod {
            device: Some("press-1".into()),
            from: Timestamp::from_millis(1000),
            to: Timestamp::from_millis(5001),
        };
        let declare = |texts: &[&str]| {
            let rules = Vec::from_iter(texts.iter().map(|text| NamedText { name: "odd".into(), text: (*text).into() }));
            rule_with_normal(&rules, "odd", period.clone())
        };
        let learned = "when = { type = 'learned', metric = 'vibration' }";
        let text = declare(&[learned]).expect("a rule");
        let written =
            json!({ "device": "press-1", "from": "1970-01-01T00:00:01.000Z", "to": "1970-01-01T00:00:05.001Z" });
        assert_eq!(toml::from_str::<serde_json::Value>(&text).expect("TOML")["when"]["normal"], json!([written]));
        assert_eq!(declare(&[&text]).expect("a rule"), text);
        assert!(declare(&["when = { type = 'silence', after = '1m' }", learned]).is_err());
        assert!(declare(&[]).is_err());
    }
}
