//! Tests that need root: partitioned and slow networks, host names, full disks and installation.
//!
//! Run with `cargo suite root [WORD]`. The suite re-executes itself in private namespaces, so it does not affect the
//! host. The target has `test = false` and is listed in `.ci/run`.
//!
//! | file | cases |
//! |---|---|
//! | `links` | clusters with partitioned or slow links |
//! | `deployment` | a deployment folder from Fabric's tools, with three nodes that dial each other by name |
//! | `consortium` | organisations with separate OS users, from founding to expiry; needs `faketime` |
//! | `other_user` | listeners without mutual TLS, and clients of another user |
//! | `owners` | files that root replaces for another user |
//! | `full_disk` | nearly full and completely full disks |
//! | `install` | the commands of `docs/operating/install.md`, and the package in isolation |

mod consortium;
mod deployment;
mod full_disk;
mod install;
mod links;
mod other_user;
mod owners;

use std::process::ExitCode;
use std::time::Duration;

use tests::cases;
use tests::fixture::cases::Suite;
use tests::fixture::cluster::netns;

const SUITE: Suite = Suite {
    // Host names and overlay mounts are shared by all cases.
    at_a_time: 1,
    // The consortium cases take up to three minutes, and twice as long on a busy machine.
    case_timeout: Duration::from_mins(10),
};

fn main() -> ExitCode {
    // No registry is reachable inside the namespace, and `packaging/package` reads the licences of all crates.
    install::package::fetch_crates();
    if let Some(outcome) = netns::enter("root") {
        return outcome;
    }
    SUITE.run(&cases![
        links::isolated_leader_is_replaced_and_follows_after_healing,
        links::leader_in_minority_of_five_is_replaced,
        links::isolated_follower_catches_up_without_disrupting_leader,
        links::fully_partitioned_cluster_resumes_after_healing,
        links::raft_member_that_cannot_dial_out_refuses_envelopes,
        links::bft_member_that_cannot_dial_out_refuses_envelopes,
        links::slow_follower_link_does_not_delay_others,
        links::a_leader_behind_slow_links_keeps_leading,
        links::delayed_links_order_and_elect,
        deployment::three_ecdsa_nodes_run_with_shipped_sample,
        deployment::three_ed25519_nodes_run_with_fabric_style_sample,
        deployment::simultaneous_restarts_of_three_nodes_lose_nothing,
        consortium::raft_loses_nothing_from_founding_to_expiry,
        consortium::bft_loses_nothing_from_founding_to_expiry,
        other_user::only_the_own_user_and_root_control_a_node_or_an_agent,
        owners::files_renewed_by_root_keep_owner_and_mode,
        full_disk::intake_stops_before_disk_is_full_and_resumes_with_margin,
        full_disk::leader_low_on_space_keeps_ordering_for_the_others,
        full_disk::leader_with_suddenly_full_disks_does_not_block_cluster,
        full_disk::full_disk_pauses_intake_until_space_is_freed,
        full_disk::node_started_on_full_log_disk_orders_once_space_is_freed,
        full_disk::solo_resumes_after_crash_on_full_disks,
        full_disk::raft_resumes_after_crash_on_full_disks,
        full_disk::bft_resumes_after_crash_on_full_disks,
        full_disk::stores::raft_member_votes_after_each_store_was_full,
        full_disk::stores::bft_member_votes_after_each_store_was_full,
        full_disk::stores::block_index_resumes_after_full_disk,
        full_disk::stores::channel_removed_on_full_disk_is_not_lost,
        full_disk::stores::console_resumes_indexing_after_full_disk,
        install::page_commands_install_run_and_stop_a_node,
        install::package::package_runs_quickstart_in_isolation,
    ])
}
