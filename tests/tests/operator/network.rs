//! The state of one run: the operators' directories, the nodes, the channels and the users.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sdk::ConnectionFile;
use tests::fixture::recorder::Recorder;
use tests::fixture::{ports, process};
use tokio::runtime::Runtime;

use crate::fabric::{Design, Fabric, Programs};
use crate::load::Load;
use crate::operator::Tally;
use crate::shape::{Origin, Shape};
use crate::shell::Shell;

pub(crate) const FIRST_CHANNEL: &str = "mychannel";
pub(crate) const SYSTEM_CHANNEL: &str = "system-channel";
/// The file in an organisation's directory that names its administrator after a succession.
pub(crate) const SUCCESSOR: &str = "administrator";
/// The directory in a site from Fabric that has its organisations.
pub(crate) const CRYPTOGEN_OUTPUT: &str = "crypto-config";
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_mins(2);

/// Between procedures, every node runs and is a consenter of every channel.
pub(crate) struct Network {
    pub(crate) root: PathBuf,
    pub(crate) shell: Shell,
    /// Chooses the arguments of procedures. Its use must not depend on timing.
    pub(crate) rng: StdRng,
    /// Chooses the interruptions.
    pub(crate) interruptions: StdRng,
    /// Chooses the kinds of CAs and MSPs.
    pub(crate) pki: StdRng,
    /// Whether new signing CAs must suit BFT, which excludes Ed25519.
    pub(crate) needs_bft_cas: bool,
    /// The kinds that were chosen, for the seed's summary.
    pub(crate) kinds: BTreeSet<String>,
    /// Whether no procedure is half done, so that [`Channel::may_write`] holds.
    pub(crate) is_settled: bool,
    /// The first site never leaves. It creates the channels, and its user generates the load.
    pub(crate) sites: Vec<Site>,
    /// Application organisations that were added with `add-org`.
    pub(crate) partners: Vec<Organisation>,
    pub(crate) users: Vec<User>,
    pub(crate) channels: Vec<Channel>,
    pub(crate) has_system_channel: bool,
    pub(crate) fabric: Option<Fabric>,
    /// Whether a node has left or has a new TLS CA, so that a genesis block may not lead to the channel.
    pub(crate) has_changed_founders: bool,
    pub(crate) nodes: Vec<Node>,
    /// Stopped nodes, which are kept for their logs.
    pub(crate) retired: Vec<Node>,
    /// The node that was stopped before the current procedure.
    pub(crate) outage: Option<usize>,
    pub(crate) tallies: BTreeMap<&'static str, Tally>,
    pub(crate) runtime: Runtime,
    /// A loopback address that no other test uses, so that none takes the ports of a stopped node.
    host: Ipv4Addr,
    names: u32,
}

