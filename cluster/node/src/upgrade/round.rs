//! What follows from the levels and programs that the members have reported.

use millpond_api::{calls::CallError, upgrade::Upgrade};
use millpond_core::{
    level::{Level, TRIAL},
    time::Span,
};
use serde::{Deserialize, Serialize};

const HOUR_MS: u64 = 3_600_000;

/// What a node tells its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub level: Level,
    /// Of its program.
    pub highest: Level,
    /// How long it has run that program.
    pub tried_ms: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Round {
    /// By name.
    pub peers: Vec<(String, Result<Report, CallError>)>,
    /// A node that has not caught up with its site may not know all members.
    pub knows_all: bool,
    /// The version of an update that may still be taken back.
    pub update: Option<String>,
}

impl Round {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.peers.iter().filter_map(|(_, report)| report.as_ref().ok())
    }

    pub fn obstacles(&self) -> Vec<String> {
        let obstacle = |(name, report): &(String, Result<Report, CallError>)| match report {
            Ok(report) => (report.highest < Level::TOP).then(|| format!("{name} (it runs an earlier version)")),
            Err(error) => Some(format!("{name} ({error})")),
        };
        let mut all = Vec::from_iter(self.peers.iter().filter_map(obstacle));
        if all.is_empty() && !self.knows_all {
            all.push("this node (it is catching up with its site)".to_owned());
        }
        all.extend(self.update.iter().map(|version| format!("the update to {version} (its rollout has not held yet)")));
        all
    }

    /// What is left of the trial. `None` while the upgrade cannot be confirmed.
    pub fn left(&self, own: Report) -> Option<Span> {
        let tried_ms = self.reports().map(|report| report.tried_ms).fold(own.tried_ms, i64::min);
        let left_ms = TRIAL.as_millis() - tried_ms.clamp(0, TRIAL.as_millis());
        self.obstacles().is_empty().then_some(Span::from_millis(left_ms))
    }

    /// The level that the site is known to have reached.
    pub fn level(&self) -> Level {
        let at_least = if self.obstacles().is_empty() { Level::LOWEST } else { Level::UNKNOWN };
        self.reports().map(|report| report.level).fold(at_least, Level::max)
    }

    /// The members whose programs are below the level of the site.
    pub fn outdated(&self, level: Level) -> Vec<String> {
        let is_outdated =
            |report: &Result<Report, CallError>| report.as_ref().is_ok_and(|report| report.highest < level);
        let peers = self.peers.iter().filter(|(_, report)| is_outdated(report)).map(|(name, _)| name.clone());
        peers.chain((self.level() > Level::TOP).then(|| "this node".to_owned())).collect()
    }

    pub fn shown(&self, own: Report) -> Upgrade {
        let level = own.level.max(Level::LOWEST);
        let is_open = level < Level::TOP;
        let mut upgrade = Upgrade {
            level: level.0,
            highest_level: Level::TOP.0,
            earliest_version: level.release().unwrap_or_default().to_owned(),
            waiting: level.lacks().map(str::to_owned).collect(),
            obstacles: if is_open { self.obstacles() } else { Vec::new() },
            confirms_in_ms: self.left(own).filter(|_| is_open).map(|left| left.as_millis()),
            summary: String::new(),
        };
        upgrade.summary = summary(&upgrade);
        upgrade
    }
}

fn summary(upgrade: &Upgrade) -> String {
    let version = &upgrade.earliest_version;
    if upgrade.level == upgrade.highest_level {
        return format!("No upgrade waits. The nodes need version {version} or later.");
    }
    let mut text = format!("The upgrade is not confirmed, so the nodes can return to version {version}. ");
    text += &match upgrade.confirms_in_ms.map(|ms| ms.unsigned_abs().div_ceil(HOUR_MS)) {
        None => format!("It waits for {}.", upgrade.obstacles.join(", ")),
        Some(0..=1) => "It confirms itself within an hour.".to_owned(),
        Some(hours @ 2..48) => format!("It confirms itself within {hours} hours."),
        Some(hours) => format!("It confirms itself within {} days.", hours.div_ceil(24)),
    };
    if !upgrade.waiting.is_empty() {
        text += &format!(" These wait for it: {}.", upgrade.waiting.join(", "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(days: i64) -> Report {
        Report { level: Level::LOWEST, highest: Level::TOP, tried_ms: days * 86_400_000 }
    }

    fn with(south: Result<Report, CallError>) -> Round {
        Round { peers: vec![("south".into(), south), ("west".into(), Ok(after(30)))], knows_all: true, update: None }
    }

    #[test]
    fn an_update_that_can_be_taken_back_keeps_the_level() {
        let round = Round { update: Some("0.5.1".into()), ..with(Ok(after(30))) };
        assert_eq!(round.left(after(30)), None);
        assert!(round.shown(after(30)).summary.contains("It waits for the update to 0.5.1"));
    }

    #[test]
    fn the_member_that_was_upgraded_last_ends_the_trial() {
        assert!(with(Ok(after(2))).shown(after(9)).summary.contains("within 5 days."));
        assert!(with(Ok(after(9))).shown(after(6)).summary.contains("within 24 hours."));
        assert_eq!(with(Ok(after(7))).left(after(7)), Some(Span::ZERO));
    }

    #[test]
    fn a_member_that_is_down_or_not_upgraded_holds_it_up() {
        let earlier = Report { highest: Level::LOWEST, ..after(30) };
        for south in [Err(CallError::NoResponse), Err(CallError::Unknown), Ok(earlier)] {
            let shown = with(south).shown(after(30));
            assert!(shown.confirms_in_ms.is_none() && shown.summary.contains("waits for south"), "{shown:?}");
        }
        assert_eq!(Round::default().left(after(30)), None);
    }

    #[test]
    fn a_converted_site_has_the_lowest_level_when_all_members_have_reported() {
        let converted = Report { level: Level::UNKNOWN, ..after(0) };
        let level = |south| Round { peers: vec![("south".into(), south)], knows_all: true, update: None }.level();
        assert_eq!(level(Err(CallError::NoResponse)), Level::UNKNOWN);
        assert_eq!(level(Ok(Report { highest: Level::LOWEST, ..converted })), Level::UNKNOWN);
        assert_eq!(level(Ok(converted)), Level::LOWEST);
    }

    #[test]
    fn a_program_below_the_level_of_its_site_is_named() {
        assert_eq!(with(Err(CallError::NoResponse)).outdated(Level::TOP), [""; 0]);
        assert_eq!(with(Ok(Report { highest: Level::LOWEST, ..after(0) })).outdated(Level::TOP), ["south"]);
        let later = Level(Level::TOP.0 + 1);
        assert_eq!(with(Ok(Report { level: later, highest: later, tried_ms: 0 })).outdated(Level::TOP), ["this node"]);
    }
}
