//! `ordain network add-node`

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::crypto::{Manifest, ManifestOrg};
use devnet::network::{self, Issuer, NodeSpec, connection_file, is_local};
use devnet::shell;
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::connection_file::{OrdererAddresses, TlsFiles};
use tokio::net::TcpStream;

use super::nodes::{Ports, another};
use super::{HEAD, move_node};
use crate::arguments::duration;
use crate::channel::wait_for_listeners;
use crate::config::{AddOptions, NewNode, SignAs};
use crate::lookup::administrators::associated;
use crate::lookup::channels::SystemChannel;
use crate::organisation::slots::{signing_steps, write};
use crate::organisation::{
    CRYPTO, Directory, PUBLIC_MODE, orderers, require_directory, without_certificates,
};
use crate::{Failure, files, organisation, output};

const SYSTEM_CHANNEL_STEPS: &str = "follow docs/operating/system-channel.md#add-a-node";

/// Create a node for your organisation, and make it a consenter.
///
/// The new directory contains the node's identity, a TLS certificate for its address, and its settings. Start the node in
/// that directory, or copy the directory to another machine. The command waits for the node, joins it to the channel, adds it
/// to the consenters once it has caught up, and fails unless it then votes.
///
/// To resume an interrupted run, repeat the command with --address.
///
/// This changes one channel. For all channels, or to replace or move a node, pass --only-files, --replace or --move, and
/// continue with ordain config update-member.
///
/// For a node that has its files and has already joined the channel, use ordain config add-consenter.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  # in the directory of the network; then start the node elsewhere
  ordain network add-node
  ordain network add-node --address o4.example.com:7050

In two steps, as in a script:
  ordain network add-node --address 127.0.0.1:7080 --only-files
  (cd orderer4 && exec orderer 2> orderer.log) &
  ordain config update-member --yes")]
