//! Reads the current config of a channel from a source that the operator can trust.

use client::config_update::FetchedConfig;
use client::connection_file::OrdererAddresses;
use configtx::Bundle;
use configtx::block_verify::verify_content;
use protos::{ChannelId, SealedBlock};

use super::within;
use crate::Failure;
use crate::channel::create::verified_config;
use crate::channel::verified_config::endpoints;
use crate::config::preflight::warn_once;
use crate::config::session::{Login, Session};
use crate::connect::{is_same_address, lists, sdk_client};
use crate::deliver::read_block;

/// Connects to `channel`, which need not be the channel of the connection file, and returns its current config.
pub(in crate::config) async fn open(
    login: &Login,
    channel: &ChannelId,
) -> Result<(Session, Bundle), Failure> {
    let mut login = login.clone();
    login.file = login.file.for_channel(channel.as_str());
    let (session, current) = match Box::pin(read(login.clone())).await {
        Err(failure) => Box::pin(read_from_founders(login))
            .await
            .ok_or_else(|| within(&format!("cannot read channel {channel}"), failure))?,
        Ok(opened) => opened,
    };
    Ok((session, current.bundle))
}

async fn read(login: Login) -> Result<(Session, FetchedConfig), Failure> {
    let session = Session::log_in(login).await?;
    let current = session.config().await?;
    verify(&session, &current.block).await?;
    Ok((session, current))
}

/// Uses the endpoints in the genesis block, because the nodes of a new member serve no blocks while they only follow.
pub(in crate::config) async fn read_from_founders(mut login: Login) -> Option<(Session, FetchedConfig)> {
    let file = &mut login.file;
    let saved = format!("{}.block", file.channel);
    let genesis = read_block(file.genesis.get_or_insert(saved.into())).ok()?;
    let founders = endpoints(&verified_config(&genesis).ok()?);
    if crate::connect::is_pinned() || founders.iter().all(|address| lists(file, address)) {
        return None;
    }
    let founders = founders.into_iter().map(|address| OrdererAddresses {
        address,
        ..OrdererAddresses::default()
    });
    let own = std::mem::replace(&mut file.orderers, founders.collect());
    let (mut session, config) = read(login).await.ok()?;
    session.file.orderers.extend(own);
    Some((session, config))
}

/// Verifies a config from another organisation's node, which could otherwise hide a change by reporting it as current.
async fn verify(session: &Session, block: &SealedBlock) -> Result<(), Failure> {
    let (file, node) = (&session.file, session.address());
    let mut own = file.orderers.iter().filter(|listed| listed.admin.is_some());
    if own.any(|listed| is_same_address(&listed.address, &node.to_string())) {
        return Ok(());
    }
    if file.genesis.is_none() {
        warn_once(
            session.signer.channel(),
            &[format!(
                "the config from {node} is not verified: the connection file has no genesis block of {}",
                file.channel
            )],
        );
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
