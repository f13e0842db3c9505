//! Checks of the machine: clock, disk and wear.

use std::path::Path;

use millpond_actors::journal::pace::Limit;
use millpond_core::{age::EARLIEST, time::Span};
use millpond_env::{Env, Medium};

use super::{Subject, finding::Report, shown};
use crate::{
    commands::sim::words,
    world::{self, os},
};

/// Syncs that are measured.
const SYNCS: usize = 8;
/// A slower disk delays acknowledgements noticeably.
const SLOW_SYNC: Span = Span::from_millis(50);
const TEST_FILE: &str = "doctor.tmp";
/// Free space below which the node is about to delete events early: a tenth of the disk, but at most this.
const FREE_BYTES: u64 = 512 << 20;
const YEARS_MIN: u64 = 3;
/// A shorter uptime is too little to extrapolate to a day.
const UPTIME_S_MIN: f64 = 600.0;
const DAY_S: f64 = 86_400.0;

pub async fn check(subject: &Subject, root: &Path, report: &mut Report) {
    clock(subject, report);
    let data = subject.data.as_deref().unwrap_or(Path::new("."));
    space(subject, data, report);
    if subject.data.is_some() {
        syncs(&subject.env, report).await;
    }
    let medium = world::medium(root, data);
    budget(subject, medium, report);
    written(root, data, medium, report);
    flash(root, report);
}

fn clock(subject: &Subject, report: &mut Report) {
    let now = subject.env.wall();
    let why = "Events without a time get the node's time, and windows close by it.";
    if now < EARLIEST {
        report.find("clock", format!("it shows {now}"), why, "timedatectl set-ntp true");
    } else if os::clock_synchronization().is_some_and(|clock| !clock.is_synchronized) {
        report.find("clock", "no time server synchronizes it", why, "timedatectl set-ntp true");
    }
}

fn space(subject: &Subject, data: &Path, report: &mut Report) {
    let Ok(space) = os::disk_space(data) else { return };
    let (free, total) = (words::bytes(space.free), words::bytes(space.total));
    if space.free < FREE_BYTES.min(space.total / 10) {
        let why = "When the disk is full, the node deletes its oldest events early, or refuses new ones.";
        report.find(
            "disk",
            format!("{free} of {total} are free"),
            why,
            format!("du -xh {} | sort -h | tail", shown(data)),
        );
    } else {
        report.note("disk", format!("{free} of {total} are free"));
    }
    let Some(config) = &subject.config else { return };
    let classes = &config.retention;
    let limit = [classes.alert, classes.state, classes.pane, classes.raw]
        .iter()
        .map(|class| class.max_bytes)
        .fold(0, u64::saturating_add);
    if limit > space.total {
        let what = format!("[retention] allows {}, and the whole disk has {total}", words::bytes(limit));
        let why = "The journal grows until the disk is full, which other programs notice too.";
        report.find("retention", what, why, format!("millpond edge --set retention.raw.max_bytes={}", space.total / 2));
    }
}

/// Measures how long the disk needs to store something durably.
async fn syncs(env: &Env, report: &mut Report) {
    let (disk, clock) = (env.disk.clone(), env.clock.clone());
    let measure = move || -> std::io::Result<Vec<Span>> {
        let device = disk.open(TEST_FILE)?;
        let mut times = Vec::new();
        for at in 0..SYNCS as u64 {
            let start = clock.now();
            device.write(at * 4096, &[7; 4096])?;
            device.sync()?;
            times.push(clock.now().since(start));
        }
        drop(device);
        disk.remove(TEST_FILE)?;
        times.sort_unstable();
        Ok(times)
    };
    match env.unblock(measure).await {
        Some(Ok(times)) => {
            let median = times[times.len() / 2];
            let what = format!("it stores {:.0} times per second durably", 1.0 / median.as_secs_f64().max(1e-6));
            if median > SLOW_SYNC {
                let why = "Each acknowledgement to a device waits for the disk.";
                report.find("disk speed", what, why, "millpond backup DIRECTORY_ON_A_FASTER_DISK");
            } else {
                report.note("disk speed", what);
            }
        }
        Some(Err(error)) => {
            let why = "The node cannot store events.";
            report.find("disk", format!("the data directory cannot be written: {error}"), why, "dmesg | tail");
        }
        None => {}
    }
}

