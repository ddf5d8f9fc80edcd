//! Validity rules for payment channel states, used by both the channel and the signing members.

use std::iter::zip;

use bytes::Bytes;
use prost::Message;
use sha2::{Digest as _, Sha256};

use crate::account::{Account, ChannelTag, Claim, Purpose};
use crate::wire::settlement::{Balances, LedgerState, Lock, Params, Part, Signed, Sub, SubState};

const fn purpose(kind: &'static str) -> Purpose {
    Purpose {
        module: super::NAME,
        kind,
    }
}

/// The signature purpose with which both parties open a payment channel.
pub const OPEN: Purpose = purpose("open");
/// The signature purpose with which one party closes a payment channel unilaterally.
pub const CLOSE: Purpose = purpose("close");
/// The signature purpose with which both parties sign each state.
pub const LEDGER_STATE: Purpose = purpose("ledger_state");
/// The signature purpose with which both parties sign each sub-channel state.
pub const SUB_STATE: Purpose = purpose("sub_state");
/// The signature purpose for a party's forced move in a dispute.
pub const MOVE: Purpose = purpose("move");

/// Maximum number of assets per payment channel.
pub const ASSETS_MAX: usize = 4;
/// Maximum number of concurrent sub-channels.
pub const SUBS_MAX: usize = 16;
/// Maximum number of concurrent hash locks.
pub const LOCKS_MAX: usize = 256;
/// Maximum number of moves in an app.
pub const MOVES_MAX: u32 = 1000;
const NONCE_MAX: usize = 32;
/// Length in bytes of a lock's hash.
pub const HASH_BYTES: usize = 32;

/// The ID of a payment channel or sub-channel.
pub type Id = Bytes;

/// Decodes a signed body. Returns `None` if its encoding is not canonical.
pub fn canonical<M: Message + Default + PartialEq>(body: &Bytes) -> Option<M> {
    let decoded = M::decode(body.clone()).ok()?;
    (decoded.encode_to_vec() == *body).then_some(decoded)
}

/// Computes the ID of the payment channel with these params.
pub fn channel_id(params: &Params) -> Id {
    id_of(b"ordain/payment-channel", &[], &params.encode_to_vec())
}

/// Computes the ID of a sub-channel.
pub fn sub_id(channel: &[u8], sub: &Sub) -> Id {
    id_of(b"ordain/sub-channel", channel, &sub.encode_to_vec())
}

fn id_of(tag: &[u8], parent: &[u8], body: &[u8]) -> Id {
    let hash = Sha256::new()
        .chain_update(tag)
        .chain_update(parent)
        .chain_update(body);
    Bytes::copy_from_slice(&hash.finalize())
}

pub fn other(part: Part) -> Part {
    match part {
        Part::Leader => Part::Follower,
        Part::Follower => Part::Leader,
    }
}

impl Params {
    /// Returns a party's account, or `None` if it is malformed.
    pub fn account(&self, part: Part) -> Option<Account> {
        let account = match part {
            Part::Leader => &self.leader,
            Part::Follower => &self.follower,
        };
        Account::from_bytes(account).ok()
    }

    /// Returns the role of an account in this payment channel.
    pub fn part_of(&self, account: Account) -> Option<Part> {
        let is_it = |part: &Part| self.account(*part) == Some(account);
        [Part::Leader, Part::Follower].into_iter().find(is_it)
    }

    /// Whether the params are structurally valid for this ordering channel.
    pub fn is_well_formed(&self, channel: &ChannelTag) -> bool {
        let accounts = (self.account(Part::Leader), self.account(Part::Follower));
        let are_two = matches!(accounts, (Some(leader), Some(follower)) if leader != follower);
        let first = self.first.clone().unwrap_or_default();
        are_two
            && self.channel == channel.0[..]
            && (1..=ASSETS_MAX).contains(&self.assets.len())
            && self.assets.is_sorted_by(|a, b| a < b)
            && first.is_for(self.assets.len())
            && first.sums().is_some_and(|sums| sums.iter().any(|sum| *sum > 0))
            && self.nonce.len() <= NONCE_MAX
            && self.app.as_ref().is_none_or(|app| {
                let moves = app.first.as_ref().map(|first| first.moves_left);
                moves.is_some_and(|moves| moves <= MOVES_MAX)
            })
    }

