//! A resignation ends the view only after the members that may run Fabric have finished its last decision
//! (`docs/spec/bft.md` §3.8).

use protos::wire::smartbftprotos::Commit;
use protos::wire::smartbftprotos::HeartBeat;

use super::forging::{proposal, state, view_change};
use super::world::*;
use crate::bft::signature::sign_block;
use crate::bft::testing::TestKeys;
use crate::support::WriteError;

/// Four members that have ordered one block. The test plays member 4, which runs Fabric and has only sent its Commit.
struct Mixed {
    world: World,
    commit: Commit,
}

impl Mixed {
    fn new() -> Self {
        Self::with(&config(1..=4))
    }

    fn with(config: &BftConfig) -> Self {
        let mut world = World::with(config);
        world.crash(4);
        let commit = fabric_commit(&world, 4);
        world.submit(1, request("a"));
        let mut mixed = Self { world, commit };
        mixed.send(&Content::Commit(mixed.commit.clone()), &[1, 2, 3]);
        assert_eq!(mixed.world.node(1).height(), 2);
        mixed
    }

    fn send(&mut self, content: &Content, to: &[u64]) {
        for id in to {
            self.world.forge(4, *id, content.clone());
        }
        self.world.run();
    }

    fn confirm(&mut self, to: &[u64]) {
        let assist = true;
        let commit = self.commit.clone();
        self.send(&Content::Commit(Commit { assist, ..commit }), to);
    }

    fn requesters(&self) -> Vec<u64> {
        requesters(&self.world)
    }

    /// The members that have sent member 4 a request for view 1.
    fn requesters_at_fabric(&self) -> Vec<u64> {
        let mut requesters = self.requesters();
        requesters.retain(|id| {
            self.world.nodes[id]
                .sent_to(4)
                .any(|sent| *sent == view_change(1))
        });
        requesters
    }

    /// The number of Commits that ask member 4 for a response.
    fn commits_at_fabric(&self, from: u64) -> usize {
        let sent = self.world.nodes[&from].sent_to(4);
        sent.filter(|sent| matches!(sent, Content::Commit(vote) if !vote.assist))
            .count()
    }

    /// The leader crashes, and its followers report it as the only lost member.
    fn lose_leader(&mut self) {
        self.world.crash(1);
        for id in 2..=3 {
            self.world.step(id, Event::PeersLost(vec![ConsenterId(1)]));
        }
        self.world.ticks(SECOND);
        assert_eq!(self.requesters(), [2, 3]);
    }

    /// The leader omits its handover, and its followers notice that it is gone.
    fn after_omitted_handover() -> Self {
        let mut mixed = Self::new();
        halt(&mut mixed.world, 1);
        mixed.world.ticks(Limits::default().handover_ticks);
        for id in 2..=3 {
            mixed.world.step(id, Event::PeersLost(vec![ConsenterId(1)]));
        }
        mixed.world.ticks(2);
        assert_eq!(mixed.requesters(), [2, 3]);
        mixed
    }

    /// The sequence in the leader's next heartbeat to member `to`.
    fn next_heartbeat(&mut self, to: u64) -> u64 {
        self.world.ticks(SECOND);
        let sequences = self.world.nodes[&1].sent_to(to).filter_map(|sent| match sent {
            Content::HeartBeat(HeartBeat { seq, .. }) => Some(*seq),
            _ => None,
        });
        sequences.last().unwrap()
    }
}

/// A Commit for the request "a", with a nonce that names no view.
fn fabric_commit(world: &World, signer: u64) -> Commit {
    let proposal = proposal(world, 1, 0, vec![request("a")]);
    Commit {
        view: 0,
        seq: 1,
        digest: digest(&proposal),
        signature: sign_block(&proposal, ConsenterId(signer), [7; 24], &TestKeys(signer)),
        assist: false,
    }
}

/// The members that have requested view 1.
fn requesters(world: &World) -> Vec<u64> {
    let nodes = world.nodes.iter();
    let requesters = nodes.filter(|(_, node)| node.sent.contains(&view_change(1)));
    requesters.map(|(id, _)| *id).collect()
}

fn halt(world: &mut World, id: u64) {
    world.step(id, Event::Halt);
    world.step(id, Event::AllSubmitted);
    world.run();
}

