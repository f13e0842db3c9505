//! The network of a sink. It counts the bytes that move, so that a silent destination can be told from a slow one.

use std::{
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use anyhow::{Result, anyhow};
use millpond_client::proxy::Proxy;
use millpond_core::time::Span;
use millpond_env::{Datagrams, Env, Listener, Net, Proxies, Stream};
use millpond_macros::boxed_async;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// An attempt fails when less than [`PROGRESS_BYTES`] move in this time. Pings alone are fewer.
const SILENCE_MAX: Span = Span::from_secs(25);
pub const PROGRESS_BYTES: usize = 256;
const LOOK_EVERY: Span = Span::from_secs(2);

#[derive(Debug)]
pub struct Traffic {
    env: Env,
    /// For protocols that know nothing of proxies.
    tunnels: Arc<Proxies>,
    moved: Arc<AtomicUsize>,
    is_local: AtomicBool,
}

impl Traffic {
    pub fn new(env: &Env, tunnels: Arc<Proxies>) -> Traffic {
        Traffic { env: env.clone(), tunnels, moved: Arc::default(), is_local: AtomicBool::new(false) }
    }

    /// Bytes in both directions since [`watch`](Self::watch) was last called.
    pub fn moved(&self) -> usize {
        self.moved.load(Relaxed)
    }

    /// Fails when `work` gets no further. Returns `None` when it takes long, and has to give way.
    pub async fn watch(
        &self,
        work: impl Future<Output = Result<()>>,
        gives_way: impl Fn() -> bool,
    ) -> Option<Result<()>> {
        self.moved.store(0, Relaxed);
        let (mut work, mut progress) = (pin!(work), (self.env.now(), 0));
        loop {
            if let Ok(done) = self.env.timeout(LOOK_EVERY, work.as_mut()).await {
                return Some(done);
            }
            let is_local = self.is_local.load(Relaxed);
            if !is_local && gives_way() {
                return None;
            } else if is_local || self.moved() >= progress.1 + PROGRESS_BYTES {
                progress = (self.env.now(), self.moved());
            } else if self.env.now().since(progress.0) >= SILENCE_MAX {
                return Some(Err(anyhow!("no response within {SILENCE_MAX}")));
            }
        }
    }

    /// Work on this machine, which is neither timed nor interrupted.
    pub async fn locally<T: Send + 'static>(&self, job: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
        self.is_local.store(true, Relaxed);
        let done = crate::unblock(&self.env, job).await;
        self.is_local.store(false, Relaxed);
        done
    }
}

#[boxed_async]
impl Net for Traffic {
    async fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.env.net.listen(addr).await
    }

    async fn bind(&self, addr: SocketAddr) -> io::Result<Arc<dyn Datagrams>> {
        self.env.net.bind(addr).await
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        let stream = match Proxy::of(&self.tunnels, true, host, port)? {
            Some(proxy) => proxy.tunnel(&*self.env.net, host, port).await?,
            None => self.env.net.connect(host, port).await?,
        };
        Ok(Box::new(Counted(stream, self.moved.clone())))
    }
}

#[derive(Debug)]
struct Counted(Box<dyn Stream>, Arc<AtomicUsize>);

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let read = Pin::new(&mut self.0).poll_read(cx, into);
        self.1.fetch_add(into.filled().len() - before, Relaxed);
        read
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0)
            .poll_write(cx, bytes)
            .map(|done| done.inspect(|written| _ = self.1.fetch_add(*written, Relaxed)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
