//! New configs: members and options (`docs/spec/bft.md` §3.10).

use protos::BlockNumber;

use super::{Action, BftCore, Notice, StepContext};
use crate::bft::options::BftConfig;
use crate::chain::Ended;
use crate::member::Member;

impl BftCore {
    /// A config block of this member is durable, and in force.
    pub(super) fn config_applied(
        &mut self,
        number: BlockNumber,
        config: BftConfig,
        ctx: &mut StepContext<'_>,
    ) {
        self.written(number, ctx);
        self.reconfigure(config, ctx);
    }

    pub(super) fn reconfigure(&mut self, config: BftConfig, ctx: &mut StepContext<'_>) {
        if config == self.config {
            return;
        }
        let is_member = config.own_id == Some(self.own);
        let restarts = restarts_view(&self.config, &config);
        let peers = self.peers();
        self.config = config;
        if !is_member {
            let number = self.tip.number;
            ctx.notice(Notice::Evicted { number });
            self.end(Ended::NotMember, ctx);
            return;
        }
        if self.peers() != peers {
            ctx.push(Action::SetPeers(self.peers()));
            self.forget_removed_members();
        }
        self.recheck_requests(ctx);
        self.change.judge_again();
        if restarts {
            self.counts.reconfigured += 1;
            self.view.has_decided = false;
            self.start_view(ctx);
        }
    }

    /// The other members, to connect with.
    pub(super) fn peers(&self) -> Vec<Member> {
        let members = self.config.members.iter();
        members.filter(|member| member.id != self.own).cloned().collect()
    }

    fn forget_removed_members(&mut self) {
        let config = &self.config;
        let is_member = |id| config.member(id).is_some();
        self.votes.retain_members(is_member);
        self.monitor.retain_members(is_member);
        self.sync.retain_members(is_member);
        self.change.retain_members(is_member);
        self.change.evidence.retain_members(is_member);
    }

    /// The channel has another consensus type.
    pub(super) fn type_changed(&mut self, number: BlockNumber, kind: String, ctx: &mut StepContext<'_>) {
        self.written(number, ctx);
        ctx.notice(Notice::TypeChanged { number, kind });
        self.end(Ended::OtherType, ctx);
    }
}

/// Whether all members start the view anew under another config. They must agree on it, since it changes the sequence that they
/// name in heartbeats.
fn restarts_view(old: &BftConfig, new: &BftConfig) -> bool {
    let ids = |config: &BftConfig| config.members.iter().map(|member| member.id).collect::<Vec<_>>();
    let options = |config: &BftConfig| BftConfig {
        sequence: old.sequence,
        last_config: old.last_config,
        members: Vec::new(),
        ..config.clone()
    };
    ids(old) != ids(new) || options(old) != options(new)
}
