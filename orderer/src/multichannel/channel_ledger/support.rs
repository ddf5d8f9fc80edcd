//! The services that a channel provides to its chain: signing, validation under the current config, and block writing.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::Bundle;
use configtx::policy::SignedData;
use consensus::meter::ChainMeter;
use consensus::{
    BatchConfig, BlockSource, ConsenterMetadata, ConsenterSupport, Keys, Member, MemberIdentity, Members,
    Requirements, Revalidate, RevalidateError, Submission, SubmissionKind, Transport, WriteError,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use logging::Excerpt;
use protos::wire::common::Block;
use protos::{BlockNumber, BlockTime, ChannelId, ConfigSeq, ConsenterId, Envelope, Height, block};

use super::ChannelLedger;
use crate::cluster::catchup::Appender;
use crate::multichannel::descriptors::read_retrying;
use crate::processor::{self, ProcessError, Verdict, config_update};

impl ChannelLedger {
    /// Recomputes a CONFIG envelope from its update, against the current config.
    fn propose_again(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, ProcessError> {
        if let Some(config) = configtx::system::wrapped_config(envelope.entry()) {
            return self.node.wrap_again(&self.rules(), &config);
        }
        let (update, now) = (config_update::last_update(envelope)?, SystemTime::now());
        match processor::process(update, |_| Some(self.rules()), now)? {
            Verdict::Ready(_) => Err(ProcessError::NoLastUpdate),
            Verdict::Update(update) if Requirements::for_config(update.bundle()).verifies_proposals => {
                update.renew(&self.node.proposer(members, now))
            }
            Verdict::Update(update) => Ok(self.node.propose_config(&update, members, now)?.envelope),
        }
    }

    /// Returns whether this block has already been accepted.
    fn has_taken(&self, block: &Block) -> Result<bool, WriteError> {
        let Some(header) = &block.header else {
            return Ok(false); // the write will reject this block
        };
        let (number, tip) = (BlockNumber(header.number), *self.tip.lock());
        if number >= tip.next() {
            return Ok(false);
        }
        let refused = |reason: String| WriteError { number, reason };
        let own = if Height::of_tip(number) == tip.height {
            tip.hash
        } else {
            let kept = read_retrying(|| self.reader().get(number));
            let kept = kept.map_err(|error| refused(error.to_string()))?;
            *kept
                .ok_or_else(|| refused("the block is not durable yet".to_owned()))?
                .hash()
        };
        let decided = block::header_hash(header);
        if own == decided {
            return Ok(true);
        }
        Err(refused(format!(
            "the consenters decided on a block with hash {}, but the block in the ledger has hash {}; next: \
             compare the block across nodes, and rebuild the node that has the wrong block \
             (docs/operating/recover.md)",
            hex::encode(decided),
            hex::encode(own)
        )))
    }

    /// Completes once the block is durable.
    fn durable(&self, number: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
        let mut heights = self.view.heights();
        let durable = async move {
            let reached = heights.wait_for(|height| height.next_number() > number).await;
            let reason = "the ledger was closed".to_owned();
            reached.map(drop).map_err(|_| WriteError { number, reason })
        };
        durable.boxed()
    }
}

impl Revalidate for ChannelLedger {
    fn config_seq(&self) -> ConfigSeq {
        self.rules().bundle().sequence()
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        let checked =
            processor::open(envelope.entry().clone()).and_then(|opened| self.rules().revalidate(opened));
        checked.map_err(|error| revalidate_error(&error))
    }

    fn revalidate_config(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, RevalidateError> {
        // The chain shares its thread with other channels.
        supervisor::block_in_place(|| self.propose_again(envelope, members))
            .map_err(|error| revalidate_error(&error))
    }

    fn postpones(&self, envelope: &Envelope, kind: SubmissionKind) -> bool {
        self.rules().postpones(envelope, kind)
    }
}

fn revalidate_error(error: &ProcessError) -> RevalidateError {
    RevalidateError {
        reason: error.to_string(),
    }
}

impl Keys for ChannelLedger {
    fn sign(&self, message: &[u8]) -> Bytes {
        self.node.identity.sign(message).into()
    }

    fn try_sign(&self, message: &[u8]) -> Option<Bytes> {
        self.node.identity.try_sign(message).ok().map(Bytes::from)
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
        let claim = SignedData {
            identity: &signer.serialized(),
            data: message,
            signature,
        };
        self.rules().is_signed_by_consenter(&claim, &self.node.signatures)
    }
}

impl ConsenterSupport for ChannelLedger {
    fn channel_id(&self) -> &ChannelId {
        &self.channel
    }

    fn config(&self) -> Arc<Bundle> {
        Arc::clone(self.rules().bundle())
    }

    fn height(&self) -> Height {
        self.tip.lock().height
    }

    fn batch_config(&self) -> BatchConfig {
        BatchConfig {
            cut_when_idle: self.node.cut_when_idle,
            min_cut_interval: self.node.min_cut_interval,
            ..self.rules().batch()
        }
    }

    fn consensus_type(&self) -> String {
        self.rules().bundle().orderer().consensus_type.kind.clone()
    }

    fn consensus_metadata(&self) -> Bytes {
        self.rules().bundle().orderer().consensus_type.metadata.clone()
    }

    fn block(&self, number: BlockNumber) -> Result<Option<Block>, String> {
        let read = Appender::block(self, number).map_err(|error| error.to_string())?;
        let read = read.or_else(|| self.view.retention().read_pruned(number));
        let decoded = read.map(|sealed| sealed.decode()).transpose();
        decoded.map_err(|error| error.to_string())
    }

    fn first_unpruned(&self) -> BlockNumber {
        self.view.reader().first()
    }

    fn now(&self) -> Option<BlockTime> {
        BlockTime::from_clock(SystemTime::now())
    }

    fn has_readers(&self) -> bool {
        self.view.has_readers()
    }

    fn own_place(&self, members: &[Member]) -> Option<usize> {
        self.node.own_index(members).ok().flatten()
    }

    fn transport(&self) -> Arc<dyn Transport> {
        self.node.transport(self.rules().bundle())
    }

    fn block_source(self: Arc<Self>) -> Arc<dyn BlockSource> {
        let node = Arc::clone(&self.node);
        node.cluster.block_source(self)
    }

    fn meter(&self) -> Arc<dyn ChainMeter> {
        Arc::clone(&self.metrics) as _
    }

    fn check_entries(&self, entries: Vec<Bytes>, members: Members) -> BoxFuture<'static, Result<(), String>> {
        let checked = self.node.check_entries(&self.rules(), &entries, members);
        Box::pin(async move { checked.await.map_err(|error| Excerpt::message(error).into()) })
    }

    fn check_forwarded(
        &self,
        from: ConsenterId,
        submissions: Vec<Submission>,
        members: Members,
    ) -> BoxFuture<'_, Vec<Result<(), String>>> {
        let quote =
            |verdict: Result<(), ProcessError>| verdict.map_err(|error| Excerpt::message(error).into());
        let checked = self
            .node
            .check_forwarded(self.rules(), from, submissions, members);
        checked
            .map(move |verdicts| verdicts.into_iter().map(quote).collect())
            .boxed()
    }

    fn create_next_block(&self, batch: Vec<Envelope>) -> Block {
        let tip = *self.tip.lock();
        let entries = batch.into_iter().map(Envelope::into_entry).collect();
        block::next(tip.next(), &tip.hash, entries)
    }

    fn write_block(
        &self,
        block: Block,
        metadata: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        self.write(block, Some(metadata), false)
    }

    fn write_config_block(
        &self,
        block: Block,
        metadata: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        self.write(block, Some(metadata), true)
    }

    fn append_block(&self, block: Block) -> BoxFuture<'static, Result<(), WriteError>> {
        match self.has_taken(&block) {
            Ok(false) => {
                let is_config = block::is_config_block(&block);
                self.write(block, None, is_config)
            }
            Ok(true) => {
                let number = block.header.map_or(0, |header| header.number);
                self.durable(BlockNumber(number))
            }
            Err(error) => async { Err(error) }.boxed(),
        }
    }
}
