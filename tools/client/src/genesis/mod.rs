//! Creates genesis blocks from MSP folders, using default policies and capabilities.
//!
//! [`GenesisSpec`] has organisations, consensus and batch limits. For other policies use a
//! [`configtx::genesis::Profile`], or read one from a [`configtx.yaml`](crate::configtx_yaml). [`review()`] returns
//! the mistakes in a block. Separate organisations [`assemble`] a block from their [`Member`] files.

mod consensus;
mod first_joins;
mod founding;
mod long_links;
mod member;
mod review;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use configtx::capability::ChannelCapabilities;
use configtx::genesis::{
    ApplicationProfile, Consensus, GenesisError, OrdererProfile, Organization, Policies, Profile,
    any_of_roles, application_org_group, genesis_block, implicit, orderer_org_group,
};
use configtx::keys;
use identity::MspLevel;
use prost::Message as _;
use protos::ChannelId;
use protos::decode::decode;
use protos::duration::GoDuration;
use protos::wire::common::implicit_meta_policy::Rule;
use protos::wire::common::msp_role::MspRoleType as Role;
use protos::wire::common::{Block, Capabilities, Config, ConfigGroup, Policy};
use protos::wire::msp::FabricNodeOUs;
use protos::wire::orderer::BatchSize;
use sdk::atomic_file::AtomicFile;
use sdk::connection::Address;
use sdk::msp_folder::MspFolderError;

pub(crate) use consensus::bft_options;
pub use consensus::{BftConsenterSpec, ConsensusKind, ConsensusSpec, ConsenterSpec};
pub use first_joins::FirstJoins;
pub use founding::assemble;
pub use founding::assemble_with_wide_writers;
pub use long_links::tune_for_long_links;
pub use member::{Member, MemberError, MemberNode};
pub use review::{Review, review};

use crate::config_edit::organisation::Part;
use crate::crypto::{Manifest, OrgKind};
use crate::msp_folder::MspFolder;

/// A profile together with the content of all files that it refers to.
#[derive(Clone, Debug)]
pub struct ReadProfile {
    /// The profile.
    pub profile: Profile,
    /// Warnings about these files, one line each.
    pub warnings: Vec<String>,
}

/// Describes a channel to create.
#[derive(Clone, Debug)]
pub struct GenesisSpec {
    /// Name of the channel.
    pub channel: ChannelId,
    /// The orderer organisations. At least one is required.
    pub orderer_orgs: Vec<GenesisOrg>,
    /// The application organisations. An organisation may be in both lists.
    pub application_orgs: Vec<GenesisOrg>,
    /// The consensus type.
    pub consensus: ConsensusSpec,
    /// Block size limits.
    pub batch: BatchSpec,
}

/// An organisation of a channel.
#[derive(Clone, Debug)]
pub struct GenesisOrg {
    /// Name in the config, usually the MSP id.
    pub name: String,
    /// The MSP id.
    pub msp_id: String,
    /// The MSP folder used for verification.
    pub msp_folder: PathBuf,
    /// Client-facing addresses of the organisation's orderers. Orderer organisations need at least one.
    pub endpoints: Vec<Address>,
}

/// Batch limits. A block is cut as soon as any limit is reached. A value of 0 selects the default.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchSpec {
    /// Maximum number of envelopes (default: 500).
    pub max_message_count: u32,
    /// Maximum size of an envelope (default: 10 MiB).
    pub absolute_max_bytes: u32,
    /// Preferred maximum size of a block (default: 2 MiB).
    pub preferred_max_bytes: u32,
    /// Time until an incomplete block is cut (default: 2 s).
    pub timeout: Duration,
}

