//! Builds the channel config from flags, with defaults for everything else.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use client::crypto::{Manifest, ManifestOrg, OrgKind};
use client::genesis::{
    BatchSpec, BftConsenterSpec, ConsensusKind, ConsensusSpec, ConsenterSpec, GenesisOrg, GenesisSpec,
    GenesisSpecError, ReadProfile,
};
use devnet::arguments::ChannelCapability;
use devnet::network::connection_file;
use devnet::shell;
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::msp_folder::signing_identity;

use super::endpoints::{self, Endpoint};
use crate::arguments::duration;
use crate::enrolment::Enrolment;
use crate::{Failure, output};

/// Ids of all arguments here, which conflict with `--profile`.
pub(super) const IDS: [&str; 13] = [
    "crypto",
    "node",
    "orderer_org",
    "org",
    "endpoint",
    "consenter",
    "identity",
    "consensus",
    "capability",
    "max_count",
    "absolute_bytes",
    "preferred_bytes",
    "timeout",
];

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Organisation and consensus options")]
pub(super) struct FlagArgs {
    /// Directory created by ordain crypto; all organisations in it are included.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["orderer_org", "org", "endpoint", "consenter", "identity"])]
    crypto: Option<PathBuf>,
    /// Address of a node in the --crypto directory [default: NAME:7050]. May be repeated.
    #[arg(long, value_name = "NAME=HOST:PORT", requires = "crypto")]
    node: Vec<KeyValue<String, Address>>,
    /// Orderer organisation, specified by its MSP directory. May be repeated.
    #[arg(long, value_name = "MSPID=DIR")]
    orderer_org: Vec<KeyValue<String, PathBuf>>,
    /// Application organisation, specified by its MSP directory. May be repeated.
    #[arg(long, value_name = "MSPID=DIR")]
    org: Vec<KeyValue<String, PathBuf>>,
    /// Orderer address for clients, when --crypto is not used. Without MSPID, it belongs to the organisation of the
    /// --consenter with this address or host. May be repeated.
    #[arg(long, value_name = "[MSPID=]HOST:PORT")]
    endpoint: Vec<Endpoint>,
    /// Raft or BFT member and its TLS certificate (PEM), when --crypto is not used. May be repeated.
    #[arg(long, value_name = "HOST:PORT=FILE")]
    consenter: Vec<KeyValue<Address, PathBuf>>,
    /// Organisation and enrolment certificate (PEM) of a --consenter, for BFT. May be repeated.
    #[arg(long, value_name = "HOST:PORT=MSPID:FILE", requires = "consenter")]
    identity: Vec<KeyValue<Address, Enrolment>>,
    /// Consensus type [default: solo for one node, etcdraft for several, bft with --identity].
    #[arg(long, value_enum)]
    consensus: Option<ConsensusArg>,
    /// Capability that peers must support to join the channel.
    #[arg(long, value_enum, value_name = "NAME", default_value_t = ChannelCapability::default())]
    capability: ChannelCapability,
    #[command(flatten)]
    batch: BatchArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ConsensusArg {
    /// A single node, for development.
    Solo,
    /// Raft with all nodes as members.
    Etcdraft,
    /// Byzantine fault tolerance with all nodes as members; requires P-256 identities.
    Bft,
}

impl From<ConsensusArg> for ConsensusKind {
    fn from(consensus: ConsensusArg) -> Self {
        match consensus {
            ConsensusArg::Solo => Self::Solo,
            ConsensusArg::Etcdraft => Self::Etcdraft,
            ConsensusArg::Bft => Self::Bft,
        }
    }
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Batch options")]
struct BatchArgs {
    /// Maximum number of envelopes in a block.
    #[arg(long = "batch-max-count", value_name = "N", default_value_t = 500)]
    max_count: u32,
    /// Maximum size of an envelope in bytes.
    #[arg(long = "batch-absolute-bytes", value_name = "BYTES", default_value_t = 10 << 20)]
    absolute_bytes: u32,
    /// Preferred maximum size of a block in bytes.
    #[arg(long = "batch-preferred-bytes", value_name = "BYTES", default_value_t = 2 << 20)]
    preferred_bytes: u32,
    /// Maximum time to wait for more envelopes before cutting a block, such as 500ms or 2s. Has no effect with BFT.
    #[arg(long = "batch-timeout", value_name = "TIME", default_value = "2s", value_parser = duration)]
    timeout: Duration,
}

/// `KEY=VALUE`
#[derive(Clone, Debug)]
struct KeyValue<K, V>(K, V);

impl<K: FromStr, V: FromStr> FromStr for KeyValue<K, V>
where
    K::Err: std::fmt::Display,
    V::Err: std::fmt::Display,
{
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
        let key = key.parse().map_err(|error| format!("{error}"))?;
        let value = value.parse().map_err(|error| format!("{error}"))?;
        Ok(Self(key, value))
    }
}

impl FlagArgs {
    /// Builds the channel's profile, reading all files that it refers to.
    pub(super) fn profile(&self, channel: ChannelId) -> Result<ReadProfile, Failure> {
        if self.capability == ChannelCapability::V2_0 {
            if self.consensus(0) == ConsensusArg::Bft {
                return Err(Failure::usage("--consensus bft needs --capability V3_0"));
            }
            if let Some(root) = &self.crypto {
                refuse_ed25519(root, &Manifest::read(root)?)?;
            }
        }
        match (self.spec(channel)?.profile(), &self.crypto) {
            (Err(error @ GenesisSpecError::Ed25519Consenter { .. }), Some(root)) => {
                let command = p256_command(root, &Manifest::read(root)?);
                Err(Failure::new(error).hint(command))
            }
            (read, _) => {
                let mut read = read?;
                read.profile.capabilities = Some(self.capability.names());
                Ok(read)
            }
        }
    }

