//! Whatever one organisation does to its own groups, the others can order, verify blocks and proofs, identify each
//! other, and remove it (`docs/testing.md`).
//!
//! | module | contents |
//! |---|---|
//! | `generator` | changes to the faulty organisation's groups, without a schema |
//! | `consortium`, `channel` | the organisations, and a correct node's ledger, which checks every quorum of Commits |
//! | `answers`, `handshakes`, `proofs`, `work` | the other checks |
//!
//! `ORDAIN_SEED` selects a seed or a range such as `100..200`. `ORDAIN_EXPORT` names a directory for the chains.

#![allow(clippy::disallowed_types, reason = "tests build configs")]

mod answers;
mod channel;
mod consortium;
mod generator;
mod handshakes;
mod proofs;
#[allow(dead_code, reason = "shared with the unit tests")]
#[path = "../../src/testing.rs"]
mod testing;
mod work;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use configtx::Bundle;
use configtx::validator::consenters::entries;
use orderer::multichannel;
use orderer::processor::Rules;
use peak_alloc::PeakAlloc;
use prost::Message as _;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use channel::Channel;
use consortium::{Consortium, Layout, Role, transaction};
use generator::{Administrator, Operator, signed_update};

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

const DEFAULT_SEEDS: Range<u64> = 0..104;
/// In every [`DEFAULT_SEEDS`] seeds, those from this one on mostly change the contents of certificates and lists.
const FIRST_CONTENTS_SEED: u64 = 72;
/// One seed in this many begins with a long history.
const HISTORY_SEEDS: u64 = 51;
const HISTORY_UPDATES: usize = 100;
/// Each operator must change a committed config this often in the default seeds.
const ACCEPTED_MIN: usize = 8;
/// Every case ends with these, because `Multiply` is too slow to reach every list.
const LAST_OPERATORS: [Operator; 3] = [Operator::Extend; 3];
const ATTEMPTS_MAX: usize = 6;
/// An update ends once the config has this size, because every further attempt would be slow.
const LARGE_CONFIG_BYTES: usize = 120 << 10;

/// Peak heap growth per byte of a config block while a node reads and uses it, and a constant allowance.
const MEMORY_FACTOR: usize = 64;
const MEMORY_ALLOWANCE: usize = 4 << 20;

/// Whether the channel is BFT, and the faulty organisation's role. A BFT consenter has the most ways to do harm.
const LAYOUTS: [(bool, Role); 8] = [
    (true, Role::Consenters),
    (false, Role::Consenters),
    (true, Role::Consenters),
    (true, Role::Orderer),
    (false, Role::Application),
    (true, Role::Consenters),
    (true, Role::Application),
    (false, Role::Orderer),
];

fn layout(seed: u64) -> Layout {
    let (is_bft, role) = LAYOUTS[usize::try_from(seed).unwrap() % LAYOUTS.len()];
    // A config of the usual maximum size takes seconds to read, so no default seed has that limit.
    let has_usual_limit = seed % 199 == 198;
    Layout {
        is_bft,
        role,
        absolute_max_bytes: if has_usual_limit { 10 << 20 } else { 400 << 10 },
    }
}

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("ORDAIN_SEED") else {
        return DEFAULT_SEEDS;
    };
    let number = |text: &str| {
        text.parse::<u64>()
            .expect("ORDAIN_SEED should be N or FIRST..END")
    };
    match text.split_once("..") {
        Some((first, end)) => number(first)..number(end),
        None => number(&text)..number(&text) + 1,
    }
}

/// Returns many operators, because some faults need two changes. Those that enlarge the config slow down all further
/// steps, so they are rarer and come last.
fn draw_operators(random: &mut StdRng) -> Vec<Operator> {
    let enlarges = |operator: &Operator| {
        matches!(
            operator,
            Operator::Lengthen | Operator::Multiply | Operator::Imitate
        )
    };
    let mut operators = Operator::MAIN.to_vec();
    operators.retain(|operator| random.random_bool(if enlarges(operator) { 0.2 } else { 0.5 }));
    operators.shuffle(random);
    operators.sort_by_key(enlarges);
    operators
}

