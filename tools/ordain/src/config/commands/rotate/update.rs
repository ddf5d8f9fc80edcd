//! The config update that installs one node's new keys in one channel.

use std::time::Duration;

use bytes::Bytes;
use client::config_edit::bft_consenter::{self, Enrolment};
use client::config_edit::consenter::{TlsChange, rotate_certificates};
use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use node_api::participation::keys::{CertificateKind, ChannelKeys, KeyStatus};
use protos::wire::common::Config;
use sdk::connection::Address;

use super::node::{Channel, Node};
use super::{Rotation, lag};
use crate::Failure;
use crate::config::checks::preflight::{Access, Preflight};
use crate::config::checks::verdict::Usage;
use crate::config::executor::Executor;
use crate::config::executor::route::Route;
use crate::config::review::report::Report;
use crate::config::signers;
use crate::config::task;
use crate::connect::wait_for;
use crate::copies::CopyArgs;
use crate::lookup::session::Session;
use crate::send::SendArgs;

pub(super) struct Update {
    pub(super) session: Session,
    pub(super) envelope: UpdateEnvelope,
    /// Signers that could complete the update, or `None` if it has enough signatures.
    pub(super) missing_signers: Option<String>,
    /// How long the channel may list a stopped member as active.
    pub(super) lag: Option<Duration>,
    /// The config that the update changes.
    current: Bundle,
}

impl Update {
    /// Computes and signs the update. Returns `None` if the channel already has the keys but the node has not seen that
    /// config yet.
    pub(super) async fn prepare(
        rotation: &Rotation,
        node: &Node,
        channel: &Channel,
    ) -> Result<Option<Self>, Failure> {
        let prepared = Self::compute(rotation, node, channel).await;
        prepared.map_err(|failure| failure.context(format!("{}, channel {}", node.address, channel.id)))
    }

    async fn compute(rotation: &Rotation, node: &Node, channel: &Channel) -> Result<Option<Self>, Failure> {
        let mut login = rotation.login.clone();
        login.file = login.file.for_channel(channel.id.as_str());
        // Try this node last, because the update makes it stop serving the channel.
        login.file.orderers.sort_by_key(|one| one.address == node.address);
        let session = Session::log_in(login).await?;
        let current = session.config_to_edit().await?;
        let edited = edit(&current, &node.keys, &channel.keys)?;
        let Some(mut envelope) = task::compute(&current, &edited)? else {
            return Ok(None);
        };
        signers::sign_as(&mut envelope, &rotation.sign_as, &session, &current)?;
        // The new keys are the node's own, so they need no comparison with the running nodes.
        Preflight::default()
            .check(&current, &envelope, Access::None)
            .await?;
        Ok(Some(Self {
            missing_signers: Report::new(&current, &envelope)?.missing_signers(),
            lag: lag::from_config(current.orderer()),
            current,
            session,
            envelope,
        }))
    }

    pub(super) fn describe(&self, channel: &Channel) -> String {
        let name = |kind: &CertificateKind| match kind {
            CertificateKind::Server => "TLS server",
            CertificateKind::Client => "TLS client",
            _ => "enrolment",
        };
        let kinds: Vec<_> = channel.keys.outdated.iter().map(name).collect();
        let (id, address) = (&channel.id, &channel.keys.address);
        let mut parts = vec![format!(
            "channel {id}: new keys of {address} ({})",
            kinds.join(", ")
        )];
        if channel.needs_node() {
            parts.push(
                "the channel has too few consenters to keep a quorum, and will stall until the node is back"
                    .to_owned(),
            );
        }
        let missing = self.missing_signers.as_ref();
        parts.extend(missing.map(|signers| format!("missing signatures from {signers}")));
        parts.join("; ")
    }

    /// Submits the update and waits until it takes effect.
    pub(super) async fn submit(
        &self,
        node: &Node,
        channel: &Channel,
        rotation: &Rotation,
    ) -> Result<(), Failure> {
        let timeout = rotation.timeout;
        // The node votes again only after it has switched its keys.
        let send = SendArgs::without_waiting(timeout);
        let executor = Executor {
            route: Route::Session(&self.session, &send),
            preflight: Preflight::default(),
            restarts: rotation.restarts,
            usage: Usage::Single,
            copies: &CopyArgs::default(),
            arrivals: &[],
        };
        Box::pin(executor.run(&self.current, &self.envelope, |_| Ok(())))
            .await?
            .require_sent()?;
        // Check both the node and the channel. The node may miss the block, because the other nodes reject its old keys
        // after the update; or it may be the only node available.
        let is_applied = async || {
            let is_changed = |config: &Bundle| {
                let edited = edit(config, &node.keys, &channel.keys);
                edited.is_ok_and(|edited| edited == *config.config())
            };
            let is_applied = node.has_update(channel).await
                || self
                    .session
                    .config()
                    .await
                    .is_ok_and(|config| is_changed(&config.bundle));
            if !is_applied {
                return Err("the update is not committed yet".to_owned());
            }
            Ok(())
        };
        wait_for(&format!("the update of {}", channel.id), timeout, is_applied).await
    }
}

fn edit(current: &Bundle, keys: &KeyStatus, channel: &ChannelKeys) -> Result<Config, Failure> {
    let address: Address = channel.address.parse().map_err(Failure::new)?;
    let if_outdated = |kind, pem: &str| {
        let is_outdated = channel.outdated.contains(&kind);
        is_outdated.then(|| Bytes::copy_from_slice(pem.as_bytes()))
    };
    let tls = keys.tls.as_ref();
    let tls = TlsChange {
        client: tls.and_then(|tls| if_outdated(CertificateKind::Client, &tls.client)),
        server: tls.and_then(|tls| if_outdated(CertificateKind::Server, &tls.server)),
    };
    let config = current.config().clone();
    let Some(certificate) = if_outdated(CertificateKind::Enrolment, &keys.enrolment) else {
        return Ok(rotate_certificates(config, &address, &tls)?);
    };
    let enrolment = Enrolment {
        msp_id: keys.msp_id.clone(),
        certificate,
    };
    Ok(bft_consenter::replace(
        config,
        &address,
        &address,
        &tls,
        Some(&enrolment),
    )?)
}
