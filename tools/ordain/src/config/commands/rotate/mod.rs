//! `ordain config rotate`
//!
//! ```text
//! query all nodes ─▶ check all updates ─▶ confirm ─▶ for each node:
//!                                        check quorum without it ─▶ update its channels ─▶ switch keys ─▶ resume ordering
//! ```
//!
//! Each step is derived from the nodes' current state, so the command is stateless and can be repeated.

mod lag;
mod node;
mod update;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use crate::arguments::duration;
use crate::config::checks::restarts::Restarts;
use crate::config::signers::SignAs;
use crate::config::task;
use crate::connect::NodeArgs;
use crate::lookup::session::Login;
use crate::organisation::issued::NewKeys;
use crate::{Failure, admin_tls, output, prompt};
use node::Node;
use update::Update;

/// Switch nodes to new keys, in all their channels.
///
/// First replace the certificates and keys while the nodes are running, for example with ordain crypto renew --new-key.
/// The nodes keep using the old keys. For each node, the command waits until the node's channels have a quorum without
/// it, updates their configs, switches the node to the new TLS keys, and waits until the node resumes ordering. A
/// restart is only required for a new enrolment key on a BFT channel; the command then prompts for one.
///
/// If the command is interrupted, run it again. The connection file must list the nodes' admin listeners.
///
/// For another node or address, use ordain config replace-consenter. For a node that runs Fabric, use ordain config
/// rotate-consenter-cert.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain crypto renew --new-key orderer1 orderer2 orderer3
  ordain config rotate --dry-run
  ordain config rotate

  A single node, when other organisations must also sign:
    ordain config rotate orderer0.example.com:7050 -c connection.json \\
        --sign-as admin/msp --output updates")]
pub(crate) struct Args {
    /// Addresses of the nodes, as listed in the connection file [default: all nodes with an admin listener].
    #[arg(value_name = "HOST:PORT")]
    nodes: Vec<String>,
    /// Identity to sign with: MSPID=DIR, a connection file, or an MSP directory. May be repeated [default: the connection
    /// file's identity and, if needed, the administrators of its organisation and of the orderer organisation].
    #[arg(long, value_name = "IDENTITY", help_heading = "Approval")]
    sign_as: Vec<SignAs>,
    /// Write the updates for the next node to this directory for others to sign, instead of submitting them.
    #[arg(long, value_name = "DIR", help_heading = "Approval")]
    output: Option<PathBuf>,
    /// Show the steps and exit.
    #[arg(long, conflicts_with_all = ["output", "yes"], help_heading = "Approval")]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long, help_heading = "Approval")]
    yes: bool,
    /// How long to wait for each step.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    restarts: Restarts,
    #[command(flatten)]
    connection: NodeArgs,
}

/// Context shared by all steps.
struct Rotation {
    login: Login,
    sign_as: Vec<SignAs>,
    restarts: Restarts,
    timeout: Duration,
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let submits = !self.dry_run && self.output.is_none();
        if submits {
            let instead = "pass --yes to rotate without confirmation, or --dry-run to see the steps";
            prompt::require_terminal(self.yes, "rotate", instead)?;
        }
        let names_identity = self.connection.names_identity();
        let mut file = self.connection.resolve(None)?;
        file.admin_tls = admin_tls::resolve(&file, None).await?;
        let rotation = Rotation {
            login: Login::new(file, names_identity).into_orderer(),
            sign_as: self.sign_as,
            restarts: self.restarts,
            timeout: self.timeout,
        };
        let (nodes, unchecked) = rotation.survey(&self.nodes).await?;
        match (nodes.first(), &self.output) {
            (None, _) if unchecked.is_empty() => {
                cli::note!("nothing to rotate: the configs already have the nodes' keys");
            }
            (None, _) => {}
            (Some(first), Some(folder)) => rotation.write_updates(first, folder).await?,
            (Some(_), None) => {
                let is_signed = rotation.show_steps(&nodes).await?;
                if submits {
                    require_signatures(is_signed)?;
                    if !self.yes {
                        prompt::confirm("rotate these keys", "nothing was changed")?;
                    }
                    rotation.rotate_all(&nodes).await?;
                }
            }
        }
        let steps = nodes.iter().map(|node| {
            let channels: Vec<_> = node.outdated().map(|channel| channel.id.as_str()).collect();
            json!({"address": node.address, "channels": channels})
        });
        output::summary(&json!({
            "nodes": steps.collect::<Vec<_>>(),
            "rotated": submits && !nodes.is_empty(),
            "written": self.output.as_ref().filter(|_| !nodes.is_empty()).map(|folder| folder.to_string_lossy()),
            "unchecked": unchecked,
        }))?;
        if unchecked.is_empty() {
            return Ok(());
        }
        let text = format!("the keys of {} were not checked", unchecked.join(", "));
        Err(Failure::new(text).hint("see the warnings above, and run this command again"))
    }
}

/// Writes the updates that `--output` will write once the node has the files with `keys`.
pub(crate) async fn write_renewal(mut login: Login, keys: &NewKeys, folder: &Path) -> Result<(), Failure> {
    login.file.admin_tls = admin_tls::resolve(&login.file, None).await?;
    let rotation = Rotation {
        login: login.into_orderer(),
        sign_as: Vec::new(),
        restarts: Restarts::default(),
        timeout: node::RESPONSE_TIMEOUT,
    };
    for (address, admin) in node::admins(&rotation.login.file, &[keys.address.to_string()])? {
        let mut node = Node::request(address, admin, &rotation.login.file).await?;
        node.assume(keys, &rotation.login).await?;
        rotation.write_updates(&node, folder).await?;
    }
    Ok(())
}

