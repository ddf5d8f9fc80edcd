//! A sent message may reach a block at any time, regardless of the orderers' responses.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use prost::Message as _;
use protos::wire::common::{Envelope, Payload};
use redb::{Builder, DatabaseError};
use tokio::time::{sleep, timeout};

use super::sending::EARLIER_MAX;
use super::*;
use crate::crash::disk::{Disk, Trouble};
use crate::crash::open;
use crate::crash::reads::fail_one;
use crate::fold::Source as _;
use crate::modules::{Rules, RulesVersion, asset};
use crate::operations::{Claim, Outcome};
use crate::testing::{Chain, EURO, MATERIAL, client_of, key, until};
use crate::wire::asset::{AssetMessage, Issue, asset_message};

const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const KEY: &[u8] = b"issue";

/// Builds an `Issue` message. A second copy is rejected with `OLD_NUMBER`.
fn issue() -> AssetMessage {
    let issue = Issue {
        asset: EURO.to_owned(),
        number: 0,
        account: key(1).account().to_bytes(),
        amount: 5,
    };
    AssetMessage {
        kind: Some(asset_message::Kind::Issue(issue)),
    }
}

/// Opens a store whose writes wait while the disk is full.
fn waiting_store(disk: &Disk) -> Store {
    let disk = disk.clone();
    let open = move || -> Result<_, DatabaseError> { Builder::new().create_with_backend(disk.clone()) };
    Store::reopening(open, Path::new("own")).unwrap()
}

struct Bank {
    submitter: Submitter,
    own: Store,
    state: Store,
    task_group: TaskGroup,
}

impl Bank {
    fn start(orderer: SocketAddr, own: Store) -> Self {
        Self::start_as("bank", orderer, own)
    }

    /// Starts with the certificate of `org`, and rebuilds the state.
    fn start_as(org: &str, orderer: SocketAddr, own: Store) -> Self {
        let (task_group, client) = (TaskGroup::default(), client_of(org, &[orderer]));
        let (state, rules) = (open(&Disk::default()), Rules::default());
        let account = Some(key(1).account());
        let replica = Replica::start(
            account,
            client.clone(),
            &MATERIAL.genesis,
            rules,
            state.clone(),
            &task_group,
        )
        .unwrap();
        let submitter = Submitter::start(client, replica, own.clone(), task_group.clone()).unwrap();
        Self {
            submitter,
            own,
            state,
            task_group,
        }
    }

    async fn follows(&self, chain: &Chain) {
        let mut position = self.submitter.0.replica.position();
        let seen = position.wait_for(|position| position.height >= chain.height);
        drop(
            timeout(TIMEOUT, seen)
                .await
                .expect("the replica follows the chain")
                .unwrap(),
        );
    }

    fn submit(&self) -> tokio::task::JoinHandle<Result<Code, StoreError>> {
        let submitter = self.submitter.clone();
        tokio::spawn(async move { submitter.submit(KEY, asset::NAME, &issue()).await })
    }

