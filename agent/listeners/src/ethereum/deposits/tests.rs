//! Tests a listener against reorganisations, lagging, limited and Byzantine providers, and agent crashes.

use std::collections::BTreeSet;
use std::time::Instant;

use parking_lot::Mutex;

use super::*;
use crate::testing::Disk;

/// A block: its fork, and the numbers of its deposits.
type Block = (u8, Vec<u8>);

/// A chain as seen by one honest provider and several faulty ones.
#[derive(Clone, Default)]
struct World(Arc<Mutex<ProviderView>>);

#[derive(Default)]
struct ProviderView {
    blocks: Vec<Block>,
    /// Maximum number of blocks per query; larger queries are refused.
    limit: u64,
    /// The first provider adds a fake deposit to every response.
    has_byzantine_provider: bool,
    /// The second provider is offline.
    has_silent: bool,
    /// Number of blocks by which all providers but the first lag.
    lag: u64,
    questions: usize,
}

fn deposit(number: u8) -> ChainEvent {
    ChainEvent::Deposited(Deposit {
        transaction: B256::repeat_byte(number),
        position: 0,
        account: B256::repeat_byte(0xaa),
        amount: u64::from(number),
    })
}

impl ProviderView {
    /// Returns a hash that depends on all preceding blocks.
    fn hash(&self, end: usize) -> B256 {
        let forks: Vec<u8> = self.blocks[..end].iter().map(|(fork, _)| *fork).collect();
        alloy_primitives::keccak256(forks)
    }

    fn show(&self, first: u64, last: u64) -> Result<Blocks, ProviderError> {
        if last - first >= self.limit {
            return Err(ProviderError::Refused("too many blocks".to_owned()));
        }
        let (from, to) = (
            usize::try_from(first).unwrap(),
            usize::try_from(last).unwrap() + 1,
        );
        let deposits = self.blocks[from..to].iter().flat_map(|(_, deposits)| deposits);
        Ok(Blocks {
            first,
            last,
            before: self.hash(from),
            end: self.hash(to),
            events: deposits.map(|number| deposit(*number)).collect(),
        })
    }
}

impl Chain for World {
    async fn heads(&self) -> Vec<Result<u64, ProviderError>> {
        let view = self.0.lock();
        let newest = view.blocks.len() as u64 - 1;
        let others = newest - view.lag;
        vec![
            Ok(newest + 5 * u64::from(view.has_byzantine_provider)),
            Ok(others),
            Ok(others),
        ]
    }

    async fn blocks(&self, first: u64, last: u64) -> Vec<Result<Blocks, ProviderError>> {
        let mut view = self.0.lock();
        view.questions += 1;
        let good = view.show(first, last);
        let mut first_one = good.clone();
        if let (true, Ok(blocks)) = (view.has_byzantine_provider, &mut first_one) {
            blocks.events.push(deposit(0xff));
        }
        let second_one = if view.has_silent {
            Err(ProviderError::Silent("off".to_owned()))
        } else {
            good.clone()
        };
        vec![first_one, second_one, good]
    }
}

impl World {
    /// Creates blocks on fork 0 with one deposit each, numbered from 1.
    fn with_blocks(count: u8) -> Self {
        let world = Self::default();
        {
            let mut view = world.0.lock();
            view.blocks = (0..count).map(|number| (0, vec![number + 1])).collect();
            view.limit = u64::MAX;
        }
        world
    }

    /// Replaces the last `depth` blocks with blocks of another fork.
    fn reorganise(&self, depth: usize, fork: u8, blocks: &[&[u8]]) {
        let mut view = self.0.lock();
        let kept = view.blocks.len() - depth;
        view.blocks.truncate(kept);
        let new = blocks.iter().map(|deposits| (fork, deposits.to_vec()));
        view.blocks.extend(new);
    }

    async fn listener(&self, disk: &Arc<Disk>) -> Result<Deposits<Self>, EventError> {
        self.listener_from(disk, Start::default()).await
    }

