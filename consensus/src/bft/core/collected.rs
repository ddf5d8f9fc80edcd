//! `Evidence`: view data and new views, until the view starts or another one does.

use std::collections::{BTreeMap, BTreeSet};

use protos::ConsenterId;
use protos::wire::smartbftprotos::{NewView, SignedViewData, ViewData};

use super::in_flight::prepared;
use crate::bft::signature::read_view_data;

/// What members have sent for views that have not started here.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// For views that this member leads: the newest of each sender.
    pub(super) view_data: BTreeMap<ConsenterId, ReceivedViewData>,
    /// The newest one of each leader.
    pub(super) new_views: BTreeMap<ConsenterId, ReceivedNewView>,
    pub(super) has_sent_data: bool,
    pub(super) has_sent_new_view: bool,
    /// Others whose view data was counted when the outcome was undecided.
    pub(super) undecided_of: Option<usize>,
    /// The leader has waited one resend interval for view data that decides the in-flight rule.
    pub(super) has_waited: bool,
    /// Members that have reported an invalid proposal as prepared. Their view data is ignored for this view.
    discredited: BTreeSet<ConsenterId>,
    /// That of the view which this member leads, as long as nothing was decided since: some may have missed it.
    pub(super) sent_new_view: Option<NewView>,
    /// The tick at which each member last got it again.
    pub(super) repeated_at: BTreeMap<ConsenterId, u64>,
}

#[derive(Debug)]
pub(super) struct ReceivedViewData {
    pub(super) next_view: u64,
    pub(super) signed: SignedViewData,
    pub(super) verdict: Verdict,
}

#[derive(Debug)]
pub(super) enum Verdict {
    Open,
    Counts(Box<ViewData>),
    /// As long as the last block is the same.
    Refused,
}

#[derive(Debug)]
pub(super) struct ReceivedNewView {
    pub(super) next_view: u64,
    pub(super) message: NewView,
    pub(super) is_judged: bool,
}

impl Evidence {
    /// The last block is another one.
    pub(super) fn judge_again(&mut self) {
        for received in self.view_data.values_mut() {
            received.verdict = Verdict::Open;
        }
        for received in self.new_views.values_mut() {
            received.is_judged = false;
        }
        self.has_sent_data = false;
        self.has_sent_new_view = false;
        self.undecided_of = None;
    }

    /// Whoever missed the start of the running view learns of it by its blocks now.
    pub(super) fn forget_sent(&mut self) {
        self.sent_new_view = None;
    }

    /// View data was lost, or is another one now.
    pub(super) fn resend(&mut self) {
        self.has_sent_data = false;
        self.undecided_of = None;
    }

    pub(super) fn stop_waiting(&mut self) {
        self.has_waited = true;
    }

    /// Leader: drops its unsent `NewView` for an invalid proposal, so that it chooses again.
    pub(super) fn discredit_reporters(&mut self, own: ConsenterId) {
        // The reporters may have sent other view data meanwhile.
        let unsent = self.new_views.remove(&own).into_iter();
        let entries = unsent.flat_map(|unsent| unsent.message.signed_view_data);
        let reporters: Vec<_> = entries
            .filter(|signed| read_view_data(signed).is_ok_and(|data| prepared(&data).is_some()))
            .map(|signed| ConsenterId(signed.signer))
            .collect();
        // A leader that reported the proposal itself would choose it again.
        self.has_sent_new_view = reporters.contains(&own);
        self.discredited.extend(reporters);
        self.undecided_of = None;
    }

    /// Drops everything about earlier views.
    pub(super) fn await_view(&mut self, view: u64) {
        self.view_data.retain(|_, received| received.next_view >= view);
        self.new_views.retain(|_, received| received.next_view >= view);
        self.has_waited = false;
        self.discredited.clear();
    }

    pub(super) fn entered(&mut self, view: u64) {
        self.await_view(view.saturating_add(1));
        self.has_sent_data = false;
        self.has_sent_new_view = false;
    }

    pub(super) fn retain_members(&mut self, is_member: impl Fn(ConsenterId) -> bool) {
        self.view_data.retain(|id, _| is_member(*id));
        self.new_views.retain(|id, _| is_member(*id));
        self.repeated_at.retain(|id, _| is_member(*id));
    }

    pub(super) fn counting(&self, next_view: u64) -> impl Iterator<Item = (&SignedViewData, &ViewData)> {
        let of_view = self
            .view_data
            .values()
            .filter(move |received| received.next_view == next_view)
            .filter(|received| !self.discredited.contains(&ConsenterId(received.signed.signer)));
        of_view.filter_map(|received| match &received.verdict {
            Verdict::Counts(data) => Some((&received.signed, &**data)),
            Verdict::Open | Verdict::Refused => None,
        })
    }
}
