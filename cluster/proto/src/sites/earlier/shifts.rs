//! How version 0.4 brings the stored shifts of a site to its cloud.
//!
//! They are state, not a stream. A node offers a digest of each block of a machine's days. The cloud responds with the
//! stamps of the blocks that differ, and gets the days that are newer. So the first node of a site sends a day, the others
//! only offer it, and a cloud that was restored from a backup gets all days again.

use std::collections::BTreeMap;

use millpond_core::plant::{
    clock::Date,
    ledger::{Packed, Stamp, Stamps},
};
use serde::{Deserialize, Serialize};

pub const BLOCKS_MAX: usize = 200;
const BLOCK_DAYS: i32 = 32;

pub type Differing = Vec<(usize, Vec<(Date, Stamp)>)>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Offer(Vec<Block>),
    Store(Vec<Packed>),
    /// For a site that has lost days: requests the cloud's blocks, from after one on.
    List(Option<Block>),
    /// Requests the first of the days that are newer than those in the site's response to these blocks.
    Fetch(Vec<Block>, Differing),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The indexes of the offered blocks that differ, each with the cloud's days.
    Differs(Differing),
    Blocks(Vec<Block>),
    Days(Vec<Packed>),
    Stored,
    Refused(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Block {
    machine: String,
    first: Date,
    digest: u64,
}

/// What one connection has brought to the cloud.
#[derive(Debug, Default)]
pub struct Sender {
    /// The digests, by machine and first day.
    delivered: BTreeMap<String, BTreeMap<Date, u64>>,
}

impl Block {
    fn days<'a>(&self, stamps: &'a Stamps) -> impl Iterator<Item = (Date, Stamp)> + use<'a> {
        let dates = self.first..=self.first.plus(BLOCK_DAYS - 1);
        let days = stamps.get(&self.machine).into_iter().flat_map(move |days| days.range(dates.clone()));
        days.map(|(date, stamp)| (*date, *stamp))
    }
}

fn digest(days: impl Iterator<Item = (Date, Stamp)>) -> u64 {
    days.fold(0, |digest, (_, stamp)| (digest.rotate_left(23) ^ stamp.0).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// The cloud's response to [`Request::Offer`].
pub fn compare(stamps: &Stamps, offered: &[Block]) -> Response {
    let blocks = offered.iter().take(BLOCKS_MAX).enumerate();
    let differing = blocks.filter(|(_, block)| digest(block.days(stamps)) != block.digest);
    Response::Differs(differing.map(|(at, block)| (at, block.days(stamps).collect())).collect())
}

fn blocks_of(stamps: &Stamps, machine: &str) -> impl Iterator<Item = Block> {
    let days = &stamps[machine];
    let first_of = |date: &Date| date.plus(-date.0.rem_euclid(BLOCK_DAYS));
    let next = move |date: &&Date| {
        days.range(first_of(date).plus(BLOCK_DAYS)..).map(|(later, _)| later).find(|later| later > date)
    };
    std::iter::successors(days.keys().next(), next).map(move |date| {
        let mut block = Block { machine: machine.to_owned(), first: first_of(date), digest: 0 };
        block.digest = digest(block.days(stamps));
        block
    })
}

/// The cloud's response to [`Request::List`].
pub fn list(stamps: &Stamps, after: Option<&Block>) -> Response {
    let machines = stamps.keys().filter(|machine| after.is_none_or(|after| **machine >= after.machine));
    let is_later =
        |block: &Block| after.is_none_or(|after| (&block.machine, block.first) > (&after.machine, after.first));
    Response::Blocks(
        machines.flat_map(|machine| blocks_of(stamps, machine)).filter(is_later).take(BLOCKS_MAX).collect(),
    )
}

/// The days that the other side lacks, or has in an earlier version.
pub fn wanted(stamps: &Stamps, offered: &[Block], differing: &[(usize, Vec<(Date, Stamp)>)]) -> Vec<(String, Date)> {
    let mut wanted = Vec::new();
    for (at, known) in differing {
        let Some(block) = offered.get(*at) else { continue };
        let is_newer = |(date, stamp): &(Date, Stamp)| !known.iter().any(|(of, theirs)| of == date && theirs >= stamp);
        wanted.extend(block.days(stamps).filter(is_newer).map(|(date, _)| (block.machine.clone(), date)));
    }
    wanted
}

impl Sender {
    /// The next blocks that have changed since they were delivered.
    pub fn offer(&self, stamps: &Stamps, is_permitted: impl Fn(&str) -> bool) -> Vec<Block> {
        let is_new = |block: &Block| {
            self.delivered.get(&block.machine).and_then(|known| known.get(&block.first)) != Some(&block.digest)
        };
        let machines = stamps.keys().filter(|machine| is_permitted(machine));
        machines.flat_map(|machine| blocks_of(stamps, machine)).filter(is_new).take(BLOCKS_MAX).collect()
    }

    /// The cloud has all that it wanted of these blocks.
    pub fn delivered(&mut self, blocks: Vec<Block>) {
        for Block { machine, first, digest } in blocks {
            self.delivered.entry(machine).or_default().insert(first, digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of days that are sent.
    fn deliver(sender: &mut Sender, site: &Stamps, cloud: &mut Stamps) -> usize {
        let mut sent = 0;
        loop {
            let blocks = sender.offer(site, |machine| machine != "secret");
            if blocks.is_empty() {
                return sent;
            }
            let Response::Differs(differing) = compare(cloud, &blocks) else { panic!("it is compared") };
            for (machine, date) in wanted(site, &blocks, &differing) {
                cloud.entry(machine.clone()).or_default().insert(date, site[&machine][&date]);
                sent += 1;
            }
            sender.delivered(blocks);
        }
    }

    #[test]
    fn only_permitted_days_are_sent_that_the_cloud_lacks() {
        let days = BTreeMap::from_iter((20_000..24_000).map(|day| (Date(day), Stamp(day as u64))));
        let mut site = Stamps::from(["press", "saw", "secret"].map(|machine| (machine.to_owned(), days.clone())));
        let mut cloud = Stamps::new();
        let mut sender = Sender::default();
        assert_eq!(deliver(&mut sender, &site, &mut cloud), 8000);
        assert_eq!(deliver(&mut Sender::default(), &site, &mut cloud), 0);

        site.get_mut("saw").unwrap().extend([(Date(20_100), Stamp(90_000)), (Date(20_101), Stamp(90_000))]);
        cloud.get_mut("saw").unwrap().insert(Date(20_101), Stamp::ERASED);
        assert_eq!(deliver(&mut sender, &site, &mut cloud), 1);
    }
}
