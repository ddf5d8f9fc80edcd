//! Crash tests for submitted messages. The orderer puts each message in a block immediately, but the agent may not see
//! that block.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use prost::Message as _;
use redb::backends::InMemoryBackend;
use sdk::Client;
use tokio::time::{sleep, timeout};

use super::disk::Disk;
use super::{cuts, open};
use crate::fold::{Code, Source as _};
use crate::modules::{Rules, clock, setup};
use crate::replica::Replica;
use crate::store::Store;
use crate::submit::Submitter;
use crate::tasks::TaskGroup;
use crate::testing::{Chain, MATERIAL, client, client_of};
use crate::wire::clock::{ClockMessage, Wake, clock_message};
use crate::wire::replica::Submission;
use crate::wire::setup::{SetupMessage, SignedSetup, setup_message};

const MESSAGES: usize = 3;
const CUTS_MAX: u64 = 30;
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The part of an agent that sends messages.
struct Agent {
    task_group: TaskGroup,
    submitter: Submitter,
}

impl Agent {
    fn start(orderer: SocketAddr, own: &Store) -> Self {
        Self::start_as(client(&[orderer]), own)
    }

    fn start_as(client: Client, own: &Store) -> Self {
        let task_group = TaskGroup::default();
        let state = Store::on(InMemoryBackend::new(), Path::new("state")).unwrap();
        let rules = Rules::default();
        let replica =
            Replica::start(None, client.clone(), &MATERIAL.genesis, rules, state, &task_group).unwrap();
        let submitter = Submitter::start(client, replica, own.clone(), task_group.clone()).unwrap();
        Self {
            task_group,
            submitter,
        }
    }

    /// Submits the messages in sequence, until all are sent or the disk fails.
    async fn submit_all(&self, orderer: &FakeOrderer) {
        for number in 0..MESSAGES {
            let is_sent = async {
                while ordered(orderer).len() <= number {
                    sleep(POLL_INTERVAL).await;
                }
            };
            let (key, message) = (number.to_be_bytes(), message(number));
            tokio::select! {
                submitted = self.submitter.submit(&key, setup::NAME, &message) => {
                    if submitted.is_err() {
                        return;
                    }
                }
                () = is_sent => {}
            }
        }
    }

    async fn wait_until_all_are_in_a_block(&self) {
        while !self.submitter.open().is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Builds a message that has no effect but still gets a result code.
fn message(number: usize) -> SetupMessage {
    let signed = SignedSetup {
        body: Bytes::copy_from_slice(&number.to_be_bytes()),
        ..SignedSetup::default()
    };
    SetupMessage {
        kind: Some(setup_message::Kind::Setup(signed)),
    }
}

/// Returns the envelopes that the orderer received.
fn ordered(orderer: &FakeOrderer) -> Vec<Bytes> {
    let blocks = orderer.blocks();
    let entries = blocks[1..].iter().map(|block| block.decode().unwrap().data);
    entries.flat_map(|data| data.unwrap_or_default().data).collect()
}

/// Returns the pending envelopes stored on the disk.
fn kept(own: &Store) -> Vec<Bytes> {
    let records = own.view().unwrap().scan(b"out/", b"out0", 99).unwrap();
    let read = |value: Vec<u8>| Submission::decode(&value[..]).unwrap().envelope;
    records.into_iter().map(|(_, value)| read(value)).collect()
}

/// Returns the number of disk steps. If `sees_blocks` is false, no message completes before the restart.
async fn play(sees_blocks: bool, cut: Option<u64>) -> u64 {
    let faults = Faults {
        height_max: (!sees_blocks).then_some(1),
        ..Faults::default()
    };
    let genesis = vec![MATERIAL.genesis.clone()];
    let (orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, genesis).await;
    let disk = Disk::default();
    let own = open(&disk);
    let begin = disk.steps();
    if let Some(cut) = cut {
        disk.cut_after(cut);
    }
    let agent = Agent::start(address, &own);
    agent.submit_all(&orderer).await;
    agent.task_group.end().await;
    let steps = disk.steps() - begin;

    let own = open(&disk.survivor(steps));
    let left = kept(&own);
    if !sees_blocks {
        let sent = ordered(&orderer);
        assert!(
            sent.iter().all(|sent| left.contains(sent)),
            "a message was sent before it was persisted"
        );
    }
    let (orderer, address) = orderer.start_replica(Faults::default()).await;
    let agent = Agent::start(address, &own);
    agent.wait_until_all_are_in_a_block().await;
    let sent = ordered(&orderer);
    assert!(
        left.iter().all(|left| sent.contains(left)),
        "a pending message is not in any block"
    );
    assert_eq!(
        kept(&own),
        Vec::<Bytes>::new(),
        "no message should still be pending"
    );
    agent.task_group.end().await;
    steps
}

#[tokio::test]
async fn message_is_durable_before_sending_and_survives_power_loss() {
    for sees_blocks in [false, true] {
        let play_in_time = |cut| timeout(TIMEOUT, play(sees_blocks, cut));
        let steps = play_in_time(None).await.expect("the scenario should complete");
        for cut in cuts(steps, CUTS_MAX) {
            let played = play_in_time(Some(cut)).await;
            assert!(played.is_ok(), "cut {cut}: the scenario timed out");
        }
    }
}

/// Without a new signature, the agent would not recognise the messages in blocks and would resend them forever.
#[tokio::test]
async fn pending_messages_are_signed_again_after_certificate_change() {
    let faults = Faults {
        height_max: Some(1),
        ..Faults::default()
    };
    let genesis = vec![MATERIAL.genesis.clone()];
    let (orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, genesis).await;
    let own = open(&Disk::default());
    let agent = Agent::start(address, &own);
    agent.submit_all(&orderer).await;
    agent.task_group.end().await;
    assert_eq!(kept(&own).len(), MESSAGES);
    let (_orderer, address) = orderer.start_replica(Faults::default()).await;
    let agent = Agent::start_as(client_of("bank", &[address]), &own);
    let done = timeout(TIMEOUT, agent.wait_until_all_are_in_a_block()).await;
    done.expect("all messages should be included in a block");
    agent.task_group.end().await;
}

/// The agent has not read any block yet, so the channel's rules version is unknown to it.
#[tokio::test]
async fn message_signed_for_older_rules_is_signed_again() {
    let blocks = Chain::new(Rules::default()).sealed();
    let (_orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
    let agent = Agent::start(address, &open(&Disk::default()));
    let message = ClockMessage {
        kind: Some(clock_message::Kind::Wake(Wake { until_beat: 20 })),
    };
    let submitted = agent.submitter.submit(b"wake", clock::NAME, &message);
    let code = timeout(TIMEOUT, submitted)
        .await
        .expect("the message should be included in a block");
    assert_eq!(code.unwrap(), Code::Ok);
    agent.task_group.end().await;
}
