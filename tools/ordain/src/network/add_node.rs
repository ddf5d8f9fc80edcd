//! `ordain network add-node`

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::ConnectionFile;
use client::connection::Address;
use client::connection_file::OrdererAddresses;
use client::crypto::{Manifest, ManifestOrg, OrgKind};
use devnet::network::{self, NodeSpec, connection_file, is_local};
use devnet::shell;

use super::nodes::{Ports, another};
use super::{CRYPTO, HEAD, TWO_NODES};
use crate::channel::wait_for_listeners;
use crate::config::{AddOptions, NewNode, SignAs};
use crate::{Failure, genesis, output};

/// Add a node to a network: create its files and add it to the channel as a consenter.
///
/// The new directory contains the node's identity, a TLS certificate for its address, and its settings. Start the node in
/// that directory, or copy the directory to another machine. The command waits for the node, joins it to the channel, adds it
/// to the consenters once it has caught up, and waits until it is an active member.
///
/// To resume an interrupted run, repeat the command with --address.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain network add-node                                     in the directory of the network; then start the node elsewhere
  ordain network add-node --address o4.example.com:7050

In two steps, as in a script:
  ordain network add-node --address 127.0.0.1:7080 --only-files
  (cd orderer4 && exec orderer 2> orderer.log) &
  ordain network add-node --address 127.0.0.1:7080")]
pub(super) struct Args {
    /// Directory created by ordain network init.
    #[arg(value_name = "DIR", default_value = ".")]
    folder: PathBuf,
    /// Address of the node for clients and the other nodes [default: a free port on this machine].
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<Address>,
    /// Create the node's files and exit.
    #[arg(long)]
    only_files: bool,
    /// Administrator who signs the config update: MSPID=DIR, a connection file, or an MSP directory. May be repeated
    /// [default: the administrator of the orderer organisation].
    #[arg(long, value_name = "IDENTITY")]
    sign_as: Vec<SignAs>,
    /// Write the config update to this file for others to sign (ordain config sign), and do not submit it.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// How long to wait for the node to start, and then for it to catch up.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = genesis::duration)]
    timeout: Duration,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let crypto = self.folder.join(CRYPTO);
        let file = ConnectionFile::read(&connection_file(&self.folder)).map_err(|error| {
            Failure::new(error).hint("specify a directory created by ordain network init")
        })?;
        let listed = self.address.as_ref().and_then(|address| find(&file, address));
        let addresses = match listed {
            Some(addresses) if self.only_files => {
                return Err(Failure::new(format!(
                    "{} is already in the network",
                    addresses.address
                )));
            }
            Some(addresses) => addresses,
            None => self.make(&file, &orderers(&crypto)?)?,
        };
        if self.only_files {
            return Ok(());
        }
        let admin_file = ConnectionFile {
            orderers: vec![addresses.clone()],
            ..file
        };
        let address = addresses.address.parse::<Address>().map_err(Failure::usage)?;
        let admin = addresses.admin.as_deref().unwrap_or(&addresses.address);
        wait_for_listeners(&[admin.parse().map_err(Failure::usage)?], self.timeout).await;
        let node = NewNode {
            address,
            admin: admin_file.admins()?.remove(0),
            organisation: orderers(&crypto)?,
            crypto,
        };
        let options = AddOptions {
            connection: connection_file(&self.folder),
            sign_as: self.signers(&node.organisation),
            output: self.output,
            timeout: self.timeout,
        };
        node.add(options).await?;
        if node.organisation.nodes.len() == 2 {
            output::warn(&[TWO_NODES.to_owned()]);
        }
        Ok(())
    }

    /// Creates the node's files and prints the next steps.
    fn make(&self, file: &ConnectionFile, organisation: &ManifestOrg) -> Result<OrdererAddresses, Failure> {
        let mut ports = Ports::default();
        ports.add(file);
        let node = another(self.free_name(organisation), self.address.clone(), ports)?;
        network::add_node(&self.folder, organisation, &node, HEAD, SystemTime::now())?;
        output::step(next_steps(&self.folder, &node, self.only_files).trim_end())?;
        if self.only_files {
            output::summary(&super::node_json(&self.folder, &node))?;
        }
        let file = ConnectionFile::read(&connection_file(&self.folder))?;
        let listed = find(&file, &node.address);
        listed.ok_or_else(|| Failure::new(format!("{} is not in the connection file", node.address)))
    }

    /// Returns the first name of the form `ordererN` that no directory or identity uses.
    fn free_name(&self, organisation: &ManifestOrg) -> String {
        let is_taken = |name: &String| {
            let common_name = format!("{name}.{}", organisation.domain);
            organisation.nodes.contains(&common_name) || self.folder.join(name).exists()
        };
        let mut names = (1_u32..).map(|number| format!("orderer{number}"));
        names.find(|name| !is_taken(name)).unwrap_or_default()
    }

    /// Returns the `--sign-as` identities, or else the administrator in the crypto directory.
    fn signers(&self, organisation: &ManifestOrg) -> Vec<SignAs> {
        if !self.sign_as.is_empty() {
            return self.sign_as.clone();
        }
        let paths = organisation.paths(&self.folder.join(CRYPTO));
        vec![SignAs::Named {
            msp_id: organisation.msp_id.clone(),
            folder: paths.user_msp(&paths.admin_name()),
        }]
    }
}

fn find(file: &ConnectionFile, address: &Address) -> Option<OrdererAddresses> {
    let mut nodes = file.orderers.iter();
    nodes.find(|node| node.address == address.to_string()).cloned()
}

/// Returns the organisation that runs the nodes.
pub(super) fn orderers(crypto: &Path) -> Result<ManifestOrg, Failure> {
    let organisations = Manifest::read(crypto)?.organisations;
    let found = organisations.into_iter().find(|org| org.kind == OrgKind::Orderer);
    found.ok_or_else(|| Failure::new(format!("no organisation in {} runs orderers", crypto.display())))
}

fn next_steps(folder: &Path, node: &NodeSpec, only_files: bool) -> String {
    let own = shell::word(&folder.join(&node.folder));
    let start = if is_local(&node.address) {
        format!("Start the node in another terminal:\n  cd {own} && orderer\n")
    } else {
        format!(
            "Copy {own} to the host for {}, and start the node in that directory with: orderer\n",
            node.address
        )
    };
    let then = if only_files {
        "Then add it to the channel"
    } else {
        "The node will be added to the channel once it has caught up. If you stop this command earlier, resume with"
    };
    format!(
        "{}: created for {}\n\n{start}\n{then}:\n  ordain network add-node {} --address {}\n",
        own,
        node.address,
        shell::word(folder),
        node.address
    )
}
