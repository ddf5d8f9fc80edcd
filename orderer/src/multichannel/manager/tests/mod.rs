mod bft;
mod crashes;
mod roles;
mod system_channel;

use std::path::Path;
use std::time::SystemTime;

use bytes::Bytes;
use consensus::{EnqueueError, Submission, Ticket, TicketError};
use ledger::LedgerOptions;
use prost::Message as _;
use protos::wire::common::{Block, Status};
use protos::wire::orderer::BatchSize;
use protos::{BlockNumber, ConfigSeq, Height};

use super::*;

use crate::multichannel::error::JoinError;
use crate::multichannel::health::Health;
use crate::multichannel::intake::{CheckedEnvelope, Checker as _, Refusal};
use crate::multichannel::refused::Reports;
use crate::multichannel::saved::OnRemoval;
use crate::testing::{self, Genesis};

fn open(folder: &Path) -> Arc<Manager> {
    let node = NodeContext {
        reports: Reports::below(folder),
        ..testing::node()
    };
    let opened = Manager::open(&LedgerOptions::at(folder), node);
    Arc::new(opened.unwrap())
}

/// Validates and orders one message. Completes when it is durable.
async fn order(manager: &Manager, channel: &str, text: &str) -> Result<BlockNumber, Refusal> {
    let message = testing::message(&testing::client(), channel, text);
    Ok(submit(manager, message).await?.await.unwrap())
}

/// Sends one envelope through the checks and offers it to the chain.
async fn submit(manager: &Manager, message: Bytes) -> Result<Ticket, Refusal> {
    let CheckedEnvelope {
        channel,
        chain,
        kind,
        submission,
        ..
    } = manager.check(vec![message], SystemTime::now()).remove(0)?;
    let offered = chain.enqueue(submission).await;
    offered.map_err(|error: EnqueueError| Refusal {
        status: Status::ServiceUnavailable,
        info: error.to_string(),
        channel: channel.to_string(),
        kind,
        tx_id: String::new(),
        reason: "not_taken",
    })
}

/// Stops everything, so that the folder can be opened again.
async fn close(manager: Arc<Manager>) {
    manager.halt().await;
    let context = Arc::downgrade(manager.node());
    let weak = Arc::downgrade(&manager);
    drop(manager);
    // The ledgers are closed when the channel tasks exit.
    testing::until(|| weak.strong_count() == 0 && context.strong_count() == 0).await;
}

async fn reopen(folder: &Path) -> Arc<Manager> {
    for _ in 0..200 {
        match Manager::open(&LedgerOptions::at(folder), testing::node()) {
            Ok(manager) => return Arc::new(manager),
            Err(_) => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
        }
    }
    open(folder)
}

#[tokio::test]
async fn a_joined_solo_channel_orders_and_survives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    let channel = manager.join(Genesis::solo("ch").block()).await.unwrap().channel;
    assert_eq!((channel.health(), channel.height()), (Health::Running, Height(1)));
    assert_eq!(order(&manager, "ch", "a").await, Ok(BlockNumber(1)));
    drop(channel);
    close(manager).await;
    let manager = reopen(folder.path()).await;
    assert_eq!(manager.get("ch").unwrap().height(), Height(2));
    assert_eq!(order(&manager, "ch", "b").await, Ok(BlockNumber(2)));
}

#[tokio::test]
async fn written_blocks_carry_metadata_and_a_good_signature() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    manager.join(Genesis::solo("ch").block()).await.unwrap();
    order(&manager, "ch", "a").await.unwrap();
    let channel = manager.get("ch").unwrap();
    let view = channel.view().unwrap();
    let [genesis, first] = [0, 1].map(|number| view.reader().get(BlockNumber(number)).unwrap().unwrap());
    let bundle = view.rules().bundle().clone();
    let decoded = first.decode().unwrap();
    configtx::block_verify::verify_block(genesis.header(), &decoded, &bundle).unwrap();
    let metadata = protos::block::orderer_metadata(&decoded).unwrap().unwrap();
    assert_eq!(metadata.last_config.unwrap().index, 0);
    assert!(metadata.consenter_metadata.is_empty());
}

