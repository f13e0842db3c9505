//! Requests to a Modbus device, over a connection or serial port that it may share with others.
//!
//! An RTU response does not name its request, and closing the port does not stop a late one. So the bus counts the
//! requests that each device has left unanswered. The next responses of such a device are dropped, until all have
//! arrived or the device is silent.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use millpond_core::time::Span;
use millpond_env::{Env, SerialMode, Stream};
use rmodbus::{ErrorKind, ModbusProto, client::ModbusRequest};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Mutex,
};

use super::{RegisterTable, Settings, registers::has_bits};
use crate::{
    address::{Address, Scheme},
    within,
};

/// The longest wait for a further late response, as a multiple of the timeout.
const LATE_TIMEOUTS_MAX: u32 = 5;
const CLOSED: &str = "the device closed the connection";

pub type SharedBus = Arc<Mutex<Bus>>;

/// The connections of a node, by address. One closes with its last device, so that another node can take its place.
#[derive(Default)]
pub struct Buses(parking_lot::Mutex<BTreeMap<String, Weak<Mutex<Bus>>>>);

impl Buses {
    pub fn of(&self, url: &str) -> SharedBus {
        let mut all = self.0.lock();
        all.retain(|_, bus| bus.strong_count() > 0);
        let bus = all.get(url).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(url.to_owned(), Arc::downgrade(&bus));
        bus
    }
}

#[derive(Default)]
pub struct Bus {
    /// The connection, and the number of its last request.
    open: Option<(Box<dyn Stream>, u16)>,
    unanswered: Unanswered,
}

/// The number of RTU requests without a response, by unit.
#[derive(Default)]
struct Unanswered(BTreeMap<u8, u32>);

impl Unanswered {
    fn of(&mut self, unit: u8) -> &mut u32 {
        self.0.entry(unit).or_default()
    }

    /// Reads the next frame that is not a late response of another unit.
    async fn response(&mut self, stream: &mut Box<dyn Stream>, unit: u8) -> Result<Vec<u8>> {
        loop {
            let frame = read_frame(stream, ModbusProto::Rtu).await?;
            let count = self.of(frame[0]);
            *count = count.checked_sub(1).with_context(|| format!("unexpected response of the unit {}", frame[0]))?;
            if frame[0] == unit {
                return Ok(frame);
            }
        }
    }
}

/// The device has responded, but perhaps to an earlier request. It has no more requests to answer now.
#[derive(Debug, thiserror::Error)]
#[error("the response may belong to an earlier request that timed out")]
struct Late;

