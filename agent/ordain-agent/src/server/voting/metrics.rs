//! Metrics for votes and listeners.

use metrics::Gauge;
use metrics::family::Family;
use metrics::registry::Registry;
use services::listeners::ListenerState;

use super::VotingStatus;

const CHANNEL: &[&str] = &["channel"];
const LISTENER: &[&str] = &["channel", "listener"];

pub(in crate::server) struct Gauges {
    open: Family<Gauge>,
    missing: Family<Gauge>,
    waiting: Family<Gauge>,
    behind: Family<Gauge>,
    failed: Family<Gauge>,
}

impl Gauges {
    pub(in crate::server) fn new(registry: &mut Registry) -> Self {
        Self {
            open: registry.gauges(
                "ordain.agent.open_resolutions",
                "Open resolutions on the channel.",
                CHANNEL,
            ),
            missing: registry.gauges(
                "ordain.agent.missing_votes",
                "Open resolutions that an organisation has not voted for.",
                &["channel", "organisation"],
            ),
            waiting: registry.gauges(
                "ordain.agent.waiting_events",
                "External events that the agent has observed and the channel has not decided yet.",
                CHANNEL,
            ),
            behind: registry.gauges(
                "ordain.agent.listener_behind_seconds",
                "Seconds since a listener was last caught up with its source.",
                LISTENER,
            ),
            failed: registry.gauges(
                "ordain.agent.listener_failed",
                "1 if a listener has failed and is waiting to be restarted.",
                LISTENER,
            ),
        }
    }

    /// Updates the metrics of a channel.
    pub(in crate::server) fn sample(&self, channel: &str, voting: &VotingStatus) {
        self.open.with(&[channel]).set_count(voting.open);
        self.waiting.with(&[channel]).set_count(voting.waiting);
        for (organisation, count) in &voting.missing {
            self.missing.with(&[channel, organisation]).set_count(*count);
        }
        for info in &voting.listeners {
            let labels = [channel, &info.name[..]];
            let is_failed = matches!(info.state, ListenerState::Failed { .. });
            self.failed.with(&labels).set_flag(is_failed);
            let behind = info.behind.unwrap_or_default();
            self.behind.with(&labels).set(behind.as_secs_f64());
        }
    }
}
