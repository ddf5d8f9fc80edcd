//! `ordain network add-node --move`

use std::path::PathBuf;
use std::time::SystemTime;

use client::connection::Address;
use client::connection_file::OrdererAddresses;
use client::tls::{holds_for, names};
use devnet::network::{self, NodeSpec, connection_file};
use devnet::shell;

use super::nodes::{Ports, another};
use crate::connect::is_same_address;
use crate::organisation::slots::{signing_steps, write};
use crate::organisation::{Directory, PUBLIC_MODE, without_certificates};
use crate::{Failure, files, organisation, output};

/// Gives the node at `old` the address `new` in its TLS certificate, its settings and the connection file.
pub(super) fn run(mut directory: Directory, old: &Address, new: Address, csr: bool) -> Result<(), Failure> {
    if directory.nodes()?.iter().any(|(_, node)| node.is_same(&new)) {
        return Err(Failure::new(format!("{new} is already in the network"))
            .hint("if the node has been moved, continue with ordain config update-member"));
    }
    let from = find(&directory, old)?;
    let mut to = NodeSpec {
        address: new.clone(),
        ..from.clone()
    };
    if new.port() != old.port() {
        let mut ports = Ports::default();
        let mut own = directory.connection.clone();
        own.orderers.retain(|node| node.admin.is_some());
        ports.add(&own);
        let free = another(from.name.clone(), Some(new), ports)?;
        (to.admin_port, to.operations_port) = (free.admin_port, free.operations_port);
    }
    let request = certify(&directory, &to, csr)?;
    let settings = directory.root.join(&to.folder).join("orderer.yaml");
    let text = network::moved_settings(&files::read_text(&settings)?, &from, &to);
    files::replace(&settings, text.as_bytes(), PUBLIC_MODE)?;
    relist(&mut directory.connection.orderers, &from, &to);
    let path = connection_file(&directory.root);
    files::replace(
        &path,
        directory.connection.to_json(&path)?.as_bytes(),
        PUBLIC_MODE,
    )?;
    organisation::refresh(&directory.root);
    if let Some(request) = request {
        output::step(format_args!("{}\n", signing_steps(&directory.root, &[request])))?;
    } else {
        directory.refresh_member_file();
    }
    let text = format!(
        "{}: moved to {}\n\nRun the node at that address with the changed files and its original data directory. Then update its \
         channels:\n  ordain config update-member",
        shell::word(&directory.root.join(&to.folder)),
        to.address
    );
    output::result(text, &super::node_json(&directory.root, &to))
}

/// The old address stays until the channels have the new one, because a client learns the other nodes only from a
/// config that has one of its listed addresses.
fn relist(orderers: &mut Vec<OrdererAddresses>, from: &NodeSpec, to: &NodeSpec) {
    let (old, new) = (from.address.to_string(), network::addresses(to));
    orderers.retain(|node| !is_same_address(&node.address, &new.address));
    for node in orderers.iter_mut().filter(|node| node.address == old) {
        node.clone_from(&new);
    }
    orderers.push(OrdererAddresses {
        address: old,
        ..OrdererAddresses::default()
    });
}

/// Describes the own node at `address`. Its `name` is its common name.
fn find(directory: &Directory, address: &Address) -> Result<NodeSpec, Failure> {
    let own = directory
        .connection
        .orderers
        .iter()
        .filter(|node| node.admin.is_some());
    let mut nodes = directory.nodes()?.into_iter().zip(own);
    let Some(((name, address), listed)) = nodes.find(|((_, own), _)| own.is_same(address)) else {
        return Err(
            Failure::new(format!("{} has no node at {address}", directory.org.msp_id))
                .hint("specify an address from connection.json"),
        );
    };
    let OrdererAddresses {
        admin, operations, ..
    } = listed;
    let port = |listener: &Option<String>| Some(listener.as_ref()?.parse::<Address>().ok()?.port());
    let (admin_port, operations_port) = port(admin).zip(port(operations)).ok_or_else(|| {
        Failure::new(format!("connection.json lacks a listener of {address}"))
            .hint("list the node's admin and operations addresses")
    })?;
    Ok(NodeSpec {
        folder: name.split('.').next().unwrap_or(name).into(),
        name: name.to_owned(),
        address,
        admin_port,
        operations_port,
    })
}

/// Adds the new host to the TLS certificate, which keeps its key and its other hosts. Returns the request if one is pending.
fn certify(directory: &Directory, node: &NodeSpec, csr: bool) -> Result<Option<PathBuf>, Failure> {
    let slot = |hosts| {
        let [_, tls] = directory.node_slots(&node.name, hosts);
        tls
    };
    let installed = slot(Vec::new()).installed()?;
    let der = installed
        .ok_or_else(|| without_certificates(&node.address))?
        .der()
        .to_vec()
        .into();
    let host = node.address.host();
    if holds_for(&der, host) {
        return Ok(None);
    }
    let mut hosts = names::hosts(&der);
    hosts.push(host.to_owned());
    let slot = slot(hosts);
    let request = slot.profile.request(&files::read_text(&slot.key)?, &slot.key)?;
    if csr {
        write(&slot.request, &request.to_pem(), PUBLIC_MODE)?;
        return Ok(Some(slot.request));
    }
    directory.require_generated_cas()?;
    let ca = directory.paths.root().join(slot.ca);
    write(
        &slot.certificate,
        &slot.profile.issue(&ca, &request, SystemTime::now())?,
        PUBLIC_MODE,
    )?;
    Ok(None)
}
