//! The member as a source of blocks. It has no ledger, and fetches each block from the correct nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::SendStream;
use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::envelope::Opened;
use protos::wire::common::{Block, Status};
use protos::wire::orderer::deliver_response::Type;
use protos::wire::orderer::seek_info::{SeekBehavior, SeekContentType};
use protos::wire::orderer::{DeliverResponse, SeekInfo, SeekPosition, seek_position};
use protos::{BlockNumber, ChannelId};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use sdk::Target;
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use tests::fixture::cluster::peer;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::link::{Link, Service};
use super::mutate::Mutator;
use super::replica::Input;
use super::{Mutation, RECONNECT_DELAY, Shared, Size, grpc};

const PLANT_INTERVAL: Duration = Duration::from_millis(50);
const DELAY_MILLIS_MAX: u64 = 900;
const GROWTH_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Late,
    Altered,
    /// Blocks of the Raft channel, with the signatures of all correct nodes.
    Foreign,
}

/// Passes the channel's blocks to its replica.
pub(super) async fn follow(shared: Arc<Shared>, channel: ChannelId, inbox: mpsc::Sender<Input>) {
    let mut next = BlockNumber(1);
    for target in shared.peers.values().cycle() {
        let seek = Seek {
            best_effort: true,
            ..Seek::follow(Position::Number(next))
        };
        if let Some(mut stream) = open(&shared, target, &channel, seek).await {
            while let Some(block) = next_block(&mut stream).await {
                next = next.next();
                let _ = inbox.send(Input::Block(block)).await;
            }
        }
        sleep(RECONNECT_DELAY).await;
    }
}

/// Forwards envelopes that name `channel` to the Raft channel, so that foreign blocks resemble blocks of `channel`.
pub(super) async fn plant(shared: Arc<Shared>, channel: ChannelId) {
    let link = |node: &usize| Link::new(shared.clone(), *node, Service::Raft, 1);
    let links: Vec<Link> = shared.peers.keys().map(link).collect();
    loop {
        let envelope = shared.signer(&channel).transaction("foreign".into()).bytes;
        let request = peer::submit(shared.raft.as_str(), envelope, None).slice(grpc::PREFIX_BYTES..);
        for link in &links {
            link.send(request.clone(), Duration::ZERO);
        }
        sleep(PLANT_INTERVAL).await;
    }
}

/// Serves one Deliver request. Half of the requests get correct responses, so that readers keep using this source.
pub(super) async fn deliver(
    request: Bytes,
    responses: &mut SendStream<Bytes>,
    shared: &Shared,
    mut rng: StdRng,
) -> Option<()> {
    let (channel, seek) = read_request(request)?;
    // Raft's clients and members trust every member.
    shared.inbox(channel.as_str())?;
    let fault = [Fault::Late, Fault::Altered, Fault::Foreign]
        .get(rng.random_range(0..6))
        .copied();
    let (channel, sources) = match fault {
        Some(Fault::Foreign) => (&shared.raft, shared.peers.len()),
        _ => (&channel, 1),
    };
    let mut streams = Vec::new();
    for target in shared.peers.values().take(sources) {
        streams.extend(open(shared, target, channel, seek).await);
    }
    let mut mutator = Mutator::new(shared.identity.clone(), StdRng::from_rng(&mut rng));
    while let Some(block) = next_merged(&mut streams).await {
        let mut response = encode(Type::Block(block));
        match fault {
            Some(Fault::Late) => sleep(Duration::from_millis(rng.random_range(0..DELAY_MILLIS_MAX))).await,
            Some(Fault::Altered) => {
                let growth = Size::Allowed.draw(GROWTH_BYTES_MAX, &mut rng);
                response = mutator.mutate(
                    "orderer.DeliverResponse",
                    &response,
                    *Mutation::ALL.choose(&mut rng)?,
                    growth,
                );
            }
            Some(Fault::Foreign) | None => {}
        }
        grpc::send(responses, response).await?;
        if fault.is_some() {
            shared.count("bad blocks");
        }
    }
    grpc::send(responses, encode(Type::Status(Status::Success as i32))).await
}

fn encode(response: Type) -> Bytes {
    DeliverResponse {
        r#type: Some(response),
    }
    .encode_to_vec()
    .into()
}

fn read_request(request: Bytes) -> Option<(ChannelId, Seek)> {
    let position = |position: Option<SeekPosition>| {
        Some(match position?.r#type? {
            seek_position::Type::Newest(_) => Position::Newest,
            seek_position::Type::Oldest(_) => Position::Oldest,
            seek_position::Type::NextCommit(_) => Position::NextCommit,
            seek_position::Type::Specified(at) => Position::Number(BlockNumber(at.number)),
        })
    };
    let opened = Opened::open(request).ok()?;
    let info = SeekInfo::decode(opened.data).ok()?;
    let seek = Seek {
        start: position(info.start)?,
        stop: position(info.stop),
        fail_if_missing: info.behavior() == SeekBehavior::FailIfNotReady,
        best_effort: true,
        headers_only: info.content_type() == SeekContentType::HeaderWithSig,
    };
    Some((ChannelId::parse(&opened.channel_header.channel_id).ok()?, seek))
}

async fn open(shared: &Shared, target: &Target, channel: &ChannelId, seek: Seek) -> Option<DeliverStream> {
    let connection = target.connect().await.ok()?;
    Some(DeliverStream::new(
        &connection,
        shared.signer(channel),
        seek,
        Resume::NEVER,
    ))
}

async fn next_block(stream: &mut DeliverStream) -> Option<Block> {
    stream.next().await.ok()??.decode().ok()
}

/// Returns the next block with the signatures from all streams.
async fn next_merged(streams: &mut [DeliverStream]) -> Option<Block> {
    let (first, others) = streams.split_first_mut()?;
    let mut block = next_block(first).await?;
    let mut slot = metadata(&block, SLOT_SIGNATURES).ok()?;
    for stream in others {
        slot.signatures.extend(
            metadata(&next_block(stream).await?, SLOT_SIGNATURES)
                .ok()?
                .signatures,
        );
    }
    block.metadata.as_mut()?.metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
    Some(block)
}
