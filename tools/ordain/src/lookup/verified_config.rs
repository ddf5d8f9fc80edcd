//! Finds and verifies config blocks through Deliver, which needs no access to other organisations' admin listeners.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use client::diagnostics::channel::authorities;
use client::diagnostics::dial::dial;
use configtx::Bundle;
use configtx::block_verify::verify_content;
use configtx::validator::consenters::entries;
use protos::SealedBlock;
use sdk::Address;
use sdk::connection_file::{ConnectionFile, OrdererAddresses};

use super::genesis_path;
use crate::config_block::config_in_block;
use crate::connect::{Wait, in_turn, is_same_address, lists, sdk_client, unless_stalled};
use crate::{Failure, output};

/// How long the verification of the newest config may make no progress.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) enum Verdict {
    Verified,
    /// The config comes from one of the operator's own nodes, and is trusted without verification.
    OwnNode,
    /// The connection file has no usable genesis block; contains the reason.
    NoGenesis(String),
    /// The nodes did not deliver the blocks that would prove it; contains the reason. A node that forges a config can
    /// cause this, for example by claiming a block number that the chain has not reached.
    Unconfirmed(String),
}

/// Verifies a config block from `node`. Another organisation's node could otherwise hide a change, by reporting it as
/// current. Fails if the block is not in the chain of the connection file's genesis block.
pub(crate) async fn verify(
    file: &ConnectionFile,
    node: &Address,
    block: &SealedBlock,
) -> Result<Verdict, Failure> {
    let mut own = file.orderers.iter().filter(|listed| listed.admin.is_some());
    if own.any(|listed| is_same_address(&listed.address, &node.to_string())) {
        return Ok(Verdict::OwnNode);
    }
    if file.genesis.is_none() {
        let cause = format!("the connection file has no genesis block of {}", file.channel);
        return Ok(Verdict::NoGenesis(cause));
    }
    let client = match sdk_client(file) {
        Ok(client) => client,
        Err(error) => return Ok(Verdict::NoGenesis(error.to_string())),
    };
    verify_content(&block.decode()?)?;
    let fetch = Box::pin(async {
        match client.verified_config_block().await {
            Ok(Some(newest)) if newest.hash() == block.hash() => Ok(Some(newest)),
            _ => client.blocks(block.number().0).await?.next().await,
        }
    });
    let mut wait = Wait::at_most(Some(TIMEOUT));
    let forged = match wait.until("the verification of the config", fetch).await {
        Ok(Ok(Some(verified))) if verified.hash() == block.hash() => return Ok(Verdict::Verified),
        Ok(Ok(_)) => format!("{node} sent a config block that is not in the chain"),
        Ok(Err(error @ sdk::Error::Untrusted { .. })) => {
            format!("cannot verify the config from {node}: {error}")
        }
        Ok(Err(error)) => return Ok(Verdict::Unconfirmed(error.to_string())),
        Err(timeout) => return Ok(Verdict::Unconfirmed(timeout.to_string())),
    };
    Err(Failure::new(forged)
        .hint("check the connection file's genesis block, or select another node with --orderer"))
}

/// Returns `given`, which was read from `path`, or the newest config block if the way to reach the members has changed
/// since. Returns `None` if no config can be verified, as for a new channel.
pub(crate) async fn join_block(
    given: &SealedBlock,
    path: &Path,
    file: &ConnectionFile,
) -> Option<SealedBlock> {
    let old = Bundle::from_block(&given.decode().ok()?).ok()?;
    let channel = old.channel_id().to_string();
    let genesis = match given.number().0 {
        0 => path.to_owned(),
        _ => file.for_channel(&channel).genesis?,
    };
    let file = ConnectionFile {
        channel,
        genesis: Some(genesis),
        ..file.clone()
    };
    let newest = match newest(&file).await {
        Some(newest) => newest,
        None => ask_endpoints(&old, file).await?,
    };
    let new = Bundle::from_block(&newest.decode().ok()?).ok()?;
    let has_changed =
        entries(&old) != entries(&new) || endpoints(&old) != endpoints(&new) || cas(&old) != cas(&new);
    Some(if has_changed && newest.number() > given.number() {
        newest
    } else {
        given.clone()
    })
}

