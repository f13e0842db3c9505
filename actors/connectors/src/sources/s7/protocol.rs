//! Reads bytes with the S7 protocol, over ISO-on-TCP (RFC 1006).

use anyhow::{Context, Result, bail, ensure};
use millpond_core::time::Span;
use millpond_env::{Env, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{SCHEME, Settings};
use crate::{address::Address, login::Login, within};

/// The sizes of messages that controllers grant.
const PDU_BYTES: std::ops::RangeInclusive<usize> = 64..=960;
const ITEMS_MAX: usize = 20;
/// The bytes of a request and of a response without items, and those that each item adds besides its data.
const REQUEST: (usize, usize) = (19, 12);
const RESPONSE: (usize, usize) = (14, 4);
/// The kinds of messages.
const JOB: u8 = 1;
const USER_DATA: u8 = 7;
/// Requests the system status list 0x0424, which has the operating mode.
const MODE_PARAMETERS: [u8; 8] = [0, 1, 0x12, 4, 0x11, 0x44, 1, 0];
const MODE_DATA: [u8; 8] = [0xff, 9, 0, 4, 0x04, 0x24, 0, 0];
const NOT_S7: &str = "the response is not that of an S7 controller";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    Inputs,
    Outputs,
    Markers,
    Block(u16),
    /// Inputs that are read from their module, not from the process image.
    Periphery,
    /// Each counter and each timer counts as two bytes.
    Counters,
    Timers,
}

/// The resource of the controller that a connection takes. It is the first byte of the TSAP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resource {
    ProgrammingDevice = 1,
    Panel = 2,
    Basic = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Range {
    pub area: Area,
    pub start: usize,
    pub bytes: usize,
}

/// The bytes of a range, or why the controller does not give them.
pub type Item = Result<Vec<u8>, &'static str>;

pub struct Connection {
    env: Env,
    stream: Box<dyn Stream>,
    timeout: Span,
    pdu_bytes: usize,
    last_id: u16,
    /// The controller has granted nothing else.
    pub is_programming_device: bool,
}

impl Connection {
    pub async fn open(env: &Env, of: &Settings) -> Result<Connection> {
        let mut why = String::new();
        // A small controller has one connection for a programming device, which an engineer needs.
        for resource in [Resource::Basic, Resource::Panel, Resource::ProgrammingDevice] {
            let of_slot = |slot: u8| (resource as u16) << 8 | u16::from(of.rack) << 5 | u16::from(slot);
            let given = of.remote_tsap.or(of.slot.map(of_slot));
            for remote in given.map_or([1, 2, 3, 0].map(of_slot).to_vec(), |given| vec![given]) {
                let stream = Address::parse(&of.url, SCHEME)?.connect(env, &Login::default()).await?;
                let is_programming_device = resource == Resource::ProgrammingDevice;
                let mut connection = Connection {
                    env: env.clone(),
                    stream,
                    timeout: of.timeout,
                    pdu_bytes: 0,
                    last_id: 0,
                    is_programming_device,
                };
                match env.timeout(of.timeout, connection.set_up(of.local_tsap.unwrap_or(0x0100), remote)).await {
                    Ok(Ok(())) => return Ok(connection),
                    Ok(Err(error)) => why = error.to_string(),
                    Err(_) => {}
                }
            }
            if why.is_empty() {
                bail!("no response within {}; check `rack` and `slot`", of.timeout);
            } else if of.remote_tsap.is_some() {
                break;
            }
        }
        bail!("{why}; check `rack` and `slot`, and that the controller has a free connection")
    }

