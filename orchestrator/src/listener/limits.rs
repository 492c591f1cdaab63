//! Connection limits and timeouts of a listener, and how they scale down to the process's file descriptor limit.
//!
//! Pure. Read by `guard` and the accept loop.

use std::time::Duration;

/// Total connections per listener.
pub const CONNECTIONS_MAX: usize = 4_096;
/// High enough for many hosts behind one NAT address.
pub const CONNECTIONS_PER_ADDRESS_MAX: usize = 512;
/// Total connections without a client certificate. Remaining capacity is reserved for peers with one.
pub const UNAUTHENTICATED_MAX: usize = 512;
/// Connections of one address without a certificate.
pub const UNAUTHENTICATED_PER_ADDRESS_MAX: usize = 64;
/// Total pending handshakes. Each costs a socket and about 20 kB.
pub const HANDSHAKES_MAX: usize = 512;
/// Pending handshakes from one address.
pub const HANDSHAKES_PER_ADDRESS_MAX: usize = 128;
/// Longest a handshake may take, in milliseconds (Nomad's and Consul's figure since CVE-2020-7218).
pub const HANDSHAKE_DEADLINE_MS: u64 = 5_000;
/// Idle timeout for connections without a certificate. The gRPC server must send HTTP/2 keepalive pings more often than
/// this, or it would disconnect clients that are waiting for a response.
pub const UNAUTHENTICATED_IDLE_MS: u64 = 8_000;
/// A connection without a certificate that is idle for this long may be evicted for a new one.
pub const UNAUTHENTICATED_EVICTABLE_AFTER_MS: u64 = 2_000;
/// A listener uses at most 1/N of the process's descriptors; Raft, unix sockets and the other listener need the rest.
const PART_OF_DESCRIPTORS: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Total connections, in any state.
    pub connections: usize,
    /// Connections of one address, whatever their state.
    pub per_address: usize,
    /// Total connections without a certificate.
    pub unauthenticated: usize,
    /// Connections without a certificate from one address.
    pub unauthenticated_per_address: usize,
    pub handshakes: usize,
    /// Pending handshakes from one address.
    pub handshakes_per_address: usize,
    pub handshake_deadline: Duration,
    /// Idle timeout for connections without a certificate.
    pub unauthenticated_idle: Duration,
    /// Idle time after which a connection without a certificate may be evicted for a new one.
    pub unauthenticated_evictable_after: Duration,
}

// === impl Limits ===

impl Limits {
    /// The capacity reserved for peers with a certificate.
    #[must_use]
    pub fn reserved(&self) -> usize {
        self.connections.saturating_sub(self.unauthenticated).saturating_sub(self.handshakes)
    }

    /// Scales the limits down to fit the process's file descriptor limit. No limit falls below one.
    #[must_use]
    pub fn within(self, descriptors: u64) -> Limits {
        let capacity = usize::try_from(descriptors / PART_OF_DESCRIPTORS).unwrap_or(usize::MAX).max(4);
        if self.connections <= capacity {
            return self;
        }
        let part = |count: usize| (count.saturating_mul(capacity) / self.connections).max(1);
        let (unauthenticated, handshakes) = (part(self.unauthenticated), part(self.handshakes));
        Limits {
            connections: capacity,
            per_address: self.per_address.min(capacity),
            unauthenticated,
            unauthenticated_per_address: self.unauthenticated_per_address.min(unauthenticated.div_ceil(2)),
            handshakes,
            handshakes_per_address: self.handshakes_per_address.min(handshakes.div_ceil(2)),
            ..self
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            connections: CONNECTIONS_MAX,
            per_address: CONNECTIONS_PER_ADDRESS_MAX,
            unauthenticated: UNAUTHENTICATED_MAX,
            unauthenticated_per_address: UNAUTHENTICATED_PER_ADDRESS_MAX,
            handshakes: HANDSHAKES_MAX,
            handshakes_per_address: HANDSHAKES_PER_ADDRESS_MAX,
            handshake_deadline: Duration::from_millis(HANDSHAKE_DEADLINE_MS),
            unauthenticated_idle: Duration::from_millis(UNAUTHENTICATED_IDLE_MS),
            unauthenticated_evictable_after: Duration::from_millis(UNAUTHENTICATED_EVICTABLE_AFTER_MS),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_of_a_listener_is_for_those_with_a_certificate() {
        let limits = Limits::default();
        assert_eq!(limits.reserved(), 3_072);
        assert!(limits.reserved() * 2 > limits.connections);
    }

    #[test]
    fn limits_shrink_to_the_descriptors_of_the_process() {
        let limits = Limits::default();
        assert_eq!(limits.within(1 << 20), limits);
        let small = limits.within(1_024);
        assert_eq!((small.connections, small.unauthenticated, small.handshakes, small.per_address), (256, 32, 32, 256));
        assert_eq!((small.unauthenticated_per_address, small.handshakes_per_address, small.reserved()), (16, 16, 192));
        let least = limits.within(0);
        assert_eq!((least.connections, least.unauthenticated, least.handshakes, least.reserved()), (4, 1, 1, 2));
    }
}
