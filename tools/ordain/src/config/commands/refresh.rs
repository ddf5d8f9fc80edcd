//! `ordain config fetch --refresh`

use sdk::ConnectionFile;
use sdk::connection_profile::ConnectionProfile;
use serde_json::json;

use crate::connect::{ConnectionArgs, Wait, sdk_client};
use crate::organisation::forget_dropped_nodes;
use crate::{Failure, files, output};

pub(crate) async fn run(arguments: ConnectionArgs) -> Result<(), Failure> {
    let path = arguments.path()?;
    let mut stored = ConnectionFile::read(&path)?;
    let file = arguments.resolve()?;
    if file.genesis.is_none() || ConnectionProfile::behind(&stored).is_some() {
        let path = path.display();
        let channel = &file.channel;
        return Err(Failure::new(format!(
            "cannot refresh {path}: it has no genesis block of channel {channel}"
        ))
        .hint("set \"genesis\" in a connection file to your own copy of that block"));
    }
    let client = sdk_client(&file)?;
    let mut orderers = stored.orderers.clone();
    let refreshing = Box::pin(client.refresh(&mut orderers));
    let refreshed = Wait::default().until("the channel's config", refreshing).await?;
    let block = refreshed.map_err(explain)?.ok_or_else(|| {
        Failure::new("the saved config is newer than the config that the nodes report, so nothing was changed")
            .hint("wait until the nodes have caught up; after a forced recovery, name a recovered node with --orderer")
    })?;
    // The file lists only the orderers of its own channel.
    if file.channel == stored.channel && orderers != stored.orderers && !orderers.is_empty() {
        forget_dropped_nodes(&path, &orderers)?;
        stored.orderers = orderers;
        files::replace(&path, stored.to_json(&path)?.as_bytes(), 0o644)?;
    }
    let addresses: Vec<_> = stored.orderers.iter().map(|node| node.address.as_str()).collect();
    output::result(
        format_args!(
            "saved config block {block} of channel {}; {} lists {}",
            file.channel,
            path.display(),
            addresses.join(", ")
        ),
        &json!({"channel": file.channel, "block": block, "written": path.to_string_lossy(), "orderers": addresses}),
    )
}

fn explain(error: sdk::Error) -> Failure {
    if matches!(error, sdk::Error::Unavailable { .. }) {
        return Failure::new(error)
            .hint("name a running node with -c FILE --orderer HOST:PORT, and its CA with --ca");
    }
    error.into()
}