    async fn set_up(&mut self, local: u16, remote: u16) -> Result<()> {
        let ([a, b], [c, d]) = (local.to_be_bytes(), remote.to_be_bytes());
        self.send(&[17, 0xe0, 0, 0, 0, 1, 0, 0xc0, 1, 10, 0xc1, 2, a, b, 0xc2, 2, c, d]).await?;
        ensure!(matches!(self.packet().await?[..], [_, 0xd0, ..]), "the controller refuses the connection");
        let [high, low] = (*PDU_BYTES.end() as u16).to_be_bytes();
        let [0xf0, _, _, _, _, _, high, low, ..] = self.job(&[0xf0, 0, 0, 1, 0, 1, high, low]).await?[..] else {
            bail!(NOT_S7)
        };
        self.pdu_bytes = usize::from(u16::from_be_bytes([high, low])).clamp(*PDU_BYTES.start(), *PDU_BYTES.end());
        Ok(())
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(&[&[3, 0], &(4 + bytes.len() as u16).to_be_bytes(), bytes].concat()).await?)
    }

    async fn packet(&mut self) -> Result<Vec<u8>> {
        let header = self.stream.read_u32().await.context("the controller closed the connection")?;
        ensure!(header >> 24 == 3 && header as u16 >= 4, NOT_S7);
        let mut bytes = vec![0; usize::from(header as u16) - 4];
        self.stream.read_exact(&mut bytes).await?;
        Ok(bytes)
    }

    /// Returns the parameters and data of the response.
    async fn job(&mut self, parameters: &[u8]) -> Result<Vec<u8>> {
        let response = self.request(JOB, parameters, &[]).await?;
        body(&response, self.last_id.to_be_bytes()).map(<[u8]>::to_vec)
    }

    /// Whether the CPU executes its program. `None` when the controller does not tell.
    pub async fn is_running(&mut self) -> Result<Option<bool>> {
        let env = self.env.clone();
        let timeout = self.timeout;
        Ok(decode_mode(&within(&env, timeout, self.request(USER_DATA, &MODE_PARAMETERS, &MODE_DATA)).await?))
    }

    /// Returns the whole response, which may come in several packets.
    async fn request(&mut self, kind: u8, parameters: &[u8], data: &[u8]) -> Result<Vec<u8>> {
        self.last_id = self.last_id.wrapping_add(1);
        self.send(&encode_request(kind, self.last_id, parameters, data)).await?;
        let mut response = Vec::new();
        while response.len() <= *PDU_BYTES.end() {
            let [2, 0xf0, flags, ref part @ ..] = self.packet().await?[..] else { break };
            response.extend(part);
            if flags & 0x80 != 0 {
                return Ok(response);
            }
        }
        bail!(NOT_S7)
    }

    /// The largest range that one request reads, and so without a change in between.
    pub fn range_bytes_max(&self) -> usize {
        (self.pdu_bytes - RESPONSE.0 - RESPONSE.1) & !1
    }

    /// Reads the ranges with as few requests as the controller allows.
    pub async fn read(&mut self, ranges: &[Range]) -> Result<Vec<Item>> {
        let (env, most, mut parts) = (self.env.clone(), self.range_bytes_max(), Vec::new());
        for (at, range) in ranges.iter().enumerate() {
            let part = |done| (at, Range { start: range.start + done, bytes: most.min(range.bytes - done), ..*range });
            parts.extend((0..range.bytes).step_by(most).map(part));
        }
        let (mut items, mut rest): (Vec<Item>, _) = (vec![Ok(Vec::new()); ranges.len()], &parts[..]);
        while !rest.is_empty() {
            let mut size = RESPONSE.0;
            let fitting =
                rest.iter().take(ITEMS_MAX.min((self.pdu_bytes - REQUEST.0) / REQUEST.1)).take_while(|(_, part)| {
                    size += RESPONSE.1 + part.bytes.next_multiple_of(2);
                    size <= self.pdu_bytes
                });
            let some;
            (some, rest) = rest.split_at(fitting.count());
            let request = Vec::from_iter(
                [4, some.len() as u8].into_iter().chain(some.iter().flat_map(|(_, part)| part.encode())),
            );
            let response = within(&env, self.timeout, self.job(&request)).await?;
            let found = decode_items(&response).filter(|found| found.len() == some.len()).context(NOT_S7)?;
            for ((at, part), item) in some.iter().zip(found) {
                match (&mut items[*at], item) {
                    (Ok(whole), Ok(bytes)) if bytes.len() == part.bytes => whole.extend(bytes),
                    (whole @ Ok(_), item) => *whole = item.and(Err("the response has another length")),
                    (Err(_), _) => {}
                }
            }
        }
        Ok(items)
    }
}

impl Range {
    fn encode(&self) -> Vec<u8> {
        let (code, block): (u32, u16) = match self.area {
            Area::Inputs => (0x81, 0),
            Area::Outputs => (0x82, 0),
            Area::Markers => (0x83, 0),
            Area::Block(number) => (0x84, number),
            Area::Periphery => (0x80, 0),
            Area::Counters => (0x1c, 0),
            Area::Timers => (0x1d, 0),
        };
        // Counters and timers are addressed by their numbers, and all else by bits.
        let (element, count, first) = match self.area {
            Area::Counters | Area::Timers => (code as u8, self.bytes / 2, self.start / 2),
            _ => (2, self.bytes, self.start * 8),
        };
        let place = (code << 24 | first as u32).to_be_bytes();
        [&[0x12, 10, 0x10, element][..], &(count as u16).to_be_bytes(), &block.to_be_bytes(), &place].concat()
    }
}

fn encode_request(kind: u8, id: u16, parameters: &[u8], data: &[u8]) -> Vec<u8> {
    let numbers = [id, parameters.len() as u16, data.len() as u16].map(u16::to_be_bytes).concat();
    [&[2, 0xf0, 0x80, 0x32, kind, 0, 0][..], &numbers, parameters, data].concat()
}

