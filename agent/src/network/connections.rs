//! Which addresses have open connections through published ports.
//!
//! Counts only. The forwarder notes its connections here, the worker asks before it stops a task that drains.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// Open connections by the endpoint's address.
#[derive(Debug, Clone, Default)]
pub struct Connections(Arc<Mutex<HashMap<IpAddr, usize>>>);

/// One connection; it counts until this is dropped.
#[derive(Debug)]
pub(crate) struct Open {
    address: IpAddr,
    all: Connections,
}

impl Connections {
    /// Counts a connection to `address` until the returned guard is dropped.
    pub(crate) fn open(&self, address: IpAddr) -> Open {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(address).or_default() += 1;
        Open { address, all: self.clone() }
    }

    /// Whether any of `addresses` has an open connection.
    pub fn reach(&self, addresses: &[IpAddr]) -> bool {
        let open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.iter().any(|address| open.contains_key(address))
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let mut open = self.all.0.lock().unwrap_or_else(PoisonError::into_inner);
        let left = open.get(&self.address).map_or(0, |count| count - 1);
        match left {
            0 => open.remove(&self.address),
            _ => open.insert(self.address, left),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_reached_until_its_last_connection_ends() {
        let (all, a, b) = (Connections::default(), IpAddr::from([10, 210, 1, 2]), IpAddr::from([10, 210, 1, 3]));
        let (first, second) = (all.open(a), all.open(a));
        drop(first);
        assert!(all.reach(&[b, a]) && !all.reach(&[b]));
        drop(second);
        assert!(!all.reach(&[a, b]));
    }
}
