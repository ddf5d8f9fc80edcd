//! Queries a channel's orderers for their block heights and the config.

use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use futures::future::join_all;
use sdk::connection::Target;
use sdk::connection_file::{ConnectionFile, ConnectionFileError};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use tokio::time::timeout;

/// Timeout for an orderer's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// An orderer with its height, or an error.
pub(crate) type HeightResult = (Target, Result<u64, String>);

/// Returns the orderers that the agent would use: the listed ones, and those in the verified config.
async fn targets(file: &ConnectionFile) -> Result<Vec<Target>, ConnectionFileError> {
    match sdk::Client::new(file, sdk::Options::default()) {
        Ok(client) => Ok(client.targets().await),
        Err(_) => file.targets(),
    }
}

/// Queries all orderers concurrently.
pub(crate) async fn heights(file: &ConnectionFile) -> Result<Vec<HeightResult>, ConnectionFileError> {
    let signer = file.signer()?;
    let targets = targets(file).await?;
    let asked = targets
        .into_iter()
        .map(|target| query_height(target, signer.clone()));
    Ok(join_all(asked).await)
}

/// Returns the channel's verified config, or the last known one if no orderer delivers it.
pub(crate) async fn config(file: &ConnectionFile) -> Option<Arc<Bundle>> {
    let client = sdk::Client::new(file, sdk::Options::default()).ok()?;
    let fetching = async {
        let number = client.verified_config().await.ok()??;
        let block = client.blocks(number).await.ok()?.next().await.ok()??;
        Bundle::from_block(&block.decode().ok()?).ok().map(Arc::new)
    };
    let current = timeout(RESPONSE_TIMEOUT, fetching).await.ok().flatten();
    current.or_else(|| client.starting_config())
}

/// Returns a hint for an orderer whose Deliver call failed with `reason`.
pub(crate) fn advice(reason: &str) -> &'static str {
    if reason.contains(protos::wire::common::Status::Forbidden.as_str_name()) {
        "check `identity` in the connection file (Channel.Connection): `msp_id` must exactly match an \
         organisation of the channel, and `msp` must contain a valid certificate of that organisation"
    } else {
        "run ordain doctor to check the orderers"
    }
}

async fn query_height(target: Target, signer: EnvelopeSigner) -> HeightResult {
    let response = timeout(RESPONSE_TIMEOUT, height(&target, signer)).await;
    let late = |_| Err(format!("no response within {} s", RESPONSE_TIMEOUT.as_secs()));
    (target, response.unwrap_or_else(late))
}

async fn height(target: &Target, signer: EnvelopeSigner) -> Result<u64, String> {
    let connection = target.connect().await.map_err(|error| error.to_string())?;
    let newest = Seek {
        headers_only: true,
        ..Seek::one(Position::Newest)
    };
    let mut stream = DeliverStream::new(&connection, signer, newest, Resume::NEVER);
    match stream.next().await {
        Ok(Some(block)) => Ok(block.number().0 + 1),
        Ok(None) => Err("the orderer sent no block".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
