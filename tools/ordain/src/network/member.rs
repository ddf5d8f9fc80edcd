//! `ordain network init-member` and `export`

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use client::ConnectionFile;
use client::connection::Address;
use client::connection_file::OrdererAddresses;
use client::crypto::{KeyType, Manifest, ManifestOrg, OrgPaths};
use client::genesis::{BatchSpec, ConsensusKind, Member, MemberNode};
use configtx::identity::Certificate;
use configtx::tree::{Content, Key};
use configtx::{Bundle, keys};
use devnet::network::{self, ChannelCapability, Issuer, NetworkSpec, connection_file, genesis_file};
use protos::ChannelId;
use protos::block::data_hash;
use serde_json::json;

use super::issued::{self, Pool};
use super::nodes::Nodes;
use super::slots::{REQUESTS, Slot, signing_steps};
use super::{CRYPTO, DEFAULT_CHANNEL, HEAD, add_node, refuse_unless_empty, revoked, sibling_ports};
use crate::connect::is_same_address;
use crate::crypto::OrgArg;
use crate::{Failure, files, output};

pub(super) const PUBLIC_MODE: u32 = 0o644;
const WRONG_DIRECTORY: &str = "run the command in the directory that ordain network init-member created";

/// Create only your organisation's files, to share a channel.
///
/// Creates identities, a directory for each node, a connection file, and the public member file MSPID.json. Send the
/// member file to the other organisations, and keep everything else private. In production, keep the CA keys offline.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain network init-member bank --org BankMSP:bank.example --nodes o1.bank.example:7050,o2.bank.example:7050
  ordain network init-member bank --org BankMSP:bank.example --nodes o1.bank.example:7050 --csr")]
pub(super) struct InitMember {
    /// New or empty directory.
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Your organisation: MSP id, domain and number of users (default 1).
    #[arg(long, value_name = "MSPID:DOMAIN[:users=N]")]
    org: OrgArg,
    /// Number of nodes to run on this machine, or the addresses at which the other organisations reach your nodes. 0 creates
    /// a member without nodes.
    #[arg(long, value_name = "NUMBER|HOST:PORT,...", default_value = "1")]
    nodes: Nodes,
    /// Use your own CAs: write certificate signing requests, and continue with ordain network export.
    #[arg(long)]
    csr: bool,
}

/// Write your member file, and optionally install certificates.
///
/// Run the command in the directory that ordain network init-member created. --certificates installs certificates from
/// your own CAs. Once the organisation has joined a channel, the certificates may be for any of its nodes and users,
/// and must come from the same CAs. All are validated first. If a node has new keys or a CA is renewed, the command
/// writes the config updates to the directory updates.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain network export --certificates issued ca-chain.pem")]
pub(super) struct Export {
    /// The certificates for the signing requests and, the first time, for the CAs up to the roots: PEM, DER or PKCS #7
    /// files, or directories with such files.
    #[arg(long, value_name = "PATH", num_args = 1..)]
    certificates: Vec<PathBuf>,
}

impl InitMember {
    pub(super) fn run(self) -> Result<(), Failure> {
        refuse_unless_empty(&self.folder)?;
        self.org.check_name().map_err(Failure::usage)?;
        // P-256 works with every consensus type, which the founders choose later.
        let mut orderers = self.org.without_nodes(KeyType::P256)?;
        if orderers.identities.users.is_empty() {
            orderers.identities = orderers.identities.with_users(1);
        }
        let spec = NetworkSpec {
            channel: ChannelId::parse(DEFAULT_CHANNEL)?,
            orderers,
            clients: Vec::new(),
            nodes: self.nodes.specs(sibling_ports(&self.folder))?,
            consensus: ConsensusKind::default(),
            capability: ChannelCapability::default(),
            batch: BatchSpec::default(),
            head: HEAD,
        };
        let issuer = if self.csr {
            Issuer::External
        } else {
            Issuer::Generated
        };
        network::make_member(&self.folder, &spec, issuer, SystemTime::now())?;
        if !self.csr {
            return Directory::open(&self.folder)?.export();
        }
        let requests = self.folder.join(REQUESTS);
        output::result(
            signing_steps(&self.folder),
            &json!({"requests": requests.to_string_lossy()}),
        )
    }
}

