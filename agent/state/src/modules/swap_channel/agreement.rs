//! The validated params of a swap channel, against which ledgers, members and guards verify its states.

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::account::{Account, AccountKey, ChannelTag, Claim, Purpose};
use crate::modules::settlement::states::{Id, canonical};
use crate::wire::settlement::{Balances, Part, Signed};
use crate::wire::swap_channel::{Ledger, Params, State};

const fn purpose(kind: &'static str) -> Purpose {
    Purpose {
        module: super::NAME,
        kind,
    }
}

/// Both parties sign the params.
pub const OPEN: Purpose = purpose("open");
/// Both parties sign each state.
pub const STATE: Purpose = purpose("state");
/// A party signs the ID to close unilaterally.
pub const CLOSE: Purpose = purpose("close");
/// The leader signs the ID for its watchers, so that they can copy a state after the window.
pub const PERMIT: Purpose = purpose("permit");
/// The leader signs the ID to waive its extra time after the window.
pub const WAIVE: Purpose = purpose("waive");

/// Maximum size of the encoded params, which a ledger stores permanently.
const PARAMS_BYTES_MAX: usize = 384;

/// Validated params.
#[derive(Clone, Debug, PartialEq)]
pub struct Agreement {
    id: Id,
    body: Bytes,
    accounts: [Account; 2],
    tags: [ChannelTag; 2],
    ledgers: [Ledger; 2],
    first: Balances,
}

impl Agreement {
    /// Parses params. Returns `None` unless the params specify two accounts and two ledgers, with funds on each ledger.
    pub fn read(body: &Bytes) -> Option<Self> {
        if body.len() > PARAMS_BYTES_MAX {
            return None;
        }
        let params: Params = canonical(body)?;
        let account = |bytes: &Bytes| Account::from_bytes(bytes).ok();
        let accounts = [account(&params.leader)?, account(&params.follower)?];
        let ledgers: [Ledger; 2] = params.ledgers.try_into().ok()?;
        let tag = |ledger: &Ledger| ledger.channel.as_ref().try_into().ok().map(ChannelTag);
        let tags = [tag(&ledgers[0])?, tag(&ledgers[1])?];
        let first = params.first.filter(|first| first.is_for(2))?;
        if accounts[0] == accounts[1] || tags[0] == tags[1] || first.sums()?.contains(&0) {
            return None;
        }
        let hash = Sha256::new_with_prefix(b"ordain/swap-channel").chain_update(body);
        Some(Self {
            id: Bytes::copy_from_slice(&hash.finalize()),
            body: body.clone(),
            accounts,
            tags,
            ledgers,
            first,
        })
    }

    pub fn id(&self) -> &Id {
        &self.id
    }

    /// Returns the encoded params.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    pub fn account(&self, part: Part) -> Account {
        self.accounts[part as usize]
    }

    pub fn part_of(&self, account: Account) -> Option<Part> {
        let mut parts = [Part::Leader, Part::Follower].into_iter();
        parts.find(|part| self.account(*part) == account)
    }

    pub fn tags(&self) -> &[ChannelTag; 2] {
        &self.tags
    }

    pub fn ledgers(&self) -> &[Ledger; 2] {
        &self.ledgers
    }

    /// Returns the deposits, one amount per ledger.
    pub fn first(&self) -> &Balances {
        &self.first
    }

    /// Decodes a state without verifying its signatures. Returns `None` unless it distributes exactly the funds of each
    /// ledger.
    pub fn read_state(&self, signed: &Signed) -> Option<State> {
        let state: State = canonical(&signed.body)?;
        let balances = state.balances.as_ref().filter(|balances| balances.is_for(2))?;
        let is_good = state.id == self.id
            && state.version > 0
            && state.leader_gains_on < 2
            && balances.sums() == self.first.sums();
        is_good.then_some(state)
    }

    /// Decodes a previously verified state, or returns version 0 if there is none.
    pub fn state_or_first(&self, signed: Option<&Signed>) -> State {
        let state = signed.and_then(|signed| self.read_state(signed));
        state.unwrap_or_else(|| State {
            id: self.id.clone(),
            balances: Some(self.first.clone()),
            ..State::default()
        })
    }

    /// Creates a signature that is valid on both ledgers. The signature uses the first ledger's tag, and each signed
    /// body identifies both ledgers.
    pub fn sign(&self, key: &AccountKey, purpose: Purpose, body: &[u8]) -> Bytes {
        key.sign(purpose, &self.tags[0], body)
    }

    /// Signs a state as the party that owns `key`.
    pub fn sign_state(&self, key: &AccountKey, state: &State) -> Signed {
        let body = Bytes::from(state.encode_to_vec());
        let unsigned = Signed {
            body,
            ..Signed::default()
        };
        self.countersign(key, STATE, unsigned)
    }

    /// Adds the signature of the party that owns `key`.
    pub fn countersign(&self, key: &AccountKey, purpose: Purpose, mut signed: Signed) -> Signed {
        let signature = self.sign(key, purpose, &signed.body);
        match self.part_of(key.account()) {
            Some(Part::Leader) => signed.leader = signature,
            Some(Part::Follower) => signed.follower = signature,
            None => {}
        }
        signed
    }

    pub fn is_signed_by(&self, part: Part, purpose: Purpose, body: &[u8], signature: &[u8]) -> bool {
        let claim = Claim::new(purpose, &self.tags[0], self.account(part), body, signature);
        claim.is_some_and(|claim| claim.verify())
    }

    /// Whether both parties have signed.
    pub fn is_complete(&self, purpose: Purpose, signed: &Signed) -> bool {
        self.is_signed_by(Part::Leader, purpose, &signed.body, &signed.leader)
            && self.is_signed_by(Part::Follower, purpose, &signed.body, &signed.follower)
    }
}
