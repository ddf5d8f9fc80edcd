//! Sends each query to all configured providers; callers compare the responses.

mod events;
mod gather;
#[cfg(test)]
mod tests;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use alloy_json_rpc::RpcRecv;
use alloy_primitives::{Address, B256, Bytes, U64, U256};
use alloy_sol_types::SolCall as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use services::modules::resolution::release::OutsideContract;
use tokio::time::Instant;

use super::blocks::Blocks;
use super::contract::abi;
use super::deposits::Chain;
use super::reader::agreement::{has_most, is_reached, is_settled, majority, reached};
use super::rpc::{Provider, ProviderError};
use gather::{FailedProviders, gather, late};

/// How long queries skip waiting for a provider that was late.
const SLOW_PROVIDER_PENALTY: Duration = Duration::from_mins(5);

/// The channel's unit in wei, equal to the contract's `UNIT`.
const UNIT: u64 = 1_000_000_000;

/// The rule that determines when a block is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Confirmations {
    /// A block is final once the chain has finalized it.
    Finalized,
    /// A block is final once this many blocks follow it.
    Blocks(u64),
}

/// The providers, and the contract that they are queried about.
pub(crate) struct Providers {
    all: Vec<Provider>,
    pub(crate) chain_id: u64,
    pub(crate) contract: Address,
    /// The channel tag that the contract should have, or zero for none.
    channel: B256,
    confirmations: Confirmations,
    /// The late providers, and when the list was last reset.
    late: Mutex<(Instant, FailedProviders)>,
}

/// Returns an error for an invalid response.
fn wrong(what: &str) -> ProviderError {
    ProviderError::Wrong(what.to_owned())
}

async fn number(provider: &Provider, method: &'static str, params: Value) -> Result<u64, ProviderError> {
    let number: U64 = provider.call(method, params).await?;
    Ok(number.saturating_to())
}

async fn result(provider: &Provider, question: Value) -> Result<Bytes, ProviderError> {
    provider.call("eth_call", question).await
}

/// Returns the reason why the providers do not agree. A refusal is more specific than other errors.
fn disagreement_error<T>(responses: Vec<Result<T, ProviderError>>) -> ProviderError {
    let mut errors: Vec<_> = responses.into_iter().filter_map(Result::err).collect();
    errors.sort_by_key(|error| !matches!(error, ProviderError::Refused(_)));
    let first = errors.into_iter().next();
    first.unwrap_or_else(|| wrong("the response differs from those of the other providers"))
}

async fn balance(provider: &Provider, question: Value) -> Result<u64, ProviderError> {
    let wei: U256 = provider.call("eth_getBalance", question).await?;
    Ok((wei / U256::from(UNIT)).saturating_to())
}

async fn has_code(provider: &Provider, question: Value) -> Result<bool, ProviderError> {
    let code: Bytes = provider.call("eth_getCode", question).await?;
    Ok(!code.is_empty())
}

impl Providers {
    /// Creates the provider set for a contract.
    pub(crate) fn new(all: Vec<Provider>, contract: &OutsideContract, confirmations: Confirmations) -> Self {
        let channel = contract.channel.map(|channel| channel.0);
        Self {
            all,
            chain_id: contract.chain_id,
            contract: contract.address.into(),
            channel: channel.unwrap_or_default().into(),
            confirmations,
            late: Mutex::new((Instant::now(), FailedProviders::new())),
        }
    }

    /// Returns the providers that recently failed to respond in time.
    fn recently_late(&self) -> FailedProviders {
        let mut late = self.late.lock();
        if late.0.elapsed() >= SLOW_PROVIDER_PENALTY {
            *late = (Instant::now(), FailedProviders::new());
        }
        late.1.clone()
    }

    /// Returns the providers' names in the configured order.
    pub(crate) fn names(&self) -> Vec<String> {
        self.all
            .iter()
            .map(|provider| provider.name().to_owned())
            .collect()
    }

    /// Tries the providers one by one until one responds, starting at `turn` and trying late ones last. Use only for
    /// queries where a false response is harmless.
    pub(crate) async fn query_one<R: RpcRecv>(
        &self,
        turn: usize,
        method: &'static str,
        params: Value,
    ) -> Result<R, ProviderError> {
        let (count, late) = (self.all.len(), self.recently_late());
        let mut indexes: Vec<_> = (0..count).map(|index| (turn + index) % count).collect();
        indexes.sort_by_key(|index| late.contains_key(index));
        let mut error = wrong("no provider is configured");
        for index in indexes {
            match self.all[index].call(method, params.clone()).await {
                Ok(response) => return Ok(response),
                // A refusal is more specific than other errors.
                Err(_) if matches!(error, ProviderError::Refused(_)) => {}
                Err(other) => error = other,
            }
        }
        Err(error)
    }

