//! Reads the current config of a channel from a source that the operator can trust.

use std::time::Duration;

use client::connection::{Address, Target};
use client::participation::{AdminClient, BlockChoice};
use configtx::Bundle;
use configtx::block_verify::verify_content;
use protos::{ChannelId, SealedBlock};

use super::within;
use crate::channel::create::verified_config;
use crate::config::rotate::wait_for;
use crate::config::session::{Login, Session};
use crate::connect::{sdk_client, tls_for};
use crate::{Failure, admin_tls, output};

/// An admin listener that does not respond within this time is not used.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to `channel`, which need not be the channel of the connection file, and returns its current config.
pub(in crate::config) async fn open(
    login: &Login,
    channel: &ChannelId,
) -> Result<(Session, Bundle), Failure> {
    let mut login = login.clone();
    if login.file.channel != channel.as_str() {
        login.file.channel = channel.to_string();
        login.file.genesis = None;
    }
    let opened = async {
        let session = Session::log_in(login.clone()).await?;
        let current = session.config().await?;
        verify(&session, &current.block).await?;
        Ok((session, current.bundle))
    };
    let mut opened: Result<_, Failure> = Box::pin(opened).await;
    if opened.is_err()
        && let Some(follower) = follower(&login, channel).await
    {
        opened = Box::pin(through_follower(login, channel, &follower)).await;
    }
    opened.map_err(|failure| within(&format!("cannot read channel {channel}"), failure))
}

/// Verifies a config from another organisation's node, which could otherwise hide a change by reporting it as current.
async fn verify(session: &Session, block: &SealedBlock) -> Result<(), Failure> {
    let (file, node) = (&session.file, session.address());
    let mut own = file.orderers.iter().filter(|listed| listed.admin.is_some());
    if own.any(|listed| crate::connect::is_same_address(&listed.address, &node.to_string())) {
        return Ok(());
    }
    if file.genesis.is_none() {
        output::warn(&[format!(
            "the config from {node} is not verified: the connection file has no genesis block of {}",
            file.channel
        )]);
        return Ok(());
    }
    verify_content(&block.decode()?)?;
    let verified = sdk_client(file)?.blocks(block.number().0).await?.next().await?;
    if verified.is_some_and(|verified| verified.hash() == block.hash()) {
        return Ok(());
    }
    Err(
        Failure::new(format!("{node} sent a config block that is not in the chain"))
            .hint("select another node with --orderer"),
    )
}

/// Like [`open`], but waits while the operator's nodes are catching up.
pub(super) async fn open_when_joined(
    login: &Login,
    channel: &ChannelId,
    timeout: Duration,
) -> Result<Bundle, Failure> {
    match open(login, channel).await {
        Err(_) if follower(login, channel).await.is_some() => {
            let retry = async || open(login, channel).await.map_err(|failure| failure.to_string());
            Ok(wait_for("the nodes to catch up", timeout, retry).await?.1)
        }
        opened => Ok(opened?.1),
    }
}

async fn follower(login: &Login, channel: &ChannelId) -> Option<AdminClient> {
    for (_, admin) in admin_tls::listeners(&login.file).await.ok()? {
        let info = tokio::time::timeout(RESPONSE_TIMEOUT, admin.info(channel)).await;
        if matches!(info, Ok(Ok(info)) if info.consensus_relation == "follower") {
            return Some(admin);
        }
    }
    None
}

/// The nodes of a new member serve no clients yet, but their config has the other members' endpoints and TLS CAs.
async fn through_follower(
    login: Login,
    channel: &ChannelId,
    follower: &AdminClient,
) -> Result<(Session, Bundle), Failure> {
    let own = follower.block(channel, BlockChoice::Config).await?;
    let config = verified_config(&own)?;
    let (tls, mut targets) = (tls_for(&login.file, &config)?, login.file.targets()?);
    let endpoints = config
        .orderer()
        .organizations
        .values()
        .flat_map(|org| &org.endpoints);
    for address in endpoints.filter_map(|endpoint| endpoint.parse::<Address>().ok()) {
        if targets.iter().all(|target| target.address != address) {
            targets.push(Target {
                address,
                tls: tls.clone(),
            });
        }
    }
    let session = Session::connect(login, targets).await?;
    if session.config().await?.block.hash() != own.hash() {
        return Err(Failure::new(format!(
            "your node does not have the same config as {}",
            session.address()
        ))
        .hint("wait until the node has caught up"));
    }
    Ok((session, config))
}
