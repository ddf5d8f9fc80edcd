//! The BFT settings of a channel (`docs/spec/bft.md` §4.1).

use std::time::Duration;

use configtx::Bundle;
use configtx::bft::{self, BftOptionsError};
use protos::duration::GoDuration;
use protos::{BlockNumber, ConfigSeq, ConsenterId};

use crate::bft::core::TICK;
use crate::member::Member;

/// Lower bound of the timeouts that replace a leader. A timeout of one tick expires at the next tick, however recently
/// it was restarted, so no leader could meet it.
const LEADER_TIMEOUT_MIN: Duration = TICK.saturating_mul(2);

/// The members and options defined by one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BftConfig {
    pub sequence: ConfigSeq,
    /// The newest config block.
    pub last_config: BlockNumber,
    /// The members and their identities, sorted by id.
    pub members: Vec<Member>,
    /// `None` if this node is not a member.
    pub own_id: Option<ConsenterId>,
    pub batch_count_max: usize,
    pub batch_bytes_max: usize,
    /// Maximum time to wait for more requests before proposing a partial batch.
    pub batch_interval: Duration,
    pub request_bytes_max: usize,
    /// Maximum number of pending requests per member.
    pub pool_size: usize,
    /// Time after which a follower forwards a pending request to the leader again.
    pub forward_timeout: Duration,
    /// Time after which a follower complains about the leader if a request is still pending.
    pub complain_timeout: Duration,
    /// Time after the complaint at which the request is dropped.
    pub remove_timeout: Duration,
    /// Interval between two requests for the same view.
    pub resend_interval: Duration,
    pub view_change_timeout: Duration,
    pub heartbeat_timeout: Duration,
    /// Number of heartbeats that a leader sends per `heartbeat_timeout`.
    pub heartbeat_count: u64,
    /// Timeout for collecting the states of other members.
    pub collect_timeout: Duration,
    pub syncs_on_start: bool,
    /// Whether a member joins a view change as soon as `faulty_max() + 1` members request it.
    pub speeds_up_view_change: bool,
}

impl BftConfig {
    /// `last_config` is the number of the block that `bundle` is from.
    ///
    /// # Errors
    /// Returns an error if the options are invalid.
    pub fn new(
        bundle: &Bundle,
        last_config: BlockNumber,
        mut members: Vec<Member>,
        own_id: Option<ConsenterId>,
    ) -> Result<Self, BftOptionsError> {
        let orderer = bundle.orderer();
        let options = bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size)?;
        members.sort_by_key(|member| member.id);
        let batch_bytes_max = orderer.batch_size.absolute_max_bytes as usize;
        Ok(Self {
            sequence: bundle.sequence(),
            last_config,
            members,
            own_id,
            batch_count_max: orderer.batch_size.max_message_count as usize,
            batch_bytes_max,
            batch_interval: duration(&options.request_batch_max_interval),
            request_bytes_max: match options.request_max_bytes {
                0 => batch_bytes_max,
                bytes => saturated(bytes),
            },
            pool_size: saturated(options.request_pool_size),
            forward_timeout: duration(&options.request_forward_timeout),
            complain_timeout: duration(&options.request_complain_timeout).max(LEADER_TIMEOUT_MIN),
            remove_timeout: duration(&options.request_auto_remove_timeout),
            resend_interval: duration(&options.view_change_resend_interval),
            view_change_timeout: duration(&options.view_change_timeout),
            heartbeat_timeout: duration(&options.leader_heartbeat_timeout).max(LEADER_TIMEOUT_MIN),
            heartbeat_count: options.leader_heartbeat_count,
            collect_timeout: duration(&options.collect_timeout),
            syncs_on_start: options.sync_on_start,
            speeds_up_view_change: options.speed_up_view_change,
        })
    }

    /// The number of members that must agree.
    pub fn quorum(&self) -> usize {
        bft::quorum(self.members.len())
    }

    /// The maximum number of Byzantine members that the channel tolerates.
    pub fn faulty_max(&self) -> usize {
        bft::faulty_max(self.members.len())
    }

    /// Leadership is assigned round-robin by view, starting with the lowest id in view 0.
    pub fn leader(&self, view: u64) -> ConsenterId {
        let members = self.members.len().max(1) as u64;
        let index = usize::try_from(view % members).unwrap_or(0);
        // A validated config has at least one member.
        self.members.get(index).map_or(ConsenterId(0), |member| member.id)
    }

    pub fn member(&self, id: ConsenterId) -> Option<&Member> {
        let index = self.members.binary_search_by_key(&id, |member| member.id);
        index.ok().map(|index| &self.members[index])
    }
}

/// Parses a duration that [`bft::effective_options`] has validated.
fn duration(text: &str) -> Duration {
    let parsed = text.parse::<GoDuration>().ok();
    parsed.and_then(GoDuration::to_std).unwrap_or_default()
}

fn saturated(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use protos::wire::common::Block;

    use super::*;
    use crate::bft::testing::config;
    use crate::testing::vector;

    #[test]
    fn batch_limits_follow_batch_size_and_members_are_sorted() {
        let genesis = Block::decode(vector("blocks/bft-four.block")).unwrap();
        let bundle = Bundle::from_block(&genesis).unwrap();
        let members = config([3, 1, 2]).members;
        let config = BftConfig::new(&bundle, BlockNumber(0), members, Some(ConsenterId(2))).unwrap();
        let batch_size = &bundle.orderer().batch_size;
        assert_eq!(config.batch_count_max, batch_size.max_message_count as usize);
        assert_eq!(config.request_bytes_max, batch_size.absolute_max_bytes as usize);
        assert_eq!(config.view_change_timeout, Duration::from_secs(20));
        assert_eq!(config.leader(0), ConsenterId(1));
        assert_eq!(config.member(ConsenterId(3)).unwrap().address(), "o3:7050");
        assert_eq!(config.member(ConsenterId(4)), None);
    }
}
