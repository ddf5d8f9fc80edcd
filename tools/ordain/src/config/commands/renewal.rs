//! Writes the config updates that `ordain network export --certificates` makes necessary.

use std::path::{Path, PathBuf};

use client::config_edit::msp::set_msp;
use client::msp_folder::MspFolder;

use super::rotate;
use crate::config::plan::sequence::Draft;
use crate::config::plan::updates;
use crate::config::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::lookup::member_channels::MemberChannels;
use crate::lookup::session::Login;
use crate::lookup::{LOOKUP_TIMEOUT, channels};
use crate::organisation::issued::Renewal;
use crate::send::SendArgs;
use crate::{Failure, output};

const FOLDER: &str = "updates";

/// Only warns about a failure, because expired nodes must restart with the installed files before they can respond.
pub(crate) async fn write_renewal_updates(renewal: &Renewal, connection: PathBuf) {
    let login = || Login::resolve(ConnectionArgs::from_file(connection.clone()));
    if let Some(keys) = &renewal.node {
        let write = async { rotate::write_renewal(login()?, keys, Path::new(FOLDER)).await };
        let command = format!("ordain config rotate {} --output {FOLDER}", keys.address);
        warn_on_failure(channels::in_time("the nodes", Box::pin(write)), &command).await;
    }
    if let Some((msp_id, msp)) = &renewal.msp {
        let write = async { write_ca_plan(&login()?, msp_id, msp).await };
        let command = format!(
            "ordain config set-org-msp {msp_id} --org-msp {} --channel NAME for each channel",
            msp.display()
        );
        warn_on_failure(Box::pin(write), &command).await;
    }
}

async fn warn_on_failure(write: impl Future<Output = Result<(), Failure>>, command: &str) {
    if let Err(cause) = write.await {
        output::warn(&[format!(
            "cannot write all config updates: {cause}; when the nodes have the new files and the channels are ordering, run {command}"
        )]);
    }
}

async fn write_ca_plan(login: &Login, msp_id: &str, msp: &Path) -> Result<(), Failure> {
    let settings = MspFolder::read(msp, msp_id).map_err(Failure::new)?.settings;
    let found = MemberChannels::find(login, msp_id, &[]).await;
    let mut drafts = Vec::new();
    for config in found.require_all(msp_id)? {
        let name = channels::group_name(&config, msp_id)?.to_owned();
        let mut draft = Draft::new(config);
        draft.step(|config| set_msp(config, &name, &settings))?;
        drafts.push(draft);
    }
    let folder = Path::new(FOLDER);
    std::fs::create_dir_all(folder).map_err(|error| Failure::file(folder, &error))?;
    let plan = folder.join("ca.plan");
    let how = ChangeArgs {
        output: Some(plan.clone()),
        ..ChangeArgs::new(SendArgs::without_waiting(LOOKUP_TIMEOUT))
    };
    updates::propose(drafts, login, &how).await?;
    output::step(format_args!(
        "next: publish the renewed CAs: ordain config submit {}",
        plan.display()
    ))
}
