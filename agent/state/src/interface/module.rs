//! Modules: the channel applications that turn messages into writes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use configtx::Bundle;

use super::resolution::Types;
use super::state::StateTx;
use super::{Message, RulesVersion};
use crate::account::{Account, ChannelTag, Claim, Purpose};
use crate::wire::setup::Setup;

/// The rules for one kind of message.
///
/// Rules must be deterministic: no clock, random numbers, floating point, external input or maps with random order. A
/// panic discards the message's changes.
pub trait Module: Send + Sync {
    /// Returns the name that envelopes and the [`Setup`] use.
    fn name(&self) -> &'static str;

    /// Returns the version of these rules. Any change requires a new version, and the old version remains for older
    /// blocks.
    fn version(&self) -> u32 {
        1
    }

    /// Returns whether the module supports this app. Setups list an app as `module/app`. A missing app stops the agent
    /// just like a missing module.
    fn has_app(&self, _name: &str, _version: u32) -> bool {
        false
    }

    /// Applies a message. Its writes are kept only if the result is [`Code::Ok`].
    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code;

    /// Called when a beat set with [`StateTx::set_due`] is reached. `block.beat` is that beat.
    fn due(&self, _state: &mut StateTx<'_>, _key: &[u8], _block: &BlockCtx<'_>) {}

    /// Called after all messages of a block have been applied.
    fn end_of_block(&self, _state: &mut StateTx<'_>, _block: &BlockCtx<'_>) {}

    /// Returns the account signatures that `message` will need, based on the state before the block. They are verified
    /// in a batch, which is faster. Omitting some affects only performance.
    fn claims(&self, _state: &StateTx<'_>, _message: &Message, _channel: &ChannelTag) -> Vec<Claim> {
        Vec::new()
    }
}

/// The result of a message, which is the same on every agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Code {
    Ok = 0,
    /// The requested change is already in effect.
    Same = 1,
    /// The message is malformed, exceeds a limit, or overflows a sum.
    Bad = 2,
    /// A signature is invalid.
    BadSignature = 3,
    /// The sender is not authorised.
    Denied = 4,
    /// Insufficient free funds.
    InsufficientFunds = 5,
    Early = 6,
    Late = 7,
    /// The referenced object does not exist.
    Unknown = 8,
    /// The module panicked.
    Panic = 9,
    /// The message does not have the next sequence number.
    OldNumber = 10,
    /// No authorised party has asked to close the payment channel.
    NoRequest = 11,
    /// No move is possible without the other party.
    NoMoves = 12,
}

impl Code {
    const ALL: [(Self, &'static str); 13] = [
        (Self::Ok, "OK"),
        (Self::Same, "SAME"),
        (Self::Bad, "BAD"),
        (Self::BadSignature, "BAD_SIGNATURE"),
        (Self::Denied, "DENIED"),
        (Self::InsufficientFunds, "POOR"),
        (Self::Early, "EARLY"),
        (Self::Late, "LATE"),
        (Self::Unknown, "UNKNOWN"),
        (Self::Panic, "PANIC"),
        (Self::OldNumber, "OLD_NUMBER"),
        (Self::NoRequest, "NO_REQUEST"),
        (Self::NoMoves, "NO_MOVES"),
    ];

    /// Returns the code with this number.
    pub fn from_number(number: u8) -> Option<Self> {
        Some(Self::ALL.get(usize::from(number))?.0)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(Self::ALL[*self as usize].1)
    }
}

/// The context in which a block is applied.
pub struct BlockCtx<'a> {
    pub number: u64,
    /// The current beat. For a message, this is the beat at the start of the block. For a due entry, it is the beat at
    /// which the entry was due.
    pub beat: u64,
    pub channel: ChannelTag,
    /// The active setup. It has default values before the first setup.
    pub setup: &'a Setup,
    /// The rules version that the setup selects.
    pub rules: RulesVersion,
    /// The config that was active at the start of the block.
    pub config: &'a Bundle,
    /// Results for the signatures that were verified in advance.
    pub checked: [&'a BTreeMap<Claim, bool>; 2],
    /// The resolution types of all modules in this program.
    pub types: &'a Types,
}

impl BlockCtx<'_> {
    /// Whether `account` has signed `body`.
    pub fn is_signed(&self, purpose: Purpose, account: Account, body: &[u8], signature: &[u8]) -> bool {
        let claim = Claim::new(purpose, &self.channel, account, body, signature);
        claim.is_some_and(|claim| self.is_good(&claim))
    }

    /// Like [`is_signed`](Self::is_signed), for an existing claim.
    pub fn is_good(&self, claim: &Claim) -> bool {
        let checked = self.checked.iter().find_map(|checked| checked.get(claim));
        checked.copied().unwrap_or_else(|| claim.verify())
    }

    /// Converts a duration to beats, rounding up.
    pub fn beats(&self, duration: Duration) -> u64 {
        beats(self.setup, duration)
    }
}

/// Converts a duration to beats using the setup's beat interval, rounding up.
pub fn beats(setup: &Setup, duration: Duration) -> u64 {
    let millis = u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    millis.div_ceil(setup.interval_ms.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_round_trips_through_its_number() {
        for (at, (code, name)) in (0..).zip(Code::ALL) {
            assert_eq!(Code::from_number(at), Some(code));
            assert_eq!(code.to_string(), name);
        }
        assert_eq!(Code::from_number(99), None);
    }

    #[test]
    fn beats_are_rounded_up() {
        let setup = Setup {
            interval_ms: 1000,
            ..Setup::default()
        };
        let beats_of = |millis| beats(&setup, Duration::from_millis(millis));
        assert_eq!([0, 1, 1000, 1001].map(beats_of), [0, 1, 1, 2]);
    }
}
