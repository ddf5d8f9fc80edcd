//! Reads blocks ahead of a replica that is behind, for example after a week offline: the dispute window may close
//! before the replica has caught up.
//!
//! ```text
//! orderers ──> Replica: the fold, a few thousand messages per second
//!        └───> this module: only the Register messages, newest block first ──> Guard: an early refutation
//! ```

use std::ops::Range;
use std::time::Duration;

use prost::Message as _;
use protos::SealedBlock;
use sdk::Client;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::RETRY_DELAY;
use crate::watch::duties::answer_ahead;
use crate::watch::local::Watcher;
use state::fold::Message;
use state::modules::settlement;
use state::replica::{Position, Replica};
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Register, SettlementMessage};

/// Initial step size, in blocks, when reading backwards from the newest block.
const FIRST_STEP: u64 = 64;
/// Timeout for opening a block stream. While one orderer is down, the client would otherwise search for a pruned block
/// for minutes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends the messages to submit to `responses`, until the replica stops.
pub(super) async fn run(watcher: Watcher, replica: Replica, client: Client, responses: mpsc::Sender<Kind>) {
    let reader = Reader {
        watcher,
        client,
        responses,
    };
    let mut position = replica.position();
    // Query the height, so that a new or restored agent need not wait until its replica detects the lag.
    let height = reader.client.available_height().await.unwrap_or_default();
    let is_late = |position: &Position| {
        position.is_behind || position.trouble.is_some() || position.height + FIRST_STEP < height
    };
    loop {
        let behind = position.wait_for(is_late).await.map(|position| position.height);
        let Ok(next) = behind else {
            return; // the agent is stopping
        };
        // A replica that cannot read its next block clears its error on each retry without making progress.
        let caught_up = async {
            let _ = position
                .wait_for(|position| position.height > next && !is_late(position))
                .await; // fails only if the agent is stopping
        };
        tokio::select! {
            () = reader.read_from(next) => sleep(RETRY_DELAY).await,
            () = caught_up => {}
        }
    }
}

struct Reader {
    watcher: Watcher,
    client: Client,
    responses: mpsc::Sender<Kind>,
}

impl Reader {
    /// Concurrently reads the existing blocks starting at `next` and any new blocks. Returns after an error.
    async fn read_from(&self, next: u64) {
        let Ok(height) = self.client.available_height().await else {
            return;
        };
        let old = async {
            self.read_back(next..height).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            _ = self.read(height.max(next)..u64::MAX) => {}
            () = old => {}
        }
    }

    /// Reads the newest blocks first, because only a recent dispute can still be won and the oldest blocks may be
    /// pruned. The step size doubles while blocks are available, and is halved to find the first unpruned block.
    async fn read_back(&self, mut range: Range<u64>) {
        let (mut step, mut has_failed) = (FIRST_STEP, false);
        while !range.is_empty() && step > 0 {
            let first = range.end.saturating_sub(step).max(range.start);
            if self.read(first..range.end).await {
                range.end = first;
                step = if has_failed { step } else { step.saturating_mul(2) };
            } else {
                (step, has_failed) = ((range.end - first) / 2, true);
            }
        }
    }

    /// Refutes the old states in a range of blocks. Returns whether all blocks were read.
    async fn read(&self, range: Range<u64>) -> bool {
        let Ok(Ok(mut blocks)) = timeout(OPEN_TIMEOUT, self.client.blocks(range.start)).await else {
            tracing::debug!("cannot read block {} ahead of the replica", range.start);
            return false;
        };
        for _ in range {
            let Ok(Some(block)) = blocks.next().await else {
                return false;
            };
            for register in registers(&block) {
                self.respond(&register).await;
            }
        }
        true
    }

    async fn respond(&self, register: &Register) {
        for family in self.watcher.families_of(&register.id) {
            let kept = self.watcher.watched(&family);
            if let Some(response) = kept.and_then(|kept| answer_ahead(&kept, register)) {
                let _ = self.responses.send(Kind::Register(response)).await; // fails only if the guard is stopping
            }
        }
    }
}

/// Returns all `Register` messages in a block, without validating them.
fn registers(block: &SealedBlock) -> Vec<Register> {
    let data = block.decode().ok().and_then(|block| block.data);
    let entries = data.unwrap_or_default().data.into_iter();
    entries.filter_map(Message::read).filter_map(register).collect()
}