impl Export {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let directory = Directory::current()?;
        if self.certificates.is_empty() {
            return directory.export();
        }
        let pool = Pool::read(self.certificates)?;
        if !genesis_file(&directory.root).exists() {
            issued::install_all(&directory, &pool)?;
            return directory.export();
        }
        let renewal = issued::install_renewed(&directory, &pool)?;
        Box::pin(renewal.write_updates(connection_file(&directory.root))).await;
        // Another node's certificate may still be expired.
        directory.export().or_else(|cause| {
            output::warn(&[format!("the member file is not updated: {cause}")]);
            output::summary(&json!({"msp_id": directory.org.msp_id}))
        })
    }
}

/// Reads and validates another organisation's member file.
pub(crate) fn read_member(path: &Path) -> Result<Member, Failure> {
    let content = files::read(path)?;
    let member = files::text(&content).and_then(|text| Ok(Member::from_json(&text)?));
    member.map_err(|error| {
        Failure::new(format!("{} is not a valid member file: {error}", path.display()))
            .hint("ask the organisation for the file MSPID.json that ordain network export writes")
    })
}

/// Returns the SHA-256 hash of a member's MSP, which covers all its CAs.
pub(crate) fn fingerprint(config: &Bundle, msp_id: &str) -> String {
    hex::encode(data_hash(msp_value(config, msp_id).map(|value| &value[..])))
}

/// Returns the serialized `msp.MSPConfig` of an X.509 organisation.
pub(crate) fn msp_value<'a>(config: &'a Bundle, msp_id: &str) -> Option<&'a Bytes> {
    let (path, _) = config.msps().orgs().find(|(_, msp)| msp.name() == msp_id)?;
    match &config
        .tree()
        .get(&Key::value(format!("{path}/{}", keys::MSP)))?
        .content
    {
        Content::Value(value) => Some(value),
        _ => None,
    }
}

/// Removes the own nodes that are not in `kept` from the manifest beside the connection file at `path`, because
/// [`Directory::nodes`] pairs the two lists. Call it before that file is changed.
pub(crate) fn forget_dropped_nodes(path: &Path, kept: &[OrdererAddresses]) -> Result<(), Failure> {
    let root = path.parent().unwrap_or(Path::new(""));
    if connection_file(root) != path {
        return Ok(());
    }
    let directory = Directory::open(root).ok();
    let Some(Ok(mut dropped)) = directory.as_ref().map(Directory::nodes) else {
        return Ok(());
    };
    let is_kept = |address: &str| kept.iter().any(|node| is_same_address(&node.address, address));
    dropped.retain(|(_, address)| !is_kept(&address.to_string()));
    if dropped.is_empty() {
        return Ok(());
    }
    let crypto = root.join(CRYPTO);
    let mut manifest = Manifest::read(&crypto)?;
    for org in &mut manifest.organisations {
        org.nodes
            .retain(|node| dropped.iter().all(|(name, _)| name != node));
    }
    Ok(manifest.write(&crypto)?)
}

/// The private directory of the operator's organisation.
pub(crate) struct Directory {
    pub(super) root: PathBuf,
    pub(super) org: ManifestOrg,
    pub(super) paths: OrgPaths,
    pub(super) connection: ConnectionFile,
}

impl Directory {
    pub(super) fn current() -> Result<Self, Failure> {
        Self::open(Path::new("")).map_err(|failure| failure.hint(WRONG_DIRECTORY))
    }

    /// Opens the working directory for `msp_id`, or else for the organisation of its connection file.
    pub(crate) fn for_organisation(msp_id: Option<&str>) -> Result<Self, Failure> {
        let mut directory = Self::current()?;
        let msp_id = msp_id.unwrap_or(&directory.connection.identity.msp_id);
        let mut all = Manifest::read(Path::new(CRYPTO))?.organisations.into_iter();
        directory.org = all.find(|org| org.msp_id == msp_id).ok_or_else(|| {
            Failure::new(format!("./{CRYPTO} has no organisation {msp_id}")).hint(WRONG_DIRECTORY)
        })?;
        directory.paths = directory.org.paths(Path::new(CRYPTO));
        Ok(directory)
    }

    pub(super) fn open(root: &Path) -> Result<Self, Failure> {
        let crypto = root.join(CRYPTO);
        let org = add_node::orderers(&crypto)?;
        Ok(Self {
            root: root.to_owned(),
            paths: org.paths(&crypto),
            org,
            connection: ConnectionFile::read(&connection_file(root))?,
        })
    }

