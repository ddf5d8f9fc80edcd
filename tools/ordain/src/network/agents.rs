//! `ordain network init --agents`: creates the agents that members need to pay each other.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use client::crypto::{OrgKind, OrgPaths};
use devnet::network::{self, AgentSpec, NetworkSpec, Organisation, connection_file, is_local};
use devnet::program;
use sdk::connection::Address;

use super::Failure;
use super::nodes::Ports;
use crate::organisation::CRYPTO;

const PROGRAM: &str = "ordain-agent";
/// Port offset between consecutive agents.
const STEP: u16 = 10;
/// Organisations that pay each other.
pub(super) const ORGANISATIONS: [&str; 2] = ["BankMSP:bank.example", "ShopMSP:shop.example"];

/// Rejects a network that cannot run agents, before any files are created.
pub(super) fn check(spec: &NetworkSpec) -> Result<(), Failure> {
    if spec.clients.len() < 2 {
        return Err(
            Failure::usage("--agents needs at least two organisations, but there is only one")
                .hint("pass a second --org"),
        );
    }
    if !spec.nodes.iter().all(|node| is_local(&node.address)) {
        return Err(
            Failure::usage("--agents requires all nodes to run on this machine").hint(
                "in a multi-host network, each member runs its own agent; see docs/services/settings.md",
            ),
        );
    }
    run(&["--version".as_ref()])
}

/// Writes the files of one agent for each client organisation, and has all administrators sign the setup. The agents'
/// ports start at `first`.
pub(super) fn make(folder: &Path, spec: &NetworkSpec, first: u16) -> Result<(), Failure> {
    let agents = agents(folder, spec, first)?;
    let setup = network::make_agents(folder, spec, &agents)?;
    for org in &spec.clients {
        let paths = OrgPaths::below(&folder.join(CRYPTO), OrgKind::Peer, &org.identities.domain);
        run(&[
            "setup".as_ref(),
            "sign".as_ref(),
            setup.as_ref(),
            "--connection".as_ref(),
            connection_file(folder).as_ref(),
            "--msp-id".as_ref(),
            org.msp_id.as_ref(),
            "--msp".as_ref(),
            paths.user_msp(&paths.admin_name()).as_ref(),
        ])?;
    }
    Ok(())
}

/// Runs `ordain-agent` and waits for it to exit.
fn run(arguments: &[&OsStr]) -> Result<(), Failure> {
    let output = Command::new(program::find(PROGRAM)).args(arguments).output();
    let output = output.map_err(|error| {
        Failure::new(format!("cannot start {PROGRAM}: {error}")).hint(format!(
            "install the binary next to ordain or on the PATH; to build it from source, run {}",
            program::build_command(PROGRAM)
        ))
    })?;
    if output.status.success() {
        return Ok(());
    }
    let stderr_text = String::from_utf8_lossy(&output.stderr);
    Err(Failure::new(format!("{PROGRAM} failed: {}", stderr_text.trim())))
}

fn agents(folder: &Path, spec: &NetworkSpec, first: u16) -> Result<Vec<AgentSpec>, Failure> {
    let host: Address = format!("127.0.0.1:{first}").parse().map_err(Failure::usage)?;
    let mut ports = Ports::default();
    let mut agents: Vec<AgentSpec> = Vec::new();
    for (org, number) in spec.clients.iter().zip(0_u16..) {
        let begin = first.saturating_add(STEP.saturating_mul(number));
        let api = ports.after(&host, begin)?;
        let operations = ports.after(&host, api.saturating_add(1))?;
        agents.push(AgentSpec {
            name: name(folder, org, &agents),
            msp_id: org.msp_id.clone(),
            ports: [api, operations, ports.after(&host, operations.saturating_add(1))?],
        });
    }
    Ok(agents)
}

/// Returns the agent's name: the first label of the organisation's domain, or the whole domain if that label is already
/// in use.
fn name(folder: &Path, org: &Organisation, others: &[AgentSpec]) -> String {
    let domain = &org.identities.domain;
    let label = domain.split('.').next().unwrap_or(domain);
    let is_taken = others.iter().any(|other| other.name == label)
        || ["agent", "connection", "members", "setup", "start"].contains(&label)
        || folder.join(label).exists();
    if is_taken {
        domain.clone()
    } else {
        label.to_owned()
    }
}
