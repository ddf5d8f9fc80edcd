//! Sends transactions to the contract and pays for gas.
//!
//! A round starts with the sender's confirmed nonce and waits for the transactions of the last round. If that takes too
//! long, it replaces them with a higher fee.

use std::sync::Arc;
use std::time::Duration;

use alloy_primitives::{B256, Bytes};
use prost::Message as _;
use serde_json::json;
use services::listeners::{EventError, EventStore};
use services::store::StoreError;
use tokio::time::Instant;

use super::fees::{Fees, PendingTransactions};
use super::transaction::Transaction;
use crate::ethereum::key::Key;
use crate::ethereum::providers::Providers;
use crate::ethereum::rpc::ProviderError;

/// Maximum number of pending transactions.
pub(super) const BATCH_MAX: usize = 32;
/// Ethereum's gas limit per transaction (EIP-7825).
const GAS_MAX: u64 = 1 << 24;
/// Key of [`PendingTransactions`] in the listener's store.
const SENT: &[u8] = b"payer";
/// Error texts with which nodes report a transaction that they already have.
const KNOWN: [&str; 3] = ["already known", "already imported", "known transaction"];
/// Error text with which nodes reject a replacement whose fee is too low.
const UNDERPRICED: &str = "underpriced";

/// Timeout for a transaction, in turns.
const TURNS_IN_BLOCK: u32 = 3;

/// The account that pays for gas.
pub(crate) struct Payer {
    key: Key,
    store: Arc<dyn EventStore>,
    /// Timeout for a transaction.
    wait_max: Duration,
    /// Maximum fee, in wei per gas.
    fee_max: u64,
    sent: Option<PendingTransactions>,
    /// When pending transactions may be replaced.
    replaces_from: Instant,
    /// Index of the provider to try first.
    turn: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Sent,
    /// The contract would revert: another agent has already made the call, or a precondition is not met.
    Refused,
}

