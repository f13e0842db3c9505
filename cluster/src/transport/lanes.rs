//! The queues of frames for a peer, one per class, and the tasks that write them.
//!
//! The queues belong to the pair of nodes, not to a connection. When two nodes have dialed each other and one of the
//! connections closes, the other one continues with the same queues. Only one connection writes a queue at a time.
//!
//! Streams of a higher class are strictly preferred. So that lower classes also make progress, all classes have equal
//! priority in one of eight time slices. This costs nothing when no lower class is waiting. When all are waiting, the
//! lowest gets at least 1/32 of the bandwidth.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use millpond_core::{packing::Packer, record::Class, time::Span};
use millpond_env::{Env, Mono};
use parking_lot::Mutex;
use quinn::{Connection, SendStream, VarInt};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{
    ABANDONED,
    frame::{Framed, LinkError, length_of, priority, reach_of},
};

/// Maximum number of queued bytes, by class. A longer frame is accepted only by an empty queue.
const QUEUE_BYTES_MAX: [usize; 4] = [1 << 20, 4 << 20, 4 << 20, 8 << 20];
/// Maximum number of bytes passed to QUIC in one write.
const PIECE_BYTES: usize = 64 << 10;
/// The length of a time slice. All classes are equal in one of this many slices.
const SLICE: Span = Span::from_millis(25);
const EQUAL_ONE_IN: u64 = 8;

pub(super) struct Lanes {
    lanes: [Lane; 4],
}

#[derive(Default)]
struct Lane {
    queue: Mutex<Queue>,
    filled: Notify,
    /// Held by the connection that writes the queue.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Queue {
    frames: VecDeque<Bytes>,
    bytes: usize,
    closed: bool,
}

impl Lanes {
    pub fn new() -> Lanes {
        Lanes { lanes: Default::default() }
    }

    /// Returns false when the queue is full.
    pub fn push(&self, class: Class, frame: Bytes) -> bool {
        let lane = &self.lanes[class as usize];
        let mut queue = lane.queue.lock();
        let fits = queue.bytes == 0 || queue.bytes + frame.len() <= QUEUE_BYTES_MAX[class as usize];
        if queue.closed || !fits || length_of(&frame).is_err() {
            return false;
        }
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        lane.filled.notify_one();
        true
    }

    /// Stops sending.
    pub fn close(&self) {
        for lane in &self.lanes {
            *lane.queue.lock() = Queue { closed: true, ..Queue::default() };
        }
    }

    /// Writes a lane to a connection until the connection is replaced or closes. Frames are packed from when the peer
    /// `unpacks`.
    pub async fn write(
        &self,
        env: &Env,
        connection: &Connection,
        class: Class,
        retired: &CancellationToken,
        unpacks: &AtomicBool,
    ) {
        let lane = &self.lanes[class as usize];
        let _writing = lane.writing.lock().await;
        let mut stream = None;
        let mut packer = Packer::new(reach_of(class));
        loop {
            let frame = tokio::select! {
                biased;
                () = retired.cancelled() => break,
                _ = connection.closed() => return,
                frame = lane.next() => frame,
            };
            let framed = Framed::new(frame.clone(), unpacks.load(Ordering::Relaxed).then_some(&mut packer));
            let written = tokio::select! {
                biased;
                () = retired.cancelled() => None,
                written = self.write_frame(env, connection, class, &mut stream, framed) => Some(written),
            };
            match written {
                Some(Ok(())) => lane.written(&frame),
                Some(Err(_)) => return lane.put_back(frame),
                None => {
                    // Part of a frame may have been sent. The next connection sends the whole frame.
                    if let Some(mut stream) = stream {
                        let _ = stream.reset(VarInt::from_u32(ABANDONED));
                    }
                    return lane.put_back(frame);
                }
            }
        }
        if let Some(mut stream) = stream {
            let _ = stream.finish();
        }
    }

    async fn write_frame(
        &self,
        env: &Env,
        connection: &Connection,
        class: Class,
        stream: &mut Option<SendStream>,
        framed: Framed,
    ) -> Result<(), LinkError> {
        let mut head = framed.head()?;
        let mut frame = framed.bytes;
        if stream.is_none() {
            let mut opened = connection.open_uni().await?;
            let _ = opened.set_priority(priority(class));
            opened.write_all(&[class as u8]).await?;
            *stream = Some(opened);
        }
        let Some(stream) = stream else { return Ok(()) };
        // Written alone, the length could leave in a datagram of its own.
        while !head.is_empty() || !frame.is_empty() {
            let _ = stream.set_priority(priority_at(env.now(), class));
            let piece = frame.split_to(frame.len().min(PIECE_BYTES));
            stream.write_all_chunks(&mut [std::mem::take(&mut head), piece]).await?;
        }
        Ok(())
    }
}

fn priority_at(now: Mono, class: Class) -> i32 {
    let equal = (now.0 / SLICE.0 as u64).is_multiple_of(EQUAL_ONE_IN);
    if equal { 0 } else { priority(class) }
}

impl Lane {
    async fn next(&self) -> Bytes {
        loop {
            if let Some(frame) = self.queue.lock().frames.pop_front() {
                return frame;
            }
            self.filled.notified().await;
        }
    }

    /// The bytes of a frame count until it is written, so that the queue cannot exceed its limit.
    fn written(&self, frame: &Bytes) {
        let mut queue = self.queue.lock();
        queue.bytes = queue.bytes.saturating_sub(frame.len());
    }

    fn put_back(&self, frame: Bytes) {
        let mut queue = self.queue.lock();
        if !queue.closed {
            queue.frames.push_front(frame);
            self.filled.notify_one();
        }
    }
}
