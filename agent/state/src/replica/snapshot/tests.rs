//! Snapshots and pruned history, on a replica with a running ticker.

use std::time::Duration;

use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use sdk::Client;
use tempfile::TempDir;
use tokio::time::timeout;

use super::*;
use crate::fold::state::Record;
use crate::fold::{Code, Source as _, record_key};
use crate::modules::resolution::CREDIT_ACCOUNT;
use crate::modules::resolution::testing as escrow;
use crate::modules::settlement::testing::{Pair, alice, bob};
use crate::modules::{Rules, RulesVersion, asset, clock, settlement, setup};
use crate::replica::Replica;
use crate::replica::applier::ABOUT;
use crate::replica::history::Retention;
use crate::tasks::TaskGroup;
use crate::testing::{Chain, MATERIAL, client_of, key};
use crate::ticker;
use crate::wire::clock::Tick;
use crate::wire::replica::Tip;
use crate::wire::settlement::{Reveal, SettlementMessage, settlement_message};
use crate::wire::setup::Setup;

const TIMEOUT: Duration = Duration::from_secs(30);

type Records = std::collections::BTreeMap<Vec<u8>, Vec<u8>>;

fn reveal(chain: &mut Chain, byte: u8) {
    let preimage = vec![byte; 32].into();
    let kind = Some(settlement_message::Kind::Reveal(Reveal { preimage }));
    assert_eq!(
        chain.submit(settlement::NAME, &SettlementMessage { kind }),
        Code::Ok
    );
}

/// Builds a chain in which a payment channel is opened under version 2, and a preimage is revealed under `rules`.
fn chain(rules: RulesVersion) -> Chain {
    let mut chain = Chain::with(Rules::default(), |setup| {
        RulesVersion::V2.name_in(setup);
        setup.interval_ms = 20;
        setup.windows.as_mut().unwrap().payment_min_ms = 1;
    });
    for key in [alice(), bob()] {
        chain.issue(key.account(), 50);
    }
    assert_eq!(Pair::new(&chain, [alice(), bob()]).open(&mut chain), Code::Ok);
    let mut next = Setup {
        sequence: 2,
        from_block: 0,
        ..chain.read(setup::current)
    };
    rules.name_in(&mut next);
    assert_eq!(chain.send(vec![chain.signed_setup(&next)]), [Code::Ok]);
    chain.wait_until(3);
    reveal(&mut chain, 7);
    chain
}

/// The agent of the only ticker, with a chain already applied.
struct Network {
    folder: TempDir,
    replica: Replica,
    client: Client,
}

