//! Reads blocks ahead of a replica that is behind, for example after a week offline: the dispute window may close
//! before the replica has caught up.
//!
//! ```text
//! orderers ──> Replica: the fold, some thousand messages a second
//!        └───> here: the same blocks, of which only each Register is looked at ──> Guard: the answer that it would give later
//! ```

use prost::Message as _;
use protos::SealedBlock;
use sdk::Client;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::PAUSE;
use crate::watch::duties::answer_ahead;
use crate::watch::local::Watcher;
use state::fold::Message;
use state::modules::settlement;
use state::replica::Replica;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Register, SettlementMessage};

/// Sends the messages to submit, while the replica runs.
pub(super) async fn run(watcher: Watcher, replica: Replica, client: Client, answers: mpsc::Sender<Kind>) {
    let mut position = replica.position();
    loop {
        let behind = position.wait_for(|position| position.is_behind).await;
        let behind = behind.map(|position| position.height);
        let Ok(next) = behind else {
            return; // the agent is stopping
        };
        let caught_up = async {
            let _ = position.wait_for(|position| !position.is_behind).await; // or the agent is stopping
        };
        tokio::select! {
            () = read(&watcher, &client, next, &answers) => sleep(PAUSE).await,
            () = caught_up => {}
        }
    }
}

/// Reads from block `next` on. Returns after an error.
async fn read(watcher: &Watcher, client: &Client, next: u64, answers: &mpsc::Sender<Kind>) {
    let mut blocks = match client.blocks(next).await {
        Ok(blocks) => blocks,
        Err(error) => return tracing::warn!("blocks cannot be read ahead of the state: {error}"),
    };
    while let Ok(Some(block)) = blocks.next().await {
        for register in registers(&block) {
            for family in watcher.families_of(&register.id) {
                let kept = watcher.watched(&family);
                let answer = kept.and_then(|kept| answer_ahead(&kept, &register));
                if let Some(answer) = answer
                    && answers.send(Kind::Register(answer)).await.is_err()
                {
                    return;
                }
            }
        }
    }
}

