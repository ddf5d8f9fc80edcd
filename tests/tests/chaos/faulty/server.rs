//! The member's gRPC listener. Each handler returns `None` when its stream ends.

use std::sync::Arc;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use prost::Message as _;
use protos::idempotent::{Disposition, IdempotentRequest, IdempotentResponse, Position};
use protos::wire::common::Status;
use protos::wire::orderer::ClusterNodeServiceStepRequest;
use protos::wire::orderer::cluster_node_service_step_request::Payload;
use protos::wire::smartbftprotos::Message;
use protos::{BlockNumber, Height};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tests::fixture::cluster::member::{Member, TlsFiles};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::grpc::{self, Receiver};
use super::replica::Input;
use super::{Shared, source};

const DISPOSITIONS: [Disposition; 4] = [
    Disposition::Unsupported,
    Disposition::Retry,
    Disposition::Invalid,
    Disposition::Unknown,
];
const WINDOW_BYTES: u32 = 16 << 20;
const REFUSALS: [Status; 3] = [Status::BadRequest, Status::Forbidden, Status::ServiceUnavailable];

/// Binds the address immediately, and returns the task that serves it.
pub(super) fn listen(
    member: &Member,
    shared: Arc<Shared>,
    mut rng: StdRng,
) -> impl Future<Output = ()> + use<> {
    let listener = std::net::TcpListener::bind(member.addresses().cluster.to_string());
    let (listener, acceptor) = (
        listener.expect("the member's address"),
        acceptor(&member.tls_files()),
    );
    listener.set_nonblocking(true).expect("a non-blocking socket");
    async move {
        let listener = TcpListener::from_std(listener).expect("a listener");
        while let Ok((tcp, _)) = listener.accept().await {
            tokio::spawn(serve(
                tcp,
                acceptor.clone(),
                shared.clone(),
                StdRng::from_rng(&mut rng),
            ));
        }
    }
}

fn acceptor(files: &TlsFiles) -> TlsAcceptor {
    let certificate = CertificateDer::from_pem_file(&files.certificate).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(&files.key).expect("a key");
    let mut config = rustls::ServerConfig::builder_with_provider(sdk::tls::provider())
        .with_safe_default_protocol_versions()
        .and_then(|builder| {
            builder
                .with_no_client_auth()
                .with_single_cert(vec![certificate], key)
        })
        .expect("TLS settings");
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config).into()
}

async fn serve(tcp: TcpStream, acceptor: TlsAcceptor, shared: Arc<Shared>, mut rng: StdRng) -> Option<()> {
    tcp.set_nodelay(true).ok()?;
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    let mut connection = builder.handshake(acceptor.accept(tcp).await.ok()?).await.ok()?;
    loop {
        let (request, respond) = connection.accept().await?.ok()?;
        tokio::spawn(call(request, respond, shared.clone(), StdRng::from_rng(&mut rng)));
    }
}

async fn call(
    request: http::Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    shared: Arc<Shared>,
    rng: StdRng,
) -> Option<()> {
    let head = http::Response::builder().header("content-type", "application/grpc");
    let mut responses = respond.send_response(head.body(()).ok()?, false).ok()?;
    let (head, body) = request.into_parts();
    let mut requests = Receiver::new(body);
    match head.uri.path() {
        "/orderer.ClusterNodeService/Step" => step(requests, &shared).await,
        "/orderer.AtomicBroadcast/Broadcast" => broadcast(requests, responses, &shared, rng).await,
        "/orderer.AtomicBroadcast/Deliver" => {
            source::deliver(requests.next().await?, &mut responses, &shared, rng).await?;
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", 0.into());
            responses.send_trailers(trailers).ok()
        }
        _ => loop {
            requests.next().await?;
        },
    }
}

async fn step(mut requests: Receiver, shared: &Shared) -> Option<()> {
    let mut inbox = None;
    loop {
        let input = match ClusterNodeServiceStepRequest::decode(requests.next().await?)
            .ok()?
            .payload?
        {
            Payload::NodeAuthrequest(request) => {
                inbox = shared.inbox(&request.channel);
                continue;
            }
            Payload::NodeConrequest(request) => {
                Input::Message(Message::decode(request.payload).ok()?.content?)
            }
            Payload::NodeTranrequest(request) => Input::Request(request.payload?.encode_to_vec().into()),
        };
        inbox.as_ref()?.send(input).await.ok()?;
    }
}

/// Invents positions and heights, refuses some envelopes that it keeps, and omits some responses. A plain client reads
/// only the status.
async fn broadcast(
    mut requests: Receiver,
    mut responses: SendStream<Bytes>,
    shared: &Shared,
    mut rng: StdRng,
) -> Option<()> {
    loop {
        let opened = IdempotentRequest::open(requests.next().await?).ok()?;
        let inbox = shared.inbox(&opened.channel_header.channel_id)?;
        inbox
            .send(Input::Request(opened.envelope.into_entry()))
            .await
            .ok()?;
        let number = rng.random::<u64>() >> rng.random_range(0..64);
        let response = match rng.random_range(0..500) {
            0 => continue,
            1 => IdempotentResponse::new(
                *DISPOSITIONS.choose(&mut rng)?,
                *REFUSALS.choose(&mut rng)?,
                String::new(),
            ),
            2..10 => IdempotentResponse::stale(Height(number), String::new()),
            _ => IdempotentResponse::ordered(Position::new(BlockNumber(number), 0)),
        };
        grpc::send(&mut responses, response.encode_to_vec().into()).await?;
    }
}
