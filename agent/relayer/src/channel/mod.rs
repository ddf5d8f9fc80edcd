//! The interface through which the miner and the gateway access the ordering channel.
//!
//! [`MemberChannel`] is the production implementation. Tests use a mock whose beats they control.

mod member;

use async_trait::async_trait;
use services::member::MemberError;
use services::modules::RulesVersion;
use services::store::StoreError;
use services::wire::relay::{
    Claimed, OpenSession, RelayMessage, Sample, Service, SessionHeader, SessionTerms, Settled, Signed, Staked,
};
use services::{Account, AccountKey, ChannelTag, Code};

pub use member::{MemberChannel, Open};

/// The replica's position in the chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChainPosition {
    /// Number of blocks read.
    pub height: u64,
    pub beat: u64,
}

/// The state cannot be read, or a message cannot be submitted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ChannelError(pub String);

impl From<StoreError> for ChannelError {
    fn from(error: StoreError) -> Self {
        Self(error.to_string())
    }
}

impl From<MemberError> for ChannelError {
    fn from(error: MemberError) -> Self {
        Self(error.to_string())
    }
}

/// Reads the `relay` module's state and submits its messages.
#[async_trait]
pub trait Channel: Send + Sync {
    /// Returns the channel tag, which every signature covers.
    fn tag(&self) -> &ChannelTag;

    fn now(&self) -> ChainPosition;

    /// Whether [`now`](Self::now) is recent enough to accept a payment that must be claimed within the given number of
    /// beats.
    fn is_current(&self, _beats: u64) -> bool {
        true
    }

    /// Waits until the height exceeds `height`.
    async fn beyond(&self, height: u64);

    /// Returns a service, including its price.
    fn service(&self, name: &str) -> Result<Option<Service>, ChannelError>;

    /// Returns the active rules version.
    fn rules(&self) -> RulesVersion;

    /// Returns the address of a supplier.
    fn offer_of(&self, service: &str, supplier: Account) -> Result<Option<String>, ChannelError>;

    /// Returns the stake of an account.
    fn staked(&self, account: Account, asset: &str) -> Result<Staked, ChannelError>;

    /// Returns an unsettled session.
    fn session(&self, id: &[u8]) -> Result<Option<SessionHeader>, ChannelError>;

    /// Returns the terms of an unsettled session. By default every relay counts.
    fn terms(&self, _session: &[u8]) -> Result<SessionTerms, ChannelError> {
        Ok(SessionTerms::default())
    }

    /// Returns a supplier's sample in a sampled session, or `None` if the supplier has not committed yet.
    fn sample(&self, _session: &[u8], _supplier: Account) -> Result<Option<Sample>, ChannelError> {
        Ok(None)
    }

    /// Returns the sampled sessions that lack the supplier's commitment.
    fn uncommitted(&self, _supplier: Account) -> Result<Vec<SessionHeader>, ChannelError> {
        Ok(Vec::new())
    }

    /// Submits a supplier's commitment, or joins a pending submission with the same key.
    async fn commit(&self, _key: &[u8], _commit: Signed) -> Result<Code, ChannelError> {
        Ok(Code::Unknown)
    }

    /// Returns the open sessions in which the account is the application or a supplier.
    fn sessions_of(&self, account: Account) -> Result<Vec<SessionHeader>, ChannelError>;

    /// Returns the claim of a supplier.
    fn claimed(&self, session: &[u8], supplier: Account) -> Result<Option<Claimed>, ChannelError>;

    /// Returns the settlement of a supplier's share.
    fn outcome(&self, session: &[u8], supplier: Account) -> Result<Option<Settled>, ChannelError>;

    /// Submits a message, or joins a pending submission with the same key, even across a restart.
    async fn submit(&self, key: &[u8], message: RelayMessage) -> Result<Code, ChannelError>;

    /// Tops up the member's free stake to `free`, limited by its balance.
    async fn stake(&self, asset: &str, free: u64) -> Result<(), ChannelError>;

    /// Opens a session for the member's account, with its next order number.
    async fn open_session(&self, opening: OpenSession) -> Result<Code, ChannelError>;
}

/// Signs a message that has no order number.
pub(crate) fn signed(
    key: &AccountKey,
    purpose: services::account::Purpose,
    channel: &ChannelTag,
    body: &impl prost::Message,
) -> Signed {
    let body = bytes::Bytes::from(body.encode_to_vec());
    Signed {
        account: key.account().to_bytes(),
        signature: key.sign(purpose, channel, &body),
        body,
    }
}
