//! A local folder as an object store that also shows the leftovers of interrupted uploads.
//!
//! object_store writes to `NAME#1` and renames that file when it is complete. A power loss leaves this draft, and
//! object_store neither lists nor deletes it. Here, each upload holds a shared lock on the file `uploads.lock`. A
//! process that gets the exclusive lock knows that no upload is running, in any process and, if the file system has
//! locks across machines, on any node. Then all drafts are leftovers. They are listed as the folder
//! [`names::DRAFTS`], and can be deleted. Without the lock, none is listed and none can be deleted.
#![expect(clippy::disallowed_methods, reason = "object_store does not give access to these files")]

use std::{
    fmt,
    fs::{self, File},
    io,
    ops::Range,
    path::PathBuf,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, RenameOptions, Result, UploadPart, local::LocalFileSystem,
    path::Path,
};

use crate::names;

const LOCK: &str = "uploads.lock";

#[derive(Clone, Debug)]
pub(crate) struct Folder {
    store: LocalFileSystem,
    root: PathBuf,
}

impl Folder {
    /// The folder must exist. Objects that the store reports as written are on disk.
    pub fn new(root: &std::path::Path) -> Result<Folder> {
        let store = LocalFileSystem::new_with_prefix(root)?.with_automatic_cleanup(true).with_fsync(true);
        Ok(Folder { store, root: root.to_owned() })
    }

    fn lock_file(&self) -> io::Result<File> {
        File::options().create(true).truncate(false).write(true).open(self.root.join(LOCK))
    }

    /// Returns a lock to be held until an upload ends. Waits while drafts are listed or deleted.
    fn begin_upload(&self) -> Result<File> {
        let file = self.lock_file().map_err(failed)?;
        // On a file system without locks, `no_uploads` never succeeds, so no draft is treated as a leftover.
        let _ = file.lock_shared();
        Ok(file)
    }

    /// Returns a lock that prevents uploads from starting. `None` while one is running.
    fn no_uploads(&self) -> Option<File> {
        let file = self.lock_file().ok()?;
        file.try_lock().ok().map(|()| file)
    }

    fn leftovers(&self) -> Result<Vec<ObjectMeta>> {
        let Some(_lock) = self.no_uploads() else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        let mut folders = Vec::from(names::TOP_FOLDERS.map(|top| format!("{top}/")));
        while let Some(folder) = folders.pop() {
            let entries = match fs::read_dir(self.root.join(&folder)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries.map_err(failed)?,
            };
            for entry in entries {
                let entry = entry.map_err(failed)?;
                let Ok(name) = entry.file_name().into_string() else { continue };
                let path = format!("{folder}{name}");
                if entry.file_type().map_err(failed)?.is_dir() {
                    folders.push(format!("{path}/"));
                } else if names::is_draft(&path) {
                    let about = entry.metadata().map_err(failed)?;
                    let last_modified = about.modified().map_err(failed)?.into();
                    let location = Path::parse(&path)?;
                    found.push(ObjectMeta { location, last_modified, size: about.len(), e_tag: None, version: None });
                }
            }
        }
        Ok(found)
    }

    async fn remove(&self, location: Path) -> Result<Path> {
        if !names::is_draft(location.as_ref()) {
            return self.store.delete(&location).await.map(|()| location);
        }
        let Some(_lock) = self.no_uploads() else {
            return Err(Error::Precondition { path: location.into(), source: "an upload is running".into() });
        };
        match fs::remove_file(self.root.join(location.as_ref())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(error)),
            _ => Ok(location),
        }
    }
}

fn failed(error: io::Error) -> Error {
    Error::Generic { store: "folder", source: error.into() }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

#[async_trait]
impl ObjectStore for Folder {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let _lock = self.begin_upload()?;
        self.store.put_opts(location, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let lock = self.begin_upload()?;
        let upload = self.store.put_multipart_opts(location, options).await?;
        Ok(Box::new(Upload { upload, _lock: lock }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.store.get_opts(location, options).await
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.store.get_ranges(location, ranges).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let folder = self.clone();
        let remove = move |location: Result<Path>| {
            let folder = folder.clone();
            async move { folder.remove(location?).await }
        };
        locations.then(remove).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        if prefix.is_none_or(|prefix| prefix.as_ref() != names::DRAFTS) {
            return self.store.list(prefix);
        }
        let folder = self.clone();
        let leftovers = stream::once(async move { folder.leftovers() });
        let each = leftovers.flat_map(|found| match found {
            Ok(found) => stream::iter(found.into_iter().map(Ok).collect::<Vec<_>>()),
            Err(error) => stream::iter(vec![Err(error)]),
        });
        each.boxed()
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let _lock = self.begin_upload()?;
        self.store.copy_opts(from, to, options).await
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        self.store.rename_opts(from, to, options).await
    }
}

/// The lock is released after the upload has ended.
#[derive(Debug)]
struct Upload {
    upload: Box<dyn MultipartUpload>,
    _lock: File,
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        self.upload.put_part(data)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.upload.complete().await
    }

    async fn abort(&mut self) -> Result<()> {
        self.upload.abort().await
    }
}
