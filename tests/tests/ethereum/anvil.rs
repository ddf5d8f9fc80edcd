//! A local Ethereum node with a private chain and the escrow contract.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use devnet::{Log, Process};
use listeners::ethereum::ESCROW;
use reqwest::Client;
use reqwest::header::CONTENT_TYPE;
use rustix::process::Signal;
use serde_json::{Value, json};
use services::account::ChannelTag;
use tests::fixture::ports;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::{TIMEOUT, until};

/// Chain ID of the local node.
pub(crate) const CHAIN: u64 = 31_337;
const BLOCK_TIME: Duration = Duration::from_secs(1);
/// Function selector of `deposit(bytes32)`.
const DEPOSIT: &str = "b214faa5";
/// Wei per unit of the asset.
const UNIT: u128 = 1_000_000_000;
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of requests per batch.
const BATCH_MAX: usize = 50;
/// Anvil has the key of this address and signs for it. The voters use the next four keys.
const DEPOSITOR: &str = "0xf39fd6e51aad88f6f4ce6ab8827279cfffb92266";

/// The node, which is stopped on drop.
pub(crate) struct Anvil {
    rpc: Rpc,
    /// Locked while a block is mined. The test mines the blocks itself, because pausing anvil's own miner does not wait
    /// for the current block, and a reorganisation during that block leaves a gap in the chain (anvil 1.7.1).
    mining: Arc<Mutex<()>>,
    pub(crate) contract: String,
    /// Number of the block in which the contract was deployed.
    deployed: u64,
    process: Process,
}

/// The npm wrapper starts a child process, and stops that child only if the wrapper is shut down gracefully.
impl Drop for Anvil {
    fn drop(&mut self) {
        // Errors are ignored because the process is killed next.
        let _ = self.process.signal(Signal::TERM);
        let _ = self.process.wait_for_end(STOP_TIMEOUT);
    }
}

impl Anvil {
    /// Starts the node and deploys the contract for a channel with these voters, each with a voting power of 1.
    pub(crate) async fn start(folder: &Path, channel: &ChannelTag, voters: &[&str]) -> Self {
        let port = ports::free();
        let mut command = Command::new("anvil");
        command
            .args(["--host", "127.0.0.1", "--port", &port.to_string()])
            .arg("--no-mining")
            .stdin(Stdio::null());
        let log = Log::append(&folder.join("anvil.log")).expect("a log");
        let process = Process::start(command, log).expect(
            "anvil starts; agent/listeners/contract/check installs it, and its directory must be on the PATH",
        );
        let http = Client::builder().no_proxy().timeout(TIMEOUT).build();
        let rpc = Rpc {
            url: format!("http://127.0.0.1:{port}"),
            http: http.expect("a client"),
        };
        let mut anvil = Self {
            rpc,
            mining: Arc::default(),
            contract: String::new(),
            deployed: 0,
            process,
        };
        until("anvil answers", async || {
            anvil.rpc.try_request("eth_chainId", json!([])).await.is_some()
        })
        .await;
        tokio::spawn(mine(anvil.rpc.clone(), Arc::clone(&anvil.mining)));
        let receipt = anvil.deploy(channel, voters).await;
        let contract = receipt["contractAddress"]
            .as_str()
            .expect("the address should be valid");
        (anvil.contract, anvil.deployed) = (contract.to_owned(), number(&receipt["blockNumber"]));
        anvil
    }

    /// Returns the JSON-RPC URL for providers.
    pub(crate) fn url(&self) -> &str {
        &self.rpc.url
    }

    async fn deploy(&self, channel: &ChannelTag, voters: &[&str]) -> Value {
        let escrow: Value = serde_json::from_str(ESCROW).expect("the compiled contract");
        let bytecode = escrow["bytecode"].as_str().expect("bytecode");
        // An array is encoded as its offset, followed by its length.
        let head = format!("{}{:064x}{:064x}", hex::encode(channel.0), 64, voters.len());
        let encode = |voter: &&str| format!("{:0>64}{:064x}", voter.trim_start_matches("0x"), 1);
        let voters: Vec<_> = voters.iter().map(encode).collect();
        let data = [bytecode, &head, &voters.concat()].concat();
        let transaction = json!([{"from": DEPOSITOR, "data": data}]);
        let hash = self.rpc.request("eth_sendTransaction", transaction).await;
        until("the contract is deployed", async || {
            self.receipt(&hash).await.is_some()
        })
        .await;
        let receipt = self.receipt(&hash).await.expect("a receipt");
        assert_eq!(receipt["status"], "0x1", "{receipt}");
        receipt
    }

    async fn receipt(&self, hash: &Value) -> Option<Value> {
        let receipt = self
            .rpc
            .try_request("eth_getTransactionReceipt", json!([hash]))
            .await;
        receipt.filter(|receipt| !receipt.is_null())
    }

    /// Makes deposits to the given accounts, one batch per block, and returns the transaction hashes.
    ///
    /// No block is mined while a batch is sent: anvil 1.7.1 may leave a transaction queued forever if it arrives while
    /// the transaction with the previous nonce is being mined.
    pub(crate) async fn deposit(&self, deposits: &[(String, u64)]) -> Vec<Value> {
        let _mining = self.mining.lock().await;
        let mut hashes = Vec::new();
        for batch in deposits.chunks(BATCH_MAX) {
            hashes.extend(self.send_deposits(batch).await);
            self.rpc.request("evm_mine", json!([])).await;
        }
        let missing = self.missing(&hashes).await;
        assert!(missing.is_empty(), "deposits in no block: {missing:?}");
        hashes
    }

