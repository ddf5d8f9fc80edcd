//! Runs the resolvers of one contract. A resolver can be restarted at any point.
//!
//! ```text
//! log ──decode_resolver──> resolve ──> resolved: removed from the log
//!  ^                        │   └────> a successor takes over: swapped in the log first
//!  └── after a failure or a panic, with backoff
//! ```

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use tokio_util::sync::CancellationToken;

use super::contract_resolver::ContractResolver;
use super::error::{LogError, ResolverError};
use super::extensions::Extensions;
use super::resolver::ResolverKit;
use super::times::BACKOFF;
use state::modules::settlement::states::Id;

/// Resolves a contract of the payment channel `id` and removes it from the log. Returns earlier only if `ct` is
/// cancelled.
pub(super) async fn drive(
    id: Id,
    mut contract: Vec<u8>,
    kit: ResolverKit,
    extensions: Extensions,
    ct: CancellationToken,
) {
    let mut backoff = BACKOFF;
    let id = hex::encode(id);
    loop {
        let resolving = AssertUnwindSafe(resolve(&contract, &kit, &extensions, &ct)).catch_unwind();
        match resolving.await {
            Ok(Ok((key, next))) => {
                // Retry until the write succeeds, so that the old resolver never runs again.
                while let Err(error) = note(&kit, &key, next.as_deref()).await {
                    tracing::warn!("payment channel {id}: cannot store a contract (retrying): {error}");
                    backoff.wait().await;
                }
                let Some(next) = next else {
                    return;
                };
                contract = next.encode();
                backoff.reset();
            }
            Ok(Err(ResolverError::Cancelled)) => return,
            Ok(Err(error)) => {
                tracing::warn!("payment channel {id}: cannot resolve a contract (retrying): {error}");
                backoff.wait().await;
            }
            Err(_) => {
                tracing::error!("payment channel {id}: a contract resolver panicked; restarting it");
                backoff.wait().await;
            }
        }
    }
}

type ResolverStep = (Vec<u8>, Option<Box<dyn ContractResolver>>);

/// Returns the key of the contract, and the resolver that takes over.
async fn resolve(
    contract: &[u8],
    kit: &ResolverKit,
    extensions: &Extensions,
    ct: &CancellationToken,
) -> Result<ResolverStep, ResolverError> {
    let mut resolver = extensions.decode(contract, kit)?;
    let next = resolver.resolve(ct.clone()).await?;
    Ok((resolver.resolver_key(), next))
}

async fn note(kit: &ResolverKit, key: &[u8], next: Option<&dyn ContractResolver>) -> Result<(), LogError> {
    match next {
        Some(next) => kit.log.swap_contract(key, next).await,
        None => kit.log.resolve_contract(key).await,
    }
}