impl Network {
    async fn start(chain: &Chain) -> Self {
        let (_, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
        let (folder, task_group) = (tempfile::tempdir().unwrap(), TaskGroup::default());
        let store = Store::open(&folder.path().join("ticker.redb")).unwrap();
        let ticking = client_of("orderers", &[address]);
        let replica = Replica::start(
            None,
            ticking.clone(),
            &MATERIAL.genesis,
            Rules::default(),
            store,
            &task_group,
        )
        .unwrap();
        replica.catch_up(&ticking).await;
        let followed = replica.clone();
        task_group.spawn(async move { ticker::run(ticking, followed, "orderers").await });
        let client = client_of("north", &[address]);
        Self {
            folder,
            replica,
            client,
        }
    }

    fn records(&self) -> Records {
        all(&self.replica.store).into_iter().collect()
    }

    /// Exports an edited snapshot whose stored sum matches its records, as a forger would.
    fn export(&self, name: &str, scope: Scope, edit: impl FnOnce(&mut Records)) -> PathBuf {
        let mut records = self.records();
        edit(&mut records);
        if records.contains_key(SUM) {
            records.insert(SUM.to_vec(), StateSum::compute(&records).unwrap().to_bytes());
        }
        self.write(name, scope, &records)
    }

    fn write(&self, name: &str, scope: Scope, records: &Records) -> PathBuf {
        let path = self.folder.path().join(name);
        let mut writer = Writer::create(&path, *self.replica.channel(), scope).unwrap();
        writer.push_all(records).unwrap();
        writer.finish(&key(9)).unwrap();
        path
    }

    async fn stage(&self, snapshot: &Path, scope: Scope) -> Result<Import, SnapshotError> {
        Import::stage(
            snapshot,
            *self.replica.channel(),
            scope,
            &snapshot.with_extension("redb"),
        )
        .await
    }

    async fn verify(&self, snapshot: &Path) -> Result<Confirmation, SnapshotError> {
        let import = self.stage(snapshot, Scope::State).await?;
        let verified = import.verify(&self.client, &MATERIAL.genesis, Rules::default());
        timeout(TIMEOUT, verified).await.expect("the ticker responds")
    }
}

fn all(store: &Store) -> Vec<Record> {
    store.view().unwrap().scan(b"", &[0xff], usize::MAX).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_of_an_idle_channel_is_confirmed_by_tickers() {
    let network = Network::start(&chain(RulesVersion::V3)).await;
    let snapshot = network.write("honest", Scope::State, &network.records());
    assert_eq!(
        exporter(&snapshot, *network.replica.channel()).unwrap(),
        key(9).account()
    );
    let confirmation = network.verify(&snapshot).await.unwrap();
    assert_eq!(Vec::from_iter(confirmation.tickers), ["orderers"]);
    assert_eq!(network.replica.position().borrow().difference, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_snapshot_is_rejected() {
    let forgeries: [fn(&mut Records); 3] = [
        |records| {
            let balance = [b"acct/", &key(9).account().0[..], b"/eur"].concat();
            records.insert(record_key(asset::NAME, &balance), 1000u64.encode_to_vec());
        },
        |records| records.retain(|key, _| ![ABOUT, EVENTS].contains(&key[0])),
        |records| {
            let mut tip = Tip::decode(&records[TIP][..]).unwrap();
            tip.next_event += 1;
            records.insert(TIP.to_vec(), tip.encode_to_vec());
        },
    ];
    let network = Network::start(&chain(RulesVersion::V3)).await;
    for (number, forge) in forgeries.into_iter().enumerate() {
        let snapshot = network.export(&format!("forged{number}"), Scope::State, forge);
        let error = network.verify(&snapshot).await.unwrap_err().to_string();
        assert!(error.contains("a different state hash"), "{number}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_with_the_highest_beat_is_rejected_without_panic() {
    let network = Network::start(&chain(RulesVersion::V3)).await;
    let last = Tick {
        beat: u64::MAX,
        ..Tick::default()
    };
    let snapshot = network.export("forged", Scope::State, |records| {
        records.insert(record_key(clock::NAME, b"beat"), last.encode_to_vec());
        records.insert(record_key(clock::NAME, b"ticked/orderers"), Vec::new());
    });
    let error = network.verify(&snapshot).await.unwrap_err();
    assert!(matches!(error, SnapshotError::Wrong(_)), "{error}");
}

/// The state already includes the effects of the skipped block, so it converges to the true state without that block's
/// bookings.
#[tokio::test(flavor = "multi_thread")]
async fn backdated_snapshot_does_not_claim_complete_statements() {
    let mut chain = chain(RulesVersion::V3);
    let skipped = chain.height;
    let hash = chain.sealed().last().unwrap().hash().to_vec();
    chain.issue(alice().account(), 1);
    let network = Network::start(&chain).await;
    let snapshot = network.export("backdated", Scope::State, |records| {
        let mut tip = Tip::decode(&records[TIP][..]).unwrap();
        (tip.height, tip.hash) = (skipped, hash.into());
        records.insert(TIP.to_vec(), tip.encode_to_vec());
    });
    let import = network.stage(&snapshot, Scope::State).await.unwrap();
    let verified = import.verify(&network.client, &MATERIAL.genesis, Rules::default());
    timeout(TIMEOUT, verified).await.unwrap().unwrap();
    let first = import.store.view().unwrap().get(BOOKINGS_FROM).unwrap().unwrap();
    assert!(u64::decode(&first[..]).unwrap() > skipped);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_that_names_its_own_tickers_is_unverifiable() {
    let network = Network::start(&chain(RulesVersion::V3)).await;
    let mut forged = network.replica.read(setup::current).unwrap();
    forged.tickers = vec!["north".to_owned()];
    let snapshot = network.export("forged", Scope::State, |records| {
        records.insert(record_key(setup::NAME, setup::NOW), forged.encode_to_vec());
    });
    let error = network.verify(&snapshot).await.unwrap_err().to_string();
    assert!(
        error.contains("not signed by the channel's current administrators"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_of_older_rules_is_unverifiable_but_complete() {
    let network = Network::start(&chain(RulesVersion::V2)).await;
    let snapshot = network.export("old", Scope::WithHistory, |_| ());
    let error = network.verify(&snapshot).await.unwrap_err();
    assert!(matches!(error, SnapshotError::Unverifiable(_)), "{error}");
    let import = network.stage(&snapshot, Scope::WithHistory).await.unwrap();
    assert_eq!(all(&import.store), all(&network.replica.store));
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_or_truncated_snapshot_is_refused_without_leftovers() {
    let network = Network::start(&chain(RulesVersion::V3)).await;
    let snapshot = network.export("snapshot", Scope::WithHistory, |_| ());
    let bytes = fs::read(&snapshot).unwrap();
    for at in [
        0,
        16,
        20,
        50,
        54,
        bytes.len() / 2,
        bytes.len() - 70,
        bytes.len() - 1,
    ] {
        let mut flipped = bytes.clone();
        flipped[at] ^= 0x40;
        for corrupt in [&flipped, &bytes[..at]] {
            fs::write(&snapshot, corrupt).unwrap();
            let error = network.stage(&snapshot, Scope::WithHistory).await.err();
            assert!(
                matches!(error, Some(SnapshotError::Invalid { .. })),
                "{at}: {error:?}"
            );
        }
    }
    assert_eq!(fs::read_dir(network.folder.path()).unwrap().count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn import_is_refused_while_the_state_is_open() {
    let network = Network::start(&chain(RulesVersion::V3)).await;
    let snapshot = network.export("ticker.snapshot", Scope::State, |_| ());
    let error = network.stage(&snapshot, Scope::State).await.err();
    assert!(matches!(error, Some(SnapshotError::InUse(_))), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_not_matching_the_stored_hash_are_refused() {
    let network = Network::start(&chain(RulesVersion::V3)).await;
    let mut records = network.records();
    records.insert(record_key("other", b"record"), Vec::new());
    let snapshot = network.write("snapshot", Scope::State, &records);
    let error = network.stage(&snapshot, Scope::State).await.err();
    assert!(matches!(error, Some(SnapshotError::Wrong(_))), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_reveal_is_removed_from_state_and_hash() {
    let half = u64::try_from(settlement::REVEAL_RETENTION.as_millis() / 2).unwrap();
    let mut chain = Chain::with(Rules::default(), |setup| setup.interval_ms = half);
    reveal(&mut chain, 1);
    chain.wait_until(2);
    reveal(&mut chain, 2);
    chain.wait_until(4);
    let network = Network::start(&chain).await;
    for (byte, is_kept) in [(1, false), (2, true)] {
        let hash = <sha2::Sha256 as sha2::Digest>::digest([byte; 32]);
        assert_eq!(
            chain
                .read(|state| settlement::revealed_at(state, &hash))
                .is_some(),
            is_kept
        );
        assert_eq!(
            network.replica.events_about(&hash, 0, 9).unwrap().len(),
            usize::from(is_kept)
        );
    }
    let records = network.records();
    assert_eq!(StateSum::read(&records), StateSum::compute(&records).map(Some));
}

#[tokio::test(flavor = "multi_thread")]
async fn events_of_a_closed_payment_channel_expire() {
    use crate::modules::settlement::states::sub_id;
    use crate::modules::settlement::testing::each;
    use crate::wire::settlement::{Part, Sub};

    let half = u64::try_from(settlement::EVENT_RETENTION.as_millis() / 2).unwrap();
    let mut chain = Chain::with(Rules::default(), |setup| setup.interval_ms = half);
    let [ended, open] = [1, 2].map(|nonce| {
        let mut pair = Pair::new(&chain, [alice(), bob()]);
        (pair.params.nonce, pair.params.window, pair.params.open_until) = (vec![nonce].into(), 1, 0);
        for key in &pair.keys {
            chain.issue(key.account(), 10);
        }
        assert_eq!(pair.open(&mut chain), Code::Ok);
        pair
    });
    let sub = Sub {
        nonce: vec![1].into(),
        first: each(5, 5),
    };
    let mut state = ended.state(1, 5, 5);
    state.subs.push(sub.clone());
    let subs = vec![ended.sub_state(&sub, 1, 4, 6)];
    let closed = ended.register(&mut chain, Some(Part::Leader), Some(&state), subs);
    assert_eq!(closed, Code::Ok);
    chain.wait_until(2);
    assert_eq!(ended.conclude(&mut chain), Code::Ok);
    // A block runs at the beat before its own tick, so the block that ticks to 6 is the first one past beat 4.
    for (beat, expected) in [(2, [3, 1, 1]), (5, [3, 0, 1]), (6, [0, 0, 1])] {
        chain.wait_until(beat);
        let network = Network::start(&chain).await;
        let ids = [ended.id(), sub_id(&ended.id(), &sub), open.id()];
        let counts = ids.map(|id| network.replica.events_about(&id, 0, 9).unwrap().len());
        assert_eq!(counts, expected, "beat {beat}");
        let records = network.records();
        assert_eq!(StateSum::read(&records), StateSum::compute(&records).map(Some));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_keeps_bookings_by_default_and_the_hash_always() {
    let network = Network::start(&chain(RulesVersion::V3)).await;
    let replica = &network.replica;
    let count = |kind: &str| {
        let events = replica.events(0, usize::MAX).unwrap();
        events.iter().filter(|(_, event)| event.kind == kind).count()
    };
    let outcomes = || network.records().keys().filter(|key| key[0] == OUTCOMES).count();
    let counts = || {
        [
            count("Booked"),
            count("Ticked"),
            count("AdjudicatorEvent"),
            outcomes(),
        ]
    };
    assert_eq!(counts(), [4, 3, 1, 3]);
    let mut retention = Retention {
        events: Some(2),
        ..Retention::default()
    };
    replica.prune_in_pages(retention, 3).await.unwrap();
    // The last tick before the limit may provide the timestamp of a later booking.
    assert_eq!((counts(), replica.bookings_from().unwrap()), ([4, 2, 1, 1], 0));
    retention.bookings = Some(1);
    replica.prune_in_pages(retention, 3).await.unwrap();
    let first = replica.position().borrow().height - 2;
    assert_eq!((count("Booked"), replica.bookings_from().unwrap()), (0, first));
    let records = network.records();
    assert_eq!(StateSum::read(&records), StateSum::compute(&records).map(Some));
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_keeps_redemptions_as_long_as_bookings() {
    let mut chain = escrow::channel(Rules::default(), &[("bank", 1)]);
    let credit = escrow::full(CREDIT_ACCOUNT, &escrow::deposit(1, 10), 1, 1);
    chain.send(vec![escrow::vote("bank", 1, vec![credit])]);
    assert_eq!(escrow::redeem(&mut chain, &key(1), 10), Code::Ok);
    chain.wait_until(5);
    let network = Network::start(&chain).await;
    let retention = Retention {
        events: Some(1),
        ..Retention::default()
    };
    network.replica.prune(retention).await.unwrap();
    let events = network.replica.events(0, usize::MAX).unwrap();
    assert!(events.iter().any(|(_, event)| event.kind == "Redeemed"));
}
