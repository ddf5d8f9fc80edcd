//! Defines the arguments and the config edit for each subcommand.

mod consenters;
mod organisations;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, ValueEnum};
use client::config_edit::batch::{BatchChange, set_batch};
use client::config_edit::options::set_options;
use client::config_edit::policy;
use client::config_edit::settings::{
    CapabilityGroup, remove_global_addresses, set_capabilities, set_maintenance,
};
use configtx::Bundle;
use configtx::capability::ChannelCapabilities;
use configtx::policy_rule;
use protos::duration::GoDuration;
use protos::wire::common::{Config, Policy};
use sdk::connection_file::OrdererAddresses;

use crate::arguments::duration;
use crate::config::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::lookup::session::{Login, Session};
use crate::{Failure, output};

pub(crate) use consenters::{
    AddConsenter, CertificateArgs, RemoveConsenter, ReplaceConsenter, RotateConsenterCert,
};
pub(crate) use organisations::{AddOrg, RemoveOrg, SetAnchorPeers, SetEndpoints, SetOrgMsp};

/// A longer batch timeout probably has the wrong unit, because clients time out sooner.
const USUAL_BATCH_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// One change to a config.
pub(crate) trait Edit: Args {
    /// Whether the channel is in maintenance mode before or after the change.
    const NEEDS_ORDERER_IDENTITY: bool = false;

    /// Translates the arguments that `config` spells differently, such as an MSP ID for an organisation's name.
    fn resolve(&mut self, _config: &Bundle) {}

    /// Applies the change, reading the files named in the arguments.
    fn apply(&self, config: Config) -> Result<Config, Failure>;

    /// Returns the node whose admin listener is specified in the arguments. The connection file may not list this node.
    fn new_node(&self) -> Option<OrdererAddresses> {
        None
    }

    /// Returns warnings about the risks of applying the change now.
    fn warnings(&self, _session: &Session) -> impl Future<Output = Vec<String>> {
        std::future::ready(Vec::new())
    }
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct SetBatch {
    /// Maximum number of envelopes in a block.
    #[arg(long, value_name = "N")]
    max_messages: Option<u32>,
    /// Maximum size of an envelope in bytes.
    #[arg(long, value_name = "BYTES")]
    absolute_bytes: Option<u32>,
    /// Preferred maximum size of a block in bytes.
    #[arg(long, value_name = "BYTES")]
    preferred_bytes: Option<u32>,
    /// How long to wait for more envelopes before cutting a block, such as 500ms or 2s.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    timeout: Option<Duration>,
}

impl Edit for SetBatch {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let change = BatchChange {
            max_message_count: self.max_messages,
            absolute_max_bytes: self.absolute_bytes,
            preferred_max_bytes: self.preferred_bytes,
            timeout: self.timeout,
        };
        Ok(set_batch(config, &change)?)
    }

    fn warnings(&self, _session: &Session) -> impl Future<Output = Vec<String>> {
        std::future::ready(self.timeout.and_then(long_timeout).into_iter().collect())
    }
}

fn long_timeout(timeout: Duration) -> Option<String> {
    (timeout > USUAL_BATCH_TIMEOUT_MAX).then(|| {
        format!(
            "with this batch timeout an envelope waits up to {} for its block, unless the block fills up; 2s \
             or less is typical",
            GoDuration::from_std(timeout)
        )
    })
}

#[derive(Debug, Args)]
pub(crate) struct SetOptions {
    /// Option to set, such as `leader_heartbeat_timeout=3s`; use the name from the config or from `configtx.yaml`.
    #[arg(value_name = "NAME=VALUE", required = true, value_parser = option)]
    options: Vec<(String, String)>,
}

fn option(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Edit for SetOptions {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(set_options(config, &self.options)?)
    }
}

