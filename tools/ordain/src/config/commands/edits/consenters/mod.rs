//! Subcommands that edit the consenters of a Raft or BFT channel.

mod replace;

use std::path::{Path, PathBuf};

use clap::Args;
use client::config_change::printable;
use client::config_edit::consenter::{self, TlsCertificates, TlsChange};
use client::config_edit::{EditError, bft_consenter};
use protos::wire::common::Config;
use sdk::connection::Address;
use sdk::connection_file::OrdererAddresses;

use super::Edit;
use crate::config::file;
use crate::enrolment::Enrolment;
use crate::lookup::session::{Progress, Session};
use crate::{Failure, peers};

pub(crate) use replace::ReplaceConsenter;

/// TLS certificates of a consenter.
#[derive(Debug, Args)]
pub(crate) struct CertificateArgs {
    /// TLS certificate (PEM), used for both client and server connections.
    #[arg(long = "tls-cert", value_name = "FILE", conflicts_with_all = ["client", "server"])]
    both: Option<PathBuf>,
    /// TLS client certificate, if it differs from the server certificate.
    #[arg(long = "client-tls-cert", value_name = "FILE")]
    client: Option<PathBuf>,
    /// TLS server certificate, if it differs from the client certificate.
    #[arg(long = "server-tls-cert", value_name = "FILE")]
    server: Option<PathBuf>,
}

impl CertificateArgs {
    fn read(&self) -> Result<TlsChange, Failure> {
        let read = |own: &Option<PathBuf>| {
            let path: Option<&Path> = own.as_deref().or(self.both.as_deref());
            path.map(file::read).transpose()
        };
        Ok(TlsChange {
            client: read(&self.client)?,
            server: read(&self.server)?,
        })
    }

    fn read_some(&self) -> Result<TlsChange, Failure> {
        let read = self.read()?;
        if read == TlsChange::default() {
            return Err(Failure::usage("no certificate specified").hint("specify it with --tls-cert FILE"));
        }
        Ok(read)
    }

    /// Returns the specified certificates, or else the certificate that the node presents on the connection.
    pub(crate) fn read_or_shown(&self, session: &Session) -> Result<TlsCertificates, Failure> {
        match session.connection.server_certificate() {
            Some(shown) if self.read()? == TlsChange::default() => Ok(TlsCertificates::of_der(shown)),
            _ => self.read_both(),
        }
    }

    fn read_both(&self) -> Result<TlsCertificates, Failure> {
        let missing = |what: &str| {
            Failure::usage(format!("the consenter's {what} certificate is missing"))
                .hint("pass --tls-cert FILE if client and server use the same certificate")
        };
        let TlsChange { client, server } = self.read()?;
        Ok(TlsCertificates {
            client: client.ok_or_else(|| missing("client"))?,
            server: server.ok_or_else(|| missing("server"))?,
        })
    }
}

/// The block signing identity of a BFT consenter.
#[derive(Debug, Args)]
struct IdentityArgs {
    /// Organisation and enrolment certificate (PEM) of the consenter, on a BFT channel.
    #[arg(long, value_name = "MSPID:FILE")]
    identity: Option<Enrolment>,
}

impl IdentityArgs {
    fn read(&self) -> Result<Option<bft_consenter::Enrolment>, Failure> {
        let read = |given: &Enrolment| -> Result<_, Failure> {
            Ok(bft_consenter::Enrolment {
                msp_id: given.msp_id.clone(),
                certificate: file::read(&given.certificate)?,
            })
        };
        self.identity.as_ref().map(read).transpose()
    }
}

/// Arguments for checking whether a new consenter has caught up.
#[derive(Debug, Args)]
struct ProgressArgs {
    /// Admin listener of the new node, used to verify its keys and check that it has the channel's blocks [default: the
    /// address in the connection file].
    #[arg(long, value_name = "HOST:PORT")]
    node_admin: Option<Address>,
}

impl ProgressArgs {
    fn node(&self, address: &Address) -> Option<OrdererAddresses> {
        Some(OrdererAddresses {
            address: address.to_string(),
            admin: Some(self.node_admin.as_ref()?.to_string()),
            operations: None,
        })
    }

    async fn warnings(&self, session: &Session, address: &Address) -> Vec<String> {
        let channel = session.signer.channel();
        match session.progress(address, self.node_admin.as_ref()).await {
            Progress::Follows => Vec::new(),
            Progress::Behind(why) => vec![format!(
                "{address} is not following {channel} yet: {why}. Until it catches up, one more failure can \
                 stop the channel; join the node to the channel first (ordain channel join), unless it has a system channel"
            )],
            Progress::Unknown => vec![format!(
                "cannot determine whether {address} follows {channel}; the node counts as failed until it \
                 has caught up. Specify its admin listener with --node-admin"
            )],
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct AddConsenter {
    /// Address at which the other consenters reach the node.
    #[arg(value_name = "HOST:PORT")]
    address: Address,
    #[command(flatten)]
    certificates: CertificateArgs,
    #[command(flatten)]
    identity: IdentityArgs,
    #[command(flatten)]
    progress: ProgressArgs,
}

impl Edit for AddConsenter {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let address = &self.address;
        let certificates = self.certificates.read_both()?;
        let added = match self.identity.read()? {
            Some(enrolment) => bft_consenter::add(config, address, &certificates, &enrolment),
            None => consenter::add_consenter(config, address, &certificates),
        };
        added.map_err(|error| match error {
            EditError::Enrolment { .. } => Failure::new(error).hint("pass --identity MSPID:FILE"),
            _ => error.into(),
        })
    }

    fn new_node(&self) -> Option<OrdererAddresses> {
        self.progress.node(&self.address)
    }

    async fn warnings(&self, session: &Session) -> Vec<String> {
        self.progress.warnings(session, &self.address).await
    }
}

#[derive(Debug, Args)]
pub(crate) struct RemoveConsenter {
    /// Address of the consenter in the config.
    #[arg(value_name = "HOST:PORT")]
    address: Address,
}

impl Edit for RemoveConsenter {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(consenter::remove_consenter(config, &self.address)?)
    }

    async fn warnings(&self, session: &Session) -> Vec<String> {
        let Ok(current) = session.config().await else {
            return Vec::new();
        };
        let advice = peers::endpoint_advice(&current.bundle, &self.address.to_string(), None);
        advice.iter().map(|text| printable(text)).collect()
    }
}

#[derive(Debug, Args)]
pub(crate) struct RotateConsenterCert {
    /// Address of the consenter in the config.
    #[arg(value_name = "HOST:PORT")]
    address: Address,
    #[command(flatten)]
    certificates: CertificateArgs,
}

impl Edit for RotateConsenterCert {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let certificates = self.certificates.read_some()?;
        Ok(consenter::rotate_certificates(
            config,
            &self.address,
            &certificates,
        )?)
    }
}