    /// Returns version 0, which is unsigned and applies until a newer state is registered.
    pub fn first_state(&self) -> LedgerState {
        LedgerState {
            id: channel_id(self),
            balances: self.first.clone(),
            app: self.app.as_ref().and_then(|app| app.first.clone()),
            ..LedgerState::default()
        }
    }

    /// Returns both parties' signatures over a body.
    pub fn claims(&self, purpose: Purpose, signed: &Signed) -> Option<[Claim; 2]> {
        let channel = ChannelTag(self.channel.as_ref().try_into().ok()?);
        let claim =
            |part, signature| Claim::new(purpose, &channel, self.account(part)?, &signed.body, signature);
        Some([
            claim(Part::Leader, &signed.leader)?,
            claim(Part::Follower, &signed.follower)?,
        ])
    }

    /// Whether both parties have signed the body.
    pub fn is_signed(&self, purpose: Purpose, signed: &Signed) -> bool {
        let claims = self.claims(purpose, signed);
        claims.is_some_and(|claims| Claim::verify_all(&claims))
    }
}

impl Balances {
    /// Whether each party has exactly `assets` amounts.
    pub fn is_for(&self, assets: usize) -> bool {
        self.leader.len() == assets && self.follower.len() == assets
    }

    /// Returns the sum of both parties' amounts for each asset, or `None` on overflow.
    pub fn sums(&self) -> Option<Vec<u64>> {
        let pairs = zip(&self.leader, &self.follower);
        pairs
            .map(|(leader, follower)| leader.checked_add(*follower))
            .collect()
    }

    /// Returns a party's amounts.
    pub fn of(&self, part: Part) -> &Vec<u64> {
        match part {
            Part::Leader => &self.leader,
            Part::Follower => &self.follower,
        }
    }

    /// Returns a mutable reference to a party's amounts.
    pub fn of_mut(&mut self, part: Part) -> &mut Vec<u64> {
        match part {
            Part::Leader => &mut self.leader,
            Part::Follower => &mut self.follower,
        }
    }
}

impl LedgerState {
    /// Whether no funds are locked in sub-channels or hash locks.
    pub fn is_free(&self) -> bool {
        self.subs.is_empty() && self.locks.is_empty()
    }

    /// Whether this state closes the payment channel.
    pub fn ends(&self) -> bool {
        self.r#final && self.is_free()
    }

    /// Whether this is a valid state of the payment channel that distributes exactly `held`.
    pub fn is_well_formed(&self, params: &Params, held: &[u64]) -> bool {
        let assets = params.assets.len();
        self.version > 0
            && self.id == channel_id(params)
            && self.subs.len() <= SUBS_MAX
            && self.locks.len() <= LOCKS_MAX
            && self.locks.iter().all(|lock| lock.is_well_formed(assets))
            && self.app.is_some() == params.app.is_some()
            && self.app.as_ref().is_none_or(|app| app.moves_left <= MOVES_MAX)
            && self.total(assets).as_deref() == Some(held)
    }

    /// Returns the sum of the balances and locked funds for each asset.
    fn total(&self, assets: usize) -> Option<Vec<u64>> {
        let shares = std::iter::once(self.balances.as_ref());
        let shares = shares.chain(self.subs.iter().map(|sub| sub.first.as_ref()));
        let mut total = vec![0u64; assets];
        for share in shares {
            let share = share.filter(|share| share.is_for(assets))?;
            for (total, sum) in zip(&mut total, share.sums()?) {
                *total = total.checked_add(sum)?;
            }
        }
        for lock in &self.locks {
            let total = total.get_mut(lock.asset as usize)?;
            *total = total.checked_add(lock.amount)?;
        }
        Some(total)
    }
}

impl Lock {
    fn is_well_formed(&self, assets: usize) -> bool {
        Part::try_from(self.from).is_ok()
            && (self.asset as usize) < assets
            && self.amount > 0
            && self.hash.len() == HASH_BYTES
    }
}

impl SubState {
    /// Whether this is a valid state of the sub-channel.
    pub fn is_well_formed(&self, channel: &[u8], sub: &Sub, assets: usize) -> bool {
        let sums = |balances: &Option<Balances>| {
            let balances = balances.as_ref().filter(|balances| balances.is_for(assets));
            balances.and_then(Balances::sums)
        };
        self.version > 0
            && self.id == sub_id(channel, sub)
            && sums(&self.balances).is_some_and(|own| Some(own) == sums(&sub.first))
    }
}
