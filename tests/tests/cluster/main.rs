//! Tests of real clusters: processes with TLS on 127.0.0.x that are killed, paused, wiped and replaced.
//!
//! Run with `cargo suite cluster [WORD]`. In each case, clients submit at level `committed` through every node while
//! faults are injected. Afterwards, all nodes must have the same chain (headers, data and consenter metadata). It must
//! contain every acknowledged envelope exactly once and no rejected envelope, and each node must resume ordering
//! without intervention.
//!
//! | file | cases |
//! |---|---|
//! | `faults` | killed and paused leaders and followers, whole-cluster crashes, envelopes in flight during a crash |
//! | `quorum` | quorum loss: reports to clients, operators and the log, and automatic recovery |
//! | `membership` | adding and removing nodes, certificate rotation, a node that misses its own removal |
//! | `followers` | responses and reports of nodes that only follow at a published endpoint |
//! | `leaving` | the saved envelopes of removed consenters and removed channels |
//! | `wiped` | nodes that lost their data or their log |
//! | `clocks` | block times under clocks that are skewed or step back |
//! | `copied` | nodes on copies of their data folders |
//! | `cutting` | blocks that do not wait for the batch timeout |
//! | `corrupt_blocks` | corrupt blocks on one disk |
//! | `hung_disk` | disk syncs that do not return |
//! | `failing_disk` | leaders whose writes fail |
//! | `links` | early elections, restarted proxies, limited bandwidth, too many connections |
//! | `signers` | signing identities that the channel refuses |
//! | `options` | changed Raft options |
//! | `participation` | members that cannot fetch their missing blocks |
//! | `proofs` | offline proofs across config changes, new keys, a migration and pruning |
//! | `pruned` | pruning, with and without archives |
//! | `corrupt_log` | corrupt Raft logs |
//! | `holders` | acknowledged envelopes whose Raft node is lost or upgraded |
//! | `random_damage` | random corruption of a member's files |
//! | `administrator` | separate organisations, one of which submits generated updates of its own groups |
//! | `bft` | four members, one of which is crashed, slow or Byzantine |
//! | `bft_clients` | clients of a BFT channel with one crashed and one slow member |
//! | `bft_fabric` | BFT channels shared with Fabric's orderer (`ORDAIN_OTHER`) |
//! | `bft_handover` | planned stops of a leader under load, beside Fabric's orderer |
//! | `bft_links` | view changes and catch-up with limited bandwidth |
//! | `bft_stalled` | the recovery of a BFT channel whose view change has stalled |
//! | `behind` | late joiners, followers, joins with a later block |
//! | `recent` | joins at a recent block |
//! | `channels` | removing and recreating channels, crashes during joins and removals |
//! | `many` | 500 channels, the memory of an idle channel |
//! | `migration` | migration from Raft to BFT |
//! | `shortages` | no file descriptors, no memory |
//! | `shutdown` | graceful shutdown |
//! | `listeners` | separate cluster and client listeners |
//! | `refused` | invalid cluster messages |
//! | `tool_compatibility` | other behaviour specified in `docs/spec/dropin.md` §3 and §5 |
//! | `log_texts` | the log messages of `docs/spec/dropin.md` §2 |
//! | `proxy` | nodes that reach each other only through `HTTPS_PROXY` |
//! | `restarts` | twenty simultaneous restarts of three nodes under load |
//! | `renewal` | certificates of all nodes renewed with new keys |
//! | `rotation` | certificate renewal with `ordain config rotate` |
//! | `failover` | `ordain` with a connection file whose first node is down or crashes |
//! | `idempotent` | resent envelopes during pauses, partitions, restarts and pruning |
//! | `sdk` | an application written with the crate `sdk`, on nodes that are killed |
//!
//! Four groups of cases run only with `-- --ignored GROUP::`. The cases of `long` take minutes each. The group `mixed`
//! needs Fabric's orderer or another release in `ORDAIN_OTHER`, `fabric_only` needs Fabric's orderer there, and `upgrade` the previous release.
//! Network partitions and throttled network devices are tested in the `root` suite.

mod administrator;
mod archive;
mod behind;
mod bft;
mod bft_clients;
mod bft_fabric;
mod bft_handover;
mod bft_links;
mod bft_stalled;
mod channels;
mod clocks;
mod copied;
mod corrupt_blocks;
mod corrupt_log;
mod cutting;
mod failing_disk;
mod failover;
mod faults;
mod followers;
mod holders;
mod hung_disk;
mod idempotent;
mod leaving;
mod links;
mod listeners;
mod log_texts;
mod many;
mod membership;
mod migration;
mod options;
mod participation;
mod proofs;
mod proxy;
mod pruned;
mod quorum;
mod random_damage;
mod recent;
mod refused;
mod renewal;
mod restarts;
mod rotation;
mod sdk;
mod shortages;
mod shutdown;
mod signers;
mod tool_compatibility;
mod wiped;

