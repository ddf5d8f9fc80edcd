//! Measures how fast an agent applies blocks: reading them from a ledger, folding them, and persisting the state.

use std::time::{Duration, Instant};

use bytes::Bytes;
use ledger::{BlockStore, LedgerFactory, LedgerOptions};
use prost::Message as _;
use protos::{BlockNumber, SealedBlock, block};
use sdk::connection_file::ConnectionFile;
use sdk::envelope::EnvelopeSigner;
use services::account::{Account, AccountKey, ChannelTag, Claim, Purpose};
use services::fold::{Source as _, record_key, sign};
use services::modules::{Rules, RulesVersion, asset, settlement, setup};
use services::replica::BlockApplier;
use services::store::Store;
use services::wire::asset::{AssetMessage, Issue, asset_message};
use services::wire::settlement::settlement_message::Kind;
use services::wire::settlement::{Open, Register};
use services::wire::setup::{SetupMessage, setup_message};
use tempfile::TempDir;
use tests::fixture::members::{EURO, Members};

use super::pair::{Pair, message};
use super::{per_second, row};

/// Number of messages per run.
const MESSAGES: usize = 10_000;
const BLOCK_MESSAGES: usize = 500;
/// Number of messages in a small batch, which is below the threshold for batch signature verification.
const BATCH_MESSAGES: usize = 20;
/// Number of blocks that a lagging agent folds together.
const BLOCKS_PER_FOLD: usize = 64;
/// Number of accounts with payment channels, half of which are leaders. Batch verification is cheaper when keys repeat.
const ACCOUNTS: u16 = 1000;
/// Payload size of messages that belong to no module.
const OTHER_BYTES: usize = 1024;

pub(crate) async fn run() {
    let mut chain = Chain::new(&Members::new()).await;
    chain.issue().await;
    let pairs = chain.pairs(0);
    let elapsed = chain.fold(settlement::NAME, pairs.iter().map(Pair::open)).await;
    assert_eq!(chain.open_channels(), MESSAGES);
    print_result("payment channels opened", elapsed);
    let elapsed = chain.fold(settlement::NAME, pairs.iter().map(close)).await;
    assert_eq!(chain.open_channels(), 0);
    print_result("payment channels closed by a final state", elapsed);
    let pairs = chain.pairs(1);
    let elapsed = chain
        .fold(settlement::NAME, open_but(&pairs, BLOCK_MESSAGES))
        .await;
    print_result("opened, with a bad signature in each block", elapsed);
    let pairs = chain.pairs(2);
    let elapsed = chain
        .fold(settlement::NAME, open_but(&pairs, BATCH_MESSAGES))
        .await;
    print_result("opened, with a bad signature in each batch", elapsed);
    let bad = MESSAGES / BLOCK_MESSAGES + MESSAGES / BATCH_MESSAGES;
    assert_eq!(chain.open_channels(), 2 * MESSAGES - bad);
    let other = vec![Bytes::from(vec![7; OTHER_BYTES]); MESSAGES];
    let elapsed = chain.fold("other", other).await;
    let each = format!("{:.1} us", 1e6 / per_second(MESSAGES as u64, elapsed));
    row("a message of no module, from disk", &each, "5 us");
    let (different, all) = different_verdicts(&chain.tag);
    let found = format!("{different} of {all}");
    row(
        "signatures whose batch and individual verdicts differ",
        &found,
        "0",
    );
}

fn print_result(what: &str, elapsed: Duration) {
    let rate = format!("{:.0}", per_second(MESSAGES as u64, elapsed));
    let what = format!("messages a second from disk, two signatures each: {what}");
    row(&what, &rate, "8,000");
}

/// Builds the opening messages of all pairs. One in every `bad` messages has an invalid signature.
fn open_but(pairs: &[Pair], bad: usize) -> impl Iterator<Item = Bytes> {
    pairs.iter().enumerate().map(move |(index, pair)| {
        let mut terms = pair.terms();
        if index.is_multiple_of(bad) {
            terms.follower = terms.leader.clone();
        }
        let params = Some(terms);
        message(Kind::Open(Open { params }))
    })
}

fn close(pair: &Pair) -> Bytes {
    message(Kind::Register(Register {
        id: pair.id.clone(),
        ledger: Some(pair.final_state()),
        ..Register::default()
    }))
}

/// An ordering channel in a ledger, and the agent that follows it.
struct Chain {
    tag: ChannelTag,
    /// The bank's signer.
    signer: EnvelopeSigner,
    tip: SealedBlock,
    ledger: BlockStore,
    store: Store,
    applier: BlockApplier,
    _ledgers: LedgerFactory,
    _folder: TempDir,
}

impl Chain {
    /// Creates a chain with an active setup.
    async fn new(members: &Members) -> Self {
        let file = ConnectionFile::read(&members.settings("bank").connection).expect("a connection file");
        let genesis = std::fs::read(file.genesis.as_ref().expect("a genesis block")).expect("its file");
        let genesis = SealedBlock::from_bytes(genesis.into()).expect("a block");
        let folder = TempDir::with_prefix("ordain-fold-").expect("a temporary folder should be created");
        let options = LedgerOptions {
            cache_bytes_max: 0, // force all reads to go to the disk
            ..LedgerOptions::at(folder.path().join("ledger"))
        };
        let ledgers = LedgerFactory::open(options).expect("a data folder");
        let mut ledger = ledgers
            .open_channel(&file.channel_id().expect("a name"))
            .expect("a ledger");
        ledger.append(&genesis).expect("block 0");
        let store = Store::open(&folder.path().join("state.redb")).expect("a store");
        let signer = file.signer().expect("an identity");
        // Treat the messages as another member's, because an agent also stores the outcomes of its own messages.
        let applier = BlockApplier::open(store.clone(), &genesis, Rules::default(), Bytes::new());
        let mut chain = Self {
            tag: ChannelTag(*genesis.hash()),
            signer,
            tip: genesis.clone(),
            ledger,
            store,
            applier: applier.expect("an empty state"),
            _ledgers: ledgers,
            _folder: folder,
        };
        chain.applier.take(vec![genesis]).await.expect("the first block");
        let kind = Some(setup_message::Kind::Setup(members.setup(&["bank"])));
        let encoded = Bytes::from(SetupMessage { kind }.encode_to_vec());
        chain.fold(setup::NAME, [encoded]).await;
        chain
    }