fn require_signatures(is_signed: bool) -> Result<(), Failure> {
    if is_signed {
        return Ok(());
    }
    Err(
        Failure::new("signatures are missing, so nothing was submitted").hint(
            "add the signatures with --sign-as, or write the updates to a directory with --output DIR \
             and have others sign them",
        ),
    )
}

impl Rotation {
    /// Returns the nodes that need rotation, in rotation order, and the addresses of the nodes that could not be
    /// queried.
    async fn survey(&self, named: &[String]) -> Result<(Vec<Node>, Vec<String>), Failure> {
        let mut nodes = Vec::new();
        let mut unchecked = Vec::new();
        for (address, admin) in node::admins(&self.login.file, named)? {
            match Node::request(address.clone(), admin, &self.login.file).await {
                Ok(node) => nodes.extend(node.has_work().then_some(node)),
                Err(failure) => {
                    output::warn(&[format!("{address}: {failure:#}")]);
                    unchecked.push(address);
                }
            }
        }
        nodes.sort_by_key(Node::rotation_order);
        Ok((nodes, unchecked))
    }

    /// Builds and validates every update, so that none is submitted if a later one would be rejected. Returns whether
    /// all updates have the required signatures.
    async fn show_steps(&self, nodes: &[Node]) -> Result<bool, Failure> {
        let mut is_signed = true;
        for node in nodes {
            output::step(&node.address)?;
            for channel in node.outdated() {
                let Some(update) = Update::prepare(self, node, channel).await? else {
                    continue;
                };
                is_signed &= update.missing_signers.is_none();
                output::step(format!("  {}", update.describe(channel)))?;
            }
            output::step(format!("  {}", node.last_step()))?;
        }
        Ok(is_signed)
    }

    /// If a node may have just stopped, waits until the channels to be updated no longer list it as active.
    async fn wait_out_lag(&self, nodes: &[Node]) -> Result<(), Failure> {
        let Some(silent) = lag::silent_node(&self.login.file).await? else {
            return Ok(());
        };
        let mut longest = None;
        for node in nodes {
            for channel in node.outdated() {
                let update = Update::prepare(self, node, channel).await?;
                longest = longest.max(update.and_then(|update| update.lag));
            }
        }
        if let Some(lag) = longest {
            cli::note!(
                "the admin listener of {silent} is not responding; waiting {lag:?} for the channels to \
                 refresh their lists of active members"
            );
            tokio::time::sleep(lag).await;
        }
        Ok(())
    }

    async fn rotate_all(&self, nodes: &[Node]) -> Result<(), Failure> {
        self.wait_out_lag(nodes).await?;
        for node in nodes {
            self.rotate(node).await.map_err(|failure| {
                let again = "run this command again to resume";
                let next = failure
                    .next()
                    .map_or(again.to_owned(), |next| format!("{next}. Then {again}"));
                failure.hint(next)
            })?;
        }
        Ok(())
    }

    async fn rotate(&self, node: &Node) -> Result<(), Failure> {
        let address = &node.address;
        let mut outdated = Vec::new();
        for channel in node.outdated() {
            outdated.extend(Update::prepare(self, node, channel).await?.map(|_| channel));
        }
        node.wait_until_spared(&self.login.file, &outdated, self.timeout)
            .await?;
        for channel in outdated {
            // Recompute the update, because the config may have changed during the wait.
            if let Some(update) = Update::prepare(self, node, channel).await? {
                update.submit(node, channel, self).await?;
                output::step(format!(
                    "{address}: updated the config of {} with the new keys",
                    channel.keys.name
                ))?;
            }
        }
        node.switch_keys().await?;
        node.wait_until_back(self.timeout).await?;
        output::step(format!("{address}: active in its channels with the new keys"))
    }

    /// Writes the updates for a single node, because each update applies to one config version.
    async fn write_updates(&self, node: &Node, folder: &Path) -> Result<(), Failure> {
        let mut is_written = false;
        for channel in node.outdated() {
            let Some(update) = Update::prepare(self, node, channel).await? else {
                continue;
            };
            std::fs::create_dir_all(folder).map_err(|error| Failure::file(folder, &error))?;
            let path = folder.join(format!("{}.pb", update.envelope.channel()));
            task::write(&path, &update.envelope, &update.session)?;
            output::step(format!("{}: {}", path.display(), update.describe(channel)))?;
            is_written = true;
        }
        let (address, folder) = (&node.address, folder.display());
        if is_written {
            cli::note!(
                "next, for each file in {folder}, have the other signers run: ordain config sign FILE \
                 --channel NAME. When all files are signed and ordain status shows that all nodes are ready, \
                 run: ordain config submit FILE --channel NAME.\nThen immediately run: ordain config rotate \
                 {address}. Until then, that node may be unable to vote in these channels."
            );
        } else {
            cli::note!(
                "the configs already contain the new keys of {address}; next: ordain config rotate {address}"
            );
        }
        Ok(())
    }
}
