//! Custom resolvers and logs supplied by an application.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use async_trait::async_trait;
use prost::Message as _;
use tokio_util::sync::CancellationToken;

use super::contract_resolver::ContractResolver;
use super::error::{LogError, ResolverError};
use super::log::{self, ArbitratorLog, StoreLog};
use super::resolver::{ResolverKit, decode_resolver};
use super::{ArbitratorState, Parts};
use crate::wire::arbitrator::CustomContract;
use state::account::ChannelTag;
use state::modules::settlement::states::Id;
use state::wire::settlement::{LedgerState, Params, Part};

/// Prefix of an encoded [`CustomContract`]. No protobuf message begins with this byte.
const CUSTOM: u8 = 0;

/// Creates resolvers of one kind. They run alongside the built-in resolvers for balances and locks, and the payment
/// channel is resolved when all have finished.
pub trait ResolverFactory: Send + Sync {
    /// Returns the factory's name. It is stored in the log with each contract, so it must not change.
    fn name(&self) -> &'static str;

    /// Returns the resolvers for a disputed payment channel; a cooperative close has none. Called again for each newer
    /// registered state, and the new resolvers replace the old ones. The resolvers are encoded immediately, and the
    /// instances returned by [`decode`](Self::decode) are run.
    fn resolvers(&self, dispute: &DisputedChannel<'_>, kit: &ResolverKit) -> Vec<Box<dyn ContractResolver>>;

    /// Decodes the output of [`ContractResolver::encode`] for one of these resolvers or a successor. Use
    /// `kit.checkpoint` to store progress.
    fn decode(&self, bytes: &[u8], kit: ResolverKit) -> Result<Box<dyn ContractResolver>, LogError>;
}

/// A payment channel that one of its members has closed unilaterally.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct DisputedChannel<'a> {
    pub id: &'a Id,
    pub params: &'a Params,
    /// This member's role.
    pub part: Part,
    /// The state registered on the ordering channel.
    pub state: &'a LedgerState,
}

/// Stores the logs of payment channels outside the member's own records. One agent can follow several ordering
/// channels.
pub trait LogStorage: Send + Sync {
    /// Opens the log of a payment channel, which is initially empty. May be called repeatedly, including for open
    /// payment channels.
    fn open(&self, channel: &ChannelTag, id: &Id) -> Arc<dyn ArbitratorLog>;

    /// Returns the IDs of this ordering channel's payment channels whose logs have been written and not wiped.
    fn ids(&self, channel: &ChannelTag) -> Result<BTreeSet<Id>, LogError>;
}

/// Application-defined extensions to an arbitrator. Cheap to clone.
#[derive(Clone, Default)]
pub struct Extensions {
    factories: Vec<Arc<dyn ResolverFactory>>,
    logs: Option<Arc<dyn LogStorage>>,
}

impl Extensions {
    /// Adds a factory, replacing any factory with the same name. A factory's contracts stay unresolved while the
    /// application runs without that factory.
    #[must_use]
    pub fn with_resolvers(mut self, factory: impl ResolverFactory + 'static) -> Self {
        self.factories.retain(|other| other.name() != factory.name());
        self.factories.push(Arc::new(factory));
        self
    }

    /// Sets the log storage. A log that was started in the member's own records stays there until its payment channel
    /// is resolved.
    #[must_use]
    pub fn with_logs(mut self, logs: impl LogStorage + 'static) -> Self {
        self.logs = Some(Arc::new(logs));
        self
    }

    pub(super) fn log(&self, parts: &Parts, id: &Id) -> Arc<dyn ArbitratorLog> {
        let built_in = StoreLog::new(parts.store.clone(), id.clone());
        match &self.logs {
            Some(logs) if matches!(built_in.current_state(), Ok(ArbitratorState::Default)) => {
                logs.open(parts.replica.channel(), id)
            }
            _ => Arc::new(built_in),
        }
    }

    /// Returns the IDs of the payment channels that have a log.
    pub(super) fn on_record(&self, parts: &Parts) -> Result<BTreeSet<Id>, LogError> {
        let mut ids = log::on_record(&parts.store)?;
        if let Some(logs) = &self.logs {
            ids.extend(logs.ids(parts.replica.channel())?);
        }
        Ok(ids)
    }

