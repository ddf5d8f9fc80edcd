//! The task that checks the config and the certificate files, and creates a channel's successors.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::endpoints::{Endpoint, Endpoints, Selection};
use super::saved::SavedConfig;
use super::{addresses_of, read_certificates, target};
use crate::broadcast::BroadcastGroup;
use crate::channel::{Channel, NodeError};
use crate::connection::{Address, Target};
use crate::consensus::{CONFIG_TTL, VerifiedConfig};
use crate::deliver::{BlockReader, DeliverService, Position, Seek};
use crate::envelope::EnvelopeSigner;
use crate::history::last_config;

/// How often a client that is in use checks for changes. An idle client checks once in [`CONFIG_TTL`].
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest delay that a silent endpoint adds to the first call. Later rounds wait longer for it.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the task until the newest successor of `channel` is dropped. The result becomes true after the first round.
pub(super) fn start(channel: &Arc<Channel>) -> watch::Receiver<bool> {
    let (ready, is_ready) = watch::channel(channel.genesis.is_none());
    let addresses = addresses_of(&channel.targets);
    let mut task = Task {
        newest: Arc::downgrade(channel),
        listed: channel.targets.clone(),
        genesis: channel.genesis_config(),
        verified: None,
        config_block: 0,
        endpoints: addresses
            .iter()
            .map(|address| Endpoints::default().at(address))
            .collect(),
        selection: Selection::new(addresses),
    };
    let nodes = channel.discovery.file.orderers.iter();
    let own_nodes = nodes.filter(|node| node.admin.is_some());
    task.selection.own_nodes = own_nodes.flat_map(|node| node.address.parse()).collect();
    tokio::spawn(task.run(ready));
    is_ready
}

struct Task {
    newest: Weak<Channel>,
    /// The orderers of the connection file, with only its CAs.
    listed: Vec<Target>,
    genesis: Option<VerifiedConfig>,
    /// The newest config that this client has verified.
    verified: Option<VerifiedConfig>,
    config_block: u64,
    selection: Selection,
    /// The orderers of `newest`.
    endpoints: Vec<Endpoint>,
}

