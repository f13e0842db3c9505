use millpond_api::audit::Author;
use millpond_core::{schema::Pattern, time::Timestamp};
use millpond_env::testing::{self, Memory};
use serde_json::json;

use super::{
    pending::{ADDRESSES_MAX, KINDS_MAX, PERIOD, WAITING_BYTES_MAX, Write},
    streams::Excess,
    *,
};
use crate::{
    DataPlane,
    data_plane::tests::{open_plane, settings},
};

const NOON: Timestamp = Timestamp(1_760_000_000_000_000_000);

async fn start(memory: &Memory) -> (DataPlane, Trail) {
    let mut settings = settings(1);
    settings.retention.audit.max_bytes = 64 << 10;
    let node = open_plane(testing::env(memory), settings).await.unwrap();
    let trail = Trail::open(&node).unwrap();
    (node, trail)
}

fn change(object: &str) -> AuditRecord {
    AuditRecord::new(Author { login: "anna".into(), ..Author::default() }, "PUT", object)
}

fn guess(login: usize, address: usize) -> AuditRecord {
    let author = Author { login: format!("user-{login}"), address: format!("10.0.0.{address}"), ..Author::default() };
    AuditRecord { outcome: AuditOutcome::Refused, is_unauthenticated: true, ..AuditRecord::new(author, "login", "") }
}

fn pending() -> Pending {
    Pending::new(rand::SeedableRng::seed_from_u64(1))
}

fn added(pending: &Pending) -> Vec<(u64, AuditRecord)> {
    let record = |write| match write {
        Write::Add(stream, _, json) => Some((stream.number, serde_json::from_slice(&json).unwrap())),
        Write::End(_) => None,
    };
    pending.waiting().into_iter().filter_map(record).collect()
}

fn run(site: &str, share: Share, after: i64, positions: impl IntoIterator<Item = i64>) -> Run {
    let records = positions.into_iter().map(|at| (at, json!(change(&format!("{site}/{at}"))))).collect();
    let number = u64::from(site.bytes().next().unwrap_or_default()) + share as u64;
    Run { stream: StreamId { site: site.into(), share, number }, node: "north".into(), after, records }
}

async fn objects(trail: &Trail, asked: AuditQuery) -> Vec<String> {
    let page = trail.records(AuditQuery { limit: 1000, ..asked }).await.unwrap();
    page.records.into_iter().map(|record| record.object).collect()
}

#[test]
fn a_flood_of_failed_logins_becomes_few_records_that_count_all() {
    let mut pending = pending();
    for at in 0..20_000 {
        assert_eq!(pending.add(Mono(0), NOON, guess(at % 5000, at % 250), None), None);
    }
    assert_eq!(added(&pending).len(), KINDS_MAX);
    pending.tick(Mono(0).after(PERIOD), NOON);
    let records = added(&pending);
    assert_eq!(records.len(), 2 * KINDS_MAX + ADDRESSES_MAX + 1);
    assert_eq!(records.iter().map(|(_, record)| record.count).sum::<u64>(), 20_000);
    assert!(records.iter().any(|(_, of)| of.author.login == "user-0" && of.count == 3 && of.since.is_some()));
    assert_eq!(pending.period_ends(), None);
}

#[test]
fn records_are_lost_only_when_their_own_share_is_full() {
    let mut pending = pending();
    let large = AuditRecord { request: "x".repeat(WAITING_BYTES_MAX).into(), ..guess(1, 1) };
    assert_eq!(pending.add(Mono(0), NOON, large, None), None);
    assert_eq!(pending.add(Mono(0), NOON, guess(2, 2), None), Some(guess(2, 2)));
    assert_eq!(pending.add(Mono(0), NOON, change("a"), None), None);
}

#[test]
fn a_clock_that_is_set_back_begins_a_new_stream() {
    let mut pending = pending();
    for wall in [NOON, NOON, NOON.saturating_sub(PERIOD)] {
        pending.add(Mono(0), wall, change("a"), None);
    }
    let streams: Vec<u64> = added(&pending).into_iter().map(|(stream, _)| stream).collect();
    assert!(streams[0] == streams[1] && streams[1] != streams[2]);
}

#[test]
fn records_expire_by_the_time_at_which_the_node_stored_them() {
    let (mut streams, stream) = (Streams::default(), run("", Share::Changes, 0, []).stream);
    streams.set(stream.clone(), Some(Head { last: 1, bytes: 1, oldest: Some((1, NOON)), ..Head::default() }));
    let (retention, later) = (AuditRetention::default(), Timestamp(NOON.0 + 1));
    assert_eq!(streams.excess(&retention, NOON), None);
    assert_eq!(streams.excess(&retention, later), Some((stream, Excess::Age(later))));
}

#[tokio::test]
async fn a_change_during_which_the_node_crashed_has_a_record() {
    let memory = Memory::default();
    let (_crashed, trail) = start(&memory).await;
    let (_, ended) = (trail.begin(change("begun")), trail.begin(change("ended")));
    assert!(trail.record(change("ended"), Some(ended)).await);
    for _ in 0..2 {
        let (_node, trail) = start(&memory).await;
        let found = trail.records(AuditQuery { limit: 10, ..AuditQuery::default() }).await.unwrap().records;
        let mut found: Vec<_> = found.iter().map(|record| (record.object.as_str(), record.outcome)).collect();
        found.sort();
        assert_eq!(found, [("begun", AuditOutcome::Unknown), ("ended", AuditOutcome::Done)]);
    }
}

