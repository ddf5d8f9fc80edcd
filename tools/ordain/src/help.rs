//! The groups in which the help lists the subcommands.

use cli::help::Group;

pub(crate) const ORDAIN: &[Group] = &[
    ("Use", "broadcast deliver find proof verify console"),
    ("Operate", "status doctor backup node"),
    ("Change", "network config channel crypto"),
    (
        "Other",
        "bench block genesis decode encode diff version completions",
    ),
];

pub(crate) const CONFIG: &[Group] = &[
    ("Review and approve an update or a plan", "sign submit explain"),
    (
        "Tasks (each makes all the updates that it needs)",
        "add-member update-member remove-member revoke rotate replace-ca migrate-to-raft migrate-to-bft",
    ),
    (
        "Single edits (one update of one channel)",
        "set-batch set-options set-org-msp set-anchor-peers set-policy set-capability set-acl maintenance fetch diff",
    ),
    (
        "Other",
        "add-consenter remove-consenter replace-consenter rotate-consenter-cert add-org remove-org set-endpoints",
    ),
];