/// Whether the CPU runs, according to the response with the list 0x0424.
fn decode_mode(response: &[u8]) -> Option<bool> {
    let [0x32, USER_DATA, _, _, _, _, high, low, _, _, ref body @ ..] = *response else { return None };
    let data = body.get(usize::from(u16::from_be_bytes([high, low]))..)?;
    // The header of the data, that of the list, and the first record.
    let [0xff, _, _, _, 0x04, 0x24, _, _, _, _, _, _, _, _, _, modes, ..] = *data else { return None };
    // The upper half has the mode before.
    match modes & 0x0f {
        0 => None,
        // STOP, start-up, HOLD and DEFECT.
        1..=7 | 0x0a | 0x0d => Some(false),
        _ => Some(true),
    }
}

fn body(response: &[u8], id: [u8; 2]) -> Result<&[u8]> {
    let [0x32, 2 | 3, _, _, high, low, _, _, _, _, class, code, ref body @ ..] = *response else { bail!(NOT_S7) };
    match u16::from_be_bytes([class, code]) {
        0 if [high, low] == id => Ok(body),
        0 => bail!("the response belongs to another request"),
        0x8104 => {
            bail!("the controller refuses to be read; permit PUT/GET in its protection settings, and download them")
        }
        error => bail!("the controller responded with the error {error:#06x}"),
    }
}

fn decode_items(body: &[u8]) -> Option<Vec<Item>> {
    let ([4, count], mut rest) = body.split_first_chunk()? else { return None };
    let item = |_| {
        let (&[code, size, high, low], after) = rest.split_first_chunk()?;
        let length = match (code, size, usize::from(u16::from_be_bytes([high, low]))) {
            (0xff, 3..=5, bits) => bits.div_ceil(8),
            (0xff, _, bytes) => bytes,
            _ => 0,
        };
        rest = after.get(length.next_multiple_of(2)..).unwrap_or_default();
        Some(match code {
            0xff => Ok(after.get(..length)?.to_vec()),
            0x03 => Err("the controller denies access"),
            0x05 => Err("the address is out of range, or its block is optimized"),
            0x0a => Err("the block does not exist, or is optimized"),
            _ => Err("the controller cannot read it"),
        })
    };
    (0..*count).map(item).collect()
}

pub fn decode_any(bytes: &[u8]) {
    decode_mode(bytes);
    decode_items(body(bytes, [0, 0]).unwrap_or(bytes));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(digits: &str) -> Vec<u8> {
        hex::decode(digits.replace(' ', "")).unwrap()
    }

    fn mode(modes: &str) -> Vec<u8> {
        bytes(&format!(
            "3207 0000 0001 000c 0020 000112081284010100000000 ff09001c 0424 0000 0014 0001 5144 ff {modes}"
        ))
    }

    #[test]
    fn a_range_is_addressed_by_bits_and_a_counter_by_its_number() {
        let encoded = |area, start| Range { area, start, bytes: 4 }.encode();
        assert_eq!(encoded(Area::Block(7), 4), bytes("120a10 02 0004 0007 84 000020"));
        assert_eq!(encoded(Area::Periphery, 256), bytes("120a10 02 0004 0000 80 000800"));
        assert_eq!(encoded(Area::Counters, 10), bytes("120a10 1c 0002 0000 1c 000005"));
        assert_eq!(encoded(Area::Timers, 14), bytes("120a10 1d 0002 0000 1d 000007"));
    }

    #[test]
    fn a_request_states_its_number_and_its_lengths() {
        assert_eq!(encode_request(USER_DATA, 258, &[1, 2], &[3]), bytes("02f080 3207 0000 0102 0002 0001 0102 03"));
    }

    #[test]
    fn items_of_odd_length_are_padded_and_a_refused_one_has_no_data() {
        let items = decode_items(&bytes("0403 ff040008 2a00 0a000000 ff090002 0987")).unwrap();
        assert_eq!(items, [Ok(vec![0x2a]), Err("the block does not exist, or is optimized"), Ok(vec![0x09, 0x87])]);
        assert_eq!(decode_items(&bytes("0401 ff040010 2a")), None);
    }

    #[test]
    fn a_response_must_have_the_number_of_its_request_and_no_error() {
        let error = |response: &str| body(&bytes(response), [0, 1]).unwrap_err().to_string();
        assert!(error("3203 0000 0002 0000 0000 0000").contains("another request"));
        assert!(error("3202 0000 0001 0000 0000 8104").contains("PUT/GET"));
    }

    #[test]
    fn only_the_present_mode_counts() {
        let modes = ["08", "78", "04", "84", "03", "00"].map(|modes| decode_mode(&mode(modes)));
        assert_eq!(modes, [Some(true), Some(true), Some(false), Some(false), Some(false), None]);
    }

    #[test]
    fn a_controller_without_the_list_has_no_mode() {
        assert_eq!(decode_mode(&bytes("3207 0000 0001 000c 0004 00011208128401010000d401 0a000000")), None);
    }

    proptest! {
        #[test]
        fn a_damaged_response_never_panics(at in 0usize..38, byte in any::<u8>(), length in 0usize..=38) {
            let mut response = mode("08");
            response[at] = byte;
            decode_any(&response[..length]);
        }
    }
}