    /// Returns the given consensus type, or the default for this number of nodes.
    fn consensus(&self, nodes: usize) -> ConsensusArg {
        match self.consensus {
            Some(given) => given,
            None if !self.identity.is_empty() => ConsensusArg::Bft,
            None if nodes > 1 => ConsensusArg::Etcdraft,
            None => ConsensusArg::Solo,
        }
    }

    /// Describes the channel.
    fn spec(&self, channel: ChannelId) -> Result<GenesisSpec, Failure> {
        let mut spec = match &self.crypto {
            Some(root) => self.spec_from_tree(channel, &Manifest::read(root)?, root)?,
            None => self.spec_from_folders(channel)?,
        };
        if spec.orderer_orgs.is_empty() {
            return Err(Failure::usage("a channel needs an orderer organisation").hint(
                "pass --crypto DIR, or --orderer-org MSPID=DIR with --endpoint HOST:PORT, or --profile NAME \
                 to use a profile from configtx.yaml",
            ));
        }
        spec.batch = BatchSpec {
            max_message_count: self.batch.max_count,
            absolute_max_bytes: self.batch.absolute_bytes,
            preferred_max_bytes: self.batch.preferred_bytes,
            timeout: self.batch.timeout,
        };
        Ok(spec)
    }

    fn spec_from_tree(
        &self,
        channel: ChannelId,
        manifest: &Manifest,
        root: &Path,
    ) -> Result<GenesisSpec, Failure> {
        let known = |name: &String| manifest.organisations.iter().any(|org| org.nodes.contains(name));
        if let Some(KeyValue(name, _)) = self.node.iter().find(|KeyValue(name, _)| !known(name)) {
            return Err(Failure::usage(format!("no organisation has a node named {name}"))
                .hint(format!("the nodes are: {}", all_nodes(manifest).join(", "))));
        }
        let nodes = orderer_nodes(manifest);
        // If --node is given once, use the default consensus type for a single node.
        let consensus = self.consensus(if self.node.len() == 1 { 1 } else { nodes.len() });
        let address_of = |node: &str| self.address_of(node);
        let mut spec = GenesisSpec::of_tree_with(consensus.into(), channel, root, manifest, address_of)?;
        if spec.application_orgs.is_empty() {
            spec.application_orgs = organisations_with_users(manifest, root);
        }
        if consensus != ConsensusArg::Solo {
            self.warn_about_default_addresses(root, &nodes);
        } else if nodes.len() > 1 {
            let endpoint = self.solo_endpoint(&nodes)?;
            for org in &mut spec.orderer_orgs {
                org.endpoints = vec![endpoint.clone()];
            }
        }
        Ok(spec)
    }

