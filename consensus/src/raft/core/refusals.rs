//! Counts rejected messages, and limits how often they are logged.

use std::time::Duration;

use protos::ConsenterId;

use super::Notice;
use super::context::{StepContext, View};

/// Maximum number of rejections logged per tick.
const NOTICES_MAX: u32 = 4;
/// Minimum interval between warnings about rejections. A rejected leader sends several messages per second.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Refusals {
    count: u64,
    /// Rejections since the last tick.
    since_last_tick: u32,
    /// Tick of the last warning.
    warned_at: Option<u64>,
}

impl Refusals {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn begin_tick(&mut self) {
        self.since_last_tick = 0;
    }

    /// Counts a rejection. Returns whether to log it.
    fn add(&mut self) -> bool {
        self.count += 1;
        self.since_last_tick += 1;
        self.since_last_tick <= NOTICES_MAX
    }

    /// Returns whether a warning is due. At most one warning is logged every `interval` ticks.
    fn take_warning(&mut self, now: u64, interval: u64) -> bool {
        let is_due = self.warned_at.is_none_or(|at| now - at >= interval);
        if is_due {
            self.warned_at = Some(now);
        }
        is_due
    }

    /// Counts a rejected message, and logs it unless the limit for this tick has been reached.
    pub(super) fn refuse(
        &mut self,
        view: View<'_>,
        from: ConsenterId,
        reason: &str,
        ctx: &mut StepContext<'_>,
    ) {
        if self.add() {
            let interval = view.clock.to_ticks(WARNING_INTERVAL);
            let is_repeated = !self.take_warning(view.clock.now, interval);
            let reason = reason.to_owned();
            ctx.notice(Notice::Refused {
                from,
                reason,
                is_repeated,
            });
        }
    }
}