/// Returns most of the operators for contents, and at most one other.
fn draw_contents_operators(random: &mut StdRng) -> Vec<Operator> {
    let mut operators = Operator::CONTENTS.to_vec();
    operators.retain(|_| random.random_bool(0.7));
    operators.shuffle(random);
    operators.extend(draw_operators(random).first());
    operators
}

struct Case<'a> {
    seed: u64,
    layout: Layout,
    consortium: &'a Consortium,
    channel: Channel<'a>,
    genesis: Arc<Bundle>,
    /// The accepted mutations, each with its description.
    mutations: Vec<(Operator, String)>,
}

impl<'a> Case<'a> {
    fn new(consortium: &'a Consortium, seed: u64) -> Self {
        let layout = layout(seed);
        let channel = Channel::new(consortium, &consortium.genesis(layout));
        Self {
            seed,
            layout,
            consortium,
            genesis: channel.config(),
            channel,
            mutations: Vec::new(),
        }
    }

    async fn run(&mut self) {
        let consortium = self.consortium;
        let bytes_max = self.layout.absolute_max_bytes as usize;
        let mut administrator = Administrator::new(
            &consortium.faulty,
            &consortium.victim().msp_id,
            bytes_max,
            self.seed,
        );
        if self.seed % HISTORY_SEEDS == HISTORY_SEEDS - 1 {
            self.commit_history().await;
        }
        let updates = administrator.random.random_range(1..=3);
        for number in 1..=updates {
            let ending: &[_] = if number == updates { &LAST_OPERATORS } else { &[] };
            self.commit_faulty_update(&mut administrator, ending).await;
        }
        self.check_newest_config().await;
        answers::check_counts(consortium, self.layout, &self.channel.config());

        self.order_transaction().await;
        let proven = self.channel.newest().number().0;
        let before = proofs::prove(consortium, &self.channel.blocks, proven).await;

        self.remove_faulty_organisation().await;
        self.order_transaction().await;
        let after = proofs::prove(consortium, &self.channel.blocks, proven).await;
        if let Some(folder) = std::env::var_os("ORDAIN_EXPORT") {
            let file = Path::new(&folder).join(format!("{}.json", self.seed));
            proofs::export(&file, consortium, &self.channel.blocks, &[before, after]);
        }
    }

    fn changes_contents(&self) -> bool {
        self.seed % DEFAULT_SEEDS.end >= FIRST_CONTENTS_SEED
    }

    /// Adds and removes a policy of the faulty organisation many times.
    async fn commit_history(&mut self) {
        let faulty = &self.consortium.faulty;
        for _ in 0..HISTORY_UPDATES {
            let current = self.channel.config();
            let mut config = current.config().clone();
            let application = config
                .channel_group
                .as_mut()
                .unwrap()
                .groups
                .get_mut("Application");
            let policies = &mut application
                .unwrap()
                .groups
                .get_mut(&faulty.msp_id)
                .unwrap()
                .policies;
            if policies.remove("Spare").is_none() {
                policies.insert("Spare".to_owned(), policies["Readers"].clone());
            }
            let update = signed_update(&current, &config, &[&faulty.admin]).unwrap();
            let entry = self.channel.committable(&update, None).unwrap();
            self.channel.commit(entry).await;
        }
    }

