//! The review of a file that another administrator wrote. All kinds of file are shown with these functions.
//!
//! Changes are computed against a verified config. A difference from any other config could omit changes, so the review
//! then lists everything that the file writes.
//!
//! | file | contents |
//! |---|---|
//! | `report`, `needs` | the changes of an update, and its signatures |
//! | `show` | the report as text or JSON |
//! | `terminal` | printing and confirming |
//! | `recovery` | the update of a forced recovery |

pub(super) mod needs;
pub(super) mod recovery;
pub(super) mod report;
pub(super) mod show;
pub(super) mod terminal;

use std::io::{self, IsTerminal as _};
use std::path::Path;

use client::config_change::{escaped, printable, unreadable_policy, written};
use client::config_update::UpdateEnvelope;
use configtx::{Bundle, tree};
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::{ConfigGroup, ConfigUpdate};

use self::report::{Report, changes, notices};
use self::show::ShowArgs;
use self::terminal::warn_if_long;
use super::file;
use crate::config_block::{config_in_block, read_block};
use crate::lookup::session::{self, Login, Session};
use crate::warnings::warn;
use crate::{Failure, consenters, output, prompt, shares};

/// The source of the configs that a file is compared with.
pub(crate) enum Source<'a> {
    Nodes(&'a Login),
    /// A config block, which unlike a config names its channel.
    File(&'a Path),
    /// No connection is available, for this reason.
    Offline(String),
}

/// The config that a file is compared with.
pub(crate) struct Current {
    pub(crate) config: Bundle,
    /// `None` for a config from a file that the operator trusts.
    pub(crate) session: Option<Session>,
}

impl Source<'_> {
    pub(crate) async fn config(&self, channel: &ChannelId) -> Result<Current, Failure> {
        match self {
            Self::Nodes(login) => {
                let (session, config) = session::open(login, channel).await?;
                Ok(Current {
                    config,
                    session: Some(session),
                })
            }
            Self::File(path) => {
                let config = config_in_block(&read_block(path)?)?;
                if config.channel_id() != channel {
                    return Err(Failure::new(format!(
                        "{} is not a config block of channel {channel}",
                        path.display()
                    )));
                }
                Ok(Current::trusted(config))
            }
            Self::Offline(cause) => Err(Failure::new(cause)),
        }
    }

    /// Whether the operator has named the config. A failure to read it is then an error, and not an outage.
    pub(crate) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }
}

impl Current {
    pub(crate) fn trusted(config: Bundle) -> Self {
        Self {
            config,
            session: None,
        }
    }

    pub(crate) fn is_verified(&self) -> bool {
        self.session.as_ref().is_none_or(Session::is_verified)
    }

    pub(crate) fn review(&self, envelope: &UpdateEnvelope, show: &ShowArgs) -> Result<Report, Failure> {
        update(&self.config, self.is_verified(), envelope, show)
    }
}

/// Shows a file with a single update.
pub(crate) fn update(
    config: &Bundle,
    is_verified: bool,
    update: &UpdateEnvelope,
    show: &ShowArgs,
) -> Result<Report, Failure> {
    let report = compare(config, is_verified, update, show)?;
    if let Some(new) = consenters::applied(config, update) {
        warn(&shares::new_warnings(config, &new));
    }
    Ok(report)
}

/// Shows the changes that `update` makes to `config`.
pub(crate) fn compare(
    config: &Bundle,
    is_verified: bool,
    update: &UpdateEnvelope,
    show: &ShowArgs,
) -> Result<Report, Failure> {
    let report = Report::new(config, update)?;
    show.print(&report)?;
    if !is_verified {
        show.print_text(&format!("\n{}", unverified(update)?))?;
    }
    Ok(report)
}

/// Lists everything that `update` writes.
pub(crate) fn unverified(update: &UpdateEnvelope) -> Result<String, Failure> {
    file::require_one_channel(update)?;
    let decoded = ConfigUpdate::decode(update.config_update().clone())?;
    let read_set = decoded.read_set.as_ref().map(tree::Tree::flatten).transpose()?;
    let write_set = decoded.write_set.unwrap_or_default();
    if let Some(key) = unreadable_policy(&tree::Tree::flatten(&write_set)?) {
        return Err(Failure::new(format!(
            "cannot show the rule in {key}, because it is malformed or nested too deeply"
        ))
        .hint("do not sign the file; ask its author for a new copy"));
    }
    let listing = listing(update.channel(), &read_set.unwrap_or_default(), &write_set)?;
    let signatures = format!("signatures, not verified: {}", update.signatures());
    Ok([vec![listing], notices(update), vec![signatures]]
        .concat()
        .join("\n"))
}

/// Lists the elements of `write_set` that `read_set` does not have at the same version.
pub(crate) fn listing(
    channel: &ChannelId,
    read_set: &tree::Tree,
    write_set: &ConfigGroup,
) -> Result<String, Failure> {
    Ok(format!(
        "UNVERIFIED: not compared with a verified config of channel {channel}\n\
         The file writes the following. Each ~ element loses its previous content.\n\n{}",
        changes(&written(read_set, write_set)?, false)
    ))
}

/// Asks only at a terminal, so that scripts keep working.
pub(crate) fn confirm_signing(path: &Path, yes: bool) -> Result<(), Failure> {
    warn_if_long();
    if yes || !io::stdin().is_terminal() {
        return Ok(());
    }
    prompt::confirm(
        &format!("sign {}", printable(&path.to_string_lossy())),
        "not signed",
    )
}

/// Escapes the text that an error quotes from a file or a config.
pub(crate) fn escape(failure: Failure) -> Failure {
    if output::is_json() {
        return failure;
    }
    let lines: Vec<_> = format!("{failure:#}").split('\n').map(escaped).collect();
    Failure::new(lines.join("\n")).with_status(failure.status())
}