/// Error creating a genesis block.
#[derive(Debug, thiserror::Error)]
pub enum GenesisSpecError {
    /// An organisation's MSP folder is invalid.
    #[error("organisation {msp_id}: {source}")]
    Msp {
        /// MSP id of the organisation.
        msp_id: String,
        /// The error reading the folder.
        source: MspFolderError,
    },
    /// A consenter's certificate cannot be read.
    #[error("cannot load a certificate of consenter {address}: {}: {source}", path.display())]
    Consenter {
        /// Address of the consenter.
        address: Address,
        /// The certificate file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A BFT consenter has an Ed25519 certificate, which orderers reject.
    #[error("consenter {address} has an Ed25519 certificate, which BFT does not accept: {}", path.display())]
    Ed25519Consenter {
        /// Address of the consenter.
        address: Address,
        /// Path of the enrolment certificate.
        path: PathBuf,
    },
    /// The description is inconsistent.
    #[error(transparent)]
    Profile(#[from] GenesisError),
    /// The block cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl GenesisSpec {
    /// Creates a spec for a Raft channel with all organisations in the manifest `tree` in the folder `root`. Every
    /// orderer node is a consenter. `address_of` maps a node's common name to its address.
    pub fn of_tree<E>(
        channel: ChannelId,
        root: &Path,
        tree: &Manifest,
        address_of: impl Fn(&str) -> Result<Address, E>,
    ) -> Result<Self, E> {
        Self::of_tree_with(ConsensusKind::Etcdraft, channel, root, tree, address_of)
    }

    /// Like [`of_tree`](Self::of_tree), with a different consensus type.
    pub fn of_tree_with<E>(
        consensus: ConsensusKind,
        channel: ChannelId,
        root: &Path,
        tree: &Manifest,
        address_of: impl Fn(&str) -> Result<Address, E>,
    ) -> Result<Self, E> {
        let (mut orderer_orgs, mut application_orgs, mut members) = (Vec::new(), Vec::new(), Vec::new());
        for org in &tree.organisations {
            let paths = org.paths(root);
            let mut made = GenesisOrg {
                name: org.msp_id.clone(),
                msp_id: org.msp_id.clone(),
                msp_folder: paths.msp(),
                endpoints: Vec::new(),
            };
            if org.kind == OrgKind::Peer {
                application_orgs.push(made);
                continue;
            }
            for node in &org.nodes {
                let address = address_of(node)?;
                made.endpoints.push(address.clone());
                members.push(BftConsenterSpec::from_tree(org, &paths, node, address));
            }
            orderer_orgs.push(made);
        }
        Ok(Self {
            channel,
            orderer_orgs,
            application_orgs,
            consensus: consensus.with_members(members),
            batch: BatchSpec::default(),
        })
    }

    /// Reads all referenced files and returns the profile.
    pub fn profile(&self) -> Result<ReadProfile, GenesisSpecError> {
        let mut warnings = Vec::new();
        let profile = default_profile(
            self.consensus.read()?,
            self.batch,
            read_orgs(&self.orderer_orgs, orderer_org_policies, &mut warnings)?,
            read_orgs(&self.application_orgs, application_org_policies, &mut warnings)?,
        );
        Ok(ReadProfile { profile, warnings })
    }

    /// Creates the block with the time `now`.
    pub fn block(&self, now: SystemTime) -> Result<Block, GenesisSpecError> {
        let profile = self.profile()?.profile;
        let nonce = rand::random();
        Ok(genesis_block(&profile, self.channel.as_str(), nonce, now)?)
    }
}

fn default_profile(
    consensus: Consensus,
    batch: BatchSpec,
    orderers: Vec<Organization>,
    applications: Vec<Organization>,
) -> Profile {
    Profile {
        capabilities: Some(only("V3_0")),
        policies: standard_policies(),
        orderer: OrdererProfile {
            consensus,
            batch_timeout: GoDuration::from_std(batch.timeout),
            batch_size: batch.to_wire(),
            organizations: orderers,
            policies: with(
                standard_policies(),
                "BlockValidation",
                implicit(Rule::Any, "Writers"),
            ),
            capabilities: Some(only("V2_0")),
            ..OrdererProfile::default()
        },
        application: Some(ApplicationProfile {
            organizations: applications,
            ..default_application()
        }),
        ..Profile::default()
    }
}

/// Returns the default `Application` section, without organisations.
pub fn default_application() -> ApplicationProfile {
    ApplicationProfile {
        organizations: Vec::new(),
        policies: application_policies(),
        capabilities: Some(only("V2_5")),
        acls: BTreeMap::new(),
    }
}

/// Writes a block file with mode 0640, replacing an existing one atomically. Missing folders are created with mode
/// 0750.
pub fn write_block(path: &Path, block: &Block) -> Result<(), GenesisSpecError> {
    write_in_one_step(path, &block.encode_to_vec()).map_err(|source| GenesisSpecError::Write {
        path: path.to_owned(),
        source,
    })
}

fn write_in_one_step(path: &Path, content: &[u8]) -> io::Result<()> {
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        fs::DirBuilder::new().recursive(true).mode(0o750).create(folder)?;
    }
    AtomicFile::create_output(path, ".part", 0o640)?.write(content)
}

impl BatchSpec {
    fn to_wire(self) -> BatchSize {
        BatchSize {
            max_message_count: self.max_message_count,
            absolute_max_bytes: self.absolute_max_bytes,
            preferred_max_bytes: self.preferred_max_bytes,
        }
    }
}

fn read_orgs(
    orgs: &[GenesisOrg],
    policies: PoliciesOf,
    warnings: &mut Vec<String>,
) -> Result<Vec<Organization>, GenesisSpecError> {
    orgs.iter().map(|org| read_org(org, policies, warnings)).collect()
}

fn read_org(
    org: &GenesisOrg,
    policies: PoliciesOf,
    warnings: &mut Vec<String>,
) -> Result<Organization, GenesisSpecError> {
    let folder = MspFolder::read(&org.msp_folder, &org.msp_id).map_err(|source| GenesisSpecError::Msp {
        msp_id: org.msp_id.clone(),
        source,
    })?;
    let folder_warnings = folder.warnings.iter();
    warnings.extend(folder_warnings.map(|warning| format!("organisation {}: {warning}", org.name)));
    Ok(Organization {
        name: org.name.clone(),
        msp: folder.to_wire(),
        policies: policies(&org.msp_id, folder.settings.fabric_node_ous.as_ref()),
        endpoints: org.endpoints.iter().map(ToString::to_string).collect(),
        ..Organization::default()
    })
}

/// Returns an organisation's group as it appears in genesis blocks: its MSP, the default policies, and with
/// [`Part::Orderer`] its endpoints. Warnings about the MSP folder are appended to `warnings`.
pub fn organisation_group(
    part: Part,
    org: &GenesisOrg,
    warnings: &mut Vec<String>,
) -> Result<ConfigGroup, GenesisSpecError> {
    let (policies, group): (PoliciesOf, GroupOf) = match part {
        Part::Orderer => (orderer_org_policies, orderer_org_group),
        Part::Application => (application_org_policies, application_org_group),
    };
    Ok(group(&read_org(org, policies, warnings)?)?)
}

/// Adapts a generated orderer `group` to the channel with this `config`. Below the capability `V1_4_3`, no identity has
/// the orderer role, so every member must be able to write.
pub fn adapt_orderer_group(group: &mut ConfigGroup, msp_id: &str, config: &Config) {
    let value = config
        .channel_group
        .as_ref()
        .and_then(|root| root.values.get(keys::CAPABILITIES));
    let capabilities = value.and_then(|value| decode::<Capabilities>(value.value.clone()).ok());
    if ChannelCapabilities::new(&capabilities.unwrap_or_default()).msp_level() < MspLevel::V1_4_3
        && let Some(writers) = group.policies.get_mut(keys::WRITERS)
    {
        writers.policy = orderer_org_policies(msp_id, None).remove(keys::WRITERS);
    }
}

/// Builds an organisation's policies from its MSP id and its node OUs.
type PoliciesOf = fn(&str, Option<&FabricNodeOUs>) -> Policies;
type GroupOf = fn(&Organization) -> Result<ConfigGroup, GenesisError>;

fn only(capability: &str) -> BTreeSet<String> {
    [capability.to_owned()].into()
}

fn with(mut policies: Policies, name: &str, policy: Policy) -> Policies {
    policies.insert(name.to_owned(), policy);
    policies
}

fn named<const N: usize>(policies: [(&str, Policy); N]) -> Policies {
    policies.map(|(name, policy)| (name.to_owned(), policy)).into()
}

/// Returns the default policies: any reader, any writer, and a majority of the administrators.
fn standard_policies() -> Policies {
    named([
        ("Readers", implicit(Rule::Any, "Readers")),
        ("Writers", implicit(Rule::Any, "Writers")),
        ("Admins", implicit(Rule::Majority, "Admins")),
    ])
}

fn application_policies() -> Policies {
    let most = || implicit(Rule::Majority, "Endorsement");
    let policies = with(standard_policies(), "Endorsement", most());
    with(policies, "LifecycleEndorsement", most())
}

/// `Writers` also decides who may sign Raft and solo blocks, so users write only through an application group. In
/// maintenance mode, only this policy lets the administrator submit updates.
fn orderer_org_policies(msp_id: &str, node_ous: Option<&FabricNodeOUs>) -> Policies {
    let writers: &[_] = if node_ous.is_some_and(|units| units.orderer_ou_identifier.is_some()) {
        &[Role::Orderer, Role::Admin]
    } else {
        &[Role::Member]
    };
    named([
        ("Readers", any_of_roles(msp_id, &[Role::Member])),
        ("Writers", any_of_roles(msp_id, writers)),
        ("Admins", any_of_roles(msp_id, &[Role::Admin])),
    ])
}

/// Without node OUs there are no client or peer roles, only members.
fn application_org_policies(msp_id: &str, node_ous: Option<&FabricNodeOUs>) -> Policies {
    let (readers, writers, endorsers): (&[_], &[_], &[_]) = if node_ous.is_some() {
        (
            &[Role::Admin, Role::Peer, Role::Client],
            &[Role::Admin, Role::Client],
            &[Role::Peer],
        )
    } else {
        (&[Role::Member], &[Role::Member], &[Role::Member])
    };
    named([
        ("Readers", any_of_roles(msp_id, readers)),
        ("Writers", any_of_roles(msp_id, writers)),
        ("Admins", any_of_roles(msp_id, &[Role::Admin])),
        ("Endorsement", any_of_roles(msp_id, endorsers)),
    ])
}
