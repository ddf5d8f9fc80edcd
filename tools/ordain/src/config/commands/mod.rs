//! The subcommands of `ordain config`, and the config changes of other commands.
//!
//! | file | contents |
//! |---|---|
//! | `fetch`, `refresh`, `diff`, `explain`, `sign`, `submit` | the single steps |
//! | `edits` | the arguments of each single edit, and the edit |
//! | `members`, `update_member` | `add-member` and `remove-member`; `update-member` |
//! | `replace_ca` | replaces the CAs of an organisation |
//! | `migrate` | the plans that change the consensus type |
//! | `creation` | requests that create a channel through the system channel |
//! | `new_node` | adds a new node as a consenter |
//! | `rotate` | rotation of node keys in all their channels |
//! | `renewal` | the updates that follow a renewal from an own CA |
//! | `revoke` | revokes a user in all channels |

pub(crate) mod creation;
mod diff;
mod edits;
mod explain;
mod fetch;
mod members;
mod migrate;
pub(super) mod new_node;
mod refresh;
pub(super) mod renewal;
mod replace_ca;
mod revoke;
mod rotate;
mod sign;
mod submit;
mod update_member;

use clap::Subcommand;
use cli::help::SubcommandGroups as _;

use super::review;
use crate::Failure;
use crate::help;
use edits::Task;

