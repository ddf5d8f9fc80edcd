//! Closes a payment channel: submits the request and resolves the resulting contracts.

use std::sync::Arc;

use prost::Message as _;

use super::ChannelArbitrator;
use crate::PaymentError;
use crate::arbitrator::contract::contracts;
use crate::arbitrator::decisions::{newest, register};
use crate::arbitrator::drive::drive;
use crate::arbitrator::log::CommitSet;
use crate::arbitrator::machine::Stage;
use crate::arbitrator::resolver::{Checkpoint, Resolver, ResolverKit};
use crate::arbitrator::status::{CloseEvent, Findings};
use crate::arbitrator::{
    ArbError, ArbitratorState, ChainArbitrator, ContractResolver, DisputedChannel, StateReader,
};
use crate::watch::duties::is_older;
use state::modules::settlement::states::CLOSE;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Close, Closer, Register};

impl ChannelArbitrator {
    /// Stops signing first, so the newest states are final.
    pub(super) async fn close(&mut self) -> Result<(), ArbError> {
        if let Some(swap) = &self.swap {
            let request = swap.close().await?;
            self.request = request.map(|request| self.submissions.send_swap(&self.id, request));
            return Ok(());
        }
        let parts = &self.shared.parts;
        let family = match parts.payments.stop_signing(&self.id).await {
            Ok(family) => family,
            // The member removed the payment channel before it was opened.
            Err(PaymentError::Unknown { .. }) => self.family().ok_or(ArbError::Unknown)?,
            Err(error) => return Err(error.into()),
        };
        let close = Close { id: self.id.clone() };
        let closer = Closer {
            part: family.part.into(),
            signature: parts
                .key
                .sign(CLOSE, parts.replica.channel(), &close.encode_to_vec()),
        };
        let register = Register {
            closer: Some(closer),
            ..register(&family, self.id.clone())
        };
        self.request = Some(self.submissions.send(Kind::Register(register)));
        Ok(())
    }

    /// Logs the contracts of the registered state.
    pub(super) async fn log_close(&mut self, seen: &Findings) -> Result<(), ArbError> {
        let resolvers = match self.swap {
            Some(_) => Vec::new(),
            None => self.new_resolvers(seen)?,
        };
        let locks = CommitSet {
            version: seen.ledger.version,
            locks: seen.ledger.locks.clone(),
        };
        // Stop the old resolvers first, because they must not write to the log after their contracts are replaced.
        self.resolvers.shutdown().await;
        self.log.log_close(&locks, &resolvers).await?;
        self.logged = Some(locks.version);
        Ok(())
    }

    fn new_resolvers(&self, seen: &Findings) -> Result<Vec<Box<dyn ContractResolver>>, ArbError> {
        let params = seen.params.as_ref().ok_or(ArbError::Unknown)?;
        let part = self.watcher.part(params).ok_or(ArbError::Unknown)?;
        let mut others = self.log.fetch_commit_set()?.unwrap_or_default().locks;
        let mut breach = None;
        if let Some(family) = self.family() {
            let newest = newest(&family);
            let half = family.half.iter().flat_map(|half| &half.locks);
            others.extend(newest.locks.iter().chain(half).cloned());
            let dispute = seen.dispute.as_ref().filter(|dispute| !dispute.paid);
            let is_older =
                dispute.is_some_and(|dispute| is_older(dispute, Some(&newest), &family.subs, &self.id));
            breach = is_older.then(|| register(&family, self.id.clone()));
        }
        let contracts = contracts(&self.id, part, &seen.ledger, &others, breach);
        let kit = self.kit();
        let resolvers = contracts.into_iter().map(|contract| {
            let resolver = Resolver::new(contract, kit.clone());
            Box::new(resolver) as Box<dyn ContractResolver>
        });
        let mut resolvers: Vec<_> = resolvers.collect();
        let dispute = DisputedChannel {
            id: &self.id,
            params,
            part,
            state: &seen.ledger,
        };
        resolvers.extend(self.shared.extensions.resolvers(&dispute, &kit));
        Ok(resolvers)
    }

    /// Starts a task for each contract in the log, so one that is stuck does not delay others.
    pub(super) async fn drive_contracts(&mut self) -> Result<(), ArbError> {
        self.resolvers.shutdown().await;
        for contract in self.log.fetch_unresolved_contracts()? {
            let extensions = self.shared.extensions.clone();
            let driving = drive(
                self.id.clone(),
                contract,
                self.kit(),
                extensions,
                self.over.clone(),
            );
            self.resolvers.spawn(driving);
        }
        Ok(())
    }

    fn kit(&self) -> ResolverKit {
        let parts = &self.shared.parts;
        ResolverKit {
            submitter: parts.submitter.clone(),
            state: StateReader::new(parts.replica.clone()),
            preimages: parts.preimages.clone(),
            clock: self.shared.clock.clone(),
            checkpoint: Checkpoint::new(Arc::clone(&self.log)),
            log: Arc::clone(&self.log),
            payments: Arc::clone(&parts.payments),
        }
    }

    /// Reports how the payment channel was closed.
    pub(super) fn report_close(&self, seen: &Findings) -> Result<(), ArbError> {
        if !matches!(seen.stage, Stage::Disputed | Stage::Agreed) {
            return Ok(());
        }
        self.emit(
            self.watcher
                .classify(seen, self.own_version(), self.is_requested(seen)?),
        );
        Ok(())
    }

    /// Returns the version of the member's newest state.
    pub(super) fn own_version(&self) -> u64 {
        match &self.swap {
            Some(swap) => swap.status().version,
            None => self.family().map_or(0, |family| newest(&family).version),
        }
    }

    /// Returns whether this member has requested the close on the ordering channel.
    pub(super) fn is_requested(&self, seen: &Findings) -> Result<bool, ArbError> {
        Ok(seen.has_own_request || self.log.has_entered(ArbitratorState::BroadcastCommit)?)
    }

    /// Sends an event to subscribers, once.
    fn emit(&self, event: CloseEvent) {
        self.events.send_if_modified(|events| {
            let is_new = !events.contains(&event);
            if is_new {
                let id = hex::encode(&self.id);
                if matches!(event, CloseEvent::Breach { .. }) {
                    tracing::warn!("payment channel {id}: {event}");
                } else {
                    tracing::info!("payment channel {id}: {event}");
                }
                events.push(event);
            }
            is_new
        });
    }

    pub(super) async fn finish(&mut self, stage: Stage) -> Result<(), ArbError> {
        // If the deletion fails, this task may continue with the record of a later offer, and needs a new token.
        std::mem::take(&mut self.over).cancel();
        self.resolvers.shutdown().await;
        self.log.wipe_history().await?;
        self.emit(CloseEvent::Resolved);
        self.shared.channels.lock().insert(self.id.clone(), None);
        if stage == Stage::Void && self.signals.is_none() && self.swap.is_none() {
            // This task never had a record, so a record of this ID belongs to a later offer.
            ChainArbitrator(Arc::clone(&self.shared)).supervise_again(&self.id);
        }
        Ok(())
    }
}
