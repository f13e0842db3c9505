//! A readable summary of a run.

use std::{collections::BTreeMap, fmt::Write as _};

use millpond_core::time::Span;
use millpond_sim::{
    promise::Promise,
    report::{NodeReport, Report},
    verdict::{Trial, Verdict},
};

use super::words::{bytes, number, plural, rounded, time};

/// Several lines. `sim run` prints its last line after them.
pub fn summary(report: &Report, cpu: Option<Span>) -> String {
    let mut text = format!("{}: {}\n", report.scenario, report.about);
    let _ = writeln!(text, "{}", length(report, cpu));
    let counts = &report.counts;
    let rows = [
        ("measured", counts.measured),
        ("acknowledged", counts.acknowledged),
        ("stored", counts.stored),
        ("dead letters", counts.dead_letters),
        ("deleted for space", counts.dropped),
        ("panes", counts.panes),
        ("panes compared", counts.panes_compared),
        ("late", counts.late),
        ("alerts", counts.alerts),
        ("notifications", counts.notifications),
        ("changes", counts.changes_acknowledged),
        ("refused", counts.refusals),
        ("reconnects", counts.reconnects),
    ];
    let rows: Vec<(&str, String)> = rows.iter().map(|(name, count)| (*name, number(*count))).collect();
    let half = rows.len().div_ceil(2);
    let _ = writeln!(text);
    for at in 0..half {
        let cell = |row: Option<&(&str, String)>| row.map_or(String::new(), |(name, n)| format!("{name:<19}{n:>12}"));
        let line = format!("  {}      {}", cell(rows.get(at)), cell(rows.get(at + half)));
        let _ = writeln!(text, "{}", line.trim_end());
    }
    let faults: Vec<String> = report.faults.iter().map(|(name, count)| format!("{name} {}", number(*count))).collect();
    let faults = if faults.is_empty() { "none".to_owned() } else { faults.join(", ") };
    let _ = writeln!(text, "\n  faults: {faults}");
    if counts.of_other_sites > 0 {
        let _ = writeln!(text, "  of other sites: {} rows, panes and alerts", number(counts.of_other_sites));
    }
    if counts.in_cloud > 0 {
        let parts = [
            ("arrived beside a backlog", counts.live_beside_backlog),
            ("archived", counts.archived),
            ("failures of the archive's store", counts.store_failures),
            ("deletions before delivery", counts.undelivered),
        ];
        let parts = parts.iter().filter(|(_, count)| *count > 0).map(|(what, n)| format!("; {} {what}", number(*n)));
        let _ = writeln!(text, "  in the cloud: {} records{}", number(counts.in_cloud), parts.collect::<String>());
    }
    for node in &report.nodes {
        text.push_str(&of_node(node));
    }
    let _ = writeln!(text);
    for &promise in Promise::ALL {
        let (mark, note) = verdict(report, promise);
        let _ = writeln!(text, "{}", format!("  {mark} {:<22}{note}", promise.name()).trim_end());
    }
    text.push_str(&excuses(&report.trials));
    text.push_str(&omissions(&report.omissions));
    text.push_str(&broken(report));
    text
}

/// The mark of a promise, and how much it is worth.
pub fn verdict(report: &Report, promise: Promise) -> (&'static str, String) {
    match report.verdict(promise) {
        Verdict::Kept(compared) => ("✓", format!("{} compared", number(compared))),
        Verdict::Broken => ("✗", String::new()),
        Verdict::NotTried if report.promises.contains(&promise) => ("–", "not tried".to_owned()),
        Verdict::NotTried => ("–", "(not checked)".to_owned()),
    }
}

/// How often each excuse was used, and for which faults; nothing when none was.
pub fn excuses(trials: &BTreeMap<Promise, Trial>) -> String {
    let mut all = Trial::default();
    trials.values().for_each(|trial| all.add(trial));
    let mut text = String::new();
    for (excuse, faults) in &all.excused {
        let faults: Vec<String> = faults.iter().map(|(fault, count)| format!("{fault} {}", number(*count))).collect();
        let _ = writeln!(text, "  {:<24}{} (docs/{})", excuse.name(), faults.join(", "), excuse.limit().page);
    }
    if text.is_empty() { text } else { format!("\n  excused by limits in the manual:\n{text}") }
}

/// What was not simulated; nothing when all was.
pub fn omissions<'a>(all: impl IntoIterator<Item = &'a String>) -> String {
    section("left out", all.into_iter().cloned())
}

fn section(title: &str, lines: impl Iterator<Item = String>) -> String {
    let text: String = lines.map(|line| format!("  {line}\n")).collect();
    if text.is_empty() { text } else { format!("\n  {title}:\n{text}") }
}

fn length(report: &Report, cpu: Option<Span>) -> String {
    let mut text = format!("  {} simulated", time(report.simulated_ns));
    if let Some(cpu) = cpu.filter(|cpu| cpu.0 > 0) {
        let times = report.simulated_ns as f64 / cpu.0 as f64;
        let _ = write!(text, " in {} of CPU time: {} times faster than real time", time(cpu.0 as u64), rounded(times));
    }
    text
}

fn of_node(node: &NodeReport) -> String {
    let disk = &node.disk;
    let mut text = format!(
        "  node {}: {}, {}, {} in the middle of a commit; disk at most {} of {}",
        node.name,
        plural(u64::from(node.boots), "start"),
        match disk.power_losses {
            1 => "1 power loss".to_owned(),
            many => format!("{} power losses", number(many)),
        },
        number(disk.power_losses_mid_commit),
        bytes(disk.peak_used),
        bytes(node.disk_bytes),
    );
    if let Some(hours) = node.full_after_hours {
        let _ = write!(text, "; a disk of {} lasts {} hours at this rate", bytes(node.disk_bytes), rounded(hours));
    }
    text.push('\n');
    for (why, times) in &node.failed_starts {
        let _ = writeln!(text, "    stopped unexpectedly {}: {why}", plural(*times, "time"));
    }
    text
}

/// Each broken promise with its detail; nothing when all were kept.
pub fn broken(report: &Report) -> String {
    let mut text = String::new();
    for broken in &report.broken {
        let what = broken.promise.map_or("the run failed", Promise::name);
        let node = if broken.node.is_empty() { String::new() } else { format!(" ({})", broken.node) };
        let _ = writeln!(text, "\n  ✗ {what}{node}");
        for line in broken.detail.lines() {
            let _ = writeln!(text, "    {line}");
        }
        if let Some(subject) = &broken.subject {
            let _ = writeln!(text, "    to see its way: --follow {subject}");
        }
    }
    text
}