/// Change a channel's config; also has tasks, such as key rotation.
///
/// Use a task if one fits, and otherwise a single edit. Both fetch the current config, show the change along with the
/// required signatures, sign it, ask for confirmation, submit it, and wait until the new config is committed. If
/// several organisations must sign, write the update with --output, and continue with sign and submit.
///
/// Without --sign-as and --msp, the commands use the administrators associated with the connection file: the
/// administrator of its organisation, and the administrator whose TLS certificate is in `admin_tls`. The commands
/// rotate, maintenance, migrate-to-raft and migrate-to-bft also connect as the latter; without it, pass --msp and
/// --msp-id of an orderer organisation.
#[derive(Debug, clap::Args)]
#[command(subcommand_groups(help::CONFIG))]
#[command(after_long_help = "Examples:
  A change that requires one administrator:
    ordain config set-batch -c connection.json --max-messages 200

  A change that two organisations must approve:
    ordain config add-org application Org3MSP --org-msp org3/msp \\
        -c connection.json --sign-as org1/admin/msp --output add-org3.pb
    ordain config sign add-org3.pb -c connection.json --sign-as org2/admin/msp
    ordain config submit add-org3.pb -c connection.json

  Any other change, by editing the config as JSON:
    ordain config fetch -c connection.json > config.json
    ordain config diff edited.json -c connection.json --output update.pb")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Fetch(fetch::Args),
    Diff(diff::Args),
    Explain(explain::Args),
    Sign(sign::Args),
    Submit(submit::Args),
    /// Change the batch size limits and the batch timeout.
    #[command(
        // Here --timeout is the batch timeout.
        mut_arg("wait_max", |wait_max| wait_max.visible_alias(None)),
        // The generated line lists every flag, and does not wrap.
        override_usage = "ordain config set-batch [OPTIONS]",
        after_long_help = "Example:
  ordain config set-batch -c connection.json --max-messages 200 --timeout 500ms"
    )]
    SetBatch(Task<edits::SetBatch>),
    /// Change Raft or BFT options, such as timeouts.
    ///
    /// Run ordain config fetch to see all options, under `ConsensusType`. Members that run Fabric apply
    /// new Raft options only after a restart.
    #[command(after_long_help = "Examples:
  ordain config set-options leader_heartbeat_timeout=3s request_pool_size=5000 \\
      -c connection.json --sign-as admin/msp

  On a Raft channel:
    ordain config set-options election_tick=20 -c connection.json \\
        --sign-as admin/msp")]
    SetOptions(Task<edits::SetOptions>),
    AddMember(members::Add),
    UpdateMember(update_member::Args),
    RemoveMember(members::Remove),
    ReplaceCa(replace_ca::Args),
    /// Add an organisation only (with nodes: add-member).
    ///
    /// Adds an MSP directory with the default policies to one part of the config, and adds no consenter.
    #[command(after_long_help = "Example:
  ordain config add-org application Org3MSP --org-msp org3/msp \\
      -c connection.json --sign-as org1/admin/msp --sign-as org2/admin/msp")]
    AddOrg(Task<edits::AddOrg>),
    /// Remove an organisation only (with nodes: remove-member).
    ///
    /// Removes the organisation from one part of the config, and removes no consenter.
    #[command(after_long_help = "Example:
  ordain config remove-org application Org3MSP -c connection.json \\
      --sign-as org1/admin/msp --sign-as org2/admin/msp")]
    RemoveOrg(Task<edits::RemoveOrg>),
    /// Replace an organisation's MSP (new CAs: replace-ca).
    ///
    /// Replaces the whole MSP (CAs, administrators and roles) with the directory's content, except for its revocation
    /// lists. To change CAs without downtime, follow docs/operating/replace-ca.md.
    #[command(after_long_help = "Example:
  ordain config set-org-msp Org1MSP --org-msp org1/new-msp -c connection.json \\
      --sign-as org1/admin/msp")]
    SetOrgMsp(Task<edits::SetOrgMsp>),
    Revoke(revoke::Args),
    /// Replace the anchor peers of an application organisation.
    #[command(after_long_help = "Example:
  ordain config set-anchor-peers Org1MSP peer0.org1.example.com:7051 \\
      -c connection.json --sign-as org1/admin/msp")]
    SetAnchorPeers(Task<edits::SetAnchorPeers>),
    /// Replace the endpoints of an orderer organisation.
    ///
    /// Clients and nodes reach the organisation at these addresses. To change the address that consenters use among
    /// themselves, use ordain config replace-consenter.
    #[command(after_long_help = "Example:
  ordain config set-endpoints OrdererMSP orderer0.example.com:7050 \\
      -c connection.json --sign-as ordererorg/admin/msp")]
    SetEndpoints(Task<edits::SetEndpoints>),
    /// Add a node that has joined (new node: network add-node).
    ///
    /// Start the node and join it to the channel first: until it has caught up, it counts as a failed node. Add or
    /// remove one consenter at a time. ordain network add-node performs all these steps and generates the node's files.
    #[command(after_long_help = "Examples:
  ordain config add-consenter orderer3.example.com:7050 \\
      --tls-cert orderer3/tls/server.crt -c connection.json --sign-as admin/msp

  On a BFT channel:
    ordain config add-consenter orderer4.example.com:7050 \\
        --tls-cert orderer4/tls/server.crt \\
        --identity OrdererMSP:orderer4/msp/signcerts/cert.pem \\
        -c connection.json --sign-as admin/msp")]
    AddConsenter(Task<edits::AddConsenter>),
    /// Remove a consenter from a Raft or BFT channel.
    ///
    /// Keep the node running until it is a follower, because its vote may be needed. It keeps its blocks; ordain
    /// channel remove deletes them. If another node takes its place, use ordain config replace-consenter instead.
    #[command(after_long_help = "Example:
  ordain config remove-consenter orderer3.example.com:7050 -c connection.json \\
      --sign-as admin/msp")]
    RemoveConsenter(Task<edits::RemoveConsenter>),
    /// Replace a consenter's node, address or BFT identity.
    ///
    /// Start the new node and join it to the channel first. The command fails unless that node ends up voting. If it is
    /// interrupted, run it again.
    ///
    /// On a Raft channel, a node with another address and another TLS client key gets a new Raft ID. That takes two
    /// updates: the new node is added first if the old one still votes, and otherwise last. --output then writes a plan,
    /// and --no-wait skips only the last wait. With the same address or key, the node must keep its data directory.
    ///
    /// If only the keys of a node change, use ordain config rotate. With a directory from ordain network, prefer ordain
    /// config update-member. Both update all channels.
    #[command(after_long_help = "Example:
  ordain config replace-consenter orderer3.example.com:7050 \\
      orderer4.example.com:7050 --tls-cert orderer4/tls/server.crt \\
      -c connection.json --sign-as admin/msp")]
    ReplaceConsenter(edits::ReplaceConsenter),
    Rotate(rotate::Args),
    /// Set a node's TLS certificates (all channels: rotate).
    ///
    /// Changes the consenter's entry in one channel. Submit the update first, and restart the node with the new
    /// certificate once the update is committed. Use this command if the node runs Fabric, or if you cannot reach its
    /// admin listener. Otherwise use ordain config rotate, which updates all channels of the node without a restart.
    #[command(after_long_help = "Example:
  ordain config rotate-consenter-cert orderer0.example.com:7050 \\
      --tls-cert new/server.crt -c connection.json --sign-as admin/msp")]
    RotateConsenterCert(Task<edits::RotateConsenterCert>),
    /// Set a policy.
    ///
    /// A rule is either ANY, ALL or MAJORITY followed by the name of a sub-policy, or an expression that combines roles
    /// with AND, OR and `OutOf`.
    #[command(after_long_help = "Example:
  ordain config set-policy /Channel/Application/Endorsement \\
      \"OutOf(2, 'Org1MSP.peer', 'Org2MSP.peer', 'Org3MSP.peer')\" \\
      -c connection.json --sign-as org1/admin/msp")]
    SetPolicy(Task<edits::SetPolicy>),
    /// Replace the capabilities that a group requires.
    #[command(after_long_help = "Example:
  ordain config set-capability channel V3_0 -c connection.json \\
      --sign-as org1/admin/msp --sign-as ordererorg/admin/msp")]
    SetCapability(Task<edits::SetCapability>),
    /// Set the policy for an application resource.
    #[command(after_long_help = "Example:
  ordain config set-acl event/Block /Channel/Application/Readers \\
      -c connection.json --sign-as org1/admin/msp")]
    SetAcl(Task<edits::SetAcl>),
    /// Switch maintenance mode on or off.
    ///
    /// In maintenance mode, the channel accepts only config updates by orderer organisations, and only they can read
    /// it.
    #[command(after_long_help = "Example:
  ordain config maintenance on -c connection.json")]
    Maintenance(Task<edits::Maintenance>),
    MigrateToRaft(migrate::ToRaft),
    MigrateToBft(migrate::ToBft),
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        Box::pin(self.dispatch()).await.map_err(review::escape)
    }

    async fn dispatch(self) -> Result<(), Failure> {
        match self.action {
            Action::Fetch(args) => args.run().await,
            Action::Diff(args) => args.run().await,
            Action::Explain(args) => args.run().await,
            Action::Sign(args) => args.run().await,
            Action::Submit(args) => args.run().await,
            Action::SetBatch(task) => task.run().await,
            Action::SetOptions(task) => task.run().await,
            Action::AddMember(args) => Box::pin(args.run()).await,
            Action::UpdateMember(args) => Box::pin(args.run()).await,
            Action::RemoveMember(args) => Box::pin(args.run()).await,
            Action::ReplaceCa(args) => Box::pin(args.run()).await,
            Action::AddOrg(task) => task.run().await,
            Action::RemoveOrg(task) => task.run().await,
            Action::SetOrgMsp(task) => task.run().await,
            Action::Revoke(args) => Box::pin(args.run()).await,
            Action::SetAnchorPeers(task) => task.run().await,
            Action::SetEndpoints(task) => task.run().await,
            Action::AddConsenter(task) => task.run().await,
            Action::RemoveConsenter(task) => task.run().await,
            Action::ReplaceConsenter(args) => Box::pin(args.run()).await,
            Action::Rotate(args) => Box::pin(args.run()).await,
            Action::RotateConsenterCert(task) => task.run().await,
            Action::SetPolicy(task) => task.run().await,
            Action::SetCapability(task) => task.run().await,
            Action::SetAcl(task) => task.run().await,
            Action::Maintenance(task) => task.run().await,
            Action::MigrateToRaft(args) => args.run().await,
            Action::MigrateToBft(args) => args.run().await,
        }
    }
}
