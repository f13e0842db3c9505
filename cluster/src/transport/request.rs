//! Requests and responses on bidirectional streams. The request is the class (u8) and one frame, the response any
//! number of frames. A caller that leaves its side open can send further requests, each after the response to the last.

use bytes::Bytes;
use millpond_core::{
    packing::{Packer, Reach, Unpacker},
    record::Class,
};
use millpond_mesh::wire::FRAME_BYTES_MAX;
use quinn::{Connection, RecvStream, SendStream, VarInt};
use tokio::sync::OwnedSemaphorePermit;

use super::{
    ABANDONED, Dialect, MALFORMED,
    frame::{self, Framed, LinkError, priority},
};

/// The response frames of a request. Dropping it tells the other side to stop.
#[derive(Debug)]
pub struct ReplyFrames {
    connection: Connection,
    stream: RecvStream,
    bytes_max: usize,
    unpacker: Unpacker,
}

impl ReplyFrames {
    pub(super) fn connection(&self) -> Connection {
        self.connection.clone()
    }

    pub(super) fn remote(&self) -> std::net::SocketAddr {
        self.connection.remote_address()
    }

    pub(super) async fn ask(connection: &Connection, class: Class, frame: Bytes) -> Result<ReplyFrames, LinkError> {
        let (asking, replies) = ReplyFrames::open(connection, class, frame).await?;
        asking.finish();
        Ok(replies)
    }

    /// Like `ask`, for a request with further frames after the first one.
    pub(super) async fn open(
        connection: &Connection,
        class: Class,
        frame: Bytes,
    ) -> Result<(Replies, ReplyFrames), LinkError> {
        let (mut send, stream) = connection.open_bi().await?;
        let _ = send.set_priority(priority(class));
        send.write_all(&[class as u8]).await?;
        frame::write(&mut send, frame).await?;
        let replies = ReplyFrames::new(connection.clone(), stream, FRAME_BYTES_MAX);
        Ok((Replies::new(send, Dialect::Own, None), replies))
    }

    pub(super) fn new(connection: Connection, stream: RecvStream, bytes_max: usize) -> ReplyFrames {
        ReplyFrames { connection, stream, bytes_max, unpacker: Unpacker::default() }
    }

    /// The next frame of the response. `None` after the last one. As long as the caller does not call it, the other
    /// side has to wait.
    ///
    /// # Errors
    /// When the connection or the stream has closed before the last frame. A malformed frame closes the connection.
    pub async fn next(&mut self) -> Result<Option<Bytes>, LinkError> {
        let read = self.read().await;
        if let Err(LinkError::Malformed(why)) = read {
            self.connection.close(VarInt::from_u32(MALFORMED), why.as_bytes());
        }
        read
    }

    async fn read(&mut self) -> Result<Option<Bytes>, LinkError> {
        let Some(head) = frame::read_head(&mut self.stream, self.bytes_max).await? else { return Ok(None) };
        head.body(&mut self.stream).await?.content(&mut self.unpacker, self.bytes_max).map(Some)
    }
}

/// Sends the response frames of a request. If it is dropped before [`Replies::finish`], the other side gets an error.
#[derive(Debug)]
pub struct Replies {
    stream: Option<SendStream>,
    dialect: Dialect,
    /// Held until the response is complete.
    credit: Option<OwnedSemaphorePermit>,
    further: Option<Box<ReplyFrames>>,
    packer: Option<Box<Packer>>,
}

impl Replies {
    pub(super) fn new(stream: SendStream, dialect: Dialect, credit: Option<OwnedSemaphorePermit>) -> Replies {
        Replies { stream: Some(stream), dialect, credit, further: None, packer: None }
    }

    pub(super) fn with_further(mut self, requests: ReplyFrames) -> Replies {
        self.further = Some(Box::new(requests));
        self
    }

    /// The next request on this stream. `None` when the caller has no more.
    pub async fn next_request(&mut self) -> Option<Bytes> {
        self.credit = None;
        self.further.as_mut()?.next().await.ok()?
    }

    /// Sends a frame. Waits while the other side does not read earlier ones.
    ///
    /// # Errors
    /// When the connection has closed, the other side has stopped reading, or the frame is too long.
    pub async fn send(&mut self, frame: Bytes) -> Result<(), LinkError> {
        let framed = self.prepare(frame);
        self.send_prepared(framed).await
    }

    /// Packs the frames from now on. The other side must have said that it reads these.
    pub fn pack(&mut self, reach: Reach) {
        self.packer.get_or_insert_with(|| Box::new(Packer::new(reach)));
    }

    /// The first half of [`send`](Self::send), for those who need the size. No other frame may be sent before this one.
    pub fn prepare(&mut self, frame: Bytes) -> Framed {
        Framed::new(self.dialect.speak(frame), self.packer.as_deref_mut())
    }

    /// # Errors
    /// As for [`send`](Self::send).
    pub async fn send_prepared(&mut self, framed: Framed) -> Result<(), LinkError> {
        match &mut self.stream {
            Some(stream) => frame::write_framed(stream, framed).await,
            None => Err(LinkError::Abandoned),
        }
    }

    /// Returns when the caller no longer waits for the response. Its stream counts against the limit of the connection until
    /// this is dropped.
    pub async fn abandoned(&mut self) {
        if let Some(stream) = &mut self.stream {
            let _ = stream.stopped().await;
        }
    }

    pub fn finish(mut self) {
        if let Some(mut stream) = self.stream.take() {
            let _ = stream.finish();
        }
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        if let Some(mut stream) = self.stream.take() {
            let _ = stream.reset(VarInt::from_u32(ABANDONED));
        }
    }
}
