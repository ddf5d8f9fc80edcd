//! `--nodes`: the number of nodes on this machine, or their addresses.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::str::FromStr;

use devnet::network::{NodeSpec, connection_file, is_local};
use devnet::ports::is_free;
use sdk::connection::Address;
use sdk::{ConnectionFile, HostPort};

use crate::Failure;
use crate::connect::is_same_address;

/// Listen address of local nodes.
const HOST: &str = "127.0.0.1";
/// Port of the first node on this machine, if it is free.
const PORT: u16 = 7050;
/// Port offset between consecutive nodes.
const STEP: usize = 10;
/// Offset from a node's general port to its admin port.
const TO_ADMIN: u16 = 3;
/// Maximum number of nodes. Each node is a consenter and receives every block.
const COUNT_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Nodes {
    /// The number of nodes to run on this machine.
    Count(usize),
    /// One node at each address.
    At(Vec<Address>),
}

impl FromStr for Nodes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let nodes = if let Ok(count) = text.parse() {
            Self::Count(count)
        } else {
            let addresses = text.split(',').map(|one| one.trim().parse());
            Self::At(addresses.collect::<Result<_, _>>().map_err(|error| {
                format!(
                    "{error}; specify the number of nodes, or the HOST:PORT of each node, separated by commas"
                )
            })?)
        };
        let count = match &nodes {
            Self::Count(count) => *count,
            Self::At(addresses) => addresses.len(),
        };
        if count > COUNT_MAX {
            return Err(format!("a network can have at most {COUNT_MAX} nodes"));
        }
        Ok(nodes)
    }
}

impl Nodes {
    /// Gives each node a name, a folder, and ports for its other listeners. Nodes on this machine avoid the ports in
    /// `taken`.
    pub(super) fn specs(self, taken: Ports) -> Result<Vec<NodeSpec>, Failure> {
        let (addresses, mut ports) = match self {
            Self::Count(count) => (taken.free(count)?, taken),
            Self::At(addresses) => (addresses, Ports::default()),
        };
        for address in &addresses {
            ports.take(address)?;
        }
        (1..)
            .zip(addresses)
            .map(|(number, address)| spec(format!("orderer{number}"), address, &mut ports))
            .collect()
    }
}

/// Returns the spec of an additional node, at `address` or on this machine, avoiding the ports in `taken`.
pub(super) fn another(name: String, address: Option<Address>, mut taken: Ports) -> Result<NodeSpec, Failure> {
    let address = match address {
        Some(address) => address,
        None => taken.free(1)?.remove(0),
    };
    taken.take(&address)?;
    spec(name, address, &mut taken)
}

fn spec(name: String, address: Address, ports: &mut Ports) -> Result<NodeSpec, Failure> {
    let admin_port = ports.after(&address, address.port().saturating_add(TO_ADMIN))?;
    Ok(NodeSpec {
        folder: name.clone().into(),
        admin_port,
        operations_port: ports.after(&address, admin_port.saturating_add(1))?,
        name,
        address,
    })
}

/// Whether `listener` is where [`spec`] would put the admin or operations listener of the node at `node`.
pub(super) fn is_derived(listener: &Address, node: &Address) -> bool {
    let offset = listener.port().checked_sub(node.port());
    is_on_host(listener, node)
        && offset.is_some_and(|offset| offset >= TO_ADMIN && usize::from(offset) < STEP)
}

pub(super) fn is_on_host(listener: &Address, node: &Address) -> bool {
    is_same_address(
        &HostPort(node.host(), listener.port()).to_string(),
        &listener.to_string(),
    )
}

fn no_port(above: u16) -> Failure {
    Failure::new(format!("no free port at or above {above}"))
        .hint("choose other ports with --nodes HOST:PORT,...")
}

/// The ports in use, with their hosts.
#[derive(Default)]
pub(super) struct Ports(BTreeSet<(String, u16)>);

impl Ports {
    /// Returns the ports of the networks under `parent`, whose nodes may not be running yet.
    pub(super) fn from_networks_in(parent: &Path) -> Self {
        let entries = fs::read_dir(parent).into_iter().flatten().flatten();
        let files = entries.filter_map(|entry| ConnectionFile::read(&connection_file(&entry.path())).ok());
        let mut ports = Self::default();
        for file in files {
            ports.add(&file);
        }
        ports
    }

