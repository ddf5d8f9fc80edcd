//! The evidence for a new view: what its leader does with the view data of a member, and a member with the leader's
//! `NewView` (`docs/spec/bft.md` §3.8).
//!
//! An entry counts only if a current member signed it with its current key, and if its last decision is a block of this chain.
//! Nothing else in view data names the channel, and a node has the same key in all channels. The in-flight rule runs over exactly
//! the entries that count, one per signer.

use std::collections::BTreeSet;

use protos::wire::smartbftprotos::{NewView, Proposal, SignedViewData, ViewData};
use protos::{BlockNumber, ConsenterId, block};

use super::in_flight::{InFlight, in_flight, sole_prepared};
use crate::bft::options::BftConfig;
use crate::bft::proposal::{self, Decision, ExpectedBlock, view_metadata};
use crate::bft::signature::{check_view_data, distinct_valid, read_view_data};
use crate::support::Keys;

/// What a new leader does with the view data of a member.
#[derive(Clone, Debug, PartialEq)]
pub enum ViewDataVerdict {
    Refused(String),
    /// It counts for the quorum.
    Counts(ViewData),
    /// Its last decision is the next block here, with a quorum of valid signatures: deliver it, then judge again.
    BringsDecision(Decision),
}

/// What a member does with a `NewView`.
#[derive(Clone, Debug, PartialEq)]
pub enum NewViewVerdict {
    Refused(String),
    /// A member has decided more than the next block: fetch blocks.
    Sync,
    /// The next block here, as above: deliver it, then judge the whole message again.
    BringsDecision(Decision),
    /// The in-flight rule is undecided, but only this proposal is prepared. The view starts once it is validated and finished.
    Unvouched(Proposal),
    /// The view starts, once this is finished. Never [`InFlight::Undecided`].
    Start(InFlight),
}

/// `own` is the last decision of this node, which leads `next_view`.
pub fn judge_view_data(
    signed: &SignedViewData,
    sender: ConsenterId,
    next_view: u64,
    own: &Decision,
    config: &BftConfig,
    keys: &dyn Keys,
) -> ViewDataVerdict {
    let judged = if signed.signer == sender.0 {
        Entry::read(signed, next_view, own).and_then(|entry| entry.judge_for_leader(own, config, keys))
    } else {
        Err(format!("view data is signed by consenter {}", signed.signer))
    };
    judged.unwrap_or_else(ViewDataVerdict::Refused)
}

/// The message must be from the leader of `next_view`. `own` is the last decision of this node.
pub fn judge_new_view(
    message: &NewView,
    next_view: u64,
    own: &Decision,
    config: &BftConfig,
    keys: &dyn Keys,
) -> NewViewVerdict {
    let mut signers = BTreeSet::new();
    let mut valid = Vec::new();
    let mut refusal = "it has no view data".to_owned();
    for signed in &message.signed_view_data {
        if !signers.insert(signed.signer) {
            continue;
        }
        let entry = Entry::read(signed, next_view, own);
        match entry.and_then(|entry| entry.judge_for_member(own, config, keys)) {
            Ok(EntryVerdict::Counts(data)) => valid.push(data),
            Ok(EntryVerdict::Decides(verdict)) => return verdict,
            Err(reason) => refusal = reason,
        }
    }
    let (found, quorum) = (valid.len(), config.quorum());
    if found < quorum {
        let reason = format!("it has valid view data of {found} members, needs {quorum}: {refusal}");
        return NewViewVerdict::Refused(reason);
    }
    let refused = |reason: &str| NewViewVerdict::Refused(reason.to_owned());
    let (proposal, is_vouched) = match (in_flight(&valid, config.members.len()), sole_prepared(&valid)) {
        (InFlight::Nothing, _) => return NewViewVerdict::Start(InFlight::Nothing),
        (InFlight::Finish(proposal), _) => (proposal, true),
        (InFlight::Undecided, Some(proposal)) => (proposal.clone(), false),
        (InFlight::Undecided, None) => return refused("it reports several prepared proposals"),
    };
    if proposal == own.proposal {
        NewViewVerdict::Start(InFlight::Nothing)
    } else if view_metadata(&proposal).latest_sequence != next_sequence(own) {
        refused("the proposal in flight is not the one that was decided here")
    } else if is_vouched {
        NewViewVerdict::Start(InFlight::Finish(proposal))
    } else {
        NewViewVerdict::Unvouched(proposal)
    }
}

/// View data whose form is good, and its place against the last decision here.
struct Entry<'a> {
    signed: &'a SignedViewData,
    data: ViewData,
    last: Proposal,
    place: RelativePosition,
}

/// Where a member's last decision is, seen from the own one.
#[derive(Clone, Copy, PartialEq)]
enum RelativePosition {
    Behind,
    Same,
    Next,
    Ahead,
}

enum EntryVerdict {
    Counts(ViewData),
    Decides(NewViewVerdict),
}

