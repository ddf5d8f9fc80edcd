//! Checks the result of a config update. Every command runs this check before it writes or sends an update.

use std::time::SystemTime;

use bytes::Bytes;
use client::config_update::UpdateEnvelope;
use client::consenters::{RunningNodes, UpdateError, are_affected, check_update, reduced_tolerance};
use client::lockout::{Impact, ineffective_revocation};
use configtx::bundle::BundleError;
use configtx::validator::consenters::{address, entries, quorum};
use configtx::{Bundle, StructureError};
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::{Config, ConfigUpdate};
use sdk::ConnectionFile;

use super::verdict::{self, Usage};
use crate::connect::tls_for;
use crate::consenters::{is_at_same_address, refusal, survey};
use crate::lookup::administrators::associated;
use crate::lookup::session::Session;
use crate::membership::{Transition, Watch};
use crate::warnings::warn_once;
use crate::{Failure, peers, shares};

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Preflight {
    /// Continue even if the update locks out identities, organisations or administrators.
    #[arg(long, help_heading = "Approval")]
    pub(crate) allow_lockout: bool,
}

/// A command's access to the channel's nodes.
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    None,
    /// Only the admin listeners and TLS handshakes.
    File(&'a ConnectionFile),
    Session(&'a Session),
}

impl Preflight {
    /// Checks `update` with its signers, and prints warnings.
    pub(crate) async fn check(
        self,
        current: &Bundle,
        update: &UpdateEnvelope,
        access: Access<'_>,
    ) -> Result<(), Failure> {
        self.check_as(Usage::Single, current, update, access).await
    }

    pub(crate) async fn check_as(
        self,
        usage: Usage,
        current: &Bundle,
        update: &UpdateEnvelope,
        access: Access<'_>,
    ) -> Result<(), Failure> {
        let new = new_config(current, update.applied_to(current)?)?;
        // These errors come first, because they give more advice than the verdict on the same mistake.
        let mut warnings = check_update(current, &new, SystemTime::now()).map_err(|error| refusal(&error))?;
        verdict::check(current, update, usage)?;
        if let Some(cause) = ineffective_revocation(current, &new) {
            return Err(Failure::new(cause));
        }
        warnings.extend(shares::key_warnings(Some(current), &new));
        warnings.extend(second_consenter_warning(current, &new));
        warnings.extend(kept_id_warning(current, &new));
        // A plan compares its start with its end instead.
        if matches!(usage, Usage::Single | Usage::Advisory) {
            warnings.extend(reduced_tolerance(current, &new));
        }
        warn_once(update.channel(), &warnings);
        let mut impact = Impact::new(current, &new, update, &access.identities(update));
        peers::check(current, &new, &mut impact);
        Box::pin(access.check_nodes(current, &new, &mut impact)).await?;
        self.decide(update.channel(), &impact)
    }

    /// Runs the checks that need no config. `cause` is the reason that the config is not available.
    pub(crate) fn check_without_config(
        self,
        update: &UpdateEnvelope,
        cause: &Failure,
    ) -> Result<(), Failure> {
        let warning = format!("cannot check the update against the channel's config: {cause}");
        warn_once(update.channel(), &[warning]);
        let mut impact = Impact::without_config(update);
        let written = ConfigUpdate::decode(update.config_update().clone())?.write_set;
        peers::check_without_config(written.as_ref(), &mut impact);
        self.decide(update.channel(), &impact)
    }

    fn decide(self, channel: &ChannelId, impact: &Impact) -> Result<(), Failure> {
        warn_once(channel, &impact.warnings);
        if self.allow_lockout || impact.lockouts.is_empty() {
            warn_once(channel, &impact.lockouts);
            return Ok(());
        }
        let list = impact.lockouts.join("\n  - ");
        Err(Failure::new(format!("the update would lock out members of the channel:\n  - {list}"))
            .hint("correct the update, or pass --allow-lockout if this is intended; a config block cannot be undone"))
    }
}

/// Fails if nodes of this version could not run `config`.
pub(crate) fn new_config(current: &Bundle, config: Config) -> Result<Bundle, Failure> {
    let invalid =
        |error: &dyn std::fmt::Display| Failure::new(format!("the new config is not valid: {error}"));
    let new = Bundle::new(current.channel_id().clone(), config).map_err(|error| match &error {
        BundleError::Structure(StructureError::EndpointsMissing { org }) => invalid(&error).hint(format!(
            "capability V3_0 replaces the global orderer addresses with per-organisation endpoints: ordain \
             config set-endpoints {org} HOST:PORT..."
        )),
        _ => invalid(&error),
    })?;
    new.check_supported().map_err(|error| invalid(&error))?;
    Ok(new)
}

impl<'a> Access<'a> {
    pub(crate) fn file(self) -> Option<&'a ConnectionFile> {
        match self {
            Self::None => None,
            Self::File(file) => Some(file),
            Self::Session(session) => Some(&session.file),
        }
    }

    pub(crate) fn session(self) -> Option<&'a Session> {
        match self {
            Self::Session(session) => Some(session),
            Self::None | Self::File(_) => None,
        }
    }

    /// Observes the node at `address`, if the command has any access to nodes.
    pub(crate) async fn watch(self, config: &Bundle, address: &str) -> Result<Option<Watch>, Failure> {
        Ok(match self {
            Self::None => None,
            Self::File(file) => Some(Watch::without_deliver(file, config, address.to_owned()).await),
            Self::Session(session) => Some(Watch::new(session, config, address.parse()?).await?),
        })
    }

    /// Returns the connection's identity and, for an unsigned update, the administrators that sign by default.
    fn identities(self, update: &UpdateEnvelope) -> Vec<Bytes> {
        let Self::Session(session) = self else {
            return Vec::new();
        };
        let origin = session.origin.iter().filter(|_| update.signatures() == 0);
        let admins = origin.flat_map(|file| associated(file, None));
        let admins = admins.filter_map(|files| Some(files.load().ok()?.serialized().clone()));
        admins.chain([session.identity.serialized().clone()]).collect()
    }

    /// Checks the consenters against the running nodes. Nodes that cannot be reached are not checked.
    async fn check_nodes(self, current: &Bundle, new: &Bundle, impact: &mut Impact) -> Result<(), Failure> {
        let Some(file) = self.file() else {
            return Ok(());
        };
        if !are_affected(current, new) {
            return Ok(());
        }
        let mut nodes = survey(file, current, new).await?;
        if let Self::Session(session) = self
            && !current.orderer().is_bft()
            && (new.orderer().is_bft() || entries(current) == entries(new))
        {
            // Without access to a node's admin listener, its newest block shows its enrolment certificate.
            let tls = tls_for(file, current)?;
            let newest = session.config().await?.newest;
            nodes.read_signers(tls.as_ref(), &session.signer, newest).await;
        }
        match nodes.check_update(current, new) {
            Ok(warnings) => impact.warnings.extend(warnings),
            Err(error @ UpdateError::Signer { .. }) => impact.lockouts.push(format!(
                "{error}. The node's enrolment certificate must be valid in an orderer organisation, and satisfy the \
                 policies /Channel/Orderer/Writers and BlockValidation"
            )),
            Err(error) => return Err(refusal(&error)),
        }
        impact.lockouts.extend(lost_quorum(&nodes, current, new));
        Ok(())
    }
}

