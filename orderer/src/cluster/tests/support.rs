//! Test nodes with their own certificates, and chains that record received messages.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::transport::{ClusterMessage, Peer, Transport};
use consensus::{
    Chain, ChainFailure, ChainStatus, Ended, EnqueueError, MemberIdentity, Phase, ReceiveError, Submission,
    Tickets,
};
use futures::future::BoxFuture;
use identity::SigningIdentity;
use ordain_tls::authorities::OrganisationCas;
use parking_lot::Mutex;
use protos::wire::common::Status;
use protos::{ChannelId, ConsenterId};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api::deliver::Deliver;
use crate::api::deliver::memory_budget::MemoryBudget;
use crate::api::deliver::source::{Channels, Source};
use crate::cluster::{Cluster, Receivers, Step};
use crate::codec::ReceiveBudget;
use crate::config::{Config, Environment, General, Keepalive, Listen};
use crate::metrics::Counter;
use crate::processor::Rules;
use crate::server::connections::{self, Http2};
use crate::server::guarded::ClientLimits;
use crate::server::routes::ClusterRoutes;
use crate::tasks::Tasks;
use crate::tls::testing::{Authority, Files, Pair};
use crate::tls::{Acceptor, Incoming, OwnPairs, bind};

/// Maximum message size of the test nodes.
pub(super) const RECV_BYTES_MAX: usize = 4 << 20;

/// Fails the test when `what` takes too long.
pub(super) async fn until<T>(what: impl Future<Output = T>) -> T {
    let outcome = tokio::time::timeout(Duration::from_secs(20), what).await;
    outcome.expect("within 20 s")
}

pub(super) fn channel(name: &str) -> ChannelId {
    ChannelId::parse(name).unwrap()
}

pub(super) fn consensus(payload: &[u8], metadata: &[u8]) -> ClusterMessage {
    ClusterMessage::Consensus {
        payload: Bytes::copy_from_slice(payload),
        metadata: Bytes::copy_from_slice(metadata),
    }
}

/// The payload of a consensus message.
pub(super) fn text_of(message: &ClusterMessage) -> Vec<u8> {
    match message {
        ClusterMessage::Consensus { payload, .. } => payload.to_vec(),
        ClusterMessage::Submit { .. } => panic!("not a consensus message: {message:?}"),
    }
}

/// Parses `content` as a settings file and returns its `General` section.
pub(super) fn general(content: &str) -> General {
    let config = Config::parse(Path::new("/etc/orderer.yaml"), content, &Environment::new());
    config.unwrap().general
}

/// One CA for all nodes.
pub(super) struct World {
    pub(super) ca: Authority,
}

impl World {
    pub(super) fn new() -> Self {
        Self {
            ca: Authority::new("ca"),
        }
    }

    /// Starts a node that serves cluster traffic on its general listener.
    pub(super) async fn node(&self, id: u64) -> Node {
        self.start(id, false).await
    }

    /// Starts a node with a dedicated cluster listener.
    pub(super) async fn node_requiring_certificates(&self, id: u64) -> Node {
        self.start(id, true).await
    }

    async fn start(&self, id: u64, requires_certificates: bool) -> Node {
        let pair = self.ca.issue(&format!("node {id}"));
        Node::start(id, pair, &self.ca.pem(), requires_certificates).await
    }
}

pub(super) struct Node {
    pub(super) id: ConsenterId,
    pub(super) pair: Pair,
    pub(super) files: Files,
    /// The node's enrolment certificate and key.
    pub(super) enrolment: Pair,
    /// The PEM-encoded TLS CAs.
    trusted: String,
    pub(super) cluster: Arc<Cluster>,
    acceptor: Acceptor,
    pub(super) chains: Arc<Chains>,
    received: HashMap<String, mpsc::UnboundedReceiver<(ConsenterId, ClusterMessage)>>,
    pub(super) address: SocketAddr,
    serving: Option<(JoinHandle<()>, watch::Sender<bool>, CancellationToken)>,
}

impl Node {
    /// Starts a node that presents `pair` and trusts the PEM certificates in `trusted`.
    pub(super) async fn start(id: u64, pair: Pair, trusted: &str, requires_certificates: bool) -> Self {
        Self::start_with_rpc_timeout(id, pair, trusted, requires_certificates, "1m").await
    }

