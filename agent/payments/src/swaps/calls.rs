//! User operations on a swap channel. Each call stores its request durably and continues even if the caller stops
//! waiting.

use std::time::{Duration, SystemTime};

use tokio::sync::{oneshot, watch};

use super::{Entry, Exchange, Stage, SwapError, Swaps};
use crate::PaymentError;
use crate::wire::swaps::Offer;
use state::modules::settlement::states::Id;
use state::wire::settlement::Part;
use state::wire::swap_channel::State;

/// How long an acceptance is valid. The partner's agent responds automatically, so a longer period would only give the
/// partner more time to back out.
const ACCEPT_TIME: Duration = Duration::from_secs(15);

pub(super) fn now_ms() -> u64 {
    millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Waits until the entry satisfies `is_reached`. For a removed swap channel, the last entry is checked.
pub(super) async fn until(
    mut entry: watch::Receiver<Entry>,
    is_reached: impl Fn(&Entry) -> bool,
) -> Result<Entry, SwapError> {
    let reached = entry.wait_for(is_reached).await;
    reached
        .map(|entry| entry.clone())
        .map_err(|_| SwapError::Stopping)
}

/// Returns the result of the exchange from `before` to `wanted`, given the `newest` complete state. `is_half_signed`
/// means that the partner can still complete a state that moves funds.
fn exchange_result(
    before: &State,
    wanted: &State,
    newest: &State,
    is_half_signed: bool,
) -> Result<u64, SwapError> {
    if newest.balances == wanted.balances {
        Ok(wanted.version)
    } else if newest.version > wanted.version && newest.balances != before.balances {
        Err(SwapError::Superseded)
    } else if is_half_signed {
        Err(SwapError::Undecided)
    } else {
        Err(SwapError::Withdrawn)
    }
}

impl Swaps {
    /// Offers an exchange for the duration `valid_for`, replacing any earlier offer. The exchange is executed when the
    /// partner accepts it.
    pub async fn offer(&self, id: &Id, exchange: &Exchange, valid_for: Duration) -> Result<(), SwapError> {
        let (swaps, exchange) = (self.clone(), exchange.clone());
        self.request(id, move |entry| {
            let offer = swaps.to_offer(entry, &exchange)?;
            entry.set_offer(offer, valid_for);
            Ok(())
        })
        .await
    }

    /// Accepts the partner's offer if it matches `exchange`. Returns the new version once both members have signed it
    /// and a guard has stored it.
    pub async fn accept(&self, id: &Id, exchange: &Exchange) -> Result<u64, SwapError> {
        let swaps = self.clone();
        let exchange = exchange.clone();
        let entry = self.follow(id)?;
        let wanted = self.request(id, move |entry| {
            let offer = swaps.to_offer(entry, &exchange)?;
            // Another call may have accepted the offer, which is executed only once.
            if entry.partners_offer() != Some(offer) || entry.channel.record.offer == Some(offer) {
                return Err(SwapError::NotOffered);
            }
            let partner = entry.channel.partner();
            if swaps.link_to(&entry.channel.agreement, partner).is_none() {
                let name = swaps.partner_name(&entry.channel);
                return Err(PaymentError::NoPartner { name }.into());
            }
            entry.set_offer(offer, ACCEPT_TIME);
            let wanted = entry.channel.after(&offer).ok_or(SwapError::Impossible)?;
            Ok((entry.channel.state(), wanted))
        });
        let (before, wanted) = wanted.await?;
        // The result is taken before the wait for a guard, during which another call can start the next exchange.
        let is_decided = |entry: &Entry| {
            let record = &entry.channel.record;
            record.is_closing || record.offer.is_none() || entry.channel.state().version >= wanted.version
        };
        let channel = until(entry.clone(), is_decided).await?.channel;
        let is_half_signed = channel.record.pending.is_some() && channel.part == Part::Leader;
        let result = exchange_result(&before, &wanted, &channel.state(), is_half_signed);
        let is_safe = |entry: &Entry| entry.channel.record.is_closing || !self.awaits_guards(entry);
        if until(entry, is_safe).await?.channel.record.is_restored {
            return Err(SwapError::Undecided); // the records have turned out to be an old copy
        }
        result
    }

    /// Withdraws this member's offer. Returns false if there was no offer or it has already been executed.
    pub async fn withdraw(&self, id: &Id) -> Result<bool, SwapError> {
        self.request(id, |entry| {
            let record = &mut entry.channel.record;
            if record.offer.is_some() && record.pending.is_some() {
                return Err(SwapError::Unanswered);
            }
            Ok(record.offer.take().is_some())
        })
        .await
    }

    /// Closes a swap channel cooperatively. Returns when both ordering channels have paid out.
    pub async fn finish(&self, id: &Id) -> Result<(), SwapError> {
        let entry = self.follow(id)?;
        let finishing = self.request(id, |entry| {
            let record = &mut entry.channel.record;
            record.is_finishing = true;
            record.offer = record.offer.filter(|_| record.pending.is_some());
            Ok(())
        });
        finishing.await?;
        until(entry, |entry| entry.is_closed).await.map(drop)
    }

    /// Closes a swap channel unilaterally and returns once the decision is durable. The arbitrators of both ledgers
    /// then start the dispute, after which the funds are paid out. If the disk is full, the dispute starts before the
    /// call returns.
    pub async fn close(&self, id: &Id) -> Result<(), SwapError> {
        let (swaps, id) = (self.clone(), id.clone());
        self.detached(async move {
            let closing = swaps.change(&id, |entry| {
                entry.channel.record.is_closing = true;
                Ok(())
            });
            tokio::select! {
                result = closing => result,
                never = swaps.close_unrecorded(&id) => match never {},
            }
        })
        .await
    }

    fn to_offer(&self, entry: &Entry, exchange: &Exchange) -> Result<Offer, SwapError> {
        let channel = &entry.channel;
        match entry.stage() {
            Stage::Open if channel.record.pending.is_some() => return Err(SwapError::Unanswered),
            Stage::Open => {}
            stage => return Err(SwapError::NotOpen(stage)),
        }
        if self.lacks_guards(channel) {
            return Err(PaymentError::TooFewGuards.into());
        }
        let assets = self.assets(channel);
        let give = (exchange.give.index_in(&assets)?, exchange.give.amount);
        let get = (exchange.get.index_in(&assets)?, exchange.get.amount);
        let (leader, follower) = match channel.part {
            Part::Leader => (give, get),
            Part::Follower => (get, give),
        };
        let offer = Offer {
            version: channel.state().version,
            leader_pays_on: u32::from(leader.0 == 1),
            leader_pays: leader.1,
            follower_pays: follower.1,
        };
        let is_possible = give.0 != get.0 && channel.after(&offer).is_some();
        if !is_possible {
            return Err(SwapError::Impossible);
        }
        Ok(offer)
    }

    async fn request<T: Send + 'static>(
        &self,
        id: &Id,
        change: impl FnOnce(&mut Entry) -> Result<T, SwapError> + Send + 'static,
    ) -> Result<T, SwapError> {
        let (swaps, id) = (self.clone(), id.clone());
        self.detached(async move { swaps.change(&id, change).await })
            .await
    }

    /// Runs `work` in its own task. Otherwise a cancelled caller could leave a write on disk but not in memory.
    pub(super) async fn detached<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, SwapError>> + Send + 'static,
    ) -> Result<T, SwapError> {
        let (response, responded) = oneshot::channel();
        self.0.task_group.spawn(async move {
            let _ = response.send(work.await);
        });
        responded.await.map_err(|_| SwapError::Stopping)?
    }
}

impl Entry {
    fn set_offer(&mut self, offer: Offer, valid_for: Duration) {
        self.channel.record.offer = Some(offer);
        self.channel.record.offer_until_ms = now_ms().saturating_add(millis(valid_for));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::wire::settlement::Balances;

    fn state_at(version: u64, paid: u64) -> State {
        let balances = Balances {
            leader: vec![9 - paid, paid],
            follower: vec![paid, 9 - paid],
        };
        State {
            version,
            balances: Some(balances),
            ..State::default()
        }
    }

    #[test]
    fn exchange_followed_by_another_is_not_reported_as_withdrawn() {
        let result = |newest| exchange_result(&state_at(0, 0), &state_at(1, 1), &newest, false);
        assert!(matches!(result(state_at(1, 1)), Ok(1)));
        assert!(matches!(result(state_at(2, 3)), Err(SwapError::Superseded)));
        for not_exchanged in [state_at(0, 0), state_at(2, 0), state_at(1, 3)] {
            assert!(matches!(result(not_exchanged), Err(SwapError::Withdrawn)));
        }
    }
}
