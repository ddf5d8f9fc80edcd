//! Adds the orderers and TLS CAs of the verified config to those of the connection file.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use configtx::Bundle;
use protos::ChannelId;
use sdk::SharedHistory;
use sdk::connection::Target;
use sdk::connection_file::ConnectionFile;
use sdk::tls::ClientTls;

use super::Wait;
use super::silence::is_silent;
use crate::Failure;

/// Whether the command line names the node to use.
static IS_PINNED: AtomicBool = AtomicBool::new(false);

/// The endpoints that this process could not fail over to, for error messages.
static FAILOVER_ERROR: OnceLock<String> = OnceLock::new();

/// A command creates several clients, of which only the first has to verify the configs.
static HISTORY: LazyLock<SharedHistory> = LazyLock::new(|| SharedHistory::new(print_progress));

fn print_progress(channel: &ChannelId, found: usize, verified: usize) {
    cli::note!(
        "verifying the config history of channel {channel}: {found} updates found, {verified} verified"
    );
}

/// Awaits `work`. Returns `None` once `limit` has passed without progress in the verification of a config history.
pub(crate) async fn unless_stalled<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    HISTORY.timeout(limit, Box::pin(work)).await
}

pub(super) fn pin() {
    IS_PINNED.store(true, Ordering::Relaxed);
}

pub(crate) fn is_pinned() -> bool {
    IS_PINNED.load(Ordering::Relaxed)
}

/// Each new client would wait for a silent node again, so a file that lists one keeps its client.
pub(crate) fn sdk_client(file: &ConnectionFile) -> Result<sdk::Client, sdk::Error> {
    static KEPT: Mutex<Vec<(ConnectionFile, sdk::Client)>> = Mutex::new(Vec::new());
    if !file.orderers.iter().any(|node| is_silent(&node.address)) {
        return sdk_client_with(file, sdk::Options::default());
    }
    let mut file = file.clone();
    file.orderers
        .sort_by_key(|node| (is_silent(&node.address), node.address.clone()));
    let mut kept = KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, client)) = kept.iter().find(|(other, _)| *other == file) {
        return Ok(client.clone());
    }
    let client = sdk_client_with(&file, sdk::Options::default())?;
    kept.push((file, client.clone()));
    Ok(client)
}

fn sdk_client_with(file: &ConnectionFile, options: sdk::Options) -> Result<sdk::Client, sdk::Error> {
    let client = sdk::Client::sharing(file, options, &HISTORY)?;
    Ok(if is_pinned() {
        client.listed_orderers_only()
    } else {
        client
    })
}

/// Creates a client for commands that work even if the genesis block in `file` cannot be read.
pub(crate) fn lenient_client(file: &ConnectionFile) -> Result<sdk::Client, sdk::Error> {
    lenient_client_with(file, sdk::Options::default())
}

pub(crate) fn lenient_client_with(
    file: &ConnectionFile,
    options: sdk::Options,
) -> Result<sdk::Client, sdk::Error> {
    sdk_client_with(file, options).or_else(|_| {
        let without_genesis = ConnectionFile {
            genesis: None,
            ..file.clone()
        };
        sdk_client_with(&without_genesis, options)
    })
}

/// Returns the listed and the learned orderers. Their indexes may differ from those in `file`.
pub(crate) async fn targets(file: &ConnectionFile) -> Result<Vec<Target>, Failure> {
    let listed = file.targets()?;
    let Ok(client) = sdk_client(file) else {
        return Ok(listed);
    };
    let names: Vec<_> = listed.iter().map(|target| target.address.to_string()).collect();
    let what = format!("a response from {}", names.join(" or "));
    let mut targets = Wait::default().until(what, targets_of(&client)).await?;
    targets.sort_by_key(|target| is_silent(&target.address.to_string()));
    Ok(targets)
}

pub(crate) async fn targets_of(client: &sdk::Client) -> Vec<Target> {
    let targets = client.targets().await;
    let error = client.failover_error();
    if !error.is_empty() {
        FAILOVER_ERROR.get_or_init(|| error);
    }
    targets
}

/// Adds the failed endpoints of the config to a connection error.
pub(super) fn with_failover_error(failure: Failure) -> Failure {
    failure.append(FAILOVER_ERROR.get().map_or("", String::as_str))
}

/// Returns the file's TLS settings, which also trust the CAs of all organisations in `config`.
pub(crate) fn tls_for(file: &ConnectionFile, config: &Bundle) -> Result<Option<ClientTls>, Failure> {
    let tls = file.targets()?.remove(0).tls;
    Ok(tls.map(|tls| tls.also_trusting(config.msps().tls_authorities())))
}