    /// Returns the address of the node that orders a solo channel, if there are several `nodes`.
    fn solo_endpoint(&self, nodes: &[&str]) -> Result<Address, Failure> {
        let name = match &self.node[..] {
            [] => nodes[0],
            [KeyValue(name, _)] => name,
            several => return Err(too_many_for_solo(several.len())),
        };
        output::warn(&[format!(
            "this solo channel runs only on {name}; to use all {} nodes, pass --consensus etcdraft",
            nodes.len()
        )]);
        self.address_of(name)
    }

    /// Warns if the network in the parent directory of `root` does not use the default addresses.
    fn warn_about_default_addresses(&self, root: &Path, nodes: &[&str]) {
        let Ok(file) = ConnectionFile::read(&connection_file(&root.join(".."))) else {
            return;
        };
        let listed: Vec<_> = file.orderers.iter().map(|node| node.address.as_str()).collect();
        for name in nodes {
            let is_given = self.node.iter().any(|KeyValue(given, _)| given == name);
            let default = default_address(name);
            if !is_given && !listed.contains(&default.as_str()) {
                output::warn(&[format!(
                    "using the default address {default} for {name}, but the network's nodes are at {}; pass \
                     --node {name}=HOST:PORT",
                    listed.join(", ")
                )]);
            }
        }
    }

    fn address_of(&self, node: &str) -> Result<Address, Failure> {
        let given = self.node.iter().find(|KeyValue(name, _)| name == node);
        let default = || default_address(node).parse().map_err(Failure::new);
        given.map_or_else(default, |KeyValue(_, address)| Ok(address.clone()))
    }

    fn spec_from_folders(&self, channel: ChannelId) -> Result<GenesisSpec, Failure> {
        let org = |KeyValue(msp_id, folder): &KeyValue<String, PathBuf>| GenesisOrg {
            name: msp_id.clone(),
            msp_id: msp_id.clone(),
            msp_folder: folder.clone(),
            endpoints: Vec::new(),
        };
        let mut orderer_orgs: Vec<_> = self.orderer_org.iter().map(org).collect();
        let consensus = self.consensus_from_flags()?;
        endpoints::assign(&mut orderer_orgs, &self.endpoint, &consensus)?;
        Ok(GenesisSpec {
            channel,
            orderer_orgs,
            application_orgs: self.org.iter().map(org).collect(),
            consensus,
            batch: BatchSpec::default(),
        })
    }

    fn consensus_from_flags(&self) -> Result<ConsensusSpec, Failure> {
        let members = self.consenter.iter();
        let members =
            members.map(|KeyValue(address, file)| ConsenterSpec::new(address.clone(), file.clone()));
        let nodes = self.endpoint.len().max(self.consenter.len());
        let consensus = match self.consenter.len() {
            0 => self.consensus(0),
            _ => self.consensus(nodes),
        };
        Ok(match consensus {
            ConsensusArg::Solo if nodes > 1 => return Err(too_many_for_solo(nodes)),
            ConsensusArg::Solo => ConsensusSpec::Solo,
            ConsensusArg::Etcdraft => ConsensusSpec::Etcdraft(members.collect()),
            ConsensusArg::Bft => {
                let members = members.map(|member| self.bft_consenter(member));
                ConsensusSpec::Bft(members.collect::<Result<_, _>>()?)
            }
        })
    }

