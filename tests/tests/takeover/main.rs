//! Volumes that move from Fabric's orderer to Ordain and back (`docs/spec/takeover.md`).
//!
//! | module | contents |
//! |---|---|
//! | `nodes` | switches a node between the programs, and checks that it votes |
//! | `stored` | the volumes in `tests/vectors/fabric`, and how Fabric records them |
//! | `changes` | channels that are joined, removed or pruned between a takeover and a hand-back |
//! | `index` | when a hand-back keeps Fabric's block index |
//! | `way_back` | states that a hand-back must accept, and the snapshot that it writes |
//! | `dry_run` | the dry run of a hand-back |
//! | `native` | volumes that Ordain has created |
//! | `recovery` | the recovery procedures on nodes that keep the takeover's variable |
//! | `refusals` | volumes that must not be converted |
//! | `interruptions` | a crash or a full disk at each write of takeover and hand-back |
//! | `random` | random round trips with Fabric |
//! | `sample` | a round trip with the sample settings of Fabric's release |
//!
//! The groups `fabric` and `stock` run only with `-- --ignored fabric::` or `stock::`. They need the orderer of Fabric 3 in
//! `ORDAIN_FABRIC_ORDERER`, and Fabric 2.5's orderer in `ORDAIN_FABRIC_2_ORDERER`.

mod changes;
mod dry_run;
mod index;
mod interruptions;
mod native;
mod nodes;
mod random;
mod recovery;
mod refusals;
mod sample;
mod stored;
mod way_back;

use std::process::ExitCode;
use std::time::Duration;

use tests::cases;
use tests::fixture::cases::Suite;

const SUITE: Suite = Suite {
    at_a_time: 2,
    case_timeout: Duration::from_mins(15),
};

fn main() -> ExitCode {
    let cases = cases![
        stored::raft_nodes_of_fabric_2_vote_after_round_trips,
        stored::bft_nodes_of_fabric_3_vote_after_round_trips,
        changes::joined_and_removed_channels_are_mirrored_both_ways,
        changes::pending_joins_and_removals_are_mirrored,
        changes::copy_resumes_beside_a_running_fabric,
        changes::pruned_blocks_come_from_the_archive_or_close_the_way_back,
        changes::interrupted_append_replaces_pruned_blocks_only_if_valid,
        changes::older_import_resumes_and_skips_finished_channels,
        changes::only_a_removed_consenter_converts_without_its_log,
        index::index_is_kept_while_only_the_last_files_grow,
        index::index_is_deleted_unless_the_files_are_as_recorded,
        index::index_on_another_mount_is_emptied,
        way_back::snapshot_has_the_ledgers_copy_of_its_block,
        way_back::snapshot_of_a_removed_channel_has_the_ledgers_block,
        way_back::missing_snapshot_folder_and_unstarted_channel_are_handed_back,
        dry_run::keys_and_unchecked_states_are_named_beside_the_node,
        dry_run::limits_are_named_only_for_a_release_that_lacks_them,
        dry_run::corrupt_block_is_found_in_any_exported_file,
        dry_run::lost_blocks_are_found_beside_the_node,
        dry_run::missing_write_access_is_found,
        dry_run::missing_consenter_ids_are_found_beside_the_node,
        refusals::takeover_needs_listeners_that_can_start,
        refusals::takeover_needs_all_folders_on_one_mount,
        refusals::unmounted_or_restored_ledger_volume_keeps_the_logs,
        refusals::fabrics_volume_needs_the_variable_and_the_lock,
        refusals::damaged_volume_is_unchanged_and_converts_after_repair,
        refusals::deleted_fence_or_owner_stops_takeover_and_hand_back,
        refusals::hand_back_needs_a_stopped_node_and_its_original_log,
        refusals::hand_back_needs_a_version_that_runs_all_channels,
        refusals::hand_back_after_a_crash_finds_saved_envelopes_in_blocks,
        refusals::hand_back_discards_accepted_envelopes_only_on_request,
        native::volume_is_handed_back_from_each_layout_of_the_logs,
        native::refused_hand_back_moves_nothing,
        native::leftover_marker_does_not_override_the_owner,
        native::import_keeps_the_log_of_a_lost_ledger_volume,
        recovery::lost_disk_is_restored_from_a_backup,
        recovery::lost_ledger_volume_keeps_the_log_and_the_vote,
        recovery::lost_log_is_replaced_under_a_new_id,
        recovery::all_members_are_restored_from_a_backup,
        interruptions::crash_in_the_hand_back_of_a_native_volume_loses_nothing,
        interruptions::full_disk_in_the_hand_back_of_a_native_volume_loses_nothing,
        interruptions::crash_at_each_write_loses_nothing,
        interruptions::full_disk_at_each_write_loses_nothing,
        interruptions::crash_while_moving_older_blocks_loses_nothing,
        interruptions::full_disk_while_moving_older_blocks_loses_nothing,
        interruptions::copy_in_place_of_the_link_is_refused,
        interruptions::fabrics_channels_leave_chains_until_the_hand_back,
        interruptions::link_to_deleted_blocks_is_dropped_only_if_fabric_owns_the_volume,
        interruptions::crash_while_appending_keeps_the_index,
        interruptions::full_disk_while_appending_keeps_the_index,
    ];
    let fabric = cases![
        stored::new_volumes_vote_after_round_trips,
        native::raft_members_vote_under_fabric_2,
        native::raft_members_vote_under_fabric_3,
        native::bft_members_vote_under_fabric_3,
        recovery::recovered_members_vote_under_fabric_3,
        random::raft_with_fabric_2,
        random::raft_with_fabric_3,
        random::bft_with_fabric_3,
    ];
    let fabric = fabric.map(|case| case.in_group("fabric"));
    let stock = cases![
        sample::settings_of_fabric_2_survive_a_round_trip,
        sample::settings_of_fabric_3_survive_a_round_trip,
    ];
    SUITE.run(&[&cases[..], &fabric, &stock.map(|case| case.in_group("stock"))].concat())
}
