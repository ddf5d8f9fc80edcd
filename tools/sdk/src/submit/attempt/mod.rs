//! The decisions of one idempotent submission: which orderers get a copy, and what their responses prove
//! (`docs/spec/idempotent.md`). Time decides only when a copy is resent, never whether that is safe.

use configtx::bft;
use protos::Height;
use protos::idempotent::{Disposition, IdempotentResponse, Position, QUERY};
use protos::status::Condition;
use protos::wire::common::Status;

/// Ticks for which other orderers may still offer idempotent submission after one has declined it.
const FALLBACK_TICKS: u32 = 2;
/// Ticks after which f+1 heights or rejections are enough, although they may come from a lagging and a faulty orderer.
const MINORITY_TICKS: u32 = 4;
/// The greatest difference between heights that does not indicate a lagging or faulty orderer.
const HEIGHT_SPREAD_MAX: u64 = 8;

/// The end of an [`Attempt`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Conclusion {
    /// More than f orderers report this position.
    Ordered(Position),
    /// No further copy will be accepted.
    Rejected {
        /// The most common response.
        response: IdempotentResponse,
        /// Whether an earlier copy may be in a block.
        may_be_ordered: bool,
    },
    /// The orderers cannot give the guarantee, and no copy of this attempt will be ordered.
    Unsupported,
    /// The result of an attempt that only asks for the height.
    Reached(Height),
}

/// The kind of requests that an [`Attempt`] sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// An envelope of which no other copy exists.
    New,
    /// An envelope that another call or process may have sent, or may send at any time.
    Saved,
    /// Only queries.
    Height,
}

/// The smallest number of orderers of which any two sets share a correct one.
pub(super) fn overlapping_quorum(orderers: usize, faulty: usize) -> usize {
    orderers.midpoint(faulty) + 1
}

/// The state of one idempotent submission.
#[derive(Debug)]
pub struct Attempt {
    purpose: Purpose,
    faulty: usize,
    quorum: usize,
    /// The height that copies state. While a copy may be ordered, only a search of the blocks raises it.
    height: Height,
    orderers: Vec<OrdererState>,
    /// The orderer to try first, if one at a time is enough.
    next: usize,
    ticks: u32,
    /// Whether another orderer may be queried while a query is in flight.
    may_hedge: bool,
    /// Whether any orderer has received the envelope.
    is_disclosed: bool,
    /// Whether the caller can search the blocks, which is faster than waiting for an orderer with a longer history.
    can_search: bool,
    /// Whether the orderers are first asked for their heights and the position. A lagging BFT member would forward a copy of
    /// an ordered envelope, possibly to a leader that ignores stated heights.
    is_asking: bool,
}

#[derive(Clone, Debug, Default)]
struct OrdererState {
    is_in_flight: bool,
    /// Whether the orderer was tried since the last tick.
    is_tried: bool,
    /// Whether a copy that is no longer in flight may be ordered.
    may_have_copy: bool,
    /// Whether the orderer gets queries instead of copies. A BFT member answers a query with the position, if it has one.
    is_polled: bool,
    /// Whether `response` reported a height below the one that copies stated at that time.
    is_behind: bool,
    response: Option<IdempotentResponse>,
}

impl OrdererState {
    fn disposition(&self) -> Option<Disposition> {
        self.response.as_ref().map(IdempotentResponse::disposition)
    }

    fn reported_height(&self) -> Option<Height> {
        let response = self.response.as_ref()?;
        match response.disposition() {
            Disposition::Stale => Some(Height(response.height)),
            Disposition::Ordered => Some(Height(response.block.saturating_add(1))),
            _ => None,
        }
    }

    fn is_unsupported(&self) -> bool {
        matches!(
            self.disposition(),
            Some(Disposition::Unrecognized | Disposition::Unsupported)
        )
    }

    /// Whether the channel's config rules out the envelope. Pending copies are validated again under each new config,
    /// but not when a certificate expires or a node's settings change.
    fn has_rejected_by_config(&self) -> bool {
        self.response.as_ref().is_some_and(|response| {
            response.disposition() == Disposition::Invalid
                && (response.status() == Status::Forbidden
                    || Condition::from_info(&response.info) == Condition::TooLarge)
        })
    }

    /// A `Retry` with a permanent status concerns only this orderer, for example because it lacks the channel.
    fn has_rejected(&self) -> bool {
        self.response
            .as_ref()
            .is_some_and(|response| match response.disposition() {
                Disposition::Invalid => true,
                Disposition::Retry => {
                    !matches!(response.status(), Status::ServiceUnavailable | Status::Unknown)
                }
                _ => false,
            })
    }
}

