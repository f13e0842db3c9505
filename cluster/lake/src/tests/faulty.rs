//! A store that works up to an operation and then fails.

use std::{
    fmt,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt, future, stream::BoxStream};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMode,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart, path::Path,
};

/// What happens to the operation that fails, and to later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It is not executed. Later ones are.
    Refused,
    /// It is executed, but reported as failed. Later ones are executed.
    Lied,
    /// It and later ones are not executed, as if the process had crashed.
    DiedBefore,
    /// It is executed, later ones are not.
    DiedAfter,
    /// It is executed, and from now on conditional writes overwrite existing objects.
    Overwrites,
    /// It and later ones get no response.
    Hangs,
}

pub const FAULTS: [Fault; 4] = [Fault::Refused, Fault::Lied, Fault::DiedBefore, Fault::DiedAfter];

#[derive(Debug)]
struct Plan {
    at: u64,
    fault: Fault,
    done: AtomicU64,
    bytes: AtomicU64,
}

#[derive(Clone, Debug)]
pub struct Faulty {
    store: Arc<dyn ObjectStore>,
    plan: Arc<Plan>,
}

impl Faulty {
    /// Fails at operation number `at`, starting from 1.
    pub fn new(store: Arc<dyn ObjectStore>, at: u64, fault: Fault) -> Faulty {
        Faulty { store, plan: Arc::new(Plan { at, fault, done: AtomicU64::new(0), bytes: AtomicU64::new(0) }) }
    }

    /// The number of operations so far.
    pub fn operations(&self) -> u64 {
        self.plan.done.load(Ordering::SeqCst)
    }

    /// The bytes of the whole objects that were written and read so far.
    pub fn bytes(&self) -> u64 {
        self.plan.bytes.load(Ordering::SeqCst)
    }
}

impl Plan {
    /// Whether the next operation is executed, and whether it is reported as successful.
    fn next(&self) -> (bool, bool) {
        let number = self.done.fetch_add(1, Ordering::SeqCst) + 1;
        match (number.cmp(&self.at), self.fault) {
            (std::cmp::Ordering::Less, _) => (true, true),
            (std::cmp::Ordering::Equal, Fault::Lied | Fault::DiedAfter) => (true, false),
            (std::cmp::Ordering::Equal, Fault::Refused | Fault::DiedBefore) => (false, false),
            (_, Fault::Overwrites) | (std::cmp::Ordering::Greater, Fault::Refused | Fault::Lied) => (true, true),
            _ => (false, false),
        }
    }

    async fn run<T>(&self, operation: impl Future<Output = Result<T>>) -> Result<T> {
        let (done, said) = self.next();
        if self.fault == Fault::Hangs && !done {
            return future::pending().await;
        }
        let result = if done { Some(operation.await) } else { None };
        match result {
            Some(result) if said => result,
            _ => Err(broken()),
        }
    }
}

fn broken() -> Error {
    Error::Generic { store: "faulty", source: "the connection broke".into() }
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "faulty {}", self.store)
    }
}

#[async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(&self, location: &Path, payload: PutPayload, mut options: PutOptions) -> Result<PutResult> {
        if self.plan.fault == Fault::Overwrites {
            options.mode = PutMode::Overwrite;
        }
        self.plan.bytes.fetch_add(payload.content_length() as u64, Ordering::SeqCst);
        self.plan.run(self.store.put_opts(location, payload, options)).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let upload = self.plan.run(self.store.put_multipart_opts(location, options)).await?;
        Ok(Box::new(FaultyUpload { upload, plan: self.plan.clone() }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let found = self.plan.run(self.store.get_opts(location, options)).await?;
        self.plan.bytes.fetch_add(found.meta.size, Ordering::SeqCst);
        Ok(found)
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.plan.run(self.store.get_ranges(location, ranges)).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let (store, plan) = (self.store.clone(), self.plan.clone());
        let remove = move |location: Result<Path>| {
            let (store, plan) = (store.clone(), plan.clone());
            async move {
                let location = location?;
                let one = futures_util::stream::iter([Ok(location.clone())]).boxed();
                plan.run(async { store.delete_stream(one).next().await.unwrap_or(Ok(location)) }).await
            }
        };
        locations.then(remove).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        match self.plan.next() {
            (true, true) => self.store.list(prefix),
            _ => futures_util::stream::once(future::ready(Err(broken()))).boxed(),
        }
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.plan.run(self.store.list_with_delimiter(prefix)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.plan.run(self.store.copy_opts(from, to, options)).await
    }
}

#[derive(Debug)]
struct FaultyUpload {
    upload: Box<dyn MultipartUpload>,
    plan: Arc<Plan>,
}

#[async_trait]
impl MultipartUpload for FaultyUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (part, plan) = (self.upload.put_part(data), self.plan.clone());
        Box::pin(async move { plan.run(part).await })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.plan.run(self.upload.complete()).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.plan.run(self.upload.abort()).await
    }
}
