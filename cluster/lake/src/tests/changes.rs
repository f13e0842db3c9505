//! Machines that send only the values that have changed.

use super::{
    faulty::{Fault, Faulty},
    *,
};
use crate::Lifecycle;

const KEEP: Lifecycle = Lifecycle { warm: Span::from_secs(30 * 86_400), cold: Span::from_secs(365 * 86_400) };

/// Each tag wanders in steps of a tenth. An event has a few of them, at an uneven time.
struct Machines {
    dice: u64,
    names: Vec<&'static str>,
    levels: Vec<Vec<i64>>,
    records: u64,
    values: u64,
}

impl Machines {
    fn new(machines: usize, tags: usize) -> Machines {
        let names = (0..tags).map(|tag| &*format!("tag_{tag}").leak()).collect();
        Machines { dice: 1, names, levels: vec![vec![500; tags]; machines], records: 0, values: 0 }
    }

    fn below(&mut self, end: usize) -> usize {
        self.dice = self.dice.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (self.dice >> 33) as usize % end
    }

    fn piece(&mut self, machine: usize, ms: i64) -> Piece {
        let count = 1 + self.below(20);
        let tags = std::collections::BTreeSet::from_iter((0..count).map(|_| self.below(self.names.len())));
        let mut cells = Vec::new();
        for tag in tags {
            self.levels[machine][tag] += [-2, -1, 1, 2][self.below(4)];
            cells.push((self.names[tag], Cell::F64(self.levels[machine][tag] as f64 / 10.0)));
        }
        self.values += cells.len() as u64;
        self.records += 1;
        // No reading is bad.
        let ms = (ms + self.below(1000) as i64) / 7 * 7 + 1;
        piece(self.records, &[Event { device: format!("machine-{machine}"), ms, seq: None, cells }])
    }

    /// Archives the day in 24 rounds, and closes it.
    async fn archive(&mut self, lake: &Lake, every_ms: i64) -> Vec<Piece> {
        let mut all = Vec::new();
        for hour in 0..24 {
            let first = self.records + 1;
            let start = T0 + hour * DAY_MS / 24;
            let mut pieces = Vec::new();
            for ms in (start + 7..start + DAY_MS / 24).step_by(every_ms as usize) {
                pieces.extend((0..self.levels.len()).map(|machine| self.piece(machine, ms)));
            }
            lake.append(&pieces, &[taken(first, self.records)], start).await.unwrap();
            all.append(&mut pieces);
        }
        let before = lake.newest().number;
        lake.keep_in_order(T0 + 2 * DAY_MS, KEEP).await.unwrap();
        assert_eq!(lake.newest().number, before + 1);
        all
    }
}

#[test]
fn a_day_of_twenty_machines_is_a_few_small_files() {
    block_on(async {
        let lake = Lake::open(memory(), Options::default()).await.unwrap();
        let mut machines = Machines::new(20, 100);
        machines.archive(&lake, 30_000).await;
        let commit = lake.newest();
        let bytes_a_value = commit.bytes() as f64 / machines.values as f64;
        println!("{} values in {} files, at {bytes_a_value:.2} bytes each", machines.values, commit.files());
        assert_eq!(commit.rows(), machines.records);
        assert!(commit.files() <= 20 && bytes_a_value <= 5.0);
    });
}

#[test]
fn merged_events_keep_their_own_metrics() {
    block_on(async {
        let lake = Lake::open(memory(), Options::default()).await.unwrap();
        let pieces = Machines::new(3, 400).archive(&lake, 600_000).await;
        assert_rows(&lake, &pieces).await;
    });
}

#[test]
fn ten_times_the_metrics_cost_at_most_twelve_times_the_uploads() {
    let cost = async |tags: usize| {
        let counted = Faulty::new(memory(), u64::MAX, Fault::Refused);
        let lake = Lake::open(Arc::new(counted.clone()), Options::default()).await.unwrap();
        Machines::new(2, tags).archive(&lake, 18_000_000 / tags as i64).await;
        lake.publish().await.unwrap();
        [counted.operations(), counted.bytes()]
    };
    let [few, many] = [100, 1000].map(|tags| block_on(cost(tags)));
    println!("requests and bytes with 100 metrics: {few:?}, and with 1,000: {many:?}");
    assert!(many[0] <= 12 * few[0] && many[1] <= 12 * few[1]);
}
