//! `ordain config add-member` and `remove-member`

use std::path::PathBuf;

use client::config_edit::bft_consenter::Enrolment;
use client::config_edit::consenter::{TlsCertificates, add_node};
use client::config_edit::organisation::{Part, add_organisation};
use client::genesis::Member;
use client::removal::{self, RemovalError};
use configtx::validator::consenters::{address, entries};
use configtx::{Bundle, keys};
use protos::wire::common::ConfigGroup;

use super::sequence::{Draft, root};
use super::updates;
use crate::channel::create::config_in_block;
use crate::config::session::{Login, open_to_edit};
use crate::config::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::deliver::read_block;
use crate::network::read_member;
use crate::{Failure, output};

/// Admit an organisation together with its nodes.
///
/// The plan adds the organisation, and then one consenter after another. A current member submits it first. The new
/// member then joins its nodes and submits the same file, which adds each node once it has caught up.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain config add-member Org4MSP.json --output admit.plan
  ordain config sign admit.plan                   in the other organisations
  ordain config submit admit.plan")]
pub(in crate::config) struct Add {
    /// The organisation's public file, as written by ordain network init-member.
    file: PathBuf,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Add {
    pub(in crate::config) async fn run(self) -> Result<(), Failure> {
        let member = read_member(&self.file)?;
        propose(&self.how, self.connection, |draft, _| add(draft, &member)).await
    }
}

/// Remove an organisation together with its consenters.
///
/// The first step removes the organisation, so that it cannot obstruct the plan. On Raft, each further consenter takes
/// another step. With the default policies the plan needs a majority of the current members, which need not include the
/// organisation itself.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain config remove-member Org4MSP --output remove.plan
  ordain config sign remove.plan                  in the other organisations
  ordain config submit remove.plan")]
pub(in crate::config) struct Remove {
    /// MSP id of the organisation.
    #[arg(value_name = "MSPID")]
    organisation: String,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Remove {
    pub(in crate::config) async fn run(self) -> Result<(), Failure> {
        propose(&self.how, self.connection, |draft, login| {
            let block = login
                .file
                .genesis
                .as_deref()
                .and_then(|path| read_block(path).ok());
            let genesis = block.and_then(|block| config_in_block(&block).ok());
            remove(draft, &self.organisation, genesis.as_ref())
        })
        .await
    }
}

async fn propose(
    how: &ChangeArgs,
    connection: ConnectionArgs,
    add_steps: impl FnOnce(&mut Draft, &Login) -> Result<(), Failure>,
) -> Result<(), Failure> {
    how.require_confirmation()?;
    let login = Login::resolve(connection)?;
    let mut draft = Draft::new(open_to_edit(&login, &login.file.channel_id()?).await?.1);
    add_steps(&mut draft, &login)?;
    output::summary(&updates::propose(vec![draft], &login, how).await?.json())
}

/// Omits the steps that an earlier plan has applied.
fn add(draft: &mut Draft, member: &Member) -> Result<(), Failure> {
    let (name, application) = (&member.msp_id, member.group(Part::Application)?);
    if !is_admitted(draft.latest(), name, &application) {
        member.check_distinct(draft.latest())?;
        draft.step(|mut config| -> Result<_, Failure> {
            if !member.nodes.is_empty() {
                config = add_organisation(config, Part::Orderer, name, member.group(Part::Orderer)?)?;
            }
            Ok(add_organisation(config, Part::Application, name, application)?)
        })?;
    }
    let present: Vec<_> = entries(draft.latest()).iter().map(address).collect();
    for node in member
        .nodes
        .iter()
        .filter(|node| !present.contains(&node.address.to_string()))
    {
        let tls = TlsCertificates {
            client: node.tls_certificate.clone().into(),
            server: node.tls_certificate.clone().into(),
        };
        let enrolment = Enrolment {
            msp_id: name.clone(),
            certificate: node.enrolment_certificate.clone().into(),
        };
        draft.step(|config| add_node(config, &node.address, &tls, &enrolment))?;
    }
    Ok(())
}

fn is_admitted(config: &Bundle, name: &str, group: &ConfigGroup) -> bool {
    let msp = |group: &ConfigGroup| group.values.get(keys::MSP).map(|msp| msp.value.clone());
    let root = root(config);
    let existing = root
        .groups
        .get(keys::APPLICATION)
        .and_then(|parent| parent.groups.get(name));
    existing.is_some_and(|existing| msp(existing) == msp(group))
}

pub(super) fn remove(draft: &mut Draft, msp_id: &str, genesis: Option<&Bundle>) -> Result<(), Failure> {
    let steps = removal::steps(draft.latest(), msp_id, genesis).map_err(|error| match error {
        RemovalError::NoMember(_) => {
            let known: Vec<_> = draft.latest().msps().msp_ids().collect();
            Failure::new(error).hint(format!("its members are {}", known.join(", ")))
        }
        RemovalError::Edit(error) => error.into(),
        _ => Failure::new(error),
    })?;
    steps
        .into_iter()
        .try_for_each(|config| draft.step(|_| Ok::<_, Failure>(config)))
}
