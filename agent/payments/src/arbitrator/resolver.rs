//! The built-in resolver, and the dependencies of all resolvers.

use std::sync::Arc;

use async_trait::async_trait;
use hoist_futures::hoist_futures;
use prost::Message as _;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::clock::BeatStream;
use super::contract::{Action, HashFacts};
use super::contract_resolver::ContractResolver;
use super::error::{LogError, ResolverError};
use super::log::ArbitratorLog;
use super::times::BACKOFF;
use super::{PaymentChannels, StateReader};
use crate::preimages::{Hash, Preimage, Preimages};
use crate::watch::channel::submission_key;
use crate::wire::arbitrator::{Contract, ContractKind};
use state::fold::Code;
use state::modules::settlement;
use state::store::StoreError;
use state::submit::Submitter;
use state::wire::settlement::SettlementMessage;

/// The dependencies that resolvers need. Cheap to clone.
#[derive(Clone)]
pub struct ResolverKit {
    pub submitter: Submitter,
    /// Reads the state of the ordering channel.
    pub state: StateReader,
    /// Preimages that this member knows.
    pub preimages: Preimages,
    pub clock: BeatStream,
    pub checkpoint: Checkpoint,
    /// The log that stores the payment channel's contracts.
    pub log: Arc<dyn ArbitratorLog>,
    /// Reports whether the incoming lock of a forwarded payment is still open.
    pub payments: Arc<dyn PaymentChannels>,
}

/// Stores the progress of a resolver. Cheap to clone.
#[derive(Clone)]
pub struct Checkpoint {
    log: Arc<dyn ArbitratorLog>,
    /// None for the built-in resolvers.
    wrap: Option<Arc<Wrap>>,
}

/// Converts a custom resolver to the form in which the log stores it.
type Wrap = dyn Fn(&dyn ContractResolver) -> Box<dyn ContractResolver> + Send + Sync;

impl Checkpoint {
    pub fn new(log: Arc<dyn ArbitratorLog>) -> Self {
        Self { log, wrap: None }
    }

    /// Returns a checkpoint for resolvers created by a factory.
    pub(super) fn wrapping(&self, wrap: Arc<Wrap>) -> Self {
        Self {
            log: Arc::clone(&self.log),
            wrap: Some(wrap),
        }
    }

    /// Stores the current encoding of a resolver.
    pub async fn write(&self, resolver: &dyn ContractResolver) -> Result<(), LogError> {
        let wrapped = self.wrap.as_ref().map(|wrap| wrap(resolver));
        let resolver = match &wrapped {
            Some(wrapped) => &**wrapped,
            None => resolver,
        };
        self.log.swap_contract(&resolver.resolver_key(), resolver).await
    }
}

/// Decodes the built-in resolver of a logged contract.
pub fn decode_resolver(bytes: &[u8], kit: ResolverKit) -> Result<Box<dyn ContractResolver>, LogError> {
    let contract = Contract::decode(bytes).map_err(|_| LogError::Unreadable)?;
    Ok(Box::new(Resolver::new(contract, kit)))
}

/// The built-in resolver for all contract kinds.
pub(super) struct Resolver {
    contract: Contract,
    is_resolved: bool,
    kit: ResolverKit,
}

impl Resolver {
    pub(super) fn new(contract: Contract, kit: ResolverKit) -> Self {
        Self {
            contract,
            is_resolved: false,
            kit,
        }
    }

    async fn run_to_completion(&mut self) -> Result<Option<Box<dyn ContractResolver>>, ResolverError> {
        let mut sent: Option<String> = None;
        let mut backoff = BACKOFF;
        loop {
            let hash = self.contract.hash();
            let alarm = self.kit.clock.listen(&self.contract.id, hash);
            // The action and the wake-up condition must use the same lookup. The alarm repeats a failed lookup at each
            // block, so an unreadable store delays only the actions that need the preimage.
            let preimage = hash.and_then(|hash| self.kit.preimages.get(&hash));
            match self.next_action(hash.as_ref(), preimage)? {
                Action::Submit(kind) => {
                    let message = SettlementMessage { kind: Some(kind) };
                    let key = submission_key(&message);
                    if sent.as_ref() == Some(&key) {
                        backoff.wait().await; // the last submission had no effect
                    }
                    self.submit(&key, &message).await?;
                    sent = Some(key);
                }
                Action::Wait(beat) => {
                    sent = None;
                    let wanted = hash.filter(|_| preimage.is_none());
                    alarm.ring(beat, Vec::from_iter(wanted)).await;
                }
                Action::Credited => {
                    self.contract.is_credited = true;
                    self.kit.checkpoint.write(&*self).await?;
                }
                // `Payments` settles or cancels the incoming lock.
                Action::Upstream if hash.is_some_and(|hash| self.kit.payments.has_incoming(&hash)) => {
                    let _ = timeout(backoff.next_pause(), alarm.ring(None, Vec::new())).await;
                }
                Action::Become(kind) => return Ok(Some(Box::new(self.successor(kind)))),
                Action::Upstream | Action::Done => break,
                Action::Lost(why) => {
                    let id = hex::encode(&self.contract.id);
                    tracing::error!("payment channel {id}: funds were lost: {why}");
                    break;
                }
            }
        }
        self.is_resolved = true;
        Ok(None)
    }

    fn next_action(&self, hash: Option<&Hash>, preimage: Option<Preimage>) -> Result<Action, StoreError> {
        let (view, revealed) = self.kit.state.view(&self.contract.id, hash)?;
        Ok(self.contract.next(&view, &HashFacts { revealed, preimage }))
    }

    fn successor(&self, kind: ContractKind) -> Self {
        let contract = Contract {
            kind: kind.into(),
            ..self.contract.clone()
        };
        Self::new(contract, self.kit.clone())
    }

    /// Submits a message. Guards use the same key for the same message, so each message is submitted only once.
    async fn submit(&self, key: &str, message: &SettlementMessage) -> Result<(), ResolverError> {
        let submitted = self
            .kit
            .submitter
            .submit_unrecorded(key.as_bytes(), settlement::NAME, message);
        match submitted.await? {
            // A guard or the partner may have submitted the message already. The next check determines the remaining
            // work.
            Code::Ok | Code::Same | Code::Late | Code::Unknown => Ok(()),
            code => Err(ResolverError::Refused {
                code,
                message: key.to_owned(),
            }),
        }
    }
}

#[async_trait]
#[hoist_futures]
impl ContractResolver for Resolver {
    fn resolver_key(&self) -> Vec<u8> {
        match (&self.contract.lock, self.contract.kind()) {
            (Some(lock), _) => lock.hash.to_vec(),
            (None, ContractKind::Breach) => b"breach".to_vec(),
            (None, _) => b"balances".to_vec(),
        }
    }

    fn is_resolved(&self) -> bool {
        self.is_resolved
    }

    fn encode(&self) -> Vec<u8> {
        self.contract.encode_to_vec()
    }

    async fn resolve(
        &mut self,
        ct: CancellationToken,
    ) -> Result<Option<Box<dyn ContractResolver>>, ResolverError> {
        let resolved = ct.run_until_cancelled(self.run_to_completion()).await;
        resolved.unwrap_or(Err(ResolverError::Cancelled))
    }
}
