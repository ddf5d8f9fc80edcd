//! The same blocks produce the same records regardless of batching, restarts, power cuts and the source orderer.

use bytes::Bytes;
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use prost::Message as _;
use tokio::time::timeout;

use super::*;
use crate::crash::disk::Disk;
use crate::crash::{cuts, open};
use crate::fold::{BlockCtx, Code, Message, Module, Source as _};
use crate::modules::settlement::testing::{Pair, W, alice, bob};
use crate::modules::{Assets, Clock, Setups, asset, clock};
use crate::submit::Submitter;
use crate::testing::{Chain, EURO, MATERIAL, client, client_of, envelope, next_block, signer};
use crate::wire::asset::{AssetMessage, Issue, asset_message};
use crate::wire::clock::{ClockMessage, Tick, Wake, clock_message};
use crate::wire::replica::Submission;
use crate::wire::settlement::Part;
use crate::wire::setup::Setup;

const CUTS_MAX: u64 = 60;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Builds a chain in which two members are funded and one closes a payment channel unilaterally. One message has an
/// invalid signature.
pub(super) fn chain() -> Chain {
    let mut chain = Chain::new(Rules::default());
    for key in [alice(), bob()] {
        chain.issue(key.account(), 50);
    }
    let mut pair = Pair::new(&chain, [alice(), alice()]);
    pair.params.follower = bob().account().to_bytes();
    assert_eq!(pair.open(&mut chain), Code::BadSignature);
    pair.keys[1] = bob();
    assert_eq!(pair.open(&mut chain), Code::Ok);
    chain.wait_until(2);
    let newest = pair.state(1, 5, 15);
    let closed = pair.register(&mut chain, Some(Part::Leader), Some(&newest), Vec::new());
    assert_eq!(closed, Code::Ok);
    chain.wait_until(2 + W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    chain
}

/// Creates an applier with a small part size, so that one call writes several parts.
pub(super) fn new_applier(store: &Store, rules: Rules) -> BlockApplier {
    let own = signer("bank").creator().clone();
    let mut applier = BlockApplier::open(store.clone(), &MATERIAL.genesis, rules, own).unwrap();
    applier.part_bytes = 4 << 10;
    applier
}

/// Applies the missing blocks in batches of `together` blocks.
async fn fold_on(store: &Store, blocks: &[SealedBlock], together: usize) -> Result<(), ReplicaError> {
    let mut applier = new_applier(store, Rules::default());
    let folded = usize::try_from(applier.position().height).unwrap();
    for blocks in blocks[folded..].chunks(together) {
        applier.take(blocks.to_vec()).await?;
    }
    Ok(())
}

fn records(store: &Store) -> Vec<(Vec<u8>, Vec<u8>)> {
    store.view().unwrap().scan(b"", &[0xff], usize::MAX).unwrap()
}

fn tip(store: &Store) -> Tip {
    read_tip(store, &store.view().unwrap()).unwrap()
}

/// Creates a replica that follows no orderer.
fn idle_replica(store: &Store, position: watch::Receiver<Position>) -> Replica {
    Replica {
        account: None,
        changes: RecentChanges::default(),
        store: store.clone(),
        channel: ChannelTag(*MATERIAL.genesis.hash()),
        gate: Gate::new(
            client(&[([127, 0, 0, 1], 1).into()]),
            store.clone(),
            position.clone(),
        ),
        position,
    }
}

#[tokio::test]
async fn corrupt_record_stops_the_agent() {
    let blocks = chain().sealed();
    let store = open(&Disk::default());
    fold_on(&store, &blocks, 5).await.unwrap();
    let corruption = |key: Vec<u8>| store.write(Writes::from([(key, Some(vec![0xff]))]));
    corruption(event_key(0)).await.unwrap();
    let replica = idle_replica(
        &store,
        watch::channel(new_applier(&store, Rules::default()).position()).1,
    );
    let error_text = replica.events(0, 9).unwrap_err().to_string();
    assert!(
        error_text.contains("state rebuild` to recreate state.redb"),
        "{error_text}"
    );
    assert!(!replica.events(1, 9).unwrap().is_empty());
    corruption(applier::TIP.to_vec()).await.unwrap();
    let own = signer("bank").creator().clone();
    let opened = BlockApplier::open(store, &MATERIAL.genesis, Rules::default(), own);
    assert!(matches!(opened, Err(ReplicaError::Store(_))));
}

/// A message's result code is written shortly before the position reports the newer rules under which it was applied.
#[tokio::test]
async fn outdated_message_is_resigned_before_the_position_updates() {
    let kind = Some(clock_message::Kind::Wake(Wake { until_beat: 20 }));
    let data = Bytes::from(ClockMessage { kind }.encode_to_vec());
    let signed = signer("bank").message(clock::NAME, data.clone());
    let mut chain = Chain::new(Rules::default());
    assert_eq!(chain.send(vec![signed.bytes.clone()]), [Code::BadSignature]);
    let blocks = chain.sealed();
    let store = open(&Disk::default());
    let (position, seen) = watch::channel(new_applier(&store, Rules::default()).position());
    fold_on(&store, &blocks, blocks.len()).await.unwrap();
    let replica = idle_replica(&store, seen);

    let left = Submission {
        module: clock::NAME.to_owned(),
        data,
        envelope: signed.bytes,
        tx_id: Bytes::copy_from_slice(signed.tx_id.as_bytes()),
        earlier_tx_ids: Vec::new(),
    };
    let own = open(&Disk::default());
    let key = [b"out/", CHANNEL.as_bytes(), b"/wake"].concat();
    let write = Writes::from([(key, Some(left.encode_to_vec()))]);
    own.write(write).await.unwrap();
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
    let (before, task_group) = (orderer.blocks().len(), TaskGroup::default());
    let client = client_of("bank", &[address]);
    let submitter = Submitter::start(client, replica, own, task_group.clone()).unwrap();
    let is_sent = async {
        while orderer.blocks().len() == before {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(TIMEOUT, is_sent).await.expect("the message is resent");
    assert_eq!(submitter.open().len(), 1);
    task_group.end().await;
    drop(position);
}

#[tokio::test]
async fn records_are_independent_of_batching_and_restarts() {
    let chain = chain();
    let blocks = chain.sealed();
    let mut found = Vec::new();
    for together in [1, 2, 7, blocks.len()] {
        let store = open(&Disk::default());
        for blocks in blocks.chunks(together) {
            new_applier(&store, Rules::default())
                .take(blocks.to_vec())
                .await
                .unwrap();
        }
        found.push(records(&store));
    }
    assert!(found.windows(2).all(|two| two[0] == two[1]));
    let state = found.remove(0).into_iter();
    let state = state.filter(|(key, _)| b"sd".contains(&key[0]));
    assert!(state.eq(chain.state), "the state matches the fold");
}

#[tokio::test]
async fn blocks_lost_in_a_power_cut_are_reapplied_identically() {
    let blocks = chain().sealed();
    let disk = Disk::default();
    let store = open(&disk);
    let begin = disk.steps();
    fold_on(&store, &blocks, 3).await.unwrap();
    let expected = records(&store);
    for cut in cuts(disk.steps() - begin, CUTS_MAX) {
        let disk = Disk::default();
        let store = open(&disk);
        disk.cut_after(cut);
        drop(fold_on(&store, &blocks, 3).await); // runs until the power cut
        let store = open(&disk.survivor(cut));
        fold_on(&store, &blocks, 2).await.unwrap();
        assert!(records(&store) == expected, "cut {cut}: other records");
    }
}

#[tokio::test]
async fn reader_fails_over_when_an_orderer_disconnects_or_withholds() {
    let blocks = chain().sealed();
    let expected = open(&Disk::default());
    fold_on(&expected, &blocks, blocks.len()).await.unwrap();
    let breaks_off = Faults {
        break_deliver_after: Some(3),
        ..Faults::default()
    };
    let withholds = Faults {
        height_max: Some(8),
        ..Faults::default()
    };
    for faults in [breaks_off, withholds] {
        let (first, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, blocks.clone()).await;
        let (_second, other) = first.start_replica(Faults::default()).await;
        let (store, task_group) = (open(&Disk::default()), TaskGroup::default());
        let (client, rules) = (client(&[address, other]), Rules::default());
        let replica =
            Replica::start(None, client, &MATERIAL.genesis, rules, store.clone(), &task_group).unwrap();
        let mut position = replica.position();
        let exists = position.wait_for(|position| position.height == blocks.len() as u64);
        let exists = timeout(TIMEOUT, exists)
            .await
            .expect("the replica continues with another orderer")
            .is_ok();
        assert!(exists, "the replica has ended");
        assert_eq!(tip(&store), tip(&expected));
        task_group.end().await;
    }
}

#[tokio::test]
async fn reader_leaves_an_orderer_whose_blocks_only_trickle() {
    const BACKLOG: u64 = 1000;
    let start = || FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, vec![MATERIAL.genesis.clone()]);
    let ((slow, first), (fast, second)) = (start().await, start().await);
    let (store, task_group) = (open(&Disk::default()), TaskGroup::default());
    // Add blocks often enough that the stream never goes idle.
    task_group.spawn(async move {
        loop {
            slow.append(Vec::new());
            sleep(Duration::from_millis(50)).await;
        }
    });
    (0..BACKLOG).for_each(|_| fast.append(Vec::new()));
    let client = client(&[first, second]);
    let replica = Replica::start(
        None,
        client,
        &MATERIAL.genesis,
        Rules::default(),
        store,
        &task_group,
    )
    .unwrap();
    let mut position = replica.position();
    let caught_up = timeout(TIMEOUT, position.wait_for(|position| position.height > BACKLOG));
    drop(caught_up.await.expect("the reader switches orderers").unwrap());
    task_group.end().await;
}

#[tokio::test]
async fn gate_opens_although_one_orderer_drops_messages_and_hides_blocks() {
    let blocks = chain().sealed();
    let hides = Faults {
        height_max: Some(blocks.len()),
        ..Faults::default()
    };
    let (_byzantine, first) = FakeOrderer::start_with_blocks(hides, CHANNEL, blocks.clone()).await;
    let (honest, second) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
    let (_, third) = honest.start_replica(Faults::default()).await;
    let (client, task_group) = (client(&[first, second, third]), TaskGroup::default());
    let [state, own] = [(); 2].map(|()| open(&Disk::default()));
    let replica = Replica::start(
        None,
        client.clone(),
        &MATERIAL.genesis,
        Rules::default(),
        state,
        &task_group,
    )
    .unwrap();
    timeout(TIMEOUT, replica.catch_up(&client))
        .await
        .expect("the replica catches up");
    let submitter = Submitter::start(client, replica, own, task_group.clone()).unwrap();
    timeout(TIMEOUT, submitter.gate().opened())
        .await
        .expect("the probe returns");
    task_group.end().await;
}

#[tokio::test]
async fn conflicting_block_is_reported_and_changes_nothing() {
    let blocks = chain().sealed();
    let store = open(&Disk::default());
    let mut applier = new_applier(&store, Rules::default());
    applier.take(blocks[..5].to_vec()).await.unwrap();
    let before = records(&store);
    let second = next_block(&blocks[3], Vec::new());
    assert_ne!(second.hash(), blocks[4].hash());
    let behind_it = next_block(&second, Vec::new());
    let refused = applier.take(vec![behind_it]).await.unwrap_err();
    assert!(
        matches!(refused, ReplicaError::OtherChain { number: 5 }),
        "{refused}"
    );
    assert!(records(&store) == before);
    applier.take(blocks[5..].to_vec()).await.unwrap();
}

#[tokio::test]
async fn missing_module_is_reported_and_stops_the_agent() {
    let blocks = chain().sealed();
    let store = open(&Disk::default());
    let rules = Rules::none().with(Setups).with(Clock).with(Assets);
    let stopped = new_applier(&store, rules).take(blocks.clone()).await.unwrap_err();
    let error_text = stopped.to_string();
    assert!(
        error_text.contains("from block 2 on") && error_text.contains("`settlement`"),
        "{error_text}"
    );
    assert_eq!(tip(&store).height, 2);
    fold_on(&store, &blocks, 5)
        .await
        .expect("a newer program resumes");
}

#[tokio::test]
async fn missing_rules_are_reported_when_the_setup_is_read() {
    let mut chain = Chain::new(Rules::default());
    let mut next = chain.setup();
    (next.sequence, next.from_block) = (2, chain.height + 3);
    next.modules.push(crate::wire::setup::Module {
        name: "votes".to_owned(),
        version: 3,
    });
    let setup = chain.signed_setup(&next);
    assert_eq!(chain.send(vec![setup]), [Code::Ok]);
    let store = open(&Disk::default());
    let mut agent = new_applier(&store, Rules::default());
    agent.take(chain.sealed()).await.unwrap();
    let missing = |agent: &BlockApplier| agent.position().lacks.unwrap_or_default();
    assert!(missing(&agent).contains("version 3 of the rules for `votes`"));
    assert!(missing(&agent).contains(&format!("from block {} on", next.from_block)));
    assert_eq!(missing(&new_applier(&store, Rules::default())), missing(&agent));
}

/// A faulty `asset` module that writes one extra record, starting at this block.
struct OtherAssets(u64);

impl Module for OtherAssets {
    fn name(&self) -> &'static str {
        asset::NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let code = Assets.apply(state, message, block);
        if code == Code::Ok && block.number >= self.0 {
            state.write(b"more", &1u64);
        }
        code
    }
}

/// Agents that follow one chain. The first one ticks for all honest organisations.
struct Agents {
    newest: SealedBlock,
    all: Vec<(Store, BlockApplier)>,
}

impl Agents {
    /// Creates agents with a setup that is active from block 2.
    async fn new(setup: impl FnOnce(&mut Setup), rules: Vec<Rules>) -> Self {
        let agent = |rules| {
            let store = open(&Disk::default());
            let applier = new_applier(&store, rules);
            (store, applier)
        };
        let mut agents = Self {
            newest: MATERIAL.genesis.clone(),
            all: rules.into_iter().map(agent).collect(),
        };
        for (_, applier) in &mut agents.all {
            applier.take(vec![MATERIAL.genesis.clone()]).await.unwrap();
        }
        let chain = Chain::bare(Rules::default());
        let mut first = chain.setup();
        setup(&mut first);
        agents.fold(vec![chain.signed_setup(&first)]).await;
        agents.fold(Vec::new()).await;
        agents
    }

    async fn fold(&mut self, envelopes: Vec<Bytes>) {
        self.newest = next_block(&self.newest, envelopes);
        for (_, applier) in &mut self.all {
            applier.take(vec![self.newest.clone()]).await.unwrap();
        }
    }

    async fn issue(&mut self, number: u64) {
        let issue = Issue {
            asset: EURO.to_owned(),
            number,
            account: alice().account().to_bytes(),
            amount: 5,
        };
        let kind = Some(asset_message::Kind::Issue(issue));
        let message = envelope("bank", asset::NAME, &AssetMessage { kind });
        self.fold(vec![message]).await;
    }

    /// Ticks for these organisations in one block, with the given digests, or the correct ones if `None`.
    async fn tick(&mut self, organisations: &[&str], digests: Option<Vec<Digest>>) {
        let tip = tip(&self.all[0].0);
        let tick = Tick {
            beat: tip.beat + 1,
            digests: digests.unwrap_or(tip.beat_digests),
        };
        let kind = Some(clock_message::Kind::Tick(tick));
        let message = ClockMessage { kind };
        let ticks = organisations.iter();
        let ticks = ticks.map(|organisation| envelope(organisation, clock::NAME, &message));
        self.fold(ticks.collect()).await;
    }

    fn difference(&self, agent: usize) -> Option<Difference> {
        self.all[agent].1.position().difference
    }
}

#[tokio::test]
async fn diverged_agent_reports_the_module_and_blocks() {
    let rules = vec![Rules::default(), Rules::default().with(OtherAssets(7))];
    let mut agents = Agents::new(|_| {}, rules).await;
    agents.issue(0).await; // block 3
    agents.tick(&["orderers"], None).await;
    agents.tick(&["orderers"], None).await; // block 5: the state of block 4 matches
    agents.fold(Vec::new()).await;
    agents.issue(1).await; // block 7: the divergence starts
    agents.tick(&["orderers"], None).await; // block 8: the state of block 5 matches
    assert_eq!(agents.difference(1), None);
    agents.tick(&["orderers"], None).await; // the state of block 8 differs
    let expected = Difference {
        module: asset::NAME.to_owned(),
        blocks: (6, 8),
    };
    assert_eq!(agents.difference(1), Some(expected));
    assert_eq!(agents.difference(0), None);
}

#[tokio::test]
async fn one_dishonest_ticker_of_three_causes_no_false_divergence() {
    let three = |setup: &mut Setup| setup.tickers = ["bank", "north", "south"].map(str::to_owned).into();
    let mut agents = Agents::new(three, vec![Rules::default()]).await;
    agents.issue(0).await;
    agents.tick(&["bank", "north"], None).await;
    let wrong_digest = Digest {
        module: asset::NAME.to_owned(),
        digest: Bytes::from_static(b"another"),
    };
    agents.tick(&["south"], Some(vec![wrong_digest; 5])).await;
    agents.tick(&["bank"], None).await;
    assert_eq!(tip(&agents.all[0].0).beat, 2);
    assert_eq!(agents.difference(0), None);
}