/// All Register messages in a block, which may be invalid.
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
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;
    use std::time::Duration;

    use bytes::Bytes;
    use fakeorderer::{CHANNEL, FakeOrderer, Faults};
    use redb::Builder;
    use redb::backends::InMemoryBackend;
    use tokio::time::timeout;

    use super::*;
    use crate::watch::channel::Events;
    use crate::watch::{Ct, SignedState, Watcher as _, guard};
    use state::crash::disk::{Disk, Trouble};
    use state::fold::{BlockCtx, Code, Module, StateTx};
    use state::life::TaskGroup;
    use state::modules::Rules;
    use state::modules::settlement::payment_channel;
    use state::modules::settlement::states::LEDGER_STATE;
    use state::modules::settlement::testing::{Pair, alice, bob};
    use state::store::Store;
    use state::submit::Submitter;
    use state::testing::{Chain, MATERIAL, client, signer};
    use state::wire::settlement::{LedgerState, Part, Signed};

    const SLOW: &str = "slow";
    /// Of a message of that module, while it is slow. All of them together take much longer than the fold may be busy.
    const WORK: Duration = Duration::from_millis(20);
    const MESSAGES: usize = 1000;
    const TIMEOUT: Duration = Duration::from_secs(30);
    const POLL_INTERVAL: Duration = Duration::from_millis(5);

    /// Rules that keep the fold busy while a test wants that.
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

    /// A payment channel of Alice and Bob, much work for the fold, and then an old state that Alice shows.
    fn chain(rules: Rules) -> (Chain, Pair) {
        let mut chain = Chain::bare(rules);
        let mut setup = chain.setup();
        setup.modules.push(state::wire::setup::Module {
            name: SLOW.to_owned(),
            version: 1,
        });
        let setup = chain.signed_setup(&setup);
        assert_eq!(chain.send(vec![setup]), [Code::Ok]);
        chain.send(Vec::new());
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

    async fn until(holds: impl Fn() -> bool) {
        let held = async {
            while !holds() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(TIMEOUT, held).await.expect("it comes to that");
    }

    fn store() -> Store {
        Store::on(InMemoryBackend::new(), Path::new("store")).unwrap()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_old_state_is_answered_before_the_fold_comes_to_it() {
        let is_slow = Arc::<AtomicBool>::default();
        let rules = || Rules::default().with(Slow(Arc::clone(&is_slow)));
        let (chain, pair) = chain(rules());
        let blocks = chain.sealed();
        let count = blocks.len();
        is_slow.store(true, Ordering::Relaxed);

        let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
        let (life, client) = (TaskGroup::default(), client(&[address]));
        let replica = Replica::start(client.clone(), &MATERIAL.genesis, rules(), store(), &life).unwrap();
        let submitter = Submitter::start(client, replica.clone(), store(), life.clone()).unwrap();
        let events = Events::new(replica.clone());
        let tag = *replica.channel();
        let watcher = Watcher::open(store(), tag, "bank", events, submitter.clone()).unwrap();
        let newest = pair.sign(LEDGER_STATE, &pair.state(10, 5, 15));
        let first = SignedState {
            params: pair.params.clone(),
            sub: None,
            state: Some(newest.clone()),
        };
        let started = watcher.start_watching_ledger_channel(Ct::new(), first).await;
        let _ends = started.unwrap();
        let guarded = replica.clone();
        life.spawn(async move { guard::run(watcher, guarded, submitter, "bank").await });

        let is_answer = |register: &Register| register.ledger.as_ref() == Some(&newest);
        let is_answered = || {
            orderer.blocks()[count..]
                .iter()
                .flat_map(registers)
                .any(|seen| is_answer(&seen))
        };
        until(is_answered).await;
        let height = replica.position().borrow().height;
        assert!(height < count as u64 - 1, "the fold was there already");
        is_slow.store(false, Ordering::Relaxed);
        let stands = || -> Option<LedgerState> {
            let channel = replica.read(|state| payment_channel(state, &pair.id())).unwrap();
            channel?.dispute?.ledger
        };
        until(|| stands().is_some_and(|ledger| ledger.version == 10)).await;
        life.end().await;
    }

    /// After the window the old state would win.
    #[tokio::test(flavor = "multi_thread")]
    async fn an_old_state_is_answered_while_the_disk_is_full() {
        let mut chain = Chain::new(Rules::default());
        for key in [alice(), bob()] {
            chain.issue(key.account(), 50);
        }
        let pair = Pair::new(&chain, [alice(), bob()]);
        assert_eq!(pair.open(&mut chain), Code::Ok);
        let (orderer, address) =
            FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
        let (life, client) = (TaskGroup::default(), client(&[address]));
        let disks = [Disk::default(), Disk::default()];
        let [state, own] = disks.each_ref().map(|disk| {
            let disk = disk.clone();
            let open = move || Builder::new().create_with_backend(disk.clone());
            Store::reopening(open, Path::new("store")).unwrap()
        });
        let (genesis, rules) = (&MATERIAL.genesis, Rules::default());
        let replica = Replica::start(client.clone(), genesis, rules, state, &life).unwrap();
        let submitter = Submitter::start(client, replica.clone(), own.clone(), life.clone()).unwrap();
        let (events, tag) = (Events::new(replica.clone()), *replica.channel());
        let watcher = Watcher::open(own, tag, "bank", events, submitter.clone()).unwrap();
        let newest = pair.sign(LEDGER_STATE, &pair.state(10, 5, 15));
        let first = SignedState {
            params: pair.params.clone(),
            sub: None,
            state: Some(newest.clone()),
        };
        let started = watcher.start_watching_ledger_channel(Ct::new(), first).await;
        let (states, _events) = started.unwrap();
        until(|| replica.position().borrow().height == chain.height).await;
        let guarded = replica.clone();
        life.spawn(async move { guard::run(watcher, guarded, submitter, "bank").await });

        for disk in &disks {
            disk.fail(Some(Trouble::Full));
        }
        // It waits for the disk, and the answer must not wait for it.
        life.spawn(async move { drop(states.preimage(Ct::new(), [7; 32]).await) });
        let old = pair.state(3, 12, 8);
        let shown = pair.register(&mut chain, Some(Part::Leader), Some(&old), vec![]);
        assert_eq!(shown, Code::Ok);
        orderer.append(chain.blocks[chain.blocks.len() - 1].clone());
        let is_answered = || {
            let blocks = orderer.blocks();
            let mut seen = blocks.iter().flat_map(registers);
            seen.any(|register| register.ledger.as_ref() == Some(&newest))
        };
        until(is_answered).await;
        life.end().await;
    }

    #[test]
    fn only_an_older_state_is_answered() {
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
            let answer = answer_ahead(&watched, &seen(ledger));
            assert_eq!(answer, expected.then(|| seen(Some(state(4)))));
        }
    }
}