    fn bft_consenter(&self, consenter: ConsenterSpec) -> Result<BftConsenterSpec, Failure> {
        let address = &consenter.address;
        let given = self.identity.iter().find(|KeyValue(of, _)| of == address);
        let Some(KeyValue(_, enrolment)) = given else {
            let missing = format!("BFT needs the enrolment certificate of consenter {address}");
            return Err(Failure::usage(missing).hint(format!("pass --identity {address}=MSPID:FILE")));
        };
        Ok(BftConsenterSpec {
            msp_id: enrolment.msp_id.clone(),
            identity: enrolment.certificate.clone(),
            consenter,
        })
    }
}

fn default_address(node: &str) -> String {
    format!("{node}:7050")
}

fn too_many_for_solo(nodes: usize) -> Failure {
    Failure::usage(format!(
        "a solo channel must have exactly one node, but {nodes} were specified"
    ))
    .hint(
        "pass --consensus etcdraft or bft (without --crypto, also pass --consenter for each node), or \
         specify only one node",
    )
}

/// Users write only through an application group, so an orderer organisation that has users needs one too.
fn organisations_with_users(manifest: &Manifest, root: &Path) -> Vec<GenesisOrg> {
    let organisations = manifest.organisations.iter();
    organisations
        .filter(|org| {
            org.paths(root)
                .user_msp(&format!("User1@{}", org.domain))
                .is_dir()
        })
        .map(|org| GenesisOrg {
            name: org.msp_id.clone(),
            msp_id: org.msp_id.clone(),
            msp_folder: org.paths(root).msp(),
            endpoints: Vec::new(),
        })
        .collect()
}

fn orderer_nodes(manifest: &Manifest) -> Vec<&str> {
    let organisations = manifest.organisations.iter();
    let organisations = organisations.filter(|org| org.kind == OrgKind::Orderer);
    organisations
        .flat_map(|org| &org.nodes)
        .map(String::as_str)
        .collect()
}

/// Rejects Ed25519 identities, which a channel with capability `V2_0` does not accept.
fn refuse_ed25519(root: &Path, manifest: &Manifest) -> Result<(), Failure> {
    let has_ed25519 = |org: &&ManifestOrg| {
        let paths = org.paths(root);
        let admin = signing_identity(&paths.user_msp(&paths.admin_name()), &org.msp_id);
        admin.is_ok_and(|admin| admin.certificate().uses_ed25519())
    };
    match manifest.organisations.iter().find(has_ed25519) {
        Some(org) => Err(Failure::usage(format!(
            "{} has Ed25519 keys, which channels with --capability V2_0 do not accept",
            org.msp_id
        ))
        .hint("create identities with ordain crypto --key p256")),
        None => Ok(()),
    }
}

/// Returns the command that recreates the orderer organisations with keys that BFT accepts.
fn p256_command(root: &Path, manifest: &Manifest) -> String {
    let orgs = manifest.organisations.iter();
    let orgs = orgs.filter(|org| org.kind == OrgKind::Orderer).map(|org| {
        let ManifestOrg {
            msp_id,
            domain,
            nodes,
            ..
        } = org;
        format!("--orderer-org {msp_id}:{domain}:nodes={}", nodes.len())
    });
    let orgs = orgs.collect::<Vec<_>>().join(" ");
    format!(
        "ordain crypto --key p256 --replace --output {} {orgs}",
        shell::word(root)
    )
}

fn all_nodes(manifest: &Manifest) -> Vec<String> {
    let nodes = |org: &ManifestOrg| org.nodes.clone();
    manifest.organisations.iter().flat_map(nodes).collect()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use client::crypto::{self, KeyType, OrgSpec};

    use super::*;

    #[test]
    fn capability_v2_rejects_ed25519_keys() {
        for (key, fits) in [(KeyType::P256, true), (KeyType::Ed25519, false)] {
            let root = tempfile::tempdir().unwrap();
            let org = OrgSpec::new(OrgKind::Peer, "org1.test", key);
            crypto::make(root.path(), &[org], SystemTime::now()).unwrap();
            let manifest = Manifest {
                organisations: vec![ManifestOrg {
                    kind: OrgKind::Peer,
                    msp_id: "Org1MSP".to_owned(),
                    domain: "org1.test".to_owned(),
                    nodes: Vec::new(),
                }],
            };
            assert_eq!(refuse_ed25519(root.path(), &manifest).is_ok(), fits, "{key:?}");
        }
    }
}
