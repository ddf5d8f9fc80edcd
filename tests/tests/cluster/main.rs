//! Real clusters over their real ports: processes with TLS on 127.0.0.x, killed, stopped, wiped, exchanged.
//!
//! `cargo suite cluster [WORD]`. In each case clients send at level `committed` through every node while things go
//! wrong. Afterwards all nodes have one chain (headers, data and consenter metadata), every acknowledged envelope is in
//! it, none twice, none that was refused, and each node orders again without anybody's help.
//!
//! | file | cases |
//! |---|---|
//! | `faults` | leaders and followers killed and stopped, all killed, an envelope on its way while the leader dies |
//! | `quorum` | too few members: what clients, operators and the log are told, and that it mends itself |
//! | `membership` | nodes come and go, certificates are rotated, a node misses its own removal |
//! | `wiped` | nodes that lost their data or their log |
//! | `copied` | nodes on copies of their data folders |
//! | `cutting` | blocks that do not wait for the batch timeout |
//! | `damaged` | blocks that are damaged on one disk |
//! | `pruned` | old blocks that leave the disk, with archives and without |
//! | `damaged_log` | damaged raft logs |
//! | `random_damage` | any file of a member, damaged in any way |
//! | `bft` | four members of which one is dead, late or a liar |
//! | `bft_clients` | clients of a BFT channel, while one member is dead and another one late |
//! | `bft_fabric` | BFT channels with nodes of Fabric's orderer, which `ORDAIN_OTHER` names |
//! | `bft_stalled` | the recovery of a BFT channel whose view change has stalled |
//! | `behind` | late joiners, followers, joins with a later block |
//! | `recent` | joins at a recent block |
//! | `channels` | channels removed and made again, crashes in the middle of joins and removals |
//! | `many` | 500 channels |
//! | `migration` | raft channels that become ones of BFT |
//! | `ending` | nodes that are told to end |
//! | `listeners` | a listener for the other orderers beside the one for clients |
//! | `refused` | messages that no peer would send |
//! | `relied_on` | other habits of `docs/spec/dropin.md` §3 and §5 |
//! | `told` | the log texts of `docs/spec/dropin.md` §2 |
//! | `restarts` | three nodes stopped at once and started at once, twenty times, under load |
//! | `renewal` | certificates of all nodes renewed with new keys |
//! | `rotation` | the same with `ordain config rotate` |
//! | `failover` | `ordain` with a connection file whose first node is down, or dies |
//! | `sdk` | an application written with the crate `sdk`, on nodes that are killed |
//!
//! Four long cases run only where a word chooses them: `10_000`, `500`, `any_damaged`. Links that are cut or slow are cases of the suite
//! `root`.

mod archive;
mod behind;
mod bft;
mod bft_clients;
mod bft_fabric;
mod bft_stalled;
mod channels;
mod copied;
mod cutting;
mod damaged;
mod damaged_log;
mod ending;
mod failover;
mod faults;
mod listeners;
mod many;
mod membership;
mod migration;
mod pruned;
mod quorum;
mod random_damage;
mod recent;
mod refused;
mod relied_on;
mod renewal;
mod restarts;
mod rotation;
mod sdk;
mod told;
mod wiped;

use std::process::ExitCode;
use std::time::Duration;

use libtest_mimic::Arguments;
use tests::cases;
use tests::fixture::candidate::Program;
use tests::fixture::cases::Suite;

const SUITE: Suite = Suite {
    at_a_time: 2,
    case_time_max: Duration::from_mins(5),
};

