//! Executes the steps of a session. Each step is idempotent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use services::Code;
use services::modules::relay::{CLAIM, ClaimedTree, PROOF};
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{
    Challenged, LeafProof, Outcome, Proof, RelayMessage, SampledClaim, SessionHeader, Settled,
};
use smst::Root;
use tokio::time::{Instant, sleep};

use super::stage::{ChannelView, Stage, Step, TreeRecord, next};
use super::tree::{SessionTree, TreeError};
use super::{SessionsManager, StepError};
use crate::channel::{ChainPosition, ChannelError, signed};
use crate::meter::SessionId;

/// Polling interval while a claim waits for pending requests.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl SessionsManager {
    /// Starts the next steps of all sessions at each block, concurrently.
    pub(super) async fn run(self: &Arc<Self>) {
        let mut busy = BTreeSet::new();
        let mut steps = FuturesUnordered::new();
        loop {
            let now = self.channel.now();
            self.meter.count_overdue(now.beat);
            // Runs on a blocking thread, since it reads the state of every session.
            let (shared, others) = (Arc::clone(self), busy.clone());
            let found = self.blocking(move || Ok(shared.steps(now, &others))).await;
            let found = found.unwrap_or_else(|error| {
                tracing::error!("cannot check the sessions; retrying at the next block: {error}");
                Vec::new()
            });
            for (id, step) in found {
                busy.insert(id);
                steps.push(self.execute(id, step));
            }
            tokio::select! {
                () = self.channel.beyond(now.height) => {}
                Some(id) = steps.next(), if !steps.is_empty() => {
                    busy.remove(&id);
                }
            }
        }
    }

    fn steps(&self, now: ChainPosition, busy: &BTreeSet<SessionId>) -> Vec<(SessionId, Step)> {
        let known = self.known.lock().clone().into_iter();
        let free = known.filter(|(id, _)| !busy.contains(id));
        let step = |(id, record): (SessionId, TreeRecord)| {
            let header = record.header.clone().unwrap_or_default();
            if now.beat <= header.grace_end && record.stage() == Stage::Active {
                return None;
            }
            match self.channel_view(&id, now) {
                Ok(view) => Some((id, next(&header, record.stage(), &view)?)),
                Err(error) => {
                    tracing::warn!("session {}: {error}", hex::encode(id));
                    None
                }
            }
        };
        free.filter_map(step).collect()
    }

    fn channel_view(&self, id: &SessionId, now: ChainPosition) -> Result<ChannelView, ChannelError> {
        Ok(ChannelView {
            beat: now.beat,
            is_known: self.channel.session(id)?.is_some(),
            claimed: self.channel.claimed(id, self.account)?,
            outcome: self.channel.outcome(id, self.account)?,
        })
    }

    async fn execute(&self, id: SessionId, step: Step) -> SessionId {
        let record = self.known.lock().get(&id).cloned().unwrap_or_default();
        let result = match step {
            Step::Claim => self.claim(id, record).await,
            Step::RecordClaim => {
                if record.root.is_empty() {
                    tracing::error!(
                        "session {}: another agent with this account's key has claimed it, so the requests \
                         served here will not be paid; run only one agent per account",
                        hex::encode(id)
                    );
                }
                self.claimed(id, record).await
            }
            Step::Prove(asked) => self.prove(id, record, asked).await,
            Step::Settle(outcome) => self.settle(id, record, outcome).await,
        };
        if let Err(error) = result {
            tracing::warn!("session {}: {error}", hex::encode(id));
            sleep(self.settings.pause).await;
        }
        id
    }

    async fn claim(&self, id: SessionId, mut record: TreeRecord) -> Result<(), StepError> {
        let header = record.header.clone().unwrap_or_default();
        if record.root.is_empty() {
            let root = self.close(id, &header).await?;
            if root.count() == 0 {
                return self.delete(id, &record).await;
            }
            record.root = Bytes::copy_from_slice(&root.0);
            record.stage = Stage::Claiming as i32;
            self.save_record(id, record.clone()).await?;
        }
        let sum = Root::from_bytes(&record.root).map_or(0, |root| root.sum());
        let bond = record.terms().bond(&header, sum, self.channel.rules());
        self.channel.stake(&header.asset, bond).await?; // sessions that the account pays for may have used up its free stake
        let sampler = self.sampler(&id, record.terms());
        let claim = SampledClaim {
            secret: sampler.map_or_default(|sampler| sampler.secret()),
            session: Bytes::copy_from_slice(&id),
            root: record.root.clone(),
        };
        let message = Kind::Claim(signed(&self.key, CLAIM, self.channel.tag(), &claim));
        let key = [b"relay/claim/", &id[..]].concat();
        match self.send(&key, message, header.claim_end, "claim").await? {
            Code::Ok | Code::Same => self.claimed(id, record).await,
            Code::InsufficientFunds => Err(StepError::Refused(format!(
                "the claim needs a bond of {bond} {}, but the free stake is insufficient; next: stake more \
                 (`ordain-agent relay stake`) before the deadline shown by `ordain-agent relay status`",
                header.asset
            ))),
            code => Err(StepError::Refused(format!("the claim was rejected: {code}"))),
        }
    }

    /// Flushes a session's tree after its pending requests have finished.
    async fn close(&self, id: SessionId, header: &SessionHeader) -> Result<Root, StepError> {
        let until = Instant::now() + self.settings.closing_time;
        while self.meter.open(&id) > 0 && Instant::now() < until {
            sleep(POLL_INTERVAL).await;
        }
        let tree = {
            let mut active = self.active.lock().await;
            // From now on the writers reject relays for this session.
            if let Some(record) = self.known.lock().get_mut(&id) {
                record.stage = Stage::Claiming as i32;
            }
            active.remove(&id)
        };
        let (trees, header, meter) = (Arc::clone(&self.trees), header.clone(), self.meter.clone());
        let flushing = self.blocking(move || {
            let mut tree =
                tree.map_or_else(|| trees.resume(&header, &mut |_| {}), |active| Ok(active.tree))?;
            tree.start_claiming()?;
            let root = tree.flush()?;
            meter.close(&id);
            Ok(root)
        });
        flushing.await
    }

    /// Records that the claim is in a block, which reserves the bond.
    async fn claimed(&self, id: SessionId, mut record: TreeRecord) -> Result<(), StepError> {
        self.meter.release_bond(&id);
        record.stage = Stage::Claimed as i32;
        self.save_record(id, record).await
    }

    async fn prove(
        &self,
        id: SessionId,
        mut record: TreeRecord,
        asked: Vec<Challenged>,
    ) -> Result<(), StepError> {
        let header = record.header.clone().unwrap_or_default();
        let proofs = self.build_proofs(id, &record, asked).await?;
        for (proof, last_leaf) in proofs {
            record.stage = Stage::Proving as i32;
            record.proof = last_leaf;
            self.save_record(id, record.clone()).await?;
            let message = Kind::Proof(signed(&self.key, PROOF, self.channel.tag(), &proof));
            let key = [b"relay/proof/", &id[..], &proof.challenger[..]].concat();
            let code = self.send(&key, message, header.proof_end, "proof").await?;
            if !matches!(code, Code::Ok | Code::Same) {
                return Err(StepError::Refused(format!("the proof was rejected: {code}")));
            }
        }
        Ok(())
    }

    /// Returns a function that opens a session's flushed tree. The function performs blocking I/O.
    fn opener(
        &self,
        record: &TreeRecord,
    ) -> impl FnOnce() -> Result<Box<dyn SessionTree>, TreeError> + Send + use<> {
        let trees = Arc::clone(&self.trees);
        let header = record.header.clone().unwrap_or_default();
        let root = Root::from_bytes(&record.root).unwrap_or(Root::EMPTY);
        move || trees.claimed(&header, root)
    }

    /// Builds the proof for each challenge, and returns it with its encoded last leaf. Each proof is first verified in
    /// the same way as on the channel: an invalid proof forfeits the bond immediately, whereas withholding the proof
    /// gives the operator time to repair the disk.
    pub(super) async fn build_proofs(
        &self,
        id: SessionId,
        record: &TreeRecord,
        asked: Vec<Challenged>,
    ) -> Result<Vec<(Proof, Bytes)>, StepError> {
        let open = self.opener(record);
        let terms = record.terms();
        let tag = *self.channel.tag();
        let claimed = self.channel.claimed(&id, self.account)?.unwrap_or_default();
        let sample = self.channel.sample(&id, self.account)?.unwrap_or_default();
        let building = self.blocking(move || {
            let mut tree = open()?;
            if tree.get_claim_root() != Root::from_bytes(&claimed.root) {
                let text = "cannot prove the claim: its root does not match the local tree; either the data was \
                     restored from a backup, or another agent submitted the claim";
                return Err(StepError::Refused(text.to_owned()));
            }
            let proof = |asked: &Challenged| {
                let mut paths = claimed.challenges.iter().zip(&sample.paths);
                let path = paths.find(|(other, _)| other.challenger == asked.challenger);
                let path = path.map_or(&[][..], |(_, path)| path);
                let leaves = prove_leaves(&mut *tree, &asked.numbers, path)?;
                let claim = ClaimedTree {
                    header: tree.get_session_header(),
                    terms,
                    supplier: *tree.get_supplier_operator_address(),
                    root: &claimed.root,
                    secret: &sample.secret,
                };
                if !claim.is_answered_by(&tag, &asked.numbers, path, &leaves) {
                    let text = "cannot prove the claim: the channel would reject a stored leaf; check the disk";
                    return Err(StepError::Refused(text.to_owned()));
                }
                let proof = Proof {
                    session: Bytes::copy_from_slice(&id),
                    challenger: asked.challenger.clone(),
                    leaves,
                };
                Ok((proof, Bytes::copy_from_slice(tree.get_proof_bz().unwrap_or_default())))
            };
            asked.iter().map(proof).collect()
        });
        building.await
    }

    async fn settle(
        &self,
        id: SessionId,
        mut record: TreeRecord,
        outcome: Option<Settled>,
    ) -> Result<(), StepError> {
        record.stage = Stage::Settled as i32;
        self.save_record(id, record.clone()).await?;
        self.report(&id, &record, outcome);
        self.meter.release_bond(&id);
        self.meter.close(&id);
        self.active.lock().await.remove(&id);
        self.delete(id, &record).await
    }

    /// Removes a session's files before its record, so that deletion is retried after a crash.
    async fn delete(&self, id: SessionId, record: &TreeRecord) -> Result<(), StepError> {
        let open = self.opener(record);
        let deleting = self.blocking(move || Ok(open()?.delete()?));
        deleting.await?;
        self.meter.release_bond(&id);
        self.forget(id).await
    }

    fn report(&self, id: &SessionId, record: &TreeRecord, outcome: Option<Settled>) {
        let id = hex::encode(id);
        let counts = &self.settings.counts;
        let asset = record.header.as_ref().map_or("", |header| header.asset.as_str());
        let Some(outcome) = outcome else {
            tracing::info!(
                "session {id} was settled while this agent was offline; see the account's statement"
            );
            return;
        };
        let why = match outcome.outcome() {
            Outcome::Paid => {
                counts.paid.inc();
                counts.income.add(asset, outcome.paid);
                tracing::info!("session {id} paid {} {asset}", outcome.paid);
                return;
            }
            Outcome::Unclaimed => "no claim was included in a block in time",
            Outcome::Silent if record.terms().bond_covers_claim => {
                "a challenge was not answered in time, so the bond was forfeited"
            }
            Outcome::Silent => "the challenged leaves were not proven in time",
            Outcome::Forged => "the channel rejected a leaf proof, so the bond was forfeited",
        };
        counts.lost.inc();
        tracing::error!("session {id} will not be paid: {why}");
    }

    /// Submits a message, and logs a warning if it is still pending after a quarter of the remaining window.
    async fn send(&self, key: &[u8], kind: Kind, last_beat: u64, what: &str) -> Result<Code, StepError> {
        let beat = self.channel.now().beat;
        let quarter = beat + last_beat.saturating_sub(beat) / 4;
        let sending = self.channel.submit(key, RelayMessage { kind: Some(kind) });
        let mut sending = std::pin::pin!(sending);
        tokio::select! {
            code = sending.as_mut() => return Ok(code?),
            () = self.after(quarter) => {}
        }
        tracing::warn!(
            "a {what} is still not in a block, even though a quarter of its submission window has elapsed; next: \
             check the orderers (`ordain-agent doctor`)"
        );
        Ok(sending.await?)
    }

    async fn after(&self, beat: u64) {
        loop {
            let now = self.channel.now();
            if now.beat > beat {
                return;
            }
            self.channel.beyond(now.height).await;
        }
    }
}

/// Proves the leaves with these numbers, followed by the leaf closest to `path` if the challenge has one.
fn prove_leaves(
    tree: &mut dyn SessionTree,
    numbers: &[u64],
    path: &[u8],
) -> Result<Vec<LeafProof>, TreeError> {
    let numbered = numbers.iter().map(|number| tree.prove_number(*number));
    let mut leaves = numbered.collect::<Result<Vec<_>, _>>()?;
    if let Ok(path) = path.try_into() {
        leaves.push(tree.prove_closest(path)?);
    }
    Ok(leaves.into_iter().map(LeafProof::from).collect())
}
