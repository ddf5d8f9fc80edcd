//! The interface implemented by built-in and custom resolvers.

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::error::ResolverError;

/// Resolves one contract, or hands over to another resolver. It can be dropped at any point and resumed from its
/// encoding.
#[async_trait]
pub trait ContractResolver: Send + Sync {
    /// Returns the key of the contract within its payment channel. All resolvers of a contract have the same key.
    fn resolver_key(&self) -> Vec<u8>;
    /// Whether the contract is resolved.
    fn is_resolved(&self) -> bool;
    /// Encodes the resolver for [`decode_resolver`](super::decode_resolver), or for the
    /// [`ResolverFactory`](super::ResolverFactory) that created it.
    fn encode(&self) -> Vec<u8>;
    /// Runs until the contract is resolved, or returns a successor resolver that takes over.
    async fn resolve(
        &mut self,
        ct: CancellationToken,
    ) -> Result<Option<Box<dyn ContractResolver>>, ResolverError>;
}