impl Attempt {
    /// `consenters` is the size of a BFT cluster, or 1 if every orderer is trusted. `height` is one that the channel has
    /// reached, or [`QUERY`].
    pub fn new(orderers: usize, consenters: usize, first: usize, height: Height) -> Self {
        let mut attempt = Self {
            purpose: Purpose::New,
            faulty: 0,
            quorum: 1,
            height,
            orderers: vec![OrdererState::default(); orderers],
            next: first,
            ticks: 0,
            may_hedge: false,
            is_disclosed: false,
            can_search: false,
            is_asking: false,
        };
        attempt.restart(consenters);
        attempt
    }

    /// Takes effect with the next [`restart`](Self::restart).
    pub(super) fn with_purpose(self, purpose: Purpose) -> Self {
        Self {
            purpose,
            can_search: true,
            ..self
        }
    }

    /// Records that no block below `height` contains the envelope. Copies with different true heights cannot both be
    /// ordered, because an orderer compares a copy with all blocks from its height on.
    pub(super) fn searched_to(&mut self, height: Height) {
        self.height = self.height.max(height);
        self.ticks = 0;
    }

    /// Records that the blocks cannot be read. Returns whether another orderer may still remember them.
    pub(super) fn search_failed(&mut self) -> bool {
        std::mem::take(&mut self.can_search) && self.is_forgotten()
    }

    pub(super) fn purpose(&self) -> Purpose {
        self.purpose
    }

    pub(super) fn faulty(&self) -> usize {
        self.faulty
    }

    /// Whether more than f orderers cannot check back to the stated height.
    pub(super) fn is_forgotten(&self) -> bool {
        self.stale() > self.faulty
    }

    /// Explains the delay if the orderers have not reached the stated height.
    pub(super) fn ahead_reason(&self) -> Option<String> {
        let Height(stated) = self.height;
        let (Height(reached), _) = self
            .reached()
            .filter(|(_, orderer)| self.orderers[*orderer].is_behind)?;
        Some(format!(
            "its height {stated} is above the channel's height {reached}, so the orderers are behind or the channel was \
             restored; no copy is ordered before the channel has reached that height"
        ))
    }

    /// Returns the greatest height that more than f responses reach, and an orderer that reports it.
    fn reached(&self) -> Option<(Height, usize)> {
        let reports = self.orderers.iter().enumerate();
        let mut heights: Vec<_> = reports
            .filter_map(|(index, one)| Some((one.reported_height()?, index)))
            .collect();
        heights.sort_unstable();
        heights.into_iter().nth_back(self.faulty)
    }

    /// Whether no copy can be ordered after the blocks that a quorum has now.
    pub(super) fn is_ruled_out(&self) -> bool {
        self.count(OrdererState::has_rejected_by_config)
            >= overlapping_quorum(self.orderers.len(), self.faulty)
    }

    /// Starts again with another cluster size. Earlier copies may still be ordered.
    pub(super) fn restart(&mut self, consenters: usize) {
        self.faulty = bft::faulty_max(consenters);
        self.is_asking = self.purpose == Purpose::Saved;
        self.quorum = if self.faulty == 0 {
            1
        } else {
            bft::quorum(consenters).min(self.orderers.len())
        };
        for orderer in &mut self.orderers {
            *orderer = OrdererState {
                may_have_copy: orderer.may_have_copy || (orderer.is_in_flight && self.height != QUERY),
                ..OrdererState::default()
            };
        }
    }

    /// Prepares a [`restart`](Self::restart) with other orderers. Any of them may have an earlier copy.
    pub(super) fn replace_orderers(&mut self, orderers: usize) {
        self.is_disclosed |= self.count(|one| one.is_in_flight) > 0;
        let state = OrdererState {
            may_have_copy: self.has_live_copy(),
            ..OrdererState::default()
        };
        self.orderers = vec![state; orderers];
    }

    /// The response for a copy that was not sent.
    pub fn unreachable(reason: String) -> IdempotentResponse {
        IdempotentResponse::new(Disposition::Retry, Status::Unknown, reason)
    }

    /// The height below which the envelope is in no block, or [`QUERY`].
    pub fn height(&self) -> Height {
        self.height
    }

    /// The height to state in the current request to an orderer.
    pub fn height_for(&self, orderer: usize) -> Height {
        if self.orderers[orderer].is_polled {
            QUERY
        } else {
            self.height
        }
    }

