use millpond_mesh::twins::{delta, patched};
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::json;

use super::*;

fn object(json: Json) -> Map<String, Json> {
    json.as_object().cloned().expect("an object")
}

fn at(stamp: i64, patch: Json) -> Wishes {
    Wishes::of_patch(&object(patch), Rank { stamp, revision: 0 }, "anna")
}

/// A site with one device.
#[derive(Default)]
struct Site {
    known: Wishes,
    present: Present,
}

impl Site {
    fn edit(&mut self, patch: &Json) {
        self.present.desired = object(patched(self.desired(), patch));
    }

    fn desired(&self) -> Json {
        self.present.desired.clone().into()
    }

    fn take(&mut self, wishes: &Wishes) {
        let edits = wishes.edits(&self.known, &self.present);
        if let Some((patch, _)) = edits.desired {
            self.edit(&patch.into());
        }
        if let Some((fields, _)) = edits.registry {
            self.present.registry = fields;
        }
        self.known = self.known.join(wishes);
    }

    fn amend(&mut self, shares_values: bool) {
        self.known = self.known.join(&self.known.amendments(&self.present, shares_values));
    }
}

#[test]
fn what_people_set_at_the_site_stays_and_reaches_a_new_box() {
    let cloud = at(1, json!({"speed": 5, "mode": "eco"}));
    let mut site = Site::default();
    site.take(&cloud);
    site.edit(&json!({"speed": 6}));
    site.take(&cloud);
    site.amend(true);
    let mut new_box = Site::default();
    new_box.take(&cloud.join(&site.known));
    assert_eq!([site.desired(), new_box.desired()], [(); 2].map(|()| json!({"speed": 6, "mode": "eco"})));
}

#[test]
fn a_later_wish_wins_over_an_amendment() {
    let mut site = Site::default();
    site.take(&at(1, json!({"speed": 5})));
    site.edit(&json!({"speed": 6}));
    site.amend(true);
    site.take(&at(2, json!({"speed": 5})));
    assert_eq!(site.desired(), json!({"speed": 5}));
}

#[test]
fn a_site_with_masks_only_says_that_a_value_is_its_own() {
    let mut site = Site::default();
    site.take(&at(1, json!({"operator": "none", "speed": 5})));
    site.edit(&json!({"operator": "ben"}));
    site.amend(false);
    assert_eq!(site.known.desired(), object(json!({"speed": 5})));
}

#[test]
fn a_wish_from_before_the_upgrade_replaces_nothing() {
    let mut site = Site::default();
    site.edit(&json!({"speed": 6}));
    site.present.registry = object(json!({"label": "own"}));
    let entry = Wishes::of_entry(&object(json!({"label": "old"})), Rank::default(), "anna");
    site.take(&at(0, json!({"speed": 5, "mode": "eco"})).join(&entry));
    site.amend(true);
    assert_eq!(site.desired(), json!({"speed": 6, "mode": "eco"}));
    assert_eq!(site.known.desired(), site.present.desired);
    assert_eq!(site.known.registry(), Some(object(json!({"label": "own"}))));
}

#[test]
fn withdrawn_wishes_leave_the_site_as_it_is() {
    let cloud = at(1, json!({"speed": 5}));
    let mut site = Site::default();
    site.take(&cloud);
    site.take(&cloud.withdrawn(Rank { stamp: 2, revision: 0 }, "anna"));
    assert_eq!((site.desired(), site.known.desired()), (json!({"speed": 5}), Map::new()));
}

#[test]
fn the_digest_depends_only_on_the_wishes() {
    let row = |wishes| Row::Wishes { site: "mill".into(), device: "press".into(), wishes };
    let rows = [row(at(1, json!({"a": {"b": 1}}))), row(at(2, json!({"a": null})))];
    let mut forwards = Book::default();
    let mut backwards = Book::default();
    rows.iter().for_each(|row| forwards.add(row));
    rows.iter().rev().for_each(|row| backwards.add(row));
    assert_eq!((forwards.digest("mill"), forwards.bytes()), (backwards.digest("mill"), backwards.bytes()));
    assert_ne!(forwards.digest("mill"), Book::default().digest("mill"));
}

fn patch() -> impl Strategy<Value = Json> {
    let name = || select(&["a", "b"][..]);
    let leaf = select(vec![json!(1), json!(2), json!(null), json!({}), json!([1])]);
    let value = leaf.prop_recursive(2, 4, 2, move |inner| (name(), inner).prop_map(|(name, of)| json!({ name: of })));
    vec((name(), value), 1..3).prop_map(|fields| fields.into_iter().collect())
}

proptest! {
    #[test]
    fn wishes_in_any_order_give_the_state_of_their_patches(
        shuffled in vec(patch(), 1..8).prop_map(|all| Vec::from_iter((1..).zip(all))).prop_shuffle(),
    ) {
        let mut site = Site::default();
        for (stamp, patch) in &shuffled {
            site.take(&at(*stamp, patch.clone()));
        }
        let in_order = BTreeMap::from_iter(shuffled);
        let expected = in_order.values().fold(json!({}), patched);
        prop_assert_eq!(site.desired(), expected.clone());
        prop_assert_eq!(Json::from(site.known.desired()), expected);
    }

    #[test]
    fn a_site_ends_up_with_what_the_cloud_shows(
        steps in vec((0..4u8, patch()), 0..16),
        shares_values: bool,
    ) {
        let mut cloud = Wishes::default();
        let mut site = Site::default();
        for (stamp, (step, patch)) in (1..).zip(steps) {
            match step {
                0 => cloud = cloud.join(&at(stamp, patch)),
                1 => site.edit(&patch),
                2 => site.amend(shares_values),
                _ => site.take(&cloud),
            }
        }
        site.take(&cloud);
        site.amend(shares_values);
        let shown = site.known.beyond(&cloud).one_by_one().fold(cloud, |all, one| all.join(&one));
        prop_assert_eq!(&shown, &site.known);
        prop_assert_eq!(delta(&shown.desired().into(), &site.desired()), json!({}));
        prop_assert!(site.known.amendments(&site.present, shares_values).is_empty());
    }

    #[test]
    fn no_bytes_from_a_site_are_too_strange(bytes in vec(any::<u8>(), 0..200)) {
        if let Ok(wishes) = record::decode::<Wishes>(&bytes) {
            prop_assert!(!wishes.is_sound() || wishes.desired().len() <= bytes.len());
        }
    }
}