    /// Like `start`, but the node closes a stream that its peer has not read for `rpc_timeout`.
    pub(super) async fn start_with_rpc_timeout(
        id: u64,
        pair: Pair,
        trusted: &str,
        requires_certificates: bool,
        rpc_timeout: &str,
    ) -> Self {
        let files = Files::new(&pair);
        let ca = files.write("ca.crt", trusted);
        let folder = files.path().display();
        let settings = general(&format!(
            "
General:
  TLS: {{Enabled: true, PrivateKey: {folder}/server.key, Certificate: {folder}/server.crt}}
  Cluster: {{RootCAs: [{}], RPCTimeout: {rpc_timeout}, DialTimeout: 1m}}
",
            ca.display()
        ));
        let own = OwnPairs::read(&settings).unwrap();
        let cluster = Cluster::new(&settings, &own, Arc::default()).unwrap();
        cluster.set_channel_roots(OrganisationCas::default());
        let mut node = Self {
            id: ConsenterId(id),
            pair,
            acceptor: {
                let tls = files.settings(requires_certificates, &[trusted.to_owned()]);
                Acceptor::for_grpc(Some(&tls), Duration::from_secs(5)).unwrap()
            },
            files,
            enrolment: Authority::new("enrolment").issue("node"),
            trusted: trusted.to_owned(),
            cluster,
            chains: Arc::default(),
            received: HashMap::new(),
            address: SocketAddr::from(([127, 0, 0, 1], 0)),
            serving: None,
        };
        node.restart().await;
        node
    }

    /// Creates a chain for channel `name` and its transport to `peers`.
    pub(super) fn join(&self, name: &str, peers: &[&Node]) -> Arc<dyn Transport> {
        self.chains.chain_of(&channel(name));
        let transport = self.cluster.transport(&channel(name));
        transport.set_peers(peers.iter().map(|peer| peer.as_peer()).collect());
        transport
    }

    /// Like `join`, for a BFT channel.
    pub(super) fn join_bft(&self, name: &str, peers: &[&Node]) -> Arc<dyn Transport> {
        self.chains.chain_of(&channel(name));
        let identity = Arc::new(self.identity());
        let transport = self.cluster.node_transport(&channel(name), self.id, identity);
        transport.set_peers(peers.iter().map(|peer| peer.as_peer()).collect());
        transport
    }

    pub(super) fn identity(&self) -> SigningIdentity {
        SigningIdentity::new("OrdererMSP", &self.enrolment.certificate, &self.enrolment.key).unwrap()
    }

    pub(super) fn as_peer(&self) -> Peer {
        Self::peer_with(self, &self.pair.certificate)
    }

    /// Describes this node as a peer with the given client certificate.
    pub(super) fn peer_with(&self, client: &str) -> Peer {
        Peer {
            id: self.id,
            host: "127.0.0.1".to_owned(),
            port: self.address.port(),
            client_tls_cert: Bytes::copy_from_slice(client.as_bytes()),
            server_tls_cert: Bytes::copy_from_slice(self.pair.certificate.as_bytes()),
            identity: Some(MemberIdentity {
                msp_id: "OrdererMSP".to_owned(),
                certificate: self.enrolment.certificate.clone().into(),
                tls_roots: self.trusted.clone().into(),
            }),
        }
    }

    /// Returns the next message received by the chain of channel `name`.
    pub(super) async fn next(&mut self, name: &str) -> (ConsenterId, ClusterMessage) {
        if !self.received.contains_key(name) {
            let receiver = self.chains.receiver_of(&channel(name));
            self.received.insert(name.to_owned(), receiver);
        }
        let received = self.received.get_mut(name).unwrap();
        until(received.recv()).await.unwrap()
    }

    /// Presents a different certificate on new connections.
    pub(super) fn present(&self, pair: &Pair) {
        self.files.replace(pair);
        self.acceptor.reload().unwrap();
    }

    /// Drops all connections and closes the port.
    pub(super) async fn kill(&mut self) {
        let Some((serving, stopping, stop)) = self.serving.take() else {
            return;
        };
        stopping.send_replace(true);
        stop.cancel();
        until(serving).await.unwrap();
    }

    /// Resumes serving on the same port.
    pub(super) async fn restart(&mut self) {
        let listen = Listen {
            host: "127.0.0.1".to_owned(),
            port: self.address.port(),
        };
        let incoming = Incoming::new(bind(&listen).await.unwrap(), self.acceptor.clone()).unwrap();
        self.address = incoming.local_addr();
        let (stopping, seen) = watch::channel(false);
        let stop = CancellationToken::new();
        let receivers = Arc::clone(&self.chains) as _;
        let ingress = Step::new(Arc::clone(&self.cluster), receivers, RECV_BYTES_MAX, seen.clone());
        let deliver = Deliver {
            channels: Arc::clone(&self.chains) as _,
            time_window: Duration::from_mins(15),
            no_expiration_checks: false,
            binds_to_tls: true,
            recv_bytes_max: RECV_BYTES_MAX,
            budget: ReceiveBudget::default(),
            memory: MemoryBudget::default(),
            stopping: seen,
            refusals: Arc::default(),
            tasks: Tasks::default(),
            trace: None,
            telemetry: None,
            metrics: Arc::default(),
        };
        let http2 = Http2 {
            streams_max: 1024,
            client_limits: ClientLimits {
                ping_interval_min: Duration::from_mins(1),
                preface_time: Duration::from_secs(5),
                header_time: Duration::from_secs(10),
                pinged: Counter::default(),
                slow: Counter::default(),
            },
            keepalive: Keepalive {
                server_interval_min: Duration::from_mins(1),
                server_interval: Duration::from_hours(2),
                server_timeout: Duration::from_secs(20),
            },
        };
        let serving = connections::serve(
            incoming,
            http2,
            ClusterRoutes {
                step: ingress,
                deliver,
            },
            TaskTracker::new(),
            stop.clone(),
        );
        self.serving = Some((tokio::spawn(serving), stopping, stop));
    }
}

