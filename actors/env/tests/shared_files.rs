//! Which paths an entry may name.

use millpond_env::SharedFiles;

fn allows(folder: &str, path: &str) -> bool {
    SharedFiles { folders: vec![folder.into()], data: "/srv/data".into() }.allows(path)
}

#[test]
fn only_files_below_a_folder_are_allowed() {
    assert!(allows("/etc/shared", "/etc/shared/db/password") && allows("./shared", "shared/password"));
    for path in ["/etc/shadow", "/etc/shared-not/password", "/etc/shared/../shadow", "etc/shared/password", ""] {
        assert!(!allows("/etc/shared", path), "{path}");
    }
    assert!(!allows(".", "/etc/shadow"));
}

#[test]
fn no_folder_allows_the_data_directory() {
    assert!(allows("/srv", "/srv/password"));
    assert!(!allows("/srv", "/srv/./data//admin.token") && !allows("/srv/data", "/srv/data/admin.token"));
}
