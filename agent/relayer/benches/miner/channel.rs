//! A mock channel with one session of configurable size.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use relayer::channel::{ChainPosition, Channel, ChannelError};
use services::modules::RulesVersion;
use services::modules::relay::session_id;
use services::wire::relay::{
    Claimed, OpenSession, RelayMessage, Sample, Service, SessionHeader, SessionTerms, Settled, Staked,
};
use services::{Account, AccountKey, ChannelTag, Code};
use tokio::sync::watch;

pub(crate) const TAG: ChannelTag = ChannelTag([9; 32]);
pub(crate) const SERVICE: &str = "echo";
const PRICE: u64 = 1;

pub(crate) struct OneSession {
    now: watch::Sender<ChainPosition>,
    pub(crate) header: SessionHeader,
    difficulty: u64,
    /// The most recently submitted message.
    pub(crate) submitted: watch::Sender<Option<RelayMessage>>,
}

pub(crate) fn application() -> AccountKey {
    AccountKey::from_seed([1; 32])
}

pub(crate) fn supplier() -> AccountKey {
    AccountKey::from_seed([2; 32])
}

impl OneSession {
    pub(crate) fn new() -> Arc<Self> {
        Self::with_difficulty(1)
    }

    pub(crate) fn with_difficulty(difficulty: u64) -> Arc<Self> {
        let header = SessionHeader {
            id: session_id(application().account(), 0),
            application: application().account().to_bytes(),
            service: SERVICE.to_owned(),
            asset: "eur".to_owned(),
            price: PRICE,
            bond: 1,
            share: u64::MAX,
            suppliers: vec![supplier().account().to_bytes()],
            session_end: 10,
            grace_end: 11,
            claim_end: 20,
            challenge_end: 30,
            proof_end: 40,
            ..SessionHeader::default()
        };
        Arc::new(Self {
            now: watch::Sender::new(ChainPosition { height: 1, beat: 1 }),
            header,
            difficulty,
            submitted: watch::Sender::new(None),
        })
    }

    pub(crate) fn set_beat(&self, beat: u64) {
        self.now.send_modify(|now| {
            now.height += 1;
            now.beat = beat;
        });
    }
}

#[async_trait]
impl Channel for OneSession {
    fn tag(&self) -> &ChannelTag {
        &TAG
    }

    fn now(&self) -> ChainPosition {
        *self.now.borrow()
    }

    async fn beyond(&self, height: u64) {
        let mut now = self.now.subscribe();
        drop(now.wait_for(|now| now.height > height).await);
    }

    fn service(&self, _name: &str) -> Result<Option<Service>, ChannelError> {
        Ok(None)
    }

    fn rules(&self) -> RulesVersion {
        RulesVersion::NEWEST
    }

    fn offer_of(&self, _service: &str, _supplier: Account) -> Result<Option<String>, ChannelError> {
        Ok(None)
    }

    fn staked(&self, _account: Account, _asset: &str) -> Result<Staked, ChannelError> {
        Ok(Staked {
            total: u64::MAX,
            reserved: 0,
        })
    }

    fn session(&self, id: &[u8]) -> Result<Option<SessionHeader>, ChannelError> {
        Ok((self.header.id == *id).then(|| self.header.clone()))
    }

    fn terms(&self, _session: &[u8]) -> Result<SessionTerms, ChannelError> {
        Ok(SessionTerms {
            difficulty: self.difficulty,
            bond_covers_claim: true,
        })
    }

    fn sample(&self, _session: &[u8], _supplier: Account) -> Result<Option<Sample>, ChannelError> {
        Ok(Some(Sample::default()))
    }

    fn sessions_of(&self, _account: Account) -> Result<Vec<SessionHeader>, ChannelError> {
        Ok(vec![self.header.clone()])
    }

    fn claimed(&self, _session: &[u8], _supplier: Account) -> Result<Option<Claimed>, ChannelError> {
        Ok(None)
    }

    fn outcome(&self, _session: &[u8], _supplier: Account) -> Result<Option<Settled>, ChannelError> {
        Ok(None)
    }

    async fn submit(&self, _key: &[u8], message: RelayMessage) -> Result<Code, ChannelError> {
        self.submitted.send_replace(Some(message));
        std::future::pending().await // later steps are not measured
    }

    async fn stake(&self, _asset: &str, _free: u64) -> Result<(), ChannelError> {
        Ok(())
    }

    async fn open_session(&self, _opening: OpenSession) -> Result<Code, ChannelError> {
        Ok(Code::Denied)
    }
}

/// Builds an unsigned request for the session and its supplier.
pub(crate) fn request(
    header: &SessionHeader,
    number: u64,
    payload_hash: &[u8],
) -> services::wire::relay::Request {
    services::wire::relay::Request {
        session: header.id.clone(),
        supplier: supplier().account().to_bytes(),
        number,
        payload_hash: Bytes::copy_from_slice(payload_hash),
    }
}