    /// Funds each account with more than it needs.
    async fn issue(&mut self) {
        let issue = |number: u16| {
            let issue = Issue {
                asset: EURO.to_owned(),
                number: number.into(),
                account: key(number).account().to_bytes(),
                amount: 100_000,
            };
            let kind = Some(asset_message::Kind::Issue(issue));
            Bytes::from(AssetMessage { kind }.encode_to_vec())
        };
        self.fold(asset::NAME, (0..ACCOUNTS).map(issue)).await;
    }

    /// Returns one payment channel per message of a run, using the accounts in rotation.
    fn pairs(&self, run: usize) -> Vec<Pair> {
        let pair = |number: usize| {
            let leader = u16::try_from(number % usize::from(ACCOUNTS / 2))
                .expect("the index should be below the number of accounts");
            let keys = [leader, leader + ACCOUNTS / 2].map(key);
            Pair::new(&self.tag, keys, number as u64)
        };
        (run * MESSAGES..(run + 1) * MESSAGES).map(pair).collect()
    }

    /// Writes messages with this data into blocks. Returns the time from reading the blocks until the resulting state
    /// is durable.
    async fn fold(&mut self, module: &str, data: impl IntoIterator<Item = Bytes>) -> Duration {
        // The first setup is written before the rules that it selects take effect.
        let rules = if module == setup::NAME {
            RulesVersion::V1
        } else {
            RulesVersion::NEWEST
        };
        let sign = |data| sign(&self.signer, &self.tag, rules, module, data).bytes;
        let envelopes: Vec<Bytes> = data.into_iter().map(sign).collect();
        let first = self.tip.number().next().0;
        for entries in envelopes.chunks(BLOCK_MESSAGES) {
            let next = block::next(self.tip.number().next(), self.tip.hash(), entries.to_vec());
            self.tip = SealedBlock::seal(&next).expect("a block with a header");
            self.ledger
                .append(&self.tip)
                .expect("the block should follow the tip");
        }
        self.ledger.sync().expect("the sync should succeed");
        let reader = self.ledger.reader();
        let read = |number: &u64| {
            let block = reader.get(BlockNumber(*number)).expect("disk I/O should succeed");
            block.expect("the block should exist")
        };
        let numbers: Vec<u64> = (first..=self.tip.number().0).collect();
        let started_at = Instant::now();
        for together in numbers.chunks(BLOCKS_PER_FOLD) {
            let blocks = together.iter().map(read).collect();
            self.applier.take(blocks).await.expect("the blocks should apply");
        }
        started_at.elapsed()
    }

    /// Returns the number of payment channels in the state.
    fn open_channels(&self) -> usize {
        let [from, to] = [&b"chan/"[..], b"chan0"].map(|key| record_key(settlement::NAME, key));
        let records = self
            .store
            .view()
            .expect("the state should be readable")
            .scan(&from, &to, usize::MAX);
        records.expect("disk I/O should succeed").len()
    }
}

fn key(number: u16) -> AccountKey {
    let mut seed = [0; 32];
    seed[..2].copy_from_slice(&number.to_be_bytes());
    AccountKey::from_seed(seed)
}

/// Verifies signatures both individually and in a batch. The signatures are valid, invalid, or made with small-order
/// keys, for which the two methods disagree under other verification rules. Returns the number of disagreements and the
/// number of signatures.
fn different_verdicts(tag: &ChannelTag) -> (usize, usize) {
    const PURPOSE: Purpose = Purpose {
        module: "bench",
        kind: "verdict",
    };
    let mut points = Vec::new();
    // Test 0, 1 and the values near the field prime, each with both signs.
    for (low, rest, high) in [
        (0, 0, 0),
        (1, 0, 0),
        (0xec, 0xff, 0x7f),
        (0xed, 0xff, 0x7f),
        (0xee, 0xff, 0x7f),
    ] {
        for high in [high, high | 0x80] {
            let mut point: [u8; 32] = [rest; 32];
            (point[0], point[31]) = (low, high);
            points.push(point);
        }
    }
    let mut claims = Vec::new();
    for (number, account) in (0..).zip(&points) {
        for commitment in &points {
            let signature = [*commitment, [0; 32]].concat();
            claims.extend(Claim::new(PURPOSE, tag, Account(*account), b"small", &signature));
        }
        let key = key(number);
        let signature = key.sign(PURPOSE, tag, b"ordinary");
        for body in [&b"ordinary"[..], b"another"] {
            claims.extend(Claim::new(PURPOSE, tag, key.account(), body, &signature));
        }
    }
    let alone: Vec<bool> = claims.iter().map(Claim::verify).collect();
    let differ = |size: usize| {
        let together = claims.chunks(size).flat_map(Claim::verify_each);
        together
            .zip(&alone)
            .filter(|(together, alone)| together != *alone)
            .count()
    };
    let different = [1, 2, 7, 64, claims.len()].map(differ);
    (different.iter().sum(), different.len() * claims.len())
}
