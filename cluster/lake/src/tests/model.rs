//! Two nodes do all that they can in any order, on a store that rots. Each row is there once, or a loss names it.

use proptest::prelude::*;

use super::*;
use crate::{Lifecycle, names};

#[derive(Clone, Debug)]
enum Step {
    /// So many new records, after so many that the ledger has.
    Append(u64, u64),
    Refresh,
    Compact,
    Age,
    Sweep,
    Rehome(bool),
    Forget(u8),
    Rot(prop::sample::Index),
    /// Offers one of two halves of the records again.
    Restore(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (1..4_u64, 0..3_u64).prop_map(|(new, old)| Step::Append(new, old)),
        2 => Just(Step::Refresh),
        2 => Just(Step::Compact),
        1 => Just(Step::Age),
        1 => Just(Step::Sweep),
        1 => any::<bool>().prop_map(Step::Rehome),
        1 => (0..3_u8).prop_map(Step::Forget),
        2 => any::<prop::sample::Index>().prop_map(Step::Rot),
        2 => any::<bool>().prop_map(Step::Restore),
    ]
}

const NOW: i64 = T0 + 3 * DAY_MS;

struct Model {
    store: Arc<dyn ObjectStore>,
    last: u64,
    forgotten: Vec<String>,
}

impl Model {
    async fn act(&mut self, lake: &Lake, step: Step) -> crate::Result<()> {
        match step {
            Step::Append(new, old) => {
                let first = self.last + 1 - old.min(self.last);
                let last = self.last + new;
                lake.append(&records(first, last), &[taken(first, last)], NOW).await?;
                self.last = last;
            }
            Step::Refresh => drop(lake.refresh().await?),
            Step::Compact => drop(lake.compact(NOW).await?),
            Step::Age => {
                let lifecycle = Lifecycle { warm: Span::from_secs(36 * 3600), cold: Span::from_secs(99 * 86_400) };
                lake.age(NOW, lifecycle).await?;
            }
            Step::Sweep => {
                pass_commits(lake, NOW).await;
                lake.sweep(NOW + DAY_MS).await?;
            }
            Step::Rehome(away) => while lake.rehome(&|_| if away { "other" } else { TENANT }.into(), NOW).await? {},
            Step::Forget(number) => {
                let device = format!("press-{number}");
                lake.refresh().await?;
                for tenant in [TENANT, "other"] {
                    lake.forget(tenant, None, &device, NOW).await?;
                }
                self.forgotten.push(device);
            }
            Step::Rot(which) => {
                let paths = objects(&self.store, "").await;
                if let Some(path) = paths.get(which.index(paths.len().max(1))).filter(|path| *path != names::PROOF) {
                    rot(&self.store, path).await;
                }
                // Another object may rot when this one has been repaired.
                let checker = open(&self.store).await;
                checker.scrub().await?;
                checker.remove_damaged(NOW).await?;
            }
            Step::Restore(early) => {
                let (first, last) = if early { (1, self.last / 2) } else { (self.last / 2 + 1, self.last) };
                if first <= last {
                    lake.restore(&records(first, last), &[taken(first, last)], NOW).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the number of missing rows.
    async fn check(&self) -> usize {
        let lake = open(&self.store).await;
        let mut expected = said(&records(1, self.last));
        expected.retain(|said| !self.forgotten.contains(&said.1));
        for mut row in rows(&lake).await {
            row.0 = TENANT.to_owned();
            expected.remove(expected.binary_search(&row).unwrap_or_else(|_| panic!("{row:?} is one too many")));
        }
        let commit = lake.newest();
        for row in &expected {
            assert!(commit.losses.iter().any(|loss| (loss.min_time.0..=loss.max_time.0).contains(&row.2)), "{row:?}");
        }
        assert!(commit.losses.iter().flat_map(|loss| loss.rows).sum::<u64>() >= expected.len() as u64);
        expected.len()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(millpond_features::cases(60)))]
    #[test]
    fn each_row_is_there_once_or_named_as_lost(steps in prop::collection::vec((0..2_usize, step()), 1..30)) {
        block_on(async {
            let mut model = Model { store: memory(), last: 0, forgotten: Vec::new() };
            let nodes = [open(&model.store).await, open(&model.store).await];
            for (node, step) in steps {
                // A node that has not seen a sweep or a loss fails on what no longer exists.
                if let Err(error) = model.act(&nodes[node], step).await {
                    assert!(error.is_damage(), "{error}");
                    nodes[node].refresh().await.unwrap();
                    nodes[node].remove_damaged(NOW).await.unwrap();
                }
                model.check().await;
            }
            nodes[0].refresh().await.unwrap();
            for early in [true, false] {
                model.act(&nodes[0], Step::Restore(early)).await.unwrap();
            }
            assert_eq!(model.check().await, 0);
        });
    }
}
