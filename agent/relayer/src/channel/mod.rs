//! The ordering channel as miner and gateway use it.
//!
//! [`MemberChannel`] is the implementation; tests have another one, whose beats they control.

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

/// Position of the replica.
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

/// State and messages of the module `relay`.
#[async_trait]
pub trait Channel: Send + Sync {
    /// Tag of the channel, which is part of each signature.
    fn tag(&self) -> &ChannelTag;

    fn now(&self) -> ChainPosition;

    /// Whether [`now`](Self::now) is recent enough to accept money that has to be claimed within so many beats.
    fn is_current(&self, _beats: u64) -> bool {
        true
    }

    /// Waits for more than `height` blocks.
    async fn beyond(&self, height: u64);

    /// Waits until the blocks that existed at the start have been read.
    async fn caught_up(&self) {}

    /// A service with its price.
    fn service(&self, name: &str) -> Result<Option<Service>, ChannelError>;

    /// The version of all rules in force.
    fn rules(&self) -> RulesVersion;

    /// Suppliers of a service that have a stake, with their addresses: those from `first` on, if there are very many.
    fn offers(&self, service: &str, first: Account) -> Result<Vec<(Account, String)>, ChannelError>;

    /// The address of a supplier.
    fn offer_of(&self, service: &str, supplier: Account) -> Result<Option<String>, ChannelError>;

    /// The stake of an account.
    fn staked(&self, account: Account, asset: &str) -> Result<Staked, ChannelError>;

    /// A session that is not settled.
    fn session(&self, id: &[u8]) -> Result<Option<SessionHeader>, ChannelError>;

    /// The terms of a session that is not settled. By default every relay counts.
    fn terms(&self, _session: &[u8]) -> Result<SessionTerms, ChannelError> {
        Ok(SessionTerms::default())
    }

    /// A supplier's part in a sampled session. None before its commitment.
    fn sample(&self, _session: &[u8], _supplier: Account) -> Result<Option<Sample>, ChannelError> {
        Ok(None)
    }

    /// Sampled sessions that lack the supplier's commitment.
    fn uncommitted(&self, _supplier: Account) -> Result<Vec<SessionHeader>, ChannelError> {
        Ok(Vec::new())
    }

    /// Submits a supplier's commitment. Joins a pending one with the same key.
    async fn commit(&self, _key: &[u8], _commit: Signed) -> Result<Code, ChannelError> {
        Ok(Code::Unknown)
    }

    /// Open sessions of an account, as application or as supplier.
    fn sessions_of(&self, account: Account) -> Result<Vec<SessionHeader>, ChannelError>;

    /// The claim of a supplier.
    fn claimed(&self, session: &[u8], supplier: Account) -> Result<Option<Claimed>, ChannelError>;

    /// How a supplier's part was settled.
    fn outcome(&self, session: &[u8], supplier: Account) -> Result<Option<Settled>, ChannelError>;

    /// Submits a message. Joins a pending one with the same key, also after a restart.
    async fn submit(&self, key: &[u8], message: RelayMessage) -> Result<Code, ChannelError>;

    /// Stakes what the member's account lacks to have so much free, as far as its balance goes.
    async fn stake(&self, asset: &str, free: u64) -> Result<(), ChannelError>;

    /// Opens a session for the member's account, with its next order number.
    async fn open_session(&self, opening: OpenSession) -> Result<Code, ChannelError>;
}

/// A message that an account signs without an order number.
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
