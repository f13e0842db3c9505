use millpond_env::testing::{Memory, env};

use super::*;

const KEY: &str = "identity/node.key";

/// The directory as another program sees it, and the node's view of it.
fn with_key() -> (Arc<dyn Disk>, Arc<Inventory>) {
    let disk = env(&Memory::default()).disk.clone();
    let inventory = Inventory::open(disk.clone()).unwrap();
    inventory.write(KEY, b"secret").unwrap();
    inventory.look().unwrap();
    (disk, inventory)
}

#[test]
fn a_deleted_file_is_named_until_it_is_back() {
    let (disk, inventory) = with_key();
    disk.remove(KEY).unwrap();
    inventory.look().unwrap();
    assert_eq!(problems(&inventory), ["the file identity/node.key is missing (MP0407)"]);

    disk.write(KEY, b"secret").unwrap();
    inventory.look().unwrap();
    assert_eq!(problems(&inventory), [""; 0]);
}

#[test]
fn a_start_names_what_was_deleted_meanwhile() {
    let (disk, _) = with_key();
    disk.remove(KEY).unwrap();
    assert_eq!(problems(&Inventory::open(disk).unwrap()), ["the file identity/node.key is missing (MP0407)"]);
}

#[test]
fn what_the_node_removes_just_before_a_crash_is_not_missed() {
    let (disk, inventory) = with_key();
    inventory.remove(KEY).unwrap();
    assert_eq!(problems(&Inventory::open(disk).unwrap()), [""; 0]);
}

#[test]
fn a_deleted_log_is_written_again_and_gets_the_later_commits() {
    let (disk, inventory) = with_key();
    let log = inventory.open(LOG_FILE).unwrap();
    log.write(0, b"before").unwrap();
    disk.remove(LOG_FILE).unwrap();
    inventory.look().unwrap();
    log.write(6, b" and after").unwrap();

    assert_eq!(disk.read(LOG_FILE).unwrap().unwrap(), b"before and after");
    assert!(problems(&inventory)[0].contains("is written again"));
}

fn problems(inventory: &Inventory) -> Vec<String> {
    inventory.notices("north").into_iter().filter(|notice| notice.topic.is_some()).map(|notice| notice.text).collect()
}