    async fn send_deposits(&self, deposits: &[(String, u64)]) -> Vec<Value> {
        let sent = self
            .rpc
            .request("eth_getTransactionCount", json!([DEPOSITOR, "latest"]))
            .await;
        let transaction = |(nonce, (account, amount)): (u64, &(String, u64))| {
            json!([{
                "from": DEPOSITOR,
                "nonce": format!("{nonce:#x}"),
                "to": self.contract,
                "value": format!("{:#x}", u128::from(*amount) * UNIT),
                "data": format!("0x{DEPOSIT}{account}"),
                "gas": "0x186a0",
            }])
        };
        let transactions: Vec<_> = (number(&sent)..).zip(deposits).map(transaction).collect();
        self.rpc.request_all("eth_sendTransaction", &transactions).await
    }

    /// Returns the indices of the transactions that are not in any block.
    pub(crate) async fn missing(&self, hashes: &[Value]) -> Vec<usize> {
        let params: Vec<_> = hashes.iter().map(|hash| json!([hash])).collect();
        let receipts = self.rpc.request_all("eth_getTransactionReceipt", &params).await;
        let missing = receipts
            .iter()
            .enumerate()
            .filter(|(_, receipt)| receipt.is_null());
        missing.map(|(index, _)| index).collect()
    }

    async fn newest(&self) -> u64 {
        number(&self.rpc.request("eth_blockNumber", json!([])).await)
    }

    /// Replaces the last `depth` blocks. With `keeps`, their transactions are included again in later blocks. Otherwise
    /// they are dropped.
    pub(crate) async fn reorganise(&self, depth: u64, keeps: bool) {
        until("the contract is old enough to stay", async || {
            self.newest().await > self.deployed + depth
        })
        .await;
        let _mining = self.mining.lock().await;
        let newest = self.newest().await;
        let mut again = Vec::new();
        let kept = if keeps { depth } else { 0 };
        for index in 0..kept {
            let block = format!("{:#x}", newest + 1 + index - depth);
            let block = self
                .rpc
                .request("eth_getBlockByNumber", json!([block, false]))
                .await;
            for hash in block["transactions"].as_array().expect("transactions") {
                let raw = self
                    .rpc
                    .request("eth_getRawTransactionByHash", json!([hash]))
                    .await;
                again.push(json!([raw, (index + 1).min(depth - 1)]));
            }
        }
        self.rpc.request("anvil_reorg", json!([depth, again])).await;
    }

    /// Returns the balances of these addresses, in units of the asset.
    pub(crate) async fn balances(&self, addresses: &[String]) -> Vec<u64> {
        let params: Vec<_> = addresses
            .iter()
            .map(|address| json!([address, "latest"]))
            .collect();
        let balances = self.rpc.request_all("eth_getBalance", &params).await;
        let amount = |wei: &Value| {
            let wei = wei.as_str().expect("a number").trim_start_matches("0x");
            let wei = u128::from_str_radix(wei, 16).expect("a number");
            assert_eq!(wei % UNIT, 0, "part of a unit");
            u64::try_from(wei / UNIT).expect("an amount")
        };
        balances.iter().map(amount).collect()
    }
}

/// Mines blocks at a fixed interval until anvil stops.
async fn mine(rpc: Rpc, mining: Arc<Mutex<()>>) {
    loop {
        sleep(BLOCK_TIME).await;
        let _mining = mining.lock().await;
        if rpc.try_request("evm_mine", json!([])).await.is_none() {
            return;
        }
    }
}

/// A JSON-RPC client.
#[derive(Clone)]
struct Rpc {
    url: String,
    http: Client,
}

impl Rpc {
    async fn send(&self, body: &Value) -> Option<Value> {
        let request = self.http.post(&self.url).header(CONTENT_TYPE, "application/json");
        let response = request.body(body.to_string()).send().await.ok()?;
        serde_json::from_str(&response.text().await.ok()?).ok()
    }

    async fn try_request(&self, method: &str, params: Value) -> Option<Value> {
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        Some(self.send(&request).await?.get("result")?.clone())
    }

    async fn request(&self, method: &str, params: Value) -> Value {
        let response = self.try_request(method, params).await;
        response.unwrap_or_else(|| panic!("{method} has no result"))
    }

    /// Returns one response per parameter set, in order.
    async fn request_all(&self, method: &str, all: &[Value]) -> Vec<Value> {
        let mut responses = Vec::new();
        for some in all.chunks(BATCH_MAX) {
            let request = |(id, params): (usize, &Value)| json!({"jsonrpc": "2.0", "id": id, "method": method, "params": params});
            let requests: Vec<_> = some.iter().enumerate().map(request).collect();
            let response = self
                .send(&Value::Array(requests))
                .await
                .expect("the request should get a response");
            let found: BTreeMap<_, _> = response.as_array().expect("a batch").iter().map(result).collect();
            assert_eq!(found.len(), some.len(), "{response}");
            responses.extend(found.into_values());
        }
        responses
    }
}

fn result(response: &Value) -> (u64, Value) {
    let id = response["id"].as_u64().expect("an id");
    let result = response.get("result").unwrap_or_else(|| panic!("{response}"));
    (id, result.clone())
}

fn number(value: &Value) -> u64 {
    let digits = value.as_str().expect("a number").trim_start_matches("0x");
    u64::from_str_radix(digits, 16).expect("a number")
}