fn second_consenter_warning(current: &Bundle, new: &Bundle) -> Option<String> {
    let added = Transition {
        before: current,
        after: new,
    }
    .added()
    .pop()?;
    (entries(current).len() == 1 && entries(new).len() == 2).then(|| {
        format!(
            "a channel with two consenters needs both: it stops until {added} runs and the present consenter reaches it \
             at that address, and no update can undo that. Test the route from that consenter's machine first. Three \
             Raft or four BFT nodes tolerate one failure"
        )
    })
}

/// Fabric's orderer keeps its connection for a BFT consenter's ID.
fn kept_id_warning(current: &Bundle, new: &Bundle) -> Option<String> {
    if !current.orderer().is_bft() || !new.orderer().is_bft() {
        return None;
    }
    let after = entries(new);
    entries(current).iter().find_map(|old| {
        let moved = after.iter().find(|entry| entry.id == old.id && !is_at_same_address(entry, old))?;
        Some(format!(
            "{} gets the ID of consenter {}. Once they have the block, restart the members that run Fabric, if any, one at \
             a time; until then they send to the old address, and the node may not vote",
            address(moved),
            address(old)
        ))
    })
}

fn lost_quorum(nodes: &RunningNodes, current: &Bundle, new: &Bundle) -> Option<String> {
    let (valid, needed) = (nodes.possible_signers(new), quorum(new));
    (valid < needed && nodes.possible_signers(current) >= quorum(current)).then(|| {
        format!(
            "only {valid} nodes could sign blocks, but a quorum requires {needed}. Give the nodes new enrolment \
             certificates first"
        )
    })
}