/// The device does not have the requested registers.
#[derive(Debug, thiserror::Error)]
#[error("the device responded with \"illegal {0}\"")]
pub struct Illegal(&'static str);

pub enum Port {
    Network(Address, ModbusProto),
    Serial(String, SerialMode),
}

impl Port {
    pub fn of(settings: &Settings) -> Result<Port> {
        let network =
            |scheme, proto| Ok(Port::Network(Address::parse(&settings.url, Scheme(scheme, 502, 502))?, proto));
        match settings.url.split_once("://") {
            Some(("tcp", _)) => network("tcp", ModbusProto::TcpUdp),
            Some(("rtu+tcp", _)) => network("rtu+tcp", ModbusProto::Rtu),
            Some(("rtu", path)) => {
                let mode = mode(settings.serial.as_deref().unwrap_or("19200 8E1"));
                Ok(Port::Serial(path.to_owned(), mode.context("`serial` must have the form \"9600 8N1\"")?))
            }
            _ => bail!("the address must start with tcp://, rtu:// or rtu+tcp://"),
        }
    }
}

fn mode(text: &str) -> Option<SerialMode> {
    let (baud, frame) = text.split_once(' ')?;
    let [b'8', parity @ (b'N' | b'E' | b'O'), stop @ (b'1' | b'2')] = *frame.to_uppercase().as_bytes() else {
        return None;
    };
    let baud = baud.parse().ok().filter(|baud| *baud > 0)?;
    Some(SerialMode { baud, even_parity: (parity != b'N').then_some(parity == b'E'), two_stop_bits: stop == b'2' })
}

pub struct Device {
    pub env: Env,
    pub settings: Settings,
    pub bus: SharedBus,
}

type Generate<'a> = &'a (dyn Fn(&mut ModbusRequest, &mut Vec<u8>) -> Result<(), ErrorKind> + Sync);

impl Device {
    /// Returns `count` words. A bit is a word that is 0 or 1.
    pub async fn read(&self, table: RegisterTable, first: u16, count: u16) -> Result<Vec<u16>> {
        let generate: Generate<'_> = &|request, out| match table {
            RegisterTable::Holding => request.generate_get_holdings(first, count, out),
            RegisterTable::Input => request.generate_get_inputs(first, count, out),
            RegisterTable::Coil => request.generate_get_coils(first, count, out),
            RegisterTable::Discrete => request.generate_get_discretes(first, count, out),
        };
        let mut result = self.exchange(generate).await;
        // Devices close idle connections, and lines have noise. Unlike a write, a read can be repeated.
        if result.as_ref().is_err_and(|error| !error.is::<Illegal>()) {
            result = self.exchange(generate).await;
        }
        if result.as_ref().is_err_and(|error| error.is::<Late>()) {
            result = self.exchange(generate).await;
        }
        let (request, response) = result?;
        words(&request, &response, table)
    }

    pub async fn write(&self, table: RegisterTable, first: u16, words: &[u16]) -> Result<()> {
        // This renews a connection that the device has closed. Some registers cannot be read.
        let _ = self.read(table, first, words.len() as u16).await;
        let generate: Generate<'_> = &|request, out| match words {
            [bit] if has_bits(table) => request.generate_set_coil(first, *bit != 0, out),
            [word] => request.generate_set_holding(first, *word, out),
            _ => request.generate_set_holdings_bulk(first, words, out),
        };
        self.exchange(generate).await.map(drop)
    }

    /// After a failure the connection is closed, so that the rest of a response is not taken for the next one.
    async fn exchange(&self, generate: Generate<'_>) -> Result<(ModbusRequest, Vec<u8>)> {
        let (env, port, mut bus) = (&self.env, Port::of(&self.settings)?, self.bus.lock().await);
        let (mut stream, last) = match (bus.open.take(), &port) {
            (Some(open), _) => open,
            (None, Port::Network(address, _)) => (address.connect_plain(env).await?.1, 0),
            (None, Port::Serial(path, mode)) => {
                (env.net.serial(path, *mode).with_context(|| format!("cannot open {path}"))?, 0)
            }
        };
        let proto = if let Port::Network(_, proto) = port { proto } else { ModbusProto::Rtu };
        let (mut request, mut frame) = (ModbusRequest::new(self.settings.unit_id, proto), Vec::new());
        request.tr_id = last.wrapping_add(1);
        generate(&mut request, &mut frame)?;
        let (unit, unanswered) = (self.settings.unit_id, &mut bus.unanswered);
        let exchange = async {
            if proto != ModbusProto::Rtu {
                stream.write_all(&frame).await?;
                return read_frame(&mut stream, proto).await;
            }
            // Frames are separated by 3.5 characters of silence, and stray bytes are dropped.
            let baud = if let Port::Serial(_, mode) = port { mode.baud } else { 19_200 };
            let silence = Span::from_millis(2 + 38_500 / i64::from(baud));
            while let Ok(read) = env.timeout(silence, stream.read(&mut [0; 256])).await {
                ensure!(read? > 0, CLOSED);
            }
            *unanswered.of(unit) = unanswered.of(unit).saturating_add(1);
            stream.write_all(&frame).await?;
            unanswered.response(&mut stream, unit).await
        };
        let response = within(env, self.settings.timeout, exchange).await?;
        if *bus.unanswered.of(unit) > 0 {
            self.drop_late(&mut stream, &mut bus.unanswered).await?;
            bus.open = Some((stream, request.tr_id));
            bail!(Late);
        }
        let illegal = match request.parse_ok(&response) {
            Ok(()) => None,
            Err(ErrorKind::IllegalFunction) => Some("function"),
            Err(ErrorKind::IllegalDataAddress) => Some("data address"),
            Err(ErrorKind::IllegalDataValue) => Some("data value"),
            Err(error) => bail!("the request failed: {}", error.to_string().to_lowercase()),
        };
        bus.open = Some((stream, request.tr_id));
        illegal.map_or(Ok((request, response)), |what| Err(anyhow!(Illegal(what))))
    }

    /// Drops the responses to unanswered requests. A device that stays silent has lost those requests.
    async fn drop_late(&self, stream: &mut Box<dyn Stream>, unanswered: &mut Unanswered) -> Result<()> {
        let unit = self.settings.unit_id;
        // A device that needed several timeouts for one response may need as long for the next.
        let timeouts = unanswered.of(unit).saturating_add(1).min(LATE_TIMEOUTS_MAX);
        let patience = Span(self.settings.timeout.0.saturating_mul(timeouts.into()));
        while *unanswered.of(unit) > 0 {
            let response = self.env.timeout(patience, unanswered.response(stream, unit)).await;
            match response {
                Ok(response) => drop(response?),
                Err(_) => *unanswered.of(unit) = 0,
            }
        }
        Ok(())
    }
}

async fn read_frame(stream: &mut Box<dyn Stream>, proto: ModbusProto) -> Result<Vec<u8>> {
    let start = if proto == ModbusProto::Rtu { 3 } else { 6 };
    let mut frame = vec![0; start];
    stream.read_exact(&mut frame).await.context(CLOSED)?;
    let length = match frame[..] {
        [_, _, 0, 0, 0, length] => start + usize::from(length),
        _ => rmodbus::guess_response_frame_len(&frame, proto).ok().context("the response is not Modbus")?.into(),
    };
    frame.resize(length, 0);
    stream.read_exact(&mut frame[start..]).await?;
    Ok(frame)
}

fn words(request: &ModbusRequest, response: &[u8], table: RegisterTable) -> Result<Vec<u16>> {
    let (data, count) = (request.parse_slice(response)?, usize::from(request.count));
    let expected = if has_bits(table) { count.div_ceil(8) } else { 2 * count };
    ensure!(data.len() == expected, "the response has {} bytes of values instead of {expected}", data.len());
    Ok(match has_bits(table) {
        true => (0..count).map(|at| u16::from(data[at / 8] >> (at % 8) & 1)).collect(),
        false => data.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect(),
    })
}

pub fn decode_any(bytes: &[u8]) {
    for proto in [ModbusProto::TcpUdp, ModbusProto::Rtu] {
        let _ = words(&ModbusRequest { count: 9, ..ModbusRequest::new(1, proto) }, bytes, RegisterTable::Coil);
    }
}
