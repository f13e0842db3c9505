//! The format level of a site or a cloud: which release reads all that its nodes store and send.
//!
//! A program works at the level that it finds, so the release of that level can take over again. Whatever that release
//! would misread needs the next level, and is listed in [`LEVELS`]. Older data is converted to the lowest level, by
//! modules named `migrate`.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::time::Span;

/// An upgrade confirms itself when each member has run it for so long.
pub const TRIAL: Span = Span::from_secs(7 * 86_400);

/// It is also the version of a store and of its backups, with which earlier programs refuse them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u32);

pub struct Described {
    pub level: Level,
    /// The first release that works at it.
    pub release: &'static str,
    /// The conversions and features that wait for it, for people.
    pub brings: &'static [&'static str],
}

/// The levels at which this program works.
pub const LEVELS: [Described; 2] = [
    Described { level: Level(5), release: "0.5", brings: &[] },
    Described {
        level: Level(6),
        release: "0.6",
        brings: &[
            "erasing by positions in journals",
            "`ack = \"auto\"` for sites from 0.3",
            "alarms for the receivers in the files of peers",
            "limiting a cloud's viewers and operators without `tenant` to the default tenant",
            "the list of admitted nodes in clouds and other sites",
            "marks for repeated values and replaced times, and stored guesses about clocks",
            "shared state for applications, copies of dead letters, and the entries and mutes of other sites",
            "revising panes, journaling alarms that are found late, and totals and corrections for sinks",
            "streams, sequences, commands of rules, and revising computed metrics",
        ],
    },
];

impl Level {
    /// Older data is converted to it at the first start.
    pub const LOWEST: Level = LEVELS[0].level;
    pub const TOP: Level = LEVELS[1].level;
    /// A node with peers stores this until it knows that its whole site has reached [`Level::LOWEST`], at which it already
    /// works. So it raises no site of version 0.5 that has not confirmed its upgrade.
    pub const UNKNOWN: Level = Level(4);

    /// From it on, a tombstone has more than a name and a time. Earlier releases would erase by these alone.
    pub const POSITIONS: Level = Level(6);

    /// From it on, a user can have `tenant = "*"`, and a cloud's viewers and operators need that to see all tenants. A
    /// CoAP source can have `plain_tokens`.
    pub const NAMED_TENANTS: Level = Level(6);

    /// From it on, `site.ack` is `auto` by default also for nodes that have founded or joined their site with 0.3 or earlier.
    pub const AUTO_ACK: Level = Level(6);

    /// From it on, a node queues notifications for the receivers of its peers. Earlier releases would not filter them.
    pub const RECEIVERS_OF_PEERS: Level = Level(6);

    /// From it on, clouds and other sites get the list of admitted nodes. Earlier releases would not add new nodes to it.
    pub const ADMITTED_NODES: Level = Level(6);

    /// From it on, events have [marks](crate::marks) besides their quality, and the site stores all its guesses.
    pub const MARKS: Level = Level(6);

    /// From it on, a site has the state of applications, copies of dead letters, and mirrors of other sites' rows. Earlier
    /// releases would neither copy nor erase them.
    pub const SHARED_STATE: Level = Level(6);

    /// From it on, a site [revises](crate::revision) its results. Earlier releases would neither mark nor send them.
    pub const REVISIONS: Level = Level(6);

    /// `None` for a level that this program does not know.
    pub fn release(self) -> Option<&'static str> {
        LEVELS.iter().find(|described| described.level == self).map(|described| described.release)
    }

    /// Why a site at this level cannot have an entry.
    pub fn refusal_of(self, kind: &str, value: &Json) -> Option<String> {
        let key = match kind {
            "users" if value["tenant"] == "*" => "tenant = \"*\"",
            "sources" if value.get("plain_tokens").is_some() => "`plain_tokens`",
            "rules" if value.get("command").is_some() => "`command`",
            "rules" if value.get("streams").is_some() => "`streams` of a rule",
            "rules" if value["when"]["type"] == "sequence" => "a sequence",
            "streams" => "a stream",
            "places" if value.get("formerly").is_some() => "the rename of a place",
            "machines" if value["source"].to_string().contains("\"omit\":") => "`omit`",
            "windows" if value.get("streams").or(value.get("since")).is_some() => "`streams` or `since` of a window",
            "device_types" if value.get("streams").is_some() => "a stream",
            "device_types" => return value["rules"].as_array()?.iter().find_map(|rule| self.refusal_of("rules", rule)),
            _ => return None,
        };
        let why = "waits until the upgrade is confirmed, because the earlier release cannot read it";
        (self < Level::NAMED_TENANTS).then(|| format!("{key} {why} (hint: `millpond upgrade --confirm`)"))
    }

    /// What this program does only at higher levels.
    pub fn lacks(self) -> impl Iterator<Item = &'static str> {
        LEVELS.iter().filter(move |described| described.level > self).flat_map(|described| described.brings).copied()
    }
}

