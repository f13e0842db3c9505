//! Every kind of shared row has a lawful join, and does what the table of kinds declares. Values come from small ranges, so that ties are frequent.

use crate::site::requests::{RequestRow, Stage};
use std::fmt::Debug;

use millpond_core::{
    alert::{Acknowledged, Alert, AlertState, Raiser},
    dead_letter::{DeadLetter, PayloadFormat, Reason},
    forgotten::{Forgotten, Tombstone},
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::{Class, Hlc},
    revision,
    rule::Severity,
    time::Timestamp,
};
use millpond_link::{sealed::Sealed, sites::rows::Permit, uplink::rollout};
use millpond_mesh::{
    commands::{Command, CommandId, Entry, Status},
    joined::{Birth, Join},
    shared::sealing::{Keyring, Secret},
    sharing::{
        mask::{How, Mask, Masks},
        policy::SharingPolicy,
    },
    state,
    twins::{Reported, Stamp},
};
use proptest::{collection::vec, option, prelude::*, sample::select, test_runner::TestRunner};
use serde_json::json;

use super::*;
use crate::{
    notifier::{marks::Mark, mutes::Mute, status},
    site::{
        devices::DeviceRow,
        firmware,
        kinds::{Erased, Leaves},
        letters::CopyKey,
        logbook::Note,
        losses::OpenLosses,
        mirrors::MirrorKey,
        of_cloud::{ReportRow, SinkRow},
        positions::SourcePosition,
    },
};

fn check<T: Join + PartialEq + Debug>(value: impl Strategy<Value = T>) {
    let laws = |[a, b, c]: [T; 3]| {
        prop_assert_eq!(a.join(&b), b.join(&a), "commutative");
        prop_assert_eq!(a.join(&b).join(&c), a.join(&b.join(&c)), "associative");
        prop_assert_eq!(&a.join(&a), &a, "idempotent");
        Ok(())
    };
    let config = ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() };
    if let Err(failure) = TestRunner::new(config).run(&prop::array::uniform3(value), laws) {
        panic!("{}: {failure}", std::any::type_name::<T>());
    }
}

fn position() -> impl Strategy<Value = SourcePosition> {
    (0..3u64, 0..2u8, 0..3u64, 0..2u8).prop_map(|(term, reader, revision, content)| SourcePosition {
        term,
        revision,
        content: vec![content].into(),
        ..SourcePosition::after(None, millpond_core::ids::Origin([reader; 16]), "kafka")
    })
}

fn claim() -> impl Strategy<Value = revision::Row> {
    let ends = |(first, length): (i64, i64)| revision::Times::new(Timestamp(first), Timestamp(first + length));
    (0..5i64, 0..5i64).prop_map(move |range| revision::Row::Claim { window: "minute".into(), ends: ends(range) })
}

#[test]
fn every_join_is_commutative_associative_and_idempotent() {
    for kind in Kind::ALL {
        match kind {
            Kind::Mute => check(mute()),
            Kind::Mark => check(mark()),
            // It never changes.
            Kind::Notification => {}
            Kind::Receiver => check(receiver()),
            Kind::Alert => check(alert()),
            Kind::Command => check(command()),
            Kind::Note => check(note()),
            Kind::Ended => check(ranges()),
            Kind::Reported => check(reported()),
            Kind::Correction => check(correction()),
            Kind::Plant => check(day()),
            Kind::Description => check(guess()),
            Kind::SourcePosition => check(position()),
            Kind::Reservation => check(reservation()),
            Kind::Addition => check(addition()),
            Kind::State => check(shared_state()),
            Kind::Firmware => {
                check(firmware_device());
                check(firmware_rollout());
            }
            Kind::DefinitionSet | Kind::Recovery => check(sealed()),
            Kind::Rollout => check(rollout()),
            Kind::RolloutSite => check(rollout_site()),
            Kind::SiteReport => check(report()),
            Kind::SinkProgress => check(sink()),
            Kind::Losses => check(open_losses()),
            Kind::Device => check(device()),
            Kind::Request => check(request()),
            Kind::Revision => check(claim()),
            // A dead letter never changes, and a mirrored row has the join of its own kind.
            Kind::Letter | Kind::Mirror => {}
            Kind::Wish => {
                check(wishes());
                check(end());
            }
        }
    }
    check(births());
}

