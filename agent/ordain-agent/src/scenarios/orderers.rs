//! Simulates the Broadcast and Deliver services of all nodes, with fault injection. Each call runs on the calling
//! agent's runtime.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::Status as Answer;
use protos::wire::orderer::seek_info::{SeekBehavior, SeekContentType};
use protos::wire::orderer::{
    BroadcastResponse, DeliverResponse, SeekInfo, SeekPosition, deliver_response, seek_position,
};
use protos::{BlockNumber, SealedBlock, block};
use sdk::connection::simulation::Requests;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::Status;

use super::chain::Chain;

/// Delay between receiving an envelope and committing its block.
const COMMIT_TIME: Duration = Duration::from_millis(20);
/// The height that a forging node claims.
const FORGED_HEIGHT: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Down,
    /// The node delays every block, including the blocks that clients request to learn its height.
    Slow(Duration),
    /// The node reports its height promptly but delays streamed blocks.
    Throttled(Duration),
    /// Forwards envelopes, but has only this many blocks.
    Lagging(u64),
    /// Byzantine: has only this many blocks, and acknowledges envelopes without ordering them.
    Censoring(u64),
    /// Byzantine: serves blocks that no quorum has signed, and claims a very large height.
    Forging,
    /// Orders each message in an envelope of the partner first.
    Rewrapping,
    /// Orders each message in its own envelope with a false timestamp first.
    Misdating,
    /// Rejects envelopes, passes them to the partner, and orders them later.
    Refusing,
    /// Acknowledges envelopes, and orders them later.
    Withholding,
    /// Like `Withholding`, and first orders an unsigned copy with other content, which only Raft permits.
    Falsifying,
}

pub(super) struct Orderers {
    chain: Mutex<Chain>,
    /// The faulty node and its fault. This watch channel also signals new blocks.
    fault: watch::Sender<Option<(usize, Fault)>>,
    /// The oldest block that each node retains, not counting the genesis block, which is never pruned.
    pruned_below: Mutex<Vec<u64>>,
    /// Header-only responses, keyed by block number. Most requests ask for the newest block.
    headers: Mutex<BTreeMap<u64, Bytes>>,
    /// The time that a healthy node takes to deliver each streamed block.
    block_time: Duration,
}

/// An agent's connection to one node.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) orderers: Arc<Orderers>,
    pub(super) node: usize,
    /// While this is set, the agent's streams stall.
    pub(super) is_isolated: watch::Receiver<bool>,
}

/// The progress of a Deliver request.
struct Delivery {
    route: Route,
    next: u64,
    last: u64,
    seek: SeekInfo,
}

impl Orderers {
    pub(super) fn new(chain: Chain, block_time: Duration) -> Arc<Self> {
        let nodes = chain.network.nodes.len();
        Arc::new(Self {
            chain: Mutex::new(chain),
            fault: watch::Sender::new(None),
            pruned_below: Mutex::new(vec![0; nodes]),
            headers: Mutex::default(),
            block_time,
        })
    }

    pub(super) fn chain(&self) -> MutexGuard<'_, Chain> {
        self.chain.lock()
    }

    pub(super) fn beat(&self) -> u64 {
        self.chain().read(services::modules::clock::beat)
    }

    /// Wakes the streams after blocks were appended.
    pub(super) fn announce(&self) {
        self.fault.send_modify(|_| {});
    }

    /// Makes one node faulty, and all others healthy.
    pub(super) fn set_fault(&self, fault: Option<(usize, Fault)>) {
        self.fault.send_replace(fault);
    }

    /// Deletes all of a node's blocks except the newest.
    pub(super) fn prune(&self, node: usize) {
        self.pruned_below.lock()[node] = self.chain().height() - 1;
    }
}

impl Route {
    pub(super) fn connect(&self) -> io::Result<()> {
        if *self.is_isolated.borrow() {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        if self.fault() == Some(Fault::Down) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        Ok(())
    }

    pub(super) fn call(self, path: &str, requests: Requests) -> BoxStream<'static, Result<Bytes, Status>> {
        if path.ends_with("/Broadcast") {
            return requests
                .then(move |envelope| self.clone().broadcast(envelope))
                .boxed();
        }
        let deliver = move |request| Delivery::new(self.clone(), request).responses();
        requests.take(1).flat_map(deliver).boxed()
    }

    fn fault(&self) -> Option<Fault> {
        let (node, fault) = (*self.orderers.fault.borrow())?;
        (node == self.node).then_some(fault)
    }

    fn height(&self) -> u64 {
        match self.fault() {
            Some(Fault::Lagging(height) | Fault::Censoring(height)) => height,
            Some(Fault::Forging) => FORGED_HEIGHT,
            _ => self.orderers.chain().height(),
        }
    }

