//! Ports for the nodes of tests, which may run in many processes at once.

use std::{
    fs::File,
    net::{SocketAddr, TcpStream},
    ops::Range,
    path::Path,
    sync::Mutex,
};

/// These are below the ports that the system assigns, so a port also stays free while its node restarts.
const FIRST_PORT: u16 = 10_000;
const BLOCKS: u16 = 400;
const PORTS_PER_BLOCK: u16 = 50;

/// The blocks of ports that this process holds until it ends.
struct Claims {
    locks: Vec<File>,
    unused: Range<u16>,
}

static CLAIMS: Mutex<Claims> = Mutex::new(Claims { locks: Vec::new(), unused: 0..0 });

/// An address of this machine that nothing uses, and that no other test gets.
pub fn free() -> SocketAddr {
    let mut claims = CLAIMS.lock().expect("no test has run out of ports");
    loop {
        let Some(port) = claims.unused.next() else {
            claims.add_block();
            continue;
        };
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        // A trial listener could live on in a child that another thread is just starting.
        if TcpStream::connect(address).is_err() {
            return address;
        }
    }
}

impl Claims {
    fn add_block(&mut self) {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("ports");
        std::fs::create_dir_all(&folder).expect("a folder");
        // The tests of another checkout have other locks, and most likely begin at another block.
        let first = (std::process::id() % u32::from(BLOCKS)) as u16;
        for block in (first..BLOCKS).chain(0..first) {
            let lock = File::create(folder.join(block.to_string())).expect("a file");
            if lock.try_lock().is_ok() {
                let start = FIRST_PORT + block * PORTS_PER_BLOCK;
                self.unused = start..start + PORTS_PER_BLOCK;
                self.locks.push(lock);
                return;
            }
        }
        panic!("all ports for tests are taken");
    }
}