#[test]
fn a_change_is_the_same_after_the_store() {
    let births = Births::from(vec![Birth { series: 7, number: 1 }]);
    for key in Kind::ALL.iter().map(|kind| shared_key(*kind, b"key")) {
        assert_eq!(stored_key(&key), Some(&b"key"[..]));
        let value = Some(Bytes::from_static(b"value"));
        for change in
            [Change::Row(key.clone(), value), Change::Row(key.clone(), None), Change::Births(key, births.clone())]
        {
            let put = put_of(&change);
            assert!(is_shared(put.table, &put.key));
            assert_eq!(change_of(&put), Some(change));
        }
    }
}

/// A version of a row, with its key.
type Version = (Vec<u8>, Bytes);

/// Versions of rows that name the device `press`, where the kind can.
fn versions(kind: Kind) -> BoxedStrategy<Version> {
    fn keyed<T: serde::Serialize + Debug + 'static>(
        rows: impl Strategy<Value = T> + 'static,
        key: fn(&T) -> Vec<u8>,
    ) -> BoxedStrategy<Version> {
        rows.prop_map(move |row| (key(&row), record::encode(&row).into())).boxed()
    }
    match kind {
        Kind::Mark => keyed(mark(), |_| b"a".into()),
        Kind::Notification => keyed(word(), |word| word.clone().into()),
        Kind::Receiver => keyed(receiver(), |_| b"mail".into()),
        Kind::Alert => keyed(alert(), |_| b"a".into()),
        Kind::Command => keyed(command(), |_| b"c".into()),
        Kind::Ended => keyed(ranges(), |_| vec![0; 8]),
        Kind::Reported => keyed(reported(), |_| b"press".into()),
        Kind::Mute => keyed(mute(), |mute| mute.id.clone().into()),
        Kind::Note => keyed(note(), |_| b"scrap/press/1".into()),
        Kind::Correction => keyed(correction(), correction::Row::key),
        Kind::Plant => prop_oneof![day(), mark_of_entry()].prop_map(|row| (row.key(), row.encode().into())).boxed(),
        Kind::Reservation => keyed(reservation(), |row| row.0.key.to_bytes().into()),
        Kind::Wish => keyed(prop_oneof![wishes(), end()], wishes::Row::key),
        Kind::Description => keyed(guess(), descriptions::Row::key),
        Kind::SourcePosition => keyed(position(), |_| b"kafka".into()),
        Kind::Addition => keyed(addition(), |_| state::Addition::key("press/scrap", "a").into()),
        Kind::State => keyed(shared_state(), |_| b"press/scrap".into()),
        Kind::Letter => keyed(letter(), |letter| CopyKey::new(Origin([1; 16]), 1, &record::encode(letter)).to_bytes()),
        Kind::Firmware => keyed(prop_oneof![firmware_device(), firmware_rollout()], |entry| entry.key().into()),
        Kind::DefinitionSet | Kind::Recovery => keyed(sealed(), |_| b"rules/1".into()),
        Kind::Rollout => keyed(rollout(), rollout::Rollout::key),
        Kind::RolloutSite => keyed(rollout_site(), |_| b"mill".into()),
        Kind::SiteReport => keyed(report(), |_| b"mill".into()),
        Kind::SinkProgress => keyed(sink(), |_| b"out".into()),
        Kind::Losses => keyed(open_losses(), |_| vec![1; 24]),
        Kind::Revision => keyed(claim(), |_| b"claim/minute".into()),
        Kind::Request => keyed(request(), |_| vec![1; 32]),
        Kind::Device => keyed(device(), |_| b"press".into()),
        Kind::Mirror => {
            let of_mill =
                |(key, value): Version| (MirrorKey { site: "mill", kind: Kind::State, key: &key }.stored().1, value);
            versions(Kind::State).prop_map(of_mill).boxed()
        }
    }
}

