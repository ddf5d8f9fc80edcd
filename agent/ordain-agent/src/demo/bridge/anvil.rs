//! A local Ethereum node with its own chain and the escrow contract.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cli::Failure;
use devnet::{Log, Process, ports};
use listeners::ethereum::{ESCROW, Provider};
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::{Value, json};
use services::account::{Account, ChannelTag};
use tokio::time::{sleep, timeout};

use crate::demo::{POLL_INTERVAL, TIMEOUT};

/// Anvil's chain id.
pub(super) const CHAIN: u64 = 31_337;
const PROGRAM: &str = "anvil";
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of wei per unit of the asset.
const UNIT: u128 = 1_000_000_000;
/// Function selector for `deposit(bytes32)`.
const DEPOSIT: &str = "b214faa5";

/// Stops the node when dropped.
pub(in crate::demo) struct Anvil {
    provider: Provider,
    pub(super) url: String,
    /// Funded accounts whose transactions the node signs.
    pub(super) wallets: Vec<Wallet>,
    process: Process,
}

/// An address with its key.
pub(super) struct Wallet {
    pub(super) address: String,
    pub(super) key: String,
}

/// The configuration that the node writes at startup.
#[derive(Deserialize)]
struct NodeInfo {
    available_accounts: Vec<String>,
    private_keys: Vec<String>,
}

impl Drop for Anvil {
    fn drop(&mut self) {
        // The npm wrapper stops the node only on SIGTERM. The process is killed if it does not exit in time.
        let _ = self.process.signal(Signal::TERM);
        let _ = self.process.wait_for_end(STOP_TIMEOUT);
    }
}

/// Explains why the node cannot be started.
fn missing(error: &io::Error) -> Failure {
    if error.kind() != io::ErrorKind::NotFound {
        return Failure::new(format!("cannot start {PROGRAM}: {error}"));
    }
    let message = format!("{PROGRAM} is not on the PATH; this demo requires it to run a local Ethereum node");
    Failure::new(message).hint("install it with npm install --global @foundry-rs/anvil")
}

impl Anvil {
    /// Starts the node with its files in `folder`, and waits until it responds.
    pub(in crate::demo) async fn start(folder: &Path) -> Result<Self, Failure> {
        let port = ports::free().map_err(Failure::new)?;
        let (url, about) = (format!("http://127.0.0.1:{port}"), folder.join("anvil.json"));
        let mut command = Command::new(PROGRAM);
        command
            .args(["--host", "127.0.0.1", "--port", &port.to_string()])
            .args(["--block-time", "1", "--config-out"])
            .arg(&about)
            .stdin(Stdio::null());
        let log = Log::append(&folder.join("anvil.log")).map_err(Failure::new)?;
        let process = Process::start(command, log).map_err(|error| missing(&error))?;
        let provider = Provider::new(&url);
        let mut anvil = Self {
            provider: provider.ok_or_else(|| Failure::new(format!("invalid URL {url}")))?,
            url,
            wallets: Vec::new(),
            process,
        };
        anvil.wait().await?;
        let about = input::file::read(&about).map_err(|error| Failure::file(&about, &error))?;
        let info: NodeInfo = serde_json::from_slice(&about).map_err(Failure::new)?;
        let wallets = std::iter::zip(info.available_accounts, info.private_keys);
        anvil.wallets = wallets.map(|(address, key)| Wallet { address, key }).collect();
        Ok(anvil)
    }

    async fn wait(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + STARTUP_TIMEOUT;
        while let Err(failure) = self.request("eth_chainId", json!([])).await {
            if Instant::now() > deadline || !matches!(self.process.ended(), Ok(None)) {
                let lines = self.process.log().last_lines(5).join("\n");
                return Err(Failure::new(format!("{failure}\n{lines}")));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn request(&self, method: &'static str, params: Value) -> Result<Value, Failure> {
        let response = self.provider.call(method, params).await;
        response.map_err(|cause| Failure::new(format!("{PROGRAM} {cause}")))
    }

    /// Returns the receipt of a transaction once it is in a block.
    async fn send(&self, transaction: Value) -> Result<Value, Failure> {
        let hash = self.request("eth_sendTransaction", json!([transaction])).await?;
        let receipt = timeout(TIMEOUT, self.receipt(&hash)).await;
        let receipt = receipt.map_err(Failure::new)??;
        if receipt["status"] != "0x1" {
            return Err(Failure::new(format!(
                "the contract rejected a transaction: {receipt}"
            )));
        }
        Ok(receipt)
    }

    async fn receipt(&self, hash: &Value) -> Result<Value, Failure> {
        loop {
            let receipt = self.request("eth_getTransactionReceipt", json!([hash])).await?;
            if !receipt.is_null() {
                return Ok(receipt);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Deploys the contract for a channel, with the first `voters` wallets as voters of equal power. Returns its address.
    pub(super) async fn deploy(&self, channel: &ChannelTag, voters: usize) -> Result<String, Failure> {
        let escrow: Value = serde_json::from_str(ESCROW).map_err(Failure::new)?;
        let mut addresses: Vec<_> = self.wallets.iter().take(voters).map(Wallet::word).collect();
        addresses.sort();
        // ABI encoding: the channel and the offset of the array, then its length and elements.
        let bytecode = escrow["bytecode"].as_str().unwrap_or_default();
        let head = format!("{}{:064x}{:064x}", hex::encode(channel.0), 64, addresses.len());
        let voters = addresses.iter().map(|address| format!("{address}{:064x}", 1));
        let data = format!("{bytecode}{head}{}", voters.collect::<String>());
        let receipt = self.send(json!({"from": self.payer()?, "data": data})).await?;
        let address = receipt["contractAddress"].as_str();
        Ok(address.unwrap_or_default().to_owned())
    }

    /// Deposits ether for an account of the channel.
    pub(super) async fn deposit(&self, contract: &str, account: Account, units: u64) -> Result<(), Failure> {
        let transaction = json!({
            "from": self.payer()?,
            "to": contract,
            "value": format!("{:#x}", u128::from(units) * UNIT),
            "data": format!("0x{DEPOSIT}{account}"),
        });
        self.send(transaction).await.map(drop)
    }

    /// Returns a wallet that does not belong to a voter, because voters pay the fees for releases.
    fn payer(&self) -> Result<&str, Failure> {
        let last = self.wallets.last();
        let last = last.ok_or_else(|| Failure::new(format!("{PROGRAM} has no funded accounts")))?;
        Ok(&last.address)
    }

    /// Returns the balance in units of the asset.
    pub(super) async fn balance(&self, address: &str) -> Result<u64, Failure> {
        let wei = self.request("eth_getBalance", json!([address, "latest"])).await?;
        let digits = wei.as_str().unwrap_or_default().trim_start_matches("0x");
        let wei = u128::from_str_radix(digits, 16).map_err(Failure::new)?;
        u64::try_from(wei / UNIT).map_err(Failure::new)
    }
}

impl Wallet {
    /// Returns the ABI-encoded address.
    fn word(&self) -> String {
        let digits = self.address.trim_start_matches("0x").to_ascii_lowercase();
        format!("{digits:0>64}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_anvil_error_includes_install_hint() {
        let failure = missing(&io::ErrorKind::NotFound.into());
        assert!(
            failure.to_string().contains("anvil is not on the PATH"),
            "{failure}"
        );
        assert!(format!("{failure:?}").contains("npm install --global @foundry-rs/anvil"));
        let failure = missing(&io::ErrorKind::PermissionDenied.into());
        assert!(failure.to_string().contains("permission denied"), "{failure}");
    }
}