    /// Returns an orderer that must be sent a copy now.
    pub fn next_recipient(&mut self) -> Option<usize> {
        let is_waiting = self.faulty == 0 && self.count(|one| one.is_in_flight) > 0;
        if !std::mem::take(&mut self.may_hedge) && is_waiting {
            return None;
        }
        // A BFT member forwards its copy even to a leader that ignores stated heights.
        let may_resend = self.faulty == 0 || self.count(OrdererState::is_unsupported) == 0;
        let count = self.orderers.len();
        let index = (self.next..self.next + count)
            .map(|index| index % count)
            .find(|index| {
                let one = &self.orderers[*index];
                let is_done = one.disposition() == Some(Disposition::Ordered);
                !one.is_tried && !one.is_in_flight && !is_done
            })?;
        (self.orderers[index].is_tried, self.orderers[index].is_in_flight) = (true, true);
        self.orderers[index].is_polled =
            self.is_asking || (!may_resend && self.orderers[index].may_have_copy);
        self.next = index + 1;
        Some(index)
    }

    /// Allows another round of copies.
    pub fn tick(&mut self) -> Option<Conclusion> {
        self.ticks = self.ticks.saturating_add(1);
        let conclusion = self.conclude();
        self.may_hedge = self.height == QUERY || self.is_asking;
        for orderer in &mut self.orderers {
            orderer.is_tried = orderer.is_in_flight;
        }
        conclusion
    }

    /// Handles the response to a copy that stated `stated`. A lost response counts as [`Disposition::Unknown`].
    pub fn receive(
        &mut self,
        from: usize,
        stated: Height,
        response: IdempotentResponse,
    ) -> Option<Conclusion> {
        self.is_disclosed |= response.status() != Status::Unknown;
        if stated != self.height_for(from) {
            return None;
        }
        let orderer = &mut self.orderers[from];
        orderer.may_have_copy |= stated != QUERY
            && matches!(
                response.disposition(),
                Disposition::Unknown | Disposition::Ordered
            );
        (orderer.is_in_flight, orderer.response) = (false, Some(response));
        orderer.is_behind = orderer
            .reported_height()
            .is_some_and(|height| height < self.height);
        self.conclude()
    }

    /// Whether the envelope may be ordered if the submission ends now. A faulty orderer can keep any copy.
    pub fn may_be_ordered(&self) -> bool {
        self.is_in_doubt()
            || (self.faulty > 0 && (self.is_disclosed || self.count(|one| one.is_in_flight) > 0))
    }

