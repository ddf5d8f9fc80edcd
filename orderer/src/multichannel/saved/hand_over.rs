//! Gets a follower's saved envelopes into blocks. Each round has these steps:
//!
//! ```text
//! reach the consenters' height ─> search the new blocks ─> drop what is invalid ─> submit the oldest envelopes
//! ```
//!
//! The ledger decides what is ordered. Responses do so only if the node cannot read blocks, or stops following.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backoff::Backoff;
use configtx::maintenance::stops_clients;
use consensus::saving::{Exit, next_copies};
use consensus::wal::{LogError, SavedEnvelope};
use consensus::{ConsenterSupport as _, Requirements, SubmissionKind};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use protos::Height;
use supervisor::block_in_place;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Saved;
use crate::cluster::catchup::submit::{Call, Outcome};
use crate::cluster::onboarding::{FollowerEnd, FollowerState, FollowerStatus};
use crate::multichannel::cluster_services::Follower;
use crate::multichannel::membership::ConfiguredRole;
use crate::multichannel::node_context::NodeContext;
use crate::multichannel::{ChannelLedger, LOGGER};
use crate::processor::{self, Rules};

/// The pause between rounds without progress. Its maximum also bounds the wait for missing blocks within a round.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Adds the hand-over to `follower`, if there are saved envelopes. The result ends only once the hand-over has stored
/// its result.
pub(in crate::multichannel) fn with_hand_over(
    follower: Arc<dyn Follower>,
    node: &Arc<NodeContext>,
    ledger: &Arc<ChannelLedger>,
) -> Arc<dyn Follower> {
    if node.saved_summary(ledger.channel_id()).count == 0 {
        return follower;
    }
    let hand_over = HandOver {
        node: Arc::clone(node),
        ledger: Arc::clone(ledger),
        follower: Arc::clone(&follower),
        stop: CancellationToken::new(),
        quiet_since: Instant::now(),
        calls: 0,
        reported: BTreeMap::new(),
    };
    let (ended, stop) = (follower.ended(), hand_over.stop.clone().drop_guard());
    let task = tokio::spawn(hand_over.run());
    let ended = async move {
        let end = ended.await;
        drop(stop);
        let _ = task.await; // after a panic, the envelopes remain saved
        end
    };
    let ended = ended.boxed().shared();
    Arc::new(HandingOver { follower, ended })
}

struct HandingOver {
    follower: Arc<dyn Follower>,
    ended: Shared<BoxFuture<'static, FollowerEnd>>,
}

impl Follower for HandingOver {
    fn status(&self) -> FollowerStatus {
        self.follower.status()
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        self.follower.halt().then(|()| self.ended()).map(drop).boxed()
    }

    fn ended(&self) -> BoxFuture<'static, FollowerEnd> {
        self.ended.clone().boxed()
    }
}

/// How the ledger compares with the consenters' ledgers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sight {
    /// It has reached the height that they reported in this round.
    Current,
    /// It is still growing.
    Behind,
    /// The node gets no blocks, for example because its organisation was removed too.
    Blind,
}

struct HandOver {
    node: Arc<NodeContext>,
    ledger: Arc<ChannelLedger>,
    follower: Arc<dyn Follower>,
    stop: CancellationToken,
    /// The last time at which a consenter may have got a copy, or could not order one because of maintenance mode.
    quiet_since: Instant,
    calls: usize,
    /// The outcomes that enough consenters have reported in the last call, by the id of the envelope.
    reported: BTreeMap<u64, Exit>,
}

impl HandOver {
    async fn run(mut self) {
        let (mut backoff, stop) = (Backoff::new(PAUSE_MIN, PAUSE_MAX), self.stop.clone());
        let channel = self.ledger.channel_id().clone();
        while !stop.is_cancelled() {
            let (before, calls) = (self.node.saved_summary(&channel).count, self.calls);
            if let Err(error) = self.round().await {
                tracing::warn!(target: LOGGER, "channel {channel}: cannot update the saved envelopes: {error}");
            }
            match self.node.saved_summary(&channel).count {
                0 => return,
                count if count < before || (self.calls > calls && !self.reported.is_empty()) => {
                    backoff.reset();
                }
                _ => {}
            }
            let until_due = Some(self.until_due()).filter(|time| !time.is_zero());
            let pause = backoff.next_pause().min(until_due.unwrap_or(PAUSE_MAX));
            stop.run_until_cancelled(sleep(pause)).await;
        }
        if let Err(error) = block_in_place(|| self.finish()) {
            tracing::warn!(target: LOGGER, "channel {channel}: cannot update the saved envelopes: {error}");
        }
    }

