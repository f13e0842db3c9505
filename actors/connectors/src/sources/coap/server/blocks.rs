//! Payloads that need several datagrams (RFC 7959).

use std::{collections::BTreeMap, net::SocketAddr};

use coap_lite::{CoapOption, ContentFormat, Packet, ResponseType, option_value::OptionValueU32};
use millpond_core::{limits::PAYLOAD_BYTES_MAX, time::Mono};

use super::{EXCHANGE_LIFETIME, Refusal, message};

/// Limits for all unfinished uploads together.
const UPLOADS_MAX: usize = 1024;
const UPLOADS_BYTES_MAX: usize = 16 << 20;
/// The bit of the option that says that more blocks follow. The size is below it, and the number above.
const MORE: u32 = 8;
/// The first block of 1024 bytes.
const FIRST: u32 = 6;

fn option(packet: &Packet, option: CoapOption) -> Result<Option<u32>, Refusal> {
    match packet.get_first_option_as(option) {
        None => Ok(None),
        Some(Ok(OptionValueU32(block))) if block < 1 << 24 && block & 7 != 7 => Ok(Some(block)),
        Some(_) => Err((ResponseType::BadOption, "invalid block")),
    }
}

/// The position and size of a block.
fn extent(block: u32) -> (usize, usize) {
    let size = 16 << (block & 7);
    ((block >> 4) as usize * size, size)
}

/// By sender and resource.
#[derive(Default)]
pub struct Uploads(BTreeMap<(SocketAddr, String), (Mono, Vec<u8>)>);

impl Uploads {
    /// Returns the payload when it is complete.
    pub fn add(&mut self, key: (SocketAddr, String), request: &Packet, now: Mono) -> Result<Option<Vec<u8>>, Refusal> {
        let Some(block) = option(request, CoapOption::Block1)? else { return Ok(Some(request.payload.clone())) };
        self.0.retain(|_, (at, _)| now.since(*at) <= EXCHANGE_LIFETIME);
        let start = extent(block).0;
        let mut payload = self.0.remove(&key).filter(|_| start > 0).map(|(_, payload)| payload).unwrap_or_default();
        if payload.len() != start {
            return Err((ResponseType::RequestEntityIncomplete, "a block is missing"));
        }
        payload.extend(&request.payload);
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err((ResponseType::RequestEntityTooLarge, "the limit is 1 MiB"));
        }
        if block & MORE == 0 {
            return Ok(Some(payload));
        }
        if self.0.len() >= UPLOADS_MAX || self.0.values().map(|(_, held)| held.len()).sum::<usize>() > UPLOADS_BYTES_MAX
        {
            return Err((ResponseType::ServiceUnavailable, "too many uploads"));
        }
        self.0.insert(key, (now, payload));
        Ok(None)
    }
}

/// The position of the requested block.
pub fn start(request: &Packet) -> Result<usize, Refusal> {
    Ok(extent(option(request, CoapOption::Block2)?.unwrap_or(FIRST)).0)
}

/// The response with the requested block, with which `rest` begins. `left` bytes of the whole follow its start.
pub fn block(rest: &[u8], left: usize, request: &Packet) -> Result<Packet, Refusal> {
    let block = option(request, CoapOption::Block2)?.unwrap_or(FIRST) & !MORE;
    let (start, size) = extent(block);
    let mut response = message(ResponseType::Content, &rest[..rest.len().min(size)]);
    if start > 0 || left > size {
        response.add_option_as(CoapOption::Block2, OptionValueU32(if left > size { block | MORE } else { block }));
    }
    Ok(response)
}

/// The response with the requested block of a JSON document.
pub fn part(document: &[u8], request: &Packet) -> Result<Packet, Refusal> {
    let rest = document.get(start(request)?..).ok_or((ResponseType::BadOption, "no such block"))?;
    let mut response = block(rest, rest.len(), request)?;
    response.set_content_format(ContentFormat::ApplicationJSON);
    if response.payload.len() < document.len() {
        // Shows whether the document has changed between two blocks.
        response.add_option(CoapOption::ETag, blake3::hash(document).as_bytes()[..8].to_vec());
    }
    Ok(response)
}
