//! `ordain node`

mod can_stop;
mod chart;

use clap::Subcommand;
use client::status::NodeAccess;
use serde::Serialize;

use crate::nodes::NodesArgs;
use crate::{Failure, failure, output};

/// Set a node's log level, or check that the node can stop safely.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain node log-level -c connection.json")]
pub(super) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    CanStop(can_stop::Args),
    #[command(hide = true)]
    Coordinate(chart::Coordinate),
    #[command(hide = true)]
    PrepareUpgrade(chart::PrepareUpgrade),
    /// Show or change the log level of nodes.
    ///
    /// A change applies immediately and lasts until the node restarts. The variable `FABRIC_LOGGING_SPEC` sets the
    /// initial level.
    #[command(after_long_help = "Examples:
  ordain node log-level -c connection.json
  ordain node log-level debug -c connection.json
  ordain node log-level info:orderer.consensus=debug --operations node1:8443 \\
      --ca tlsca.pem --client-cert admin.crt --client-key admin.key")]
    LogLevel {
        /// A default level (debug, info, warn, error), optionally followed by colon-separated LOGGER=LEVEL overrides.
        #[arg(value_name = "SPEC")]
        spec: Option<String>,
        /// Print one JSON object per node.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        nodes: NodesArgs,
    },
}

#[derive(Serialize)]
struct LogLevel<'a> {
    node: &'a str,
    spec: String,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::CanStop(args) => args.run().await,
            Action::Coordinate(args) => args.run().await,
            Action::PrepareUpgrade(args) => args.run().await,
            Action::LogLevel { spec, json, nodes } => log_levels(nodes, spec.as_deref(), json).await,
        }
    }
}

async fn log_levels(nodes: NodesArgs, spec: Option<&str>, json: bool) -> Result<(), Failure> {
    let mut failed = None;
    let mut access = nodes.resolve().await?.access;
    // A connection file can also list the nodes of other organisations.
    if access.iter().any(NodeAccess::has_listener) {
        access.retain(NodeAccess::has_listener);
    }
    for node in access {
        match log_level(&node, spec).await {
            Ok(spec) if json => output::json(&LogLevel {
                node: &node.name,
                spec,
            })?,
            Ok(spec) => output::line(format!("{:<24} {spec}", node.name))?,
            // Continue with the other nodes.
            Err(failure) => {
                if let Some(before) = failed.replace(failure) {
                    let _ = failure::report(before);
                }
            }
        }
    }
    failed.map_or(Ok(()), Err)
}

/// Sets the log spec if one is given, and returns the active spec.
async fn log_level(node: &NodeAccess, spec: Option<&str>) -> Result<String, Failure> {
    let operations = node.operations.as_ref().ok_or_else(|| {
        Failure::usage(format!("no operations listener is configured for {}", node.name))
            .hint("specify the listener with --operations, or set operations in the connection file")
    })?;
    if let Some(spec) = spec {
        operations.set_log_spec(spec).await?;
    }
    Ok(operations.log_spec().await?)
}