/// What the owner of a kind that is not joined in its commit makes of two versions.
fn joined_by_owner(kind: Kind, stored: &[u8], new: &[u8]) -> Bytes {
    fn join<T: Join + Serialize + DeserializeOwned>(stored: &[u8], new: &[u8]) -> Bytes {
        record::encode(&record::decode::<T>(stored).unwrap().join(&record::decode(new).unwrap())).into()
    }
    match kind {
        Kind::Mark => join::<Mark>(stored, new),
        Kind::Notification => Bytes::copy_from_slice(stored),
        Kind::Receiver => join::<status::Status>(stored, new),
        Kind::Alert => join::<Alert>(stored, new),
        Kind::Command => join::<Entry>(stored, new),
        Kind::Ended => join::<RangeSet>(stored, new),
        Kind::Reported => join::<Reported>(stored, new),
        _ => panic!("name the join of {kind:?} here"),
    }
}

/// The rows of one kind at a node, or in a cloud's mirror.
#[derive(Clone, Debug, Default, PartialEq)]
struct Replica(BTreeMap<Vec<u8>, Bytes>);

impl Replica {
    fn store(&mut self, kind: Kind, (key, value): Version) {
        if let Joined::ByOwner = declaration(kind).joined {
            let joined = self.0.get(&key).map_or(value.clone(), |stored| joined_by_owner(kind, stored, &value));
            self.0.insert(key, joined);
            return;
        }
        let put = stored_as(kind).put(&key, value);
        let joined = joined(&put, self.0.get(&key).map(|stored| &stored[..])).expect("it is well-formed");
        self.0.extend(joined.map(|joined| (key, joined)));
    }

    fn take(&mut self, kind: Kind, other: &Replica) {
        other.0.clone().into_iter().for_each(|version| self.store(kind, version));
    }

    /// What a mirror has of it.
    fn permitted(&self, kind: Kind, policy: &SharingPolicy) -> Replica {
        let Some(mirror) = declaration(kind).mirror() else { return Replica::default() };
        let permit = Permit::new(mirror, policy);
        let mut rows = self.0.clone();
        rows.retain(|key, _| mirror.name_of(key).is_some_and(|name| permit.has(&name)));
        Replica(rows)
    }
}

#[derive(Clone, Debug)]
enum Step {
    Write(Version),
    /// Most sendings never happen, which is their loss.
    SendTo(usize),
    BackUp,
    Restore,
}

fn keeps_its_declaration(kind: Kind, steps: Vec<(usize, Step)>) -> Result<(), TestCaseError> {
    let mut nodes: [Replica; 3] = Default::default();
    let mut backups = nodes.clone();
    let mut acknowledged = Replica::default();
    let mut restored = None;
    for (at, step) in steps {
        match step {
            Step::Write(version) => {
                // The acknowledgement waits for one copy.
                for holder in [&mut acknowledged].into_iter().chain(nodes.get_disjoint_mut([at, (at + 1) % 3]).unwrap())
                {
                    holder.store(kind, version.clone());
                }
            }
            Step::SendTo(peer) => {
                let sent = nodes[at].clone();
                nodes[peer].take(kind, &sent);
            }
            Step::BackUp => backups[at] = nodes[at].clone(),
            // Only one box is lost. Its first backup is an empty disk.
            Step::Restore if *restored.get_or_insert(at) == at => nodes[at] = backups[at].clone(),
            Step::Restore => {}
        }
    }
    for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
        let sent = nodes[from].clone();
        nodes[to].take(kind, &sent);
    }
    prop_assert_eq!(&nodes, &[acknowledged.clone(), acknowledged.clone(), acknowledged.clone()]);

    let all = SharingPolicy { classes: Class::ALL.to_vec(), ..SharingPolicy::default() };
    let in_cloud = acknowledged.permitted(kind, &all);
    let mut new_box = backups[0].clone();
    new_box.take(kind, &in_cloud);
    prop_assert_eq!(&new_box.permitted(kind, &all), &in_cloud, "the refill");

    let mask = Mask { devices: vec!["*".into()], metrics: Vec::new(), how: How::Token, digits: None, device: true };
    let masked = SharingPolicy { masks: Masks { masks: vec![mask], secret: [7; 32] }, ..all.clone() };
    for policy in [masked, SharingPolicy { devices: vec!["oven".into()], ..all }, SharingPolicy::default()] {
        let mut readable = acknowledged.permitted(kind, &policy);
        readable.0.retain(|_, value| !is_sealed(kind) || value.windows(5).any(|bytes| bytes == b"press"));
        prop_assert_eq!(readable, Replica::default(), "{:?}", policy);
    }

    let forgotten = Forgotten::from_iter([Tombstone::new("press", Timestamp::from_millis(10))]);
    let declared = declaration(kind);
    if let Erased::Deleted(covers) = declared.erased {
        prop_assert!(acknowledged.0.iter().all(|(key, value)| covers(key, value, &forgotten.by_time())));
    }
    match (declared.leaves, declared.erased) {
        (Leaves::Mirrored(_, Some(covers)), _) => {
            prop_assert!(in_cloud.0.iter().all(|(key, value)| covers(key, value, &forgotten.by_time())));
            prop_assert!(in_cloud.0.iter().all(|(key, value)| !covers(key, value, &Forgotten::default().by_time())));
        }
        (Leaves::Mirrored(_, None), erased) => {
            prop_assert!(matches!(erased, Erased::Never) || is_sealed(kind), "receivers keep them");
        }
        _ => {}
    }
    Ok(())
}

