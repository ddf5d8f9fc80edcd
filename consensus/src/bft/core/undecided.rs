//! View data that does not say what is in flight. One liar must not keep the next view from starting by it.
//!
//! The rule may stay undecided although all honest members have answered: it is enough that a leader has proposed one thing to
//! some and another to the rest. So the next leader first leaves out view data that it can do without. Then it shows what it has
//! collected, and each member compares: it reports a proposal no longer that was not decided and never will be.

use std::cmp::Reverse;
use std::iter;

use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{NewView, Proposal, SignedViewData, ViewData};

use super::in_flight::{InFlight, in_flight};
use super::view::AcceptedProposal;
use super::{BftCore, StepContext};
use crate::bft::options::BftConfig;
use crate::bft::proposal::view_metadata;
use crate::bft::signature::sign_view_data;

impl BftCore {
    /// Leader of the next view: shows the view data of a quorum that does not say what is in flight.
    pub(super) fn show_undecided(&mut self, ctx: &mut StepContext<'_>) {
        let view = self.change.view;
        let (others, mut data): (Vec<_>, Vec<_>) = self
            .change
            .evidence
            .undecided(view)
            .map(|(signed, data)| (signed.clone(), data.clone()))
            .unzip();
        let leads_next = self.config.leader(view) == self.own && !self.is_in_view();
        if !leads_next || self.change.is_finishing || data.len() + 1 < self.config.quorum() {
            return;
        }
        let own = self.own_view_data();
        let Some(signed) = sign_view_data(&own, self.own, ctx.keys) else {
            return;
        };
        let message = NewView {
            signed_view_data: iter::once(signed).chain(others).collect(),
        };
        self.broadcast(Content::NewView(message), ctx);
        data.push(own);
        self.withdraw_if_superseded(&data);
    }

    /// `data` is that of a quorum, and does not say what is in flight.
    pub(super) fn withdraw_if_superseded(&mut self, data: &[ViewData]) {
        let (next, faulty_max) = (self.sequence(), self.config.faulty_max());
        let withdraws =
            |own: &mut AcceptedProposal| own.at.sequence == next && is_superseded(own, data, faulty_max);
        if self.accepted.take_if(withdraws).is_some() {
            self.change.evidence.resend();
        }
    }
}

/// View data of others that says what is in flight, together with the leader's own; none if more is needed. A traitor's may leave
/// it open, so one or two are left out if enough remain.
pub(super) fn decisive(
    own: &ViewData,
    others: &[(&SignedViewData, &ViewData)],
    config: &BftConfig,
) -> Option<Vec<SignedViewData>> {
    let (count, members) = (others.len(), config.members.len());
    let left_out = (0..=count).rev();
    let mut left_out = left_out.flat_map(|one| (one..=count).rev().map(move |other| (one, other)));
    left_out.find_map(|(one, other)| {
        let chosen = others.iter().enumerate();
        let chosen = chosen.filter(|(place, _)| *place != one && *place != other);
        let (signed, mut data): (Vec<_>, Vec<_>) = chosen
            .map(|(_, (signed, data))| ((*signed).clone(), (*data).clone()))
            .unzip();
        data.push(own.clone());
        let is_decisive = data.len() >= config.quorum() && in_flight(&data, members) != InFlight::Undecided;
        is_decisive.then_some(signed)
    })
}

fn is_superseded(own: &AcceptedProposal, data: &[ViewData], faulty_max: usize) -> bool {
    let reports = data.iter().filter_map(|one| {
        let proposal = one.in_flight_proposal.as_ref()?;
        let metadata = view_metadata(proposal);
        (metadata.latest_sequence == own.at.sequence).then_some((
            proposal,
            metadata.view_id,
            one.in_flight_prepared,
        ))
    });
    let reports: Vec<_> = reports.collect();
    // An honest member has accepted a proposal of a view that started later, and so without this one.
    let later = reports.iter().filter(|(_, view, _)| *view > own.for_view);
    if later.count() > faulty_max {
        return true;
    }
    // A proposal that this member is not prepared for is only reported to help others that are: to the one that most are.
    let support = |proposal: &Proposal| {
        let of_it = reports.iter().filter(|(other, ..)| *other == proposal);
        let prepared = of_it.clone().filter(|(.., is_prepared)| *is_prepared);
        (prepared.count(), of_it.count())
    };
    let prepared = reports.iter().filter(|(.., is_prepared)| *is_prepared);
    let best = prepared.max_by_key(|(proposal, ..)| (support(proposal), Reverse(proposal.header.clone())));
    own.commit.is_none() && best.is_some_and(|(best, ..)| **best != own.proposal)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::smartbftprotos::{Commit, ViewMetadata};

    use super::super::view::Stage;
    use super::super::votes::Position;
    use super::*;

    fn proposal(name: &'static str, view: u64) -> Proposal {
        let metadata = ViewMetadata {
            view_id: view,
            latest_sequence: 5,
            ..ViewMetadata::default()
        };
        Proposal {
            header: name.into(),
            metadata: metadata.encode_to_vec().into(),
            ..Proposal::default()
        }
    }

    /// `A` is a proposal that a member is prepared for, `a` the same of one that is not. Those of view 1 have a `1` behind them.
    fn report(text: &str) -> ViewData {
        let name = if text.starts_with(['a', 'A']) { "a" } else { "b" };
        ViewData {
            in_flight_proposal: (text != "-").then(|| proposal(name, u64::from(text.ends_with('1')))),
            in_flight_prepared: text.starts_with(char::is_uppercase),
            ..ViewData::default()
        }
    }

    fn withdraws(own: &str, others: &[&str]) -> bool {
        let report_of_own = report(own);
        let proposal = report_of_own.in_flight_proposal.clone().unwrap();
        let view = view_metadata(&proposal).view_id;
        let accepted = AcceptedProposal {
            at: Position { view, sequence: 5 },
            proposal,
            requests: Vec::new(),
            digest: String::new(),
            has_prepared: true,
            commit: report_of_own.in_flight_prepared.then(Commit::default),
            for_view: view,
            stage: Stage::Committing,
            sent_at: 0,
        };
        let data: Vec<_> = iter::once(report_of_own)
            .chain(others.iter().map(|text| report(text)))
            .collect();
        is_superseded(&accepted, &data, 1)
    }

    #[test]
    fn members_withdraw_what_stands_in_the_way_of_a_prepared_proposal() {
        // A leader has proposed two things for one place, and lies about it.
        assert!(withdraws("b", &["A", "A", "b"]));
        assert!(withdraws("b", &["A", "A", "B"]));
        assert!(withdraws("b", &["A", "a", "-"]));
        assert!(!withdraws("a", &["A", "b", "b"]));
        assert!(!withdraws("A", &["A", "b", "B"]));
        assert!(!withdraws("A", &["b", "b", "B"]));
        assert!(!withdraws("a", &["b", "-", "-"]));
    }

    #[test]
    fn members_withdraw_a_proposal_of_a_view_that_others_have_left_behind() {
        assert!(withdraws("A", &["B1", "b1"]));
        assert!(!withdraws("A", &["B1", "-", "-"]));
        assert!(!withdraws("b1", &["B1", "A"]));
    }
}