    /// Commits an update with several mutations. Commits nothing if the administrator has locked itself out.
    async fn commit_faulty_update(&mut self, administrator: &mut Administrator<'_>, ending: &[Operator]) {
        let (current, faulty) = (self.channel.config(), &self.consortium.faulty);
        let extended = administrator
            .random
            .random_bool(0.1)
            .then_some(faulty.msp_id.as_str());
        let mut config = current.config().clone();
        let mut accepted = None;
        let operators = if self.changes_contents() {
            draw_contents_operators(&mut administrator.random)
        } else {
            [&draw_operators(&mut administrator.random), ending].concat()
        };
        for operator in operators {
            let found = (0..ATTEMPTS_MAX).find_map(|attempt| {
                let has_new_signer = self.changes_contents() && attempt % 2 == 0;
                let issued = has_new_signer.then(|| administrator.issue_signer()).flatten();
                let signer = issued.as_ref().unwrap_or(&faulty.admin);
                let mutation = administrator.mutate(&config, operator)?;
                let update = signed_update(&current, &mutation.config, &[signer])?;
                Some((self.channel.committable(&update, extended)?, update, mutation))
            });
            if let Some((entry, update, mutation)) = found {
                let number = self.channel.blocks.len();
                self.mutations
                    .push((operator, format!("block {number}: {}", mutation.description)));
                config = mutation.config;
                accepted = Some((entry, update));
            }
            if config.encoded_len() > LARGE_CONFIG_BYTES && !self.changes_contents() {
                break;
            }
        }
        if let Some((entry, update)) = accepted {
            work::check_intake(&current, &update);
            self.channel.commit(entry).await;
        }
    }

    /// Reads the newest block as a restarted node does, and checks its answers and the memory and work that they take.
    async fn check_newest_config(&self) {
        let block = self.channel.newest();
        HEAP.reset_peak_usage();
        let heap = HEAP.current_usage();
        let config = Arc::new(work::read(
            &block.decode().unwrap(),
            &self.consortium.faulty.msp_id,
        ));
        let rules = Arc::new(Rules::new(Arc::clone(&config), false).unwrap());
        answers::check_identities(self.consortium, &rules);
        answers::check_consenters(self.consortium, &self.genesis, &config);
        handshakes::check(self.consortium, &config).await;
        let (used, bytes) = (HEAP.peak_usage().saturating_sub(heap), block.bytes().len());
        assert!(
            used <= MEMORY_FACTOR * bytes + MEMORY_ALLOWANCE,
            "a config block of {bytes} bytes takes {used} bytes of memory"
        );
    }

    async fn order_transaction(&mut self) {
        let ordered = self
            .channel
            .order(transaction(&self.consortium.victim().user))
            .await;
        ordered.expect("a correct user's transaction should be ordered");
    }

    async fn remove_faulty_organisation(&mut self) {
        let Consortium { correct, faulty, .. } = self.consortium;
        let admins = correct.each_ref().map(|org| &org.admin);
        let steps = client::removal::steps(&self.channel.config(), &faulty.msp_id, Some(&self.genesis));
        for step in steps.expect("the removal should be planned") {
            let update = signed_update(&self.channel.config(), &step, &admins).unwrap();
            self.channel
                .order(update)
                .await
                .expect("intake should accept each step of the removal");
        }
        let config = self.channel.config();
        let remaining: Vec<_> = config.msps().orgs().map(|(path, _)| path).collect();
        let mut expected: Vec<_> = self.genesis.msps().orgs().map(|(path, _)| path).collect();
        expected.retain(|path| !path.ends_with(&faulty.msp_id));
        assert_eq!(remaining, expected);
        let hosts: Vec<_> = entries(&config).into_iter().map(|entry| entry.host).collect();
        assert_eq!(hosts, self.consortium.correct_hosts());
    }
}

impl Drop for Case<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("seed {}: {:?}", self.seed, self.layout);
            for (_, description) in &self.mutations {
                eprintln!("  {description}");
            }
        }
    }
}

/// The only test of this target, because it measures the heap of the process.
#[test]
fn faulty_administrator_cannot_harm_other_organisations() {
    let consortium = Consortium::new();
    let operators = [&Operator::MAIN[..], &Operator::CONTENTS, &[Operator::Extend]].concat();
    let mut accepted: BTreeMap<_, _> = operators.into_iter().map(|operator| (operator, 0)).collect();
    for seed in seeds() {
        // Dropping the runtime stops the case's servers.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let mut case = Case::new(&consortium, seed);
            case.run().await;
            for (operator, _) in &case.mutations {
                *accepted.entry(*operator).or_default() += 1;
            }
        });
    }
    println!("accepted mutations: {accepted:?}");
    if seeds() == DEFAULT_SEEDS {
        assert!(
            accepted.values().all(|count| *count >= ACCEPTED_MIN),
            "too few accepted mutations"
        );
    }
}