fn register(message: Message) -> Option<Register> {
    if message.module != settlement::NAME {
        return None;
    }
    match SettlementMessage::decode(message.data).ok()?.kind? {
        Kind::Register(register) => Some(register),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use bytes::Bytes;
    use fakeorderer::{CHANNEL, FakeOrderer, Faults};
    use redb::Builder;
    use redb::backends::InMemoryBackend;

    use super::*;
    use crate::watch::channel::Events;
    use crate::watch::{AdjudicatorSub, SignedState, StatesPub, Watcher as _, defence};
    use state::crash::disk::{Disk, Trouble};
    use state::fold::{BlockCtx, Code, Module, StateTx};
    use state::modules::Rules;
    use state::modules::settlement::payment_channel;
    use state::modules::settlement::states::LEDGER_STATE;
    use state::modules::settlement::testing::{Pair, alice, bob, opened};
    use state::store::Store;
    use state::submit::Submitter;
    use state::tasks::TaskGroup;
    use state::testing::{Chain, MATERIAL, client, signer, until};
    use state::wire::settlement::{LedgerState, Part, Signed};
    use tokio_util::sync::CancellationToken;

    const SLOW: &str = "slow";
    /// Time that the slow module takes to process one message. The total far exceeds the time for which the fold may be
    /// busy.
    const WORK: Duration = Duration::from_millis(20);
    const MESSAGES: usize = 1000;

    /// A module that keeps the fold busy while its flag is set.
    struct Slow(Arc<AtomicBool>);

    impl Module for Slow {
        fn name(&self) -> &'static str {
            SLOW
        }

        fn apply(&self, _state: &mut StateTx<'_>, _message: &Message, _block: &BlockCtx<'_>) -> Code {
            if self.0.load(Ordering::Relaxed) {
                thread::sleep(WORK);
            }
            Code::Ok
        }
    }

    /// Builds a chain with a payment channel between Alice and Bob, many slow messages, and then an old state
    /// registered by Alice.
    fn chain(rules: Rules) -> (Chain, Pair) {
        let mut chain = Chain::bare(rules);
        let mut setup = chain.setup();
        setup.modules.push(state::wire::setup::Module {
            name: SLOW.to_owned(),
            version: 1,
        });
        assert_eq!(chain.activate(&setup), Code::Ok);
        for key in [alice(), bob()] {
            chain.issue(key.account(), 50);
        }
        let pair = Pair::new(&chain, [alice(), bob()]);
        assert_eq!(pair.open(&mut chain), Code::Ok);
        let work = signer("north").message(SLOW, Bytes::new()).bytes;
        for _ in 0..MESSAGES {
            chain.send(vec![work.clone()]);
        }
        let old = pair.state(3, 12, 8);
        let shown = pair.register(&mut chain, Some(Part::Leader), Some(&old), vec![]);
        assert_eq!(shown, Code::Ok);
        (chain, pair)
    }

    fn store() -> Store {
        Store::on(InMemoryBackend::new(), Path::new("store")).unwrap()
    }

    /// A replica, and a guard that has state 10.
    struct Agent {
        task_group: TaskGroup,
        replica: Replica,
        newest: Signed,
        states: StatesPub,
        _events: AdjudicatorSub,
    }

    impl Agent {
        async fn start(orderer: SocketAddr, rules: Rules, [state, own]: [Store; 2], pair: &Pair) -> Self {
            let (task_group, client) = (TaskGroup::default(), client(&[orderer]));
            let replica =
                Replica::start(None, client.clone(), &MATERIAL.genesis, rules, state, &task_group).unwrap();
            let submitter =
                Submitter::start(client, replica.clone(), own.clone(), task_group.clone()).unwrap();
            let (events, tag) = (Events::new(replica.clone()), *replica.channel());
            let watcher = Watcher::open(own, tag, "bank", events, submitter.clone()).unwrap();
            let newest = pair.sign(LEDGER_STATE, &pair.state(10, 5, 15));
            let first = SignedState {
                params: pair.params.clone(),
                sub: None,
                state: Some(newest.clone()),
            };
            let (states, events) = watcher
                .start_watching_ledger_channel(CancellationToken::new(), first)
                .await
                .unwrap();
            task_group.spawn(defence::run(watcher, replica.clone(), submitter, "bank"));
            Self {
                task_group,
                replica,
                newest,
                states,
                _events: events,
            }
        }

        fn height(&self) -> u64 {
            self.replica.position().borrow().height
        }

        async fn until_refuted(&self, orderer: &FakeOrderer) {
            let is_newest = |register: Register| register.ledger.as_ref() == Some(&self.newest);
            until(|| {
                orderer
                    .blocks()
                    .iter()
                    .rev()
                    .take(20)
                    .flat_map(registers)
                    .any(is_newest)
            })
            .await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn old_state_is_refuted_ahead_of_the_fold() {
        let is_slow = Arc::<AtomicBool>::default();
        let rules = || Rules::default().with(Slow(Arc::clone(&is_slow)));
        let (chain, pair) = chain(rules());
        let blocks = chain.sealed();
        let count = blocks.len();
        is_slow.store(true, Ordering::Relaxed);

        let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
        let agent = Agent::start(address, rules(), [store(), store()], &pair).await;
        agent.until_refuted(&orderer).await;
        assert!(agent.height() < count as u64 - 1, "the fold was there already");
        is_slow.store(false, Ordering::Relaxed);
        let registered = || -> Option<LedgerState> {
            let channel = agent
                .replica
                .read(|state| payment_channel(state, &pair.id()))
                .unwrap();
            channel?.dispute?.ledger
        };
        until(|| registered().is_some_and(|ledger| ledger.version == 10)).await;
        agent.task_group.end().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn old_state_is_refuted_despite_pruned_blocks() {
        let rules = || Rules::default().with(Slow(Arc::default()));
        let (mut chain, pair) = chain(rules());
        // The dispute is in the first block that can be verified, well before the newest one.
        let faults = Faults {
            pruned_below: Some(chain.height - 2),
            ..Faults::default()
        };
        for _ in 0..100 {
            chain.send(Vec::new());
        }
        let (orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, chain.sealed()).await;
        let agent = Agent::start(address, rules(), [store(), store()], &pair).await;
        agent.until_refuted(&orderer).await;
        assert!(agent.height() <= 2);
        agent.task_group.end().await;
    }

    /// After the dispute window ends, the old state would be paid out.
    #[tokio::test(flavor = "multi_thread")]
    async fn old_state_is_refuted_while_disk_is_full() {
        let (mut chain, pair) = opened();
        let (orderer, address) =
            FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
        let disks = [Disk::default(), Disk::default()];
        let stores = disks.each_ref().map(|disk| {
            let disk = disk.clone();
            let open = move || Builder::new().create_with_backend(disk.clone());
            Store::reopening(open, Path::new("store")).unwrap()
        });
        let agent = Agent::start(address, Rules::default(), stores, &pair).await;
        until(|| agent.height() >= chain.height).await;
        for disk in &disks {
            disk.fail(Some(Trouble::Full));
        }
        // This write blocks on the disk, and must not delay the refutation.
        let states = agent.states.clone();
        agent
            .task_group
            .spawn(async move { drop(states.preimage(CancellationToken::new(), [7; 32]).await) });
        let old = pair.state(3, 12, 8);
        let shown = pair.register(&mut chain, Some(Part::Leader), Some(&old), vec![]);
        assert_eq!(shown, Code::Ok);
        orderer.append(chain.blocks[chain.blocks.len() - 1].clone());
        agent.until_refuted(&orderer).await;
        agent.task_group.end().await;
    }

    #[test]
    fn only_older_states_are_refuted() {
        let pair = Pair::on(state::account::ChannelTag([7; 32]), [alice(), bob()]);
        let state = |version| pair.sign(LEDGER_STATE, &pair.state(version, 5, 15));
        let watched = crate::wire::guard::Watched {
            params: Some(pair.params.clone()),
            ledger: Some(state(4)),
            ..Default::default()
        };
        let seen = |ledger: Option<Signed>| Register {
            id: pair.id(),
            ledger,
            ..Register::default()
        };
        for (ledger, expected) in [
            (None, true),
            (Some(state(3)), true),
            (Some(state(4)), false),
            (Some(state(5)), false),
        ] {
            let response = answer_ahead(&watched, &seen(ledger));
            assert_eq!(response, expected.then(|| seen(Some(state(4)))));
        }
    }
}
