//! Two in-memory ledgers for swap channel tests.

use bytes::Bytes;
use prost::Message as _;

use super::{Agreement, CLOSE, NAME, OPEN, STATE};
use crate::account::{AccountKey, ChannelTag};
use crate::fold::{Code, Fold, record_key};
use crate::modules::{Rules, clock};
use crate::testing::{Chain, EURO, key, list};
use crate::wire::clock::Tick;
use crate::wire::settlement::{Balances, Closer, Part, Signed};
use crate::wire::swap_channel::swap_channel_message::Kind;
use crate::wire::swap_channel::{Ledger, Params, State, SwapChannelMessage};

/// Dispute window on both ledgers, in beats.
pub const W: u64 = 4;
/// Each party's balance and deposit on each ledger.
pub const DEPOSIT: u64 = 100;

pub fn key_of(part: Part) -> AccountKey {
    key(part as u8 + 1)
}

fn tag(ledger_index: u8) -> ChannelTag {
    ChannelTag([ledger_index + 1; 32])
}

/// Creates a ledger on which both parties can pay their deposit.
pub fn ledger(ledger_index: u8) -> Chain {
    let mut chain = Chain::bare(Rules::default());
    chain.fold = Fold::new(tag(ledger_index), Rules::default());
    let mut setup = chain.setup();
    list(&mut setup, NAME);
    assert_eq!(chain.activate(&setup), Code::Ok);
    for part in [Part::Leader, Part::Follower] {
        chain.issue(key_of(part).account(), DEPOSIT);
    }
    chain
}

pub fn params() -> Params {
    let ledger = |ledger_index| Ledger {
        channel: Bytes::copy_from_slice(&tag(ledger_index).0),
        asset: EURO.to_owned(),
        window: W,
    };
    Params {
        leader: key_of(Part::Leader).account().to_bytes(),
        follower: key_of(Part::Follower).account().to_bytes(),
        ledgers: vec![ledger(0), ledger(1)],
        first: Some(Balances {
            leader: vec![DEPOSIT; 2],
            follower: vec![DEPOSIT; 2],
        }),
        nonce: Bytes::new(),
    }
}

pub fn agreement() -> Agreement {
    Agreement::read(&params().encode_to_vec().into()).unwrap()
}

/// Returns the params with both signatures.
pub fn signed_params(agreement: &Agreement) -> Signed {
    let sign = |part| agreement.sign(&key_of(part), OPEN, agreement.body());
    Signed {
        body: agreement.body().clone(),
        leader: sign(Part::Leader),
        follower: sign(Part::Follower),
    }
}

pub fn complete(agreement: &Agreement, state: &State) -> Signed {
    let half = agreement.sign_state(&key_of(Part::Leader), state);
    agreement.countersign(&key_of(Part::Follower), STATE, half)
}

pub fn closer(agreement: &Agreement, part: Part) -> Closer {
    Closer {
        part: part.into(),
        signature: agreement.sign(&key_of(part), CLOSE, agreement.id()),
    }
}

pub fn submit(chain: &mut Chain, kind: Kind) -> Code {
    chain.submit(NAME, &SwapChannelMessage { kind: Some(kind) })
}

/// Sets the clock directly and runs the due entries. This avoids ticker signatures, which would dominate the test time.
pub fn skip_to(chain: &mut Chain, beat: u64) {
    let tick = Tick {
        beat,
        ..Tick::default()
    };
    let record = record_key(clock::NAME, b"beat");
    chain.state.insert(record, tick.encode_to_vec());
    chain.send(Vec::new());
}
