//! Verification of the evidence for a new view: the leader verifies each member's view data, and members verify the
//! leader's `NewView` (`docs/spec/bft.md` §3.8).
//!
//! An entry counts only if a current member signed it with its current key, and if its last decision is a block of this chain.
//! Nothing else in view data names the channel, and a node has the same key in all channels. The in-flight rule runs over exactly
//! the entries that count, one per signer.

use std::collections::BTreeSet;
use std::ops::Range;

use protos::wire::smartbftprotos::{NewView, Proposal, SignedViewData, ViewData};
use protos::{BlockNumber, ConsenterId, block};

use super::in_flight::{InFlight, in_flight, sole_prepared};
use crate::bft::options::BftConfig;
use crate::bft::proposal::{self, BadProposal, Decision, ExpectedBlock, view_metadata};
use crate::bft::signature::{SignatureError, check_view_data, distinct_valid, read_view_data};
use crate::support::Keys;

/// The reason why view data, a `NewView` or its in-flight proposal is rejected.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum EvidenceError {
    #[error(transparent)]
    Signature(#[from] SignatureError),
    #[error(transparent)]
    Proposal(#[from] BadProposal),
    #[error("view data is signed by consenter {0}, not by its sender")]
    NotFromSender(u64),
    #[error("view data is for view {found}, not {expected}")]
    WrongView { found: u64, expected: u64 },
    #[error("view data has no last decision")]
    NoDecision,
    #[error("last decision in view data has unexpected view {0}")]
    DecisionView(u64),
    #[error("last decision in view data has sequence {found}, but the local sequence is {own}")]
    DecisionSequence { found: u64, own: u64 },
    #[error("last decision of consenter {0} does not match the local last decision")]
    DecisionMismatch(u64),
    #[error("last decision of consenter {0} is not the parent of the last block")]
    NotParent(u64),
    #[error("last decision in view data lacks the required {0} member signatures")]
    Unproved(usize),
    #[error("cannot decode the header of the local last decision")]
    OwnHeader,
    #[error("in-flight proposal in view data has unexpected sequence {0}")]
    InFlightSequence(u64),
    #[error("in-flight proposal has view {view}, expected a view in {expected:?}")]
    InFlightView { view: u64, expected: Range<u64> },
    #[error("in-flight proposal does not match the local last decision")]
    InFlightMismatch,
    #[error("NewView message reports multiple prepared proposals")]
    SeveralPrepared,
    #[error("NewView message contains no view data")]
    Empty,
    #[error(
        "NewView message contains valid view data from {found} members, but {quorum} are required: {source}"
    )]
    NoQuorum {
        found: usize,
        quorum: usize,
        source: Box<Self>,
    },
}

/// The result of the new leader's verification of a member's view data.
#[derive(Clone, Debug, PartialEq)]
pub enum ViewDataVerdict {
    Refused(EvidenceError),
    /// The view data counts toward the quorum.
    Counts(ViewData),
    /// The last decision in the view data is this node's next block and has a quorum of valid signatures. Deliver the
    /// block, then verify again.
    NextDecision(Decision),
}

/// The result of a member's verification of a `NewView`.
#[derive(Clone, Debug, PartialEq)]
pub enum NewViewVerdict {
    Refused(EvidenceError),
    /// Another member is more than one block ahead, so this node must fetch blocks.
    Sync,
    /// The message contains this node's next block with a quorum of valid signatures. Deliver the block, then verify
    /// the whole message again.
    NextDecision(Decision),
    /// The in-flight rule gives no result, but only this proposal is prepared. The view starts once the proposal is
    /// validated and decided.
    Unvouched(Proposal),
    /// The view starts once the in-flight proposal, if any, is finished. Never [`InFlight::Undecided`].
    Start(InFlight),
}

/// Verifies a member's view data on the leader of `next_view`. `own` is the last decision of this node.
pub fn validate_view_data(
    signed: &SignedViewData,
    sender: ConsenterId,
    next_view: u64,
    own: &Decision,
    config: &BftConfig,
    keys: &dyn Keys,
) -> ViewDataVerdict {
    if signed.signer != sender.0 {
        return ViewDataVerdict::Refused(EvidenceError::NotFromSender(signed.signer));
    }
    let verdict = Entry::read(signed, next_view, own, config, keys).and_then(Entry::verify_for_leader);
    verdict.unwrap_or_else(ViewDataVerdict::Refused)
}

/// Verifies a `NewView`, which must come from the leader of `next_view`. `own` is this node's last decision.
pub fn validate_new_view(
    message: &NewView,
    next_view: u64,
    own: &Decision,
    config: &BftConfig,
    keys: &dyn Keys,
) -> NewViewVerdict {
    let mut signers = BTreeSet::new();
    let mut valid = Vec::new();
    let mut refusal = EvidenceError::Empty;
    for signed in &message.signed_view_data {
        if !signers.insert(signed.signer) {
            continue;
        }
        match Entry::read(signed, next_view, own, config, keys).and_then(Entry::verify_for_member) {
            Ok(EntryVerdict::Counts(data)) => valid.push(data),
            Ok(EntryVerdict::Decides(verdict)) => return verdict,
            Err(error) => refusal = error,
        }
    }
    let (found, quorum) = (valid.len(), config.quorum());
    if found < quorum {
        let source = Box::new(refusal);
        return NewViewVerdict::Refused(EvidenceError::NoQuorum {
            found,
            quorum,
            source,
        });
    }
    let (proposal, is_vouched) = match (in_flight(&valid, config.members.len()), sole_prepared(&valid)) {
        (InFlight::Nothing, _) => return NewViewVerdict::Start(InFlight::Nothing),
        (InFlight::Finish(proposal), _) => (proposal, true),
        (InFlight::Undecided, Some(proposal)) => (proposal.clone(), false),
        (InFlight::Undecided, None) => return NewViewVerdict::Refused(EvidenceError::SeveralPrepared),
    };
    if proposal == own.proposal {
        NewViewVerdict::Start(InFlight::Nothing)
    } else if view_metadata(&proposal).latest_sequence != next_sequence(own) {
        NewViewVerdict::Refused(EvidenceError::InFlightMismatch)
    } else if is_vouched {
        NewViewVerdict::Start(InFlight::Finish(proposal))
    } else {
        NewViewVerdict::Unvouched(proposal)
    }
}