proptest! {
    #[test]
    fn no_damage_to_a_row_makes_a_join_panic(row in shared_state(), damage in vec((any::<usize>(), any::<u8>()), 0..3)) {
        let mut bytes = [&[1], &record::encode(&row)[..]].concat();
        let length = bytes.len();
        damage.into_iter().for_each(|(at, byte)| bytes[at % length] = byte);
        crate::site::kinds::exercise(&bytes);
    }
}

/// Receivers cannot read its rows, so they need not mask or erase them.
fn is_sealed(kind: Kind) -> bool {
    kind == Kind::Recovery
}

#[test]
fn each_shelf_belongs_to_one_kind() {
    let mut declared = Vec::from_iter(crate::site::kinds::shelves());
    declared.sort();
    assert_eq!(declared, <sites::rows::Kind as strum::VariantArray>::VARIANTS);
}

/// Times and versions are drawn at random, as wrong clocks give them.
#[test]
fn every_kind_converges_survives_a_box_returns_and_is_withheld_and_erased_as_it_declares() {
    for &kind in Kind::ALL {
        let step = prop_oneof![
            3 => versions(kind).prop_map(Step::Write),
            2 => (0..3usize).prop_map(Step::SendTo),
            1 => Just(Step::BackUp),
            1 => Just(Step::Restore),
        ];
        let config = ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() };
        let outcome =
            TestRunner::new(config).run(&vec((0..3usize, step), 0..16), |steps| keeps_its_declaration(kind, steps));
        outcome.unwrap_or_else(|failure| panic!("{kind:?}: {failure}"));
    }
}

/// Each writer makes the same changes in all rows, and a row has the first few of some writers.
fn shared_state() -> impl Strategy<Value = state::Row> {
    let changes =
        || [state::Change::Add(2), state::Change::Delete, state::Change::Put(json!(1)), state::Change::Put(json!(2))];
    vec((0..3u64, 0..5usize), 0..3).prop_map(move |writers| {
        let of_writer = |(writer, count): (u64, usize)| {
            let author = state::Author { writer: state::Writer(writer), login: "anna", at: Timestamp(0) };
            changes().iter().take(count).fold(state::Row::default(), |row, change| row.changed(author, change).unwrap())
        };
        writers.into_iter().map(of_writer).fold(state::Row::default(), |all, row| all.join(&row))
    })
}

