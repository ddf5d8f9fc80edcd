//! Chooses the time that this member signs for the next block (`docs/spec/time.md` §3).
//!
//! Members store different quorums of signatures, so their copies of a block have different times. No copy is later than
//! the (f+1)-th latest of all members' times. That time is therefore the floor for the next block, and f Byzantine members
//! cannot raise it above every correct clock.

use std::collections::BTreeMap;

use configtx::block_time::Clock;
use protos::wire::smartbftprotos::Commit;
use protos::{BlockTime, ConsenterId};

use super::ledger::Ledger;
use crate::bft::options::BftConfig;
use crate::bft::signature::signed_time;

#[derive(Clone, Debug, Default)]
pub(super) struct Times {
    clock: Option<Clock>,
    /// The sequence and time of each member's newest Commit, including those that arrive after the decision. The
    /// signatures are not verified, because a member can sign any time anyway.
    received: BTreeMap<ConsenterId, (u64, BlockTime)>,
}

impl Times {
    pub(super) fn set_clock(&mut self, clock: Option<Clock>) {
        self.clock = clock;
    }

    pub(super) fn receive(&mut self, from: ConsenterId, commit: &Commit, config: &BftConfig) {
        let Some(time) = commit.signature.as_ref().and_then(signed_time) else {
            return;
        };
        self.received.retain(|id, _| config.member(*id).is_some());
        let newest = self.received.entry(from).or_insert((commit.seq, time));
        *newest = (commit.seq, time).max(*newest);
    }

    /// Returns the time for the block after the ledger's tip.
    pub(super) fn next(&self, ledger: &Ledger, config: &BftConfig) -> Option<BlockTime> {
        Some(self.clock?.time_after(self.floor(ledger, config)))
    }

    fn floor(&self, ledger: &Ledger, config: &BftConfig) -> Option<BlockTime> {
        let stored = ledger.tip().decision.signatures.iter();
        let stored = stored.filter_map(|one| Some((signed_time(one)?, ConsenterId(one.signer))));
        // The times of earlier blocks may precede a reset.
        let received = self.received.iter();
        let received = received.filter(|(_, (sequence, _))| *sequence >= ledger.last().latest_sequence);
        let mut latest = BTreeMap::new();
        for (time, id) in stored.chain(received.map(|(id, (_, time))| (*time, *id))) {
            let known = latest.entry(id).or_insert(time);
            *known = time.max(*known);
        }
        latest.retain(|id, _| config.member(*id).is_some());
        let mut times: Vec<_> = latest.into_values().collect();
        times.sort_unstable();
        times.into_iter().nth_back(config.faulty_max())
    }
}