/// Well-formed view data, with the local state that it is verified against.
struct Entry<'a> {
    signed: &'a SignedViewData,
    data: ViewData,
    last: Proposal,
    /// The sequence of `last`.
    sequence: u64,
    own: &'a Decision,
    config: &'a BftConfig,
    keys: &'a dyn Keys,
}

enum EntryVerdict {
    Counts(ViewData),
    Decides(NewViewVerdict),
}

impl<'a> Entry<'a> {
    fn read(
        signed: &'a SignedViewData,
        next_view: u64,
        own: &'a Decision,
        config: &'a BftConfig,
        keys: &'a dyn Keys,
    ) -> Result<Self, EvidenceError> {
        let data = read_view_data(signed)?;
        let (found, expected) = (data.next_view, next_view);
        if found != expected {
            return Err(EvidenceError::WrongView { found, expected });
        }
        let last = data.last_decision.clone().ok_or(EvidenceError::NoDecision)?;
        let metadata = view_metadata(&last);
        if metadata.view_id >= next_view {
            return Err(EvidenceError::DecisionView(metadata.view_id));
        }
        Ok(Self {
            signed,
            data,
            last,
            sequence: metadata.latest_sequence,
            own,
            config,
            keys,
        })
    }

    fn verify_for_leader(self) -> Result<ViewDataVerdict, EvidenceError> {
        let (found, own) = (self.sequence, self.own.sequence());
        match found.checked_sub(own) {
            Some(0) => {
                self.check_in_flight()?;
                self.same_decision().map(ViewDataVerdict::Counts)
            }
            Some(1) => self.next_decision().map(ViewDataVerdict::NextDecision),
            _ => Err(EvidenceError::DecisionSequence { found, own }),
        }
    }

    fn verify_for_member(self) -> Result<EntryVerdict, EvidenceError> {
        Ok(match self.sequence.checked_sub(self.own.sequence()) {
            None => EntryVerdict::Counts(self.previous_decision()?),
            Some(0) => EntryVerdict::Counts(self.same_decision()?),
            Some(1) => EntryVerdict::Decides(NewViewVerdict::NextDecision(self.next_decision()?)),
            Some(_) => EntryVerdict::Decides(NewViewVerdict::Sync),
        })
    }

    /// The in-flight proposal must follow the last decision.
    fn check_in_flight(&self) -> Result<(), EvidenceError> {
        let proposal = self.data.in_flight_proposal.as_ref();
        match proposal.map(|proposal| view_metadata(proposal).latest_sequence) {
            Some(found) if found != next_sequence(self.own) => Err(EvidenceError::InFlightSequence(found)),
            _ => Ok(()),
        }
    }

    fn same_decision(self) -> Result<ViewData, EvidenceError> {
        check_view_data(self.signed, self.config, self.keys)?;
        // Members may encode the payload of a genesis block differently. Its header identifies the chain.
        let is_same_start = self.last.metadata.is_empty() && self.last.header == self.own.proposal.header;
        if self.last == self.own.proposal || is_same_start {
            return Ok(self.data);
        }
        Err(EvidenceError::DecisionMismatch(self.signed.signer))
    }

    /// A signer that left its view one block ago has not voted for the next block in any earlier view. Older decisions do not
    /// count: only the parent's hash is available to prove that a decision belongs to this chain.
    fn previous_decision(self) -> Result<ViewData, EvidenceError> {
        check_view_data(self.signed, self.config, self.keys)?;
        let own = block::read_header_bytes(&self.own.proposal.header);
        let headers = block::read_header_bytes(&self.last.header).zip(own);
        if headers.is_some_and(|(last, own)| own.previous_hash[..] == block::header_hash(&last)) {
            return Ok(self.data);
        }
        Err(EvidenceError::NotParent(self.signed.signer))
    }

    /// Returns the last decision if it is this node's next block and its signatures are valid, are from distinct
    /// members, and form a quorum.
    fn next_decision(self) -> Result<Decision, EvidenceError> {
        let (config, keys) = (self.config, self.keys);
        let decision = Decision {
            proposal: self.last,
            signatures: self.data.last_decision_signatures,
        };
        let header = block::read_header_bytes(&self.own.proposal.header).ok_or(EvidenceError::OwnHeader)?;
        let expected = ExpectedBlock {
            number: BlockNumber(header.number).next(),
            previous_hash: block::header_hash(&header),
            last_config: config.last_config,
            config_seq: config.sequence,
            metadata: decision.metadata(), // proved by the signatures
            count_max: usize::MAX,
            bytes_max: usize::MAX,
        };
        proposal::check_block(&decision.proposal, &expected)?;
        let (signatures, quorum) = (decision.signatures.len(), config.quorum());
        let is_proved = (quorum..=config.members.len()).contains(&signatures)
            && distinct_valid(&decision, config, keys) == signatures;
        is_proved
            .then_some(decision)
            .ok_or(EvidenceError::Unproved(quorum))
    }
}

fn next_sequence(own: &Decision) -> u64 {
    own.sequence().saturating_add(1)
}

#[cfg(test)]
mod tests;
