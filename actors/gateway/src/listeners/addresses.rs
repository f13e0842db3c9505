//! How many connections each address has.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;

/// Counts connections by address, up to a limit for each.
#[derive(Clone, Debug)]
pub struct Addresses {
    max: usize,
    open: Arc<Mutex<BTreeMap<IpAddr, usize>>>,
}

/// A connection that counts until this is dropped.
#[derive(Debug)]
pub struct Counted {
    address: IpAddr,
    open: Arc<Mutex<BTreeMap<IpAddr, usize>>>,
}

impl Addresses {
    pub fn new(max: Option<usize>) -> Addresses {
        Addresses { max: max.unwrap_or(usize::MAX), open: Arc::default() }
    }

    /// `None` when the address has as many connections as it may.
    pub fn enter(&self, address: IpAddr) -> Option<Counted> {
        let address = address.to_canonical();
        let mut open = self.open.lock();
        let count = open.entry(address).or_default();
        if *count >= self.max {
            return None;
        }
        *count += 1;
        Some(Counted { address, open: self.open.clone() })
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut open = self.open.lock();
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_limit() {
        let addresses = Addresses::new(Some(2));
        let [a, b] = [IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2])];
        let first = addresses.enter(a).expect("the first");
        let _second = addresses.enter(a).expect("the second");
        // The same address, as a listener for IPv6 sees it.
        let mapped = "::ffff:10.0.0.1".parse().expect("an address");
        assert!(addresses.enter(a).is_none() && addresses.enter(mapped).is_none());
        let other = addresses.enter(b);
        assert!(other.is_some());
        drop(first);
        assert!(addresses.enter(mapped).is_some());
    }
}
