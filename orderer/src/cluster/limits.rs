//! The size of the blocks that other orderers may send, and the budgets of each caller.

use std::collections::HashMap;
use std::sync::Arc;

use configtx::Bundle;
use consensus::bft::proposal::encoded_bytes_max;
use parking_lot::Mutex;
use protos::ChannelId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Cluster;
use super::connections::Connections;
use super::directory::CallerKey;
use crate::codec::ReceiveBudget;
use crate::codec::buffers::BufferBudget;
use crate::processor::cpu_budget::CpuBudget;

/// The size limit for a block that may have been ordered under a different config from the one that this node has.
pub(super) const ANY_CONFIG_BLOCK_BYTES: usize = 100 << 20;
/// Allowance for each signature on a block. The sender of a BFT vote chooses its size, up to this limit.
const SIGNATURE_BYTES: usize = 16 << 10;
/// Memory budget for incoming large messages from one BFT member. A message above the budget is received on its own.
const BFT_BUDGET_BYTES: u32 = 64 << 20;
/// Memory budget for one Raft member. It is larger, because a leader may send blocks of any earlier config.
const RAFT_BUDGET_BYTES: u32 = 256 << 20;
/// Limit for the small messages in a caller's streams, in addition to the limit for each of its channels.
const BUFFER_BYTES: usize = 16 << 20;
/// Enough for a correct member's three streams, each with a full batch and a partial message.
const CHANNEL_BUFFER_BYTES: usize = 5 << 20;
/// Maximum number of a caller's streams that may wait for the inbox of one channel. A correct member has one, and
/// briefly more after it reconnects.
pub(super) const WAITING_STREAMS_MAX: usize = 4;

/// Returns an upper bound on the size of a message with one block, or one Raft append, under `config`.
pub(super) fn block_bytes_max(config: &Bundle) -> usize {
    let orderer = config.orderer();
    let size = &orderer.batch_size;
    let bytes = size.absolute_max_bytes.max(size.preferred_max_bytes) as usize;
    // An append holds entries of up to the preferred size in total, and frames each of them.
    let framing = size.preferred_max_bytes as usize / 32;
    encoded_bytes_max(size.max_message_count as usize, bytes)
        + framing
        + orderer.consenters.len() * SIGNATURE_BYTES
}

/// The budgets of one caller, for all its streams and channels.
pub(super) struct CallerBudget {
    /// For large messages, until their chain has them or they wait for its inbox.
    pub(super) memory: ReceiveBudget,
    /// For small messages, likewise.
    pub(super) buffers: Arc<BufferBudget>,
    pub(super) connections: Connections,
    /// For decoding messages and checking their limits.
    pub(super) cpu: CpuBudget,
    waiting: Mutex<HashMap<ChannelId, Arc<Semaphore>>>,
}

impl CallerBudget {
    fn new(caller: CallerKey, cluster: Arc<Cluster>) -> Self {
        let memory = ReceiveBudget::for_one_sender(match caller {
            CallerKey::Tls(_) => RAFT_BUDGET_BYTES,
            CallerKey::Enrolment(..) => BFT_BUDGET_BYTES,
        });
        let buffer_bytes_max =
            move || BUFFER_BYTES + cluster.directory.count_channels(&caller) * CHANNEL_BUFFER_BYTES;
        Self {
            memory,
            buffers: BufferBudget::new(buffer_bytes_max),
            connections: Connections::default(),
            cpu: CpuBudget::default(),
            waiting: Mutex::default(),
        }
    }

    /// Returns `None` if too many of the caller's streams already wait for the inbox of `channel`.
    pub(super) fn begin_to_wait(&self, channel: &ChannelId) -> Option<OwnedSemaphorePermit> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, streams| Arc::strong_count(streams) > 1);
        let new = || Arc::new(Semaphore::new(WAITING_STREAMS_MAX));
        Arc::clone(waiting.entry(channel.clone()).or_insert_with(new))
            .try_acquire_owned()
            .ok()
    }
}

/// The budgets of the callers that have an open connection or a debt.
#[derive(Clone, Default)]
pub(super) struct CallerBudgets(Arc<Mutex<HashMap<CallerKey, Arc<CallerBudget>>>>);

impl CallerBudgets {
    pub(super) fn get(&self, caller: &CallerKey, cluster: &Arc<Cluster>) -> Arc<CallerBudget> {
        let mut budgets = self.0.lock();
        budgets.retain(|_, budget| {
            Arc::strong_count(budget) > 1 || !budget.cpu.is_full() || !budget.connections.is_empty()
        });
        let new = || Arc::new(CallerBudget::new(caller.clone(), Arc::clone(cluster)));
        Arc::clone(budgets.entry(caller.without_id()).or_insert_with(new))
    }
}