#[test]
fn ordain_members_need_not_confirm() {
    let mut world = World::running(1..=4);
    world.node(4).is_ledger_slow = true;
    world.submit(1, request("a"));
    world.run();
    world.cut_off(4);
    halt(&mut world, 1);
    assert_eq!(world.node(1).ended, Some(Ended::Halted));
    assert_eq!(world.core(2).view().view, 1);
}

#[test]
fn each_member_requests_the_view_after_its_own_confirmation() {
    let mut mixed = Mixed::new();
    halt(&mut mixed.world, 1);
    mixed.world.ticks(1);
    assert_eq!(mixed.requesters(), [0_u64; 0]);
    mixed.confirm(&[1]);
    assert_eq!(mixed.requesters(), [1]);
    mixed.confirm(&[2, 3]);
    assert_eq!(mixed.world.core(2).view().view, 1);
    assert_eq!(mixed.world.node(1).ended, Some(Ended::Halted));
}

#[test]
fn leader_asks_for_the_confirmation_once_per_tick() {
    let mut mixed = Mixed::new();
    mixed.world.cut_off(1);
    mixed.world.node(1).sent.clear();
    halt(&mut mixed.world, 1);
    mixed.send(&state(0, 1), &[1]);
    mixed.world.ticks(1);
    let sent = mixed.world.node(1).sent.iter();
    let repeated = sent.filter(|sent| matches!(sent, Content::Commit(vote) if vote.seq == 1 && !vote.assist));
    assert_eq!(repeated.count(), 2);
}

#[test]
fn only_a_state_beyond_the_last_decision_confirms() {
    let mut mixed = Mixed::new();
    halt(&mut mixed.world, 1);
    mixed.send(&state(0, 1), &[1, 2, 3]);
    assert_eq!(mixed.requesters(), [0_u64; 0]);
    mixed.send(&state(0, 2), &[1, 2, 3]);
    assert_eq!(mixed.world.core(2).view().view, 1);
}

#[test]
fn confirmation_of_an_earlier_decision_does_not_count() {
    let mut mixed = Mixed::new();
    mixed.confirm(&[1, 2, 3]);
    mixed.world.submit(1, request("b"));
    mixed.world.ticks(1);
    assert_eq!(mixed.world.node(1).height(), 3);
    halt(&mut mixed.world, 1);
    assert_eq!(mixed.requesters(), [0_u64; 0]);
}

#[test]
fn stopping_leader_omits_an_unconfirmed_handover() {
    let mut mixed = Mixed::new();
    halt(&mut mixed.world, 1);
    mixed.world.ticks(Limits::default().handover_ticks);
    assert_eq!(mixed.world.node(1).ended, Some(Ended::Halted));
    assert_eq!(mixed.requesters(), [0_u64; 0]);
}

/// The views of the votes with which member `id` has made Fabric members complain.
fn prompts(world: &World, id: u64) -> Vec<u64> {
    let view = |sent: &Content| match sent {
        Content::Prepare(vote) if vote.seq == 0 => Some(vote.view),
        _ => None,
    };
    world.nodes[&id].sent.iter().filter_map(view).collect()
}

/// Makes member `leader` believe that the members `fabric` run Fabric. They confirm with their states.
fn mark_as_fabric(world: &mut World, leader: u64, fabric: impl IntoIterator<Item = u64>) {
    for id in fabric {
        world.forge(id, leader, Content::Commit(fabric_commit(world, id)));
    }
    world.run();
}

#[test]
fn sole_ordain_member_prompts_only_its_successor() {
    let mut world = World::running(1..=4);
    mark_as_fabric(&mut world, 1, 2..=4);
    world.loses = |_, to, content| {
        let is_prompt = matches!(content, Content::Prepare(vote) if vote.seq == 0);
        assert!(!is_prompt || to == 2, "member {to} was prompted");
        false
    };
    halt(&mut world, 1);
    assert_eq!(prompts(&world, 1), [1]);
}

#[test]
fn prompts_supply_only_the_missing_requests() {
    for (members, first_fabric, count) in [(4, 3, 0), (7, 5, 0), (7, 4, 1), (7, 2, 3)] {
        let mut world = World::running(1..=members);
        world.ticks(2 * SECOND);
        mark_as_fabric(&mut world, 1, first_fabric..=members);
        halt(&mut world, 1);
        assert_eq!(
            prompts(&world, 1).len(),
            count,
            "Fabric from {first_fabric} of {members}"
        );
    }
}

