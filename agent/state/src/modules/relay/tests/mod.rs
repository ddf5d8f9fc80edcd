//! Sessions on the channel: `docs/spec/services.md` §4.3.
//!
//! | file | contents |
//! |---|---|
//! | `outcomes` | how sessions end: paid, lost, forged |
//! | `sampling` | difficulties, commitments and closest leaves |
//! | `windows` | window boundaries and their stability |
//! | `checks` | authorisation and validation |

mod checks;
mod outcomes;
mod sampling;
mod windows;

use bytes::Bytes;

use super::testing::{
    Tree, challenge, claim, friend, market, open_session, proof, request, send, served, short_windows,
};
use super::{NUMBERS, outcome, sessions_of, staked};
use crate::account::{AccountKey, ChannelTag};
use crate::interface::Code;
use crate::modules::Rules;
use crate::testing::{Chain, EURO, key};
use crate::wire::relay::{LeafProof, Outcome, SessionHeader};

/// Challenges only the first leaf.
const FIRST: [u64; NUMBERS] = [0; NUMBERS];

fn application() -> AccountKey {
    key(1)
}

fn supplier() -> AccountKey {
    key(4)
}

/// Returns the second supplier of each session.
fn other() -> AccountKey {
    key(5)
}

/// A session opened at beat 0. With [`short_windows`] it accepts new requests until beat 6, in-flight requests until 7,
/// claims from 8 to 13, challenges from 14 to 20, and proofs until 26.
struct Market {
    chain: Chain,
    header: SessionHeader,
}

impl Market {
    fn open() -> Self {
        Self::on(market(Rules::default(), short_windows))
    }

    /// Opens a session with both suppliers, each with a share of 50.
    fn on(mut chain: Chain) -> Self {
        let suppliers = [supplier(), other()].map(|key| key.account());
        let message = open_session(&chain, &application(), &suppliers, &[friend().account()]);
        assert_eq!(send(&mut chain, message), Code::Ok);
        Self::for_application(chain)
    }

    fn for_application(chain: Chain) -> Self {
        let mut open = chain.read(|state| sessions_of(state, application().account(), 9));
        assert_eq!(open.len(), 1);
        Self {
            chain,
            header: open.remove(0),
        }
    }

    fn tag(&self) -> ChannelTag {
        *self.chain.fold.channel()
    }

    /// Returns the leaves of `count` requests served by the supplier.
    fn served(&self, count: u64) -> Vec<LeafProof> {
        let leaf = |number| {
            let request = request(&self.header, supplier().account(), number);
            served(&self.tag(), &application(), &request, self.header.price)
        };
        (0..count).map(leaf).collect()
    }

    fn send(&mut self, message: Bytes) -> Code {
        send(&mut self.chain, message)
    }

    fn claim_by(&mut self, key: &AccountKey, tree: &Tree) -> Code {
        let message = claim(&self.tag(), key, &self.header.id, &tree.root);
        self.send(message)
    }

    fn claim(&mut self, tree: &Tree) -> Code {
        self.claim_by(&supplier(), tree)
    }

    fn challenge(&mut self, key: &AccountKey, numbers: &[u64]) -> Code {
        let part = (&self.header.id, supplier().account());
        let message = challenge(&self.tag(), key, part, numbers);
        self.send(message)
    }

    fn prove(&mut self, challenger: &AccountKey, leaves: Vec<LeafProof>) -> Code {
        let asked = (&self.header.id, challenger.account());
        let message = proof(&self.tag(), &supplier(), asked, leaves);
        self.send(message)
    }

    /// Returns the supplier's outcome and payout.
    fn outcome(&self) -> Option<(Outcome, u64)> {
        let id = &self.header.id;
        let settled = self.chain.read(|state| outcome(state, id, supplier().account()));
        settled.map(|settled| (settled.outcome(), settled.paid))
    }

    /// Returns an account's total and reserved stake.
    fn staked(&self, key: &AccountKey) -> (u64, u64) {
        let staked = self.chain.read(|state| staked(state, key.account(), EURO));
        (staked.total, staked.reserved)
    }
}
