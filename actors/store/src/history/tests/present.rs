//! What is kept in memory equals the result of a search.

use millpond_core::record::{self, LeftOut};

use super::*;

const DEVICES: [&str; 4] = ["press-0", "press-1", "press-2", "unknown"];

fn assert_current(reader: &Reader) {
    let nothing = RangeSet::default();
    let mut kept = Found { range: ALWAYS, ..Found::default() };
    let see =
        &mut |at: usize, device: &mut Device| device.each(&mut |run| kept.run(&Run { device: DEVICES[at], ..*run }));
    assert!(reader.present(&DEVICES, &nothing, see).unwrap());
    let searched = Found::of(reader, ALWAYS, &nothing, |search, to| search.newest(to).unwrap());
    assert_eq!(BTreeMap::from_iter(kept.in_order()), BTreeMap::from_iter(searched.in_order()));
}

#[test]
fn it_follows_commits_seals_exclusions_and_deletions() {
    let (_disk, mut store) = plain(1);
    for number in 1..150 {
        let mut next = commit(number);
        if number % 40 == 0 {
            // That of the last record of the commit before.
            let at = 10 * number - 1;
            let record = store.usage().class(Class::Raw).last_seq.0;
            let left = LeftOut { record, device: format!("press-{}", at % 3), seqs: vec![at], ..LeftOut::default() };
            next.records = vec![Append::new(RecordKind::LeftOut, record::encode(&[left]))];
        }
        if number == 100 {
            next.retain = retention(RetentionRule { max_bytes: 16 << 10, ..RetentionRule::default() });
        }
        store.commit(&next).unwrap();
        if number % 7 == 0 {
            seal(&mut store, policy());
        }
        if number % 3 != 2 {
            assert_current(&store.reader());
        }
    }
    assert!(store.usage().deleted_through(Class::Raw) > Seq(0));
}

#[test]
fn a_follower_gets_each_later_sample_across_seals() {
    let (_disk, mut store) = plain(2);
    let nothing = RangeSet::default();
    let follow = |store: &Store| {
        let mut tail = None;
        let see = &mut |_, device: &mut Device| tail = Some(device.follow("force", Timestamp::MIN));
        assert!(store.reader().present(&["press-1"], &nothing, see).unwrap());
        tail.unwrap()
    };
    let since = follow(&store).since;
    for number in 2..12 {
        store.commit(&commit(number)).unwrap();
        seal(&mut store, policy());
    }
    let tail = follow(&store);
    let all = Found::of(&store.reader(), since.0 + 1..i64::MAX, &nothing, |search, to| {
        search.metric("force", None, to).unwrap()
    });
    let expected = all.in_order().into_iter().filter(|((device, _), _)| device == "press-1").map(|(_, (time, _))| time);
    assert_eq!(tail.since, since);
    assert_eq!(Vec::from_iter(tail.journals[0].iter().map(|sample| sample.time.0)), Vec::from_iter(expected));
}

#[test]
fn it_does_not_answer_for_a_part_of_the_journal() {
    let (_disk, store) = plain(2);
    let without = RangeSet::from_iter([(3, 4)]);
    assert!(!store.reader().present(&DEVICES, &without, &mut |_, _| panic!("it has answered")).unwrap());
}