async fn newest(file: &ConnectionFile) -> Option<SealedBlock> {
    let client = sdk_client(file).ok()?;
    unless_stalled(TIMEOUT, client.verified_config_block())
        .await?
        .ok()?
}

/// Returns `file` with the endpoints in its saved config or genesis block as the orderers. The nodes of a new member
/// serve no blocks while they only follow.
pub(crate) fn with_founders(file: &ConnectionFile) -> Option<ConnectionFile> {
    let mut file = ConnectionFile {
        genesis: Some(genesis_path(file)),
        ..file.clone()
    };
    let config = sdk_client(&file).ok()?.starting_config()?;
    file.orderers = as_orderers(&config);
    Some(file)
}

/// Returns the newest config by way of [`with_founders`].
pub(crate) async fn config_from_founders(file: &ConnectionFile) -> Option<Bundle> {
    config_in_block(&newest(&with_founders(file)?).await?).ok()
}

/// Listed nodes count as votes, so an organisation gets only its share of them.
pub(crate) fn as_orderers(config: &Bundle) -> Vec<OrdererAddresses> {
    let endpoints = config.roster().endpoints(&[]);
    let addresses: BTreeSet<_> = endpoints.iter().map(|one| one.address.to_string()).collect();
    let orderer = |address| OrdererAddresses {
        address,
        ..OrdererAddresses::default()
    };
    addresses.into_iter().map(orderer).collect()
}

/// Asks the orderers that the joining node would ask, since a new member's file may list only that node.
async fn ask_endpoints(config: &Bundle, mut file: ConnectionFile) -> Option<SealedBlock> {
    let others: Vec<_> = endpoints(config)
        .into_iter()
        .filter(|address| !lists(&file, address))
        .collect();
    if others.is_empty() {
        return None;
    }
    file.orderers = as_orderers(config);
    let found = newest(&file).await;
    if found.is_none() && are_untrusted(&others, config, &file).await {
        output::warn(&[format!(
            "the CAs in this block do not verify {}, so the node may not catch up; if so, remove the channel, and join \
             with a block that a member has fetched with ordain channel fetch {} config",
            others.join(", "),
            file.channel
        )]);
    }
    found
}

/// Whether some of the nodes respond, but none with a certificate that `config` accepts.
async fn are_untrusted(addresses: &[String], config: &Bundle, file: &ConnectionFile) -> bool {
    let Some(Ok(tls)) = file.tls.as_ref().map(sdk::connection_file::TlsFiles::load) else {
        return false;
    };
    let checks = addresses.iter().map(|address| {
        let address = address.parse::<Address>();
        let tls = tls.clone();
        let cas = authorities(config);
        async move { Some(dial(&address.ok()?, &tls, &cas).await.ok()?.verdict.is_ok()) }
    });
    let verdicts = in_turn(checks, |verdict| *verdict == Some(true)).await;
    let responses: Vec<_> = verdicts
        .into_iter()
        .filter_map(|(_, is_trusted)| is_trusted)
        .collect();
    !responses.is_empty() && !responses.contains(&true)
}

fn endpoints(config: &Bundle) -> BTreeSet<String> {
    let sources = config.roster().sources();
    sources.iter().map(|source| source.address.to_string()).collect()
}

/// The CAs of the orderer organisations.
fn cas(config: &Bundle) -> BTreeSet<Bytes> {
    let msps = config
        .orderer()
        .organizations
        .values()
        .filter_map(|org| config.msps().msp(&org.msp_id));
    msps.flat_map(|msp| msp.all_cas().map(|ca| ca.der().clone()))
        .collect()
}
