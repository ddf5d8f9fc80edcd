//! Tasks for the consenters of a raft or BFT channel.

use std::path::{Path, PathBuf};

use clap::Args;
use client::config_edit::consenter::{self, TlsCertificates, TlsChange};
use client::config_edit::{EditError, bft_consenter};
use client::connection::Address;
use client::tls::{holds_for, names};
use configtx::identity::Certificate;
use protos::wire::common::Config;

use super::super::super::Failure;
use super::super::file;
use super::super::session::{Progress, Session};
use super::Edit;
use crate::enrolment::Enrolment;

/// TLS certificates of a consenter.
#[derive(Debug, Args)]
pub(in crate::config) struct CertificateArgs {
    /// TLS certificate (PEM), as client and as server.
    #[arg(long = "tls-cert", value_name = "FILE", conflicts_with_all = ["client", "server"])]
    both: Option<PathBuf>,
    /// TLS client certificate, if it differs from the server's.
    #[arg(long = "client-tls-cert", value_name = "FILE")]
    client: Option<PathBuf>,
    /// TLS server certificate, if it differs from the client's.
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
            return Err(Failure::usage("no certificate is given").hint("give it with --tls-cert FILE"));
        }
        Ok(read)
    }

    /// The given certificates, or else the one that the node presents on the connection.
    pub(in crate::config) fn read_or_shown(&self, session: &Session) -> Result<TlsCertificates, Failure> {
        match session.connection.server_certificate() {
            Some(shown) if self.read()? == TlsChange::default() => Ok(TlsCertificates::of_der(shown)),
            _ => self.read_both(),
        }
    }

    fn read_both(&self) -> Result<TlsCertificates, Failure> {
        let missing = |what: &str| {
            Failure::usage(format!("the consenter's {what} certificate is missing"))
                .hint("give --tls-cert FILE if client and server use the same certificate")
        };
        let TlsChange { client, server } = self.read()?;
        Ok(TlsCertificates {
            client: client.ok_or_else(|| missing("client"))?,
            server: server.ok_or_else(|| missing("server"))?,
        })
    }
}

/// Refuses a server certificate that the other consenters would not take for the node at `address`. One that does not read is named
/// later.
pub(in crate::config) fn check_names(certificate: &[u8], address: &Address) -> Result<(), Failure> {
    let Ok(certificate) = Certificate::from_pem(certificate) else {
        return Ok(());
    };
    let der = certificate.der().to_vec().into();
    if holds_for(&der, address.host()) {
        return Ok(());
    }
    let hosts = names::hosts(&der).join(", ");
    let text = format!("the other consenters could not reach {address}: its certificate is for {hosts}");
    Err(Failure::new(text).hint(
        "give the address that they will use, or have a certificate issued for it; ordain network add-node does both for a new node",
    ))
}

/// Who signs blocks for a consenter of a BFT channel.
#[derive(Debug, Args)]
struct IdentityArgs {
    /// On a BFT channel: its organisation and enrolment certificate (PEM).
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

/// Where to ask whether a new consenter follows the channel.
#[derive(Debug, Args)]
struct ProgressArgs {
    /// Admin listener of the new node, to see whether it has the channel's blocks [default: the one in the connection file].
    #[arg(long, value_name = "HOST:PORT")]
    node_admin: Option<Address>,
}

impl ProgressArgs {
    async fn warnings(&self, session: &Session, address: &Address) -> Vec<String> {
        let channel = session.signer.channel();
        match session.progress(address, self.node_admin.as_ref()).await {
            Progress::Follows => Vec::new(),
            Progress::Behind(why) => vec![format!(
                "{address} does not follow {channel} yet: {why}. Until it does, one more failure can stop the channel: let it join \
                 first (ordain channel join)"
            )],
            Progress::Unknown => vec![format!(
                "cannot see whether {address} follows {channel}; until it does, it counts as one that has failed. Name its admin \
                 listener with --node-admin"
            )],
        }
    }
}

#[derive(Debug, Args)]
pub(in crate::config) struct AddConsenter {
    /// Its address for the other consenters.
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
        let (address, certificates) = (&self.address, self.certificates.read_both()?);
        check_names(&certificates.server, address)?;
        let added = match self.identity.read()? {
            Some(enrolment) => bft_consenter::add(config, address, &certificates, &enrolment),
            None => consenter::add_consenter(config, address, &certificates),
        };
        added.map_err(|error| match error {
            EditError::Enrolment { .. } => Failure::new(error).hint("give --identity MSPID:FILE"),
            _ => error.into(),
        })
    }

    async fn warnings(&self, session: &Session) -> Vec<String> {
        self.progress.warnings(session, &self.address).await
    }
}

#[derive(Debug, Args)]
pub(in crate::config) struct RemoveConsenter {
    /// Its address in the config.
    #[arg(value_name = "HOST:PORT")]
    address: Address,
}

impl Edit for RemoveConsenter {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(consenter::remove_consenter(config, &self.address)?)
    }
}

#[derive(Debug, Args)]
pub(in crate::config) struct ReplaceConsenter {
    /// Its address in the config.
    #[arg(value_name = "HOST:PORT")]
    old: Address,
    /// The new one's address for the other consenters.
    #[arg(value_name = "NEW-HOST:PORT")]
    new: Address,
    #[command(flatten)]
    certificates: CertificateArgs,
    #[command(flatten)]
    identity: IdentityArgs,
    #[command(flatten)]
    progress: ProgressArgs,
}

impl Edit for ReplaceConsenter {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let (old, new, certificates) = (&self.old, &self.new, self.certificates.read()?);
        if let Some(server) = &certificates.server {
            check_names(server, new)?;
        }
        Ok(match self.identity.read()? {
            Some(enrolment) => bft_consenter::replace(config, old, new, &certificates, Some(&enrolment))?,
            None => consenter::replace_consenter(config, old, new, &certificates)?,
        })
    }

    async fn warnings(&self, session: &Session) -> Vec<String> {
        if self.new == self.old {
            return Vec::new();
        }
        self.progress.warnings(session, &self.new).await
    }
}

#[derive(Debug, Args)]
pub(in crate::config) struct RotateConsenterCert {
    /// Its address in the config.
    #[arg(value_name = "HOST:PORT")]
    address: Address,
    #[command(flatten)]
    certificates: CertificateArgs,
}

impl Edit for RotateConsenterCert {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let certificates = self.certificates.read_some()?;
        if let Some(server) = &certificates.server {
            check_names(server, &self.address)?;
        }
        Ok(consenter::rotate_certificates(
            config,
            &self.address,
            &certificates,
        )?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_for_another_host_is_refused_with_the_hosts_that_it_is_for() {
        let tls =
            "../../tests/vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/tls";
        let certificate = Path::new(env!("CARGO_MANIFEST_DIR")).join(tls).join("server.crt");
        let certificate = std::fs::read(certificate).unwrap();
        check_names(&certificate, &"o1.ord.vec.test:7050".parse().unwrap()).unwrap();
        let refused = check_names(&certificate, &"o9.ord.vec.test:7050".parse().unwrap()).unwrap_err();
        assert!(
            refused.to_string().contains("certificate is for o1.ord.vec.test"),
            "{refused}"
        );
    }
}