/// An error that prevents sending calls.
#[derive(Debug, thiserror::Error)]
pub(super) enum PayError {
    #[error("provider {0}")]
    Provider(#[from] ProviderError),
    #[error(
        "cannot raise the fee of pending transactions above {0} wei per gas because of MaxFeePerGas; next: \
         wait for the gas price to fall, or raise MaxFeePerGas"
    )]
    TooExpensive(u64),
    #[error(transparent)]
    Event(#[from] EventError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Payer {
    /// Resumes from the stored record of sent transactions. `turn` is how long each agent has for a job before the next
    /// agent takes over.
    pub(crate) async fn open(
        key: Key,
        store: Arc<dyn EventStore>,
        turn: Duration,
        fee_max: u64,
    ) -> Result<Self, EventError> {
        let wait_max = TURNS_IN_BLOCK * turn;
        let record = store.get(SENT).await?;
        let sent = record.and_then(|record| PendingTransactions::decode(&record[..]).ok());
        Ok(Self {
            sent: sent.filter(|sent| sent.sender == key.address().as_slice()),
            replaces_from: Instant::now() + wait_max,
            key,
            store,
            wait_max,
            fee_max,
            turn: 0,
        })
    }

    /// Returns whether no transaction is pending, or the pending ones have timed out.
    pub(super) async fn is_free(&mut self, providers: &Providers) -> Result<bool, ProviderError> {
        self.turn += 1;
        let Some(sent) = &self.sent else {
            return Ok(true);
        };
        let (next, replaces_from) = (sent.next, self.replaces_from);
        Ok(self.mined(providers).await? >= next || replaces_from <= Instant::now())
    }

    /// Sends these calls and returns their results. Stops at the first error.
    pub(super) async fn send(
        &mut self,
        providers: &Providers,
        calls: &[Vec<u8>],
    ) -> Result<Vec<Outcome>, PayError> {
        let first = self.mined(providers).await?;
        let before = self.sent.clone().filter(|sent| sent.end > first);
        let fees = self.fees(providers, before.as_ref(), first).await?;
        let end = before.map_or(first, |before| before.end);
        let (mut nonce, mut outcomes) = (first, Vec::new());
        for data in calls {
            let Some(gas) = self.estimate(providers, data).await? else {
                outcomes.push(Outcome::Refused);
                continue;
            };
            let transaction = Transaction {
                chain_id: providers.chain_id,
                nonce,
                tip: fees.tip,
                fee_max: fees.total,
                gas,
                to: providers.contract,
                data,
            };
            let signed = transaction.sign(&self.key);
            nonce += 1;
            let sent = PendingTransactions {
                sender: self.key.address().to_vec(),
                next: nonce,
                tip: fees.tip,
                total: fees.total,
                end: nonce.max(end),
            };
            self.submit(providers, signed, sent).await?;
            outcomes.push(Outcome::Sent);
        }
        Ok(outcomes)
    }

    async fn submit(
        &mut self,
        providers: &Providers,
        signed: Vec<u8>,
        sent: PendingTransactions,
    ) -> Result<(), PayError> {
        let (before, fees) = (self.sent.clone(), sent.fees());
        // Persist first, so that a crash cannot lose the fee that was offered.
        self.save(Some(sent)).await?;
        self.replaces_from = Instant::now() + self.wait_max;
        let params = json!([Bytes::from(signed)]);
        let response = providers.query_one::<B256>(self.turn, "eth_sendRawTransaction", params);
        match response.await {
            Err(ProviderError::Refused(why)) if KNOWN.iter().any(|known| why.contains(known)) => Ok(()),
            Err(ProviderError::Refused(why)) if why.contains(UNDERPRICED) => {
                if fees.is_highest(self.fee_max) {
                    return Err(PayError::TooExpensive(fees.total));
                }
                // The next attempt pays more.
                self.replaces_from = Instant::now();
                Err(ProviderError::Refused(why).into())
            }
            Err(ProviderError::Refused(why)) => {
                self.save(before).await?;
                Err(ProviderError::Refused(why).into())
            }
            response => Ok(response.map(drop)?),
        }
    }

    async fn save(&mut self, sent: Option<PendingTransactions>) -> Result<(), EventError> {
        if self.sent != sent {
            let record = sent.as_ref().map_or_default(PendingTransactions::encode_to_vec);
            self.store.set(SENT, &record).await?;
            self.sent = sent;
        }
        Ok(())
    }

    /// Returns the sender's confirmed nonce. With a wrong nonce, transactions would stay pending and the fee would keep
    /// rising.
    async fn mined(&self, providers: &Providers) -> Result<u64, ProviderError> {
        let params = json!([self.key.address(), "latest"]);
        providers.agreed_number("eth_getTransactionCount", params).await
    }

    /// Returns fees that exceed those of any pending transactions from nonce `first` onwards.
    async fn fees(
        &self,
        providers: &Providers,
        sent: Option<&PendingTransactions>,
        first: u64,
    ) -> Result<Fees, ProviderError> {
        let price = providers.agreed_number("eth_gasPrice", json!([])).await?;
        let tip = providers
            .agreed_number("eth_maxPriorityFeePerGas", json!([]))
            .await?;
        let today = Fees::from_prices(tip, price, self.fee_max);
        let Some(sent) = sent else {
            return Ok(today);
        };
        if sent.next <= first {
            return Ok(today.following(sent.fees()).up_to(self.fee_max));
        }
        let raised = today.replacing(sent.fees(), self.fee_max).up_to(self.fee_max);
        tracing::warn!(
            "transactions from {} are still pending; replacing them with a fee of up to {} wei per gas",
            self.key.address(),
            raised.total
        );
        Ok(raised)
    }

    /// Estimates the gas. Returns `None` if the contract would revert.
    async fn estimate(&self, providers: &Providers, data: &[u8]) -> Result<Option<u64>, ProviderError> {
        let data = Bytes::copy_from_slice(data);
        let call = json!([{"from": self.key.address(), "to": providers.contract, "data": data}]);
        match providers.agreed_number("eth_estimateGas", call).await {
            // Add a margin, since the state may change before the call is executed.
            Ok(gas) => Ok(Some(gas.saturating_add(gas / 4).min(GAS_MAX))),
            Err(ProviderError::Refused(why)) => {
                tracing::debug!("the contract would revert a call: {why}");
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use alloy_primitives::U64;
    use alloy_rlp::{Decodable, Header};
    use axum::Router;
    use parking_lot::Mutex;
    use serde_json::Value;
    use services::modules::resolution::release::OutsideContract;
    use tokio::net::TcpListener;

    use super::*;
    use crate::ethereum::providers::Confirmations;
    use crate::ethereum::rpc::Provider;
    use crate::testing::Disk;

    const GWEI: u64 = 1_000_000_000;
    /// A node that accepts a replacement transaction only if it pays a tenth more.
    struct Pool {
        price: u64,
        /// Nonce of the next transaction to be mined.
        nonce: u64,
        /// Fees of pending transactions, by nonce.
        pending: BTreeMap<u64, Fees>,
    }

    impl Pool {
        fn take(&mut self, transaction: &Bytes) -> Result<Value, &'static str> {
            let mut fields = &transaction[1..];
            Header::decode(&mut fields).unwrap();
            let [_, nonce, tip, total] = [(); 4].map(|()| <u64 as Decodable>::decode(&mut fields).unwrap());
            let is_more = |new: u64, old: u64| new > old && new * 10 >= old * 11;
            let old = self.pending.get(&nonce);
            if old.is_some_and(|old| !is_more(tip, old.tip) || !is_more(total, old.total)) {
                return Err("replacement transaction underpriced");
            }
            self.pending.insert(nonce, Fees { tip, total });
            Ok(json!(B256::ZERO))
        }

        fn respond(&mut self, request: &Value) -> Value {
            let result = match request["method"].as_str().unwrap() {
                "eth_getTransactionCount" => Ok(json!(U64::from(self.nonce))),
                "eth_gasPrice" => Ok(json!(U64::from(self.price))),
                "eth_maxPriorityFeePerGas" => Ok(json!("0x1")),
                "eth_estimateGas" => Ok(json!("0x5208")),
                "eth_sendRawTransaction" => {
                    self.take(&serde_json::from_value(request["params"][0].clone()).unwrap())
                }
                other => panic!("{other}"),
            };
            match result {
                Ok(result) => json!({"jsonrpc": "2.0", "id": request["id"], "result": result}),
                Err(why) => {
                    json!({"jsonrpc": "2.0", "id": request["id"], "error": {"code": -32000, "message": why}})
                }
            }
        }
    }

    fn pool(price: u64, nonce: u64) -> Arc<Mutex<Pool>> {
        Arc::new(Mutex::new(Pool {
            price,
            nonce,
            pending: BTreeMap::new(),
        }))
    }

    async fn provider(pool: &Arc<Mutex<Pool>>) -> Provider {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider = Provider::new(&format!("http://{}", listener.local_addr().unwrap()));
        let shared = Arc::clone(pool);
        let node = Router::new().fallback(move |request: axum::body::Bytes| {
            let request = serde_json::from_slice(&request).unwrap();
            let response = shared.lock().respond(&request).to_string();
            async move { response }
        });
        tokio::spawn(async move { axum::serve(listener, node).await });
        provider.unwrap()
    }

    fn providers(all: Vec<Provider>) -> Providers {
        let contract = OutsideContract {
            chain_id: 1,
            address: [7; 20],
            channel: None,
        };
        Providers::new(all, &contract, Confirmations::Finalized)
    }

    async fn node(price: u64) -> (Arc<Mutex<Pool>>, Providers) {
        let pool = pool(price, 5);
        let provider = provider(&pool).await;
        (pool, providers(vec![provider]))
    }

    /// Returns a payer that replaces transactions immediately.
    async fn payer(disk: &Arc<Disk>) -> Payer {
        let disk: Arc<dyn EventStore> = Arc::<Disk>::clone(disk);
        let opened = Payer::open(Key::from_number(1), disk, Duration::ZERO, 200 * GWEI);
        opened.await.unwrap()
    }

    #[tokio::test]
    async fn restart_replaces_pending_transaction_despite_cheaper_gas() {
        let disk = Arc::<Disk>::default();
        let (pool, providers) = node(20 * GWEI).await;
        payer(&disk).await.send(&providers, &[vec![1]]).await.unwrap();
        pool.lock().price = GWEI;
        let mut again = payer(&disk).await;
        assert!(again.is_free(&providers).await.unwrap());
        let sent = again.send(&providers, &[vec![1]]).await.unwrap();
        assert_eq!(sent, [Outcome::Sent]);
        assert_eq!(pool.lock().pending[&5].total, 50 * GWEI);
    }

    /// Transactions with a nonce far in the future stay pending, and their replacements would pay ever higher fees.
    #[tokio::test]
    async fn single_provider_cannot_set_the_next_nonce() {
        let (good, byzantine) = (pool(GWEI, 5), pool(GWEI, 1 << 40));
        let all = vec![
            provider(&byzantine).await,
            provider(&good).await,
            provider(&good).await,
        ];
        let (providers, mut payer) = (providers(all), payer(&Arc::default()).await);
        for nonce in 5..9 {
            good.lock().nonce = nonce;
            assert!(payer.is_free(&providers).await.unwrap());
            payer.send(&providers, &[vec![1]]).await.unwrap();
        }
        let mut sent = good.lock().pending.clone();
        sent.append(&mut byzantine.lock().pending);
        assert!(sent.keys().copied().eq(5..9), "{sent:?}");
        assert!(sent.values().all(|fees| fees.total == 2 * GWEI), "{sent:?}");
    }

    #[tokio::test]
    async fn fee_does_not_rise_for_dropped_transactions() {
        let (pool, providers) = node(20 * GWEI).await;
        let mut payer = payer(&Arc::default()).await;
        payer
            .send(&providers, &[vec![1], vec![2], vec![3]])
            .await
            .unwrap();
        pool.lock().pending.clear();
        let mut paid = Vec::new();
        for nonce in 5..9 {
            pool.lock().nonce = nonce;
            assert!(payer.is_free(&providers).await.unwrap());
            payer.send(&providers, &[vec![1]]).await.unwrap();
            paid.push(pool.lock().pending[&nonce].total / GWEI);
        }
        assert_eq!(paid, [50, 50, 50, 40]);
    }

    #[tokio::test]
    async fn fee_rises_to_maximum_for_unrecorded_pending_transaction() {
        let unknown = Fees {
            tip: 40 * GWEI,
            total: 40 * GWEI,
        };
        let (pool, providers) = node(GWEI).await;
        pool.lock().pending.insert(5, unknown);
        let mut payer = payer(&Arc::default()).await;
        let mut refusals = 0;
        let error = loop {
            match payer.send(&providers, &[vec![1]]).await {
                Err(PayError::Provider(_)) => refusals += 1,
                Err(error) => break error,
                Ok(_) => {}
            }
            assert!(payer.is_free(&providers).await.unwrap());
        };
        assert!(refusals > 3, "{refusals}");
        assert!(error.to_string().contains("MaxFeePerGas"), "{error}");
        let last = pool.lock().pending[&5].total;
        assert!((182 * GWEI..=200 * GWEI).contains(&last), "{last}");
    }
}
