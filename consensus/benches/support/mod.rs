//! The [`ConsenterSupport`] implementation and the submissions shared by both benchmarks.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use blockcutter::BatchLimits;
use bytes::Bytes;
use configtx::Bundle;
use consensus::{
    BatchConfig, ConsenterMetadata, ConsenterSupport, Keys, MemberIdentity, Members, Revalidate,
    RevalidateError, Submission, SubmissionKind, WriteError,
};
use futures::future::{BoxFuture, FutureExt};
use prost::Message;
use protos::block::{self, header_hash};
use protos::wire::common::Block;
use protos::wire::etcdraft::{ConfigMetadata, Consenter as Member, Options};
use protos::{BlockNumber, ChannelId, ConfigSeq, Envelope, Height};

const ENVELOPE_BYTES: usize = 1024;
/// Submissions per call, matching the batching of a broadcast stream.
pub(crate) const CALL_LEN: usize = 64;
const BATCH_LEN: u32 = 500;

/// A `ConsenterSupport` stub that creates blocks and keeps only the last one.
pub(crate) struct Tip {
    channel: ChannelId,
    block: Mutex<Block>,
    /// If false, blocks are empty, so that hashing is not measured.
    has_data: bool,
    /// Total number of envelopes in all blocks.
    pub(crate) ordered: AtomicUsize,
}

impl Tip {
    pub(crate) fn new(has_data: bool) -> Self {
        Self {
            has_data,
            ordered: AtomicUsize::new(0),
            channel: ChannelId::parse("bench").expect("a valid channel name"),
            block: Mutex::new(block::next(
                BlockNumber(0),
                &[0; 32],
                vec![Bytes::from_static(b"config")],
            )),
        }
    }

    fn take(&self, block: Block) -> BoxFuture<'static, Result<(), WriteError>> {
        *self.block.lock().expect("not poisoned") = block;
        futures::future::ready(Ok(())).boxed()
    }
}

impl Revalidate for Tip {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        Ok(())
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        Ok(envelope.clone())
    }
}

/// Never called: the ledger signs blocks.
impl Keys for Tip {
    fn sign(&self, _message: &[u8]) -> Bytes {
        unreachable!("only BFT calls it")
    }

    fn verify(&self, _signer: &MemberIdentity, _message: &[u8], _signature: &[u8]) -> bool {
        unreachable!("only BFT calls it")
    }
}

impl ConsenterSupport for Tip {
    fn config(&self) -> Arc<Bundle> {
        unreachable!("only BFT calls it")
    }

    fn check_entries(
        &self,
        _entries: Vec<Bytes>,
        _members: Members,
    ) -> BoxFuture<'static, Result<(), String>> {
        unreachable!("only BFT calls it")
    }

    fn append_block(&self, _block: Block) -> BoxFuture<'static, Result<(), WriteError>> {
        unreachable!("only BFT calls it")
    }

    fn channel_id(&self) -> &ChannelId {
        &self.channel
    }

    fn height(&self) -> Height {
        let block = self.block.lock().expect("not poisoned");
        Height(block.header.as_ref().expect("a header").number + 1)
    }

    fn batch_config(&self) -> BatchConfig {
        BatchConfig {
            limits: BatchLimits::new(BATCH_LEN, 10 << 20, 2 << 20).expect("valid limits"),
            timeout: Duration::from_secs(2),
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
        }
    }

    fn consensus_type(&self) -> String {
        "etcdraft".to_owned()
    }

    fn consensus_metadata(&self) -> Bytes {
        let metadata = ConfigMetadata {
            consenters: vec![Member::default()],
            options: Some(Options {
                tick_interval: "500ms".to_owned(),
                election_tick: 10,
                heartbeat_tick: 1,
                max_inflight_blocks: 5,
                snapshot_interval_size: 0,
            }),
        };
        metadata.encode_to_vec().into()
    }

    fn block(&self, _number: BlockNumber) -> Result<Option<Block>, String> {
        Ok(Some(self.block.lock().expect("not poisoned").clone()))
    }

    fn own_place(&self, _members: &[consensus::Member]) -> Option<usize> {
        Some(0)
    }

    fn transport(&self) -> Arc<dyn consensus::Transport> {
        Arc::new(consensus::transport::NoopTransport)
    }

    fn block_source(self: Arc<Self>) -> Arc<dyn consensus::BlockSource> {
        Arc::new(consensus::block_source::NoSource)
    }

    fn create_next_block(&self, batch: Vec<Envelope>) -> Block {
        let tip = self.block.lock().expect("not poisoned");
        let header = tip.header.as_ref().expect("a header");
        self.ordered.fetch_add(batch.len(), Ordering::Relaxed);
        let data = batch.into_iter().take_while(|_| self.has_data);
        let entries = data.map(Envelope::into_entry).collect();
        block::next(BlockNumber(header.number + 1), &header_hash(header), entries)
    }

    fn write_block(&self, block: Block, _: ConsenterMetadata) -> BoxFuture<'static, Result<(), WriteError>> {
        self.take(block)
    }

    fn write_config_block(
        &self,
        block: Block,
        _: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        self.take(block)
    }
}

pub(crate) fn submission(number: usize) -> Submission {
    let mut entry = vec![0x0a, 0x80, 0x08];
    entry.extend_from_slice(&number.to_le_bytes());
    entry.resize(3 + ENVELOPE_BYTES, 0);
    Submission {
        envelope: Envelope::from_received(Bytes::from(entry)).expect("a well-formed envelope"),
        kind: SubmissionKind::Normal,
        config_seq: ConfigSeq(0),
        needs_save: false,
    }
}

pub(crate) fn report(what: &str, envelopes: usize, started: Instant) {
    let nanoseconds = started.elapsed().as_nanos() / envelopes as u128;
    println!("{what:<48} {nanoseconds:>6} ns per envelope");
}

/// Returns `count` multiplied by the factor passed on the command line.
pub(crate) fn scaled(count: usize) -> usize {
    let factor = std::env::args().find_map(|argument| argument.parse().ok());
    count * factor.unwrap_or(1_usize)
}

pub(crate) fn run_on_one_thread(work: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.expect("a runtime").block_on(work);
}