/// The directory of one operator.
#[derive(Clone)]
pub(crate) struct Site {
    pub(crate) directory: PathBuf,
    /// The organisation of the nodes.
    pub(crate) orderers: Organisation,
    /// The organisation of the users, which is the same one for a member of a consortium.
    pub(crate) clients: Organisation,
    /// The directory of the OpenSSL CAs, if the site has them.
    pub(crate) own_ca: Option<PathBuf>,
    pub(crate) role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The organisation has not been admitted yet, or has been removed.
    Outsider,
    /// A member with nodes.
    Member,
    /// A member without nodes.
    Auditor,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Organisation {
    pub(crate) id: String,
    /// The directory in cryptogen's layout, which is named after the domain.
    pub(crate) directory: PathBuf,
}

pub(crate) struct User {
    /// The site whose connection file is in `directory`, or has been copied there.
    pub(crate) site: usize,
    pub(crate) organisation: String,
    pub(crate) name: String,
    pub(crate) msp: PathBuf,
    /// The directory of the connection file that the user connects with.
    pub(crate) directory: PathBuf,
}

pub(crate) struct Channel {
    pub(crate) name: String,
    pub(crate) is_bft: bool,
    pub(crate) is_in_maintenance: bool,
    /// For each index into [`Network::users`], whether the user must be accepted or refused.
    pub(crate) may_write: BTreeMap<usize, bool>,
    pub(crate) recorder: Arc<Recorder>,
    /// `None` for a channel that only a check or a benchmark has created.
    pub(crate) load: Option<Load>,
    /// The block and index of each envelope that a check has submitted.
    pub(crate) positions: Vec<(u64, u64)>,
}

pub(crate) struct Node {
    pub(crate) site: usize,
    pub(crate) directory: PathBuf,
    pub(crate) address: String,
    pub(crate) admin: String,
    pub(crate) program: Program,
    pub(crate) process: process::Node,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    Ordain,
    Fabric,
    /// Ordain on a volume from Fabric.
    TakenOver,
}

impl Network {
    pub(crate) fn new(root: &Path, seed: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build();
        Self {
            root: root.to_owned(),
            shell: Shell::new(root),
            rng: StdRng::seed_from_u64(0),
            interruptions: StdRng::seed_from_u64(0),
            pki: StdRng::seed_from_u64(!seed),
            kinds: BTreeSet::new(),
            needs_bft_cas: false,
            is_settled: false,
            sites: Vec::new(),
            partners: Vec::new(),
            users: Vec::new(),
            channels: Vec::new(),
            has_system_channel: false,
            fabric: None,
            has_changed_founders: false,
            nodes: Vec::new(),
            retired: Vec::new(),
            outage: None,
            tallies: BTreeMap::new(),
            runtime: runtime.expect("a runtime"),
            host: Ipv4Addr::new(
                127,
                rand::random_range(100..200),
                rand::random(),
                rand::random_range(1..255),
            ),
            names: 0,
        }
    }

    /// Makes a step's choices independent of how many numbers the earlier steps have drawn.
    pub(crate) fn reseed(&mut self, source: &mut StdRng) {
        self.rng = StdRng::seed_from_u64(source.random());
        self.interruptions = StdRng::seed_from_u64(source.random());
    }

    pub(crate) fn shape(&self) -> Shape {
        let first = &self.sites[0];
        let origin = if let Some(fabric) = &self.fabric {
            Origin::Fabric(Design {
                operators: self.members().len(),
                programs: Programs {
                    fabric: self.nodes_with(Program::Fabric).len(),
                    taken_over: self.nodes_with(Program::TakenOver).len(),
                },
                ..fabric.design
            })
        } else if self.has_system_channel {
            Origin::System
        } else if first.orderers == first.clients {
            Origin::Members(self.members().len())
        } else {
            Origin::Init
        };
        Shape {
            origin,
            has_bft: self.channels.iter().any(|channel| channel.is_bft),
            has_own_ca: first.own_ca.is_some(),
            nodes: self.nodes.len(),
            channels: self.loaded_channels().len(),
        }
    }

    /// Returns the sites that run the nodes of the channels.
    pub(crate) fn members(&self) -> Vec<usize> {
        self.sites_with(Role::Member)
    }

    pub(crate) fn members_and_auditors(&self) -> Vec<usize> {
        [self.members(), self.sites_with(Role::Auditor)].concat()
    }

    pub(crate) fn sites_with(&self, role: Role) -> Vec<usize> {
        (0..self.sites.len())
            .filter(|site| self.sites[*site].role == role)
            .collect()
    }

