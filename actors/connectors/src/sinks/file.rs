//! Appends lines of JSON to a file. A delivery succeeds when they are on disk.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use millpond_env::{BlockDevice, Env};

use super::{Load, Rejected, Setup, Sink};
use crate::unblock;

pub struct File {
    env: Env,
    device: Arc<dyn BlockDevice>,
}

impl File {
    pub fn open(setup: &Setup) -> Result<File> {
        let env = setup.node.env.clone();
        Ok(File { device: env.disk.open(&setup.settings.target)?.into(), env })
    }
}

#[async_trait]
impl Sink for File {
    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let (device, lines) = (self.device.clone(), load.bodies.clone());
        unblock(&self.env, move || {
            // Ends a line that was cut off by a crash, so that the next one starts on its own line.
            let at = device.len()?;
            let mut last = [b'\n'];
            if at > 0 {
                device.read(at - 1, &mut last)?;
            }
            let gap: &[u8] = if last == *b"\n" { b"" } else { b"\n" };
            device.write(at, &[gap, &lines].concat())?;
            device.sync()?;
            Ok(Rejected::default())
        })
        .await
    }
}