/// What a node stores about its level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub level: Level,
    /// The fingerprint of the site whose level it is.
    site: [u8; 32],
    /// The highest level of the program that wrote this.
    highest: Level,
    /// How often the journal had been opened by then.
    boots: u32,
    /// How long that program has run here without another one in between, by the monotonic clock.
    pub tried: Span,
}

/// What a starting node knows.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    pub site: [u8; 32],
    /// 1 for a new journal.
    pub boots: u32,
    pub has_peers: bool,
}

impl Saved {
    pub fn at_start(before: Option<Saved>, Start { site, boots, has_peers }: Start) -> Saved {
        let is_new = before.is_none() && boots == 1;
        let level = match before {
            Some(before) if !has_peers => before.level.max(Level::LOWEST),
            // A node that joins a site does not bring its own level along.
            Some(before) if before.site == site => before.level,
            _ if has_peers => Level::UNKNOWN,
            _ if is_new => Level::TOP,
            _ => Level::LOWEST,
        };
        let tried = match before {
            Some(before) if before.level == Level::TOP => TRIAL,
            Some(before) if before.highest == Level::TOP && boots <= before.boots.saturating_add(1) => before.tried,
            // A new node has no program to return to.
            None if is_new => TRIAL,
            _ => Span::ZERO,
        };
        Saved { level, site, highest: Level::TOP, boots, tried }
    }

    /// Whether a later start needs this in place of what it has found.
    pub fn adds_to(&self, before: Option<Saved>) -> bool {
        before.is_none_or(|before| before.level < Level::TOP || before.site != self.site)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: Start = Start { site: [1; 32], boots: 1, has_peers: false };

    #[test]
    fn only_a_new_site_begins_at_the_top() {
        assert_eq!(Saved::at_start(None, NEW).level, Level::TOP);
        assert_eq!(Saved::at_start(None, Start { boots: 2, ..NEW }).level, Level::LOWEST);
        assert_eq!(Saved::at_start(None, Start { has_peers: true, ..NEW }).level, Level::UNKNOWN);
    }

    #[test]
    fn a_node_keeps_its_level_unless_it_joins_another_site() {
        let alone = Some(Saved::at_start(None, NEW));
        let level = |site, has_peers| Saved::at_start(alone, Start { site: [site; 32], boots: 2, has_peers }).level;
        assert_eq!([level(1, true), level(2, false), level(2, true)], [Level::TOP, Level::TOP, Level::UNKNOWN]);
    }

    #[test]
    fn only_a_node_without_peers_knows_that_its_conversion_is_that_of_its_site() {
        let before = Some(Saved { level: Level(4), ..Saved::at_start(None, NEW) });
        let level = |has_peers| Saved::at_start(before, Start { boots: 2, has_peers, ..NEW }).level;
        assert_eq!([level(false), level(true)], [Level::LOWEST, Level::UNKNOWN]);
    }

    #[test]
    fn only_entries_that_the_earlier_release_refuses_wait() {
        for (kind, value, waits) in [
            ("users", serde_json::json!({"tenant": "*"}), true),
            ("users", serde_json::json!({"tenant": "acme"}), false),
            ("sources", serde_json::json!({"kind": "coap", "plain_tokens": true}), true),
        ] {
            assert_eq!(Level::LOWEST.refusal_of(kind, &value).is_some(), waits, "{value}");
            assert_eq!(Level::TOP.refusal_of(kind, &value), None);
        }
    }

    #[test]
    fn the_trial_outlasts_a_restart_and_begins_again_after_another_program() {
        let day = Span::from_secs(86_400);
        let before = Some(Saved { tried: day, ..Saved::at_start(None, Start { boots: 5, ..NEW }) });
        assert_eq!(Saved::at_start(before, Start { boots: 6, ..NEW }).tried, day);
        assert_eq!(Saved::at_start(before, Start { boots: 7, ..NEW }).tried, Span::ZERO);
    }
}