/// Lets the leader resign without stopping, and returns the number of its prompts. None may be sent to member 3.
fn prompts_without_member_3(mut world: World) -> usize {
    world.loses = |_, to, content| {
        let is_prompt = matches!(content, Content::Prepare(vote) if vote.seq == 0);
        assert!(!is_prompt || to != 3, "member 3 was prompted");
        false
    };
    world.step(1, Event::TransferLeadership);
    world.ticks(Limits::default().handover_ticks);
    prompts(&world, 1).len()
}

#[test]
fn stopped_member_is_neither_prompted_nor_counted() {
    for (members, fabric, count) in [(7, vec![2, 3, 4, 5, 6, 7], 3), (4, vec![2, 4], 1)] {
        let mut world = World::running(1..=members);
        mark_as_fabric(&mut world, 1, fabric);
        world.crash(3);
        world.step(1, Event::PeersLost(vec![ConsenterId(3)]));
        world.ticks(8 * SECOND);
        assert_eq!(prompts_without_member_3(world), count, "{members} members");
    }
}

#[test]
fn no_member_is_prompted_unless_enough_have_confirmed() {
    let mut world = World::running(1..=7);
    world.submit(1, request("a"));
    world.run();
    mark_as_fabric(&mut world, 1, 2..=7);
    for id in 3..=7 {
        world.crash(id);
    }
    assert_eq!(prompts_without_member_3(world), 0);
}

#[test]
fn prompt_names_an_earlier_view_if_there_is_one() {
    let mut world = World::running(1..=4);
    world.step(1, Event::TransferLeadership);
    world.run();
    mark_as_fabric(&mut world, 2, [1, 3, 4]);
    halt(&mut world, 2);
    assert_eq!(prompts(&world, 2), [0]);
}

#[test]
fn prompt_waits_for_the_confirmations() {
    let mut mixed = Mixed::new();
    mark_as_fabric(&mut mixed.world, 1, 2..=3);
    mixed.world.cut_off(1);
    halt(&mut mixed.world, 1);
    mixed.world.ticks(Limits::default().handover_ticks);
    assert_eq!(mixed.world.node(1).ended, Some(Ended::Halted));
    assert_eq!(prompts(&mixed.world, 1), [0_u64; 0]);
}

#[test]
fn resigning_leader_proposes_nothing_and_waits_for_a_limited_time() {
    let mut mixed = Mixed::new();
    let ticks = Limits::default().handover_ticks;
    mixed.world.step(1, Event::TransferLeadership);
    mixed.world.submit(1, request("b"));
    mixed.world.ticks(ticks - 1);
    assert_eq!(mixed.requesters(), [0_u64; 0]);
    mixed.world.ticks(1);
    assert_eq!(mixed.requesters(), [1]);
    mixed.world.ticks(ticks - 1);
    assert_eq!(mixed.world.node(1).height(), 2);
    mixed.world.ticks(2);
    assert_eq!(mixed.world.core(1).view().view, 1);
    assert_eq!(mixed.world.node(1).height(), 3);
}

#[test]
fn leader_resumes_if_no_member_follows_its_resignation() {
    let mut world = World::running(1..=4);
    world.loses = |_, _, content| matches!(content, Content::ViewChange(_));
    world.step(1, Event::TransferLeadership);
    let ticket = world.submit(1, request("a"));
    world.ticks(2 * Limits::default().handover_ticks);
    assert_eq!(world.node(1).outcomes[&ticket], Ok(BlockNumber(1)));
}

#[test]
fn recall_of_a_departed_member_waits_for_the_confirmation() {
    let mut mixed = Mixed::new();
    mixed.world.forge(3, 1, view_change(2));
    mixed.world.ticks(1);
    assert_eq!(mixed.requesters(), [0_u64; 0]);
    mixed.confirm(&[1, 2, 3]);
    assert_eq!(mixed.world.core(2).view().view, 1);
}

#[test]
fn failed_leader_omits_an_unconfirmed_handover() {
    let mut mixed = Mixed::new();
    let error = WriteError {
        number: BlockNumber(2),
        reason: "read-only file system".to_owned(),
    };
    // The test driver would panic at the action that reports the failure.
    let core = mixed.world.node(1).core.as_mut().unwrap();
    core.step(Event::WriteFailed(error), &TestKeys(1), &mut Vec::new());
    mixed.world.step(1, Event::TransferLeadership);
    mixed.world.run();
    assert_eq!(mixed.requesters(), [0_u64; 0]);
}

