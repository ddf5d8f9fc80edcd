//! Free loopback ports.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use parking_lot::Mutex;
use tokio::net::TcpSocket;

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
        // A port that was returned before looks free until its node has started.
        if !TRIED.lock().insert(port) {
            continue;
        }
        match probe(port) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound.map(|_| port),
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

/// Whether `port` is free on 127.0.0.1. Errors other than "address in use" are left for the node to report.
pub fn is_free(port: u16) -> bool {
    match probe(port) {
        Ok(_) => true,
        Err(error) => error.kind() != io::ErrorKind::AddrInUse,
    }
}

/// Binds `port` without listening. A process that another thread starts holds a copy of the socket until it executes its
/// program, and a listening copy would occupy the port.
fn probe(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

/// Returns the address at which clients reach `port`.
pub fn address(port: u16) -> String {
    format!("{}:{port}", Ipv4Addr::LOCALHOST)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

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
    #[cfg(target_os = "linux")]
    fn inherited_probe_does_not_occupy_the_port() {
        let port = free().unwrap();
        let _inherited = probe(port).unwrap();
        assert!(is_free(port));
        let _node = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert!(!is_free(port));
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