    pub(crate) fn nodes_of(&self, site: usize) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|node| self.nodes[*node].site == site)
            .collect()
    }

    pub(crate) fn nodes_with(&self, program: Program) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|node| self.nodes[*node].program == program)
            .collect()
    }

    pub(crate) fn ordain_nodes(&self) -> Vec<usize> {
        [Program::Ordain, Program::TakenOver]
            .map(|program| self.nodes_with(program))
            .concat()
    }

    pub(crate) fn addresses(&self) -> BTreeSet<String> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    pub(crate) fn loaded_channels(&self) -> Vec<usize> {
        (0..self.channels.len())
            .filter(|channel| self.channels[*channel].load.is_some())
            .collect()
    }

    pub(crate) fn application_channels(&self) -> Vec<String> {
        self.channels.iter().map(|channel| channel.name.clone()).collect()
    }

    /// Returns the names of all channels, starting with the system channel.
    pub(crate) fn all_channels(&self) -> Vec<String> {
        let system = self.has_system_channel.then(|| SYSTEM_CHANNEL.to_owned());
        system.into_iter().chain(self.application_channels()).collect()
    }

    pub(crate) fn is_bft(&self, name: &str) -> bool {
        self.channels
            .iter()
            .any(|channel| channel.name == name && channel.is_bft)
    }

    pub(crate) fn new_name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    /// Returns an unused path outside the sites.
    pub(crate) fn new_path(&mut self, prefix: &str) -> String {
        let name = self.new_name(prefix);
        self.root.join(name).display().to_string()
    }

    pub(crate) fn new_address(&self) -> String {
        format!("{}:{}", self.host, ports::free_on(self.host))
    }

    /// Adds a user who may write to all channels or to none.
    pub(crate) fn add_user(&mut self, user: User, may_write: bool) {
        for channel in &mut self.channels {
            channel.may_write.insert(self.users.len(), may_write);
        }
        self.users.push(user);
    }

    /// Records that all channels must refuse the selected users.
    pub(crate) fn expect_refusal(&mut self, is_selected: impl Fn(&User) -> bool) {
        for (index, _) in self
            .users
            .iter()
            .enumerate()
            .filter(|(_, user)| is_selected(user))
        {
            for channel in &mut self.channels {
                channel.may_write.insert(index, false);
            }
        }
    }

    /// Adds the node that the site's connection file lists at `address`, without starting it.
    pub(crate) fn install_node(&mut self, site: usize, directory: &Path, address: &str) -> usize {
        let file = self.sites[site].connection_file();
        let listed = file.orderers.into_iter().find(|node| node.address == address);
        let node = Node {
            site,
            directory: directory.to_owned(),
            address: address.to_owned(),
            admin: listed
                .and_then(|node| node.admin)
                .expect("the connection file lists the node"),
            program: Program::Ordain,
            // The settings of the admin and operations listeners have paths relative to the working directory.
            process: process::Node::new(directory)
                .within(&["env", "-C", &directory.display().to_string()])
                .with_variable("ORDERER_GENERAL_CERTRELOADINTERVAL", "500ms")
                .with_variable("ORDERER_GENERAL_CLUSTER_REPLICATIONRETRYTIMEOUT", "1s")
                .with_variable("ORDERER_CONSENSUS_EVICTIONSUSPICION", "3s"),
        };
        fs::create_dir(node.archive()).expect("an archive");
        let ledger = format!(
            "FileLedger:\n  SegmentSize: 64 KB\n  Archive: {}\n",
            node.archive().display()
        );
        node.edit_settings("FileLedger:\n", &ledger);
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub(crate) fn start(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        self.shell.note(&format!("start {}", node.address));
        node.process.start();
        self.tallies.entry("orderer start").or_default().succeeded += 1;
    }

    pub(crate) fn stop(&mut self, node: usize) {
        self.is_settled = false;
        self.end_outage();
        let node = &mut self.nodes[node];
        self.shell.note(&format!("stop {}", node.address));
        node.process.terminate();
        let status = node.process.wait_for_end(STOP_TIMEOUT);
        assert!(status.success(), "{} has stopped with {status}", node.address);
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.is_settled = false;
        self.end_outage();
        let node = &mut self.nodes[node];
        self.shell.note(&format!("kill {}", node.address));
        node.process.kill();
    }

    pub(crate) fn restart(&mut self, node: usize) {
        self.stop(node);
        self.start(node);
        self.wait_until_all_vote();
    }

    /// Stops a node permanently. The later nodes get new indices.
    pub(crate) fn retire(&mut self, node: usize) {
        self.end_outage();
        if self.nodes[node].process.is_running() {
            self.stop(node);
        }
        let node = self.nodes.remove(node);
        self.has_changed_founders = true;
        fs::rename(&node.directory, self.new_path("retired")).expect("a directory");
        self.retired.push(node);
    }
}