    /// Waits while the agent is isolated. Fails if the node is down.
    async fn reach(&mut self) -> Result<(), Status> {
        self.is_isolated
            .wait_for(|is_isolated| !is_isolated)
            .await
            .unwrap();
        self.connect()
            .map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn broadcast(mut self, envelope: Bytes) -> Result<Bytes, Status> {
        let envelope = Opened::open(envelope).unwrap().envelope.into_entry();
        sleep(COMMIT_TIME).await;
        self.reach().await?;
        let (mut chain, fault) = (self.orderers.chain(), self.fault());
        match fault {
            Some(Fault::Censoring(_) | Fault::Forging) => chain.withheld.push(envelope),
            Some(Fault::Refusing | Fault::Withholding | Fault::Falsifying) => {
                if fault == Some(Fault::Falsifying) && !chain.is_bft() {
                    chain.forge(envelope.clone());
                    self.orderers.announce();
                }
                chain.withheld.push(envelope.clone());
                chain.delayed.push(envelope);
            }
            _ if chain.accepts(&envelope) => {
                match fault {
                    Some(Fault::Rewrapping) => _ = chain.rewrap(envelope.clone()),
                    Some(Fault::Misdating) => chain.misdate(envelope.clone()),
                    _ => {}
                }
                chain.order(envelope);
                self.orderers.announce();
            }
            _ => {}
        }
        let status = if fault == Some(Fault::Refusing) {
            Answer::Forbidden
        } else {
            Answer::Success
        };
        let response = BroadcastResponse {
            status: status.into(),
            info: String::new(),
        };
        Ok(response.encode_to_vec().into())
    }
}

impl Delivery {
    fn new(route: Route, request: Bytes) -> Self {
        let seek = SeekInfo::decode(Opened::open(request).unwrap().data).unwrap();
        let number =
            |position: &Option<SeekPosition>| match position.as_ref().and_then(|at| at.r#type.as_ref()) {
                Some(seek_position::Type::Oldest(_)) => route.orderers.pruned_below.lock()[route.node],
                Some(seek_position::Type::Newest(_)) => route.height() - 1,
                Some(seek_position::Type::Specified(at)) => at.number,
                Some(seek_position::Type::NextCommit(_)) | None => route.height(),
            };
        Self {
            next: number(&seek.start),
            last: number(&seek.stop),
            route,
            seek,
        }
    }

    fn responses(self) -> impl Stream<Item = Result<Bytes, Status>> {
        stream::unfold(Some(self), |delivery| async move {
            let mut delivery = delivery?;
            Some(match delivery.next_block().await {
                Ok(Ok(block)) => (Ok(block), Some(delivery)),
                Ok(Err(response)) => {
                    let r#type = Some(deliver_response::Type::Status(response.into()));
                    (Ok(DeliverResponse { r#type }.encode_to_vec().into()), None)
                }
                Err(status) => (Err(status), None),
            })
        })
    }

    /// Returns the next block response, or the final status.
    async fn next_block(&mut self) -> Result<Result<Bytes, Answer>, Status> {
        if self.next > self.last {
            return Ok(Err(Answer::Success));
        }
        let mut changes = self.route.orderers.fault.subscribe();
        loop {
            self.route.reach().await?;
            let pruned = 1..self.route.orderers.pruned_below.lock()[self.route.node];
            let is_missing = self.next >= self.route.height();
            if pruned.contains(&self.next)
                || (is_missing && self.seek.behavior() == SeekBehavior::FailIfNotReady)
            {
                return Ok(Err(Answer::NotFound));
            }
            if !is_missing {
                break;
            }
            changes.changed().await.unwrap();
        }
        let response = self.response();
        if let Some(delay) = self.delay() {
            sleep(delay).await;
        }
        self.next += 1;
        Ok(Ok(response))
    }

    fn delay(&self) -> Option<Duration> {
        let is_stream = self.last == u64::MAX;
        match self.route.fault() {
            Some(Fault::Slow(delay)) => Some(delay),
            Some(Fault::Throttled(delay)) => is_stream.then_some(delay),
            _ => is_stream.then_some(self.route.orderers.block_time),
        }
    }

    fn response(&self) -> Bytes {
        let orderers = &self.route.orderers;
        let chain = orderers.chain();
        let stored = |number: u64| chain.blocks.get(usize::try_from(number).unwrap());
        let has_data = self.seek.content_type() == SeekContentType::Block || self.next == 0;
        if self.route.fault() == Some(Fault::Forging) && self.next > 0 {
            let previous = stored(self.next - 1).map_or_default(|block| *block.hash());
            let (replayed, _) = chain.envelopes[0].clone();
            let forged = block::next(BlockNumber(self.next), &previous, vec![replayed]);
            return block_response(&chain.seal(forged, 1), has_data);
        }
        let response = || block_response(stored(self.next).unwrap(), has_data);
        if has_data {
            return response();
        }
        orderers
            .headers
            .lock()
            .entry(self.next)
            .or_insert_with(response)
            .clone()
    }
}

fn block_response(block: &SealedBlock, has_data: bool) -> Bytes {
    if has_data {
        return [&block.deliver_frame_head()[..], block.bytes()].concat().into();
    }
    let mut header = block.decode().unwrap();
    header.data = None;
    let r#type = Some(deliver_response::Type::Block(header));
    DeliverResponse { r#type }.encode_to_vec().into()
}