fn sealed() -> impl Strategy<Value = Sealed> {
    let write = |mut row: Sealed, (writer, key, word): (u64, u8, String)| {
        let keys = Keyring { own: Secret([key; 32]), ..Keyring::default() };
        row.replace(&keys, "rules/1", (writer, &keys.own), &format!("press of {word}"));
        row
    };
    vec((0..3u64, 0..2u8, word()), 0..3).prop_map(move |writes| writes.into_iter().fold(Sealed::default(), write))
}

fn firmware_device() -> impl Strategy<Value = firmware::Entry> {
    let device = |(changed, version)| firmware::Device { name: "press".into(), changed, version, ..Default::default() };
    (0..3i64, word()).prop_map(move |fields| firmware::Entry::Device(device(fields).into()))
}

fn firmware_rollout() -> impl Strategy<Value = firmware::Entry> {
    (select(&["running", "done", "rolled_back"][..]), 1..3usize, 0..2usize, 0..3u32).prop_map(|(phase, wave, size, switches)| {
        let rollout = json!({
            "id": "r", "owner": Origin([1; 16]), "begun": 0, "device_type": "press", "version": "2", "policy": {}, "phase": phase,
            "why": "", "wave": wave, "through": 0, "size": size,
            "steering": firmware::Steering { switches, ..Default::default() },
        });
        firmware::Entry::Rollout(serde_json::from_value(rollout).unwrap())
    })
}

fn rollout() -> impl Strategy<Value = rollout::Rollout> {
    let said = prop::collection::btree_set((0..3i64, word()), 0..3);
    (1..3u64, select(&["canary", "done", "returned"][..]), 0..3i64, said).prop_map(|(number, step, since_ms, said)| {
        let plan = json!({ "tenant": "t", "sites": ["*"], "head": "h", "canary": "one", "watch_ms": 0, "patience_ms": 1 });
        let rollout = json!({
            "number": number, "plan": plan, "step": step, "begun_ms": 0, "since_ms": since_ms, "canaries": [], "why": "", "said": said,
        });
        serde_json::from_value(rollout).unwrap()
    })
}

fn rollout_site() -> impl Strategy<Value = rollout::Site> {
    let node = (0..3u64, 0..3i64, word()).prop_map(|(revision, heard_ms, head)| {
        let mut node = json!(rollout::Node::default());
        (node["revision"], node["heard_ms"], node["head"]) = (json!(revision), json!(heard_ms), json!(head));
        node
    });
    (word(), 0..2u64, 0..3i64, prop::collection::btree_map(word(), node, 0..3)).prop_map(
        |(tenant, moves, as_of, nodes)| {
            let floor = json!({ "as_of": as_of, "begun_ms": 2 - as_of });
            serde_json::from_value(json!({ "tenant": tenant, "moves": moves, "floor": floor, "nodes": nodes })).unwrap()
        },
    )
}

fn report() -> impl Strategy<Value = ReportRow> {
    (0..3i64, word()).prop_map(|(arrived_ms, json)| ReportRow { arrived_ms, json: json.into() })
}

fn sink() -> impl Strategy<Value = SinkRow> {
    prop::array::uniform3((0..3u64).prop_map(Seq))
        .prop_map(|[results, raw, forwarded]| SinkRow { saved: [results, raw], forwarded })
}

fn open_losses() -> impl Strategy<Value = OpenLosses> {
    (0..3u64, word()).prop_map(|(revision, node)| OpenLosses { revision, node, open: Vec::new() })
}

fn request() -> impl Strategy<Value = RequestRow> {
    let stage = prop_oneof![Just(Stage::Begun), Just(Stage::Free), word().prop_map(|text| Stage::Done(text.into()))];
    (0..3u32, 0..2u8, stage).prop_map(|(attempt, request, stage)| RequestRow {
        attempt,
        request: [request; 8],
        stage,
        until: Timestamp::MAX,
    })
}

fn device() -> impl Strategy<Value = DeviceRow> {
    (0..3u64, any::<bool>(), word(), time()).prop_map(|(revision, is_registered, name, at)| DeviceRow {
        revision,
        is_registered,
        desired: [(name, json!(1))].into_iter().collect(),
        at,
    })
}