    async fn listener_from(&self, disk: &Arc<Disk>, start: Start) -> Result<Deposits<Self>, EventError> {
        let escrow = Escrow {
            asset: "eth".to_owned(),
            contract: OutsideContract {
                chain_id: 1,
                address: [7; 20],
                channel: None,
            },
        };
        let names = ["a", "b", "c"].map(str::to_owned).into();
        let disk: Arc<dyn EventStore> = Arc::<Disk>::clone(disk);
        Deposits::open(escrow, self.clone(), names, disk, start, Progress::default()).await
    }
}

/// Returns the numbers of the deposits that the listener currently votes for.
fn wanted(disk: &Disk) -> Vec<u64> {
    let wanted = disk.wanted();
    let amount = |(kind, body): &(String, Vec<u8>)| {
        assert_eq!(kind, CREDIT_ACCOUNT);
        CreditAccount::decode(&body[..]).unwrap().amount
    };
    let amounts = wanted.iter().map(amount);
    let amounts: BTreeSet<u64> = amounts.collect();
    assert_eq!(amounts.len(), wanted.len());
    amounts.into_iter().collect()
}

#[tokio::test]
async fn each_deposit_is_reported_once_across_restarts() {
    let (world, disk) = (World::with_blocks(5), Arc::<Disk>::default());
    for count in [5, 8] {
        let mut listener = world.listener(&disk).await.unwrap();
        listener.catch_up().await.unwrap();
        assert_eq!(wanted(&disk), (1..=count).collect::<Vec<_>>());
        assert!(listener.seen().borrow().is_current);
        world.reorganise(0, 0, &[&[6], &[7], &[8]]);
    }
    let questions = world.0.lock().questions;
    assert_eq!(questions, 2);
}

#[tokio::test]
async fn deposits_removed_by_reorganisation_are_retracted() {
    let (world, disk) = (World::with_blocks(0), Arc::<Disk>::default());
    let mut listener = world.listener(&disk).await.unwrap();
    for number in 1..=6 {
        world.reorganise(0, 0, &[&[number]]);
        listener.catch_up().await.unwrap();
    }
    // Of 4, 5 and 6, only 5 reappears, in a different block.
    world.reorganise(3, 1, &[&[], &[7, 5], &[], &[8]]);
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [1, 2, 3, 5, 7, 8]);
    world.reorganise(2, 2, &[&[6], &[], &[]]);
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [1, 2, 3, 5, 6, 7]);
}

#[tokio::test]
async fn one_faulty_provider_is_tolerated_but_two_stall() {
    let (world, disk) = (World::with_blocks(5), Arc::<Disk>::default());
    let mut listener = world.listener(&disk).await.unwrap();
    world.0.lock().has_byzantine_provider = true;
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [1, 2, 3, 4, 5]);
    world.0.lock().has_silent = true;
    world.reorganise(0, 0, &[&[6]]);
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [1, 2, 3, 4, 5]);
    assert!(!listener.seen().borrow().is_current);
    world.0.lock().has_byzantine_provider = false;
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [1, 2, 3, 4, 5, 6]);
    assert!(listener.seen().borrow().is_current);
}

/// The blocks cannot be verified, so the listener postpones them and raises a warning.
#[tokio::test]
async fn blocks_from_a_single_provider_are_not_read() {
    let (world, disk) = (World::with_blocks(60), Arc::<Disk>::default());
    world.0.lock().lag = 50;
    let mut listener = world.listener(&disk).await.unwrap();
    let opened = Instant::now();
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk).len(), 10);
    let progress = listener.progress.clone();
    let lag = |name| format!("provider {name} is 50 blocks behind provider a");
    assert_eq!(progress.warnings(), ["b", "c"].map(lag));
    let since = opened.elapsed();
    assert!(progress.behind() >= Some(since), "not all was read");
    world.0.lock().lag = 0;
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk).len(), 60);
    assert!(progress.warnings().is_empty());
    let behind = progress.behind();
    assert!(behind < Some(opened.elapsed()), "all was read");
}

