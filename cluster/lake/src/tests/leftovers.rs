//! Leftovers of an upload after a power loss.
#![expect(clippy::disallowed_methods, reason = "object_store leaves no such files by itself")]

use std::path::Path;

use object_store::PutPayload;

use super::*;

/// A lake in a folder with drafts of a warm file, a cold file and a commit.
async fn interrupted(folder: &Path) -> (Lake, [std::path::PathBuf; 3]) {
    let lake = Lake::open(crate::folder(folder).unwrap(), small()).await.unwrap();
    lake.append(&records(1, 4), &[taken(1, 4)], T0).await.unwrap();
    let drafts =
        ["events/tenant=acme/day=2026-11-19/00-1-a.parquet#1", "cold/x.parquet#2", "events/_manifests/9.json.zst#1"];
    let drafts = drafts.map(|draft| folder.join(draft));
    for draft in &drafts {
        std::fs::create_dir_all(draft.parent().unwrap()).unwrap();
        std::fs::write(draft, "press-1").unwrap();
    }
    (lake, drafts)
}

#[test]
fn what_is_left_of_uploads_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    block_on(async {
        let (lake, drafts) = interrupted(folder.path()).await;
        assert_eq!(lake.remove_drafts().await.unwrap(), 3);
        assert!(drafts.iter().all(|draft| !draft.exists()));
        assert_rows(&lake, &records(1, 4)).await;
    });
}

#[test]
fn a_forgotten_device_is_in_no_draft() {
    let folder = tempfile::tempdir().unwrap();
    block_on(async {
        let (lake, drafts) = interrupted(folder.path()).await;
        lake.forget(TENANT, None, "press-1", T0 + 10 * DAY_MS).await.unwrap();
        assert!(drafts.iter().all(|draft| !draft.exists()));
    });
}

#[test]
fn the_draft_of_an_upload_under_way_stays() {
    let folder = tempfile::tempdir().unwrap();
    block_on(async {
        let (lake, drafts) = interrupted(folder.path()).await;
        // Another process has its own handle.
        let other = crate::folder(folder.path()).unwrap();
        let place = object_store::path::Path::from("events/tenant=acme/day=2026-11-19/00-1-b.parquet");
        let mut upload = other.put_multipart(&place).await.unwrap();
        upload.put_part(PutPayload::from_static(b"half ")).await.unwrap();
        lake.remove_drafts().await.unwrap();
        lake.forget(TENANT, None, "press-1", T0 + 10 * DAY_MS).await.unwrap();
        assert!(
            drafts.iter().all(|draft| draft.exists()),
            "they cannot be distinguished from those of the other process"
        );
        upload.put_part(PutPayload::from_static(b"done")).await.unwrap();
        upload.complete().await.unwrap();
        drop(upload);
        assert_eq!(other.get(&place).await.unwrap().bytes().await.unwrap(), "half done");
        assert_eq!(lake.remove_drafts().await.unwrap(), 3);
        assert!(drafts.iter().all(|draft| !draft.exists()));
    });
}