    /// Catches panics, so that a faulty factory cannot block the member's funds.
    pub(super) fn resolvers(
        &self,
        dispute: &DisputedChannel<'_>,
        kit: &ResolverKit,
    ) -> Vec<Box<dyn ContractResolver>> {
        let of = |factory: &Arc<dyn ResolverFactory>| {
            let origin = Origin::new(factory, kit);
            let made = catch_unwind(AssertUnwindSafe(|| {
                let resolvers = factory.resolvers(dispute, &origin.kit());
                resolvers
                    .iter()
                    .map(|made| origin.wrap(&**made))
                    .collect::<Vec<_>>()
            }));
            made.unwrap_or_else(|_| {
                let (id, name) = (hex::encode(dispute.id), factory.name());
                tracing::error!(
                    "payment channel {id}: resolver factory `{name}` panicked; continuing without its resolvers"
                );
                Vec::new()
            })
        };
        self.factories.iter().flat_map(of).collect()
    }

    /// Decodes the resolver of a built-in or custom contract from a log.
    pub(super) fn decode(
        &self,
        bytes: &[u8],
        kit: &ResolverKit,
    ) -> Result<Box<dyn ContractResolver>, LogError> {
        let Some(contract) = custom_contract(bytes)? else {
            return decode_resolver(bytes, kit.clone());
        };
        let mut factories = self.factories.iter();
        let factory = factories.find(|factory| factory.name() == contract.factory);
        let origin = Origin::new(factory.ok_or(LogError::Unreadable)?, kit);
        Ok(origin.resolver(contract))
    }
}

/// Returns `None` for a built-in contract.
pub(super) fn custom_contract(bytes: &[u8]) -> Result<Option<CustomContract>, LogError> {
    let contract = bytes.strip_prefix(&[CUSTOM]).map(CustomContract::decode);
    contract.transpose().map_err(|_| LogError::Unreadable)
}

/// The factory that created a resolver, and the `ResolverKit` for the resolver's payment channel.
#[derive(Clone)]
struct Origin {
    factory: Arc<dyn ResolverFactory>,
    kit: ResolverKit,
}

impl Origin {
    fn new(factory: &Arc<dyn ResolverFactory>, kit: &ResolverKit) -> Self {
        Self {
            factory: Arc::clone(factory),
            kit: kit.clone(),
        }
    }

    /// Returns the kit passed to the factory and its resolvers.
    fn kit(&self) -> ResolverKit {
        let origin = self.clone();
        ResolverKit {
            checkpoint: self
                .kit
                .checkpoint
                .wrapping(Arc::new(move |resolver| origin.wrap(resolver))),
            ..self.kit.clone()
        }
    }

    /// Wraps a resolver created by this factory for storage in a log.
    fn wrap(&self, resolver: &dyn ContractResolver) -> Box<dyn ContractResolver> {
        self.resolver(CustomContract {
            factory: self.factory.name().to_owned(),
            key: resolver.resolver_key().into(),
            data: resolver.encode().into(),
        })
    }

    fn resolver(&self, contract: CustomContract) -> Box<dyn ContractResolver> {
        Box::new(CustomResolver {
            origin: self.clone(),
            contract,
            is_resolved: false,
        })
    }
}

/// Adds the factory name to a resolver's key and encoding.
struct CustomResolver {
    origin: Origin,
    contract: CustomContract,
    is_resolved: bool,
}

impl CustomResolver {
    /// Reloads the contract, because a failed attempt may have left a checkpoint.
    fn reload(&mut self) -> Result<(), LogError> {
        for bytes in self.origin.kit.log.fetch_unresolved_contracts()? {
            if let Some(stored) = custom_contract(&bytes)?
                && (&stored.factory, &stored.key) == (&self.contract.factory, &self.contract.key)
            {
                self.contract = stored;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl ContractResolver for CustomResolver {
    fn resolver_key(&self) -> Vec<u8> {
        let CustomContract { factory, key, .. } = &self.contract;
        [b"custom/", factory.as_bytes(), &[0], &key[..]].concat()
    }

    fn is_resolved(&self) -> bool {
        self.is_resolved
    }

    fn encode(&self) -> Vec<u8> {
        [vec![CUSTOM], self.contract.encode_to_vec()].concat()
    }

    async fn resolve(
        &mut self,
        ct: CancellationToken,
    ) -> Result<Option<Box<dyn ContractResolver>>, ResolverError> {
        self.reload()?;
        let origin = &self.origin;
        let mut resolver = origin.factory.decode(&self.contract.data, origin.kit())?;
        let next = resolver.resolve(ct).await?;
        self.is_resolved = next.is_none();
        Ok(next.map(|next| origin.wrap(&*next)))
    }
}
