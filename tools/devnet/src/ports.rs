//! Free loopback ports.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::RangeInclusive;

use parking_lot::Mutex;

/// The port range, which is below the ephemeral ports. Otherwise an outgoing connection could occupy the port of a
/// stopped node and prevent the node from restarting.
const RANGE: RangeInclusive<u16> = 18_000..=30_000;
/// Maximum number of attempts to find a free port.
const TRIES_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    /// The port for clients and other orderers.
    pub general: u16,
    pub admin: u16,
    pub operations: u16,
}

impl Ports {
    /// Chooses different free ports for `count` nodes.
    pub fn choose(count: usize) -> io::Result<Vec<Self>> {
        let choose = || -> io::Result<Self> {
            Ok(Self {
                general: free()?,
                admin: free()?,
                operations: free()?,
            })
        };
        (0..count).map(|_| choose()).collect()
    }

    /// Replaces the ports that are in use.
    pub fn or_free(self) -> io::Result<Self> {
        let keep = |port: u16| if is_free(port) { Ok(port) } else { free() };
        Ok(Self {
            general: keep(self.general)?,
            admin: keep(self.admin)?,
            operations: keep(self.operations)?,
        })
    }
}

/// Finds a free port on 127.0.0.1 that this process has not returned before.
///
/// Another process may bind the port first, in which case the node fails to start and reports the conflict.
pub fn free() -> io::Result<u16> {
    static TRIED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    for _ in 0..TRIES_MAX {
        let port = rand::random_range(RANGE);
        // Record the port before probing it, because a repeated probe could block a starting node from binding it.
        if !TRIED.lock().insert(port) {
            continue;
        }
        match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound.map(|_| port),
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

/// Whether `port` is free on 127.0.0.1. Errors other than "address in use" are left for the node to report.
pub fn is_free(port: u16) -> bool {
    match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
        Ok(_) => true,
        Err(error) => error.kind() != io::ErrorKind::AddrInUse,
    }
}

/// Returns the address at which clients reach `port`.
pub fn address(port: u16) -> String {
    format!("{}:{port}", Ipv4Addr::LOCALHOST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_ports_are_kept_and_taken_ones_replaced() {
        let ports = Ports::choose(1).unwrap()[0];
        assert_ne!(ports.general, ports.admin);
        assert_eq!(ports.or_free().unwrap(), ports);
        let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, ports.admin)).unwrap();
        let other = ports.or_free().unwrap();
        assert_eq!(other.general, ports.general);
        assert_ne!(other.admin, ports.admin);
        assert!(is_free(other.admin));
    }

    #[test]
    fn nodes_have_different_ports() {
        let ports = Ports::choose(5).unwrap();
        let mut all: Vec<_> = ports
            .iter()
            .flat_map(|ports| [ports.general, ports.admin, ports.operations])
            .collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 15);
        assert!(all.iter().all(|port| RANGE.contains(port)));
    }
}
