//! Collects and gives the promises for writes to equipment. See [`millpond_mesh::promises`] for what is decided.

use std::ops::ControlFlow;

use millpond_api::calls::{Call, Handlers};
use millpond_core::record::Class;
use millpond_mesh::promises::{Promise, Promises};
use millpond_query::ApiError;
use millpond_store::{ReadError, Reader, RowKind, Rows};

use super::{Mesh, MeshApi, journal_writer::Reply};

/// Whether the peer gives the promise.
pub(super) const PROMISE: Call<Promise, bool> = Call::json("promise");
/// By [`Promise::key`].
const PROMISES: Rows<Promise> = Rows::new(RowKind::Promise);

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(PROMISE, async |api, _, promise| api.call(move |mesh, reply| mesh.promise(&promise, reply)).await)
}

/// The promises on disk.
pub(super) fn saved(reader: &Reader) -> Result<Promises, ReadError> {
    let mut promises = Promises::default();
    RowKind::Promise.range(reader, b"", |key, value| {
        match PROMISES.decode(reader, key, &value) {
            Some(promise) => _ = promises.give(&promise),
            None => promises.refuse(String::from_utf8_lossy(key).into_owned()),
        }
        ControlFlow::Continue(())
    })?;
    Ok(promises)
}

impl Mesh {
    /// Replies whether this node gives the promise, once that is on disk.
    fn promise(&mut self, promise: &Promise, reply: Reply<bool>) {
        if !self.core.promises().give(promise) {
            return drop(reply.send(Ok(false)));
        }
        let expired = self.core.promises().expire(self.context.env.time().proven);
        let key = promise.key();
        let expired = expired.iter().filter(|expired| **expired != key);
        let mut puts = Vec::from_iter(expired.map(|expired| PROMISES.delete(expired.as_bytes())));
        puts.push(PROMISES.put(key.as_bytes(), promise));
        let written = self.context.node.writer.write(Class::State, Vec::new(), puts);
        self.context.env.spawn(async move {
            let _ = reply.send(
                written.await.then_some(true).ok_or(ApiError::Failed("the node could not write to its disk".into())),
            );
        });
    }
}

impl MeshApi {
    pub(super) async fn collect_promises(&self, source: &str, promise: Promise) -> Result<(), ApiError> {
        let no_majority = || {
            ApiError::Busy(
                "fewer than half of the site's nodes respond; `millpond node remove` removes a dead one".into(),
            )
        };
        let begun = || {
            ApiError::Invalid(
                "a node began this write and was interrupted: the equipment may or may not have the value".into(),
            )
        };
        let source = source.to_owned();
        let is_shared = move |mesh: &Mesh| (!mesh.core.is_only_poller(&source)).then(|| mesh.core.has_majority());
        let has_majority = self.read(is_shared).await?;
        if has_majority == Some(false) {
            return Err(no_majority());
        }
        let own = promise.clone();
        self.call(move |mesh, reply| mesh.promise(&own, reply)).await?.then_some(()).ok_or_else(begun)?;
        if has_majority.is_none() {
            return Ok(());
        }
        let answers = self.ask_all(PROMISE, &promise).await?.given;
        if answers.iter().any(|(_, is_given)| !is_given) {
            return Err(begun());
        }
        self.read(move |mesh| mesh.core.is_majority(answers.len())).await?.then_some(()).ok_or_else(no_majority)
    }
}
