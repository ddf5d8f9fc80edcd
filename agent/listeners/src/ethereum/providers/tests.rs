//! Tests a listener with three local providers, some of which are faulty.

use std::sync::Arc;

use alloy_sol_types::SolEvent as _;
use axum::Router;
use axum::body::Bytes;
use axum::http::StatusCode;
use services::account::ChannelTag;
use services::listeners::{EventStore, Progress};
use tokio::net::TcpListener;
use tokio::time::{advance, timeout};

use super::*;
use crate::ethereum::contract::abi::Deposited;
use crate::ethereum::deposits::{Deposits, Escrow, Start};
use crate::testing::Disk;

/// Test timeout, shorter than the timeout for a single call.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Number of the newest block.
const NEWEST: u8 = 99;
/// Number of the block with the only deposit.
const PAID: u8 = 50;
const CONTRACT: [u8; 20] = [7; 20];

#[derive(Clone, Copy)]
enum Health {
    Good,
    /// Accepts requests and never responds.
    Silent,
    /// A proxy reports that the provider is down.
    Off,
    /// Reports that the chain rejects every call.
    Refusing,
    /// Returns malformed responses.
    Broken,
    /// Has pruned old receipts, and returns empty results for them.
    Pruned,
    /// Serves at most five blocks per query.
    Narrow,
    /// Reports an unbounded fee.
    Greedy,
    /// Reports that the contract's balance is zero.
    Denying,
    /// Returns this result or error for every contract call.
    Calls(&'static str),
}

/// The gas price.
const PRICE: u64 = 7;

/// The contract's balance at every block, in channel units.
const BALANCE: u64 = 500;

/// Returns the response of a node with this chain.
fn result(method: &str, params: &Value) -> Value {
    let hash = |number: u8| B256::repeat_byte(number);
    let paid = json!({
        "address": Address::from(CONTRACT), "blockNumber": U64::from(PAID), "logIndex": "0x0",
        "topics": [Deposited::SIGNATURE_HASH, hash(0xaa)], "data": format!("0x{:064x}", 500),
        "transactionHash": hash(0xbb),
    });
    match method {
        "eth_chainId" => json!("0x1"),
        "eth_getBlockByNumber" => {
            let number = serde_json::from_value::<U64>(params[0].clone());
            let number = number.map_or(NEWEST, |number| number.to::<u8>());
            let transactions = if number.is_multiple_of(2) {
                vec![hash(number)]
            } else {
                Vec::new()
            };
            json!({
                "number": U64::from(number), "hash": hash(number + 1), "parentHash": hash(number),
                "transactions": transactions,
            })
        }
        "eth_getLogs" => {
            let block = |name: &str| {
                serde_json::from_value::<U64>(params[0][name].clone())
                    .unwrap()
                    .to::<u8>()
            };
            let range = block("fromBlock")..=block("toBlock");
            if range.contains(&PAID) {
                json!([paid])
            } else {
                json!([])
            }
        }
        "eth_getTransactionReceipt" => json!({"transactionHash": params[0], "logs": [paid]}),
        "eth_call" => json!("0x"),
        "eth_gasPrice" | "eth_getTransactionCount" => json!(U64::from(PRICE)),
        "eth_getBalance" => {
            assert_eq!(params[1], json!(U64::from(NEWEST)));
            json!(U256::from(BALANCE) * U256::from(UNIT) + U256::from(1))
        }
        _ => Value::Null,
    }
}

fn is_narrow(filter: &Value) -> bool {
    let block = |name: &str| {
        serde_json::from_value::<U64>(filter[name].clone())
            .unwrap()
            .to::<u64>()
    };
    block("toBlock") - block("fromBlock") < 5
}

fn rejection(request: &Value, message: &str) -> (StatusCode, String) {
    let error = json!({"code": -32602, "message": message});
    let response = json!({"jsonrpc": "2.0", "id": request["id"], "error": error});
    (StatusCode::OK, response.to_string())
}

async fn respond(health: Health, request: Bytes) -> (StatusCode, String) {
    match health {
        Health::Good
        | Health::Pruned
        | Health::Narrow
        | Health::Greedy
        | Health::Denying
        | Health::Calls(_) => {
            let request: Value = serde_json::from_slice(&request).unwrap();
            let (method, params) = (request["method"].as_str().unwrap(), &request["params"]);
            let result = match (health, method) {
                (Health::Pruned, "eth_getLogs") => json!([]),
                (Health::Pruned, "eth_getTransactionReceipt" | "eth_getBlockReceipts") => Value::Null,
                (Health::Greedy, "eth_gasPrice" | "eth_getTransactionCount") => json!(U64::MAX),
                (Health::Denying, "eth_getBalance") => json!("0x0"),
                (Health::Denying, "eth_call") => json!("0x01"),
                (Health::Calls(result), "eth_call") if result.starts_with("0x") => json!(result),
                (Health::Calls(message), "eth_call") => return rejection(&request, message),
                (Health::Narrow, "eth_getLogs") if !is_narrow(&params[0]) => {
                    return rejection(&request, "eth_getLogs is limited to a 5 range");
                }
                _ => result(method, params),
            };
            let response = json!({"jsonrpc": "2.0", "id": request["id"], "result": result});
            (StatusCode::OK, response.to_string())
        }
        Health::Silent => std::future::pending().await,
        Health::Off => (StatusCode::BAD_GATEWAY, String::new()),
        Health::Broken => (StatusCode::OK, "<html>".to_owned()),
        Health::Refusing => {
            let error = json!({"code": 3, "message": "execution reverted"});
            let response = json!({"jsonrpc": "2.0", "id": 0, "error": error});
            (StatusCode::OK, response.to_string())
        }
    }
}

async fn provider(health: Health) -> Provider {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let node = Router::new().fallback(move |request: Bytes| respond(health, request));
    tokio::spawn(async move { axum::serve(listener, node).await });
    Provider::new(&url).unwrap()
}

async fn providers(health: [Health; 3]) -> Providers {
    let mut all = Vec::new();
    for health in health {
        all.push(provider(health).await);
    }
    Providers::new(all, &contract(), Confirmations::Finalized)
}

fn contract() -> OutsideContract {
    OutsideContract {
        chain_id: 1,
        address: CONTRACT,
        channel: None,
    }
}

/// Creates a listener with providers of the given health.
async fn listener(health: [Health; 3], disk: &Arc<Disk>, progress: &Progress) -> Deposits<Providers> {
    let providers = providers(health).await;
    let escrow = Escrow {
        asset: "eth".to_owned(),
        contract: contract(),
    };
    let names = providers.names();
    let disk: Arc<dyn EventStore> = Arc::<Disk>::clone(disk);
    let opened = Deposits::open(escrow, providers, names, disk, Start::default(), progress.clone());
    opened.await.unwrap()
}

#[tokio::test]
async fn silent_provider_is_reported_and_delays_no_deposit() {
    let (disk, progress) = (Arc::<Disk>::default(), Progress::default());
    let health = [Health::Silent, Health::Good, Health::Good];
    let mut listener = listener(health, &disk, &progress).await;
    let read = timeout(TIMEOUT, listener.catch_up()).await;
    read.expect("the silent provider is not awaited").unwrap();
    assert_eq!(disk.wanted().len(), 1);
    let warnings = progress.warnings();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(
        warnings[0].contains("is not responding: timed out after "),
        "{warnings:?}"
    );
}

#[tokio::test]
async fn one_of_three_providers_cannot_credit_a_deposit() {
    let (disk, progress) = (Arc::<Disk>::default(), Progress::default());
    let mut alone = listener([Health::Off, Health::Good, Health::Off], &disk, &progress).await;
    alone.catch_up().await.unwrap();
    assert!(disk.wanted().is_empty());
    let mut two = listener([Health::Off, Health::Good, Health::Good], &disk, &progress).await;
    two.catch_up().await.unwrap();
    assert_eq!(disk.wanted().len(), 1);
}

/// Pruned providers must not count as a majority that saw no deposits.
#[tokio::test]
async fn pruned_providers_cause_no_skipped_deposits() {
    let (disk, progress) = (Arc::<Disk>::default(), Progress::default());
    let health = [Health::Pruned, Health::Good, Health::Pruned];
    let mut listener = listener(health, &disk, &progress).await;
    listener.catch_up().await.unwrap();
    assert!(!listener.seen().borrow().is_current);
    let warnings = progress.warnings();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(
        warnings[0].contains("has pruned the history of block 0"),
        "{warnings:?}"
    );
}

#[tokio::test]
async fn provider_with_small_range_limit_confirms_all_blocks() {
    let providers = providers([Health::Narrow, Health::Good, Health::Off]).await;
    let blocks = providers.blocks(0, u64::from(NEWEST)).await;
    assert_eq!(blocks[0], blocks[1]);
    assert_eq!(blocks[0].as_ref().unwrap().events.len(), 1);
}

#[tokio::test]
async fn no_provider_alone_sets_the_fee_or_the_nonce() {
    let two = providers([Health::Greedy, Health::Good, Health::Good]).await;
    let alone = providers([Health::Greedy, Health::Off, Health::Off]).await;
    for method in ["eth_gasPrice", "eth_getTransactionCount"] {
        assert_eq!(two.agreed_number(method, json!([])).await, Ok(PRICE));
        alone.agreed_number(method, json!([])).await.unwrap_err();
    }
}

#[tokio::test]
async fn single_provider_cannot_set_the_contract_balance() {
    let two = [Health::Denying, Health::Good, Health::Good];
    let balance = providers(two).await.balance(NEWEST.into()).await;
    assert_eq!(balance, Some(BALANCE));
    assert_eq!(
        providers(two).await.view(&[]).await,
        Ok(alloy_primitives::Bytes::new())
    );
    let alone = providers([Health::Denying, Health::Good, Health::Off]).await;
    assert_eq!(alone.balance(NEWEST.into()).await, None);
    alone.view(&[]).await.unwrap_err();
}

/// Returns the error for a contract with a channel tag, if the provider responds to contract calls with `response`.
async fn contract_error(response: &'static str) -> String {
    let ours = OutsideContract {
        channel: Some(ChannelTag([7; 32])),
        ..contract()
    };
    let providers = Providers::new(
        vec![provider(Health::Calls(response)).await],
        &ours,
        Confirmations::Finalized,
    );
    providers.heads().await.remove(0).unwrap_err().to_string()
}

#[tokio::test]
async fn the_contract_of_another_channel_is_not_read() {
    let failure = contract_error("0x0000000000000000000000000000000000000000000000000000000000000001").await;
    assert!(failure.contains("was deployed for channel 0x00"), "{failure}");
}

#[tokio::test]
async fn provider_error_is_not_reported_as_another_channel() {
    assert_eq!(
        contract_error("missing trie node").await,
        "rejected the request: missing trie node"
    );
    let failure = contract_error("0x").await;
    assert!(
        failure.contains("still syncing") && !failure.contains("deployed"),
        "{failure}"
    );
}

/// Without a retry, the late provider would always respond last, because each abandoned query closes its connection.
#[tokio::test(start_paused = true)]
async fn late_provider_is_retried_during_long_catch_up() {
    let providers = Providers::new(Vec::new(), &contract(), Confirmations::Finalized);
    let silent = ProviderError::Silent("off".to_owned());
    providers.late.lock().1.insert(0, silent);
    assert_eq!(providers.recently_late().len(), 1);
    advance(SLOW_PROVIDER_PENALTY).await;
    assert!(providers.recently_late().is_empty());
}

/// Each redemption needs several such queries.
#[tokio::test]
async fn single_provider_queries_try_silent_provider_last() {
    let providers = providers([Health::Silent, Health::Good, Health::Good]).await;
    providers.heads().await;
    let asked = providers.query_one::<U64>(0, "eth_chainId", json!([]));
    let response = timeout(TIMEOUT, asked).await;
    assert_eq!(
        response.expect("another provider is tried first"),
        Ok(U64::from(1))
    );
}

#[tokio::test]
async fn refusal_is_reported_although_other_providers_fail() {
    for last in [Health::Off, Health::Broken] {
        let providers = providers([Health::Off, Health::Refusing, last]).await;
        let response = providers.query_one::<U64>(0, "eth_estimateGas", json!([])).await;
        assert_eq!(
            response,
            Err(ProviderError::Refused("execution reverted".to_owned()))
        );
    }
}