#[tokio::test]
async fn duplicate_join_and_invalid_block_are_rejected_with_reason() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    manager.join(Genesis::solo("ch").block()).await.unwrap();
    let again = manager.join(Genesis::solo("ch").block()).await.unwrap_err();
    assert!(matches!(again, JoinError::AlreadyExists), "{again}");
    let empty = manager.join(Block::default()).await.unwrap_err();
    assert_eq!(
        empty.to_string(),
        "invalid join block: block is not a config block"
    );
}

#[tokio::test]
async fn a_channel_of_an_unknown_consenter_is_not_joined() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    let mut genesis = Genesis::solo("ch");
    genesis.consensus.r#type = "kafka".to_owned();
    let error = manager.join(genesis.block()).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot join: consenter kafka is not available");
    assert!(manager.channels().is_empty());
}

#[tokio::test]
async fn a_join_file_is_finished_at_start() {
    let folder = tempfile::tempdir().unwrap();
    let files = JoinFiles::open(folder.path()).unwrap();
    let channel = ChannelId::parse("ch").unwrap();
    let join = Bytes::from(Genesis::solo("ch").block().encode_to_vec());
    files.save(&channel, &join).unwrap();
    let manager = open(folder.path());
    assert_eq!(manager.get("ch").unwrap().health(), Health::Running);
    assert_eq!(order(&manager, "ch", "a").await, Ok(BlockNumber(1)));
    assert!(files.load().unwrap().is_empty());
}

#[tokio::test]
async fn one_damaged_channel_is_quarantined_and_the_others_run() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    for name in ["bad", "good"] {
        manager.join(Genesis::solo(name).block()).await.unwrap();
        for text in ["a", "b"] {
            order(&manager, name, text).await.unwrap();
        }
    }
    close(manager).await;
    let damaged = std::fs::read_dir(folder.path().join("chains/bad")).unwrap();
    for file in damaged
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
    {
        let mut bytes = std::fs::read(&file).unwrap();
        if bytes.len() > 200 {
            bytes[100] ^= 0xff;
            std::fs::write(&file, bytes).unwrap();
        }
    }
    let manager = reopen(folder.path()).await;
    assert_eq!(order(&manager, "good", "c").await, Ok(BlockNumber(3)));
    assert!(matches!(
        manager.get("bad").unwrap().health(),
        Health::Quarantined(_)
    ));
    let refusal = order(&manager, "bad", "c").await.unwrap_err();
    assert_eq!(refusal.status, Status::ServiceUnavailable);
    assert!(refusal.info.contains("quarantined"), "{}", refusal.info);
}

#[tokio::test]
async fn closed_intake_rejects_and_halt_writes_accepted_envelopes() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    let mut genesis = Genesis::solo("ch");
    genesis.timeout = "1h";
    manager.join(genesis.block()).await.unwrap();
    let message = testing::message(&testing::client(), "ch", "a");
    let CheckedEnvelope {
        chain, submission, ..
    } = manager
        .check(vec![message], SystemTime::now())
        .remove(0)
        .ok()
        .unwrap();
    let ticket = chain.enqueue(submission).await.unwrap();
    manager.close_intake();
    assert_eq!(
        order(&manager, "ch", "b").await.unwrap_err().status,
        Status::ServiceUnavailable
    );
    manager.halt().await;
    assert_eq!(ticket.await, Ok(BlockNumber(1)));
    assert_eq!(manager.get("ch").unwrap().height(), Height(2));
}

#[tokio::test]
async fn an_unknown_channel_is_a_bad_request() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    let refusal = order(&manager, "nowhere", "a").await.unwrap_err();
    assert_eq!(
        (refusal.status, refusal.info.as_str()),
        (Status::BadRequest, "channel does not exist")
    );
    assert_eq!(refusal.channel, "nowhere");
}

