//! A faulty BFT member, which replaces one node of a test cluster and has that node's keys.
//!
//! ```text
//! nodes, clients ──> server ──> replica (one per channel) ──> forge ──> mutate ──> link ──> nodes
//!                      └──> source: late, altered and foreign blocks
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `replica` | enough of the protocol to vote, to start a view and to lead it |
//! | `forge` | valid messages for the current chain, built with the production codecs |
//! | `noise` | floods of valid and mutated messages |
//! | `mutate`, `schema` | changes to any field that the Protobuf descriptors list |
//! | `server`, `source` | the gRPC services |
//! | `link`, `grpc` | streams to the nodes; message framing |

mod forge;
mod grpc;
mod link;
mod mutate;
mod noise;
mod replica;
mod schema;
mod server;
mod source;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::msp_folder;
use identity::SigningIdentity;
use protos::ChannelId;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use sdk::Target;
use sdk::envelope::EnvelopeSigner;
use tests::fixture::cluster::Cluster;
use tests::fixture::cluster::bft_chain::NodeKeys;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::nodes::Checked;
use crate::workload::Workload;
pub(crate) use mutate::{Mutation, Size};
use replica::{Input, Replica};

pub(crate) const MSP_ID: &str = "OrdererMSP";
const INPUTS_MAX: usize = 1024;
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// The member's conduct in the consensus protocol. Its responses to Deliver and Broadcast are always unreliable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    /// Votes for every proposal.
    Vote,
    /// Delays its messages, and proposes one request at a time.
    Delay,
    /// Floods the others with well-formed messages.
    Flood,
    /// Mutates some of its messages, differently for each receiver, and floods the others with mutated messages.
    Mutate(Mutation),
    /// As leader, shows mutated proposals to one member, and sends those that get its vote to the others. A single
    /// complaint does not replace a leader, so it has many attempts.
    Probe(Probe),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Probe {
    pub(crate) mutation: Mutation,
    pub(crate) layer: Layer,
    pub(crate) size: Size,
}

/// The mutated part of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layer {
    /// A transaction or config entry.
    Entry,
    /// The block and the message around the entry.
    Message,
}

pub(crate) struct FaultyMember {
    /// A separate runtime, so that the member does not block the clients' tasks. `None` only during the drop.
    runtime: Option<Runtime>,
    /// Tasks that end only by a panic.
    tasks: JoinSet<()>,
    shared: Arc<Shared>,
    rng: StdRng,
}

struct Shared {
    node: usize,
    keys: NodeKeys,
    identity: Arc<SigningIdentity>,
    administrator: forge::Administrator,
    /// The correct nodes.
    peers: BTreeMap<usize, Target>,
    raft: ChannelId,
    inboxes: Mutex<BTreeMap<String, mpsc::Sender<Input>>>,
    counts: Mutex<BTreeMap<&'static str, usize>>,
}

impl FaultyMember {
    /// Listens on the address of `node`, whose process must not be running.
    pub(crate) fn start(cluster: &Cluster, node: usize, raft: &ChannelId, mut rng: StdRng) -> Self {
        let identity = || msp_folder::signing_identity(&cluster.node_msp(node), MSP_ID).expect("an identity");
        let member = &cluster.members[node];
        let target = |peer| Target {
            tls: Some(member.tls_files().client()),
            ..cluster.target(peer)
        };
        let peers = cluster.all().into_iter().filter(|peer| *peer != node);
        let shared = Arc::new(Shared {
            node,
            keys: NodeKeys(identity()),
            identity: Arc::new(identity()),
            administrator: forge::Administrator::new(cluster),
            peers: peers.map(|peer| (peer, target(peer))).collect(),
            raft: raft.clone(),
            inboxes: Mutex::default(),
            counts: Mutex::default(),
        });
        let (runtime, mut tasks) = (Runtime::new().expect("a runtime"), JoinSet::new());
        let server = server::listen(member, shared.clone(), StdRng::from_rng(&mut rng));
        tasks.spawn_on(server, runtime.handle());
        Self {
            runtime: Some(runtime),
            tasks,
            shared,
            rng,
        }
    }

    pub(crate) fn join(&mut self, workload: &Workload, behaviour: Behaviour) {
        let _context = self.runtime.as_ref().map(Runtime::enter);
        let (shared, channel) = (&self.shared, &workload.channel);
        let (inbox, inputs) = mpsc::channel(INPUTS_MAX);
        shared
            .inboxes
            .lock()
            .expect("the inboxes")
            .insert(channel.to_string(), inbox.clone());
        let replica = Replica::new(shared, workload, behaviour, StdRng::from_rng(&mut self.rng));
        self.tasks.spawn(replica.run(inputs));
        self.tasks
            .spawn(source::follow(shared.clone(), channel.clone(), inbox));
        if !matches!(behaviour, Behaviour::Probe(_)) {
            self.tasks.spawn(source::plant(shared.clone(), channel.clone()));
        }
    }

    pub(crate) fn count(&self, event: &str) -> usize {
        self.shared
            .counts
            .lock()
            .expect("the counts")
            .get(event)
            .copied()
            .unwrap_or(0)
    }

    /// Returns a summary of the member's actions. Fails if the member has crashed, which would void the case.
    pub(crate) fn stop(mut self) -> Checked<String> {
        match self.tasks.try_join_next() {
            Some(ended) => Err(format!("a task of the faulty member ended with {ended:?}")),
            None => Ok(format!("{:?}", self.shared.counts.lock().expect("the counts"))),
        }
    }
}

impl Drop for FaultyMember {
    /// Returns when the address is free again.
    fn drop(&mut self) {
        tokio::task::block_in_place(|| drop(self.runtime.take()));
    }
}

impl Shared {
    fn signer(&self, channel: &ChannelId) -> EnvelopeSigner {
        EnvelopeSigner::new(self.identity.clone(), channel.clone())
    }

    fn inbox(&self, channel: &str) -> Option<mpsc::Sender<Input>> {
        self.inboxes.lock().expect("the inboxes").get(channel).cloned()
    }

    fn count(&self, event: &'static str) {
        *self.counts.lock().expect("the counts").entry(event).or_default() += 1;
    }
}
