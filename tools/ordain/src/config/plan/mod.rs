//! Plans: changes that take several config updates, or create a channel, in one file that administrators sign in turn.
//!
//! The author of a plan is not trusted. The file therefore contains no description and no progress: both are derived
//! from the signed bytes and the channel's current config.
//!
//! | file | contents |
//! |---|---|
//! | `format` | the file |
//! | `current` | the current config, from a source that the signer can trust |
//! | `sequence` | the updates of one channel: their order, and which of them are pending |
//! | `updates` | reviewing, signing and submitting the updates of all channels |
//! | `apply` | submitting one step, and waiting for it |
//! | `members` | `add-member` and `remove-member` |
//! | `new_channel` | the genesis block of another channel |

mod apply;
mod current;
mod format;
pub(super) mod members;
pub(super) mod new_channel;
pub(super) mod sequence;
pub(super) mod updates;

use std::path::Path;

use configtx::Bundle;
use configtx::identity::SigningIdentity;
use protos::ChannelId;

use super::preflight::Preflight;
use super::send::SendArgs;
use super::session::Login;
use super::show::ShowArgs;
use super::signers::{self, SignAs};
use crate::channel::create::verified_config;
use crate::deliver::read_block;
use crate::{Failure, output};
pub(super) use current::{open, read_from_founders};
use new_channel::NewChannel;
use sequence::Sequence;

pub(super) enum Plan {
    Updates(Vec<Sequence>),
    NewChannel(Box<NewChannel>),
}

/// The source of the configs that a plan is compared with.
pub(super) enum Source<'a> {
    Nodes(&'a Login),
    /// A config block, which unlike a config names its channel.
    File(&'a Path),
}

impl Source<'_> {
    async fn config(&self, channel: &ChannelId) -> Result<Bundle, Failure> {
        match self {
            Self::Nodes(login) => Ok(open(login, channel).await?.1),
            Self::File(path) => {
                let block = verified_config(&read_block(path)?)?;
                if block.channel_id() != channel {
                    return Err(Failure::new(format!(
                        "{} is not a config block of channel {channel}",
                        path.display()
                    )));
                }
                Ok(block)
            }
        }
    }
}

fn within(context: &str, failure: Failure) -> Failure {
    let message = format!("{context}: {failure}");
    failure.with_message(message)
}

impl Plan {
    pub(super) async fn explain(mut self, source: &Source<'_>, show: &ShowArgs) -> Result<(), Failure> {
        let lenient = Preflight { allow_lockout: true };
        let review = match &mut self {
            Self::Updates(sequences) => updates::review(sequences, source, None, lenient, show).await?,
            Self::NewChannel(channel) => channel.review(&source.config(&channel.from).await?)?,
        };
        output::summary(&review)
    }

    /// Shows, checks and signs the plan, and writes it to `path`.
    pub(super) async fn sign(
        mut self,
        path: &Path,
        source: &Source<'_>,
        signers: &Signers<'_>,
        preflight: Preflight,
    ) -> Result<(), Failure> {
        let review = match &mut self {
            Self::Updates(sequences) => {
                updates::review(
                    sequences,
                    source,
                    Some(signers),
                    preflight,
                    &ShowArgs::inherited(),
                )
                .await?
            }
            Self::NewChannel(channel) => {
                let current = source.config(&channel.from).await?;
                channel.sign(&current, signers)?;
                channel.review(&current)?
            }
        };
        self.write(path)?;
        output::summary(&review)
    }

    pub(super) async fn submit(self, login: &Login, how: &Submission<'_>) -> Result<(), Failure> {
        output::summary(&match self {
            Self::Updates(sequences) => updates::submit(&sequences, login, how).await?,
            Self::NewChannel(channel) => channel.submit(login, how.yes).await?,
        })
    }
}

/// The options for submitting a plan.
pub(super) struct Submission<'a> {
    pub(super) yes: bool,
    pub(super) preflight: Preflight,
    pub(super) show: &'a ShowArgs,
    pub(super) send: &'a SendArgs,
}

/// The identities that sign a plan: those of `--sign-as`, or else those of the connection file.
pub(super) enum Signers<'a> {
    Named(&'a [SignAs]),
    Default(&'a Login),
}

impl<'a> Signers<'a> {
    pub(super) fn new(named: &'a [SignAs], login: &'a Login) -> Self {
        if named.is_empty() {
            Self::Default(login)
        } else {
            Self::Named(named)
        }
    }

    fn load(&self, config: &Bundle) -> Result<Vec<SigningIdentity>, Failure> {
        match self {
            Self::Named(named) => named.iter().map(|one| one.load(Some(config))).collect(),
            Self::Default(login) => {
                let admins = login
                    .origin
                    .iter()
                    .flat_map(|file| signers::load_administrators(file, config));
                Ok(admins.chain([login.file.signing_identity()?]).collect())
            }
        }
    }
}