#[test]
fn followers_wait_although_an_older_leader_does_not() {
    let mut mixed = Mixed::new();
    mixed.world.crash(1);
    for id in 2..=3 {
        mixed.world.forge(1, id, view_change(1));
    }
    mixed.world.ticks(1);
    assert_eq!(mixed.requesters(), [0_u64; 0]);
    mixed.confirm(&[2, 3]);
    assert_eq!(mixed.requesters(), [2, 3]);
}

#[test]
fn stopping_leader_waits_for_a_fabric_member_that_fell_silent() {
    let mut mixed = Mixed::new();
    mixed.world.ticks(8 * SECOND);
    halt(&mut mixed.world, 1);
    mixed.world.ticks(Limits::default().handover_ticks);
    assert_eq!(mixed.world.node(1).ended, Some(Ended::Halted));
    assert_eq!(mixed.requesters(), [0_u64; 0]);
}

#[test]
fn complaints_after_an_omitted_handover_wait_for_the_confirmation() {
    let mut mixed = Mixed::after_omitted_handover();
    mixed.world.ticks(120 * SECOND);
    assert_eq!(mixed.requesters_at_fabric(), [0_u64; 0]);
    mixed.confirm(&[2, 3]);
    assert_eq!(mixed.requesters_at_fabric(), [2, 3]);
}

#[test]
fn followers_ask_for_the_confirmation_when_the_leader_is_lost() {
    let mut mixed = Mixed::new();
    mixed.world.crash(1);
    mixed.world.step(2, Event::PeersLost(vec![ConsenterId(1)]));
    mixed.world.ticks(1);
    assert_eq!((mixed.commits_at_fabric(2), mixed.requesters()), (2, vec![]));
}

#[test]
fn member_that_requests_the_view_is_not_spared() {
    let mut mixed = Mixed::after_omitted_handover();
    mixed.send(&view_change(1), &[2, 3]);
    assert_eq!(mixed.requesters_at_fabric(), [2, 3]);
}

#[test]
fn responding_member_is_spared_for_one_view_change_timeout() {
    let mut mixed = Mixed::after_omitted_handover();
    for (seconds, requesters) in [(18, vec![]), (3, vec![2, 3])] {
        for _ in 0..seconds {
            mixed.send(&state(0, 1), &[2, 3]);
            mixed.world.ticks(SECOND);
        }
        assert_eq!(mixed.requesters_at_fabric(), requesters);
    }
}

/// Members 2 and 3 leave view 0 on the request of a leader that has crashed, and need member 4 to start a view.
fn between_views() -> Mixed {
    let mut mixed = Mixed::new();
    mixed.world.crash(1);
    for id in 2..=3 {
        mixed.world.forge(1, id, view_change(1));
    }
    mixed.world.ticks(SECOND);
    assert!(!mixed.world.core(2).snapshot().is_in_view());
    mixed
}

/// Fabric counts only requests for the view after its own.
#[test]
fn member_released_after_a_timeout_gets_the_request_for_its_next_view() {
    let mut mixed = between_views();
    for _ in 0..25 * SECOND {
        mixed.send(&state(0, 1), &[2, 3]);
        mixed.world.ticks(1);
    }
    assert_eq!(mixed.requesters_at_fabric(), [2, 3]);
}

#[test]
fn spared_member_is_asked_to_confirm_between_views() {
    let mut mixed = between_views();
    let before = mixed.commits_at_fabric(2);
    mixed.world.ticks(1);
    assert_eq!(mixed.commits_at_fabric(2), before + 1);
}

#[test]
fn proposal_without_a_commit_does_not_release_a_spared_member() {
    let mut mixed = Mixed::new();
    mixed.world.loses = |_, _, content| matches!(content, Content::Prepare(_));
    mixed.world.submit(1, request("b"));
    mixed.world.ticks(1);
    assert!(mixed.world.core(2).round.accepted().is_some());
    mixed.lose_leader();
    assert_eq!(mixed.requesters_at_fabric(), [0_u64; 0]);
    assert!(mixed.commits_at_fabric(2) > 1);
    mixed.confirm(&[2, 3]);
    assert_eq!(mixed.requesters_at_fabric(), [2, 3]);
}

#[test]
fn reconnected_member_is_spared_again() {
    let mut mixed = Mixed::new();
    for id in 2..=3 {
        mixed.world.step(id, Event::PeersLost(vec![ConsenterId(4)]));
    }
    mixed.lose_leader();
    assert_eq!(mixed.requesters_at_fabric(), [0_u64; 0]);
}