use std::process::ExitCode;
use std::time::Duration;

use tests::cases;
use tests::fixture::cases::Suite;

const SUITE: Suite = Suite {
    at_a_time: 3,
    case_timeout: Duration::from_mins(5),
};

#[expect(clippy::too_many_lines, reason = "a flat list of cases")]
fn main() -> ExitCode {
    let mut suite = SUITE;
    let is_set = |name| std::env::var_os(name).is_some();
    if is_set("ORDAIN_DAMAGES") || is_set("ORDAIN_HANDOVERS") {
        suite.case_timeout = Duration::from_hours(1);
    }
    let mixed = cases![
        bft_fabric::mixed_cluster_rotates_leader_as_each_is_killed,
        bft_fabric::mixed_cluster_removes_and_readds_members_under_load,
        bft_fabric::mixed_cluster_migrates_from_raft_to_bft,
        behind::snapshots_are_exchanged_with_fabric,
        behind::other_follower_returns_after_an_idle_checkpoint,
        pruned::fabrics_orderer_catches_up_past_pruned_members,
    ];
    let mixed = mixed.map(|case| case.in_group("mixed"));
    let fabric_only = cases![
        proofs::outage_among_other_orderers_discloses_no_block,
        proofs::proofs_of_other_orderers_contain_the_whole_block,
        idempotent::mixed_raft_group_gives_receipts_under_either_leader,
        idempotent::mixed_bft_group_gives_receipts_under_either_leader,
        leaving::raft_node_hands_over_to_fabric,
        leaving::bft_member_hands_over_to_fabric,
        copied::wiped_member_elects_another_program_after_allow_vote,
        bft_fabric::stopped_fabric_channel_resumes_on_ordain_nodes,
        bft_handover::one_fabric_member_survives_handovers_under_load,
        bft_handover::two_fabric_members_survive_handovers_under_load,
        bft_handover::three_fabric_members_survive_handovers_under_load,
        bft_handover::slow_fabric_member_decides_before_its_view_ends,
    ];
    let fabric_only = fabric_only.map(|case| case.in_group("fabric_only"));
    let upgrade = cases![holders::rolling_upgrade_under_load_loses_and_repeats_nothing];
    let upgrade = upgrade.map(|case| case.in_group("upgrade"));
    let long = cases![
        behind::a_late_joiner_10_000_blocks_behind_catches_up,
        bft::a_bft_member_10_000_blocks_behind_catches_up,
        bft_links::view_change_ends_after_a_9_mb_block_on_slow_links,
        random_damage::any_damaged_file_of_bft_member_is_repaired_or_reported,
        many::three_nodes_order_500_channels_with_bounded_threads_sockets_and_memory,
    ];
    let long = long.map(|case| case.in_group("long"));
    let cases = cases![
        administrator::bft_survives_and_removes_faulty_administrator,
        administrator::raft_survives_and_removes_faulty_administrator,
        bft::leader_killed_twenty_times_loses_no_committed_envelope,
        bft::all_certificates_are_renewed_sequentially_under_load,
        bft::forged_messages_from_one_member_do_not_stall_ordering,
        bft::leader_transfers_leadership_on_sigterm,
        bft::four_members_killed_together_recover,
        bft::paused_leader_is_replaced_and_follows_after_resuming,
        bft_stalled::conflicting_locks_of_one_view_are_cleared_by_an_operator,
        bft_links::view_change_ends_although_it_exceeds_its_timeout,
        bft_links::member_fetches_a_block_that_exceeds_the_pull_timeout,
        bft_clients::clients_need_a_quorum_but_no_specific_member,
        bft_clients::config_update_to_all_members_succeeds_until_resubmitted,
        many::one_node_orders_500_channels_with_bounded_resources,
        many::idle_channel_returns_its_memory,
        membership::all_certificates_are_rotated_sequentially_under_load,
        membership::nodes_are_added_and_removed_under_load,
        faults::killed_leader_is_replaced_among_three,
        faults::killed_leader_is_replaced_among_five,
        faults::killed_follower_causes_no_disruption_among_three,
        faults::killed_follower_causes_no_disruption_among_five,
        faults::three_nodes_killed_together_recover,
        faults::five_nodes_killed_together_recover,
        faults::paused_leader_of_three_is_replaced_then_follows,
        faults::paused_leader_of_five_is_replaced_then_follows,
        faults::forwarded_envelopes_are_ordered_once_after_leader_crash,
        faults::leader_transfers_leadership_before_shutdown,
        faults::busy_leader_transfers_leadership_before_shutdown,
        cutting::cut_when_idle_skips_the_batch_timeout,
        cutting::min_cut_interval_shortens_the_bft_batch_interval,
        shutdown::leader_shuts_down_in_time_with_follower_down,
        shutdown::shutdown_without_quorum_is_bounded_and_keeps_accepted_envelopes,
        shutdown::second_signal_stops_the_node_immediately,
        shutdown::graceful_leader_shutdown_disrupts_less_than_silent_leader,
        quorum::quorum_loss_is_reported_and_recovery_is_automatic,
        quorum::channel_reports_members_that_never_joined,
        quorum::nodes_connect_despite_unreachable_client_addresses,
        quorum::submission_after_startup_waits_for_leader_until_timeout,
        listeners::client_and_cluster_traffic_use_separate_listeners,
        membership::node_votes_after_certificate_rotation_while_down,
        membership::self_removed_leader_transfers_leadership_and_follows,
        membership::membership_changes_through_just_started_follower,
        membership::node_removed_while_down_detects_its_eviction,
        membership::readded_node_votes_under_its_new_id,
        membership::removed_and_readded_leader_loses_no_accepted_envelope,
        membership::one_node_grows_to_two_and_to_three,
        migration::raft_to_bft_under_load_loses_no_committed_envelope,
        migration::ordering_resumes_after_restarts_around_bft_migration,
        followers::former_consenter_stays_unavailable_after_restart_and_replacement,
        followers::doctor_advises_activating_a_key_that_the_config_lists,
        followers::published_follower_that_never_voted_keeps_fabrics_response,
        holders::envelopes_of_a_killed_leader_are_ordered_once_without_it,
        holders::envelopes_of_a_frozen_leader_are_ordered_once_without_it,
        holders::owner_that_returns_after_a_maintenance_orders_its_saves,
        holders::removed_owner_keeps_its_channel_while_it_has_saves,
        leaving::raft_follower_removed_under_load_loses_nothing,
        leaving::raft_leader_removed_under_load_loses_nothing,
        leaving::bft_follower_removed_under_load_loses_nothing,
        leaving::bft_leader_removed_under_load_loses_nothing,
        leaving::raft_node_removed_while_down_hands_over_after_maintenance,
        leaving::bft_member_removed_while_down_hands_over_after_maintenance,
        leaving::removed_node_hands_over_a_config_update,
        leaving::removed_node_keeps_a_config_update_through_maintenance,
        leaving::bft_member_hands_over_from_a_copied_log,
        leaving::follower_searches_its_blocks_before_it_prunes_them,
        leaving::raft_node_orders_its_saves_after_a_rejoin,
        leaving::bft_member_orders_its_saves_after_a_rejoin,
        leaving::founder_keeps_its_saves_until_it_finds_the_chain,
        leaving::recreated_channel_gets_no_saves_of_its_predecessor,
        leaving::discarded_saves_do_not_return_with_the_channel,
        wiped::wiped_node_does_not_vote_until_repaired,
        wiped::node_without_log_does_not_vote_until_repaired,
        wiped::wiped_member_catches_up_with_readded_leader,
        wiped::wiped_founder_joins_with_newest_config_block,
        wiped::wiped_founder_finds_channel_at_other_endpoints,
        wiped::deleted_snapshots_are_recreated,
        pruned::killed_raft_members_serve_whole_chain_from_archives,
        pruned::killed_bft_members_serve_whole_chain_from_archives,
        pruned::unavailable_archive_stops_pruning_and_is_reported,
        pruned::single_node_repairs_corrupt_blocks_from_its_archive,
        pruned::archive_corruption_is_reported_until_blocks_are_readable,
        pruned::new_node_catches_up_from_the_unpruned_member,
        pruned::members_without_archives_never_prune_the_last_copy,
        pruned::absent_member_delays_pruning_and_is_reported,
        archive::unmounted_archive_stops_pruning_until_it_returns,
        archive::gap_stops_only_pruning_until_it_is_accepted,
        archive::lost_archive_is_rebuilt_with_one_command,
        archive::idle_archive_is_not_listed,
        archive::lost_and_corrupt_objects_are_restored_from_another_node,
        pruned::last_copy_is_pruned_only_on_operator_confirmation,
        shortages::solo_resumes_after_descriptor_shortage,
        shortages::raft_resumes_after_descriptor_shortage,
        shortages::bft_resumes_after_descriptor_shortage,
        shortages::channel_is_refused_before_descriptors_run_out,
        shortages::solo_orders_despite_leaked_connections,
        shortages::raft_orders_despite_leaked_connections,
        shortages::bft_orders_despite_leaked_connections,
        shortages::solo_loses_nothing_when_memory_runs_out,
        shortages::raft_loses_nothing_when_memory_runs_out,
        shortages::bft_loses_nothing_when_memory_runs_out,
        shortages::member_that_calls_before_its_address_works_is_reconnected,
        hung_disk::raft_leader_with_hung_log_hands_over,
        hung_disk::raft_leader_with_hung_ledger_hands_over,
        hung_disk::bft_leader_with_hung_log_is_not_ready,
        hung_disk::raft_success_follows_the_sync_and_survives_a_crash,
        hung_disk::bft_success_follows_the_sync_and_survives_a_crash,
        failing_disk::raft_leader_hands_over_at_its_ledger_quota,
        failing_disk::raft_leader_hands_over_without_space_for_its_log,
        failing_disk::raft_leader_hands_over_with_a_read_only_ledger,
        failing_disk::raft_leader_hands_over_after_an_io_error_in_its_log,
        failing_disk::raft_leader_hands_over_without_inodes,
        failing_disk::raft_leader_hands_over_after_a_failed_ledger_sync,
        failing_disk::raft_leader_hands_over_after_a_failed_log_sync,
        failing_disk::bft_leader_hands_over_at_its_ledger_quota,
        failing_disk::bft_leader_hands_over_without_space_for_its_log,
        failing_disk::bft_leader_hands_over_with_a_read_only_ledger,
        failing_disk::bft_leader_hands_over_after_an_io_error_in_its_log,
        links::killed_leader_of_three_is_replaced_without_a_timeout,
        links::killed_bft_leader_is_replaced_without_a_timeout,
        links::killed_leader_of_five_is_replaced_without_a_timeout,
        links::early_election_keeps_strict_deliver_streams_open,
        failing_disk::low_disks_do_not_pass_leadership_around,
        proxy::members_order_and_a_follower_fetches_through_a_proxy,
        links::restarted_proxies_do_not_depose_the_leader,
        links::new_leader_sends_a_large_block_once_over_a_slow_link,
        links::member_fetches_a_large_block_over_slow_links,
        links::raft_member_with_many_connections_is_bounded_and_reconnects,
        links::bft_member_with_many_connections_is_bounded_and_reconnects,
        clocks::raft_member_that_returns_later_signs_the_leaders_time,
        clocks::bft_times_stay_within_the_correct_clocks,
        clocks::raft_time_waits_for_the_clocks_until_maintenance,
        clocks::bft_time_waits_for_the_clocks_until_maintenance,
        clocks::solo_time_waits_for_the_clock_until_maintenance,
        proofs::proofs_survive_archiving_new_keys_and_migration,
        proofs::proof_comes_from_the_member_that_has_not_pruned,
        proofs::shared_transaction_id_proves_its_first_use,
        participation::raft_member_that_cannot_fetch_does_not_count_for_a_removal,
        participation::bft_member_that_cannot_fetch_is_not_active,
        options::changed_raft_options_apply_without_a_restart,
        signers::refused_member_votes_but_writes_no_block,
        signers::one_accepted_identity_repairs_channel_that_refuses_all,
        signers::override_repairs_policy_that_no_signer_satisfies,
        signers::scan_replaces_blocks_signed_with_refused_identity,
        corrupt_blocks::member_with_corrupt_block_serves_the_whole_chain,
        corrupt_blocks::unread_corrupt_block_is_detected_and_replaced,
        corrupt_blocks::bft_member_votes_despite_corrupt_recent_block,
        corrupt_blocks::member_votes_despite_corruption_found_at_startup,
        corrupt_blocks::lost_newest_blocks_are_fetched_again,
        corrupt_blocks::member_without_blocks_reports_it_and_can_rejoin,
        corrupt_blocks::channel_only_in_raft_log_is_reported_and_rejoinable,
        copied::stale_copy_does_not_vote_until_repaired,
        copied::stale_copy_restored_in_place_does_not_vote,
        copied::second_of_two_members_votes_after_allow_vote,
        copied::relocated_members_resume_ordering_after_accept_copy,
        copied::bft_channel_with_two_lost_logs_orders_after_accept_copy,
        copied::proven_fork_halts_the_channel,
        corrupt_log::corrupt_log_entry_affects_one_channel_until_repaired,
        corrupt_log::channel_with_corrupt_log_is_removed_and_rejoined,
        corrupt_log::sole_member_with_corrupt_log_starts_a_new_log,
        corrupt_log::unopenable_log_is_moved_aside_for_all_channels,
        random_damage::corrupt_blocks_are_repaired_automatically_or_by_advice,
        random_damage::corrupt_raft_log_is_repaired_automatically_or_by_advice,
        random_damage::other_corrupt_files_are_repaired_automatically_or_by_advice,
        behind::node_added_later_joins_with_config_block_and_votes,
        behind::first_start_of_member_restores_quorum_of_three,
        behind::first_start_of_member_restores_quorum_of_four,
        behind::member_restores_quorum_after_a_snapshot,
        behind::non_member_follows_and_rejects_clients,
        recent::recent_joiner_follows_then_orders_once_added,
        recent::recent_join_without_majority_requires_operator_hash,
        recent::bft_member_that_joined_recent_recognises_duplicates,
        recent::bft_recent_join_needs_only_one_member,
        recent::crash_during_recent_join_leaves_follower_or_nothing,
        channels::removed_channel_is_recreated_without_restart,
        channels::channel_removed_from_one_node_can_be_rejoined,
        channels::manually_deleted_folders_are_recreated_after_removal,
        channels::channel_held_by_one_node_is_not_restarted_by_others,
        channels::crash_at_each_join_step_is_recovered,
        channels::crash_at_any_moment_of_join_is_recovered,
        channels::crash_at_each_removal_step_is_recovered,
        channels::crash_at_any_moment_of_removal_is_recovered,
        refused::callers_without_member_certificate_are_rejected,
        refused::undecodable_messages_are_rejected,
        refused::messages_for_another_channel_are_refused,
        refused::messages_of_a_removed_member_are_refused,
        refused::messages_impersonating_another_member_are_rejected,
        refused::invalid_raft_messages_are_rejected,
        refused::oversized_messages_are_refused,
        refused::replayed_messages_change_nothing,
        refused::services_of_other_consensus_types_are_refused,
        tool_compatibility::leaderless_member_still_serves_administrators,
        tool_compatibility::one_update_adds_organisation_ca_and_member,
        tool_compatibility::member_joins_with_genesis_after_all_peers_rotated,
        tool_compatibility::five_of_seven_form_quorum_with_one_outdated_member,
        log_texts::leaders_and_active_nodes_are_logged_in_order,
        log_texts::leaders_are_logged_again_after_restart,
        log_texts::channel_name_determines_the_first_leader,
        log_texts::sole_member_leads_immediately_and_logs_it,
        log_texts::overridden_tick_interval_is_logged,
        log_texts::leader_logs_loss_of_quorum,
        log_texts::evicted_node_logs_how_it_detected_eviction,
        restarts::twenty_simultaneous_restarts_cause_no_loss_or_errors,
        restarts::accepted_envelopes_survive_simultaneous_shutdown,
        renewal::new_files_are_harmless_and_adopted_one_by_one,
        renewal::renewal_by_adding_new_and_removing_old_members,
        renewal::premature_majority_restart_advises_restoring_old_files,
        rotation::one_command_rotates_all_keys_under_load,
        rotation::rotation_waits_for_quorum_and_resumes,
        rotation::bft_rotation_restarts_only_for_enrolment_keys,
        failover::every_command_fails_over_and_reports_it,
        failover::submission_to_unresponsive_node_times_out,
        idempotent::raft_submissions_survive_outage_of_paused_node,
        idempotent::raft_submissions_survive_outage_of_partitioned_leader,
        idempotent::bft_submissions_survive_outage_of_paused_node,
        idempotent::bft_submissions_survive_outage_of_partitioned_leader,
        idempotent::solo_copies_share_a_position_across_restarts,
        idempotent::raft_copies_share_a_position_across_restarts,
        idempotent::bft_copies_share_a_position_across_restarts,
        idempotent::copy_older_than_the_unpruned_blocks_is_not_ordered,
        sdk::submissions_are_ordered_and_read_once_despite_killed_nodes,
    ];
    suite.run(&[&long[..], &cases, &mixed, &fabric_only, &upgrade].concat())
}