/// When acknowledgements wait to save the disk.
fn budget(subject: &Subject, medium: Medium, report: &mut Report) {
    let settings = subject.config.as_ref().map(|config| config.store.clone()).unwrap_or_default();
    let disk = match medium {
        Medium::Card { bytes } => format!("an SD card, eMMC memory or USB drive of {}", words::bytes(bytes)),
        Medium::Ssd { bytes } => format!("an SSD or virtual disk of {}", words::bytes(bytes)),
        Medium::Lasting => "a medium that writes do not wear".to_owned(),
        Medium::Unknown => "an unknown medium".to_owned(),
    };
    let choice = match Limit::of(&settings, medium) {
        Limit::None => "commits wait only to gather events".to_owned(),
        Limit::Linger(linger) => format!("small commits are {linger} apart (store.linger)"),
        Limit::BytesPerDay(bytes) => {
            format!("commits wait longer beyond {} per day (store.write_bytes_per_day)", words::bytes(bytes))
        }
    };
    report.note("write budget", format!("the data is on {disk}; {choice}"));
}

/// How long flash memory lasts at the present rate of writes.
fn written(root: &Path, data: &Path, medium: Medium, report: &mut Report) {
    let Some((major, minor)) = os::device_of(data) else { return };
    let device = root.join(format!("sys/dev/block/{major}:{minor}"));
    let number = |text: Option<&str>| text?.parse::<u64>().ok();
    let stat = read(&device.join("stat")).unwrap_or_default();
    // See Documentation/block/stat.rst in Linux: sectors of 512 bytes since the start.
    let sectors = number(stat.split_whitespace().nth(6));
    let uptime = read(&root.join("proc/uptime")).and_then(|text| text.split_whitespace().next()?.parse::<f64>().ok());
    let (Some(sectors), Some(life), Some(uptime)) = (sectors, medium.life_bytes(), uptime) else { return };
    if uptime < UPTIME_S_MIN || life == 0 {
        return;
    }
    let per_day = ((sectors * 512) as f64 * DAY_S / uptime) as u64;
    let years = life / per_day.max(1) / 365;
    let what = format!("all programs together write {} to the disk per day", words::bytes(per_day));
    if years < YEARS_MIN {
        let time = if years == 0 { "a year".to_owned() } else { format!("{} years", years + 1) };
        let why = format!("An SD card or SSD of this size may fail within {time}.");
        report.find("disk wear", what, why, "millpond edge --set store.linger=500ms");
    } else {
        report.note("disk wear", format!("{what}; flash memory of this size lasts for about {} years", years.min(50)));
    }
}

/// What eMMC memory reports about itself.
fn flash(root: &Path, report: &mut Report) {
    let blocks = root.join("sys/block");
    for name in os::names_in(&blocks) {
        let read = |file: &str| read(&blocks.join(&name).join("device").join(file));
        let hex = |text: &str| u32::from_str_radix(text.trim_start_matches("0x"), 16).ok();
        // In steps of ten percent, for two kinds of memory.
        let used = read("life_time").and_then(|text| text.split_whitespace().filter_map(hex).max()).unwrap_or(0);
        // 1 is normal, 2 means that 80% of the reserve is used, and 3 that 90% is.
        let reserve = read("pre_eol_info").and_then(|text| hex(text.trim())).unwrap_or(0);
        if used >= 9 || reserve >= 2 {
            let what = format!("{name} reports that {}% of its life is used", (used * 10).clamp(80, 100));
            let why = "Worn flash memory loses data or becomes read-only without warning.";
            report.find("disk wear", what, why, "millpond backup DIRECTORY_ON_ANOTHER_DISK");
        }
    }
}

fn read(path: &Path) -> Option<String> {
    os::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}