/// Rereading is needed, for example, after all providers have omitted some deposits.
#[tokio::test]
async fn read_again_setting_rereads_blocks_once() {
    let (world, disk) = (World::with_blocks(0), Arc::<Disk>::default());
    world.reorganise(0, 0, &[&[1], &[], &[], &[4]]);
    world.listener(&disk).await.unwrap().catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [1, 4]);
    world.0.lock().blocks[2].1.push(3);
    let again = Start {
        again_from: Some(1),
        ..Start::default()
    };
    for questions in [2, 2] {
        let mut listener = world.listener_from(&disk, again).await.unwrap();
        listener.catch_up().await.unwrap();
        assert_eq!(wanted(&disk), [1, 3, 4]);
        assert_eq!(
            world.0.lock().questions,
            questions,
            "a second start has nothing to read"
        );
    }
}

#[tokio::test]
async fn blocks_before_configured_first_block_are_skipped() {
    let (world, disk) = (World::with_blocks(5), Arc::<Disk>::default());
    let start = Start {
        first_block: 3,
        ..Start::default()
    };
    let mut listener = world.listener_from(&disk, start).await.unwrap();
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [4, 5]);
}

#[tokio::test]
async fn ranges_shrink_to_provider_limit_and_grow_again() {
    let (world, disk) = (World::with_blocks(200), Arc::<Disk>::default());
    world.0.lock().limit = 7;
    let mut listener = world.listener(&disk).await.unwrap();
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk).len(), 200);
    let questions = world.0.lock().questions;
    assert!((29..60).contains(&questions), "{questions}");
}

/// An agent that is catching up requests longer ranges than one that has just started.
#[tokio::test]
async fn crash_in_a_long_range_retracts_no_deposit() {
    let (world, disk) = (World::with_blocks(0), Arc::<Disk>::default());
    // The first query covers 1,000 blocks, and the second covers the rest.
    let mut blocks = vec![(0, Vec::new()); 2032];
    for (number, deposit) in [(5, 1), (1005, 2), (2020, 3)] {
        blocks[number].1.push(deposit);
    }
    world.0.lock().blocks = blocks;
    // Crash after the write of the last deposit.
    disk.crash_after(Some(6));
    let mut listener = world.listener(&disk).await.unwrap();
    listener.catch_up().await.unwrap_err();
    assert_eq!(wanted(&disk), [1, 2, 3]);
    // Allow enough writes for the second range at its original size.
    disk.crash_after(Some(5));
    let mut listener = world.listener(&disk).await.unwrap();
    listener.catch_up().await.unwrap();
    assert_eq!(wanted(&disk), [1, 2, 3]);
    assert_eq!(world.0.lock().questions, 3);
}

/// Whichever writes survive a crash, the next run reaches the same result as a run without a crash.
#[tokio::test]
async fn crash_at_any_write_gives_the_same_result() {
    for last in 0.. {
        let (world, disk) = (World::with_blocks(4), Arc::<Disk>::default());
        disk.crash_after(Some(last));
        let run = async {
            let mut listener = world.listener(&disk).await?;
            listener.catch_up().await?;
            world.reorganise(2, 1, &[&[5], &[3], &[]]);
            listener.catch_up().await
        };
        let is_whole = run.await.is_ok();
        disk.crash_after(None);
        world.0.lock().blocks.clear();
        world.reorganise(0, 0, &[&[1], &[2]]);
        world.reorganise(0, 1, &[&[5], &[3], &[], &[6]]);
        let mut listener = world.listener(&disk).await.unwrap();
        listener.catch_up().await.unwrap();
        assert_eq!(wanted(&disk), [1, 2, 3, 5, 6], "after {last} writes");
        if is_whole {
            assert!(last > 10, "{last}");
            return;
        }
    }
}
