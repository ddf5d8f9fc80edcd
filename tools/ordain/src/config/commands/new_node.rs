//! Adds a new node to its channel for `ordain network add-node`. The node joins, fetches the blocks, and becomes a
//! consenter.

use std::path::PathBuf;
use std::time::Duration;

use client::config_edit::bft_consenter;
use client::config_edit::consenter::{TlsCertificates, add_node};
use client::crypto::{ManifestOrg, OrgPaths};
use sdk::connection::Address;
use sdk::participation::AdminClient;

use crate::Failure;
use crate::config::executor::nodes::catch_up;
use crate::config::file;
use crate::config::signers::SignAs;
use crate::config::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::lookup::session::Session;
use crate::membership::Watch;
use crate::send::SendArgs;

const UPDATE_TIMEOUT: Duration = Duration::from_mins(1);

/// A running node, and the organisation that issued its identity.
pub(crate) struct NewNode {
    pub(crate) address: Address,
    pub(crate) admin: AdminClient,
    pub(crate) organisation: ManifestOrg,
    /// The folder that contains the identities.
    pub(crate) crypto: PathBuf,
}

/// Options for adding the node to the consenters.
pub(crate) struct AddOptions {
    /// Connection file of the channel.
    pub(crate) connection: PathBuf,
    /// Administrators that sign.
    pub(crate) sign_as: Vec<SignAs>,
    /// File to write the update to instead of submitting it.
    pub(crate) output: Option<PathBuf>,
    /// Timeout for fetching the blocks.
    pub(crate) timeout: Duration,
}

impl NewNode {
    /// Joins the node to the channel, waits until it has caught up, and adds it to the consenters.
    pub(crate) async fn add(&self, how: AddOptions) -> Result<(), Failure> {
        let session = Session::open(ConnectionArgs::from_file(how.connection)).await?;
        let address = &self.address;
        catch_up(&session, address, &self.admin, how.timeout).await?;
        let (certificates, enrolment) = self.certificates(&session).await?;
        let change = ChangeArgs {
            sign_as: how.sign_as,
            output: how.output,
            yes: true,
            ..ChangeArgs::new(SendArgs::waiting(UPDATE_TIMEOUT))
        };
        let add = |config| Ok(add_node(config, address, &certificates, &enrolment)?);
        let current = session.config().await?.bundle;
        let node = Watch::new(&session, &current, address.clone()).await?;
        change.change(&session, add).await?;
        if change.submits() {
            // The executor does not wait for a node that has stopped since it caught up.
            node.wait_for_vote(&session.config().await?.bundle, UPDATE_TIMEOUT)
                .await?;
        }
        Ok(())
    }

    /// Finds the node's certificates by the TLS certificate that it presents, because several nodes can share a host.
    async fn certificates(
        &self,
        session: &Session,
    ) -> Result<(TlsCertificates, bft_consenter::Enrolment), Failure> {
        let connection = session.target(&self.address).await?.connect().await?;
        let shown = connection.server_certificate().cloned().unwrap_or_default();
        let tls = TlsCertificates::of_der(&shown);
        let paths: OrgPaths = self.organisation.paths(&self.crypto);
        let is_shown = |name: &&String| {
            let own = input::file::read_text_or_binary(paths.node_tls(name).join("server.crt"));
            own.is_ok_and(|own| own.trim_ascii() == tls.server.trim_ascii())
        };
        let Some(name) = self.organisation.nodes.iter().find(is_shown) else {
            let text = format!(
                "the node at {} presents a certificate that is not in {}",
                self.address,
                self.crypto.display()
            );
            return Err(Failure::new(text).hint("start the node in the directory that was created for it"));
        };
        let enrolment = bft_consenter::Enrolment {
            msp_id: self.organisation.msp_id.clone(),
            certificate: file::read(&paths.enrolment_certificate(name))?,
        };
        Ok((tls, enrolment))
    }
}