fn addition() -> impl Strategy<Value = state::Addition> {
    (0..3u64, 1..3i64, time()).prop_map(|(writer, amount, at)| {
        state::Addition::new("press/scrap", state::Row::default().last_addition(state::Writer(writer)), amount, at)
    })
}

fn letter() -> impl Strategy<Value = DeadLetter> {
    (time(), word()).prop_map(|(received, login)| DeadLetter {
        received,
        reason: Reason::Malformed,
        detail: String::new(),
        device: "press".into(),
        login,
        listener: "mqtt".into(),
        format: PayloadFormat::Unknown,
        payload: vec![0xc1],
        remembered: String::new(),
    })
}

fn mark_of_entry() -> impl Strategy<Value = ledger::Row> {
    (0..2u64, 0..3u64).prop_map(|(node, count)| {
        let change = ledger::Change::Entry;
        ledger::Row::Mark(ledger::Mark { machine: "press".into(), change, date: Default::default(), node, count })
    })
}

fn time() -> impl Strategy<Value = Timestamp> {
    (0..3i64).prop_map(Timestamp)
}

fn word() -> impl Strategy<Value = String> {
    select(vec!["anna", "ben"]).prop_map(str::to_owned)
}

fn mute() -> impl Strategy<Value = Mute> {
    (time(), word(), any::<bool>()).prop_map(|(until, by, is_ended)| Mute {
        id: "m".into(),
        rule: Some("hot".into()),
        device: Some("press".into()),
        place: None,
        since: Timestamp(0),
        until,
        by,
        note: None,
        is_ended,
    })
}

fn mark() -> impl Strategy<Value = Mark> {
    (any::<bool>(), time(), word()).prop_map(|(is_told, at, key)| Mark { is_told, at, outbox_key: key.into() })
}

fn receiver() -> impl Strategy<Value = status::Status> {
    let fields = (option::of(time()), option::of(time()), option::of(word()));
    fields.prop_map(|(delivered, failed, error)| status::Status { delivered, failed, error })
}

fn note() -> impl Strategy<Value = Note> {
    (0..3i64, word(), word()).prop_map(|(version, text, by)| Note { version, text, by, ..Note::default() })
}

fn ranges() -> impl Strategy<Value = RangeSet> {
    vec((0..20u64, 0..3u64).prop_map(|(first, more)| (first, first + more)), 0..4).prop_map(RangeSet::from_iter)
}

fn births() -> impl Strategy<Value = Births> {
    vec((0..9u64, 1..12u64).prop_map(|(series, number)| Birth { series, number }), 0..70).prop_map(Births::from)
}

fn command() -> impl Strategy<Value = Entry> {
    let status = prop_oneof![
        select(vec![Status::Queued, Status::Sent, Status::Expired]),
        word().prop_map(Status::Failed),
        word().prop_map(|answer| Status::Delivered(json!(answer))),
    ];
    (0..2u64, word(), word(), time(), status).prop_map(|(created, name, body, deadline, status)| {
        let id = CommandId("c".into());
        let command = Command { id, device: "press".into(), name, body: json!(body), deadline, created: Hlc(created) };
        Entry { command, status }
    })
}

fn reported() -> impl Strategy<Value = Reported> {
    let value = select(vec![json!(1), json!(null), json!({ "anna": 2 }), json!({ "ben": null })]);
    vec((0..4u64, 0..2u8, word(), value), 0..4).prop_map(|reports| {
        let mut state = Reported::default();
        for (clock, node, name, value) in reports {
            let stamp = Stamp { hlc: Hlc(clock), origin: Origin([node; 16]), seq: 1 };
            state.report(stamp, &json!({ name: value })).expect("it is small");
        }
        state
    })
}

fn acknowledged() -> impl Strategy<Value = Acknowledged> {
    let count = prop_oneof![9 => Just(3usize), 1 => Just(70)];
    let notes = count.prop_flat_map(|count| vec((time(), word(), word()), 0..count));
    (word(), time(), notes).prop_map(|(by, at, notes)| {
        let mut acknowledged = Acknowledged::new(&by, at);
        for (at, by, text) in notes {
            acknowledged.add_note(at, &by, &text);
        }
        acknowledged
    })
}

