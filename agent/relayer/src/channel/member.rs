//! The agent's implementation of [`Channel`].

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use hoist_futures::hoist_futures;
use services::member::Member;
use services::modules::{RulesVersion, asset, relay};
use services::replica::gate::Gate;
use services::replica::{Position, Replica};
use services::submit::Submitter;
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{
    Claimed, CommitMessage, OpenSession, RelayMessage, Sample, Service, SessionHeader, SessionTerms, Settled,
    Signed, Stake, Staked,
};
use services::{Account, ChannelTag, Code, StateTx};
use tokio::sync::watch;

use super::{ChainPosition, Channel, ChannelError};

/// Maximum number of sessions returned by one query.
const LISTED_MAX: usize = 1000;

/// Opens a session with the next order number of the account.
pub type Open = Arc<dyn Fn(OpenSession) -> BoxFuture<'static, Result<Code, ChannelError>> + Send + Sync>;

/// A member's access to the channel.
#[derive(Clone)]
pub struct MemberChannel {
    replica: Replica,
    submitter: Submitter,
    gate: Gate,
    open: Open,
    /// `None` if the agent manages its own order numbers and stake.
    member: Option<Member>,
    position: watch::Receiver<Position>,
}

impl MemberChannel {
    /// Creates a channel that opens sessions with the account of `member`.
    pub fn new(member: &Member) -> Self {
        let buyer = member.clone();
        let open: Open = Arc::new(move |opening| {
            let member = buyer.clone();
            Box::pin(async move {
                let body = |number| OpenSession { number, ..opening };
                let message = |order| RelayMessage {
                    kind: Some(Kind::OpenSession(order)),
                };
                Ok(member.order(relay::OPEN_SESSION, body, message).await?)
            })
        });
        Self::with_open(member, open)
    }

    /// Creates a channel for `member` that opens sessions through `open`.
    pub fn with_open(member: &Member, open: Open) -> Self {
        let (replica, submitter) = (member.replica().clone(), member.submitter().clone());
        Self {
            member: Some(member.clone()),
            ..Self::of_parts(replica, submitter, open)
        }
    }

    /// Creates a channel for an agent that manages its own order numbers.
    pub fn of_parts(replica: Replica, submitter: Submitter, open: Open) -> Self {
        Self {
            position: replica.position(),
            gate: submitter.gate().clone(),
            replica,
            submitter,
            open,
            member: None,
        }
    }

    fn read<T>(&self, read: impl FnOnce(&StateTx<'_>) -> T) -> Result<T, ChannelError> {
        Ok(self.replica.read(read)?)
    }
}

/// Tops up the member's free stake to `free`, limited by its balance.
async fn stake(member: &Member, asset: &str, free: u64) -> Result<(), ChannelError> {
    let account = member.account();
    let amount = member.replica().read(|state| {
        let missing = free.saturating_sub(relay::staked(state, account, asset).free());
        missing.min(asset::balance(state, account, asset))
    })?;
    if amount == 0 {
        return Ok(());
    }
    let stake = |number| Stake {
        number,
        asset: asset.to_owned(),
        amount,
    };
    let message = |order| RelayMessage {
        kind: Some(Kind::Stake(order)),
    };
    member.order(relay::STAKE, stake, message).await?;
    Ok(())
}

#[async_trait]
#[hoist_futures]
impl Channel for MemberChannel {
    fn tag(&self) -> &ChannelTag {
        self.replica.channel()
    }

    fn now(&self) -> ChainPosition {
        let position = self.position.borrow();
        ChainPosition {
            height: position.height,
            beat: position.beat,
        }
    }

    fn is_current(&self, beats: u64) -> bool {
        self.gate.check_within(beats).is_ok()
    }

    async fn beyond(&self, height: u64) {
        let mut position = self.position.clone();
        let further = position.wait_for(|position| position.height > height);
        let is_over = further.await.is_err();
        if is_over {
            std::future::pending::<()>().await; // the agent is stopping
        }
    }

    fn service(&self, name: &str) -> Result<Option<Service>, ChannelError> {
        self.read(|state| relay::service(state, name))
    }

    fn rules(&self) -> RulesVersion {
        self.position.borrow().rules
    }

    fn offer_of(&self, service: &str, supplier: Account) -> Result<Option<String>, ChannelError> {
        self.read(|state| relay::offer_of(state, service, supplier))
    }

    fn staked(&self, account: Account, asset: &str) -> Result<Staked, ChannelError> {
        self.read(|state| relay::staked(state, account, asset))
    }

    fn session(&self, id: &[u8]) -> Result<Option<SessionHeader>, ChannelError> {
        self.read(|state| relay::session(state, id))
    }

    fn terms(&self, session: &[u8]) -> Result<SessionTerms, ChannelError> {
        self.read(|state| relay::terms(state, session))
    }

    fn sample(&self, session: &[u8], supplier: Account) -> Result<Option<Sample>, ChannelError> {
        self.read(|state| relay::sample(state, session, supplier))
    }

    fn uncommitted(&self, supplier: Account) -> Result<Vec<SessionHeader>, ChannelError> {
        self.read(|state| relay::uncommitted(state, supplier, LISTED_MAX))
    }

    async fn commit(&self, key: &[u8], commit: Signed) -> Result<Code, ChannelError> {
        let message = CommitMessage { commit: Some(commit) };
        Ok(self
            .submitter
            .submit_unrecorded(key, relay::NAME, &message)
            .await?)
    }

    fn sessions_of(&self, account: Account) -> Result<Vec<SessionHeader>, ChannelError> {
        self.read(|state| relay::sessions_of(state, account, LISTED_MAX))
    }

    fn claimed(&self, session: &[u8], supplier: Account) -> Result<Option<Claimed>, ChannelError> {
        self.read(|state| relay::claimed(state, session, supplier))
    }

    fn outcome(&self, session: &[u8], supplier: Account) -> Result<Option<Settled>, ChannelError> {
        self.read(|state| relay::outcome(state, session, supplier))
    }

    async fn submit(&self, key: &[u8], message: RelayMessage) -> Result<Code, ChannelError> {
        Ok(self.submitter.submit(key, relay::NAME, &message).await?)
    }

    async fn stake(&self, asset: &str, free: u64) -> Result<(), ChannelError> {
        match &self.member {
            Some(member) => stake(member, asset, free).await,
            None => Ok(()),
        }
    }

    async fn open_session(&self, opening: OpenSession) -> Result<Code, ChannelError> {
        (self.open)(opening).await
    }
}