#[test]
fn resignation_is_not_forced_on_an_unconfirmed_member() {
    let mut mixed = Mixed::new();
    mixed.world.step(1, Event::TransferLeadership);
    mixed.world.ticks(4 * Limits::default().handover_ticks);
    assert_eq!(mixed.world.core(2).view().view, 1);
    assert_eq!(mixed.requesters_at_fabric(), [0_u64; 0]);
}

/// The prompted member and the one that joins it would end the view of the third.
#[test]
fn no_member_is_prompted_while_another_has_not_confirmed() {
    let mut mixed = Mixed::new();
    mark_as_fabric(&mut mixed.world, 1, 2..=3);
    mixed.world.cut_off(1);
    for id in 2..=3 {
        mixed.world.forge(id, 1, state(0, 2));
    }
    assert_eq!(prompts_without_member_3(mixed.world), 0);
}

#[test]
fn restarted_leader_sends_the_last_decided_sequence() {
    let mut mixed = Mixed::new();
    mixed.world.crash(1);
    mixed.world.start(1);
    mixed.send(&state(0, 1), &[1]);
    assert_eq!([2, 4].map(|to| mixed.next_heartbeat(to)), [1, 1]);
}

#[test]
fn heartbeat_is_at_most_one_ahead_of_a_fabric_member() {
    let mut mixed = Mixed::new();
    for name in ["b", "c", "d"] {
        mixed.world.submit(1, request(name));
        mixed.world.ticks(1);
    }
    assert_eq!([2, 4].map(|to| mixed.next_heartbeat(to)), [4, 1]);
    for (reported, sequence) in [(1, 2), (3, 4), (5, 4)] {
        mixed.send(&state(0, reported), &[1]);
        assert_eq!(mixed.next_heartbeat(4), sequence);
    }
}

/// Member 2 proposes in view 1, whose quorum needs member 4. Returns how often member 4 is sent that proposal and the
/// Prepare of member 3 within about a second.
fn first_messages_of_next_view(mut world: World) -> [usize; 2] {
    world.step(1, Event::TransferLeadership);
    world.ticks(4 * Limits::default().handover_ticks);
    assert_eq!(world.core(2).view().view, 1);
    world.crash(1);
    world.submit(2, request("b"));
    world.run();
    world.ticks(1 + SECOND);
    let (leader, follower) = (world.nodes[&2].sent_to(4), world.nodes[&3].sent_to(4));
    let proposals = leader.filter(|sent| matches!(sent, Content::PrePrepare(_)));
    let prepares = follower.filter(|sent| matches!(sent, Content::Prepare(vote) if vote.view == 1));
    [proposals.count(), prepares.count()]
}

/// Fabric drops the messages that arrive after the `NewView`, but before it has started the view.
#[test]
fn first_round_of_a_view_is_repeated_early_only_beside_fabric() {
    let config = BftConfig {
        resend_interval: Duration::from_secs(60),
        ..config(1..=4)
    };
    assert_eq!(first_messages_of_next_view(Mixed::with(&config).world), [2, 2]);
    let mut world = World::with(&config);
    world.crash(4);
    assert_eq!(first_messages_of_next_view(world), [1, 1]);
}

/// Fabric members send no Commit with their states.
#[test]
fn restarted_member_fetches_the_only_block_that_it_missed() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.run();
    world.crash(4);
    world.start(4);
    world.ticks(4 * SECOND);
    world.loses = |_, to, content| to == 4 && matches!(content, Content::PrePrepare(_) | Content::Commit(_));
    world.submit(1, request("b"));
    world.ticks(1);
    assert_eq!([1, 4].map(|id| world.node(id).height()), [3, 2]);
    world.ticks(Limits::default().behind_ticks + 2 * SECOND);
    assert_eq!(world.node(4).height(), 3);
}

#[test]
fn heartbeats_with_the_next_sequence_cause_ever_fewer_syncs() {
    let mut world = World::running(1..=4);
    world.loses = |_, to, content| to == 4 && matches!(content, Content::HeartBeat(_));
    world.ticks(SECOND);
    world.node(4).notices.clear();
    for _ in 0..100 {
        world.forge(1, 4, Content::HeartBeat(HeartBeat { view: 0, seq: 1 }));
        world.ticks(SECOND);
    }
    let notices = world.nodes[&4].notices.iter();
    let syncs = notices.filter(|notice| matches!(notice, Notice::SyncStarted));
    assert_eq!(syncs.count(), 4);
}