#[derive(Debug, Args)]
pub(crate) struct SetPolicy {
    /// Path of the policy, such as /Channel/Application/Writers.
    path: String,
    /// The rule, such as "MAJORITY Admins" or "OR('Org1MSP.admin', 'Org2MSP.admin')".
    #[arg(required_unless_present = "remove")]
    rule: Option<String>,
    /// Remove the policy.
    #[arg(long, conflicts_with = "rule")]
    remove: bool,
}

impl Edit for SetPolicy {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(match &self.rule {
            Some(rule) => policy::set_policy(config, &self.path, parse(rule)?)?,
            None => policy::remove_policy(config, &self.path)?,
        })
    }
}

/// Parses a rule; its first word determines the policy type.
fn parse(rule: &str) -> Result<Policy, Failure> {
    let first = rule.split(' ').next().unwrap_or_default();
    let kind = match first {
        "ANY" | "ALL" | "MAJORITY" => "ImplicitMeta",
        _ => "Signature",
    };
    policy_rule::parse_policy(kind, rule).map_err(Failure::usage)
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CapabilityArg {
    /// Capabilities that all nodes on the channel must support.
    Channel,
    /// Capabilities that orderers must support.
    Orderer,
    /// Capabilities that peers must support.
    Application,
}

#[derive(Debug, Args)]
pub(crate) struct SetCapability {
    /// The config group.
    group: CapabilityArg,
    /// All capabilities that the group requires, such as `V3_0`.
    #[arg(required = true)]
    names: Vec<String>,
}

impl Edit for SetCapability {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let group = match self.group {
            CapabilityArg::Channel => CapabilityGroup::Channel,
            CapabilityArg::Orderer => CapabilityGroup::Orderer,
            CapabilityArg::Application => CapabilityGroup::Application,
        };
        let names: BTreeSet<_> = self.names.iter().cloned().collect();
        let config = set_capabilities(config, group, &names)?;
        if group == CapabilityGroup::Channel && ChannelCapabilities::from_names(&names).v3() {
            return Ok(remove_global_addresses(config)?);
        }
        Ok(config)
    }
}

#[derive(Debug, Args)]
pub(crate) struct SetAcl {
    /// The resource, such as event/Block.
    resource: String,
    /// Path of the policy.
    #[arg(required_unless_present = "remove")]
    policy: Option<String>,
    /// Remove the entry, so that the default policy applies.
    #[arg(long, conflicts_with = "policy")]
    remove: bool,
}

impl Edit for SetAcl {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(policy::set_acl(config, &self.resource, self.policy.as_deref())?)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    /// Accept only config updates from orderer organisations.
    On,
    /// Accept all messages.
    Off,
}

#[derive(Debug, Args)]
pub(crate) struct Maintenance {
    /// On or off.
    state: Switch,
}

impl Edit for Maintenance {
    const NEEDS_ORDERER_IDENTITY: bool = true;

    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(set_maintenance(config, self.state == Switch::On)?)
    }
}

/// A config task and its arguments.
#[derive(Debug, Args)]
pub(crate) struct Task<E: Edit> {
    #[command(flatten)]
    edit: E,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl<E: Edit> Task<E> {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self {
            mut edit,
            how,
            connection,
        } = self;
        how.require_confirmation()?;
        let login = Login::resolve(connection)?;
        let mut session = Session::log_in(if E::NEEDS_ORDERER_IDENTITY {
            login.into_orderer()
        } else {
            login
        })
        .await?;
        session.file.orderers.extend(edit.new_node());
        edit.resolve(&session.config().await?.bundle);
        output::warn(&edit.warnings(&session).await);
        how.change(&session, |config| edit.apply(config)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_timeout_above_30_seconds_warns() {
        assert_eq!(long_timeout(Duration::from_secs(30)), None);
        assert!(long_timeout(Duration::from_mins(1)).is_some());
        let warning = long_timeout(Duration::from_hours(2)).unwrap();
        assert!(warning.contains("waits up to 2h"), "{warning}");
    }
}