pub(super) struct Args {
    /// Directory created by ordain network init or init-member.
    #[arg(value_name = "DIR", default_value = ".")]
    folder: PathBuf,
    /// Address of the node for clients and the other nodes [default: a free port on this machine].
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<Address>,
    /// Create the node's files and exit.
    #[arg(long)]
    only_files: bool,
    /// Give your node at this address the new --address, and exit. It keeps its keys and its data. The other
    /// consenters must have a quorum without it.
    #[arg(long = "move", value_name = "OLD-HOST:PORT", requires = "address")]
    #[arg(conflicts_with_all = ["replace", "sign_as", "output"])]
    moved: Option<Address>,
    /// Create the files for another machine at the --address of one of your nodes, and exit.
    #[arg(long, requires = "address", conflicts_with_all = ["sign_as", "output"])]
    replace: bool,
    /// Use your own CAs: create the node's files with signing requests instead of certificates, and exit.
    #[arg(long)]
    csr: bool,
    /// Administrator who signs the config update: MSPID=DIR, a connection file, or an MSP directory. May be repeated
    /// [default: the administrator of the orderer organisation].
    #[arg(long, value_name = "IDENTITY")]
    sign_as: Vec<SignAs>,
    /// Write the config update to this file for others to sign (ordain config sign), and do not submit it.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// How long to wait for the node to start, and then for it to catch up.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    restarts: crate::config::Restarts,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        require_directory(&self.folder)?;
        let crypto = self.folder.join(CRYPTO);
        let file = ConnectionFile::read(&connection_file(&self.folder)).map_err(|error| {
            Failure::new(error).hint("specify a directory created by ordain network init")
        })?;
        if let Some((old, new)) = self.moved.as_ref().zip(self.address.clone()) {
            return Box::pin(move_node::run(
                Directory::open(&self.folder)?,
                old,
                new,
                self.csr,
                self.restarts,
            ))
            .await;
        }
        let has_system = matches!(SystemChannel::find(&file).await, SystemChannel::Named(_));
        let only_files = self.is_only_files();
        if has_system && !only_files {
            return Err(Failure::new(
                "cannot add the node: the network has a system channel, which the node also needs",
            )
            .hint(format!(
                "create its files with --only-files, and {SYSTEM_CHANNEL_STEPS}"
            )));
        }
        let listed = self.address.as_ref().and_then(|address| find(&file, address));
        let addresses = match listed {
            Some(old) if self.replace && old.admin.is_some() => {
                self.make(Directory::open(&self.folder)?, has_system)?
            }
            Some(addresses) if only_files => {
                return Err(
                    Failure::new(format!("{} is already in the network", addresses.address))
                        .hint("to create another machine for the address of your node, pass --replace"),
                );
            }
            Some(addresses) => addresses,
            None if self.replace => {
                return Err(Failure::new("--replace needs the address of one of your nodes")
                    .hint("for another address, pass --only-files instead"));
            }
            None => self.make(Directory::open(&self.folder)?, has_system)?,
        };
        if only_files {
            return Ok(());
        }
        let admin_file = ConnectionFile {
            orderers: vec![addresses.clone()],
            ..file
        };
        let address = addresses.address.parse::<Address>().map_err(Failure::usage)?;
        let admin = addresses.admin.as_deref().unwrap_or(&addresses.address);
        let admin: Address = admin.parse().map_err(Failure::usage)?;
        require_certificates(&Directory::open(&self.folder)?, &address)?;
        wait_for_listeners(std::slice::from_ref(&admin), self.timeout).await;
        require_running(&admin).await?;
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
        node.add(options).await
    }

    fn is_only_files(&self) -> bool {
        self.only_files || self.csr || self.replace
    }

    /// Creates the node's files and prints the next steps.
    fn make(&self, mut directory: Directory, has_system: bool) -> Result<OrdererAddresses, Failure> {
        let only_files = self.is_only_files();
        // A member that has lost all its nodes still has the settings to administer new ones.
        if directory.org.nodes.is_empty() && directory.connection.admin_tls.is_none() && !only_files {
            return Err(
                Failure::new(format!("{} is a member without nodes", directory.org.msp_id))
                    .hint("pass --only-files, start the node, and run ordain config update-member"),
            );
        }
        let issuer = if self.csr {
            Issuer::External
        } else {
            directory.require_generated_cas()?;
            Issuer::Generated
        };
        let name = self.free_name(&directory.org);
        if self.replace {
            directory.omit_nodes(&Vec::from_iter(self.address.as_ref().map(ToString::to_string)))?;
        }
        let mut ports = Ports::default();
        ports.add(&directory.connection);
        let node = another(name, self.address.clone(), ports)?;
        let organisation = &directory.org;
        network::add_node(&self.folder, organisation, &node, HEAD, issuer, SystemTime::now())?;
        list_as_last(&directory, &node)?;
        organisation::refresh(&self.folder);
        if self.csr {
            let name = format!("{}.{}", node.name, organisation.domain);
            let slots = directory.node_slots(&name, vec![node.address.host().to_owned()]);
            for slot in &slots {
                write(&slot.request, &slot.request_for(&slot.key)?.to_pem(), PUBLIC_MODE)?;
            }
            output::step(format_args!(
                "{}\n",
                signing_steps(&self.folder, &slots.map(|slot| slot.request))
            ))?;
        } else {
            Directory::open(&self.folder)?.refresh_member_file();
        }
        output::step(self.next_steps(&node, has_system).trim_end())?;
        if only_files {
            output::summary(&super::node_json(&self.folder, &node))?;
        }
        let file = ConnectionFile::read(&connection_file(&self.folder))?;
        let listed = find(&file, &node.address);
        listed.ok_or_else(|| Failure::new(format!("{} is not in the connection file", node.address)))
    }

    fn next_steps(&self, node: &NodeSpec, has_system: bool) -> String {
        let folder = &self.folder;
        let own = shell::word(&folder.join(&node.folder));
        if has_system {
            return format!(
                "{own}: created for {}\n\nThe network has a system channel. Before you start the node, {SYSTEM_CHANNEL_STEPS}",
                node.address
            );
        }
        let start = if is_local(&node.address) {
            format!("Start the node in another terminal:\n  cd {own} && orderer\n")
        } else {
            format!(
                "Copy {own} to the host for {}, and start the node in that directory with: orderer\n",
                node.address
            )
        };
        let (address, directory) = (&node.address, shell::word(folder));
        let enter = if folder == Path::new(".") {
            String::new()
        } else {
            format!("  cd {directory}\n")
        };
        let then = if self.replace {
            format!(
                "Stop the old machine first. Then replace it in its channels:\n{enter}  ordain config update-member --add {address}"
            )
        } else if self.is_only_files() {
            format!("Then add it to your channels:\n{enter}  ordain config update-member")
        } else {
            format!(
                "The node will be added to the channel once it has caught up. If you stop this command earlier, resume \
             with:\n  ordain network add-node {directory} --address {address}"
            )
        };
        format!("{own}: created for {address}\n\n{start}\n{then}\n")
    }

    /// Returns the first name of the form `ordererN` that no directory or identity uses.
    fn free_name(&self, organisation: &ManifestOrg) -> String {
        let is_taken = |name: &String| {
            let common_name = format!("{name}.{}", organisation.domain);
            let identity = organisation.paths(&self.folder.join(CRYPTO)).node(&common_name);
            organisation.nodes.contains(&common_name) || identity.exists() || self.folder.join(name).exists()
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
        let name = organisation::administrators::successor(paths.root());
        vec![SignAs::Named {
            msp_id: organisation.msp_id.clone(),
            folder: paths.user_msp(&name.unwrap_or_else(|| paths.admin_name())),
        }]
    }
}

