//! `ordain config migrate-to-bft`.

use std::str::FromStr;

use client::config_change::printable;
use client::config_edit::bft_consenter::{self, move_to_bft};
use client::config_edit::settings::{CapabilityGroup, remove_global_addresses, set_capabilities};
use configtx::Bundle;
use configtx::consensus_metadata::{BFT, ETCDRAFT};
use configtx::validator::consenters::{address, entries};
use identity::Certificate;
use sdk::connection::Address;

use super::{Migration, MigrationArgs};
use crate::Failure;
use crate::config::checks::bft_nodes::{LIST_ADMIN, require_running, survey};
use crate::config::file;
use crate::enrolment::Enrolment;
use crate::lookup::session::Session;

/// Migrate a running channel from Raft to BFT.
///
/// The consenters stay the same, and all must be reachable. The command fetches their enrolment certificates from the
/// nodes, and validates the certificates and all migration steps before making any changes.
///
/// It then submits up to four config updates, each after the previous one is committed: channel capability `V3_0` if
/// missing, maintenance mode on, the consensus type with the consenters' identities, and maintenance mode off. Clients
/// are rejected from the second update until the end. If the command is interrupted, run it again to resume.
///
/// `BatchTimeout` becomes the BFT option `RequestBatchMaxInterval`. The channel cannot be migrated back to Raft.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config migrate-to-bft -c connection.json --dry-run
  ordain config migrate-to-bft -c connection.json
  ordain config migrate-to-bft -c connection.json --output bft.plan
  ordain config migrate-to-bft -c connection.json --msp-id OrdererMSP \\
      --msp ordererorg/admin/msp")]
pub(crate) struct Args {
    /// A consenter's address in the config, its organisation, and its enrolment certificate (PEM). May be repeated [default: the
    /// identity that the node reports].
    #[arg(long = "identity", value_name = "HOST:PORT=MSPID:FILE")]
    identities: Vec<ConsenterIdentity>,
    #[command(flatten)]
    how: MigrationArgs,
}

#[derive(Clone, Debug)]
struct ConsenterIdentity {
    address: Address,
    enrolment: Enrolment,
}

impl FromStr for ConsenterIdentity {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('=');
        let (address, enrolment) = parts.ok_or("expected HOST:PORT=MSPID:FILE")?;
        Ok(Self {
            address: address.parse::<Address>().map_err(|error| error.to_string())?,
            enrolment: enrolment.parse()?,
        })
    }
}

impl ConsenterIdentity {
    fn read(&self) -> Result<(Address, bft_consenter::Enrolment), Failure> {
        let enrolment = bft_consenter::Enrolment {
            msp_id: self.enrolment.msp_id.clone(),
            certificate: file::read(&self.enrolment.certificate)?,
        };
        Ok((self.address.clone(), enrolment))
    }
}

type Identities = Vec<(Address, bft_consenter::Enrolment)>;

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut migration = self.how.open().await?;
        let current = migration.draft.latest();
        if current.has_consortiums() {
            return Err(Failure::new("a system channel cannot use BFT")
                .hint("select an application channel with --channel"));
        }
        let mut identities = Identities::new();
        if current.orderer().consensus_type.kind == ETCDRAFT {
            identities = read_given(&self.identities)?;
            add_missing(&mut identities, &migration.session, current)
                .await
                .map_err(|failure| failure.append(&migration.advice))?;
            print(&identities);
            enable_capability(&mut migration)?;
        }
        migration.add_stages((ETCDRAFT, BFT), |migration| {
            let description = format!("consensus type {BFT}, {} consenters", identities.len());
            migration.step(description, |config| move_to_bft(config, &identities))
        })?;
        migration.propose().await
    }
}

fn print(identities: &Identities) {
    for (address, enrolment) in identities {
        if let Ok(certificate) = Certificate::from_pem(&enrolment.certificate) {
            cli::note!(
                "{address} signs as {} of {}",
                printable(certificate.common_name()),
                printable(&enrolment.msp_id)
            );
        }
    }
}

fn read_given(given: &[ConsenterIdentity]) -> Result<Identities, Failure> {
    for (index, ConsenterIdentity { address, .. }) in given.iter().enumerate() {
        if given[..index].iter().any(|earlier| earlier.address == *address) {
            return Err(Failure::usage(format!(
                "--identity is specified more than once for {address}"
            )));
        }
    }
    given.iter().map(ConsenterIdentity::read).collect()
}

/// Adds the identities that the nodes report for the other consenters.
async fn add_missing(
    identities: &mut Identities,
    session: &Session,
    current: &Bundle,
) -> Result<(), Failure> {
    let nodes = survey(&session.file, Some(session), current).await?;
    for entry in entries(current) {
        let at: Address = address(&entry).parse().map_err(Failure::new)?;
        if identities.iter().any(|(given, _)| *given == at) {
            continue;
        }
        let Some(enrolment) = require_running(&nodes, &entry, current)?.enrolment() else {
            let unknown = format!("cannot get the enrolment certificate of consenter {at} from its node");
            return Err(Failure::new(unknown).hint(format!(
                "{LIST_ADMIN}, or pass --identity {at}=MSPID:FILE; on a new channel, submitting one \
                 envelope also suffices"
            )));
        };
        identities.push((at, enrolment.clone()));
    }
    Ok(())
}

/// Adds the step that enables `V3_0`, if needed. Without this capability, peers reject BFT blocks.
fn enable_capability(migration: &mut Migration) -> Result<(), Failure> {
    let current = migration.draft.latest();
    if current.capabilities().v3() {
        return Ok(());
    }
    let description = if current.channel().orderer_addresses.is_empty() {
        "channel capability V3_0"
    } else {
        "channel capability V3_0, without the global orderer addresses"
    };
    migration.step(description.to_owned(), |config| {
        let names = ["V3_0".to_owned()].into();
        remove_global_addresses(set_capabilities(config, CapabilityGroup::Channel, &names)?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_argument_requires_consenter_address() {
        let read: ConsenterIdentity = "[::1]:7050=OrdererMSP:a=b/cert.pem".parse().unwrap();
        assert_eq!(read.address.to_string(), "[::1]:7050");
        assert_eq!(read.enrolment.msp_id, "OrdererMSP");
        assert_eq!(read.enrolment.certificate.to_str(), Some("a=b/cert.pem"));
        for text in [
            "OrdererMSP:cert.pem",
            "o1=OrdererMSP:cert.pem",
            "o1:7050=cert.pem",
        ] {
            assert!(text.parse::<ConsenterIdentity>().is_err(), "{text}");
        }
    }
}