impl Channel {
    /// Returns the block of the newest envelope that a check has submitted, or else the genesis block.
    pub(crate) fn checked_block(&self) -> u64 {
        self.positions.iter().map(|(block, _)| *block).max().unwrap_or(0)
    }
}

impl Site {
    pub(crate) fn is_from_cryptogen(&self) -> bool {
        self.directory.join(CRYPTOGEN_OUTPUT).exists()
    }

    pub(crate) fn connection_file(&self) -> ConnectionFile {
        connection_file(&self.directory)
    }

    pub(crate) fn genesis(&self, channel: &str) -> String {
        let name = if channel == FIRST_CHANNEL {
            "genesis"
        } else {
            channel
        };
        format!("{}/{name}.block", self.directory.display())
    }
}

impl Organisation {
    pub(crate) fn msp(&self) -> String {
        self.directory.join("msp").display().to_string()
    }

    pub(crate) fn domain(&self) -> String {
        self.directory
            .file_name()
            .expect("a domain")
            .display()
            .to_string()
    }

    pub(crate) fn user_msp(&self, name: &str) -> PathBuf {
        self.directory.join(format!("users/{name}@{}/msp", self.domain()))
    }

    /// Returns the name of the first administrator, or of its successor.
    pub(crate) fn administrator(&self) -> String {
        let successor = fs::read_to_string(self.directory.join(SUCCESSOR)).unwrap_or_default();
        successor
            .split_once('@')
            .map_or("Admin", |(name, _)| name)
            .to_owned()
    }

    /// Returns the flag that makes the administrator sign.
    pub(crate) fn sign_as(&self) -> String {
        format!(
            "--sign-as {}={}",
            self.id,
            self.user_msp(&self.administrator()).display()
        )
    }

    pub(crate) fn user(&self, name: &str, site: usize, directory: &Path) -> User {
        User {
            site,
            organisation: self.id.clone(),
            name: name.to_owned(),
            msp: self.user_msp(name),
            directory: directory.to_owned(),
        }
    }
}

impl Node {
    pub(crate) fn host_and_port(&self) -> (&str, u16) {
        let (host, port) = self.address.split_once(':').expect("a port");
        (host, port.parse().expect("a port"))
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    pub(crate) fn archive(&self) -> PathBuf {
        self.directory.join("archive")
    }

    pub(crate) fn has_bootstrap_file(&self) -> bool {
        let settings = fs::read_to_string(self.directory.join("orderer.yaml"));
        settings.expect("the settings").contains("BootstrapMethod: file")
    }

    pub(crate) fn edit_settings(&self, old: &str, new: &str) {
        let path = self.directory.join("orderer.yaml");
        let settings = fs::read_to_string(&path).expect("the settings");
        assert!(settings.contains(old), "{} lacks {old:?}", path.display());
        fs::write(path, settings.replace(old, new)).expect("the settings");
    }
}

pub(crate) fn connection_file(directory: &Path) -> ConnectionFile {
    ConnectionFile::read(&directory.join("connection.json")).expect("a connection file")
}

/// Returns the only PEM file in a directory.
pub(crate) fn certificate_in(directory: &Path) -> String {
    let files = fs::read_dir(directory)
        .expect("a directory")
        .map(|entry| entry.expect("a file").path());
    let found: Vec<_> = files
        .filter(|path| path.extension().is_some_and(|end| end == "pem"))
        .collect();
    assert_eq!(found.len(), 1, "certificates in {}", directory.display());
    found[0].display().to_string()
}
