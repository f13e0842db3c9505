//! The sink `file`: appends lines of JSON. A delivery succeeds when they are on disk.

use std::sync::Arc;

use anyhow::Result;
use millpond_core::record::Class;
use millpond_env::BlockDevice;
use millpond_macros::boxed_async;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Answers, Defaults, Kind, Part, Setup, Sink, SinkSpec, Traffic,
    format::{Encode, json},
};
use crate::problems::Problems;

/// Lines of JSON. `target` is a path that ends in `.ndjson` or `.jsonl`, relative to the data directory. `classes`
/// defaults to `alert` and `pane`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Settings {}

impl Kind for Settings {
    fn problems(&self, SinkSpec { target, .. }: &SinkSpec, check: &mut Problems) {
        // No other file of the node has such a name.
        let is_below = target.split('/').all(|part| !part.is_empty() && !part.starts_with('.'));
        let is_valid = is_below && (target.ends_with(".ndjson") || target.ends_with(".jsonl"));
        let message = format!("\"{target}\" is not a .ndjson or .jsonl file below the data directory");
        check.that(is_valid, "target", &message, "for example \"panes.ndjson\"");
    }

    fn defaults(&self) -> Defaults {
        Defaults { classes: &[Class::Alert, Class::Pane], ..Defaults::default() }
    }

    fn open(&self, setup: Setup) -> Result<Box<dyn Sink>> {
        Ok(Box::new(File { device: setup.node.env.disk.open(&setup.spec.target)?.into(), traffic: setup.traffic }))
    }
}

struct File {
    traffic: Arc<Traffic>,
    device: Arc<dyn BlockDevice>,
}

#[boxed_async]
impl Sink for File {
    fn encoding(&self) -> Encode {
        json::line
    }

    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()> {
        let (device, lines) = (self.device.clone(), part.body());
        let append = move || {
            // Ends a line that was cut off by a crash, so that the next one starts on its own line.
            let at = device.len()?;
            let mut last = *b"\n";
            if at > 0 {
                device.read(at - 1, &mut last)?;
            }
            let gap: &[u8] = if last == *b"\n" { b"" } else { b"\n" };
            device.write(at, &[gap, &lines].concat())?;
            Ok(device.sync()?)
        };
        self.traffic.locally(append).await.map(|()| answers.accept(part.items))
    }

    async fn test(&mut self) -> Result<()> {
        let device = self.device.clone();
        self.traffic.locally(move || Ok(device.sync()?)).await
    }
}
