//! Schedules the validation of proposals and forwarded envelopes, so that neither queues behind the other or behind
//! client envelopes.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use bytes::Bytes;
use consensus::{Members, Submission, SubmissionKind};
use futures::FutureExt as _;
use futures::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;
use protos::ConsenterId;
use protos::envelope::header_type;
use protos::wire::common::HeaderType;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::node_context::NodeContext;
use crate::processor::cpu_budget::CORES;
use crate::processor::cpu_budget::CpuBudget;
use crate::processor::verify_pool::{VerifyPool, Work};
use crate::processor::{ProcessError, Rules};

/// Fabric's logger names, under which scripts search for this module's messages (`docs/spec/bft.md` §7).
const LOGGER: &str = "orderer.consensus.smartbft";
const VERIFIER: &str = "orderer.consensus.smartbft.verifier";

/// Number of entries that a thread checks at a time. Checking them takes at most a few milliseconds.
const ENTRIES_PER_CHECK: usize = 32;
/// A member's invalid envelopes get one part in this many of the node's CPU time. A correct member forwards them only
/// around a config change or an expiry.
const INVALID_SHARES: u32 = 64;

#[derive(Default)]
pub struct ProposalChecks {
    /// The validation threads, started with the first proposal. The queue is bounded by the number of proposals that a
    /// chain validates concurrently.
    pool: OnceLock<Option<VerifyPool<Check>>>,
    /// The budgets for forwarded envelopes, by the sender's enrolment certificate and whether they include a config.
    /// One budget covers all channels. A correct member may forward another organisation's expensive config.
    senders: Mutex<HashMap<(Bytes, bool), Arc<CpuBudget>>>,
}

type Verdict = Result<(), ProcessError>;

/// A job that validates part of a proposal.
struct Check {
    entries: usize,
    run: Box<dyn FnOnce() -> Verdict + Send>,
    done: oneshot::Sender<Verdict>,
}

impl Work for Check {
    fn envelopes(&self) -> usize {
        self.entries
    }
}

impl Check {
    fn run(self) {
        // Closed if another part was refused meanwhile.
        if !self.done.is_closed() {
            let _ = self.done.send((self.run)());
        }
    }
}

impl ProposalChecks {
    fn budget(&self, rules: &Rules, sender: ConsenterId, has_config: bool) -> Arc<CpuBudget> {
        let mut consenters = rules.bundle().orderer().consenters.iter();
        let sender = consenters.find(|one| u64::from(one.id) == sender.0);
        let certificate = sender.map_or_default(|one| one.identity.clone());
        let mut budgets = self.senders.lock();
        budgets.retain(|_, budget| Arc::strong_count(budget) > 1 || !budget.is_full());
        let new = || Arc::new(CpuBudget::new(INVALID_SHARES));
        Arc::clone(budgets.entry((certificate, has_config)).or_insert_with(new))
    }

    fn put(&self, check: Check) {
        match self.pool.get_or_init(start) {
            Some(pool) => pool.put(check),
            None => check.run(),
        }
    }
}

/// Returns `None` if a thread cannot be spawned; checks then run on the caller's thread.
fn start() -> Option<VerifyPool<Check>> {
    let run = |checks: Vec<Check>| {
        for check in checks {
            check.run();
        }
    };
    VerifyPool::start(*CORES, run).ok()
}

impl NodeContext {
    /// Validates the entries of another consenter's proposal under `rules`. `members` are the members of the calling
    /// chain.
    ///
    /// # Errors
    /// Returns an error if any entry is invalid.
    pub(super) fn check_entries(
        self: &Arc<Self>,
        rules: &Arc<Rules>,
        entries: &[Bytes],
        members: Members,
    ) -> BoxFuture<'static, Verdict> {
        let is_config = |entry: &Bytes| header_type(entry) == Some(HeaderType::Config as i32);
        let parts = if let [only] = entries
            && is_config(only)
        {
            vec![self.check_config(Arc::clone(rules), only.clone(), members)]
        } else {
            let parts = entries.chunks(ENTRIES_PER_CHECK);
            parts
                .map(|part| self.check_normal(rules, part.to_vec()))
                .collect()
        };
        try_join_all(parts).map(|verdict| verdict.map(drop)).boxed()
    }

    /// Validates envelopes that `from` has forwarded. Only a batch with an invalid envelope is charged to the sender,
    /// because a correct member may forward the whole load of a channel.
    pub(super) async fn check_forwarded(
        self: &Arc<Self>,
        rules: Arc<Rules>,
        from: ConsenterId,
        submissions: Vec<Submission>,
        members: Members,
    ) -> Vec<Verdict> {
        let (node, count) = (Arc::clone(self), submissions.len());
        let has_config = submissions.iter().any(|one| one.kind == SubmissionKind::Config);
        let budget = self.proposals.budget(&rules, from, has_config);
        let check = move || {
            let proposer = node.proposer(&members, SystemTime::now());
            let verdicts = rules.check_forwarded(&submissions, &proposer, &node.signatures);
            for verdict in &verdicts {
                log_denial(&rules, verdict);
            }
            verdicts
        };
        let verdicts = budget.spawn(check, |verdicts| verdicts.iter().any(Result::is_err));
        verdicts.await.unwrap_or_else(|_| vec![panicked(); count])
    }

    fn check_config(
        self: &Arc<Self>,
        rules: Arc<Rules>,
        entry: Bytes,
        members: Members,
    ) -> BoxFuture<'static, Verdict> {
        let node = Arc::clone(self);
        let channel = rules.bundle().channel_id();
        tracing::info!(
            target: LOGGER, function = "verifyConfigUpdateMsg", %channel,
            "Applying filters for config update of type CONFIG to channel {channel}"
        );
        let check = move || rules.check_config(&entry, &node.proposer(&members, SystemTime::now()));
        // A config can take seconds, which the proposals of other channels must not wait for.
        async { spawn_blocking(check).await.unwrap_or_else(|_| panicked()) }.boxed()
    }

    fn check_normal(&self, rules: &Arc<Rules>, entries: Vec<Bytes>) -> BoxFuture<'static, Verdict> {
        let (rules, signatures) = (Arc::clone(rules), Arc::clone(&self.signatures));
        let (done, verdict) = oneshot::channel();
        self.proposals.put(Check {
            entries: entries.len(),
            run: Box::new(move || {
                let verdict = rules.check_entries(&entries, &signatures);
                log_denial(&rules, &verdict);
                verdict
            }),
            done,
        });
        verdict
            .map(|verdict| verdict.unwrap_or_else(|_| panicked()))
            .boxed()
    }
}

fn panicked() -> Verdict {
    let reason = "validation of the entries panicked".to_owned();
    Err(ProcessError::Unavailable { reason })
}

fn log_denial(rules: &Rules, verdict: &Verdict) {
    if let Err(ProcessError::Denied { path, .. }) = verdict {
        tracing::debug!(
            target: VERIFIER, channel = %rules.bundle().channel_id(),
            "SigFilter evaluation failed: implicit policy evaluation failed - 0 sub-policies were satisfied, but \
             this policy requires 1 of the 'Writers' sub-policies to be satisfied, policyName: {path}"
        );
    }
}