    /// Adds the ports that a connection file lists.
    pub(super) fn add(&mut self, file: &ConnectionFile) {
        let nodes = file.orderers.iter();
        let addresses =
            nodes.flat_map(|node| [Some(&node.address), node.admin.as_ref(), node.operations.as_ref()]);
        let addresses = addresses
            .flatten()
            .filter_map(|address| address.parse::<Address>().ok());
        self.0
            .extend(addresses.map(|address| (address.host().to_owned(), address.port())));
    }

    /// Finds free addresses for `count` nodes on this machine.
    fn free(&self, count: usize) -> Result<Vec<Address>, Failure> {
        let ports = (PORT..=u16::MAX).step_by(STEP);
        let ports = ports.filter(|port| !self.0.contains(&(HOST.to_owned(), *port)) && is_free(*port));
        let parse = |port| format!("{HOST}:{port}").parse().map_err(Failure::new);
        let addresses = ports.take(count).map(parse).collect::<Result<Vec<_>, _>>()?;
        if addresses.len() < count {
            return Err(no_port(PORT));
        }
        Ok(addresses)
    }

    fn take(&mut self, address: &Address) -> Result<(), Failure> {
        if self.0.insert((address.host().to_owned(), address.port())) {
            return Ok(());
        }
        Err(Failure::usage(format!("{address} is listed twice")))
    }

    /// Reserves and returns the first free port at or above `first`.
    pub(super) fn after(&mut self, node: &Address, first: u16) -> Result<u16, Failure> {
        let is_usable = |port: &u16| !is_local(node) || is_free(*port);
        let free = (first..=u16::MAX).find(|port| {
            let is_new = !self.0.contains(&(node.host().to_owned(), *port));
            is_new && is_usable(port)
        });
        let port = free
            .ok_or_else(|| no_port(first).append(&format!(" for {}", HostPort(node.host(), node.port()))))?;
        self.0.insert((node.host().to_owned(), port));
        Ok(port)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn ports(nodes: &str) -> Vec<[u16; 3]> {
        let specs = nodes.parse::<Nodes>().unwrap().specs(Ports::default()).unwrap();
        let ports = |node: &NodeSpec| [node.address.port(), node.admin_port, node.operations_port];
        specs.iter().map(ports).collect()
    }

    #[test]
    fn listeners_on_one_host_get_distinct_ports() {
        assert_eq!(
            ports("a.internal:7050,a.internal:7053,b.internal:7050"),
            [[7050, 7054, 7055], [7053, 7056, 7057], [7050, 7053, 7054]]
        );
        assert_eq!(ports("a.internal:65000"), [[65000, 65003, 65004]]);
    }

    #[test]
    fn port_in_use_is_skipped() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let _taken = TcpListener::bind(taken).unwrap();
        let node = taken.port() - TO_ADMIN;
        let [[_, admin, _]] = ports(&format!("127.0.0.1:{node}"))[..] else {
            panic!("one node");
        };
        assert!(admin > taken.port());
        let all: BTreeSet<_> = ports("3").into_iter().flatten().collect();
        assert_eq!(all.len(), 9);
    }

    #[test]
    fn sibling_networks_get_distinct_ports_before_start() {
        let parent = tempfile::tempdir().unwrap();
        let first = parent.path().join("first");
        fs::create_dir(&first).unwrap();
        let file = r#"{"channel": "a", "identity": {"msp_id": "A", "msp": "m"}, "orderers": [{"address": "127.0.0.1:PORT"}]}"#;
        let port = Ports::default().free(1).unwrap()[0].port();
        fs::write(
            first.join("connection.json"),
            file.replace("PORT", &port.to_string()),
        )
        .unwrap();
        let second = "1".parse::<Nodes>().unwrap();
        let second = second.specs(Ports::from_networks_in(parent.path())).unwrap();
        assert_ne!(second[0].address.port(), port);
    }

    #[test]
    fn invalid_count_or_address_is_rejected() {
        for bad in ["-1", "101", "", "a", "a:1,", "a:1,b"] {
            assert!(bad.parse::<Nodes>().is_err(), "{bad:?}");
        }
        let twice: Nodes = "a:1,a:1".parse().unwrap();
        assert!(format!("{:?}", twice.specs(Ports::default()).err()).contains("a:1 is listed twice"));
        assert!(
            "a:65535"
                .parse::<Nodes>()
                .unwrap()
                .specs(Ports::default())
                .is_err()
        );
    }
}
