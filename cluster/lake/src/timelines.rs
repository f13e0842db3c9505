//! Which records the numbers in the ledgers stand for. A cloud that has lost its replicas needs that to tell a site that
//! resends from one that was restored.

use millpond_core::{epoch::Timeline, record};
use object_store::PutOptions;

use crate::{Lake, LakeError, Result, Source, upload::parse};

fn path_of(Source { site, origin, incarnation }: &Source) -> String {
    format!("timelines/{site}/{origin}-{}", incarnation.0)
}

impl Lake {
    /// Call it before the lake gets records of its last epoch.
    pub async fn save_timeline(&self, source: &Source, timeline: &Timeline) -> Result<()> {
        let path = path_of(source);
        let mut bytes = record::encode(timeline);
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        let put = self.inner().store.put_opts(&parse(&path)?, bytes.into(), PutOptions::default()).await;
        put.map(drop).map_err(LakeError::store(path))
    }

    /// `None` when it is missing or damaged. The journal is then compared by its records, like one of an earlier release.
    pub async fn timeline(&self, source: &Source) -> Result<Option<Timeline>> {
        let Some(bytes) = self.find(&path_of(source)).await? else { return Ok(None) };
        let intact = bytes.split_last_chunk().filter(|(content, sum)| crc32fast::hash(content).to_le_bytes() == **sum);
        Ok(intact.and_then(|(content, _)| record::decode(content).ok()).filter(Timeline::is_sound))
    }
}
