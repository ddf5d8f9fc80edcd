//! Watches a channel that holds funds on two ordering channels. The watcher refutes old states, and copies to each ledger the
//! disputes and states of the other ledger.

use std::error::Error;

use futures::StreamExt as _;
use services::Code;
use services::member::Member;
use services::swaps::{SwapError, SwapLedger, Swaps};
use services::watch::{AdjudicatorEventKind, Ct, MultiLedgerState, Transaction, Watcher as _};
use services::wire::settlement::{Balances, Signed};

/// The members share one account, and each follows one ordering channel.
pub fn connect(members: &[Member]) -> Result<Swaps, SwapError> {
    let ledger = |member: &Member| SwapLedger::new(member.channel().as_str(), member.payments(), &[]);
    Swaps::start(members.iter().map(ledger).collect())
}

/// `params` has both signatures. Returns the payouts of both ledgers.
pub async fn run(
    swaps: &Swaps,
    first: MultiLedgerState,
    params: Signed,
    next: Transaction,
) -> Result<Balances, Box<dyn Error>> {
    let id = first.agreement().ok_or("malformed params")?.id().clone();
    let (watcher, mut payout) = (swaps.watcher(), Balances::default());
    let started = watcher.start_watching_multi_ledger_channel(Ct::new(), first);
    let (states, mut subscription) = started.await?;
    let code = watcher
        .open(Ct::new(), &id, params.leader, params.follower)
        .await?;
    if code != Code::Ok {
        return Err(format!("a ledger has rejected the channel with {code}").into());
    }
    states.publish(Ct::new(), next).await?;
    while let Some(event) = subscription.event_stream().next().await {
        if let AdjudicatorEventKind::Concluded { paid } = event.kind {
            payout = paid;
            watcher.stop_watching(Ct::new(), id.clone()).await?;
        }
    }
    subscription.err().map_or(Ok(payout), |error| Err(error.into()))
}
