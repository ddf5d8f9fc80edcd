//! Measures the cost of 10,000 contracts by counting operations instead of timing them.

use prost::Message as _;

use super::*;
use crate::arbitrator::resolver::Resolver;
use crate::wire::arbitrator::{Contract, ContractKind};
use state::fold::{Writes, record_key};
use state::modules::settlement::states::channel_id;
use state::modules::settlement::testing::each;
use state::wire::settlement::{Dispute, Lock, Params, PaymentChannel};

const CHANNELS: usize = 40;
const LOCKS: usize = 250;
/// All locks but one expire at this beat.
const LATE: u64 = 1000;
const EARLY: u64 = 3;

/// Builds a payment channel whose only remaining funds are locks payable to Bob.
fn left(pair: &Pair, number: usize) -> (Id, PaymentChannel) {
    let params = Params {
        nonce: Id::copy_from_slice(&number.to_be_bytes()),
        first: each(LOCKS as u64, 0),
        ..pair.params.clone()
    };
    let preimage = |index: usize| {
        let mut preimage = [0; 32];
        preimage[..8].copy_from_slice(&(number * LOCKS + index).to_be_bytes());
        preimage
    };
    let locks: Vec<Lock> = (0..LOCKS)
        .map(|index| {
            let is_early = number == 0 && index == 0;
            lock(
                Part::Leader,
                1,
                preimage(index),
                if is_early { EARLY } else { LATE },
            )
        })
        .collect();
    let ledger = LedgerState {
        version: 1,
        locks: locks.clone(),
        ..params.first_state()
    };
    let dispute = Dispute {
        ledger: Some(ledger),
        paid: true,
        undecided: locks,
        ..Dispute::default()
    };
    let channel = PaymentChannel {
        held: vec![LOCKS as u64],
        params: Some(params.clone()),
        dispute: Some(dispute),
    };
    (channel_id(&params), channel)
}

/// Writes the channels to the state and the logs, as an earlier run would have.
async fn write(parts: &Parts, state: &Store, channels: &[(Id, PaymentChannel)]) {
    let kit = ResolverKit {
        submitter: parts.submitter.clone(),
        state: StateReader::new(parts.replica.clone()),
        preimages: parts.preimages.clone(),
        clock: BeatStream::new(parts.preimages.clone()),
        checkpoint: Checkpoint::new(Arc::new(StoreLog::new(parts.store.clone(), Id::new()))),
        log: Arc::new(StoreLog::new(parts.store.clone(), Id::new())),
        payments: Arc::clone(&parts.payments),
    };
    let record = |(id, channel): &(Id, PaymentChannel)| {
        let key = record_key(settlement::NAME, &[b"chan/", &id[..]].concat());
        (key, Some(channel.encode_to_vec()))
    };
    let records: Writes = channels.iter().map(record).collect();
    state.write(records).await.unwrap();
    for (id, channel) in channels {
        let locks = CommitSet {
            version: 1,
            locks: channel.dispute.clone().unwrap().undecided,
        };
        let resolver = |lock: &Lock| {
            let contract = Contract {
                id: id.clone(),
                kind: ContractKind::IncomingContest.into(),
                lock: Some(lock.clone()),
                ..Contract::default()
            };
            Box::new(Resolver::new(contract, kit.clone())) as Box<dyn ContractResolver>
        };
        let resolvers: Vec<_> = locks.locks.iter().map(resolver).collect();
        let log = StoreLog::new(parts.store.clone(), id.clone());
        log.log_close(&locks, &resolvers).await.unwrap();
        let waiting = ArbitratorState::WaitingFullResolution;
        log.commit_state(waiting).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_contracts_are_checked_only_at_startup() {
    let world = World::new().await;
    let (tasks, client) = (TaskGroup::default(), client(&[world.address]));
    let (state, store) = (crash::open(&Disk::default()), crash::open(&Disk::default()));
    let rules = Rules::default();
    let replica = Replica::start(
        None,
        client.clone(),
        &MATERIAL.genesis,
        rules,
        state.clone(),
        &tasks,
    )
    .unwrap();
    let submitter = Submitter::start(client, replica.clone(), store.clone(), tasks.clone()).unwrap();
    let height = world.orderer.blocks().len() as u64;
    until(|| replica.position().borrow().height == height).await;
    let parts = Parts {
        tasks,
        key: bob(),
        replica: replica.clone(),
        submitter,
        preimages: Preimages::open(store.clone()).unwrap(),
        store,
        payments: Arc::new(Books::default()),
    };
    let channels: Vec<_> = (0..CHANNELS).map(|number| left(&world.pair, number)).collect();
    write(&parts, &state, &channels).await;

    let arbitrator = ChainArbitrator::new(parts.clone());
    arbitrator.start(CancellationToken::new()).await.unwrap();
    let clock = &arbitrator.0.clock;
    let all = CHANNELS * LOCKS + CHANNELS;
    until(|| clock.waiting().0 == all).await;
    assert_eq!(clock.waiting().1, all as u64, "each has looked once");
    assert_eq!(arbitrator.contracts().unwrap().len(), CHANNELS * LOCKS);

    for beat in 1..EARLY {
        world.orderer.append(vec![tick("orderers", beat)]);
    }
    until(|| replica.position().borrow().beat == EARLY - 1).await;
    assert_eq!(clock.woken(), 0, "no contract should be due");
    world.orderer.append(vec![tick("orderers", EARLY)]);
    until(|| clock.waiting().0 == all - 1).await;
    assert_eq!(clock.woken(), 1, "the one that has run out");
    parts.tasks.end().await;
}