    pub(super) fn require_generated_cas(&self) -> Result<(), Failure> {
        let ca = self.paths.root().join("ca");
        if ca.exists() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "{} has no generated CA in {}",
            self.org.msp_id,
            ca.display()
        ))
        .hint("pass --csr to write signing requests for your own CAs, or put an offline CA back"))
    }

    /// Describes the organisation from its certificates. Its member file is not used, because a received file may have
    /// overwritten it.
    pub(super) fn member(&self) -> Result<Member, Failure> {
        let cas = self.cas()?;
        let lists = revoked::signed_by(&cas, &self.revocation_lists()?)?;
        let mut member = self.with_nodes(cas, Slot::installed)?;
        member.revocation_lists = lists;
        Ok(member)
    }

    /// Describes the organisation's installed CAs, as a member without nodes.
    pub(super) fn cas(&self) -> Result<Member, Failure> {
        let pool = Pool::read_cas(&self.paths.msp())?;
        let slots = self.all_slots()?;
        // During a replacement there are two CAs of a kind, so a certificate must identify the current one.
        let chain = |ca| {
            let mut own = slots.iter().filter(|slot| slot.ca == ca);
            own.find_map(|slot| pool.chain(&*slot.installed().ok()??).ok())
                .ok_or_else(|| {
                    Failure::new(format!("{} has no certificates yet", self.org.msp_id))
                        .hint("have the requests signed, and run ordain network export --certificates PATH")
                })
        };
        Ok(Member::new(
            self.org.msp_id.clone(),
            chain("ca")?,
            chain("tlsca")?,
            Vec::new(),
        ))
    }

    /// Returns the names and addresses of the organisation's nodes.
    pub(super) fn nodes(&self) -> Result<Vec<(&str, Address)>, Failure> {
        let own = self
            .connection
            .orderers
            .iter()
            .filter(|node| node.admin.is_some());
        if own.clone().count() != self.org.nodes.len() {
            return Err(Failure::new(
                "connection.json does not list the admin addresses of exactly your own nodes",
            )
            .hint(format!(
                "list {}, in this order, or delete a retired node from {CRYPTO}/organisations.json too",
                self.org.nodes.join(", ")
            )));
        }
        let nodes = self.org.nodes.iter().zip(own);
        nodes
            .map(|(name, node)| Ok((name.as_str(), node.address.parse()?)))
            .collect()
    }

    /// Adds the organisation's nodes. `certificate` returns the certificate that belongs in a slot.
    pub(super) fn with_nodes(
        &self,
        mut member: Member,
        certificate: impl Fn(&Slot) -> Result<Option<Arc<Certificate>>, Failure>,
    ) -> Result<Member, Failure> {
        for (name, address) in self.nodes()? {
            let [enrolment, tls] = self.node_slots(name, Vec::new());
            match (certificate(&enrolment)?, certificate(&tls)?) {
                (Some(enrolment), Some(tls)) => member.nodes.push(MemberNode::new(address, &tls, &enrolment)),
                _ => return Err(add_node::without_certificates(&address)),
            }
        }
        Ok(member)
    }

    pub(super) fn member_file(&self) -> PathBuf {
        self.root.join(format!("{}.json", self.org.msp_id))
    }

    /// Returns the member's fingerprint.
    pub(super) fn write_member_file(&self) -> Result<String, Failure> {
        let member = self.member()?;
        let fingerprint = fingerprint(&member.validate()?, &member.msp_id);
        let text = serde_json::to_string_pretty(&member)? + "\n";
        files::replace(&self.member_file(), text.as_bytes(), PUBLIC_MODE)?;
        Ok(fingerprint)
    }

    fn export(&self) -> Result<(), Failure> {
        let fingerprint = self.write_member_file()?;
        let path = self.member_file();
        let msp_id = &self.org.msp_id;
        let advice = if genesis_file(&self.root).exists() {
            format!(
                "{} is up to date, for a channel that you join later.",
                path.display()
            )
        } else {
            format!(
                "Send {} to every other organisation. Keep all other files private.\n\
                 One of you then runs ordain network assemble or, for an existing channel, ordain config add-member.",
                path.display()
            )
        };
        let text = format!("fingerprint of {msp_id}: {fingerprint}\n{advice}");
        output::result(
            text,
            &json!({"msp_id": msp_id, "member_file": path.to_string_lossy(), "fingerprint": fingerprint}),
        )
    }
}