#[expect(clippy::too_many_lines, reason = "a list")]
fn main() -> ExitCode {
    let mut suite = SUITE;
    if std::env::var_os("ORDAIN_DAMAGES").is_some() {
        suite.case_time_max = Duration::from_hours(1);
    }
    let with_fabric = cases![
        bft_fabric::two_of_each_program_lead_in_turn_as_each_is_killed_under_load,
        bft_fabric::a_member_of_each_program_is_removed_and_added_through_the_other_under_load,
        bft_fabric::a_channel_of_both_programs_goes_from_raft_to_bft,
        pruned::fabrics_orderer_catches_up_past_pruned_members,
        bft_fabric::a_stopped_channel_of_fabrics_goes_on_with_our_nodes,
    ];
    let with_fabric = with_fabric.map(|case| case.only_if(Program::other().is_some()));
    let long = cases![
        behind::a_late_joiner_10_000_blocks_behind_catches_up,
        bft::a_bft_member_10_000_blocks_behind_catches_up,
        random_damage::any_damaged_file_of_a_bft_member_is_mended_or_named_with_a_step_that_works,
        many::three_nodes_order_500_channels_with_bounded_threads_sockets_and_memory,
    ];
    let long = long.map(|case| case.only_if(Arguments::from_args().filter.is_some()));
    let cases = cases![
        bft::a_leader_killed_twenty_times_under_load_loses_nothing_committed,
        bft::certificates_of_all_members_are_renewed_one_by_one_under_load,
        bft::one_member_that_sends_forged_messages_stops_nobody,
        bft::a_leader_that_is_told_to_end_hands_over,
        bft::four_that_are_killed_together_come_back,
        bft::a_stopped_leader_is_replaced_and_follows_when_it_goes_on,
        bft_stalled::conflicting_locks_of_one_view_are_cleared_by_an_operator,
        bft_clients::clients_need_a_quorum_and_no_member_in_particular,
        bft_clients::a_config_update_that_all_members_get_is_no_mistake_until_one_gets_it_again,
        many::one_node_orders_500_channels_with_bounded_threads_sockets_and_memory,
        membership::certificates_of_all_nodes_are_rotated_one_by_one_under_load,
        membership::nodes_are_added_and_removed_one_after_another_under_load,
        faults::a_killed_leader_is_replaced_among_three,
        faults::a_killed_leader_is_replaced_among_five,
        faults::a_killed_follower_is_not_missed_among_three,
        faults::a_killed_follower_is_not_missed_among_five,
        faults::three_that_are_killed_together_come_back,
        faults::five_that_are_killed_together_come_back,
        faults::a_stopped_leader_among_three_is_replaced_and_follows_when_it_goes_on,
        faults::a_stopped_leader_among_five_is_replaced_and_follows_when_it_goes_on,
        faults::envelopes_at_a_follower_while_the_leader_dies_are_ordered_once,
        faults::a_leader_that_is_told_to_end_hands_over_before_it_goes,
        faults::a_leader_that_is_never_idle_hands_over_before_it_goes,
        cutting::lone_envelopes_do_not_wait_for_the_batch_timeout_where_nodes_cut_when_idle,
        ending::a_leader_ends_in_time_although_a_follower_is_down,
        ending::a_node_without_a_majority_ends_in_time_and_keeps_what_it_accepted,
        ending::a_second_signal_ends_a_node_at_once,
        ending::clients_of_the_others_wait_less_for_a_leader_that_ends_than_for_one_that_is_killed,
        quorum::without_a_majority_clients_and_operators_are_told_and_its_return_needs_nobody,
        quorum::a_channel_whose_other_members_never_came_says_so,
        quorum::nodes_that_cannot_reach_the_addresses_for_clients_find_each_other,
        quorum::a_submission_at_a_node_that_has_just_started_waits_for_a_leader_as_long_as_it_may,
        listeners::clients_are_served_on_theirs_alone_and_members_order_and_fetch_blocks_on_the_other,
        membership::a_node_whose_certificates_were_rotated_while_it_was_down_takes_part,
        membership::a_leader_that_removes_itself_hands_over_and_follows,
        membership::members_change_through_a_follower_that_was_just_started,
        membership::a_node_that_was_down_when_it_was_removed_finds_out,
        membership::a_node_removed_and_added_again_takes_part_under_its_new_id,
        membership::a_leader_that_is_taken_off_the_list_and_put_back_loses_nothing_it_accepted,
        membership::one_node_grows_to_two_and_to_three,
        migration::four_nodes_under_load_go_from_raft_to_bft_and_lose_nothing_committed,
        migration::nodes_restarted_behind_the_change_to_bft_and_one_that_missed_it_order_on,
        wiped::a_wiped_node_does_not_vote_and_the_command_mends_it,
        wiped::a_node_that_lost_its_log_does_not_vote_and_the_command_mends_it,
        wiped::wiped_member_catches_up_with_readded_leader,
        wiped::wiped_founder_joins_with_newest_config_block,
        wiped::wiped_founder_finds_channel_at_other_endpoints,
        wiped::checkpoints_that_were_deleted_are_made_again,
        pruned::raft_members_with_archives_serve_the_whole_chain_after_they_were_killed,
        pruned::bft_members_with_archives_serve_the_whole_chain_after_they_were_killed,
        pruned::while_the_archive_is_away_nothing_is_pruned_and_the_node_says_so,
        pruned::a_lone_node_repairs_damaged_blocks_from_its_archive,
        pruned::damage_in_the_archive_is_reported_until_the_blocks_are_read_again,
        pruned::a_newcomer_catches_up_past_pruned_members_from_the_complete_one,
        pruned::members_without_archives_never_prune_the_last_copy,
        pruned::an_absent_member_holds_blocks_back_for_another_window_and_is_named,
        archive::unmounted_archive_stops_pruning_until_it_returns,
        archive::gap_stops_only_pruning_until_it_is_accepted,
        archive::lost_and_corrupt_objects_are_restored_from_another_node,
        pruned::the_last_copy_goes_only_when_the_operator_says_so,
        damaged::a_reader_gets_the_whole_chain_of_a_member_with_a_damaged_block,
        damaged::a_damaged_block_that_nobody_reads_is_found_and_replaced,
        damaged::a_bft_member_takes_part_although_a_recent_block_is_damaged,
        damaged::a_member_takes_part_although_its_start_finds_damage,
        damaged::newest_blocks_that_are_lost_are_fetched_again,
        damaged::a_member_whose_blocks_are_all_gone_says_so_and_can_join_again,
        damaged::a_channel_that_only_the_raft_log_knows_is_reported_and_can_be_joined_again,
        copied::an_old_copy_of_a_folder_does_not_vote_and_the_command_mends_it,
        copied::an_old_copy_put_over_the_folder_in_place_does_not_vote,
        copied::members_that_were_all_moved_order_again_once_their_copies_are_accepted,
        copied::bft_channel_with_two_lost_logs_orders_after_accept_copy,
        copied::a_fork_that_came_about_all_the_same_stops_the_channel_where_it_is_proved,
        damaged_log::a_damaged_raft_log_is_lost_for_its_channel_alone_and_the_command_mends_it,
        damaged_log::a_channel_with_a_damaged_raft_log_is_removed_and_joined_again,
        damaged_log::the_only_member_with_a_damaged_raft_log_begins_a_new_one,
        damaged_log::a_raft_log_that_does_not_open_is_kept_aside_and_lost_for_all_channels,
        random_damage::damaged_blocks_are_mended_or_named_with_a_step_that_works,
        random_damage::a_damaged_raft_log_is_mended_or_named_with_a_step_that_works,
        random_damage::other_damaged_files_are_mended_or_named_with_a_step_that_works,
        behind::a_node_added_later_joins_with_the_config_block_and_takes_part,
        behind::a_member_of_three_that_comes_for_the_first_time_makes_up_for_one_that_is_gone,
        behind::a_member_of_four_that_comes_for_the_first_time_makes_up_for_one_that_is_gone,
        behind::a_node_that_is_no_member_follows_and_serves_nobody,
        recent::a_node_that_joins_recent_follows_is_added_and_orders,
        recent::without_a_majority_only_a_hash_of_the_operator_proves_a_block,
        recent::bft_member_that_joined_recent_recognises_duplicates,
        recent::on_a_bft_channel_the_block_of_one_member_is_proof_enough,
        recent::a_crash_at_any_moment_leaves_a_channel_that_follows_or_none,
        channels::a_removed_channel_is_made_again_in_the_same_processes,
        channels::a_channel_removed_from_one_node_is_joined_again_there,
        channels::folders_deleted_by_hand_after_a_removal_are_made_again,
        channels::a_channel_that_one_node_still_has_is_not_begun_anew_by_the_others,
        channels::a_crash_at_each_step_of_a_join_is_made_good,
        channels::a_crash_at_any_moment_of_a_join_is_made_good,
        channels::a_crash_at_each_step_of_a_removal_is_made_good,
        channels::a_crash_at_any_moment_of_a_removal_is_made_good,
        refused::callers_without_a_members_certificate_are_refused,
        refused::messages_that_do_not_decode_are_refused,
        refused::messages_for_another_channel_are_refused,
        refused::messages_of_a_removed_member_are_refused,
        refused::messages_in_the_name_of_another_member_are_refused,
        refused::messages_that_no_member_sends_are_refused,
        refused::oversized_messages_are_refused,
        refused::replayed_messages_change_nothing,
        refused::services_of_other_consensus_types_are_refused,
        relied_on::a_member_without_leader_still_answers_its_administrators,
        relied_on::a_member_of_a_new_organisation_and_its_authority_come_in_one_update,
        relied_on::a_member_that_comes_with_the_genesis_block_after_all_others_have_changed_takes_part,
        relied_on::five_of_seven_one_of_them_outdated_find_each_other,
        told::leaders_and_active_nodes_are_told_in_order,
        told::leaders_are_told_again_after_a_restart,
        told::the_first_leader_is_the_one_that_the_channels_name_decides,
        told::a_lone_member_leads_at_once_and_says_so,
        told::a_tick_interval_that_is_overridden_is_told,
        told::a_leader_that_loses_its_majority_says_so,
        told::an_evicted_node_tells_how_it_found_out,
        restarts::twenty_stops_and_starts_at_once_of_three_nodes_lose_nothing_and_log_no_error,
        restarts::what_three_nodes_have_accepted_is_ordered_although_all_are_told_to_end_at_once,
        renewal::new_files_on_all_nodes_stop_nothing_and_are_exchanged_in_the_config_one_by_one,
        renewal::new_certificates_are_added_as_further_members_and_the_old_ones_removed,
        renewal::a_majority_started_with_new_files_too_early_is_told_to_take_the_old_ones_back,
        rotation::one_command_puts_new_keys_of_all_nodes_into_all_channels_under_load,
        rotation::a_rotation_waits_for_a_quorum_and_goes_on_where_it_stopped,
        rotation::bft_members_switch_tls_keys_while_they_run_and_are_restarted_for_enrolment_keys,
        failover::every_command_goes_on_at_the_next_node_and_says_so,
        failover::a_submission_to_a_node_that_does_not_answer_ends_when_it_should,
        sdk::each_submission_is_in_one_block_and_followed_once_while_nodes_are_killed,
    ];
    suite.run(&[&long[..], &cases, &with_fabric].concat())
}