    async fn until(&self, holds: impl Fn(&OpenMessage) -> bool) {
        let waiting = async {
            while !self.submitter.open().iter().any(&holds) {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(TIMEOUT, waiting)
            .await
            .expect("the condition holds in time");
    }

    /// Submits the first issuance of an asset with a key, and returns its envelope once it is sent.
    async fn issue_with_key(&self) -> Bytes {
        let Claim::New(key) = self.submitter.keys().claim("may", b"").await.unwrap() else {
            panic!("the key is used");
        };
        let slot = format!("{ISSUE}{EURO}/0");
        drop(
            self.submitter
                .submit_order(&slot, asset::NAME, &issue(), Some(key)),
        );
        self.until(|open| open.may_be_ordered).await;
        let record = self
            .own
            .read::<Submission>(&self.submitter.record(slot.as_bytes()));
        record.unwrap().expect("the message is stored").envelope
    }

    async fn repeat_key(&self) -> Outcome {
        match self.submitter.keys().claim("may", b"").await.unwrap() {
            Claim::New(_) => panic!("the key is unused"),
            Claim::Repeated(outcome) => outcome,
            Claim::Replayable(_, order) => self.submitter.replay_outcome(order),
        }
    }

    fn record(&self) -> Option<Submission> {
        let record = self.own.view().unwrap().get(&self.submitter.record(KEY)).unwrap();
        record.map(|record| self.own.decode(KEY, &record).unwrap())
    }
}

/// If the earlier copy were ignored, the caller would issue the funds a second time.
#[tokio::test]
async fn earlier_copy_counts_if_ordered_after_a_later_refusal() {
    let chain = Chain::new(Rules::default());
    let faults = Faults {
        lose: Some(0),
        refuse_at: Some(1),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, chain.sealed()).await;
    let bank = Bank::start(address, open(&Disk::default()));
    bank.follows(&chain).await;
    let issued = bank.submit();
    bank.until(|open| open.may_be_ordered).await;
    let first = bank.record().expect("the message is stored").envelope;
    bank.until(|open| open.refusal.is_some()).await;
    orderer.append(vec![first]);
    let code = timeout(TIMEOUT, issued)
        .await
        .expect("the submission completes")
        .unwrap();
    assert_eq!(code.unwrap(), Code::Ok);
    bank.task_group.end().await;
}

/// Orderers reject an expired certificate until it is replaced. Without a new signature, the message and all later
/// messages would wait forever.
#[tokio::test]
async fn repeatedly_refused_message_is_signed_with_a_new_certificate() {
    let address = SocketAddr::from(([127, 0, 0, 1], devnet::ports::free().unwrap()));
    let bank = Bank::start(address, open(&Disk::default()));
    let data = Bytes::from(issue().encode_to_vec());
    let older = client_of("north", &[address]);
    let signed = bank
        .submitter
        .0
        .replica
        .sign(older.signer(), asset::NAME, data.clone())
        .unwrap();
    let last = Submission {
        module: asset::NAME.to_owned(),
        data: data.clone(),
        envelope: signed.bytes,
        tx_id: Bytes::copy_from_slice(signed.tx_id.as_bytes()),
        earlier_tx_ids: vec![Bytes::from_static(&[1; 32]); EARLIER_MAX],
    };
    let progress = Progress {
        module: asset::NAME.to_owned(),
        data,
        is_recorded: false,
        is_resumed: false,
        extension: Extension::default(),
        is_sent: Arc::default(),
        was_sent: AtomicBool::new(true),
        refusal: Mutex::default(),
    };
    assert!(!bank.submitter.is_own(&last.envelope));
    let signed = bank.submitter.sign_again(KEY, last.clone(), &progress).await;
    assert!(bank.submitter.is_own(&signed.envelope));
    assert_eq!(
        signed.earlier_tx_ids.last(),
        Some(&last.tx_id),
        "it may be in a block"
    );
    bank.task_group.end().await;
}

#[tokio::test]
async fn stored_envelope_that_would_stop_peers_is_signed_again() {
    let chain = Chain::new(Rules::default());
    let (_orderer, address) =
        FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
    let bank = Bank::start(address, open(&Disk::default()));
    bank.follows(&chain).await;
    let data = Bytes::from(issue().encode_to_vec());
    let mut without_action = Vec::new();
    prost::encoding::bytes::encode(1000, &data, &mut without_action);
    let name = format!(
        "{} {}",
        asset::NAME,
        hex::encode(bank.submitter.0.replica.channel().0)
    );
    let stored = bank
        .submitter
        .0
        .client
        .signer()
        .message(&name, without_action.into());
    let mut submission = Submission {
        module: asset::NAME.to_owned(),
        data: data.clone(),
        envelope: stored.bytes,
        tx_id: Bytes::copy_from_slice(stored.tx_id.as_bytes()),
        earlier_tx_ids: Vec::new(),
    };
    let progress = Progress {
        module: asset::NAME.to_owned(),
        data,
        is_recorded: false,
        is_resumed: true,
        extension: Extension::default(),
        is_sent: Arc::default(),
        was_sent: AtomicBool::new(true),
        refusal: Mutex::default(),
    };
    let sending = bank.submitter.send_until_seen(KEY, &mut submission, &progress);
    assert_eq!(timeout(TIMEOUT, sending).await.unwrap().0, Code::Ok);
    let sent = protos::envelope::Opened::open(submission.envelope).unwrap();
    assert!(!protos::peer_data::is_fatal(&sent.data));
    assert_eq!(submission.earlier_tx_ids, [&stored.tx_id.as_bytes()[..]]);
    bank.task_group.end().await;
}

#[tokio::test]
async fn unsent_message_can_be_withdrawn() {
    let chain = Chain::new(Rules::default());
    let address = SocketAddr::from(([127, 0, 0, 1], devnet::ports::free().unwrap()));
    let bank = Bank::start(address, open(&Disk::default()));
    let issued = bank.submit();
    bank.until(|open| open.key == KEY).await;
    assert!(bank.submitter.take_back(KEY).await);
    assert_eq!(bank.record(), None, "a restart would send it");
    issued.await.unwrap().unwrap_err();
    bank.task_group.end().await;

    let faults = Faults {
        lose: Some(0),
        silent_from: Some(1),
        ..Faults::default()
    };
    let (_orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, chain.sealed()).await;
    let bank = Bank::start(address, open(&Disk::default()));
    let _issued = bank.submit();
    bank.until(|open| open.may_be_ordered).await;
    assert!(!bank.submitter.take_back(KEY).await, "it can come into a block");
    bank.task_group.end().await;
}

/// A guard's response to an old state must not wait for free disk space.
#[tokio::test]
async fn unrecorded_message_is_sent_while_the_disk_is_full() {
    let chain = Chain::new(Rules::default());
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
    let disk = Disk::default();
    let bank = Bank::start(address, waiting_store(&disk));
    bank.follows(&chain).await;
    disk.fail(Some(Trouble::Full));
    let recorded = bank.submit();
    let message = issue();
    let submitted = bank.submitter.submit_unrecorded(b"other", asset::NAME, &message);
    let code = timeout(TIMEOUT, submitted)
        .await
        .expect("the message is delivered");
    assert_eq!(code.unwrap(), Code::Ok);
    assert_eq!(
        orderer.blocks().len() as u64,
        chain.height + 1,
        "the other one waits"
    );
    recorded.abort();
    bank.task_group.end().await;
}

/// If the message were not listed, its sender could not see it, and the agent would execute it after the next start.
#[tokio::test]
async fn message_waiting_for_the_disk_is_listed_and_withdrawable() {
    let chain = Chain::new(Rules::default());
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
    let disk = Disk::default();
    let bank = Bank::start(address, waiting_store(&disk));
    disk.fail(Some(Trouble::Full));
    let issued = bank.submit();
    bank.until(|open| open.key == KEY).await;
    issued.abort();
    let mut taking = Box::pin(bank.submitter.take_back(KEY));
    tokio::time::pause();
    let stalled = timeout(TIMEOUT, &mut taking).await;
    stalled.expect_err("the result is known only after the deletion");
    tokio::time::resume();
    disk.fail(None);
    assert!(taking.await);
    assert_eq!(bank.record(), None);
    assert_eq!(orderer.blocks().len() as u64, chain.height);
    bank.task_group.end().await;
}

/// An orderer that has rejected a message can still order it.
#[tokio::test]
async fn rejected_message_cannot_be_withdrawn() {
    let chain = Chain::new(Rules::default());
    let faults = Faults {
        refuse_at: Some(0),
        ..Faults::default()
    };
    let (_orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, chain.sealed()).await;
    let bank = Bank::start(address, open(&Disk::default()));
    bank.follows(&chain).await;
    let _issued = bank.submit();
    bank.until(|open| open.refusal.is_some()).await;
    assert!(!bank.submitter.take_back(KEY).await);
    bank.task_group.end().await;
}

#[tokio::test]
async fn forged_copy_does_not_decide_the_result() {
    let chain = Chain::new(Rules::default());
    let faults = Faults {
        lose: Some(0),
        silent_from: Some(1),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, chain.sealed()).await;
    let bank = Bank::start(address, open(&Disk::default()));
    bank.follows(&chain).await;
    let issued = bank.submit();
    bank.until(|open| open.may_be_ordered).await;
    let real = bank.record().expect("the message is stored").envelope;
    let mut forged = Envelope::decode(real.clone()).unwrap();
    let mut payload = Payload::decode(forged.payload.clone()).unwrap();
    payload.data = Bytes::new();
    forged.payload = payload.encode_to_vec().into();
    orderer.append(vec![forged.encode_to_vec().into(), real]);
    let code = timeout(TIMEOUT, issued).await.expect("the submission completes");
    assert_eq!(code.unwrap().unwrap(), Code::Ok);
    bank.task_group.end().await;
}

/// An orderer can keep a copy that it has rejected, and order it once the setup has the asset.
#[tokio::test]
async fn rejected_issuance_is_final_only_if_no_other_copy_can_succeed() {
    for (name, earlier_copies, expected) in [
        ("usd", 0, Some(Code::Unknown)),
        ("usd", 1, None),
        (EURO, 1, Some(Code::InsufficientFunds)),
    ] {
        let chain = Chain::new(Rules::default());
        let (_orderer, address) =
            FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
        let bank = Bank::start(address, open(&Disk::default()));
        bank.follows(&chain).await;
        let issue = Issue {
            asset: name.to_owned(),
            number: 0,
            account: key(1).account().to_bytes(),
            amount: u64::MAX,
        };
        let kind = Some(asset_message::Kind::Issue(issue));
        let data = AssetMessage { kind }.encode_to_vec().into();
        let submitter = &bank.submitter;
        let submission = Submission {
            earlier_tx_ids: vec![Bytes::from_static(&[1; 32]); earlier_copies],
            ..submitter.sign(asset::NAME.to_owned(), data)
        };
        let slot = format!("{ISSUE}{name}/0").into_bytes();
        let end = submitter.drive(slot, submission, Extension::default(), Origin::New(Vec::new()));
        let end = timeout(TIMEOUT, submitter.wait_for_end(end)).await;
        let code = match end.expect("the submission completes") {
            End::InBlock((code, _)) => Some(code),
            End::Replayable(..) => None,
            end => panic!("unexpected end: {end:?}"),
        };
        assert_eq!(code, expected, "{name} with {earlier_copies} earlier copies");
        bank.task_group.end().await;
    }
}

/// The faults of an orderer that orders only what the test appends.
fn rejecting() -> Faults {
    Faults {
        refuse_at: Some(0),
        silent_from: Some(1),
        ..Faults::default()
    }
}

#[tokio::test]
async fn issuance_is_decided_after_a_restart_with_another_certificate() {
    for is_own in [true, false] {
        let mut chain = Chain::new(Rules::default());
        let (_orderer, address) = FakeOrderer::start_with_blocks(rejecting(), CHANNEL, chain.sealed()).await;
        let bank = Bank::start(address, open(&Disk::default()));
        bank.follows(&chain).await;
        let own = bank.issue_with_key().await;
        bank.task_group.end().await;
        let other = chain.issue_message(key(2).account(), 7);
        assert_eq!(chain.send(vec![if is_own { own } else { other }]), [Code::Ok]);

        let (_orderer, address) =
            FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
        let bank = Bank::start_as("north", address, bank.own);
        match (is_own, bank.repeat_key().await) {
            (true, Outcome::Done(_)) | (false, Outcome::Failed { .. }) => {}
            unexpected => panic!("{unexpected:?}"),
        }
        bank.task_group.end().await;
    }
}

#[tokio::test]
async fn replayable_rejection_is_decided_when_its_number_is_consumed() {
    use crate::wire::setup::{Issuer, Setup, asset::Source};
    let set_limit = |setup: &mut Setup, limit| {
        RulesVersion::V2.name_in(setup);
        let organisation = "bank".to_owned();
        setup.assets[0].source = Some(Source::Issuer(Issuer { organisation, limit }));
    };
    for is_replayed in [true, false] {
        let chain = Chain::with(Rules::default(), |setup| set_limit(setup, 1));
        let (orderer, address) = FakeOrderer::start_with_blocks(rejecting(), CHANNEL, chain.sealed()).await;
        let bank = Bank::start(address, open(&Disk::default()));
        bank.follows(&chain).await;
        let own = bank.issue_with_key().await;
        orderer.append(vec![own.clone()]);
        assert!(matches!(bank.repeat_key().await, Outcome::Undecided(_)));

        let mut next = chain.read(crate::modules::setup::current);
        (next.sequence, next.from_block) = (next.sequence + 1, 0);
        set_limit(&mut next, 50);
        orderer.append(vec![chain.signed_setup(&next)]);
        let identical = chain.envelope("bank", asset::NAME, &issue());
        orderer.append(vec![if is_replayed { own } else { identical }]);
        let replica = &bank.submitter.0.replica;
        until(|| replica.read(|state| asset::next_issue(state, EURO)).unwrap() == 1).await;
        let has_failed = fail_one(&bank.state, b"oissue/", 0);
        assert!(matches!(bank.repeat_key().await, Outcome::Undecided(_)));
        assert!(has_failed());
        match (is_replayed, bank.repeat_key().await) {
            (true, Outcome::Done(_)) | (false, Outcome::Failed { .. }) => {}
            unexpected => panic!("{unexpected:?}"),
        }
        bank.task_group.end().await;
    }
}

/// The orderer may be serving a prefix of the chain, in which a used number is still free.
#[tokio::test]
async fn reported_height_without_a_probe_does_not_release_orders() {
    let chain = Chain::new(Rules::default());
    let (_orderer, address) = FakeOrderer::start_with_blocks(rejecting(), CHANNEL, chain.sealed()).await;
    let bank = Bank::start(address, open(&Disk::default()));
    let submitter = &bank.submitter;
    let catching_up_twice = async {
        for _ in 0..2 {
            submitter.0.replica.catch_up(submitter.client()).await;
        }
    };
    tokio::select! {
        _ = submitter.until_numbers_are_known() => panic!("no probe has returned"),
        () = catching_up_twice => {}
    }
    bank.task_group.end().await;
}

#[tokio::test]
async fn orders_are_released_before_a_setup_is_active() {
    let chain = Chain::bare(Rules::default());
    let (_orderer, address) =
        FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
    let bank = Bank::start(address, open(&Disk::default()));
    let known = timeout(TIMEOUT, bank.submitter.until_numbers_are_known()).await;
    known.expect("the probe returns").unwrap();
    bank.task_group.end().await;
}

/// An earlier copy has succeeded, so the newest copy is rejected. Without its own outcomes, the submitter relies on the
/// record of the consumed number.
#[tokio::test]
async fn executed_message_succeeds_whichever_read_fails() {
    let slot = format!("{ISSUE}{EURO}/0").into_bytes();
    for (organisation, slot) in [("bank", KEY), ("bank", &slot[..]), ("north", &slot[..])] {
        let mut chain = Chain::new(Rules::default());
        let data = Bytes::from(issue().encode_to_vec());
        let copies = [(); 2].map(|()| chain.envelope("bank", asset::NAME, &issue()));
        assert_eq!(chain.send(copies.to_vec()), [Code::Ok, Code::OldNumber]);
        let tx_id = |envelope: &Bytes| {
            let message = crate::fold::Message::read(envelope.clone()).unwrap();
            let header = message.signature_header();
            Bytes::copy_from_slice(protos::TxId::compute(&header.nonce, &header.creator).as_bytes())
        };
        let submission = Submission {
            module: asset::NAME.to_owned(),
            data,
            envelope: copies[1].clone(),
            tx_id: tx_id(&copies[1]),
            earlier_tx_ids: vec![tx_id(&copies[0])],
        };
        let (_orderer, address) =
            FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain.sealed()).await;
        let bank = Bank::start_as(organisation, address, open(&Disk::default()));
        bank.follows(&chain).await;
        let submitter = &bank.submitter;
        for index in 0.. {
            let has_failed = fail_one(&bank.state, b"o", index);
            let end = submitter.drive(
                slot.to_vec(),
                submission.clone(),
                Extension::default(),
                Origin::Unrecorded,
            );
            let end = timeout(TIMEOUT, submitter.wait_for_end(end)).await;
            assert!(
                matches!(end, Ok(End::InBlock((Code::Ok, _)))),
                "{organisation}, read {index}: {end:?}"
            );
            if !has_failed() {
                assert!(index > 0, "no read has failed");
                break;
            }
        }
        bank.task_group.end().await;
    }
}
