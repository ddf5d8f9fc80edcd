//! Tests agents with listeners, using a fake orderer that puts each envelope into its own block.

mod crashes;
mod events;
mod manager;
mod overview;
mod voting;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use prost::Message;
use tokio::time::{sleep, timeout};

use super::Listeners;
use state::crash::disk::Disk;
use state::crash::open;
use state::fold::Code;
use state::modules::Rules;
use state::modules::resolution::testing::setup;
use state::modules::resolution::{Types, cast, done_in, id_of};
use state::replica::Replica;
use state::submit::Submitter;
use state::tasks::TaskGroup;
use state::testing::{Chain, MATERIAL, client_of};
use state::wire::resolution::Cast;
use state::wire::setup::Setup;

/// Length of a beat in milliseconds. A lost message is resent after two beats.
const INTERVAL: u64 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const TIMEOUT: Duration = Duration::from_mins(3);

async fn until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TIMEOUT, wait)
        .await
        .expect("the condition should become true");
}

struct Channel {
    chain: Chain,
    orderer: Arc<FakeOrderer>,
    address: SocketAddr,
}

impl Channel {
    /// Creates a channel with these voters.
    async fn new(faults: Faults, voters: &[(&str, u64)]) -> Self {
        let mut chain = Chain::bare(Rules::default());
        assert_eq!(chain.activate(&Self::setup(&chain, 1, voters)), Code::Ok);
        let (orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, chain.sealed()).await;
        Self {
            chain,
            orderer,
            address,
        }
    }

    fn setup(chain: &Chain, sequence: u64, voters: &[(&str, u64)]) -> Setup {
        Setup {
            sequence,
            from_block: 0,
            interval_ms: INTERVAL,
            ..setup(chain, voters)
        }
    }

    /// Replaces the voters. `sequence` is the sequence number of the new setup.
    fn set_voters(&self, sequence: u64, voters: &[(&str, u64)]) {
        let setup = Self::setup(&self.chain, sequence, voters);
        self.orderer.append(vec![self.chain.signed_setup(&setup)]);
        self.orderer.append(Vec::new());
    }

    /// Switches to another orderer of the same chain.
    async fn other_orderer(&mut self, faults: Faults) {
        (self.orderer, self.address) = self.orderer.start_replica(faults).await;
    }

    /// Starts an agent and waits until it has read the voters.
    async fn agent(&self, organisation: &'static str, disk: Disk) -> Agent {
        let (task_group, client, own) = (
            TaskGroup::default(),
            client_of(organisation, &[self.address]),
            open(&disk),
        );
        let (state, rules) = (open(&Disk::default()), Rules::default());
        let replica =
            Replica::start(None, client.clone(), &MATERIAL.genesis, rules, state, &task_group).unwrap();
        let submitter =
            Submitter::start(client.clone(), replica.clone(), own.clone(), task_group.clone()).unwrap();
        let parts = (&replica, &submitter, own);
        let listeners = Listeners::start(&task_group, organisation, client, parts, Types::default()).unwrap();
        let position = replica.position();
        until(|| position.borrow().height > 2).await;
        Agent {
            organisation,
            disk,
            task_group,
            replica,
            submitter,
            listeners,
        }
    }

    /// Restarts an agent from the data that survived on its disk.
    async fn restart(&self, agent: Agent) -> Agent {
        agent.task_group.end().await;
        self.agent(agent.organisation, agent.disk.survivor(1)).await
    }
}

struct Agent {
    organisation: &'static str,
    disk: Disk,
    task_group: TaskGroup,
    replica: Replica,
    submitter: Submitter,
    listeners: Listeners,
}

impl Agent {
    fn is_done(&self, kind: &str, body: &impl Message) -> bool {
        let id = id_of(kind, &body.encode_to_vec());
        let done = self.replica.read(|state| done_in(state, &id));
        done.unwrap().is_some()
    }

    /// Returns this organisation's latest vote as recorded on the channel.
    fn cast(&self, kind: &str, body: &impl Message) -> Cast {
        let id = id_of(kind, &body.encode_to_vec());
        let cast = self.replica.read(|state| cast(state, &id, self.organisation));
        cast.unwrap()
    }
}