#[tokio::test]
async fn a_record_that_cannot_be_stored_is_reported() {
    let (node, trail) = start(&Memory::default()).await;

    node.stop().await;
    assert!(!trail.record(change("a"), None).await);
    assert!(trail.problem().is_some_and(|reason| reason.contains("the audit trail cannot store")));
}

#[tokio::test]
async fn runs_are_stored_once_and_without_gaps() {
    let (_node, trail) = start(&Memory::default()).await;
    let accept = async |run| trail.accept(vec![run]).await;
    assert_eq!(accept(run("mill", Share::Changes, 5, [6])).await, Ok(vec![0]));
    assert_eq!(accept(run("mill", Share::Changes, 0, [1, 2])).await, Ok(vec![2]));
    assert_eq!(accept(run("mill", Share::Changes, 0, [2, 4, 3, -1])).await, Ok(vec![4]));
    let malformed =
        Run { records: vec![(5, json!(change("a"))), (6, json!("text"))], ..run("mill", Share::Changes, 4, []) };
    assert!(accept(malformed).await.is_err());
    assert_eq!(objects(&trail, AuditQuery::default()).await, ["mill/4", "mill/2", "mill/1"]);
}

#[tokio::test]
async fn pages_have_each_record_once_in_the_order_of_time() {
    let (_node, trail) = start(&Memory::default()).await;
    let other = run("b", Share::Changes, 0, [2, 3, 5]);
    trail.accept(vec![run("a", Share::Changes, 0, [1, 3, 4]), other]).await.unwrap();
    let (mut asked, mut pages) = (AuditQuery { limit: 3, ..AuditQuery::default() }, Vec::new());
    while pages.is_empty() || asked.before.is_some() {
        let page = trail.records(asked.clone()).await.unwrap();
        pages.push(page.records.into_iter().map(|record| record.object).collect::<Vec<_>>());
        asked.before = page.next;
    }
    assert_eq!(pages, [["b/5", "a/4", "b/3"], ["a/3", "b/2", "a/1"]]);
    let range = AuditQuery { start: Some(Timestamp(2)), end: Some(Timestamp(4)), ..AuditQuery::default() };
    assert_eq!(objects(&trail, range.clone()).await, ["b/3", "a/3", "b/2"]);
    assert_eq!(objects(&trail, AuditQuery { object: Some(Pattern::new("a/*")), ..range }).await, ["a/3"]);
}

#[tokio::test]
async fn a_full_share_deletes_only_its_own_oldest_records() {
    let (_node, trail) = start(&Memory::default()).await;
    let floods = [run("mill", Share::Logins, 0, 10..1000), run("forge", Share::Changes, 0, 10..1000)];
    trail.accept([run("mill", Share::Changes, 0, [1])].into_iter().chain(floods.clone()).collect()).await.unwrap();
    while trail.delete_excess().await.unwrap() {}
    assert!(trail.0.state.lock().streams.bytes() < 57 << 10);
    // Deleted records are not accepted again.
    trail.accept(floods.into()).await.unwrap();
    let left = objects(&trail, AuditQuery::default()).await;
    let has = |object: &str| left.iter().any(|left| left == object);
    assert!(has("mill/1") && has("mill/999") && has("forge/999") && !has("mill/10") && !has("forge/10"));
    for (site, is_cut) in [("forge", true), ("mill", false)] {
        let page = trail.records(AuditQuery { site: Some(site.into()), limit: 1000, ..AuditQuery::default() }).await;
        assert_eq!(!page.unwrap().warnings.is_empty(), is_cut);
    }
}

#[tokio::test]
async fn runs_with_any_values_are_refused_or_can_be_listed() {
    use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};
    let (node, trail) = start(&Memory::default()).await;
    let mut rng = StdRng::seed_from_u64(1);
    let numbers = [i64::MIN, -1, 0, 1, 2, 1 << 40, i64::MAX - 1, i64::MAX];
    let mut values: Vec<_> = numbers.iter().map(|number| json!(number)).collect();
    values.extend([json!(null), json!("\0\n"), json!([[]]), json!({"a": 1e308}), json!(u64::MAX)]);
    let (mut accepted, mut refused) = (0, 0);
    for number in 0..200 {
        let mut pick = || *numbers.choose(&mut rng).unwrap();
        let mut run = run("mill", Share::ALL[number % 3], pick(), [pick(), pick(), pick()]);
        run.stream.number = number as u64 / 2;
        let field = ["time", "count", "since", "login", "object", "outcome", "before"].choose(&mut rng).unwrap();
        run.records[0].1[field] = values.choose(&mut rng).unwrap().clone();
        match trail.accept(vec![run]).await {
            Ok(_) => accepted += 1,
            Err(ApiError::Invalid(_)) => refused += 1,
            Err(error) => panic!("{error}"),
        }
        trail.delete_excess().await.unwrap();
        objects(&trail, AuditQuery::default()).await;
    }
    assert!(accepted > 20 && refused > 20, "{accepted} and {refused}");
    trail.close().await;
    node.stop().await;
}
