//! Turns the data that arrives over a connection into events.
//!
//! A lane acquires credit for a frame before it reads it, and the credit is released when the node drops the event. So
//! when a node is behind, it stops reading, the peer's stream blocks, and the peer's queue fills up. Each class has its
//! own credit.

use std::sync::Arc;

use millpond_core::{packing::Unpacker, record::Class};
use millpond_mesh::wire::FRAME_BYTES_MAX;
use quinn::{Connection, RecvStream, SendStream, VarInt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{
    Event, GOODBYE, MALFORMED, Shared,
    frame::{self, LinkError},
    link::Link,
    request::{Replies, ReplyFrames},
};

/// Maximum number of bytes of a class in events that the node has not dropped yet. A longer frame is read only when
/// there are no others.
const CREDIT_BYTES: u32 = 4 << 20;
/// Bytes charged for a frame in addition to its content.
const FRAME_COST: u32 = 256;

/// While this is held, its bytes count toward the peer's limit.
#[derive(Debug)]
pub struct Credit(#[expect(dead_code, reason = "it matters when it is dropped")] OwnedSemaphorePermit);

pub(super) struct Credits {
    classes: [Arc<Semaphore>; 4],
    requests: Arc<Semaphore>,
}

impl Credits {
    pub fn new() -> Credits {
        let pool = || Arc::new(Semaphore::new(CREDIT_BYTES as usize));
        Credits { classes: [pool(), pool(), pool(), pool()], requests: pool() }
    }
}

async fn take(pool: &Arc<Semaphore>, length: usize) -> Result<OwnedSemaphorePermit, LinkError> {
    let cost = u32::try_from(length).unwrap_or(u32::MAX).saturating_add(FRAME_COST).min(CREDIT_BYTES);
    pool.clone().acquire_many_owned(cost).await.map_err(|_| LinkError::Abandoned)
}

/// Starts the readers of a connection. They stop when it closes.
pub(super) fn start(shared: &Arc<Shared>, link: &Link) {
    let credits = Arc::new(Credits::new());
    link.spawn(&shared.env, accept_pushes(shared.clone(), link.clone(), credits.clone()));
    link.spawn(&shared.env, accept_requests(shared.clone(), link.clone(), credits));
    link.spawn(&shared.env, datagrams(shared.clone(), link.clone()));
}

/// Reads the one stream of a peer's express connection.
pub(super) async fn express(shared: &Shared, link: &Link, connection: Connection) {
    link.set_peer_express(Some(connection.clone()));
    if !link.is_closed()
        && let Ok(stream) = connection.accept_uni().await
    {
        let _ = pushes(shared, link, &Credits::new(), stream).await;
    }
    connection.close(VarInt::from_u32(GOODBYE), b"goodbye");
}

async fn accept_pushes(shared: Arc<Shared>, link: Link, credits: Arc<Credits>) {
    while let Ok(stream) = link.connection().accept_uni().await {
        let (events, link, credits) = (shared.clone(), link.clone(), credits.clone());
        link.clone().spawn(&shared.env, async move {
            let read = pushes(&events, &link, &credits, stream).await;
            end(&link, read);
        });
    }
}

async fn pushes(shared: &Shared, link: &Link, credits: &Credits, mut stream: RecvStream) -> Result<(), LinkError> {
    let Some(kind) = frame::read_kind(&mut stream).await? else { return Ok(()) };
    let class = frame::class_of(kind)?;
    let pool = &credits.classes[class as usize];
    let mut unpacker = Unpacker::default();
    while let Some(head) = frame::read_head(&mut stream, FRAME_BYTES_MAX).await? {
        let mut credit = take(pool, head.length).await?;
        let framed = head.body(&mut stream).await?;
        if let Some(length) = framed.unpacked_size() {
            drop(credit);
            credit = take(pool, length).await?;
        }
        let frame = framed.content(&mut unpacker, FRAME_BYTES_MAX)?;
        let event = Event::Message { from: link.peer(), link: link.id(), class, frame, credit: Credit(credit) };
        shared.tell(event).await?;
    }
    Ok(())
}

async fn accept_requests(shared: Arc<Shared>, link: Link, credits: Arc<Credits>) {
    while let Ok((send, stream)) = link.connection().accept_bi().await {
        let (events, link, credits) = (shared.clone(), link.clone(), credits.clone());
        link.clone().spawn(&shared.env, async move {
            let read = request(&events, &link, &credits, send, stream).await;
            end(&link, read);
        });
    }
}

async fn request(
    shared: &Shared,
    link: &Link,
    credits: &Credits,
    send: SendStream,
    mut stream: RecvStream,
) -> Result<(), LinkError> {
    let Some(kind) = frame::read_kind(&mut stream).await? else { return Ok(()) };
    let class: Class = frame::class_of(kind)?;
    let _ = send.set_priority(frame::priority(class));
    let Some(length) = frame::read_length(&mut stream, FRAME_BYTES_MAX).await? else { return Ok(()) };
    let credit = take(&credits.requests, length).await?;
    let frame = frame::read_body(&mut stream, length).await?;
    let further = ReplyFrames::new(link.connection().clone(), stream, FRAME_BYTES_MAX);
    let replies = Replies::new(send, link.dialect(), Some(credit)).with_further(further);
    shared.tell(Event::Request { from: link.peer(), link: link.id(), class, frame, replies }).await
}

/// Datagrams that the node has no capacity for are dropped, as they could be on the network.
async fn datagrams(shared: Arc<Shared>, link: Link) {
    while let Ok(bytes) = link.connection().read_datagram().await {
        let _ = shared.events.try_send(Event::Datagram { from: link.peer(), bytes });
    }
}

/// A protocol violation closes the connection. Other errors end only the stream.
fn end(link: &Link, read: Result<(), LinkError>) {
    if let Err(LinkError::Malformed(why)) = read {
        link.connection().close(VarInt::from_u32(MALFORMED), why.as_bytes());
    }
}
