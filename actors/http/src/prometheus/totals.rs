//! Sums, means, extremes and counts over many devices. Their series need no labels for that, which saves most of the work.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::readings::add_exactly;
use millpond_query::{
    ApiError,
    promql::{
        eval::{LabelSet, TimeSeries},
        read::VALUES_MAX,
        times::Times,
        tree::{ALERTS, Across, Labels, Leaf, Node, Plan, TYPE},
        window::{ABSENT, is_absent},
    },
};

use super::{
    Asking, Refused, bad,
    devices::{Chosen, Devices, Sought},
    read::{self, FIRST, LINE_BYTES, VALUES},
};

/// The values of some devices at one time.
#[derive(Clone, Copy)]
struct Total {
    count: u32,
    sum: f64,
    lost: f64,
    min: f64,
    max: f64,
}

const NOTHING: Total = Total { count: 0, sum: 0.0, lost: 0.0, min: f64::NAN, max: f64::NAN };

impl Total {
    fn add(&mut self, value: f64) {
        self.count += 1;
        self.lost += add_exactly(&mut self.sum, value);
        (self.min, self.max) = (self.min.min(value), self.max.max(value));
    }

    fn value(&self, across: &Across) -> f64 {
        // The rounding error of an infinite sum is NaN.
        let sum = if self.sum.is_finite() { self.sum + self.lost } else { self.sum };
        match across {
            _ if self.count == 0 => ABSENT,
            Across::Sum => sum,
            Across::Avg => sum / f64::from(self.count),
            Across::Min => self.min,
            Across::Max => self.max,
            Across::Count => f64::from(self.count),
            _ => 1.0,
        }
    }
}

/// Replaces the aggregations of a plan that are over all devices, or by type, with their results.
pub async fn combine(
    asking: &Asking<'_>,
    devices: &Arc<Devices>,
    plan: &mut Plan,
    sought: &mut [Sought],
    all: Times,
) -> Result<(), Refused> {
    let times = plan.times(all, all).map_err(bad)?;
    for node in plan.root.totals() {
        let Node::Aggregate(aggregate) = &*node else { continue };
        let Node::Leaf(number) = aggregate.of else { continue };
        let (leaf, sought) = (&plan.leaves[number], &mut sought[number]);
        let is_one_metric = matches!(&sought.metrics[..], [metric] if metric != ALERTS);
        if !is_one_metric || leaf.shift.at.is_some() || !matches!(sought.devices, Chosen::Many(_) | Chosen::All) {
            continue;
        }
        let types = (aggregate.by != Labels::Only(Vec::new())).then_some(devices);
        let line = |(name, totals): (String, Vec<Total>)| TimeSeries {
            labels: LabelSet::from_iter((!name.is_empty()).then(|| (TYPE.into(), name))),
            values: totals.iter().map(|total| total.value(&aggregate.across)).collect(),
        };
        let totals = totals(asking, types, leaf, sought, times[number]).await?;
        sought.devices = Chosen::Combined(totals.into_iter().map(line).collect());
        *node = Node::Leaf(number);
    }
    Ok(())
}

/// The totals of each type, or of all devices. They are read at once if they are few, and otherwise in parts.
async fn totals(
    asking: &Asking<'_>,
    types: Option<&Arc<Devices>>,
    leaf: &Leaf,
    sought: &Sought,
    all: Times,
) -> Result<BTreeMap<String, Vec<Total>>, Refused> {
    let (mut totals, mut gauge) = (BTreeMap::<String, Vec<Total>>::new(), asking.meter.gauge());
    let mut done = 0;
    let mut count_max = all.count;
    let mut count = match &sought.devices {
        Chosen::Many(names) => (VALUES / 2 / names.len()).max(FIRST),
        _ => all.count,
    };
    while done < all.count {
        let (part, meter) =
            (Times { first: all.at(done), count: count.min(all.count - done), ..all }, asking.meter.part());
        let values_max = if done == 0 && count > FIRST { VALUES } else { VALUES_MAX };
        let mut values = match read::values(asking, leaf, sought, (all, part), values_max, &meter).await {
            Err(refused) if refused.is_about_size() && part.count > 1 => {
                count_max = part.count / 2;
                count = count_max.min(FIRST);
                continue;
            }
            values => values?,
        };
        count = read::next_count(values.per_time(part.count) / 2, count).min(count_max);
        let (function, types) = (leaf.function, types.cloned());
        let added = asking.compute(values.points(), move || {
            for (_, device, values) in values.applied(function) {
                let name = types.as_ref().and_then(|types| types.type_of(&device)).unwrap_or_default();
                let row = totals.entry(name.to_owned()).or_insert_with(|| vec![NOTHING; all.count]);
                row[done..]
                    .iter_mut()
                    .zip(values)
                    .filter(|(_, value)| !is_absent(*value))
                    .for_each(|(to, value)| to.add(value));
            }
            totals
        });
        totals = added.await.ok_or_else(|| ApiError::Failed("the evaluation failed".into()))?;
        gauge.reach(totals.len() * (LINE_BYTES + all.count * size_of::<Total>()))?;
        done += part.count;
    }
    Ok(totals)
}
