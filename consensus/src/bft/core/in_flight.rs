//! The in-flight rule: selects the proposal that a new view must finish before it orders new requests
//! (`docs/spec/bft.md` §3.8).

use protos::wire::smartbftprotos::{Proposal, ViewData};

use crate::bft::proposal::{digest, view_metadata};

/// The proposal, if any, that may have been decided without the knowledge of the members starting a view.
#[derive(Clone, Debug, PartialEq)]
pub enum InFlight {
    Nothing,
    /// View data from more members is needed.
    Undecided,
    /// Some member may have decided this proposal, so all members must decide it.
    Finish(Proposal),
}

/// Applies the in-flight rule to valid view data from a quorum of distinct members.
pub fn in_flight(data: &[ViewData], members: usize) -> InFlight {
    let reports = reports(data);
    let silent = data.len() - reports.len();
    let quorum = configtx::bft::quorum(members);

    // Comparing digests keeps the cost linear in the size of the view data.
    let digests: Vec<_> = reports.iter().map(|(proposal, _)| digest(proposal)).collect();
    let prepared = reports
        .iter()
        .zip(&digests)
        .filter(|((_, is_prepared), _)| *is_prepared);
    for ((candidate, _), digest) in prepared.clone() {
        let reporting = digests.iter().filter(|other| *other == digest).count();
        if reporting > configtx::bft::faulty_max(members) && silent + reporting >= quorum {
            return InFlight::Finish((*candidate).clone());
        }
    }
    if data.len() - prepared.count() >= quorum {
        InFlight::Nothing
    } else {
        InFlight::Undecided
    }
}

/// Returns the only proposal that the view data reports as prepared, or `None` if there are several.
///
/// If the data comes from a quorum, no other proposal can have been decided. Unlike with [`InFlight::Finish`], it is
/// possible that no correct member has validated the proposal.
pub(super) fn sole_prepared(data: &[ViewData]) -> Option<&Proposal> {
    let reports = reports(data).into_iter();
    let mut prepared = reports.filter_map(|(proposal, is_prepared)| is_prepared.then_some(proposal));
    let first = prepared.next()?;
    prepared.all(|other| other == first).then_some(first)
}

/// The proposal that a member is locked on.
pub(super) fn prepared(data: &ViewData) -> Option<&Proposal> {
    data.in_flight_proposal
        .as_ref()
        .filter(|_| data.in_flight_prepared)
}

/// The proposals that follow the highest last decision, and whether each is prepared.
fn reports(data: &[ViewData]) -> Vec<(&Proposal, bool)> {
    let last_sequences = data.iter().filter_map(|one| one.last_decision.as_ref());
    let last_sequence = last_sequences.map(sequence).max().unwrap_or(0);
    data.iter()
        .filter_map(|one| Some((one.in_flight_proposal.as_ref()?, one.in_flight_prepared)))
        .filter(|(proposal, _)| Some(sequence(proposal)) == last_sequence.checked_add(1))
        .collect()
}

fn sequence(proposal: &Proposal) -> u64 {
    view_metadata(proposal).latest_sequence
}