#[tokio::test]
async fn batch_validation_stops_at_first_rejection() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    manager.join(Genesis::solo("ch").block()).await.unwrap();
    let client = testing::client();
    let mut batch: Vec<_> = (0..40)
        .map(|n| testing::message(&client, "ch", &n.to_string()))
        .collect();
    batch[20] = testing::message(&testing::non_member(), "ch", "x");
    let verdicts = manager.check(batch, SystemTime::now());
    assert_eq!(verdicts.len(), 21);
    assert!(verdicts[..20].iter().all(Result::is_ok));
    assert_eq!(verdicts[20].as_ref().err().unwrap().status, Status::Forbidden);
}

fn batch_size(manager: &Manager, messages: u32) -> Bytes {
    let rules = manager.get("ch").unwrap().view().unwrap().rules();
    let value = BatchSize {
        max_message_count: messages,
        absolute_max_bytes: 100_000,
        preferred_max_bytes: 50_000,
    };
    testing::orderer_value(rules.bundle(), "BatchSize", &value, &testing::client())
}

#[tokio::test]
async fn config_update_gets_own_block_and_applies_afterwards() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    let mut genesis = Genesis::solo("ch");
    genesis.timeout = "1h";
    manager.join(genesis.block()).await.unwrap();
    let pending = testing::message(&testing::client(), "ch", "a");
    let pending = submit(&manager, pending).await.unwrap();
    let update = submit(&manager, batch_size(&manager, 1)).await.unwrap();
    assert_eq!(pending.await, Ok(BlockNumber(1)));
    assert_eq!(update.await, Ok(BlockNumber(2)));
    // From now on each block holds one message, so this message does not wait for the batch timer.
    assert_eq!(order(&manager, "ch", "b").await, Ok(BlockNumber(3)));

    let view = Arc::clone(manager.get("ch").unwrap().view().unwrap());
    let block = |number| {
        view.reader()
            .get(BlockNumber(number))
            .unwrap()
            .unwrap()
            .decode()
            .unwrap()
    };
    let before = configtx::Bundle::from_block(&block(0)).unwrap();
    let after = configtx::validator::validate(&before, &block(2)).unwrap();
    assert_eq!(after.config(), view.rules().bundle().config());
    assert_eq!(protos::block::last_config(&block(1)).unwrap(), BlockNumber(0));
    assert_eq!(protos::block::last_config(&block(2)).unwrap(), BlockNumber(2));
    assert_eq!(protos::block::last_config(&block(3)).unwrap(), BlockNumber(2));
    let header = block(2).header.unwrap();
    configtx::block_verify::verify_block(&header, &block(3), &after).unwrap();

    drop(view);
    close(manager).await;
    let manager = reopen(folder.path()).await;
    assert_eq!(
        manager
            .get("ch")
            .unwrap()
            .view()
            .unwrap()
            .rules()
            .bundle()
            .sequence()
            .0,
        1
    );
    assert_eq!(order(&manager, "ch", "c").await, Ok(BlockNumber(4)));
}

#[tokio::test]
async fn second_conflicting_update_is_dropped_with_reason() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    manager.join(Genesis::solo("ch").block()).await.unwrap();
    let [first, second] = [batch_size(&manager, 5), batch_size(&manager, 6)];
    // Both are checked before either is ordered.
    let mut accepted = manager.check(vec![first, second], SystemTime::now()).into_iter();
    let [first, second] = [(); 2].map(|()| accepted.next().unwrap().ok().unwrap());
    let chain = Arc::clone(&first.chain);
    let first = chain.enqueue(first.submission).await.unwrap();
    let second = chain.enqueue(second.submission).await.unwrap();
    assert_eq!(first.await, Ok(BlockNumber(1)));
    let Err(TicketError::Dropped { reason }) = second.await else {
        panic!("the second update is stale");
    };
    let expected = "error applying config update to existing channel 'ch': value /Channel/Orderer/BatchSize is \
                    written at version 1, expected 2 (current version is 1)";
    assert_eq!(reason, expected);
}

