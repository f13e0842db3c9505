//! The environment for tests: the [clock](time) of the test, sockets on 127.0.0.1, and a disk in memory. Blocking jobs run at once.
#![expect(clippy::disallowed_methods, reason = "this is the world behind Env")]

pub mod time;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use millpond_core::{disk::resize_file, time::Timestamp};
use millpond_macros::boxed_async;
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};

use self::time::Instant;
use crate::{
    BlockDevice, Blocking, Clock, Datagrams, Disk, DiskSpace, Entropy, Env, Listener, Mono, Net, Spawner, StateFile,
    Stream, Trace, Worker,
};

/// Files that outlive the nodes that write them.
#[derive(Clone, Debug, Default)]
pub struct Memory(Arc<Mutex<BTreeMap<String, Arc<Mutex<Content>>>>>);

#[derive(Debug, Default)]
struct Content {
    bytes: Vec<u8>,
    /// The newest world that has opened it. Earlier ones have crashed, and write nothing more.
    owner: u64,
}

impl Memory {
    pub fn device(&self, path: &str) -> Box<dyn BlockDevice> {
        self.open(path, 0).expect("a file of this test alone")
    }

    fn open(&self, path: &str, world: u64) -> io::Result<Box<dyn BlockDevice>> {
        let content = self.0.lock().entry(path.into()).or_default().clone();
        {
            let mut content = content.lock();
            if content.owner > world {
                return Err(io::ErrorKind::ResourceBusy.into());
            }
            content.owner = world;
        }
        Ok(Box::new(File { content, world }))
    }
}

/// With an empty disk.
pub fn blank_env() -> Env {
    env(&Memory::default())
}

/// Checks that a file is read from `bytes`, and written with the same.
pub fn assert_keeps_bytes<T: Serialize + DeserializeOwned + Send + 'static>(file: &StateFile<T>, bytes: &[u8]) {
    file.env.disk.write(&file.path, bytes).expect("a disk in memory");
    let value = file.read().expect("a disk in memory").expect("the file is not damaged");
    file.env.disk.remove(&file.path).expect("the file exists");
    file.write(&value).expect("a disk in memory");
    assert_eq!(file.env.disk.read(&file.path).expect("a disk in memory").as_deref(), Some(bytes));
}

/// Must be called on a tokio runtime.
pub fn env(memory: &Memory) -> Env {
    static WORLDS: AtomicU64 = AtomicU64::new(0);
    let id = WORLDS.fetch_add(1, Ordering::Relaxed) + 1;
    let world = Arc::new(World { id, memory: memory.clone(), began: Instant::now(), wall: SystemTime::now() });
    Env {
        clock: world.clone(),
        net: world.clone(),
        disk: world.clone(),
        entropy: world.clone(),
        spawner: world.clone(),
        blocking: world.clone(),
        trace: world,
        state_files: Default::default(),
        proxies: Default::default(),
        judge: Arc::default(),
        losses: Arc::default(),
        shared_files: Default::default(),
    }
}

#[derive(Debug)]
struct World {
    id: u64,
    memory: Memory,
    began: Instant,
    /// The wall clock at that time.
    wall: SystemTime,
}

impl Clock for World {
    fn now(&self) -> Mono {
        Mono(self.began.elapsed().as_nanos() as u64)
    }

    fn wall(&self) -> Timestamp {
        let since = self.wall.duration_since(SystemTime::UNIX_EPOCH).expect("the clock is right");
        Timestamp((since + self.began.elapsed()).as_nanos() as i64)
    }

    fn timer(&self, at: Mono) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.began.timer(Duration::from_nanos(at.0))
    }
}

#[boxed_async]
impl Net for World {
    async fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(Bound(tokio::net::TcpListener::bind(addr).await?)))
    }

    async fn bind(&self, _: SocketAddr) -> io::Result<Arc<dyn Datagrams>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        if host != "127.0.0.1" {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        Ok(Box::new(tokio::net::TcpStream::connect((host, port)).await?))
    }
}

#[derive(Debug)]
struct Bound(tokio::net::TcpListener);

#[boxed_async]
impl Listener for Bound {
    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        let (stream, peer) = self.0.accept().await?;
        Ok((Box::new(stream), peer))
    }

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr().expect("a bound socket has an address")
    }
}

impl Disk for World {
    fn open(&self, path: &str) -> io::Result<Box<dyn BlockDevice>> {
        self.memory.open(path, self.id)
    }

    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        if !self.list(path)?.is_empty() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let files = self.memory.0.lock();
        Ok(files.get(path).map(|file| file.lock().bytes.clone()))
    }

    fn write(&self, path: &str, content: &[u8]) -> io::Result<()> {
        let content = Content { bytes: content.to_vec(), owner: 0 };
        self.memory.0.lock().insert(path.to_owned(), Arc::new(Mutex::new(content)));
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.memory.0.lock();
        let content = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), content);
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.memory.0.lock().remove(path).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let (files, folder) = (self.memory.0.lock(), if path.is_empty() { String::new() } else { format!("{path}/") });
        let names = files.keys().filter_map(|file| Some(file.strip_prefix(&folder)?.split('/').next()?.to_owned()));
        Ok(BTreeSet::from_iter(names).into_iter().collect())
    }

    fn space(&self) -> io::Result<DiskSpace> {
        Ok(DiskSpace { free: 1 << 40, total: 1 << 40 })
    }
}

impl Entropy for World {
    fn seed(&self, purpose: &str) -> [u8; 32] {
        *blake3::hash(purpose.as_bytes()).as_bytes()
    }
}

impl Spawner for World {
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        tokio::spawn(task);
    }
}

impl Blocking for World {
    fn worker(&self, _: &str) -> Box<dyn Worker> {
        Box::new(Inline)
    }

    fn run(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// Devices whose data makes a shard fail: in its gate, in its windows.
pub const IN_GATE: &str = "makes-the-gate-fail";
pub const IN_APPLY: &str = "makes-windows-fail";

impl Trace for World {
    fn event(&self, _: &'static str, _: &[u8]) {}

    fn trips(&self, place: &'static str) -> Option<String> {
        Some(if place == "gate" { IN_GATE } else { IN_APPLY }.to_owned())
    }
}

#[derive(Debug)]
struct Inline;

impl Worker for Inline {
    fn run(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

#[derive(Debug)]
struct File {
    content: Arc<Mutex<Content>>,
    world: u64,
}

impl File {
    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let mut content = self.content.lock();
        if content.owner != self.world {
            return Err(io::Error::other("the power has failed"));
        }
        change(&mut content.bytes);
        Ok(())
    }
}

impl BlockDevice for File {
    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().bytes.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let content = self.content.lock();
        let from =
            content.bytes.get(offset as usize..offset as usize + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(from);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.change(|bytes| {
            let end = offset as usize + data.len();
            if bytes.len() < end {
                resize_file(bytes, end);
            }
            bytes[offset as usize..end].copy_from_slice(data);
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|bytes| resize_file(bytes, len as usize))
    }

    fn sync(&self) -> io::Result<()> {
        self.change(|_| ())
    }
}