    /// Returns the highest number that more than half of all providers report or exceed, which is the median if all
    /// respond. No single provider can control the result.
    pub(crate) async fn agreed_number(
        &self,
        method: &'static str,
        params: Value,
    ) -> Result<u64, ProviderError> {
        let ask = |provider| number(provider, method, params.clone());
        let questions: Vec<_> = self.all.iter().map(ask).collect();
        let numbers = gather(questions, &self.recently_late(), has_most).await;
        reached(&numbers).ok_or_else(|| disagreement_error(numbers))
    }

    /// Returns the result of a read-only contract call, if more than half of all providers agree.
    pub(crate) async fn view(&self, data: &[u8]) -> Result<Bytes, ProviderError> {
        let question = json!([{"to": self.contract, "data": Bytes::copy_from_slice(data)}, "latest"]);
        let ask = |provider| result(provider, question.clone());
        let questions: Vec<_> = self.all.iter().map(ask).collect();
        let responses = gather(questions, &self.recently_late(), is_settled).await;
        majority(&responses)
            .cloned()
            .ok_or_else(|| disagreement_error(responses))
    }

    /// Returns the contract's balance after a block, in channel units, if more than half of all providers agree.
    pub(crate) async fn balance(&self, block: u64) -> Option<u64> {
        let question = json!([self.contract, U64::from(block)]);
        let ask = |provider| balance(provider, question.clone());
        let questions: Vec<_> = self.all.iter().map(ask).collect();
        let balances = gather(questions, &self.recently_late(), is_settled).await;
        majority(&balances).copied()
    }

    /// Returns whether the contract existed as of a block, or `None` if no majority of all providers agrees.
    pub(crate) async fn has_code(&self, block: u64) -> Option<bool> {
        let question = json!([self.contract, U64::from(block)]);
        let ask = |provider| has_code(provider, question.clone());
        let questions: Vec<_> = self.all.iter().map(ask).collect();
        let responses = gather(questions, &self.recently_late(), is_settled).await;
        majority(&responses).copied()
    }

    /// Verifies that the contract belongs to this channel. Deposits to another channel's contract are credited there.
    async fn check_contract(&self, provider: &Provider) -> Result<(), ProviderError> {
        if provider.knows_contract.load(Relaxed) {
            return Ok(());
        }
        let call = json!({"to": self.contract, "data": Bytes::from(abi::channelCall.abi_encode())});
        let response = provider.call::<Bytes>("eth_call", json!([call, "latest"])).await;
        let made_for = match response.map(|response| B256::try_from(&response[..]).ok()) {
            Ok(Some(tag)) => tag,
            // The first version of the contract had no channel tag.
            Ok(None) | Err(ProviderError::Refused(_)) if self.channel.is_zero() => B256::ZERO,
            Ok(None) => {
                return Err(wrong(&format!(
                    "it returns no channel tag for the contract {}; next: wait if the provider is still \
                     syncing, and otherwise check the contract's address",
                    self.contract
                )));
            }
            Err(error) => return Err(error),
        };
        if made_for != self.channel {
            return Err(wrong(&format!(
                "the contract {} was deployed for channel {made_for}, not for {}",
                self.contract, self.channel
            )));
        }
        provider.knows_contract.store(true, Relaxed);
        Ok(())
    }

    /// Returns the provider's latest final block.
    async fn head(&self, provider: &Provider) -> Result<u64, ProviderError> {
        let chain: U64 = provider.call("eth_chainId", json!([])).await?;
        if chain != U64::from(self.chain_id) {
            return Err(wrong(&format!(
                "the provider serves chain {chain}, but the contract is on chain {}",
                self.chain_id
            )));
        }
        self.check_contract(provider).await?;
        let (tag, after) = match self.confirmations {
            Confirmations::Finalized => ("finalized", 0),
            Confirmations::Blocks(after) => ("latest", after),
        };
        let newest = events::block(provider, json!(tag)).await?;
        let newest = newest.number.saturating_to::<u64>();
        // The first block is always final.
        Ok(newest.saturating_sub(after))
    }
}

impl Chain for Providers {
    async fn heads(&self) -> Vec<Result<u64, ProviderError>> {
        let questions: Vec<_> = self.all.iter().map(|provider| self.head(provider)).collect();
        // Each round waits for all providers again.
        let heads = gather(questions, &FailedProviders::new(), is_reached).await;
        *self.late.lock() = (Instant::now(), late(&heads));
        heads
    }

    async fn blocks(&self, first: u64, last: u64) -> Vec<Result<Blocks, ProviderError>> {
        let questions: Vec<_> = self
            .all
            .iter()
            .map(|provider| events::read(provider, self.contract, (first, last)))
            .collect();
        let blocks = gather(questions, &self.recently_late(), is_settled).await;
        self.late.lock().1.extend(late(&blocks));
        blocks
    }
}
