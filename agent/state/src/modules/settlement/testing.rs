//! Payment channel fixtures: states signed by both parties, and the messages that a party submits.

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::NAME;
use super::states::{CLOSE, LEDGER_STATE, OPEN, SUB_STATE, channel_id, sub_id};
use crate::account::{AccountKey, ChannelTag, Purpose};
use crate::interface::Code;
use crate::testing::{Chain, EURO, key as account_key};
use crate::wire::settlement::settlement_message::Kind;
use crate::wire::settlement::{
    Balances, Close, Closer, Conclude, LedgerState, Lock, Open, Params, Part, Register, Reveal,
    SettlementMessage, ShownSub, Signed, Sub, SubState,
};

/// Dispute window of each payment channel, in beats.
pub const W: u64 = 8;

pub fn alice() -> AccountKey {
    account_key(1)
}

pub fn bob() -> AccountKey {
    account_key(2)
}

pub fn carol() -> AccountKey {
    account_key(3)
}

/// Alice and Bob have 50 each, and have signed a payment channel with deposits of 10 each. Alice is the leader.
pub fn signed() -> (Chain, Pair) {
    let mut chain = Chain::new(crate::modules::Rules::default());
    for key in [alice(), bob()] {
        chain.issue(key.account(), 50);
    }
    let pair = Pair::new(&chain, [alice(), bob()]);
    (chain, pair)
}

/// Like [`signed`], with the payment channel opened.
pub fn opened() -> (Chain, Pair) {
    let (mut chain, pair) = signed();
    assert_eq!(pair.open(&mut chain), Code::Ok);
    (chain, pair)
}

pub fn each(leader: u64, follower: u64) -> Option<Balances> {
    Some(Balances {
        leader: vec![leader],
        follower: vec![follower],
    })
}

/// A payment channel with both parties' keys, for signing states.
pub struct Pair {
    pub tag: ChannelTag,
    pub keys: [AccountKey; 2],
    pub params: Params,
}

impl Pair {
    pub fn new(chain: &Chain, keys: [AccountKey; 2]) -> Self {
        Self::on(*chain.fold.channel(), keys)
    }

    /// Creates a pair on the ordering channel with this tag.
    pub fn on(tag: ChannelTag, keys: [AccountKey; 2]) -> Self {
        let [leader, follower] = keys.each_ref().map(|key| key.account().to_bytes());
        let params = Params {
            channel: Bytes::copy_from_slice(&tag.0),
            leader,
            follower,
            assets: vec![EURO.to_owned()],
            first: each(10, 10),
            window: W,
            open_until: 30,
            ..Params::default()
        };
        Self { tag, keys, params }
    }

    pub fn id(&self) -> Bytes {
        channel_id(&self.params)
    }

    pub fn sign(&self, purpose: Purpose, body: &impl prost::Message) -> Signed {
        let body = Bytes::from(body.encode_to_vec());
        let [leader, follower] = self
            .keys
            .each_ref()
            .map(|key| key.sign(purpose, &self.tag, &body));
        Signed {
            body,
            leader,
            follower,
        }
    }

    pub fn open(&self, chain: &mut Chain) -> Code {
        let params = Some(self.sign(OPEN, &self.params));
        submit(chain, Kind::Open(Open { params }))
    }

    pub fn state(&self, version: u64, leader: u64, follower: u64) -> LedgerState {
        LedgerState {
            id: self.id(),
            version,
            balances: each(leader, follower),
            ..LedgerState::default()
        }
    }

    pub fn closer(&self, part: Part) -> Option<Closer> {
        let body = Close { id: self.id() }.encode_to_vec();
        let signature = self.keys[part as usize].sign(CLOSE, &self.tag, &body);
        Some(Closer {
            part: part.into(),
            signature,
        })
    }

    /// Sends a `Register` without a request to close.
    pub fn show(&self, chain: &mut Chain, ledger: Option<&LedgerState>, subs: Vec<ShownSub>) -> Code {
        self.register(chain, None, ledger, subs)
    }

    pub fn register(
        &self,
        chain: &mut Chain,
        closer: Option<Part>,
        ledger: Option<&LedgerState>,
        subs: Vec<ShownSub>,
    ) -> Code {
        let register = Register {
            id: self.id(),
            closer: closer.and_then(|part| self.closer(part)),
            ledger: ledger.map(|ledger| self.sign(LEDGER_STATE, ledger)),
            subs,
        };
        submit(chain, Kind::Register(register))
    }

    pub fn conclude(&self, chain: &mut Chain) -> Code {
        submit(chain, Kind::Conclude(Conclude { id: self.id() }))
    }

    pub fn sub_state(&self, sub: &Sub, version: u64, leader: u64, follower: u64) -> ShownSub {
        let state = SubState {
            id: sub_id(&self.id(), sub),
            version,
            balances: each(leader, follower),
        };
        ShownSub {
            sub: Some(sub.clone()),
            state: Some(self.sign(SUB_STATE, &state)),
        }
    }
}

pub fn submit(chain: &mut Chain, kind: Kind) -> Code {
    chain.submit(NAME, &SettlementMessage { kind: Some(kind) })
}

pub fn reveal(chain: &mut Chain, preimage: [u8; 32]) -> Code {
    let preimage = Bytes::copy_from_slice(&preimage);
    submit(chain, Kind::Reveal(Reveal { preimage }))
}

pub fn lock(from: Part, amount: u64, preimage: [u8; 32], expiry: u64) -> Lock {
    Lock {
        from: from.into(),
        asset: 0,
        amount,
        hash: Bytes::copy_from_slice(&Sha256::digest(preimage)),
        expiry,
    }
}
