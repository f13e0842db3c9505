//! Frames on streams: the length in bytes (u32, little-endian), then the content.
//!
//! The highest bit of the length says that the content is [packed](millpond_core::packing). Only those who have said that
//! they can unpack get such frames.

use bytes::{Bytes, BytesMut};
use millpond_core::{
    packing::{Packer, Reach, Unpacker},
    record::Class,
};
use millpond_mesh::wire::FRAME_BYTES_MAX;
use quinn::{ConnectionError, ReadError, ReadExactError, RecvStream, SendStream, WriteError};

const PACKED: u32 = 1 << 31;
/// Shorter frames would hardly shrink.
const PACKED_BYTES_MIN: usize = 96;
/// Longer ones would hold up other tasks.
const PACKED_BYTES_MAX: usize = 2 << 20;
const NOT_PACKED: LinkError = LinkError::Malformed("a frame cannot be unpacked");

/// A frame as it is on a stream. Each one that was packed must be sent, because later ones refer to it.
#[derive(Debug)]
pub struct Framed {
    pub(super) bytes: Bytes,
    is_packed: bool,
}

/// What precedes the content of a frame.
#[derive(Clone, Copy)]
pub(super) struct Head {
    pub length: usize,
    is_packed: bool,
}

/// Why a stream or connection cannot be used any more.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The connection has closed.
    #[error("the connection has closed: {0}")]
    Closed(String),
    /// The other side has abandoned this stream. The connection remains open.
    #[error("the other side abandoned the stream")]
    Abandoned,
    /// The other side has violated the protocol. The connection is closed.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// The frame is longer than [`FRAME_BYTES_MAX`].
    #[error("the frame is too long")]
    TooLong,
}

impl Framed {
    pub(super) fn plain(bytes: Bytes) -> Framed {
        Framed { bytes, is_packed: false }
    }

