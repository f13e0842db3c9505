//! Time limits for connections.
//!
//! hyper's own time-outs read the process clock; these use [`Env`]. Two times are limited: from the end of one response
//! to the complete head of the next request (sending it byte by byte does not help), and how long a client leaves sent
//! bytes unread.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
};

use axum::body::Body;
use bytes::Bytes;
use futures_util::task::AtomicWaker;
use hyper::body::{Frame, SizeHint};
use millpond_core::time::Span;
use millpond_env::{Env, Stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The activity of a connection, shared by its stream and its responses.
#[derive(Debug)]
pub(super) struct Activity {
    /// Requests whose response is not finished.
    open: AtomicUsize,
    /// Number of requests so far.
    begun: AtomicU64,
    /// Woken when a request ends, because then the idle time begins and hyper may not read again by itself.
    ended: AtomicWaker,
    /// Position of the connection's last event (its start, or the end of a request) among those of all connections.
    last: AtomicU64,
    ends: Arc<AtomicU64>,
    /// Another connection needs the place of this one.
    is_closing: AtomicBool,
}

impl Activity {
    /// `ends` counts the events of all connections.
    pub fn new(ends: Arc<AtomicU64>) -> Activity {
        Activity {
            open: AtomicUsize::new(0),
            begun: AtomicU64::new(0),
            ended: AtomicWaker::new(),
            last: AtomicU64::new(ends.fetch_add(1, Ordering::Relaxed)),
            ends,
            is_closing: AtomicBool::new(false),
        }
    }

    /// When the connection became idle, as a position among the events of all connections. `None` when it has a request
    /// or is closing.
    pub fn idle_since(&self) -> Option<u64> {
        let is_idle = self.open.load(Ordering::Relaxed) == 0 && !self.is_closing.load(Ordering::Relaxed);
        is_idle.then(|| self.last.load(Ordering::Relaxed))
    }

    /// Closes the connection if it is still idle.
    pub fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
        self.ended.wake();
    }

    /// Call this when a request's head has arrived. The request is open until the returned guard is dropped.
    pub fn begin(self: &Arc<Activity>) -> Busy {
        self.open.fetch_add(1, Ordering::Relaxed);
        self.begun.fetch_add(1, Ordering::Relaxed);
        Busy(self.clone())
    }
}

#[derive(Debug)]
pub(super) struct Busy(Arc<Activity>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.last.store(self.0.ends.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
        self.0.open.fetch_sub(1, Ordering::Relaxed);
        self.0.ended.wake();
    }
}

/// The body of a response. Its request is open until this is dropped.
pub(super) struct Answer {
    pub body: Body,
    pub _busy: Busy,
}

impl hyper::body::Body for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

type Timer = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A stream whose reads fail when the connection is idle for too long, and whose writes fail when they stall.
pub(super) struct Watched {
    stream: Box<dyn Stream>,
    env: Env,
    activity: Arc<Activity>,
    idle_max: Span,
    stall_max: Span,
    /// Timer while no request is open, with the number of requests before it started.
    idle: Option<(u64, Timer)>,
    stall: Option<Timer>,
}

impl Watched {
    pub fn new(
        env: &Env,
        stream: Box<dyn Stream>,
        activity: Arc<Activity>,
        idle_max: Span,
        stall_max: Span,
    ) -> Watched {
        Watched { stream, env: env.clone(), activity, idle_max, stall_max, idle: None, stall: None }
    }

    fn poll_idle(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        self.activity.ended.register(cx.waker());
        if self.activity.open.load(Ordering::Relaxed) > 0 {
            self.idle = None;
            return Poll::Pending;
        }
        if self.activity.is_closing.load(Ordering::Relaxed) {
            return Poll::Ready(io::ErrorKind::ConnectionAborted.into());
        }
        let begun = self.activity.begun.load(Ordering::Relaxed);
        if self.idle.as_ref().is_none_or(|(before, _)| *before != begun) {
            self.idle = Some((begun, self.env.sleep(self.idle_max)));
        }
        match &mut self.idle {
            Some((_, timer)) => timer.as_mut().poll(cx).map(|()| io::ErrorKind::TimedOut.into()),
            None => Poll::Pending,
        }
    }

    /// Limits the time of a write: a timer runs from the moment it blocks.
    fn watch<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stall = None;
            return written;
        }
        let stall_max = self.stall_max;
        let timer = self.stall.get_or_insert_with(|| self.env.sleep(stall_max));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Watched {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_read(cx, buffer) {
            Poll::Ready(result) => Poll::Ready(result),
            Poll::Pending => self.poll_idle(cx).map(Err),
        }
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.watch(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.watch(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.watch(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shut = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.watch(cx, shut)
    }
}