impl<'a> Entry<'a> {
    fn read(signed: &'a SignedViewData, next_view: u64, own: &Decision) -> Result<Self, String> {
        let data = read_view_data(signed)?;
        if data.next_view != next_view {
            return Err(format!(
                "view data is for view {}, not {next_view}",
                data.next_view
            ));
        }
        let last = data
            .last_decision
            .clone()
            .ok_or("view data has no last decision")?;
        let metadata = view_metadata(&last);
        if metadata.view_id >= next_view {
            return Err(format!(
                "last decision in view data is of view {}",
                metadata.view_id
            ));
        }
        let (sequence, own) = (metadata.latest_sequence, own.sequence());
        let place = match sequence.checked_sub(own) {
            None => RelativePosition::Behind,
            Some(0) => RelativePosition::Same,
            Some(1) => RelativePosition::Next,
            Some(_) => RelativePosition::Ahead,
        };
        Ok(Self {
            signed,
            data,
            last,
            place,
        })
    }

    fn judge_for_leader(
        self,
        own: &Decision,
        config: &BftConfig,
        keys: &dyn Keys,
    ) -> Result<ViewDataVerdict, String> {
        match self.place {
            RelativePosition::Behind | RelativePosition::Ahead => {
                let sequence = view_metadata(&self.last).latest_sequence;
                let own = own.sequence();
                Err(format!(
                    "last decision in view data is {sequence}, here it is {own}"
                ))
            }
            RelativePosition::Next => Ok(ViewDataVerdict::BringsDecision(
                self.next_decision(own, config, keys)?,
            )),
            RelativePosition::Same => {
                self.check_in_flight(own)?;
                Ok(ViewDataVerdict::Counts(self.same_decision(own, config, keys)?))
            }
        }
    }

    fn judge_for_member(
        self,
        own: &Decision,
        config: &BftConfig,
        keys: &dyn Keys,
    ) -> Result<EntryVerdict, String> {
        Ok(match self.place {
            RelativePosition::Ahead => EntryVerdict::Decides(NewViewVerdict::Sync),
            RelativePosition::Next => {
                let decision = self.next_decision(own, config, keys)?;
                EntryVerdict::Decides(NewViewVerdict::BringsDecision(decision))
            }
            RelativePosition::Same => EntryVerdict::Counts(self.same_decision(own, config, keys)?),
            RelativePosition::Behind => EntryVerdict::Counts(self.previous_decision(own, config, keys)?),
        })
    }

    /// What is in flight must be the proposal after the last decision.
    fn check_in_flight(&self, own: &Decision) -> Result<(), String> {
        let sequence = self.data.in_flight_proposal.as_ref();
        let sequence = sequence.map(|proposal| view_metadata(proposal).latest_sequence);
        match sequence {
            Some(sequence) if sequence != next_sequence(own) => {
                Err(format!("proposal in flight in view data has sequence {sequence}"))
            }
            _ => Ok(()),
        }
    }

    fn same_decision(self, own: &Decision, config: &BftConfig, keys: &dyn Keys) -> Result<ViewData, String> {
        check_view_data(self.signed, config, keys)?;
        // Members may encode the payload of a genesis block differently. Its header identifies the chain.
        let is_same_start = self.last.metadata.is_empty() && self.last.header == own.proposal.header;
        if self.last == own.proposal || is_same_start {
            return Ok(self.data);
        }
        let signer = self.signed.signer;
        Err(format!("last decision of consenter {signer} is not the one here"))
    }

    /// A signer that left its view one block ago has not voted for the next block in any earlier view. Older decisions do not
    /// count: only the parent's hash is at hand to show that they belong to this chain.
    fn previous_decision(
        self,
        own: &Decision,
        config: &BftConfig,
        keys: &dyn Keys,
    ) -> Result<ViewData, String> {
        check_view_data(self.signed, config, keys)?;
        let headers =
            block::read_header_bytes(&self.last.header).zip(block::read_header_bytes(&own.proposal.header));
        if headers.is_some_and(|(last, own)| own.previous_hash[..] == block::header_hash(&last)) {
            return Ok(self.data);
        }
        let signer = self.signed.signer;
        Err(format!(
            "last decision of consenter {signer} is not the parent of the last block"
        ))
    }

    /// The last decision, if it is the next block here, and each of its signatures that of another member, a quorum
    /// together.
    fn next_decision(self, own: &Decision, config: &BftConfig, keys: &dyn Keys) -> Result<Decision, String> {
        let decision = Decision {
            proposal: self.last,
            signatures: self.data.last_decision_signatures,
        };
        let expected =
            next_block(&decision, own, config).ok_or("header of the own last decision does not decode")?;
        proposal::check_block(&decision.proposal, &expected).map_err(|error| error.to_string())?;
        let (signatures, quorum) = (decision.signatures.len(), config.quorum());
        let is_proved = (quorum..=config.members.len()).contains(&signatures)
            && distinct_valid(&decision, config, keys) == signatures;
        if is_proved {
            Ok(decision)
        } else {
            Err(format!(
                "last decision in view data is not signed by {quorum} members"
            ))
        }
    }
}

fn next_sequence(own: &Decision) -> u64 {
    own.sequence().saturating_add(1)
}

/// What the block after the own last one must agree with. Its view metadata is what the signatures prove.
fn next_block(decision: &Decision, own: &Decision, config: &BftConfig) -> Option<ExpectedBlock> {
    let header = block::read_header_bytes(&own.proposal.header)?;
    Some(ExpectedBlock {
        number: BlockNumber(header.number).next(),
        previous_hash: block::header_hash(&header),
        last_config: config.last_config,
        config_seq: config.sequence,
        metadata: decision.metadata(),
        count_max: usize::MAX,
        bytes_max: usize::MAX,
    })
}

#[cfg(test)]
mod tests;