impl Task {
    async fn run(mut self, ready: watch::Sender<bool>) -> Option<()> {
        self.trust_saved_cas()?;
        let is_current = self.learn(FIRST_PROBE_TIMEOUT).await?;
        if !is_current {
            self.learn(FIRST_PROBE_TIMEOUT).await?;
        }
        ready.send_replace(true);
        let mut learned_at = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            let channel = self.newest.upgrade()?;
            let is_due = learned_at.elapsed() >= CONFIG_TTL;
            if !channel.discovery.is_active.swap(false, Ordering::Relaxed) && !is_due {
                continue;
            }
            let is_reloaded = self.reload(&channel).await.is_some();
            if is_due
                || is_reloaded
                || (self.genesis.is_some() && may_have_new_config(&channel, self.config_block).await)
            {
                self.learn(channel.options.connect).await?;
                learned_at = Instant::now();
            }
        }
    }

    /// A refreshed file lists the nodes of all organisations, but has the CA of only one. Too few orderers would then
    /// confirm the config, and the client would read all headers before it. Returns `None` if the client was dropped.
    fn trust_saved_cas(&mut self) -> Option<()> {
        let channel = self.newest.upgrade()?;
        if let Some(genesis) = &self.genesis {
            let saved = channel.saved_config_or(genesis).config;
            let config = Endpoints::from_config(&saved.bundle, &self.selection.listed);
            self.apply(&channel, &config);
        }
        Some(())
    }

    /// Applies the newest config. Returns false if only an earlier config was available and has led to other orderers,
    /// and `None` if the client was dropped.
    async fn learn(&mut self, probe_timeout: Duration) -> Option<bool> {
        let channel = self.newest.upgrade()?;
        let Some(genesis) = &self.genesis else {
            return Some(true);
        };
        let saved = channel.saved_config_or(genesis);
        self.selection.observe(&saved.endpoints);
        let fetched = channel.refresh_config().await.ok().flatten();
        let is_up_to_date = |config: &VerifiedConfig| config.rank() >= saved.config.rank();
        let is_current = fetched.as_ref().is_some_and(is_up_to_date);
        self.config_block = channel.known_config_block();
        self.selection.is_confirmed |= is_current;
        // Among configs of equal rank, the last one wins.
        let candidates = [self.verified.take(), fetched].into_iter().flatten();
        self.verified = candidates.max_by_key(VerifiedConfig::rank);
        let newest = self.verified.as_ref().filter(|config| is_up_to_date(config));
        let config = Endpoints::from_config(&newest.unwrap_or(&saved.config).bundle, &self.selection.listed);
        if !channel.discovery.is_pinned.load(Ordering::Relaxed) {
            let time_limit = if is_current {
                probe_timeout
            } else {
                channel.options.connect
            };
            let errors = self.select_and_save(&channel, &config, &saved, time_limit).await;
            *channel.discovery.failover_error() = if is_current || errors.is_empty() {
                String::new()
            } else {
                format!(
                    "; other endpoints of the channel have failed too: {}",
                    errors.join("; ")
                )
            };
        }
        let has_changed = self.apply(&channel, &config);
        Some(is_current || !has_changed)
    }

    /// Uses the selected orderers with the CAs of `config`. Returns whether that needed a successor.
    fn apply(&mut self, channel: &Channel, config: &Endpoints) -> bool {
        let used = self.selection.used.iter();
        let endpoints: Vec<_> = used.map(|address| self.endpoint(config, address)).collect();
        if endpoints == self.endpoints {
            return false;
        }
        self.endpoints = endpoints;
        self.replace(channel, channel.signer.clone(), channel.certificate_files.clone());
        true
    }

    /// Does both concurrently, because each may wait for a silent orderer. Returns the connection errors.
    async fn select_and_save(
        &mut self,
        channel: &Channel,
        config: &Endpoints,
        saved: &SavedConfig,
        time_limit: Duration,
    ) -> Vec<String> {
        self.selection.observe(&config.addresses());
        let lists_an_endpoint = self.selection.lists_an_endpoint();
        let saving = async {
            if lists_an_endpoint && let Some(verified) = &self.verified {
                Box::pin(channel.save_if_confirmed(verified, saved, &self.listed)).await;
            }
        };
        let selecting = select(
            &mut self.selection,
            config,
            &self.listed,
            &channel.signer,
            time_limit,
        );
        tokio::join!(selecting, saving).0
    }

    /// Omits the CAs for a plaintext client, so that they cause no successor.
    fn endpoint(&self, config: &Endpoints, address: &Address) -> Endpoint {
        if self.listed[0].tls.is_some() {
            config.at(address)
        } else {
            Endpoints::default().at(address)
        }
    }

    /// Switches to changed files once more than f orderers accept them. The files may be incomplete, or come from a CA
    /// that the channel does not have yet.
    async fn reload(&mut self, channel: &Channel) -> Option<()> {
        let file = &channel.discovery.file;
        let contents = read_certificates(file);
        if contents == channel.certificate_files {
            return None;
        }
        let (listed, signer) = (file.targets().ok()?, file.signer().ok()?);
        let mut probes = FuturesUnordered::new();
        let mut accepted = 0;
        for endpoint in &self.endpoints {
            probes.push(probe(
                target(&listed, endpoint),
                signer.clone(),
                channel.options.connect,
            ));
        }
        while accepted <= channel.faulty_max() {
            accepted += usize::from(probes.next().await?.is_ok());
        }
        self.listed = listed;
        self.replace(channel, signer, contents);
        Some(())
    }

    fn replace(&mut self, old: &Channel, signer: EnvelopeSigner, certificate_files: Vec<Vec<u8>>) {
        let targets: Vec<_> = self
            .endpoints
            .iter()
            .map(|endpoint| target(&self.listed, endpoint))
            .collect();
        let preferred = &old.targets[old.preferred.load(Ordering::Relaxed)].address;
        let preferred = targets.iter().position(|target| target.address == *preferred);
        let next = Arc::new(Channel {
            group: BroadcastGroup::new(targets.clone()).stating_heights([signer.clone()]),
            targets,
            signer,
            genesis: old.genesis.clone(),
            options: old.options,
            learned: Arc::clone(&old.learned),
            acknowledged: old.acknowledged.clone(),
            preferred: AtomicUsize::new(preferred.unwrap_or(0)),
            last_error: Mutex::new(old.last_error()),
            discovery: Arc::clone(&old.discovery),
            certificate_files,
            successor: watch::Sender::default(),
        });
        self.newest = Arc::downgrade(&next);
        old.successor.send_replace(Some(next));
    }
}

