//! `ordain config migrate-to-raft`.

use client::config_edit::consenter::move_to_raft;
use configtx::consensus_metadata::{ETCDRAFT, SOLO};
use sdk::connection::Address;

use super::super::edits::CertificateArgs;
use super::MigrationArgs;
use crate::Failure;

/// Migrate a solo channel to Raft, to allow more nodes.
///
/// Submits three config updates, each after the previous one is committed: maintenance mode on, the consensus type with
/// this node as the only consenter, and maintenance mode off. Clients are rejected in the meantime. If the command is
/// interrupted, run it again to resume. By default, the consenter's TLS certificate is the one that the node presents
/// on the connection.
///
/// After the migration, add nodes with ordain config add-consenter.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain config migrate-to-raft -c connection.json")]
pub(crate) struct Args {
    /// Address at which other consenters reach the node [default: the connection's address].
    #[arg(value_name = "HOST:PORT")]
    address: Option<Address>,
    #[command(flatten)]
    certificates: CertificateArgs,
    #[command(flatten)]
    how: MigrationArgs,
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut migration = self.how.open().await?;
        migration.add_stages((SOLO, ETCDRAFT), |migration| {
            let certificates = self.certificates.read_or_shown(&migration.session)?;
            let address = self
                .address
                .clone()
                .unwrap_or_else(|| migration.session.address());
            let description = format!("consensus type {ETCDRAFT}, consenter {address}");
            migration.step(description, |config| {
                move_to_raft(config, &address, &certificates)
            })
        })?;
        migration.propose().await
    }
}