type Received = (ConsenterId, ClusterMessage);

/// The chains of one node.
#[derive(Default)]
pub(super) struct Chains(Mutex<BTreeMap<ChannelId, Arc<RecordingChain>>>);

impl Channels for Chains {
    fn find(&self, _channel: &str) -> Result<Arc<dyn Source>, Status> {
        Err(Status::NotFound)
    }
}

impl Chains {
    fn chain_of(&self, channel: &ChannelId) -> Arc<RecordingChain> {
        let mut chains = self.0.lock();
        Arc::clone(chains.entry(channel.clone()).or_default())
    }

    fn receiver_of(&self, channel: &ChannelId) -> mpsc::UnboundedReceiver<Received> {
        self.chain_of(channel).receiver.lock().take().unwrap()
    }

    /// Sets the result that the chain of `name` returns for later messages.
    pub(super) fn set_result(&self, name: &str, response: Result<(), ReceiveError>) {
        *self.chain_of(&channel(name)).result.lock() = response;
    }

    /// Gives the channel `ch` a config with this sequence and `AbsoluteMaxBytes`.
    pub(super) fn set_config(&self, sequence: u64, absolute_max_bytes: usize) {
        let mut genesis = crate::testing::Genesis::solo("ch");
        genesis.batch.absolute_max_bytes = absolute_max_bytes.try_into().unwrap();
        let mut config = configtx::Bundle::from_block(&genesis.block())
            .unwrap()
            .config()
            .clone();
        config.sequence = sequence;
        let bundle = configtx::Bundle::new(channel("ch"), config).unwrap();
        *self.chain_of(&channel("ch")).rules.lock() =
            Some(Arc::new(Rules::new(Arc::new(bundle), false).unwrap()));
    }

    pub(super) fn set_message_bytes_max(&self, name: &str, bytes: usize) {
        *self.chain_of(&channel(name)).message_bytes_max.lock() = bytes;
    }
}

impl Receivers for Chains {
    fn chain(&self, channel: &ChannelId) -> Option<Arc<dyn Chain>> {
        let chain = self.0.lock().get(channel).cloned();
        chain.map(|chain| chain as _)
    }

    fn rules(&self, channel: &ChannelId) -> Option<Arc<Rules>> {
        self.chain_of(channel).rules.lock().clone()
    }
}

/// A chain that records the messages it receives.
struct RecordingChain {
    sender: mpsc::UnboundedSender<Received>,
    receiver: Mutex<Option<mpsc::UnboundedReceiver<Received>>>,
    result: Mutex<Result<(), ReceiveError>>,
    message_bytes_max: Mutex<usize>,
    rules: Mutex<Option<Arc<Rules>>>,
}

impl Default for RecordingChain {
    fn default() -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self {
            sender,
            receiver: Mutex::new(Some(receiver)),
            result: Mutex::new(Ok(())),
            message_bytes_max: Mutex::new(0),
            rules: Mutex::default(),
        }
    }
}

impl Chain for RecordingChain {
    fn enqueue_all(&self, _submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        Box::pin(std::future::ready(Err(EnqueueError::NotStarted)))
    }

    fn errored(&self) -> watch::Receiver<bool> {
        watch::channel(false).1
    }

    fn message_bytes_max(&self) -> usize {
        *self.message_bytes_max.lock()
    }

    fn receive(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        let response = self.result.lock().clone();
        if matches!(response, Ok(()) | Err(ReceiveError::NoLeader { .. })) {
            let kept = self.sender.send((from, message));
            kept.map_err(|_| ReceiveError::Stopped)?;
        }
        response
    }

    fn receive_when_room(
        &self,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> BoxFuture<'_, Result<(), ReceiveError>> {
        Box::pin(async move {
            while matches!(*self.result.lock(), Err(ReceiveError::Full)) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            self.receive(from, message)
        })
    }

    fn status(&self) -> ChainStatus {
        ChainStatus {
            phase: Phase::Running,
            dropped: 0,
            cluster: None,
        }
    }

    fn start(&self) {}

    fn halt(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
        Box::pin(std::future::pending())
    }
}
