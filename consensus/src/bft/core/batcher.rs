//! Decides when the leader proposes a batch (`docs/spec/bft.md` §3.3).
//!
//! After an idle batch interval the leader proposes immediately. Otherwise it waits until the interval since its last proposal
//! has passed, or the batch is full.

use super::Action;
use super::queue::RequestQueue;
use super::step::Step;
use crate::bft::options::BftConfig;
use crate::bft::request::Request;
use crate::ticket::TimerToken;

#[derive(Clone, Debug, Default)]
pub(super) struct Batcher {
    token: u64,
    is_timer_armed: bool,
}

impl Batcher {
    /// Returns an empty batch if none is due.
    pub(super) fn next_batch<'a>(&self, queue: &'a RequestQueue, config: &BftConfig) -> Vec<&'a Request> {
        if self.is_timer_armed && !queue.fills_batch(config) {
            return Vec::new();
        }
        queue.next_batch(config)
    }

    pub(super) fn arm_timer(&mut self, config: &BftConfig, ctx: &mut Step<'_>) {
        self.token += 1;
        self.is_timer_armed = true;
        let (token, after) = (TimerToken(self.token), config.batch_interval);
        ctx.push(Action::ArmBatchTimer { token, after });
    }

    pub(super) fn timer_fired(&mut self, token: TimerToken) {
        if token.0 == self.token {
            self.is_timer_armed = false;
        }
    }
}
