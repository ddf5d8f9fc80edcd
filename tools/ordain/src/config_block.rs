//! Reads and creates config blocks, and extracts the parts of a config that several commands need.

use std::path::Path;
use std::time::SystemTime;

use bytes::Bytes;
use client::config_change::facts::plain;
use configtx::block_verify::verify_content;
use configtx::genesis::genesis_block_like;
use configtx::tree::{Content, Key};
use configtx::{Bundle, keys, known_good};
use protos::block::data_hash;
use protos::{ChannelId, SealedBlock};

use crate::{Failure, files};

pub(crate) fn read_block(path: &Path) -> Result<SealedBlock, Failure> {
    let bytes = bytes::Bytes::from(files::read(path)?);
    SealedBlock::from_bytes(bytes.clone()).map_err(|error| {
        let failure = Failure::new(format!("{} is not a block file: {error}", path.display()));
        files::explained(failure, &bytes)
    })
}

/// Returns the config in `block`. Verifies the data hash, but not that the block belongs to any chain.
pub(crate) fn config_in_block(block: &SealedBlock) -> Result<Bundle, Failure> {
    let block = block.decode()?;
    verify_content(&block)?;
    Ok(Bundle::from_block(&block)?)
}

pub(crate) fn new_genesis(config: &Bundle, channel: &ChannelId) -> Result<SealedBlock, Failure> {
    let block = genesis_block_like(
        config.config(),
        channel.as_str(),
        rand::random(),
        SystemTime::now(),
    );
    Ok(SealedBlock::seal(&block)?)
}

/// An existing file is replaced only if it holds a block of a channel that has the same name, and has never run.
pub(crate) fn check_replaceable(path: &Path, channel: &ChannelId) -> Result<(), Failure> {
    check_same_channel(path, channel)?;
    files::refuse_replacement(path)
}

pub(crate) fn check_same_channel(path: &Path, channel: &ChannelId) -> Result<(), Failure> {
    let existing = read_block(path).and_then(|block| config_in_block(&block));
    if path.exists() && !existing.is_ok_and(|config| config.channel_id() == channel) {
        return Err(Failure::new(format!(
            "{} exists and is not a block of channel {channel}",
            path.display()
        ))
        .hint("specify another file with --output"));
    }
    Ok(())
}

pub(crate) fn is_in_maintenance(config: &Bundle) -> bool {
    configtx::maintenance::is_on(config.orderer())
}

/// Returns the SHA-256 hash of a member's MSP, which covers all its CAs.
pub(crate) fn fingerprint(config: &Bundle, msp_id: &str) -> String {
    hex::encode(data_hash(msp_value(config, msp_id).map(|value| &value[..])))
}

/// Returns the serialized `msp.MSPConfig` of an X.509 organisation.
pub(crate) fn msp_value<'a>(config: &'a Bundle, msp_id: &str) -> Option<&'a Bytes> {
    let (path, _) = config.msps().orgs().find(|(_, msp)| msp.name() == msp_id)?;
    match &config
        .tree()
        .get(&Key::value(format!("{path}/{}", keys::MSP)))?
        .content
    {
        Content::Value(value) => Some(value),
        _ => None,
    }
}

/// Fails if the intake check has found `faults` in `subject`.
pub(crate) fn refuse_faults(subject: &str, faults: &[known_good::Fault]) -> Result<(), Failure> {
    if faults.is_empty() {
        return Ok(());
    }
    let lines: Vec<_> = faults.iter().map(|fault| plain(&fault.to_string())).collect();
    Err(Failure::new(format!(
        "{subject} could halt peers or orderers: {}",
        lines.join("\n  and ")
    ))
    .hint("correct the entry; docs/spec/rules.md §8.6 lists the accepted forms"))
}
