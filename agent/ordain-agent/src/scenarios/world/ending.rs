//! Ends a scenario: closes all channels, and checks the invariants.

use std::time::Duration;

use services::modules::settlement::channels_of;
use services::modules::settlement::states::{Id, channel_id};
use tracing::info;

use super::{Checked, IDLE_STEP, SETTLING_TIME, World};
use crate::scenarios::books::FUNDS;
use crate::scenarios::chain::{DOLLAR, EURO, FRANC};
use crate::scenarios::member::User;
use crate::scenarios::network::{CHANNELS, MEMBER, key};
use crate::scenarios::plan::Feature;

/// How long the member waits for the newest states before it closes from its backup.
const RECOVERY_TIME: Duration = Duration::from_mins(2);
/// An account or channel counts as blocked if it makes no progress for this long, although nothing is faulty.
const BLOCKED_TIME: Duration = Duration::from_mins(10);
/// Longer than any lock or dispute in a scenario.
const PAYOUT_TIMEOUT: Duration = Duration::from_hours(2);
/// How long the agents are paused at a time while windows elapse: more than a window, and less than the hop delta.
const PAUSE: Duration = Duration::from_secs(275);

impl World {
    pub(super) fn end(&mut self) -> Checked {
        self.resume()?;
        self.wait(self.reconnected_at.saturating_sub(self.now))?;
        // The orderers' fault lasts until the partner's own disputes are decided.
        while !self.partner.threats().is_empty() {
            self.elapse()?;
        }
        self.around.ledgers[0].set_fault(None);
        self.around.books.lock().keyed_calls.abandon();
        self.replay_failed_orders();
        self.check_accounts()?;
        let deadline = self.now + PAYOUT_TIMEOUT;
        loop {
            self.close_all()?;
            if self.open_channels().is_empty()
                && self.partner.sessions().is_empty()
                && self.partner.threats().is_empty()
            {
                break;
            }
            if self.now > deadline {
                return Err("a closed channel is never paid out".to_owned());
            }
            self.elapse()?;
        }
        self.wait_until(
            "the agent keeps a payment channel that is paid out",
            Self::has_seen_payouts,
        )?;
        self.wait_until(
            "the member has missed a reported payment",
            Self::has_read_payments,
        )?;
        self.member().spawn(User::repeat_all_keys);
        self.wait_until("a key stays undecided", |world| {
            world.around.books.lock().has_repeated_keys
        })?;
        // Both ledgers have the last state, so the agents cannot change the outcome and need not run.
        while self.partner.funded_swaps().any(|half| half.dispute.is_some()) {
            self.tick();
        }
        self.audit()
    }

    fn resume(&mut self) -> Checked {
        for agent in &mut self.agents {
            agent.returns_at = self.now;
        }
        self.wait(SETTLING_TIME)
    }

    fn elapse(&mut self) -> Checked {
        self.pause_until(self.now + PAUSE);
        while self.agents.iter().all(|agent| !agent.is_healthy()) {
            self.wait(IDLE_STEP)?;
        }
        self.resume()
    }

    fn wait_until(&mut self, failure: &str, condition: impl Fn(&Self) -> bool) -> Checked {
        let deadline = self.now + BLOCKED_TIME;
        while !condition(self) {
            if self.now > deadline {
                return Err(failure.to_owned());
            }
            self.wait(IDLE_STEP)?;
        }
        Ok(())
    }

    /// Gives every failed order the best chance to be executed, before the last transfer takes the next number.
    fn replay_failed_orders(&mut self) {
        let mut chain = self.around.ledgers[0].chain();
        chain.order_delayed();
        if self.setting.has(Feature::Orders) || self.setting.has(Feature::Tampering) {
            self.around.books.lock().issue(&mut chain, DOLLAR, 10 * FUNDS);
            chain.replay_failed_orders();
        }
    }

    fn has_read_payments(&self) -> bool {
        let reported = self
            .member()
            .member()
            .payments()
            .received_from(0, usize::MAX)
            .unwrap();
        let books = self.around.books.lock();
        books.was_rolled_back_silently
            || reported
                .iter()
                .all(|(_, payment)| books.has_received(&payment.reference))
    }

    /// Checks that every account can transfer, and that no message stays pending.
    fn check_accounts(&mut self) -> Checked {
        self.around
            .books
            .lock()
            .issue(&mut self.around.ledgers[0].chain(), EURO, 1);
        for agent in &self.agents {
            agent.spawn(|user| user.last_transfer(CHANNELS[0], EURO));
        }
        if self.around.ledgers.len() > 1 {
            self.member().spawn(|user| user.last_transfer(CHANNELS[1], FRANC));
        }
        let accounts = self.setting.guards + self.around.ledgers.len();
        self.wait_until("an account can no longer transfer", |world| {
            world.around.books.lock().unblocked == accounts
        })?;
        self.wait_until("a message is pending forever", |world| {
            world
                .agents
                .iter()
                .all(|agent| agent.member().submitter().open().is_empty())
        })
    }

    /// Makes the member close all of its channels.
    fn close_all(&mut self) -> Checked {
        let started_at = self.now;
        while self.now < started_at + BLOCKED_TIME {
            info!("the member closes all channels");
            let from_backup = self.now > started_at + RECOVERY_TIME;
            self.member().spawn(|user| user.close_all(from_backup));
            self.member()
                .spawn(|user| user.end_swaps("Swaps/CloseSwapChannel"));
            for (id, params) in &self.around.books.lock().watched {
                self.member()
                    .spawn(|user| user.close_watched(id.clone(), params.clone()));
            }
            self.wait(2 * IDLE_STEP)?;
            let are_swaps_closing = self.partner.funded_swaps().all(|half| half.dispute.is_some());
            if are_swaps_closing
                && self
                    .open_channels()
                    .iter()
                    .all(|id| self.partner.dispute(id).is_some())
            {
                return Ok(());
            }
            self.wait(SETTLING_TIME)?;
        }
        Err("the member cannot close a channel".to_owned())
    }

    /// An agent reports the payments of a payout before it deletes the record.
    fn has_seen_payouts(&self) -> bool {
        let ids = self.member().member().payments().ids();
        !ids.iter().any(|id| self.was_opened(id))
    }

    fn was_opened(&self, id: &Id) -> bool {
        let events = self.member().member().replica().events_about(id, 0, 1);
        !events.unwrap().is_empty()
    }

    fn open_channels(&self) -> Vec<Id> {
        let open = self.around.ledgers[0]
            .chain()
            .read(|state| channels_of(state, key(MEMBER).account()));
        open.iter().map(channel_id).collect()
    }

    fn audit(&self) -> Checked {
        let chains: Vec<_> = self.around.ledgers.iter().map(|ledger| ledger.chain()).collect();
        for (envelope, _) in chains.iter().flat_map(|chain| &chain.envelopes) {
            self.around.coverage.note_envelope(envelope);
        }
        for connection in self.around.switch.transcripts() {
            self.around.coverage.note_connection(&connection);
        }
        let chains: Vec<_> = chains.iter().map(|chain| &**chain).collect();
        self.around.books.lock().audit(&chains, &self.partner)
    }
}
