//! Plans: changes that take several config updates, or create a channel, in one file that administrators sign in turn.
//!
//! The author of a plan is not trusted. No command therefore reads a description or the progress from the plan: both are
//! derived from the signed bytes and the channel's current config.
//!
//! | file | contents |
//! |---|---|
//! | `format`, `folder` | the file; the folder beside it, for Fabric's tools |
//! | `sequence` | the updates of one channel: their order, and which of them are pending |
//! | `checks` | the checks of all pending steps, and of their sender |
//! | `updates` | reviewing, signing and submitting the updates of all channels |
//! | `arrivals` | the nodes that a plan adds or moves, in all its steps |
//! | `connections` | updating the operator's files after its nodes have changed |
//! | `describe` | a step in one line |
//! | `maintenance` | advice for plans that fail in maintenance mode |
//! | `nodes` | the identity and the organisation of a node |
//! | `planner` | the steps that make a channel agree with a member file |
//! | `retirement` | the revocation of a removed node |
//! | `listed_nodes` | the nodes of an operator without a member file |
//! | `new_channel` | the genesis block of another channel |

mod arrivals;
mod checks;
pub(super) mod connections;
mod describe;
mod folder;
mod format;
pub(super) mod listed_nodes;
pub(super) mod maintenance;
pub(crate) mod new_channel;
pub(super) mod nodes;
pub(super) mod planner;
pub(super) mod retirement;
pub(crate) mod sequence;
pub(crate) mod updates;

use std::path::Path;

use configtx::Bundle;
use identity::SigningIdentity;
use serde_json::Value;

use super::checks::preflight::Preflight;
use super::review::show::ShowArgs;
use super::review::{self, Source};
use super::signers::{self, SignAs};
use super::task::ChangeArgs;
use crate::lookup::session::Login;
use crate::{Failure, output};
pub(crate) use format::Document;
use new_channel::NewChannel;
use sequence::Sequence;

pub(crate) enum Plan {
    Updates(Vec<Sequence>),
    NewChannel(Box<NewChannel>),
}

impl Plan {
    pub(crate) async fn explain(mut self, source: &Source<'_>, show: &ShowArgs) -> Result<(), Failure> {
        let lenient = Preflight { allow_lockout: true };
        output::summary(&self.review(source, None, lenient, show).await?.0)
    }

    /// Shows, checks and signs the plan, and writes it to `path`.
    pub(crate) async fn sign(
        mut self,
        path: &Path,
        source: &Source<'_>,
        signers: &Signers<'_>,
        preflight: Preflight,
        yes: bool,
    ) -> Result<(), Failure> {
        output::summary(&self.add_signatures(path, source, signers, preflight, yes).await?)
    }

    /// Like [`sign`](Self::sign), but returns the JSON result.
    pub(crate) async fn add_signatures(
        &mut self,
        path: &Path,
        source: &Source<'_>,
        signers: &Signers<'_>,
        preflight: Preflight,
        yes: bool,
    ) -> Result<Value, Failure> {
        let (summary, text) = self
            .review(source, Some(signers), preflight, &ShowArgs::text())
            .await?;
        review::confirm_signing(path, yes)?;
        self.write(path, &text)?;
        Ok(summary)
    }

    /// Returns the JSON result, and the description of the steps.
    async fn review(
        &mut self,
        source: &Source<'_>,
        signers: Option<&Signers<'_>>,
        preflight: Preflight,
        show: &ShowArgs,
    ) -> Result<(Value, String), Failure> {
        Ok(match self {
            Self::Updates(sequences) => {
                let (summary, text) = updates::review(sequences, source, signers, preflight, show).await?;
                (summary.json(), text)
            }
            Self::NewChannel(channel) => (channel.review_with(source, signers).await?, String::new()),
        })
    }

    /// `path` is the connection file of `login`, if it has one.
    pub(crate) async fn submit(
        self,
        login: &Login,
        path: Option<&Path>,
        how: &ChangeArgs,
    ) -> Result<(), Failure> {
        output::summary(&match self {
            Self::Updates(sequences) => {
                let mut summary = updates::submit(&sequences, login, how).await?;
                Box::pin(connections::refresh(
                    path,
                    login,
                    std::mem::take(&mut summary.effect),
                ))
                .await?;
                summary.json()
            }
            Self::NewChannel(channel) => channel.submit(login, how.yes).await?,
        })
    }
}

/// The identities that sign a plan: those of `--sign-as`, or else those of the connection file.
pub(crate) enum Signers<'a> {
    Named(&'a [SignAs]),
    Default(&'a Login),
}

impl<'a> Signers<'a> {
    pub(crate) fn new(named: &'a [SignAs], login: &'a Login) -> Self {
        if named.is_empty() {
            Self::Default(login)
        } else {
            Self::Named(named)
        }
    }

    fn load(&self, config: Option<&Bundle>) -> Result<Vec<SigningIdentity>, Failure> {
        match self {
            Self::Named(named) => named.iter().map(|one| one.load(config)).collect(),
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
