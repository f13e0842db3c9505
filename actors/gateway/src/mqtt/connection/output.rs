//! The bytes that wait for the socket.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use millpond_core::limits;
use millpond_env::Stream;
use tokio::io::AsyncWrite;

pub(in crate::mqtt) struct Output {
    bytes: BytesMut,
    /// The stream has sent everything that was written to it. TLS and WebSockets have buffers of their own.
    is_flushed: bool,
    has_failed: bool,
}

impl Output {
    pub fn new(bytes: BytesMut) -> Output {
        Output { bytes, is_flushed: true, has_failed: false }
    }

    /// Packets are appended to it.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.bytes
    }

    /// Number of bytes until the limit.
    pub fn room(&self) -> usize {
        limits::MQTT_OUT_BYTES_MAX.saturating_sub(self.bytes.len())
    }

    pub fn is_sent(&self) -> bool {
        self.bytes.is_empty() && self.is_flushed
    }

    /// After a failed write nothing more is written; the next read reports the error.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Ready when everything is written. `count` gets the size of each write.
    pub fn poll_write(
        &mut self,
        stream: &mut Box<dyn Stream>,
        cx: &mut Context<'_>,
        mut count: impl FnMut(usize),
    ) -> Poll<()> {
        while !self.bytes.is_empty() && !self.has_failed {
            match ready!(Pin::new(&mut *stream).poll_write(cx, &self.bytes)) {
                Ok(written) if written > 0 => {
                    count(written);
                    self.bytes.advance(written);
                    self.is_flushed = false;
                }
                _ => self.has_failed = true,
            }
        }
        if !self.is_flushed && !self.has_failed {
            self.has_failed = ready!(Pin::new(stream).poll_flush(cx)).is_err();
        }
        self.is_flushed = true;
        if self.has_failed || self.bytes.capacity() > limits::MQTT_OUT_BYTES_MAX {
            self.bytes = BytesMut::new();
        }
        Poll::Ready(())
    }
}
