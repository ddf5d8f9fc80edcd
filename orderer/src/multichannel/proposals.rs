//! Validates entries proposed by other consenters on dedicated threads, so that votes do not queue behind client
//! envelopes.

use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use bytes::Bytes;
use consensus::Members;
use futures::FutureExt as _;
use futures::future::{BoxFuture, try_join_all};
use protos::envelope::header_type;
use protos::wire::common::HeaderType;
use tokio::sync::oneshot;

use super::node_context::NodeContext;
use crate::processor::verify_pool::{VerifyPool, Work};
use crate::processor::{ProcessError, Rules};

/// Fabric's logger names, under which scripts search for this module's messages (`docs/spec/bft.md` §7).
const LOGGER: &str = "orderer.consensus.smartbft";
const VERIFIER: &str = "orderer.consensus.smartbft.verifier";

/// Number of entries that a thread checks at a time. Checking them takes at most a few milliseconds.
const ENTRIES_PER_CHECK: usize = 32;

/// The validation threads, started with the first proposal. The queue is bounded by the number of proposals that a
/// chain validates concurrently.
#[derive(Default)]
pub struct ProposalChecks(OnceLock<Option<VerifyPool<Check>>>);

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
        // Fails if another part was refused meanwhile.
        let _ = self.done.send((self.run)());
    }
}

impl ProposalChecks {
    fn put(&self, check: Check) {
        match self.0.get_or_init(start) {
            Some(pool) => pool.put(check),
            None => check.run(),
        }
    }
}

/// Returns `None` if a thread cannot be spawned; checks then run on the caller's thread.
fn start() -> Option<VerifyPool<Check>> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let run = |checks: Vec<Check>| {
        for check in checks {
            check.run();
        }
    };
    VerifyPool::start(threads, run).ok()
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
        self.put(1, check)
    }

    fn check_normal(&self, rules: &Arc<Rules>, entries: Vec<Bytes>) -> BoxFuture<'static, Verdict> {
        let (rules, signatures) = (Arc::clone(rules), Arc::clone(&self.signatures));
        self.put(entries.len(), move || {
            let verdict = rules.check_entries(&entries, &signatures);
            if let Err(ProcessError::Denied { path, .. }) = &verdict {
                tracing::debug!(
                    target: VERIFIER, channel = %rules.bundle().channel_id(),
                    "SigFilter evaluation failed: implicit policy evaluation failed - 0 sub-policies were satisfied, but \
                     this policy requires 1 of the 'Writers' sub-policies to be satisfied, policyName: {path}"
                );
            }
            verdict
        })
    }

    fn put(
        &self,
        entries: usize,
        run: impl FnOnce() -> Verdict + Send + 'static,
    ) -> BoxFuture<'static, Verdict> {
        let (done, verdict) = oneshot::channel();
        let run = Box::new(run);
        self.proposals.put(Check { entries, run, done });
        let broken = |_| {
            let reason = "validation of the proposal's entries panicked".to_owned();
            Err(ProcessError::Unavailable { reason })
        };
        verdict.map(move |verdict| verdict.unwrap_or_else(broken)).boxed()
    }
}
