//! The arbitrator's view of swap channels. Each ledger's arbitrator supervises that ledger's half as a payment channel
//! with one asset and no locks. The ledger pays out automatically, so there is nothing to resolve.

use async_trait::async_trait;
use prost::Message as _;

use super::machine::Stage;
use super::overview::OpenContract;
use super::status::Findings;
use super::times::Times;
use crate::wire::arbitrator::ClosedChannel;
use state::fold::StateTx;
use state::modules::swap_channel::{self, Agreement};
use state::replica::Replica;
use state::store::StoreError;
use state::wire::settlement::{Balances, Dispute, LedgerState, Params, Part};
use state::wire::swap_channel::SwapChannel;
use state::wire::swap_channel::swap_channel_message::Kind;

/// A member's swap channel, as seen by the arbitrator for one of its ledgers.
#[async_trait]
pub(crate) trait SwapHalf: Send + Sync {
    fn status(&self) -> SwapStatus;
    /// Stops signing and returns the message that closes this half, unless it is already being closed.
    async fn close(&self) -> Result<Option<Kind>, StoreError>;
    /// Returns the message that shortens the dispute, once it is safe to send.
    fn waiver(&self) -> Option<Kind>;
    /// Waits until the swap channel or one of its ledgers may have changed.
    async fn changed(&mut self);
}

pub(crate) struct SwapStatus {
    pub(crate) agreement: Agreement,
    /// Index of the arbitrator's ledger in the agreement.
    pub(crate) ledger_index: usize,
    pub(crate) part: Part,
    pub(crate) partner_name: String,
    /// Version of the member's latest complete state.
    pub(crate) version: u64,
    pub(crate) must_close: bool,
    /// The member may have lost its latest state and has not recovered it yet.
    pub(crate) is_unchecked: bool,
}

/// Returns the terms of one ledger's half as payment channel params.
pub(crate) fn half_params(agreement: &Agreement, ledger_index: usize) -> Params {
    let terms = &agreement.ledgers()[ledger_index];
    Params {
        leader: agreement.account(Part::Leader).to_bytes(),
        follower: agreement.account(Part::Follower).to_bytes(),
        assets: vec![terms.asset.clone()],
        first: Some(half(agreement.first(), ledger_index)),
        window: terms.window,
        ..Params::default()
    }
}

fn half(balances: &Balances, ledger_index: usize) -> Balances {
    Balances {
        leader: vec![balances.leader[ledger_index]],
        follower: vec![balances.follower[ledger_index]],
    }
}

impl SwapStatus {
    pub(super) fn findings(&self, replica: &Replica) -> Result<Findings, StoreError> {
        let agreement = &self.agreement;
        let channel = replica.read(|state| swap_channel::find(state, agreement.id()))?;
        // A half that was never opened is closed like an open one, to invalidate the signed params.
        let channel = channel.unwrap_or_default();
        let Some(dispute) = &channel.dispute else {
            return Ok(Findings::new(Stage::Open));
        };
        if channel.is_cancelled() {
            return Ok(Findings::new(Stage::Void));
        }
        let state = agreement.state_or_first(channel.registered());
        let ledger = LedgerState {
            version: state.version,
            balances: state.balances.map(|balances| half(&balances, self.ledger_index)),
            ..LedgerState::default()
        };
        let closing = replica.swap_closing(agreement.id())?;
        let first = closing.and_then(|event| SwapChannel::decode(event.data).ok());
        let paid = ledger.balances.clone().filter(|_| channel.is_closed);
        Ok(Findings {
            stage: if state.r#final {
                Stage::Agreed
            } else {
                Stage::Disputed
            },
            params: Some(half_params(agreement, self.ledger_index)),
            dispute: (!channel.is_closed).then(|| Dispute {
                ledger: Some(ledger.clone()),
                ..Dispute::default()
            }),
            ledger,
            first_shown: first.map(|first| agreement.state_or_first(first.registered()).version),
            paid: paid.unwrap_or_default(),
            has_own_request: dispute
                .closer
                .as_ref()
                .is_some_and(|closer| closer.part() == self.part),
        })
    }
}

/// Returns the balance of a swap channel from the history as an open contract, or `None` if the balance has been paid
/// out.
pub(super) fn open_contract(state: &StateTx<'_>, closed: ClosedChannel) -> Option<OpenContract> {
    let channel = swap_channel::find(state, &closed.id).filter(|channel| !channel.is_closed)?;
    let (dispute, times) = (channel.dispute?, Times::read(state, 0));
    let is_urgent = closed.version < closed.own_version && times.now <= dispute.end;
    let (last, next) = if is_urgent {
        (
            dispute.end,
            "an old state was registered; the agent refutes it with the newest one",
        )
    } else {
        (dispute.last, "paid out when the swap channel's dispute ends")
    };
    let balance = closed.contracts.into_iter().next()?;
    Some(OpenContract {
        id: closed.id,
        what: "balance",
        asset: balance.asset,
        amount: balance.amount,
        left: Some(times.until(last + 1)).filter(|left| !left.is_zero()),
        next,
        is_due: is_urgent,
        is_urgent,
    })
}
