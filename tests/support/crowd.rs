//! Devices that publish to a site until all their events are acknowledged, whatever happens to its nodes.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{Node, mqtt::Publisher};

pub const DEVICES: usize = 9;
pub const EVENTS: u64 = 3_000;
/// Event times begin here and advance in steps of 50 ms.
pub const BASE_MS: i64 = 1_760_000_000_000;
pub const STEP_MS: i64 = 50;

/// What a device sends: the same numbers in every run.
pub fn event(device: usize, seq: u64) -> String {
    // The last one lies far ahead, so that every window closes.
    let ts = if seq == EVENTS { BASE_MS + 50_000_000 } else { BASE_MS + seq as i64 * STEP_MS };
    let temperature = 20.0 + ((seq * 7 + device as u64 * 13) % 400) as f64 / 8.0;
    format!(r#"{{"device":"dev-{device}","ts":{ts},"seq":{seq},"temperature":{temperature}}}"#)
}

pub fn expected(device: usize, events: u64) -> Vec<(i64, f64)> {
    let of = |seq| {
        let event: Value = serde_json::from_str(&event(device, seq)).expect("JSON");
        (event["ts"].as_i64().expect("a time"), event["temperature"].as_f64().expect("a number"))
    };
    (0..events).map(of).collect()
}

/// The addresses of the three nodes; publishers use the next one when theirs does not respond.
type Addresses = Arc<Mutex<[Option<SocketAddr>; 3]>>;

/// Devices that publish until all their events are acknowledged.
pub struct Crowd {
    acked: Vec<Arc<Mutex<BTreeSet<u64>>>>,
    addresses: Addresses,
    stop: Arc<AtomicBool>,
    running: Arc<AtomicUsize>,
    threads: Vec<JoinHandle<()>>,
}

impl Crowd {
    pub fn begin(nodes: &[Node; 3]) -> Crowd {
        let addresses: Addresses = Arc::new(Mutex::new(nodes.each_ref().map(|node| Some(node.mqtt))));
        let stop = Arc::new(AtomicBool::new(false));
        let running = Arc::new(AtomicUsize::new(DEVICES));
        let acked: Vec<Arc<Mutex<BTreeSet<u64>>>> = (0..DEVICES).map(|_| Arc::default()).collect();
        let threads = (0..DEVICES).map(|device| {
            let (addresses, acked, stop, running) =
                (addresses.clone(), acked[device].clone(), stop.clone(), running.clone());
            std::thread::spawn(move || {
                publish(device, &addresses, &acked, &stop);
                running.fetch_sub(1, Ordering::Relaxed);
            })
        });
        Crowd { threads: threads.collect(), acked, addresses, stop, running }
    }

    pub fn address(&self, node: usize, address: Option<SocketAddr>) {
        self.addresses.lock().expect("not poisoned")[node] = address;
    }

    pub fn acked(&self) -> usize {
        self.acked.iter().map(|acked| acked.lock().expect("not poisoned").len()).sum()
    }

    /// Waits until this percentage of the events is acknowledged.
    pub fn reaches(&self, percent: usize) {
        let (begun, wanted) = (Instant::now(), DEVICES * EVENTS as usize * percent / 100);
        while self.acked() < wanted {
            assert!(begun.elapsed() < Duration::from_secs(90), "{} of {wanted} events were acknowledged", self.acked());
            assert!(self.running.load(Ordering::Relaxed) > 0 || self.acked() >= wanted, "publishers gave up");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Checks that a node returns all events that were acknowledged before the query.
    pub fn is_known_to(&self, node: &Node) -> usize {
        let before: Vec<BTreeSet<u64>> =
            self.acked.iter().map(|acked| acked.lock().expect("not poisoned").clone()).collect();
        for (device, acked) in before.iter().enumerate() {
            let there: BTreeSet<i64> = series(node, device).into_iter().map(|(ts, _)| ts).collect();
            for seq in acked {
                assert!(there.contains(&(BASE_MS + *seq as i64 * STEP_MS)), "dev-{device} lost event {seq}");
            }
        }
        before.iter().map(BTreeSet::len).sum()
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn publish(device: usize, addresses: &Addresses, acked: &Mutex<BTreeSet<u64>>, stop: &AtomicBool) {
    let mut at = device % 3;
    while !stop.load(Ordering::Relaxed) {
        let todo: Vec<u64> = {
            let acked = acked.lock().expect("not poisoned");
            (0..EVENTS).filter(|seq| !acked.contains(seq)).collect()
        };
        if todo.is_empty() {
            return;
        }
        let address = addresses.lock().expect("not poisoned")[at];
        let publisher = address.and_then(|address| Publisher::connect(address, &format!("dev-{device}")).ok());
        if let Some(mut publisher) = publisher {
            let _ = publish_all(&mut publisher, device, &todo, acked, stop);
        } else {
            std::thread::sleep(Duration::from_millis(2));
        }
        at = (at + 1) % 3;
    }
}

fn publish_all(
    publisher: &mut Publisher,
    device: usize,
    todo: &[u64],
    acked: &Mutex<BTreeSet<u64>>,
    stop: &AtomicBool,
) -> std::io::Result<()> {
    let topic = format!("devices/dev-{device}/telemetry");
    for seq in todo {
        if stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        publisher.publish(&topic, event(device, *seq).as_bytes(), *seq)?;
        if publisher.in_flight.len() >= 8 {
            let seq = publisher.acknowledged()?;
            acked.lock().expect("not poisoned").insert(seq);
        }
    }
    while !publisher.in_flight.is_empty() {
        let seq = publisher.acknowledged()?;
        acked.lock().expect("not poisoned").insert(seq);
    }
    Ok(())
}

/// Values of a device by time, from the whole site.
pub fn series(node: &Node, device: usize) -> Vec<(i64, f64)> {
    let (start, end) = (BASE_MS, BASE_MS + EVENTS as i64 * STEP_MS);
    let path = format!("/v1/query?device_id=dev-{device}&metric=temperature&start={start}&end={end}&limit=100000");
    let answer = node.get(&path);
    let points = answer["points"].as_array().expect("points").iter();
    points.map(|point| (point[0].as_f64().expect("a time") as i64, point[1].as_f64().expect("a number"))).collect()
}
