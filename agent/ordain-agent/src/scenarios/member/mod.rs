//! The honest member, which uses its agent through the API and follows the agent's advice.

mod admin;
pub(super) mod application;
mod intentions;
pub(super) mod keys;
pub(super) mod names;
mod orders;
mod payments;
mod swaps;

use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use services::Account;
use tonic::Status;

use super::api::Api;
use super::books::Books;
use super::intentions::Kind;
use super::network::{CHANNELS, Network};
use crate::api::v1::ChannelRequest;

pub(super) use admin::{request_session, start_gateway};

/// The member's deposit in each payment channel.
pub(super) const DEPOSIT: u64 = 100;
/// The amount that the member stakes to sell a service.
pub(super) const STAKE: u64 = 5;

/// An action ends at its first failed call.
pub(super) type Done = Result<(), Status>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Transfer,
    Issue,
    Redeem,
    CancelOrder,
    Open,
    Pay,
    PayByName,
    Finish,
    RequestPayment,
    OpenSub,
    SettleSub,
    OpenSwap,
    Exchange,
    WithdrawOffer,
    FinishSwap,
    Sell,
    Vote,
    ChangeSetup,
    UseModule,
    Read,
}

/// A user of a running agent. It keeps the agent's files open, so only tasks on the agent's runtime hold one.
#[derive(Clone)]
pub(super) struct User {
    pub(super) api: Api,
    pub(super) account: Account,
    pub(super) books: Arc<Mutex<Books>>,
    pub(super) network: Arc<Network>,
}

impl User {
    /// `random` determines amounts and choices.
    pub(super) fn act(self, action: Action, random: u64) -> BoxFuture<'static, Done> {
        match action {
            Action::Transfer => Box::pin(self.intend(Kind::Transfer, random)),
            Action::Issue => Box::pin(self.intend(Kind::Issue, random)),
            Action::Redeem => Box::pin(self.intend(Kind::Redeem, random)),
            Action::CancelOrder => Box::pin(self.cancel_order()),
            Action::Open => Box::pin(self.open()),
            Action::Pay => Box::pin(self.intend(Kind::Pay, random)),
            Action::PayByName => Box::pin(self.pay_by_name(random)),
            Action::Finish => Box::pin(self.finish()),
            Action::RequestPayment => Box::pin(self.request_payment(200 + random % 800)),
            Action::OpenSub => Box::pin(self.open_sub()),
            Action::SettleSub => Box::pin(self.settle_sub()),
            Action::OpenSwap => Box::pin(self.open_swap()),
            Action::Exchange => Box::pin(self.exchange()),
            Action::WithdrawOffer => Box::pin(self.withdraw_offer()),
            Action::FinishSwap => Box::pin(self.end_swaps("Swaps/FinishSwapChannel")),
            Action::Sell => Box::pin(self.sell()),
            Action::Vote => Box::pin(self.vote(random)),
            Action::ChangeSetup => Box::pin(self.change_setup()),
            Action::UseModule => Box::pin(self.use_module(random)),
            Action::Read => Box::pin(self.read()),
        }
    }
}

fn channel() -> String {
    CHANNELS[0].to_owned()
}

fn in_channel() -> ChannelRequest {
    ChannelRequest { channel: channel() }
}