    async fn round(&mut self) -> Result<(), LogError> {
        let Some(mut saved) = block_in_place(|| Saved::load(&self.node, self.ledger.channel_id()))? else {
            return Ok(());
        };
        let preparing = async { (self.catch_up().await, saved.find_origin(&self.ledger).await) };
        let Some((sight, origin)) = self.stop.run_until_cancelled(preparing).await else {
            return Ok(());
        };
        // The search covers every block before this config.
        let rules = self.ledger.rules();
        let view = self.ledger.view();
        let is_searched: Result<_, LogError> =
            block_in_place(|| Ok(saved.apply_origin(origin, view)? && saved.search(view)?));
        if !is_searched? || sight == Sight::Behind {
            return Ok(());
        }
        let config = rules.bundle();
        let is_unlisted = matches!(self.node.role(config), Ok(ConfiguredRole::Follower));
        // BFT members match the original's envelopes with those of a copy. A Raft leader cannot.
        let is_matched = Requirements::for_config(config).rejects_duplicates;
        if !is_unlisted || (!is_matched && block_in_place(|| saved.is_copied())?) {
            return Ok(());
        }
        let is_in_maintenance = sight == Sight::Current && stops_clients(config.orderer());
        let validates = sight == Sight::Current && !is_in_maintenance;
        let reported = binding(std::mem::take(&mut self.reported), is_in_maintenance);
        block_in_place(|| {
            saved.remove(|one| {
                let rejected = validates.then(|| rejection(&rules, one)).flatten();
                let is_believed = |exit: &&Exit| sight == Sight::Blind || **exit != Exit::Ordered;
                rejected.or_else(|| reported.get(&one.id).filter(is_believed).cloned())
            })
        })?;
        if is_in_maintenance {
            self.quiet_since = Instant::now();
        }
        self.submit(&saved, sight, is_in_maintenance).await;
        Ok(())
    }

    /// The next chain would forward the envelopes that the last call has ordered, if it has not fetched their blocks yet.
    fn finish(&self) -> Result<(), LogError> {
        let saved = Saved::load(&self.node, self.ledger.channel_id())?;
        let Some(mut saved) = saved.filter(|_| !self.reported.is_empty()) else {
            return Ok(());
        };
        saved.search(self.ledger.view())?;
        saved.remove(|one| {
            self.reported
                .get(&one.id)
                .filter(|exit| **exit == Exit::Ordered)
                .cloned()
        })
    }

    async fn catch_up(&self) -> Sight {
        let members = self.ledger.members();
        let is_bft = Requirements::for_config(&self.ledger.config()).signature_quorum;
        let faulty = if is_bft {
            configtx::bft::faulty_max(members.len())
        } else {
            0
        };
        let heights = Arc::clone(&self.ledger).block_source().heights(members).await;
        let consenters = heights.consenters.into_iter().flatten().collect();
        let reached = [heights.endpoints, consenters].map(|mut heights: Vec<Height>| {
            heights.sort_unstable();
            heights.into_iter().nth_back(faulty).unwrap_or(Height::EMPTY)
        });
        let target = reached[0].max(reached[1]);
        if target == Height::EMPTY || self.follower.status().state == FollowerState::Tracking {
            return Sight::Blind;
        }
        let mut own = self.ledger.view().heights();
        match timeout(PAUSE_MAX, own.wait_for(|own| *own >= target)).await {
            Ok(Ok(_)) => Sight::Current,
            _ => Sight::Behind,
        }
    }

    /// Returns the time until the consenters must have ordered every copy that they could not match with a new one.
    fn until_due(&self) -> Duration {
        let consenter = self.node.consenters.consenter(&self.ledger.consensus_type());
        let delay = consenter.map_or_default(|consenter| consenter.hand_over_delay(&*self.ledger));
        delay.saturating_sub(self.quiet_since.elapsed())
    }

    async fn submit(&mut self, saved: &Saved, sight: Sight, is_in_maintenance: bool) {
        let copies = next_copies(&saved.stored, is_in_maintenance);
        let copies =
            copies.filter(|copies| copies.kind == SubmissionKind::Config || self.until_due().is_zero());
        let (Some(copies), Some(puller)) = (copies, self.node.cluster.puller()) else {
            return;
        };
        self.calls += 1;
        let call = Call {
            puller: &puller,
            config: &self.ledger.config(),
            copies: &copies,
            // Only a search tells whether an earlier copy is in a block.
            may_fall_back: sight == Sight::Current,
            stop: &self.stop,
        };
        let Outcome { reported, is_pending } = call.run(self.calls).await;
        self.reported = binding(reported, is_in_maintenance);
        if is_pending {
            self.quiet_since = Instant::now();
        }
    }
}

/// A refusal counts only outside maintenance mode, which refuses the config updates of most senders.
fn binding(mut reported: BTreeMap<u64, Exit>, is_in_maintenance: bool) -> BTreeMap<u64, Exit> {
    reported.retain(|_, exit| !is_in_maintenance || *exit == Exit::Ordered);
    reported
}

/// Only the consenters can validate a config update.
fn rejection(rules: &Arc<Rules>, one: &SavedEnvelope) -> Option<Exit> {
    if one.kind == SubmissionKind::Config || one.config_seq == rules.bundle().sequence() {
        return None;
    }
    let checked = processor::open(one.envelope.entry().clone()).and_then(|opened| rules.revalidate(opened));
    checked.err().map(|error| Exit::Rejected(error.to_string()))
}
