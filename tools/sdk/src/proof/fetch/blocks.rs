//! Fetches the parts of a proof that come from blocks.

use std::time::Duration;

use bytes::Bytes;
use protos::block::{self, Hash, SLOT_SIGNATURES};
use protos::{BlockNumber, SealedBlock};

use super::check_size;
use crate::channel::NodeError;
use crate::deliver::{BlockReader, Position, Resume, Seek};
use crate::history::{Progress, Search, Wanted, header, last_config, whole};
use crate::proof::configs::{SeenKeys, VerifiedConfig};
use crate::proof::format::{ConfigRecord, Signature, WholeBlock};
use crate::proof::{ProofError, invalid};

/// An orderer that delivers blocks. It is not trusted.
pub(super) struct Source {
    reader: BlockReader,
    /// Timeout for each block.
    timeout: Duration,
}

impl Source {
    pub(super) fn new(reader: BlockReader, timeout: Duration) -> Self {
        Self { reader, timeout }
    }

    pub(super) async fn block(&self, number: u64) -> Result<SealedBlock, NodeError> {
        Ok(self.reader.one(whole(BlockNumber(number)), self.timeout).await?)
    }

    pub(super) async fn newest(&self) -> Result<SealedBlock, NodeError> {
        let seek = Seek {
            headers_only: true,
            best_effort: true,
            ..Seek::one(Position::Newest)
        };
        Ok(self.reader.one(seek, self.timeout).await?)
    }

    /// Returns the configs from `start` up to `newest`, and the last of them. Needs only blocks that are never pruned.
    pub(super) async fn configs(
        &self,
        start: &SealedBlock,
        newest: &SealedBlock,
        progress: &Progress,
    ) -> Result<(Vec<ConfigRecord>, VerifiedConfig), NodeError> {
        let range = (start.number().next(), last_config(newest)?);
        let mut search = Search::new(Wanted::Configs, range, &self.reader, self.timeout, Some(progress));
        let mut records = vec![config_record(start, None)?];
        let mut last = VerifiedConfig::trusted(&records[0])?;
        if last.hash != *start.hash() {
            return Err(invalid("the first config block does not match its header").into());
        }
        let mut bytes = 0;
        while let Some(block) = search.next().await? {
            bytes += block.bytes().len() as u64;
            check_size(bytes)?;
            let record = config_record(&block, Some(&last))?;
            last = last.successor(&record)?;
            records.push(record);
        }
        Ok((records, last))
    }

    /// Fetches the headers of blocks `first` to `end`.
    pub(super) async fn whole_block(
        &self,
        other_entries: Vec<Bytes>,
        (first, end): (u64, u64),
        last: &VerifiedConfig,
    ) -> Result<WholeBlock, NodeError> {
        check_size(end.saturating_sub(first).saturating_mul(size_of::<Hash>() as u64))?;
        let seek = Seek {
            stop: Some(Position::Number(BlockNumber(end))),
            ..header(BlockNumber(first))
        };
        let mut headers = self.reader.stream(seek, Resume::NEVER);
        let mut data_hashes = Vec::new();
        let mut signed = Default::default();
        for number in first..=end {
            let block = headers.next_within(self.timeout).await?;
            data_hashes.extend(block.header().data_hash.iter().take(size_of::<Hash>()));
            if number == end && number > last.number {
                signed = valid_signatures(&block, last)?;
            }
        }
        let (value, signatures) = signed;
        Ok(WholeBlock {
            value,
            signatures,
            data_hashes: data_hashes.into(),
            other_entries,
            previous_hash: Bytes::new(),
        })
    }
}

pub(in crate::proof) fn entries(block: &SealedBlock) -> Result<Vec<Bytes>, ProofError> {
    Ok(block.decode().map_err(invalid)?.data.unwrap_or_default().data)
}

/// `previous` is `None` for the first config of a proof.
pub(in crate::proof) fn config_record(
    block: &SealedBlock,
    previous: Option<&VerifiedConfig>,
) -> Result<ConfigRecord, ProofError> {
    let signed = previous.map(|previous| valid_signatures(block, previous));
    let (value, signatures) = signed.transpose()?.unwrap_or_default();
    Ok(ConfigRecord {
        value,
        signatures,
        number: block.number().0,
        previous_hash: block.header().previous_hash.clone(),
        entry: entries(block)?.pop().unwrap_or_default(),
    })
}

/// Returns the value of metadata slot 0, and those of its signatures that a proof may contain.
pub(in crate::proof) fn valid_signatures(
    sealed: &SealedBlock,
    config: &VerifiedConfig,
) -> Result<(Bytes, Vec<Signature>), ProofError> {
    let block = sealed.decode().map_err(invalid)?;
    // This also limits the number of signatures.
    configtx::block_verify::verify_signatures(&block, &config.bundle).map_err(invalid)?;
    let slot = block::metadata(&block, SLOT_SIGNATURES).map_err(invalid)?;
    let signatures = slot.signatures.into_iter().map(|one| Signature {
        signer: if config.has_signature_quorum() {
            one.identifier_header
        } else {
            one.signature_header
        },
        value: one.signature,
        time: 0,
    });
    let mut keys = SeenKeys::default();
    let is_valid = |one: &Signature| {
        let signer = config.block_signer(sealed.header(), &slot.value, one);
        signer.is_some_and(|signer| keys.insert(&signer))
    };
    // A faulty member may have padded a signature that the quorum needs.
    let forms = signatures.flat_map(|one| [one.unpadded(), Some(one)]).flatten();
    let signatures = forms.filter(is_valid).collect();
    Ok((slot.value, signatures))
}
