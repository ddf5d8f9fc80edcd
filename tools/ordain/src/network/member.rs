//! `ordain network init-member` and `export`

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use client::ConnectionFile;
use client::crypto::{KeyType, ManifestOrg, OrgPaths};
use client::genesis::{BatchSpec, ConsensusKind, Member, MemberNode};
use configtx::identity::Certificate;
use configtx::tree::{Content, Key};
use configtx::{Bundle, keys};
use devnet::network::{self, ChannelCapability, Issuer, NetworkSpec, connection_file};
use devnet::shell;
use protos::ChannelId;
use protos::block::data_hash;
use serde_json::json;

use super::issued::{self, Pool};
use super::nodes::Nodes;
use super::{CRYPTO, DEFAULT_CHANNEL, HEAD, add_node, refuse_unless_empty, sibling_ports};
use crate::crypto::OrgArg;
use crate::{Failure, files, output};

pub(super) const PUBLIC_MODE: u32 = 0o644;

/// Create the files of one organisation that shares a channel with others.
///
/// Creates identities, a directory for each node, a connection file, and the public member file MSPID.json. Send the
/// member file to the other organisations, and keep everything else private.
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
    /// Number of nodes to run on this machine, or the addresses at which the other organisations reach your nodes.
    #[arg(long, value_name = "NUMBER|HOST:PORT,...", default_value = "1")]
    nodes: Nodes,
    /// Use your own CAs: write certificate signing requests, and continue with ordain network export.
    #[arg(long)]
    csr: bool,
}

/// Write your organisation's member file, optionally after installing certificates from your own CAs.
///
/// Run the command in the directory that ordain network init-member created.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain network export --certificates issued ca-chain.pem")]
pub(super) struct Export {
    /// The certificates for all signing requests, and for the CAs up to the roots: PEM or DER files, or directories
    /// with *.pem and *.crt files.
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
            Issuer::NewCas
        };
        network::make_member(&self.folder, &spec, issuer, SystemTime::now())?;
        if !self.csr {
            return Directory::open(&self.folder)?.export();
        }
        let requests = self.folder.join("requests");
        let text = format!(
            "Have your signing CA sign {0}/ca/*.csr and your TLS CA {0}/tlsca/*.csr,\n\
             with the requested subjects and extensions. Then run:\n  cd {1}\n  ordain network export --certificates PATH...",
            requests.display(),
            shell::word(&self.folder)
        );
        output::result(text, &json!({"requests": requests.to_string_lossy()}))
    }
}

impl Export {
    pub(super) fn run(self) -> Result<(), Failure> {
        let directory = Directory::current()?;
        if !self.certificates.is_empty() {
            issued::install(&directory, &Pool::read(self.certificates)?)?;
        }
        directory.export()
    }
}

/// Reads and validates another organisation's member file.
pub(crate) fn read_member(path: &Path) -> Result<Member, Failure> {
    let content = files::read(path)?;
    let member = files::text(&content).and_then(|text| Ok(Member::from_json(text)?));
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

/// The private directory of the operator's organisation.
pub(super) struct Directory {
    pub(super) root: PathBuf,
    pub(super) org: ManifestOrg,
    pub(super) paths: OrgPaths,
    pub(super) connection: ConnectionFile,
}

impl Directory {
    pub(super) fn current() -> Result<Self, Failure> {
        Self::open(Path::new("")).map_err(|failure| {
            failure.hint("run the command in the directory that ordain network init-member created")
        })
    }

    fn open(root: &Path) -> Result<Self, Failure> {
        let crypto = root.join(CRYPTO);
        let org = add_node::orderers(&crypto)?;
        Ok(Self {
            root: root.to_owned(),
            paths: org.paths(&crypto),
            org,
            connection: ConnectionFile::read(&connection_file(root))?,
        })
    }

    /// Describes the organisation from its certificates. Its member file is not used, because a received file may have
    /// overwritten it.
    pub(super) fn member(&self) -> Result<Member, Failure> {
        if !self.paths.msp().exists() {
            return Err(
                Failure::new(format!("{} has no certificates yet", self.org.msp_id))
                    .hint("have the requests signed, and run ordain network export --certificates PATH"),
            );
        }
        let read = |file: &Path| {
            Certificate::from_pem(&files::read(file)?)
                .map_err(|error| Failure::new(format!("{}: {error}", file.display())))
        };
        self.describe(&Pool::read(vec![self.paths.msp()])?, read)
    }

    /// Describes the organisation. `certificate` returns the certificate that belongs in a file.
    pub(super) fn describe(
        &self,
        cas: &Pool,
        certificate: impl Fn(&Path) -> Result<Certificate, Failure>,
    ) -> Result<Member, Failure> {
        let own: Vec<_> = self
            .connection
            .orderers
            .iter()
            .filter(|node| node.admin.is_some())
            .collect();
        if own.len() != self.org.nodes.len() {
            return Err(Failure::new(
                "connection.json does not list the admin addresses of exactly your own nodes",
            )
            .hint(format!("list {}, in this order", self.org.nodes.join(", "))));
        }
        let (mut nodes, mut ca, mut tls_ca) = (Vec::new(), Vec::new(), Vec::new());
        for (name, listed) in self.org.nodes.iter().zip(own) {
            let tls = certificate(&self.paths.node_tls(name).join("server.crt"))?;
            let enrolment = certificate(&self.paths.enrolment_certificate(name))?;
            if nodes.is_empty() {
                (ca, tls_ca) = (cas.chain(&enrolment)?, cas.chain(&tls)?);
            }
            nodes.push(MemberNode::new(listed.address.parse()?, &tls, &enrolment));
        }
        Ok(Member::new(self.org.msp_id.clone(), ca, tls_ca, nodes))
    }

    fn export(&self) -> Result<(), Failure> {
        let member = self.member()?;
        let fingerprint = fingerprint(&member.validate()?, &member.msp_id);
        let path = self.root.join(format!("{}.json", member.msp_id));
        files::replace(
            &path,
            (serde_json::to_string_pretty(&member)? + "\n").as_bytes(),
            PUBLIC_MODE,
        )?;
        let text = format!(
            "fingerprint of {}: {fingerprint}\n\
             Send {} to every other organisation. Keep all other files private.\n\
             One of you then runs ordain network assemble or, for an existing channel, ordain config add-member.",
            member.msp_id,
            path.display()
        );
        output::result(
            text,
            &json!({"msp_id": member.msp_id, "member_file": path.to_string_lossy(), "fingerprint": fingerprint}),
        )
    }
}