/// Makes the manifest and the connection file list the nodes of `directory`, followed by `node`. A member's first node
/// also needs the settings to reach it.
fn list_as_last(directory: &Directory, node: &NodeSpec) -> Result<(), Failure> {
    let (crypto, path) = (directory.root.join(CRYPTO), connection_file(&directory.root));
    let mut manifest = Manifest::read(&crypto)?;
    for org in manifest
        .organisations
        .iter_mut()
        .filter(|org| org.msp_id == directory.org.msp_id)
    {
        org.nodes.clone_from(&directory.org.nodes);
        org.nodes.push(format!("{}.{}", node.name, org.domain));
    }
    let mut file = directory.connection.clone();
    file.orderers.push(network::addresses(node));
    let own_ca = directory.paths.tls_ca();
    if let Some(tls) = file
        .tls
        .as_ref()
        .filter(|_| directory.org.nodes.is_empty() && own_ca.exists())
    {
        let (trusted, own) = (files::read_text(&tls.ca)?, files::read_text(&own_ca)?);
        if !trusted.contains(own.trim()) {
            files::replace(
                &tls.ca,
                format!("{}\n{own}", trusted.trim_end()).as_bytes(),
                PUBLIC_MODE,
            )?;
        }
    }
    if file.admin_tls.is_none() && directory.org.nodes.is_empty() {
        let admin = associated(&file, None)
            .pop()
            .unwrap_or_else(|| file.identity.clone());
        let tls = admin.msp.with_file_name("tls");
        file.admin_tls = Some(TlsFiles {
            ca: own_ca,
            certificate: Some(tls.join("client.crt")),
            key: Some(tls.join("client.key")),
            server_name: None,
        });
        file.operations_tls.clone_from(&file.admin_tls);
    }
    manifest.write(&crypto)?;
    files::replace(&path, file.to_json(&path)?.as_bytes(), PUBLIC_MODE)
}

/// Fails for a node whose signing requests are still pending.
fn require_certificates(directory: &Directory, node: &Address) -> Result<(), Failure> {
    let nodes = directory.nodes().unwrap_or_default();
    let own = nodes.iter().filter(|(_, address)| address == node);
    let mut slots = own.flat_map(|(name, _)| directory.node_slots(name, Vec::new()));
    if slots.any(|slot| slot.request.exists() && !slot.certificate.exists()) {
        return Err(without_certificates(node));
    }
    Ok(())
}

/// Fails if the admin address of a node refuses connections.
pub(super) async fn require_running(admin: &Address) -> Result<(), Failure> {
    match TcpStream::connect((admin.host(), admin.port())).await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Err(Failure::new(format!(
            "no node listens at the admin address {admin}"
        ))
        .hint("start the node by running orderer in its directory, and repeat this command")),
        _ => Ok(()),
    }
}

fn find(file: &ConnectionFile, address: &Address) -> Option<OrdererAddresses> {
    let mut nodes = file.orderers.iter();
    nodes.find(|node| node.address == address.to_string()).cloned()
}
