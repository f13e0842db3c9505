//! Compares searches with collectors that get every row, one by one and in order of arrival.

use futures_util::FutureExt;
use millpond_core::readings::{Run, Values};
use millpond_query::{
    Aggregation, Collector, Form, WHOLE_EVENTS,
    series::{By, Selection, SeriesQuery, question},
};
use proptest::prelude::*;

use super::{
    faulty::{Fault, Faulty},
    *,
};
use crate::{Source, search::AHEAD};

fn naive(pieces: &[Piece], site: Option<&str>, query: &Query) -> PartialResult {
    let mut collectors = BTreeMap::new();
    for Piece { site, record, batch, .. } in pieces.iter().filter(|piece| site.is_none_or(|site| *site == *piece.site))
    {
        let collector = collectors.entry(Source::of(site, record)).or_insert_with(|| Collector::new(query).unwrap());
        for (device, row) in batch.runs().iter().flat_map(|run| run.rows().map(|row| (batch.device(run), row))) {
            if !collector.wants(device) {
                continue;
            }
            let columns = batch.shape.metrics().iter().zip(&batch.columns);
            let cells =
                &Vec::from_iter(columns.filter_map(|(metric, column)| Some((&*metric.name, column.value(row)?))));
            let (time, seq, marks, order) = (batch.times[row], batch.seq(row), batch.marks_of(row), record.seq.0);
            if query.form == Form::Events {
                collector
                    .add_event(&millpond_core::readings::Event { device, time, seq, marks, cells, order })
                    .unwrap();
            }
            for (metric, value) in cells
                .iter()
                .filter(|(metric, _)| query.form == Form::Newest || query.metrics.iter().any(|wanted| wanted == metric))
            {
                let (times, values, marks) = (&[time.0], Values::Any(std::slice::from_ref(value)), &[marks]);
                collector.add(&Run { device, metric, unit: "", times, values, marks, order }).unwrap();
            }
        }
    }
    let mut all = Collector::new(query).unwrap().finish();
    collectors.into_values().for_each(|collector| millpond_query::join(&mut all, collector.finish()));
    all
}

/// What a client gets.
fn shown(query: &Query, found: PartialResult) -> String {
    if let PartialResult::Rows(rows) = found {
        return format!("{:?}", rows.answer(query, usize::MAX));
    }
    let answer = millpond_query::answer(query, found);
    if query.form != Form::Newest {
        return format!("{answer:?}");
    }
    let events = answer.points.iter().map(|(_, event)| (event["metrics"].as_object().unwrap().keys().next(), event));
    format!("{:?}", BTreeMap::from_iter(events))
}

pub async fn check(lake: &Lake, pieces: &[Piece], site: Option<&str>, query: &Query) {
    let found = find(lake, site, query).await.unwrap();
    assert_eq!(shown(query, found), shown(query, naive(pieces, site, query)), "{query:?}");
}

/// A query of every kind, with the range and the limit of `base`.
pub fn kinds(base: &Query, step: Option<Span>) -> Vec<Query> {
    use QueryAggregate::{Count, First, Last, Max, Mean};
    let mut all = vec![Query { form: Form::Newest, limit: 1000, ..base.clone() }];
    for metric in ["temperature", "state", WHOLE_EVENTS] {
        for (newest_first, page_bytes) in [(false, None), (true, None), (false, Some(2000)), (true, Some(2000))] {
            let form = if metric == WHOLE_EVENTS { Form::Events } else { Form::MarkedPoints };
            all.push(Query { form, newest_first, page_bytes, ..base.clone().with_metric(metric) });
        }
    }
    for aggregate in [Count, Mean, Max, First, Last] {
        let query = Query { form: Form::steps(aggregate, step), ..base.clone() };
        for (devices, by) in
            [(vec![], By::None), (vec!["press-*"], By::Device), (vec!["press-0", "press-3"], By::Device)]
        {
            let selection =
                Selection { devices: devices.into_iter().map(Into::into).collect(), by, ..Selection::default() };
            let asked = SeriesQuery { selection, query: query.clone(), series_max: 100, values_max: usize::MAX };
            all.push(question(&asked, Vec::new()));
        }
        let form = Form::Steps(Aggregation { includes_end: true, ..Aggregation::of(aggregate, step) });
        all.extend([Query { form, ..query.clone() }, query]);
    }
    all
}

/// Messages: the node that gets one, and its rows of (device, second, value).
type Input = Vec<(u8, Vec<(u8, i64, i8)>)>;

/// Times are multiples of `grid` seconds. Sequence numbers decrease, so they are not the order of arrival.
fn pieces_of(input: &Input, nodes: u8, grid: i64) -> Vec<Piece> {
    let (mut pieces, mut seq) = (Vec::new(), 10_000);
    for (node, rows) in input {
        let event = |(device, s, value): &(u8, i64, i8)| {
            seq -= 1;
            let cell = match *value {
                ..-100 => ("state", Cell::Text(["idle", "running"][usize::from(value % 2 == 0)])),
                _ if rows.len() % 4 == 0 => ("temperature", Cell::I64((*value).into())),
                127 => ("temperature", Cell::F64(f64::INFINITY)),
                126 => ("temperature", Cell::F64(f64::NAN)),
                _ => ("temperature", Cell::F64(f64::from(*value) / 10.0)),
            };
            let cells = vec![("other", Cell::I64(3)), cell];
            Event { device: format!("press-{device}"), ms: T0 + s / grid * grid * 1000, seq: Some(seq), cells }
        };
        for batch in batches(&Vec::from_iter(rows.iter().map(event))) {
            let record = RecordId { origin: Origin([node % nodes; 16]), ..record(pieces.len() as u64 + 1) };
            let site = if node % nodes == 2 { "south" } else { "north" }.into();
            pieces.push(Piece { tenant: TENANT.into(), site, record, batch, left_out: Default::default() });
        }
    }
    pieces
}

