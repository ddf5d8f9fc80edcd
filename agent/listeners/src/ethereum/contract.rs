//! Calls and events of the escrow contract, `contract/Escrow.sol`.

use alloy_primitives::{Address, B256, Bytes};
use alloy_sol_types::SolEvent as _;
use serde::Deserialize;

use super::blocks::{ChainEvent, Deposit};

/// The compiled contract: a JSON object with its `bytecode` and `abi`.
pub const ESCROW: &str = include_str!("../../contract/Escrow.json");

#[allow(
    dead_code,
    rust_2018_idioms,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    reason = "generated code"
)]
pub(crate) mod abi {
    alloy_sol_types::sol! {
        struct Voter {
            address key;
            uint64 power;
        }

        event Deposited(bytes32 indexed account, uint64 amount);
        event Released(uint256 indexed number, address indexed to, uint256 amount, bool isPaid);

        function release(uint256 number, address to, uint256 amount, bytes[] signatures);
        function setVoters(uint256 number, Voter[] voters, bytes[] signatures);
        function getVoters() returns (Voter[]);
        function votersNumber() returns (uint256);
        function isReleased(uint256 number) returns (bool);
        function channel() returns (bytes32);
    }
}

/// A log in JSON-RPC form.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Log {
    pub(crate) address: Address,
    pub(crate) topics: Vec<B256>,
    pub(crate) data: Bytes,
    pub(crate) transaction_hash: B256,
    /// Index within its block.
    #[serde(rename = "logIndex")]
    pub(crate) index: alloy_primitives::U64,
    pub(crate) block_number: alloy_primitives::U64,
}

impl Log {
    /// Returns whether the log is an event with this signature hash.
    fn is(&self, event: &B256) -> bool {
        self.topics.first() == Some(event)
    }

    /// Returns whether the log is a deposit, which needs its index within the transaction.
    pub(crate) fn is_deposit(&self) -> bool {
        self.is(&abi::Deposited::SIGNATURE_HASH)
    }

    /// Decodes an event, if it is relevant to the channel. `position` is its index within its transaction. An error
    /// means that the contract cannot have emitted the log.
    pub(crate) fn read(&self, position: u32) -> Result<Option<ChainEvent>, alloy_sol_types::Error> {
        let topics = || self.topics.iter().copied();
        if self.is_deposit() {
            let event = abi::Deposited::decode_raw_log(topics(), &self.data)?;
            return Ok(Some(ChainEvent::Deposited(Deposit {
                transaction: self.transaction_hash,
                position,
                account: event.account,
                amount: event.amount,
            })));
        }
        if self.is(&abi::Released::SIGNATURE_HASH) {
            let event = abi::Released::decode_raw_log(topics(), &self.data)?;
            // The channel's redemption numbers always fit in a `u64`.
            return Ok(u64::try_from(event.number).ok().map(ChainEvent::Released));
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use alloy_sol_types::SolCall;
    use serde_json::{Value, json};

    use super::*;

    fn compiled() -> Value {
        serde_json::from_str(ESCROW).unwrap()
    }

    /// Returns the signature of an ABI entry, with structs written as tuples.
    fn signature(entry: &Value) -> String {
        fn kind(parameter: &Value) -> String {
            let name = parameter["type"].as_str().unwrap();
            let Some(parts) = parameter["components"].as_array() else {
                return name.to_owned();
            };
            let parts: Vec<_> = parts.iter().map(kind).collect();
            format!("({}){}", parts.join(","), name.trim_start_matches("tuple"))
        }
        let inputs = entry["inputs"].as_array().into_iter().flatten();
        let inputs: Vec<_> = inputs.map(kind).collect();
        format!(
            "{}({})",
            entry["name"].as_str().unwrap_or_default(),
            inputs.join(",")
        )
    }

    #[test]
    fn calls_and_events_match_the_compiled_abi() {
        let compiled = compiled();
        let known: Vec<_> = compiled["abi"]
            .as_array()
            .unwrap()
            .iter()
            .map(signature)
            .collect();
        let used = [
            abi::Deposited::SIGNATURE,
            abi::Released::SIGNATURE,
            abi::releaseCall::SIGNATURE,
            abi::setVotersCall::SIGNATURE,
            abi::getVotersCall::SIGNATURE,
            abi::votersNumberCall::SIGNATURE,
            abi::isReleasedCall::SIGNATURE,
            abi::channelCall::SIGNATURE,
        ];
        for signature in used {
            assert!(known.iter().any(|known| known == signature), "{signature}");
        }
    }

    fn log(topics: &[B256], data: &str) -> Log {
        let log = json!({
            "address": Address::repeat_byte(7), "topics": topics, "data": data, "blockNumber": "0x10",
            "transactionHash": B256::repeat_byte(9), "logIndex": "0x2", "removed": false,
        });
        serde_json::from_value(log).unwrap()
    }

    #[test]
    fn a_deposit_and_a_release_are_read() {
        let account = B256::repeat_byte(0xaa);
        let amount = format!("0x{:064x}", 500);
        let read = log(&[abi::Deposited::SIGNATURE_HASH, account], &amount).read(3);
        let expected = Deposit {
            transaction: B256::repeat_byte(9),
            position: 3,
            account,
            amount: 500,
        };
        assert_eq!(read.unwrap(), Some(ChainEvent::Deposited(expected)));
        let number = B256::with_last_byte(5);
        let topics = [abi::Released::SIGNATURE_HASH, number, B256::ZERO];
        let read = log(&topics, &format!("0x{:064x}{:064x}", 500, 1)).read(0);
        assert_eq!(read.unwrap(), Some(ChainEvent::Released(5)));
    }

    #[test]
    fn unrelated_events_are_skipped_and_malformed_ones_fail() {
        assert_eq!(log(&[B256::ZERO], "0x").read(0).unwrap(), None);
        assert_eq!(log(&[], "0x").read(0).unwrap(), None);
        log(&[abi::Deposited::SIGNATURE_HASH], "0x").read(0).unwrap_err();
    }
}