/// Probes the endpoints of `config` that are not in use, and updates `selection`. Returns the connection errors.
pub(super) async fn select(
    selection: &mut Selection,
    config: &Endpoints,
    listed: &[Target],
    signer: &EnvelopeSigner,
    time_limit: Duration,
) -> Vec<String> {
    let mut probes = Vec::new();
    for address in selection.candidates(config) {
        let candidate = target(listed, &config.at(&address));
        probes.push(probe(candidate, signer.clone(), time_limit));
    }
    let mut responding = Vec::new();
    let mut errors = Vec::new();
    for result in join_all(probes).await {
        match result {
            Ok(address) => responding.push(address),
            Err(error) => errors.extend(error),
        }
    }
    selection.update(config, &responding);
    let unused = responding
        .iter()
        .find(|address| !selection.used.contains(address));
    if let Some(address) = unused.filter(|_| !config.has_majority(&responding)) {
        errors.push(format!(
            "{address} responds, but a majority of the endpoints does not; if it is still a member, run ordain config \
             fetch --refresh --orderer {address}"
        ));
    }
    errors
}

/// Returns the orderer's address if it serves the channel to `signer`. The error has a text if the connection failed.
async fn probe(
    target: Target,
    signer: EnvelopeSigner,
    time_limit: Duration,
) -> Result<Address, Option<String>> {
    let seek = Seek {
        headers_only: true,
        best_effort: true,
        ..Seek::one(Position::Newest)
    };
    let connected = timeout(time_limit, target.connect()).await;
    let connected = connected.map_err(|_| format!("timed out connecting to {}", target.address))?;
    let connection = connected.map_err(|error| error.to_string())?;
    let reader = BlockReader::new(connection, signer, DeliverService::Orderer);
    reader.one(seek, time_limit).await.map_err(|_| None)?;
    Ok(target.address)
}

/// Asks one orderer, over a connection that stays open. The periodic survey finds a config that this orderer hides.
///
/// A failure counts as a change, because the orderer may have a new CA that only the others can report.
async fn may_have_new_config(channel: &Channel, known: u64) -> bool {
    let number = async {
        let node = channel.preferred.load(Ordering::Relaxed);
        let connection = channel.group.connection(node).await?;
        Ok(last_config(&channel.newest(&connection, true).await?)?)
    };
    match timeout(POLL_INTERVAL, number).await {
        Ok(Ok(number)) => number.0 > known,
        // An identity that may only write is refused by all orderers.
        Ok(Err(NodeError::Refused { .. })) => false,
        Ok(Err(_)) | Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection_file::TlsFiles;
    use crate::fake_orderer::connection_file;
    use crate::{Client, Options};

    #[tokio::test]
    async fn unreachable_orderer_causes_a_survey() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let file = connection_file(folder.path(), socket.local_addr().unwrap());
        let client = Client::new(&file, Options::default()).unwrap();
        assert!(may_have_new_config(&client.current().channel, 0).await);
    }

    #[tokio::test]
    async fn cas_of_the_known_config_apply_before_any_response() {
        let vectors = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/ecdsa");
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let genesis = folder.path().join("genesis.block");
        std::fs::copy(format!("{vectors}/chain/raft-three/o1-000.block"), &genesis).unwrap();
        let mut file = connection_file(folder.path(), silent.local_addr().unwrap());
        (file.channel, file.genesis) = ("raft-three".into(), Some(genesis));
        let other_org = format!("{vectors}/crypto/peerOrganizations/org1.vec.test");
        file.tls = Some(TlsFiles {
            ca: format!("{other_org}/tlsca/tlsca.org1.vec.test-cert.pem").into(),
            certificate: None,
            key: None,
            server_name: None,
        });
        let client = Client::new(&file, Options::default()).unwrap();
        let channel = client.current().channel.clone();
        let _is_ready = start(&channel);
        let _first_connection = silent.accept().await.unwrap();
        assert!(channel.replacement().is_some());
    }
}
