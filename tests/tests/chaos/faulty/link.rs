//! A `Step` stream to a correct node, which is reopened whenever the node closes it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::SendStream;
use h2::client::ResponseFuture;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::orderer::ClusterNodeServiceStepRequest;
use protos::wire::orderer::cluster_node_service_step_request::Payload;
use sdk::tls::TlsConnection;
use tests::fixture::cluster::byzantine::proof;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::{RECONNECT_DELAY, Shared, grpc};
use crate::workload::Workload;

pub(super) enum Service {
    Raft,
    /// With the IDs of the sender and the receiver.
    Bft(ChannelId, [u64; 2]),
}

pub(super) struct Link(mpsc::Sender<(Instant, Bytes)>);

impl Link {
    /// Connects when the first message is sent.
    pub(super) fn new(shared: Arc<Shared>, node: usize, service: Service, queued_max: usize) -> Self {
        let (sender, mut queue) = mpsc::channel::<(Instant, Bytes)>(queued_max);
        tokio::spawn(async move {
            let mut call = None;
            while let Some((due, message)) = queue.recv().await {
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                // The previous message may have made the node close the stream.
                if send(&mut call, message.clone()).await.is_none() {
                    sleep(RECONNECT_DELAY).await;
                    call = open(&shared, node, &service).await;
                    send(&mut call, message).await;
                }
            }
        });
        Self(sender)
    }

    /// Returns a link to each correct member of a BFT channel.
    pub(super) fn to_all(shared: &Arc<Shared>, workload: &Workload, queued_max: usize) -> Vec<Self> {
        let link = |&node: &usize| {
            let ids = [shared.node, node].map(|node| workload.consenter_id(node));
            Self::new(
                shared.clone(),
                node,
                Service::Bft(workload.channel.clone(), ids),
                queued_max,
            )
        };
        shared.peers.keys().map(link).collect()
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.capacity() == 0
    }

    /// Drops the message if the queue is full.
    pub(super) fn send(&self, message: Bytes, delay: Duration) {
        let _ = self.0.try_send((Instant::now() + delay, message));
    }
}

type Call = (ResponseFuture, SendStream<Bytes>);

async fn send(call: &mut Option<Call>, message: Bytes) -> Option<()> {
    grpc::send(&mut call.as_mut()?.1, message).await
}

async fn open(shared: &Shared, node: usize, service: &Service) -> Option<Call> {
    let target = &shared.peers[&node];
    let (host, tls) = (target.address.host(), target.tls.as_ref()?);
    let tcp = TcpStream::connect((host, target.address.port())).await.ok()?;
    tcp.set_nodelay(true).ok()?;
    let stream = TlsConnection::open(Arc::new(tls.config_for("h2")), tls.name_for(host).ok()?, tcp);
    let stream = stream.await.ok()?;
    let session = stream.session();
    let (requests, connection) = h2::client::handshake(stream).await.ok()?;
    tokio::spawn(connection);
    let uri = match service {
        Service::Raft => "https://node/orderer.Cluster/Step",
        Service::Bft(..) => "https://node/orderer.ClusterNodeService/Step",
    };
    let request = http::Request::post(uri).header("content-type", "application/grpc");
    let request = request.header("te", "trailers").body(()).expect("a request");
    let mut call = requests.ready().await.ok()?.send_request(request, false).ok()?;
    if let Service::Bft(channel, ids) = service {
        let payload = Some(Payload::NodeAuthrequest(proof(
            &shared.identity,
            *ids,
            channel,
            &session,
        )?));
        let first = ClusterNodeServiceStepRequest { payload };
        grpc::send(&mut call.1, first.encode_to_vec().into()).await?;
    }
    Some(call)
}