#[tokio::test]
async fn still_valid_update_is_recomputed_under_next_config() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    manager.join(Genesis::solo("ch").block()).await.unwrap();
    let rules = manager.get("ch").unwrap().view().unwrap().rules();
    let timeout = protos::wire::orderer::BatchTimeout {
        timeout: "7s".to_owned(),
    };
    let timeout = testing::orderer_value(rules.bundle(), "BatchTimeout", &timeout, &testing::client());
    let both = vec![batch_size(&manager, 5), timeout];
    for accepted in manager.check(both, SystemTime::now()) {
        let CheckedEnvelope {
            chain, submission, ..
        } = accepted.ok().unwrap();
        drop(chain.enqueue(submission).await.unwrap());
    }
    let view = Arc::clone(manager.get("ch").unwrap().view().unwrap());
    testing::until(|| view.rules().bundle().sequence().0 == 2).await;
    let rules = view.rules();
    let orderer = rules.bundle().orderer();
    assert_eq!(orderer.batch_size.max_message_count, 5);
    assert_eq!(orderer.batch_timeout.as_secs(), 7);
}

#[tokio::test]
async fn in_maintenance_only_orderers_may_send_and_only_updates() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    manager.join(Genesis::solo("ch").block()).await.unwrap();
    let state = |state: i32, sender| {
        let rules = manager.get("ch").unwrap().view().unwrap().rules();
        let value = protos::wire::orderer::ConsensusType {
            r#type: "solo".to_owned(),
            state,
            ..Default::default()
        };
        testing::orderer_value(rules.bundle(), "ConsensusType", &value, &sender)
    };
    let entered = submit(&manager, state(1, testing::client())).await.unwrap();
    assert_eq!(entered.await, Ok(BlockNumber(1)));
    let refusal = order(&manager, "ch", "a").await.unwrap_err();
    assert_eq!(refusal.status, Status::ServiceUnavailable);
    let Err(refusal) = submit(&manager, state(0, testing::client())).await else {
        panic!("a client may not send");
    };
    assert_eq!(refusal.status, Status::Forbidden);
    let initial =
        "config update for existing channel did not pass initial checks: policy /Channel/Orderer/Writers";
    assert!(refusal.info.starts_with(initial), "{}", refusal.info);
    let left = submit(&manager, state(0, testing::orderer_admin()))
        .await
        .unwrap();
    assert_eq!(left.await, Ok(BlockNumber(2)));
    assert_eq!(order(&manager, "ch", "a").await, Ok(BlockNumber(3)));
}

#[tokio::test]
async fn config_after_corrupt_block_requires_backup_copy() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    manager.join(Genesis::solo("ch").block()).await.unwrap();
    order(&manager, "ch", "to be damaged").await.unwrap();
    let update = submit(&manager, batch_size(&manager, 1)).await.unwrap();
    assert_eq!(update.await, Ok(BlockNumber(2)));
    close(manager).await;
    let chain = folder.path().join("chains/ch");
    let blocks = chain.join("blocks-00000000000000000000.v1");
    let mut bytes = std::fs::read(&blocks).unwrap();
    let offset = bytes.windows(13).position(|found| found == b"to be damaged");
    bytes[offset.unwrap()] ^= 1;
    std::fs::write(&blocks, bytes).unwrap();

    let manager = reopen(folder.path()).await;
    let rules = manager.get("ch").unwrap().view().unwrap().rules();
    assert_eq!(rules.bundle().sequence(), ConfigSeq(1));
    drop(rules);
    close(manager).await;
    std::fs::remove_file(chain.join("config.copy")).unwrap();
    let manager = reopen(folder.path()).await;
    let health = manager.get("ch").unwrap().health();
    assert!(matches!(health, Health::Quarantined(_)), "{health:?}");
}

