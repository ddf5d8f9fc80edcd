//! An in-memory support with a simulated disk that tests control.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use blockcutter::BatchLimits;
use bytes::Bytes;
use configtx::Bundle;
use futures::future::{BoxFuture, FutureExt};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, ConfigSeq, Envelope, Height, block};
use tokio::sync::Semaphore;

use crate::consenter::{ConsenterMetadata, Members};
use crate::member::MemberIdentity;
use crate::solo::SOLO;
use crate::support::{BatchConfig, ConsenterSupport, Keys, Revalidate, RevalidateError, WriteError};
use crate::testing::{envelope, name};

/// A fake support that starts with only the genesis block. Batches are limited to three envelopes or 1000 bytes, with a
/// 2 s timeout. A config whose name begins with `raft` changes the channel's consensus type.
pub(super) struct FakeSupport {
    channel: ChannelId,
    state: Mutex<State>,
    /// One permit lets one block become durable.
    disk: Arc<Semaphore>,
    pub(super) fail_at: Option<u64>,
    pub(super) panic_at: Option<u64>,
}

struct State {
    /// The accepted blocks, excluding the genesis block.
    accepted: Vec<Block>,
    tip: block::Hash,
    config_seq: ConfigSeq,
    consensus_type: &'static str,
}

impl FakeSupport {
    /// Creates a support whose disk never stalls.
    pub(super) fn new() -> Self {
        Self::with_disk(Semaphore::MAX_PERMITS)
    }

    /// Creates a support whose disk persists `blocks` blocks and then stalls until [`Self::release`].
    pub(super) fn with_disk(blocks: usize) -> Self {
        Self {
            channel: ChannelId::parse("solo").unwrap(),
            state: Mutex::new(State {
                accepted: Vec::new(),
                tip: [7; 32],
                config_seq: ConfigSeq(1),
                consensus_type: SOLO,
            }),
            disk: Arc::new(Semaphore::new(blocks)),
            fail_at: None,
            panic_at: None,
        }
    }

    pub(super) fn release(&self, blocks: usize) {
        self.disk.add_permits(blocks);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// The names in each block, in order; block 1 first.
    pub(super) fn blocks(&self) -> Vec<Vec<String>> {
        let names = |block: &Block| block.data.as_ref().unwrap().data.iter().map(name).collect();
        self.state().accepted.iter().map(names).collect()
    }

    fn take(&self, block: Block) -> BoxFuture<'static, Result<(), WriteError>> {
        let number = BlockNumber(block.header.as_ref().unwrap().number);
        let mut state = self.state();
        assert_eq!(block.header.as_ref().unwrap().previous_hash[..], state.tip[..]);
        assert_eq!(number.0, state.accepted.len() as u64 + 1);
        state.tip = block::header_hash(block.header.as_ref().unwrap());
        state.accepted.push(block);
        let (disk, fails) = (Arc::clone(&self.disk), self.fail_at == Some(number.0));
        async move {
            disk.acquire().await.unwrap().forget();
            let reason = "disk gone".to_owned();
            if fails {
                Err(WriteError { number, reason })
            } else {
                Ok(())
            }
        }
        .boxed()
    }

    fn check(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        let name = name(envelope.entry());
        assert!(!name.starts_with("panic"), "revalidation of {name}");
        if name.starts_with("bad") {
            let reason = format!("refused at {}", self.config_seq().0);
            return Err(RevalidateError { reason });
        }
        Ok(())
    }
}

impl Revalidate for FakeSupport {
    fn config_seq(&self) -> ConfigSeq {
        self.state().config_seq
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        self.check(envelope)
    }

    fn revalidate_config(&self, old: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        self.check(old)?;
        Ok(envelope(
            &format!("{}@{}", name(old.entry()), self.config_seq().0),
            old.size(),
        ))
    }
}

/// The fake behind an `Arc`, so that a config block's future can change the config.
pub(super) struct Shared(pub(super) Arc<FakeSupport>);

impl Revalidate for Shared {
    fn config_seq(&self) -> ConfigSeq {
        self.0.config_seq()
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        self.0.revalidate_normal(envelope)
    }

    fn revalidate_config(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, RevalidateError> {
        self.0.revalidate_config(envelope, members)
    }
}

/// Never called: the ledger signs blocks.
impl Keys for Shared {
    fn sign(&self, _message: &[u8]) -> Bytes {
        unreachable!("a solo chain does not ask for it")
    }

    fn verify(&self, _signer: &MemberIdentity, _message: &[u8], _signature: &[u8]) -> bool {
        unreachable!("a solo chain does not ask for it")
    }
}

impl ConsenterSupport for Shared {
    fn config(&self) -> Arc<Bundle> {
        unreachable!("a solo chain does not ask for it")
    }

    fn check_entries(
        &self,
        _entries: Vec<Bytes>,
        _members: Members,
    ) -> BoxFuture<'static, Result<(), String>> {
        unreachable!("a solo chain does not ask for it")
    }

    fn append_block(&self, _block: Block) -> BoxFuture<'static, Result<(), WriteError>> {
        unreachable!("a solo chain does not ask for it")
    }

    fn channel_id(&self) -> &ChannelId {
        &self.0.channel
    }

    fn height(&self) -> Height {
        Height(self.0.state().accepted.len() as u64 + 1)
    }

    fn batch_config(&self) -> BatchConfig {
        BatchConfig {
            limits: BatchLimits::new(3, 1 << 30, 1000).unwrap(),
            timeout: Duration::from_secs(2),
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
        }
    }

    fn consensus_type(&self) -> String {
        self.0.state().consensus_type.to_owned()
    }

    fn consensus_metadata(&self) -> Bytes {
        Bytes::new()
    }

    fn block(&self, number: BlockNumber) -> Result<Option<Block>, String> {
        Ok((number == BlockNumber::GENESIS).then(|| block::next(number, &[0; 32], Vec::new())))
    }

    fn own_place(&self, _members: &[crate::Member]) -> Option<usize> {
        None
    }

    fn transport(&self) -> Arc<dyn crate::Transport> {
        Arc::new(crate::transport::NoopTransport)
    }

    fn block_source(self: Arc<Self>) -> Arc<dyn crate::BlockSource> {
        Arc::new(crate::block_source::NoSource)
    }

    fn create_next_block(&self, batch: Vec<Envelope>) -> Block {
        let state = self.0.state();
        let number = BlockNumber(state.accepted.len() as u64 + 1);
        let tip = state.tip;
        drop(state);
        assert_ne!(Some(number.0), self.0.panic_at, "making block {}", number.0);
        block::next(
            number,
            &tip,
            batch.into_iter().map(Envelope::into_entry).collect(),
        )
    }

    fn write_block(&self, block: Block, _: ConsenterMetadata) -> BoxFuture<'static, Result<(), WriteError>> {
        self.0.take(block)
    }

    fn write_config_block(
        &self,
        block: Block,
        _: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let is_other_type = name(&block.data.as_ref().unwrap().data[0]).starts_with("raft");
        let written = self.0.take(block);
        let fake = Arc::clone(&self.0);
        async move {
            written.await?;
            fake.state().config_seq.0 += 1;
            if is_other_type {
                fake.state().consensus_type = "etcdraft";
            }
            Ok(())
        }
        .boxed()
    }
}