prop_compose! {
    fn alert()(
        end in option::of((time(), option::of(word()), option::of(time()), option::of(time()))),
        told in option::of((time(), any::<bool>())),
        acknowledged in option::of(acknowledged()),
        (fired, changed) in (time(), time()),
        (value, repeats) in (0..2u8, 0..2u32),
        node in option::of(0..2u8),
        (message, fact) in (word(), word()),
    ) -> Alert {
        let mut alert = Alert {
            id: "a".into(),
            rule: "hot".into(),
            key: "press".into(),
            severity: Severity::Warning,
            state: AlertState::Firing,
            since: Timestamp(0),
            fired: Some(fired),
            resolved: None,
            resolved_by: None,
            cleared: None,
            acknowledged,
            metric: "temperature".into(),
            value: value.into(),
            peak: repeats.into(),
            message,
            facts: [("operator".to_owned(), fact)].into(),
            repeats,
            notified: told.map(|(at, _)| at),
            digested: told.is_some_and(|(_, is_digest)| is_digest),
            end_due: None,
is_of_device: false,
            changed,
            node: node.map(|node| Raiser { origin: Origin([node; 16]), name: node.to_string() }),
        };
        if let Some((resolved, resolved_by, cleared, end_due)) = end {
            let end_due = end_due.filter(|_| alert.is_told());
            alert = Alert { state: AlertState::Resolved, resolved: Some(resolved), resolved_by, cleared, end_due, ..alert };
        }
        alert
    }
}

fn correction() -> impl Strategy<Value = correction::Row> {
    (0..3u8, 0..3i64).prop_map(|(kind, at)| {
        let id = "a".to_owned();
        let undone = correction::Signature { at, ..Default::default() };
        let entry = if kind == 0 { correction::Entry::Erased { id } } else { correction::Entry::Undone { id, undone } };
        correction::Row { site: String::new(), entry }
    })
}

fn day() -> impl Strategy<Value = ledger::Row> {
    (0..3u64, 0..3u8).prop_map(|(stamp, byte)| {
        let erased = ledger::Packed::erased("", "press", Default::default());
        ledger::Row::Day(ledger::Packed { stamp: ledger::Stamp(stamp), bytes: vec![byte].into(), ..erased })
    })
}

fn guess() -> impl Strategy<Value = descriptions::Row> {
    let row =
        |quoted| serde_json::from_value(json!({ "guess": { "device": "a", "metric": "b", "type": quoted } })).unwrap();
    select(&["number", "text"][..]).prop_map(row)
}

fn reservation() -> impl Strategy<Value = crate::site::names::Row> {
    let row = |stage| serde_json::from_value(json!({ "key": { "name": 1, "sender": 2 }, "stage": stage })).unwrap();
    select(&["apart", "proposed", "withdrawn", "owner"][..]).prop_map(row)
}

fn wishes() -> impl Strategy<Value = wishes::Row> {
    let value =
        select(vec![json!(1), json!(null), json!({}), json!({ "anna": 2 }), json!({ "ben": { "anna": null } })]);
    vec((0..3i64, 0..2i64, word(), value, any::<bool>()), 0..4).prop_map(|all| {
        let mut joined = wishes::Wishes::default();
        for (stamp, revision, name, value, is_entry) in all {
            let wish = if is_entry { wishes::Wishes::of_entry } else { wishes::Wishes::of_patch };
            let fields = [(name, value)].into_iter().collect();
            joined = joined.join(&wish(&fields, wishes::Rank { stamp, revision }, "anna"));
        }
        wishes::Row::Wishes { site: "mill".into(), device: "press".into(), wishes: joined }
    })
}

fn end() -> impl Strategy<Value = wishes::Row> {
    let row = |(at, by)| wishes::Row::End { site: "mill".into(), alert: "a".into(), end: wishes::End { at, by } };
    (time(), word()).prop_map(row)
}