#[tokio::test]
async fn out_of_sequence_config_quarantines_only_its_channel() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    for name in ["ch", "other"] {
        manager.join(Genesis::solo(name).block()).await.unwrap();
    }
    let update = batch_size(&manager, 5);
    let accepted = manager.check(vec![update], SystemTime::now()).remove(0);
    let CheckedEnvelope {
        chain, submission, ..
    } = accepted.ok().unwrap();
    // Submit the same config again, as if it had been created under the config that it produced.
    let again = Submission {
        config_seq: ConfigSeq(1),
        ..submission.clone()
    };
    assert_eq!(chain.enqueue(submission).await.unwrap().await, Ok(BlockNumber(1)));
    let outcome = chain.enqueue(again).await.unwrap().await;
    assert!(matches!(outcome, Err(TicketError::Unknown { .. })), "{outcome:?}");
    let channel = manager.get("ch").unwrap();
    testing::until(|| matches!(channel.health(), Health::Quarantined(_))).await;
    let health = channel.health().to_string();
    let reason = "config block 2 does not follow config 1, which is in block 1: config has sequence 1, expected 2; \
                  both configs were written to ";
    assert!(health.contains(reason), "{health}");
    let report = std::fs::read_to_string(folder.path().join("quarantine/ch-block-2.txt")).unwrap();
    assert_eq!(report.matches("\"max_message_count\": 5").count(), 2, "{report}");
    assert_eq!(channel.height(), Height(2));
    let tip = channel.view().unwrap().reader().tip().unwrap();
    assert_eq!(tip.unwrap().number(), BlockNumber(1));
    assert_eq!(order(&manager, "other", "a").await, Ok(BlockNumber(1)));
}

/// Returns a genesis block in which an organisation lists its CA as the certifier of many OUs.
fn expensive_genesis(channel: &'static str) -> Block {
    use protos::wire::msp::{FabricMspConfig, FabricOuIdentifier, MspConfig};
    let genesis = Genesis::solo(channel);
    let mut config = configtx::config_block::ConfigBlock::read(&genesis.block())
        .unwrap()
        .config;
    let application = config
        .channel_group
        .as_mut()
        .unwrap()
        .groups
        .get_mut("Application");
    let org = application.unwrap().groups.values_mut().next_back().unwrap();
    let value = &mut org.values.get_mut("MSP").unwrap().value;
    let mut msp: MspConfig = protos::decode::decode(value.clone()).unwrap();
    let mut settings: FabricMspConfig = protos::decode::decode(msp.config).unwrap();
    let unit = FabricOuIdentifier {
        certificate: settings.root_certs[0].clone(),
        organizational_unit_identifier: "client".to_owned(),
    };
    settings.organizational_unit_identifiers = vec![unit; 150];
    msp.config = settings.encode_to_vec().into();
    *value = msp.encode_to_vec().into();
    genesis.around(config)
}

#[tokio::test]
async fn expensive_config_delays_only_its_own_start() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    for block in [
        Genesis::solo("ch").block(),
        expensive_genesis("slow"),
        expensive_genesis("gone"),
    ] {
        manager.join(block).await.unwrap();
    }
    close(manager).await;
    let manager = reopen(folder.path()).await;
    assert_eq!(order(&manager, "ch", "a").await, Ok(BlockNumber(1)));
    assert_eq!(
        order(&manager, "slow", "a").await.unwrap_err().status,
        Status::ServiceUnavailable
    );

    manager.start_reopening();
    manager
        .remove(ChannelId::parse("gone").unwrap(), OnRemoval::Keep)
        .await
        .unwrap();
    testing::until(|| manager.get("slow").unwrap().health() == Health::Running).await;
    assert_eq!(order(&manager, "slow", "a").await, Ok(BlockNumber(1)));
    assert!(manager.get("gone").is_none());
}

#[tokio::test]
async fn stopping_node_does_not_remove_an_unopened_channel() {
    let folder = tempfile::tempdir().unwrap();
    let manager = open(folder.path());
    for block in [Genesis::solo("ch").block(), expensive_genesis("slow")] {
        manager.join(block).await.unwrap();
    }
    close(manager).await;
    let manager = reopen(folder.path()).await;
    manager.close_intake();
    let refusal = manager
        .remove(ChannelId::parse("slow").unwrap(), OnRemoval::Keep)
        .await
        .unwrap_err();
    assert!(
        refusal.to_string().ends_with(protos::status::NODE_STOPPING),
        "{refusal}"
    );
    assert!(manager.get("slow").unwrap().is_opening());
}
