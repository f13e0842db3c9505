//! Runs each model in its own process, which limits its memory and contains a crash or an endless loop.
//!
//! Messages are a length and that many bytes. The process gets the model, and then lists of rows in MessagePack. It
//! responds to each message with outputs or an error.

pub mod worker;

use std::{
    collections::BTreeMap,
    os::fd::OwnedFd,
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Error, Result, ensure};
use millpond_connectors::models::{Runtime, Session, Values};
use millpond_core::record;
use millpond_macros::boxed_async;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
};

type Outputs = BTreeMap<String, Values>;
const RESPONSE_BYTES_MAX: u64 = 4 << 20;

pub struct Onnx;

struct Process(Child, UnixStream);

#[boxed_async]
impl Runtime for Onnx {
    async fn load(&self, model: &[u8], memory_bytes: u64) -> Result<Box<dyn Session>> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let ours = UnixStream::from_std(ours)?;
        // This path also works after an upgrade has replaced the program.
        let child = Command::new("/proc/self/exe")
            .args([worker::COMMAND, &memory_bytes.to_string()])
            .env("ORT_DISABLE_TELEMETRY", "1")
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .spawn()?;
        let mut process = Process(child, ours);
        process.ask(model).await?;
        Ok(Box::new(process))
    }
}

#[boxed_async]
impl Session for Process {
    async fn run(&mut self, rows: &[&[f32]]) -> Result<Outputs> {
        self.ask(&record::encode(&rows)).await
    }
}

impl Process {
    async fn ask(&mut self, message: &[u8]) -> Result<Outputs> {
        let length = async {
            self.1.write_u64_le(message.len() as u64).await?;
            self.1.write_all(message).await?;
            self.1.read_u64_le().await
        };
        let length = length.await.context("its process has ended, perhaps at `memory_bytes`")?;
        ensure!(length <= RESPONSE_BYTES_MAX, "its outputs are too large");
        let mut response = vec![0; length as usize];
        self.1.read_exact(&mut response).await?;
        record::decode::<Result<Outputs, String>>(&response)?.map_err(Error::msg)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
