//! Payment channels for which the benchmark holds both keys and can sign any state.

use bytes::Bytes;
use prost::Message;
use services::account::{AccountKey, ChannelTag, Purpose};
use services::modules::settlement::states::{LEDGER_STATE, OPEN, channel_id};
use services::wire::settlement::settlement_message::Kind;
use services::wire::settlement::{Balances, LedgerState, Open, Params, SettlementMessage, Signed};
use tests::fixture::members::EURO;

/// The leader's deposit. The follower deposits nothing.
pub(crate) const FIRST: u64 = 2;
/// Dispute window in beats, longer than any benchmark run.
const WINDOW: u64 = 1000;
const OPEN_UNTIL: u64 = 1_000_000;

/// A payment channel with the keys of both parties.
pub(crate) struct Pair {
    pub(crate) id: Bytes,
    pub(crate) params: Params,
    tag: ChannelTag,
    keys: [AccountKey; 2],
}

impl Pair {
    /// Creates payment channel `number` between these keys on the ordering channel `tag`.
    pub(crate) fn new(tag: &ChannelTag, keys: [AccountKey; 2], number: u64) -> Self {
        let [leader, follower] = keys.each_ref().map(|key| key.account().to_bytes());
        let params = Params {
            channel: Bytes::copy_from_slice(&tag.0),
            leader,
            follower,
            assets: vec![EURO.to_owned()],
            first: Some(balances(0)),
            window: WINDOW,
            open_until: OPEN_UNTIL,
            nonce: Bytes::copy_from_slice(&number.to_be_bytes()),
            ..Params::default()
        };
        Self {
            id: channel_id(&params),
            params,
            tag: *tag,
            keys,
        }
    }

    /// The terms with both signatures.
    pub(crate) fn terms(&self) -> Signed {
        self.sign(OPEN, &self.params)
    }

    pub(crate) fn open(&self) -> Bytes {
        let params = Some(self.terms());
        message(Kind::Open(Open { params }))
    }

    /// Returns a fully signed state in which the leader has paid `paid`.
    pub(crate) fn state(&self, version: u64, paid: u64) -> Signed {
        self.sign(LEDGER_STATE, &self.ledger_state(version, paid))
    }

    pub(crate) fn final_state(&self) -> Signed {
        let state = LedgerState {
            r#final: true,
            ..self.ledger_state(1, FIRST)
        };
        self.sign(LEDGER_STATE, &state)
    }

    fn ledger_state(&self, version: u64, paid: u64) -> LedgerState {
        LedgerState {
            id: self.id.clone(),
            version,
            balances: Some(balances(paid)),
            ..LedgerState::default()
        }
    }

    fn sign(&self, purpose: Purpose, body: &impl Message) -> Signed {
        let body = Bytes::from(body.encode_to_vec());
        let sign = |key: &AccountKey| key.sign(purpose, &self.tag, &body);
        let [leader, follower] = self.keys.each_ref().map(sign);
        Signed {
            body,
            leader,
            follower,
        }
    }
}

/// Returns the balances after the leader has paid `paid`.
fn balances(paid: u64) -> Balances {
    Balances {
        leader: vec![FIRST - paid],
        follower: vec![paid],
    }
}

/// Encodes the envelope data for a `settlement` module message.
pub(crate) fn message(kind: Kind) -> Bytes {
    SettlementMessage { kind: Some(kind) }.encode_to_vec().into()
}