    /// Whether a correct orderer may have ordered a copy, or may still do so.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.purpose == Purpose::Saved || self.has_live_copy()
    }

    /// Whether a correct orderer may have a copy of this attempt that it will order.
    fn has_live_copy(&self) -> bool {
        self.count(|one| self.is_live(one)) > 0
    }

    fn is_live(&self, orderer: &OrdererState) -> bool {
        orderer.may_have_copy || (orderer.is_in_flight && self.height != QUERY)
    }

    fn count(&self, condition: impl Fn(&OrdererState) -> bool) -> usize {
        self.orderers.iter().filter(|one| condition(one)).count()
    }

    fn responses(&self) -> impl Iterator<Item = &IdempotentResponse> + Clone {
        self.orderers.iter().filter_map(|one| one.response.as_ref())
    }

    fn have_all_responded(&self) -> bool {
        self.responses().count() == self.orderers.len()
    }

    fn conclude(&mut self) -> Option<Conclusion> {
        if let Some(conclusion) = self
            .position()
            .map(Conclusion::Ordered)
            .or_else(|| self.rejection())
        {
            return Some(conclusion);
        }
        if self.is_asking && (self.faulty == 0 || self.count(OrdererState::is_unsupported) <= self.faulty) {
            self.finish_asking();
        }
        if self.is_in_doubt() {
            let forgotten = self.forgotten();
            if forgotten.is_some() || (self.has_live_copy() && !self.is_asking) {
                return forgotten;
            }
        } else if let Some((orderer, height)) = self
            .attested_height()
            .filter(|(_, height)| ![QUERY, self.height].contains(height))
        {
            if self.purpose == Purpose::Height {
                return Some(Conclusion::Reached(height));
            }
            (self.next, self.height) = (orderer, height);
            self.orderers.fill(OrdererState::default());
        }
        let unsupported = self.count(OrdererState::is_unsupported);
        let has_waited = self.have_all_responded() || self.ticks >= FALLBACK_TICKS;
        // An orderer that is behind offers the guarantee later.
        let is_final = self.faulty > 0 || (has_waited && self.count(|one| one.is_behind) == 0);
        (unsupported > self.faulty && is_final).then_some(Conclusion::Unsupported)
    }

    /// Starts to send copies once the channel has reached their height, and the orderers are unlikely to report a position.
    fn finish_asking(&mut self) {
        let Some((_, first)) = self.reached().filter(|(height, _)| *height >= self.height) else {
            return;
        };
        let without_position = self.count(|one| one.disposition() == Some(Disposition::Stale));
        if without_position >= self.quorum || self.have_all_responded() || self.ticks > 0 {
            (self.is_asking, self.next) = (false, first);
            for orderer in &mut self.orderers {
                *orderer = OrdererState {
                    may_have_copy: orderer.may_have_copy,
                    ..OrdererState::default()
                };
            }
        }
    }

    fn position(&self) -> Option<Position> {
        let positions = self.responses().filter_map(IdempotentResponse::position);
        positions
            .clone()
            .find(|one| positions.clone().filter(|other| other == one).count() > self.faulty)
    }

    /// Returns the greatest height that a correct orderer has reached, and an orderer that reports it.
    fn attested_height(&self) -> Option<(usize, Height)> {
        let stale = self
            .orderers
            .iter()
            .enumerate()
            .filter(|(_, one)| one.disposition() == Some(Disposition::Stale));
        let mut heights: Vec<_> = stale
            .filter_map(|(index, one)| Some((one.response.as_ref()?.height, index)))
            .collect();
        heights.sort_unstable_by(|one, other| other.cmp(one));
        let (height, orderer) = *heights.get(self.faulty)?;
        let has_waited = self.ticks > 0 || self.have_all_responded();
        let is_settled = has_waited || heights[0].0 - height <= HEIGHT_SPREAD_MAX;
        // Up to f members without the guarantee count as the faulty ones.
        let unsupported = self.count(OrdererState::is_unsupported);
        let excused = if has_waited && unsupported <= self.faulty {
            unsupported
        } else {
            0
        };
        let needed = self.quorum.min(self.orderers.len() - self.faulty);
        let has_enough = heights.len() + excused >= needed || self.ticks >= MINORITY_TICKS;
        (has_enough && is_settled).then_some((orderer, Height(height)))
    }

    fn rejection(&self) -> Option<Conclusion> {
        let is_invalid = |one: &OrdererState| one.disposition() == Some(Disposition::Invalid);
        let invalid = self.count(is_invalid);
        let needed = match self.purpose {
            Purpose::Saved => overlapping_quorum(self.orderers.len(), self.faulty),
            Purpose::New | Purpose::Height => self.quorum,
        };
        let is_final = invalid >= needed
            || (invalid > self.faulty && self.ticks >= MINORITY_TICKS)
            || self.count(OrdererState::has_rejected) == self.orderers.len();
        if !is_final {
            return None;
        }
        let rejecting = self
            .orderers
            .iter()
            .filter(|one| is_invalid(one) || invalid <= self.faulty);
        // A silent BFT member cannot get the votes for an envelope that a quorum has rejected from the start.
        let is_outvoted = self.faulty > 0
            && self.purpose != Purpose::Saved
            && self.count(|one| is_invalid(one) && !one.may_have_copy) >= self.quorum
            && self.responses().all(|response| response.position().is_none());
        Some(Conclusion::Rejected {
            response: most_common(&rejecting.filter_map(|one| one.response.as_ref()))?.clone(),
            may_be_ordered: self.is_in_doubt() && !is_outvoted,
        })
    }

    fn stale(&self) -> usize {
        self.count(|one| !one.is_polled && !one.is_behind && one.disposition() == Some(Disposition::Stale))
    }

    /// Ends the attempt once no orderer can check back to the stated height, or a search is more promising.
    fn forgotten(&self) -> Option<Conclusion> {
        let has_waited = self.have_all_responded() || self.ticks >= MINORITY_TICKS;
        let should_search = self.can_search && self.is_forgotten() && has_waited;
        if !should_search && self.stale() + self.faulty < self.orderers.len() {
            return None;
        }
        Some(Conclusion::Rejected {
            response: most_common(&self.responses())?.clone(),
            may_be_ordered: true,
        })
    }
}

/// A faulty orderer must not choose the reported reason.
fn most_common<'a>(
    responses: &(impl Iterator<Item = &'a IdempotentResponse> + Clone),
) -> Option<&'a IdempotentResponse> {
    responses.clone().max_by_key(|one| {
        let alike = responses.clone().filter(|other| other.status == one.status);
        (
            alike.clone().count(),
            alike.filter(|other| other.info == one.info).count(),
        )
    })
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod vectors;