async fn append(lake: &Lake, pieces: &[Piece]) {
    let of = |Piece { site, record, .. }: &Piece| Taken {
        site: site.clone(),
        origin: record.origin,
        ..taken(record.seq.0, record.seq.0)
    };
    lake.append(pieces, &Vec::from_iter(pieces.iter().map(of)), T0).await.unwrap();
}

fn at(s: i64) -> Timestamp {
    Timestamp::from_millis(T0 + s * 1000)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(millpond_features::cases(48)))]
    #[test]
    fn a_search_finds_what_a_site_would(
        input in prop::collection::vec((0u8..3, prop::collection::vec((0u8..4, 0i64..120_000, any::<i8>()), 1..300)), 1..6),
        nodes in 1u8..4, grid in prop::sample::select(&[1i64, 300, 20_000][..]), together in 1usize..5,
        start in -50_000i64..100_000, length in 1i64..300_000, step in prop::option::of(1i64..100_000), limit in 1usize..200,
        site in prop::option::of(Just("north")), is_all_good in any::<bool>(),
    ) {
        block_on(async {
            let (lake, mut pieces) = (open(&memory()).await, pieces_of(&input, nodes, grid));
            pieces.iter_mut().filter(|_| is_all_good).for_each(|piece| piece.batch.marks.clear());
            for some in pieces.chunks(together) {
                append(&lake, some).await;
            }
            append(&lake, &[Piece { tenant: "rival".into(), ..records(9999, 9999).remove(0) }]).await;
            let base = Query { start: at(start), end: at(start + length), limit, ..temperatures() };
            for _ in ["as appended", "merged"] {
                for query in kinds(&base, step.map(Span::from_secs)) {
                    check(&lake, &pieces, site, &query).await;
                }
                lake.compact(T0 + 10 * DAY_MS).await.unwrap();
            }
        });
    }
}

/// The lake in a store, and the count of its operations.
async fn counted(store: &Arc<dyn ObjectStore>) -> (Lake, Faulty) {
    let faulty = Faulty::new(store.clone(), u64::MAX, Fault::Hangs);
    (Lake::open(Arc::new(faulty.clone()), Options::default()).await.unwrap(), faulty)
}

/// A device that sends every ten seconds for a day, so that its row group has hourly sums.
#[tokio::test]
async fn stored_sums_come_to_the_same_as_their_values() {
    let seconds = (0..86_400).step_by(10).filter(|s| s % 7_000 > 900 && !is_bad(T0 + s * 1000));
    let events = seconds.map(|s| event("press-1", T0 + s * 1000, s as u64, (s * 7919 % 1013) as f64 / 10.0));
    let ((lake, store), mut pieces) = (counted(&memory()).await, [piece(1, &Vec::from_iter(events))]);
    pieces[0].batch.marks.clear();
    append(&lake, &pieces).await;
    assert!(lake.footer(&files(&lake).await[0]).await.unwrap().hours(0).is_some());
    let before = store.operations();
    check(&lake, &pieces, None, &Query { form: Form::steps(QueryAggregate::Sum, None), ..temperatures() }).await;
    assert_eq!(store.operations(), before, "the footer has the sum of the day");
    for (start, end, step) in
        [(0, 86_400, Some(7200)), (1_234, 80_000, Some(3600)), (5, 20_000, Some(10_000)), (7_201, 50_000, None)]
    {
        for query in kinds(&Query { start: at(start), end: at(end), ..temperatures() }, step.map(Span::from_secs)) {
            check(&lake, &pieces, None, &query).await;
        }
    }
}

#[tokio::test]
async fn reads_grow_neither_with_the_devices_nor_with_the_days_beyond_a_page() {
    let (lake, store) = counted(&memory()).await;
    for day in 0..30 {
        let events = (0..1000).map(|n| event(&format!("press-{}", n % 50), T0 + day * DAY_MS + n, n as u64, 1.0));
        append(&lake, &[piece(day as u64 + 1, &Vec::from_iter(events))]).await;
    }
    values(&lake, &temperatures()).await.unwrap();
    let reads = async |query: &Query| {
        let before = store.operations();
        find(&lake, None, query).await.unwrap();
        store.operations() - before
    };
    for query in kinds(&Query { limit: 5, ..temperatures() }, None) {
        let most = if query.aggregation().is_some() { 30 } else { AHEAD as u64 };
        assert!(reads(&query).await <= most, "{query:?}");
    }
}

#[tokio::test]
async fn the_files_of_a_day_are_read_at_the_same_time() {
    let store = memory();
    let lake = open(&store).await;
    for number in 1..=20 {
        let piece = piece(number, &[event("press-1", T0 + number as i64, number, 20.0)]);
        lake.append(&[piece], &[taken(number, number)], T0).await.unwrap();
    }
    let hanging = async |at| {
        let faulty = Faulty::new(store.clone(), at, Fault::Hangs);
        (open(&(Arc::new(faulty.clone()) as Arc<dyn ObjectStore>)).await, faulty)
    };
    let to_open = hanging(u64::MAX).await.1.operations();
    let (lake, faulty) = hanging(to_open + 1).await;
    assert!(values(&lake, &temperatures()).now_or_never().is_none());
    assert_eq!(faulty.operations() - to_open, AHEAD as u64);
}
