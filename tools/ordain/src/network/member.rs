//! `ordain network init-member` and `export`

use std::path::PathBuf;
use std::time::SystemTime;

use client::crypto::KeyType;
use client::genesis::{BatchSpec, ConsensusKind};
use devnet::network::{self, ChannelCapability, Issuer, NetworkSpec, connection_file, genesis_file};
use protos::ChannelId;
use serde_json::json;

use super::add_user::await_local_nodes;
use super::nodes::Nodes;
use super::{DEFAULT_CHANNEL, HEAD, refuse_unless_empty, sibling_ports};
use crate::config::write_renewal_updates;
use crate::crypto::OrgArg;
use crate::organisation::Directory;
use crate::organisation::issued::{self, Pool};
use crate::organisation::slots::{REQUESTS, signing_steps};
use crate::{Failure, organisation, output};

/// Create only your organisation's files, to share a channel.
///
/// Creates identities, a directory for each node, a connection file, and the public member file MSPID.json. Send the
/// member file to the other organisations, and keep everything else private. In production, keep the CA keys offline.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain network init-member bank --org BankMSP:bank.example \\
      --nodes o1.bank.example:7050,o2.bank.example:7050
  ordain network init-member bank --org BankMSP:bank.example \\
      --nodes o1.bank.example:7050 --csr")]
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
/// writes the config updates to the directory updates. It also writes the administrators' TLS certificates to each node's
/// tls/admins.crt.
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
            return export(&Directory::open(&self.folder)?);
        }
        let requests = self.folder.join(REQUESTS);
        output::result(
            signing_steps(
                &self.folder,
                &["ca/*.csr", "tlsca/*.csr"].map(|all| requests.join(all)),
            ),
            &json!({"requests": requests.to_string_lossy()}),
        )
    }
}

impl Export {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let directory = Directory::current()?;
        if self.certificates.is_empty() {
            return export(&directory);
        }
        let pool = Pool::read(self.certificates)?;
        if !genesis_file(&directory.root).exists() {
            issued::install_all(&directory, &pool)?;
            return export(&directory);
        }
        let renewal = issued::install_renewed(&directory, &pool)?;
        organisation::refresh(&directory.root);
        for user in directory.administrators(&directory.revocation_lists()?)? {
            if let Some(tls) = user.get(1).filter(|tls| renewal.new_keys.contains(&tls.key)) {
                await_local_nodes(&directory, tls).await;
            }
        }
        Box::pin(write_renewal_updates(&renewal, connection_file(&directory.root))).await;
        // Another node's certificate may still be expired.
        export(&directory).or_else(|cause| {
            output::warn(&[format!("the member file is not updated: {cause}")]);
            output::summary(&json!({"msp_id": directory.org.msp_id}))
        })
    }
}

fn export(directory: &Directory) -> Result<(), Failure> {
    organisation::refresh(&directory.root);
    let fingerprint = directory.write_member_file()?;
    let path = directory.member_file();
    let msp_id = &directory.org.msp_id;
    let advice = if genesis_file(&directory.root).exists() {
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
