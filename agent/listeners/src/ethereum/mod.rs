//! The `eth_deposits` listener, which handles ether deposits and redemptions.
//!
//! ```text
//! escrow contract ─► Providers, compared ─► Deposits ─► votes for `credit_account`
//!        ▲                                     │ which redemptions are paid
//!        └── agents with a PayerKey ◄── Redeemer ◄── redemptions, signatures of the voters
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `settings`, `key`, `address` | the listener's settings |
//! | `rpc` | one provider |
//! | `providers` | queries to all providers, and which responses to wait for |
//! | `contract` | calls and events of `contract/Escrow.sol` |
//! | `reader` | plans the next query and evaluates the responses; pure |
//! | `deployment` | the default first block |
//! | `deposits` | persists and reports deposits |
//! | `redeemer` | signatures for redemptions, and their calls to the contract |
//! | `funds` | checks that the contract covers the channel's liabilities |
//! | `blocks`, `range_set` | shared data types |
//!
//! Specified in `docs/spec/services.md` §3.6. See `docs/services/ethereum.md` for the operator guide.

mod address;
mod blocks;
mod contract;
mod deployment;
mod deposits;
mod funds;
mod key;
mod providers;
mod range_set;
mod reader;
mod redeemer;
mod rpc;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use services::listeners::{EventStore, ListenError, Service, Settings};
use services::modules::resolution::release::contract_of;
use services::modules::setup;
use services::replica::Replica;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use deposits::{Chain, Deposits, Escrow};
use funds::FundsCheck;
use providers::Providers;
use redeemer::{Payer, Redeemer, lists};
use settings::EthereumSettings;

pub use address::{AddressError, parse_address};
pub use contract::ESCROW;
pub use rpc::{Provider, ProviderError};
pub(crate) use settings::FILES;

pub const NAME: &str = "eth_deposits";

/// Runs the listener until it is cancelled.
pub(crate) async fn listen(
    ct: CancellationToken,
    service: Service,
    store: Arc<dyn EventStore>,
) -> Result<(), ListenError> {
    let span = service.log.clone();
    let run = async {
        let settings = read(&service.settings)?;
        let escrow = escrow(&service.replica, &settings.asset)?;
        // Boxed, since the future is large.
        Box::pin(run(service, store, settings, escrow)).await
    };
    ct.run_until_cancelled(run.instrument(span))
        .await
        .unwrap_or(Err(ListenError::Cancelled))
}

/// Signs new voter lists for the contract until it is cancelled. `service` comes from
/// [`Listeners::service`](services::listeners::Listeners::service), with the settings of this listener.
///
/// The listener signs the lists itself while its organisation is a voter. A binary must also run this function, because
/// a removed voter has to sign the next list: the contract accepts a list only with enough signatures from the previous
/// voters.
pub async fn sign_lists(ct: CancellationToken, service: Service) -> Result<(), ListenError> {
    let run = async {
        let settings = read(&service.settings)?;
        let escrow = escrow(&service.replica, &settings.asset)?;
        lists::sign_all(&service, &escrow, &settings.release_keys).await
    };
    let run = run.instrument(service.log.clone());
    ct.run_until_cancelled(run)
        .await
        .unwrap_or(Err(ListenError::Cancelled))
}

pub(crate) fn check(settings: &Settings) -> Result<(), ListenError> {
    read(settings).map(drop)
}

fn read(settings: &Settings) -> Result<EthereumSettings, ListenError> {
    EthereumSettings::read(settings).map_err(|error| ListenError::Failed(error.to_string()))
}

/// Looks up an asset's escrow contract in the channel's setup.
fn escrow(replica: &Replica, asset: &str) -> Result<Escrow, ListenError> {
    let next = replica.position().borrow().height;
    let found = replica.read(|state| {
        let setup = setup::for_block(state, next);
        contract_of(state, &setup, replica.channel(), asset)
    });
    let found = found.map_err(|error| ListenError::Failed(error.to_string()))?;
    let contract = found.ok_or_else(|| {
        ListenError::Failed(format!(
            "the channel has no contract-backed asset named {asset}; next: add the asset to the channel's \
             setup, or correct the Asset setting"
        ))
    })?;
    Ok(Escrow {
        asset: asset.to_owned(),
        contract,
    })
}

async fn run(
    service: Service,
    store: Arc<dyn EventStore>,
    settings: EthereumSettings,
    escrow: Escrow,
) -> Result<(), ListenError> {
    let providers = Providers::new(settings.providers, &escrow.contract, settings.confirmations);
    let providers = Arc::new(providers);
    let (names, interval) = (providers.names(), settings.interval);
    let mut start = settings.start;
    if !service
        .settings
        .keys()
        .any(|name| name.eq_ignore_ascii_case("FirstBlock"))
        && !deposits::has_started(&*store).await?
    {
        start.first_block = deployment::first_block(&providers).await;
    }
    let (chain, progress) = (Arc::clone(&providers), service.progress.clone());
    let deposits = Deposits::open(escrow.clone(), chain, names, Arc::clone(&store), start, progress);
    let deposits = deposits.await?;
    let payer = match settings.payer {
        Some(key) => Some(Payer::open(key, store, settings.turn, settings.fee_max).await?),
        None => None,
    };
    let funds = FundsCheck::new(service.clone(), escrow.asset.clone(), Arc::clone(&providers));
    let keys = settings.release_keys;
    let back = Redeemer::new(
        service.clone(),
        escrow.clone(),
        providers,
        (keys.clone(), payer),
        (interval, settings.turn),
    );
    let back = back.run(deposits.seen());
    let reading = read_loop(deposits, funds, interval);
    let signing = lists::sign_all(&service, &escrow, &keys);
    // An error in one task stops all three, and they are restarted together.
    tokio::select! {
        ended = back => ended,
        ended = signing => ended,
        ended = reading => ended,
    }
}

async fn read_loop<C: Chain>(
    mut deposits: Deposits<C>,
    mut funds: FundsCheck,
    interval: Duration,
) -> Result<(), ListenError> {
    loop {
        if let Some(block) = deposits.catch_up().await? {
            let released = deposits.seen().borrow().released.clone();
            funds.check_if_due(block, &released).await;
        }
        sleep(interval).await;
    }
}

/// The providers are shared with the redeemer.
impl<C: Chain> Chain for Arc<C> {
    fn heads(&self) -> impl Future<Output = Vec<Result<u64, rpc::ProviderError>>> + Send {
        (**self).heads()
    }

    fn blocks(
        &self,
        first: u64,
        last: u64,
    ) -> impl Future<Output = Vec<Result<blocks::Blocks, rpc::ProviderError>>> + Send {
        (**self).blocks(first, last)
    }
}
