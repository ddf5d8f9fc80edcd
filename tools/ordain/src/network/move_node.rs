//! `ordain network add-node --move`

use std::path::PathBuf;
use std::time::SystemTime;

use devnet::network::{self, NodeSpec, connection_file};
use devnet::shell;
use protos::wire::common::Consenter;
use sdk::connection::Address;
use sdk::connection_file::OrdererAddresses;
use sdk::tls::{holds_for, names};

use super::nodes::{Ports, another, is_derived, is_on_host};
use crate::config::{Restarts, check_move};
use crate::connect::{is_same_address, own_nodes};
use crate::organisation::slots::{Slot, signing_steps, write};
use crate::organisation::{Directory, PUBLIC_MODE, without_certificates};
use crate::{Failure, files, organisation, output};

/// Gives the node at `old` the address `new` in its TLS certificate, its settings and the connection file.
pub(super) async fn run(
    mut directory: Directory,
    old: &Address,
    new: Address,
    csr: bool,
    restarts: Restarts,
) -> Result<(), Failure> {
    if directory.nodes()?.iter().any(|(_, node)| node.is_same(&new)) {
        return Err(Failure::new(format!("{new} is already in the network"))
            .hint("if the node has been moved, continue with ordain config update-member"));
    }
    let (from, listeners) = find(&directory, old)?;
    check_move(
        &directory.connection,
        &as_consenter(&directory, &from)?,
        &new,
        restarts,
    )
    .await?;
    warn_about_pending_moves(&directory, old)?;
    let to = destination(&directory, &from, &listeners, new)?;
    let request = certify(&directory, &to, csr)?;
    move_settings(&directory, &from, &to)?;
    directory.record_move(&from.name, &from.address, &to.address)?;
    relist(
        &mut directory.connection.orderers,
        &from.address,
        &entry(&from, &to, &listeners),
    );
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

/// The check of the quorum counts another moving node for as long as that node runs at its old address.
fn warn_about_pending_moves(directory: &Directory, node: &Address) -> Result<(), Failure> {
    for other in directory.moves()? {
        let is_pending = !other.is_inferred && !directory.leftovers(&other).is_empty();
        if is_pending && !is_same_address(&other.to, &node.to_string()) {
            output::warn(&[format!(
                "the move of another node to {} is not complete, and the channels may stop if both nodes leave their \
                 old addresses; run ordain config update-member after each node",
                other.to
            )]);
        }
    }
    Ok(())
}

fn as_consenter(directory: &Directory, node: &NodeSpec) -> Result<Consenter, Failure> {
    let pem = |slot: Slot| {
        let installed = slot.installed()?.map(|own| own.to_pem().into());
        installed.ok_or_else(|| directory.missing_certificates(&node.name, &node.address))
    };
    let [enrolment, tls] = directory.node_slots(&node.name, Vec::new());
    Ok(Consenter {
        msp_id: directory.org.msp_id.clone(),
        identity: pem(enrolment)?,
        server_tls_cert: pem(tls)?,
        ..Consenter::default()
    })
}

fn destination(
    directory: &Directory,
    from: &NodeSpec,
    [admin, operations]: &[Address; 2],
    new: Address,
) -> Result<NodeSpec, Failure> {
    if new.port() == from.address.port() {
        return Ok(NodeSpec {
            address: new,
            ..from.clone()
        });
    }
    let mut ports = Ports::default();
    let mut own = directory.connection.clone();
    own.orderers.retain(|node| node.admin.is_some());
    ports.add(&own);
    let free = another(from.name.clone(), Some(new), ports)?;
    let port = |listener: &Address, free| {
        if is_derived(listener, &from.address) {
            free
        } else {
            listener.port()
        }
    };
    Ok(NodeSpec {
        admin_port: port(admin, free.admin_port),
        operations_port: port(operations, free.operations_port),
        address: free.address,
        ..from.clone()
    })
}

fn move_settings(directory: &Directory, from: &NodeSpec, to: &NodeSpec) -> Result<(), Failure> {
    let path = directory.root.join(&to.folder).join("orderer.yaml");
    let (text, skipped) = network::moved_settings(&files::read_text(&path)?, from, to);
    for setting in skipped {
        output::warn(&[format!(
            "{} keeps an edited setting; unless it suits the new address, set {setting}",
            path.display()
        )]);
    }
    files::replace(&path, text.as_bytes(), PUBLIC_MODE)
}

/// Returns the node's new entry for the connection file. A listener on another host, such as a tunnel, stays.
fn entry(from: &NodeSpec, to: &NodeSpec, listeners: &[Address; 2]) -> OrdererAddresses {
    let mut entry = network::addresses(to);
    for (new, old) in std::iter::zip([&mut entry.admin, &mut entry.operations], listeners) {
        if !is_on_host(old, &from.address) {
            output::warn(&[format!(
                "connection.json keeps the listener {old}; check that it still leads to the node"
            )]);
            *new = Some(old.to_string());
        }
    }
    entry
}

/// The old address stays until the channels have the new one, because a client learns the other nodes only from a
/// config that has one of its listed addresses.
fn relist(orderers: &mut Vec<OrdererAddresses>, old: &Address, new: &OrdererAddresses) {
    let old = old.to_string();
    orderers.retain(|node| !is_same_address(&node.address, &new.address));
    for node in orderers
        .iter_mut()
        .filter(|node| is_same_address(&node.address, &old))
    {
        node.clone_from(new);
    }
    orderers.push(OrdererAddresses {
        address: old,
        ..OrdererAddresses::default()
    });
}

/// Describes the own node at `address`, with its admin and operations listeners. Its `name` is its common name.
fn find(directory: &Directory, address: &Address) -> Result<(NodeSpec, [Address; 2]), Failure> {
    let mut nodes = directory
        .nodes()?
        .into_iter()
        .zip(own_nodes(&directory.connection));
    let Some(((name, address), listed)) = nodes.find(|((_, own), _)| own.is_same(address)) else {
        return Err(
            Failure::new(format!("{} has no node at {address}", directory.org.msp_id))
                .hint("specify an address from connection.json"),
        );
    };
    let OrdererAddresses {
        admin, operations, ..
    } = listed;
    let parse = |listener: &Option<String>| listener.as_ref()?.parse::<Address>().ok();
    let (admin, operations) = parse(admin).zip(parse(operations)).ok_or_else(|| {
        Failure::new(format!("connection.json lacks a listener of {address}"))
            .hint("list the node's admin and operations addresses")
    })?;
    let node = NodeSpec {
        folder: name.split('.').next().unwrap_or(name).into(),
        name: name.to_owned(),
        address,
        admin_port: admin.port(),
        operations_port: operations.port(),
    };
    Ok((node, [admin, operations]))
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
    let ca = directory.paths.root().join(slot.ca.folder());
    write(
        &slot.certificate,
        &slot.profile.issue(&ca, &request, SystemTime::now())?,
        PUBLIC_MODE,
    )?;
    Ok(None)
}
