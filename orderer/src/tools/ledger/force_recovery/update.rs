//! The config update of a forced recovery. Unlike an ordered update, it may change any number of consenters.

use std::path::Path;
use std::time::SystemTime;

use bytes::Bytes;
use cli::Failure;
use client::config_edit::consenter::{TlsCertificates, set_consenters};
use client::config_update::UpdateEnvelope;
use configtx::block_verify::accepts_signer;
use configtx::compute_update::compute_update;
use configtx::consensus_metadata::ETCDRAFT;
use configtx::validator::consenters::{address, check_update, entries};
use configtx::validator::propose_config_update;
use configtx::{Bundle, forced_recovery, intake};
use consensus::raft::ledger_only::with_new_ids;
use consensus::{ConsenterMetadata, Member, Members, consenters};
use identity::SigningIdentity;
use protos::address::host_port;
use protos::{SealedBlock, block};
use sdk::connection::Address;

use super::chain_end::ChainEnd;
use crate::processor::Proposer;
use crate::processor::config_update::config_envelope;
use crate::tools::ledger::import::members::OwnKey;

pub(super) type NewConsenter = (Address, TlsCertificates);

pub(super) fn parse_consenter(text: &str) -> Result<NewConsenter, String> {
    let (address, file) = text.split_once('=').ok_or("expected HOST:PORT=FILE")?;
    let address = address.parse::<Address>().map_err(|error| error.to_string())?;
    // Only the certificate is published, even if the file also contains the key.
    let chain = crate::tls::files::certificates(Path::new(file)).map_err(|error| error.to_string())?;
    let leaf = chain.first().ok_or("the file contains no certificate")?;
    Ok((address, TlsCertificates::of_der(leaf)))
}

pub(super) fn read(file: &Path) -> Result<UpdateEnvelope, Failure> {
    let bytes = input::file::read(file).map_err(|error| Failure::unreadable(file, &error))?;
    UpdateEnvelope::from_bytes(Bytes::from(bytes)).map_err(|error| {
        Failure::new(format!("{} is not a config update: {error}", file.display()))
            .hint("create the update with --output")
    })
}

/// Whether `block` is the config block of `update`.
pub(super) fn is_in(update: &UpdateEnvelope, block: &SealedBlock) -> bool {
    let decoded = block.decode();
    decoded.is_ok_and(|block| forced_recovery::update_in(&block).as_ref() == Some(update.config_update()))
}

pub(super) fn addresses(config: &Bundle) -> String {
    entries(config).iter().map(address).collect::<Vec<_>>().join(", ")
}

/// Creates the update that leaves only the `listed` consenters, or else only this node.
pub(super) fn draft(
    end: &ChainEnd,
    listed: &[NewConsenter],
    own: &OwnKey,
) -> Result<UpdateEnvelope, Failure> {
    let (current, channel) = (&end.config, end.config.channel_id());
    let edited = if listed.is_empty() {
        set_consenters(current.config().clone(), &[own_entry(current, own)?])?
    } else {
        set_consenters(current.config().clone(), listed)?
    };
    check_consenters(current, &Bundle::new(channel.clone(), edited.clone())?, own)?;
    let mut update = compute_update(channel.as_str(), current.config(), &edited)?;
    forced_recovery::bind(&mut update, end.newest.number(), end.newest.hash());
    Ok(UpdateEnvelope::new(channel.clone(), &update))
}

/// Checks the update against the channel's policies, and adds its config block to `end`.
pub(super) fn append_config(
    end: &mut ChainEnd,
    update: &UpdateEnvelope,
    identity: &SigningIdentity,
    own: &OwnKey,
) -> Result<(), Failure> {
    check_last_kept(update, &end.newest)?;
    let next = propose_config_update(&end.config, update.data()).map_err(|error| {
        Failure::new(format!("the channel refuses the update: {error}"))
            .hint("`ordain config explain` lists missing signatures")
    })?;
    let next = next.bundle;
    check_consenters(&end.config, &next, own)?;
    accepts_signer(&next, identity).map_err(|error| {
        Failure::new(format!(
            "this node could not sign blocks after the update: {error}"
        ))
    })?;
    let proposer = Proposer {
        identity,
        consenters: &consenters(None),
        nonce: rand::random(),
        members: &Members::default(),
        now: SystemTime::now(),
    };
    let sealed = update.try_seal(identity, rand::random(), proposer.now)?;
    let envelope = config_envelope(&next, &sealed, &proposer)?;
    let block = block::next(end.newest.number().next(), end.newest.hash(), vec![envelope]);
    let metadata = with_new_ids(&end.metadata()?, entries(&end.config).len(), entries(&next).len())?;
    end.sign_and_add(block, metadata, identity)
}

fn check_last_kept(update: &UpdateEnvelope, newest: &SealedBlock) -> Result<(), Failure> {
    let (number, hash) = forced_recovery::last_kept(update.config_update()).ok_or_else(|| {
        Failure::new("the update is not a forced recovery").hint("create the update with --output")
    })?;
    if (number, hash) == (newest.number(), *newest.hash()) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the update must follow block {number} with hash {}, but the chain ends at block {} with hash {}",
        hex::encode(hash),
        newest.number(),
        hex::encode(newest.hash())
    ))
    .hint("pass the same --blocks as with --output; to keep other blocks, start again with --output"))
}

fn check_consenters(current: &Bundle, new: &Bundle, own: &OwnKey) -> Result<(), Failure> {
    if new.orderer().consensus_type.kind != ETCDRAFT || entries(current) == entries(new) {
        return Err(Failure::new("the update does not replace the Raft consenters")
            .hint("if the consenters still have their keys, follow docs/operating/recover.md"));
    }
    let now = SystemTime::now();
    // All consenters count as existing ones: their number is not limited, and their CAs cannot be renewed before the
    // channel orders again.
    intake::raft::check(Some(new), new, now)?;
    check_update(current, new, now)?;
    // Two nodes that applied the same update would create different blocks.
    if members(new)?
        .get(..1)
        .and_then(|first| own.find_in(first))
        .is_none()
    {
        return Err(Failure::new(format!(
            "this node is not the first of the new consenters ({})",
            addresses(new)
        ))
        .hint("only that node runs force-recovery; the others import its blocks"));
    }
    Ok(())
}

fn own_entry(config: &Bundle, own: &OwnKey) -> Result<NewConsenter, Failure> {
    let own = own.find_in(&members(config)?).cloned().ok_or_else(|| {
        Failure::new("this node is not a consenter of the channel")
            .hint("pass its address and TLS certificate with --consenter HOST:PORT=FILE")
    })?;
    let certificates = TlsCertificates {
        client: own.client_tls_cert,
        server: own.server_tls_cert,
    };
    Ok((
        host_port(&own.host, u32::from(own.port)).parse::<Address>()?,
        certificates,
    ))
}

/// Returns the members with placeholder ids.
fn members(config: &Bundle) -> Result<Vec<Member>, Failure> {
    let members = consenters(None).members(config, &ConsenterMetadata::default());
    Ok(members.map_err(Failure::new)?.unwrap_or_default())
}