    /// Packs it if there is a packer, and that pays.
    pub(super) fn new(content: Bytes, packer: Option<&mut Packer>) -> Framed {
        let packer = packer.filter(|_| (PACKED_BYTES_MIN..=PACKED_BYTES_MAX).contains(&content.len()));
        match packer.and_then(|packer| packer.pack(&content)) {
            Some(packed) => Framed { bytes: packed.into(), is_packed: true },
            None => Framed::plain(content),
        }
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn head(&self) -> Result<Bytes, LinkError> {
        let length = u32::from_le_bytes(length_of(&self.bytes)?) | if self.is_packed { PACKED } else { 0 };
        Ok(Bytes::copy_from_slice(&length.to_le_bytes()))
    }

    /// The length of its content, if that is packed.
    pub(super) fn unpacked_size(&self) -> Option<usize> {
        Unpacker::length_of(&self.bytes).ok().filter(|_| self.is_packed)
    }

    pub(super) fn content(self, unpacker: &mut Unpacker, max: usize) -> Result<Bytes, LinkError> {
        if !self.is_packed {
            return Ok(self.bytes);
        }
        unpacker.unpack(&self.bytes, max).map(Bytes::from).map_err(|_| NOT_PACKED)
    }
}

impl Head {
    pub async fn body(self, stream: &mut RecvStream) -> Result<Framed, LinkError> {
        Ok(Framed { bytes: read_body(stream, self.length).await?, is_packed: self.is_packed })
    }
}

/// Only events repeat after long.
pub(super) fn reach_of(class: Class) -> Reach {
    if class == Class::Raw { Reach::Long } else { Reach::Short }
}

/// Reads the length of the next frame, which must not be packed. `None` at the end of the stream.
pub(super) async fn read_length(stream: &mut RecvStream, max: usize) -> Result<Option<usize>, LinkError> {
    read_head(stream, max).await?.map(|head| if head.is_packed { Err(NOT_PACKED) } else { Ok(head.length) }).transpose()
}

/// `None` at the end of the stream.
pub(super) async fn read_head(stream: &mut RecvStream, max: usize) -> Result<Option<Head>, LinkError> {
    let mut length = [0; 4];
    match stream.read_exact(&mut length).await {
        Ok(()) => {}
        Err(ReadExactError::FinishedEarly(0)) => return Ok(None),
        Err(ReadExactError::FinishedEarly(_)) => return Err(LinkError::Malformed("the stream ended within a frame")),
        Err(ReadExactError::ReadError(error)) => return Err(error.into()),
    }
    let number = u32::from_le_bytes(length);
    let head = Head { length: (number & !PACKED) as usize, is_packed: number & PACKED != 0 };
    if head.length > max { Err(LinkError::Malformed("the frame is too long")) } else { Ok(Some(head)) }
}

/// Allocates memory for the bytes received, not for the announced length.
pub(super) async fn read_body(stream: &mut RecvStream, length: usize) -> Result<Bytes, LinkError> {
    let mut frame = BytesMut::new();
    while frame.len() < length {
        let chunk = stream.read_chunk(length - frame.len(), true).await?;
        let chunk = chunk.ok_or(LinkError::Malformed("the stream ended within a frame"))?;
        if chunk.bytes.len() == length {
            return Ok(chunk.bytes);
        }
        frame.extend_from_slice(&chunk.bytes);
    }
    Ok(frame.freeze())
}

pub(super) async fn read(stream: &mut RecvStream, max: usize) -> Result<Option<Bytes>, LinkError> {
    match read_length(stream, max).await? {
        Some(length) => read_body(stream, length).await.map(Some),
        None => Ok(None),
    }
}

/// Reads the first byte of a stream. `None` if the stream was abandoned before it.
pub(super) async fn read_kind(stream: &mut RecvStream) -> Result<Option<u8>, LinkError> {
    let mut kind = [0];
    match stream.read_exact(&mut kind).await {
        Ok(()) => Ok(Some(kind[0])),
        Err(ReadExactError::FinishedEarly(_)) => Ok(None),
        Err(ReadExactError::ReadError(error)) => Err(error.into()),
    }
}

pub(super) fn class_of(kind: u8) -> Result<Class, LinkError> {
    Class::ALL.get(usize::from(kind)).copied().ok_or(LinkError::Malformed("unknown kind of stream"))
}

pub(super) fn length_of(frame: &Bytes) -> Result<[u8; 4], LinkError> {
    if frame.len() > FRAME_BYTES_MAX {
        return Err(LinkError::TooLong);
    }
    Ok((frame.len() as u32).to_le_bytes())
}

pub(super) async fn write(stream: &mut SendStream, frame: Bytes) -> Result<(), LinkError> {
    write_framed(stream, Framed::plain(frame)).await
}

pub(super) async fn write_framed(stream: &mut SendStream, framed: Framed) -> Result<(), LinkError> {
    Ok(stream.write_all_chunks(&mut [framed.head()?, framed.bytes]).await?)
}

/// Streams with a higher priority are sent first.
pub(super) fn priority(class: Class) -> i32 {
    Class::Raw as i32 - class as i32
}

impl From<ReadError> for LinkError {
    fn from(error: ReadError) -> LinkError {
        match error {
            ReadError::Reset(_) | ReadError::ClosedStream => LinkError::Abandoned,
            ReadError::ConnectionLost(error) => error.into(),
            other => LinkError::Closed(other.to_string()),
        }
    }
}

impl From<ConnectionError> for LinkError {
    fn from(error: ConnectionError) -> LinkError {
        LinkError::Closed(error.to_string())
    }
}

impl From<WriteError> for LinkError {
    fn from(error: WriteError) -> LinkError {
        match error {
            WriteError::Stopped(_) | WriteError::ClosedStream => LinkError::Abandoned,
            WriteError::ConnectionLost(error) => error.into(),
            other => LinkError::Closed(other.to_string()),
        }
    }
}
