//! Uses a channel whose first node serves invalid or foreign blocks, or sends false refusals.

#[path = "faulty_node/dates.rs"]
mod dates;
mod program;

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use fakeorderer::{FakeOrderer, Faults, SignedChain};
use program::{ordain, stderr, succeed};
use prost::Message as _;
use protos::wire::common::{ChannelHeader, Envelope, Header, HeaderType, Payload, SignatureHeader};
use protos::{SealedBlock, TxId};
use serde_json::json;
use tempfile::TempDir;

struct Network {
    folder: TempDir,
    orderers: Vec<Arc<FakeOrderer>>,
    addresses: Vec<SocketAddr>,
    raft: SignedChain,
}

impl Network {
    async fn start() -> Self {
        Self::with_faults(&[Faults::default(); 4]).await
    }

    async fn with_faults(faults: &[Faults; 4]) -> Self {
        let (mut orderers, mut addresses) = (Vec::new(), Vec::new());
        for &faults in faults {
            let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
            orderers.push(orderer);
            addresses.push(address);
        }
        let msp = Path::new(env!("CARGO_MANIFEST_DIR")).join(
            "../../tests/vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/msp",
        );
        let listed: Vec<_> = addresses
            .iter()
            .map(|address| json!({ "address": address }))
            .collect();
        let file = json!({
            "channel": SignedChain::CHANNEL,
            "genesis": "genesis.block",
            "identity": { "msp_id": "OrdererMSP", "msp": msp },
            "orderers": listed,
        });
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("connection.json"), file.to_string()).unwrap();
        let raft = SignedChain::raft(&addresses);
        Self {
            folder,
            orderers,
            addresses,
            raft,
        }
    }

    fn serve(&self, first: &[SealedBlock], others: &[SealedBlock]) {
        fs::write(self.folder.path().join("genesis.block"), others[0].bytes()).unwrap();
        for (index, orderer) in self.orderers.iter().enumerate() {
            orderer.set_blocks(SignedChain::CHANNEL, if index == 0 { first } else { others });
        }
    }

    /// Asserts that `deliver` and `backup` read these blocks.
    fn assert_reads(&self, expected: &[SealedBlock]) {
        let (folder, first) = (self.folder.path(), expected[0].number());
        succeed(
            folder,
            &format!("deliver -c connection.json --from {first} --save {{}}.block"),
        );
        for block in expected {
            let saved = fs::read(folder.join(format!("{}.block", block.number()))).unwrap();
            assert_eq!(saved, block.bytes()[..], "block {}", block.number());
        }
        let report = succeed(
            folder,
            &format!("backup -c connection.json --from {first} -o {first}.blocks"),
        );
        assert!(
            report.contains(&hex::encode(expected.last().unwrap().hash())),
            "{report}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_block_is_read_from_another_node() {
    let network = Network::start().await;
    let real = network.raft.clone().with_data(5, "real").blocks;
    let invalid = SignedChain::without_signatures(&real, 2);
    network.serve(&invalid, &real);
    for first in [0, 2, 3] {
        network.assert_reads(&real[first..]);
    }
    network.serve(&invalid, &invalid);
    for command in [
        "deliver -c connection.json --save {}.block",
        "deliver -c connection.json --to 2",
        "backup -c connection.json -o invalid.blocks",
    ] {
        assert_eq!(
            ordain(network.folder.path(), command).status.code(),
            Some(1),
            "{command}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn former_sole_consenter_cannot_forge_a_backup() {
    let network = Network::start().await;
    let first = network.raft.bft_founded_by(1).with_data(1, "real");
    let sole_again = first.with_consenters(4).with_data(1, "real").with_consenters(1);
    let real = sole_again.clone().with_data(3, "real");
    let real = real.with_consenters(4).with_data(1, "real").blocks;
    let forged = sole_again.with_data(2, "forged").blocks;
    network.serve(&[&forged[..], &real[forged.len()..]].concat(), &real);
    network.assert_reads(&real);
}

#[tokio::test(flavor = "multi_thread")]
async fn several_blocks_are_not_saved_to_one_file() {
    let network = Network::start().await;
    let (blocks, folder) = (
        network.raft.clone().with_data(3, "real").blocks,
        network.folder.path(),
    );
    network.serve(&blocks, &blocks);
    for range in ["--from 1 --to 2", "--from newest --follow"] {
        let output = ordain(
            folder,
            &format!("deliver -c connection.json {range} --save one.block"),
        );
        assert!(
            stderr(&output).contains("cannot save several blocks"),
            "{output:?}"
        );
        assert!(!output.status.success() && !folder.join("one.block").exists());
    }
    succeed(
        folder,
        "deliver -c connection.json --from 2 --to 2 --save one.block",
    );
    succeed(folder, "deliver -c connection.json --save /dev/null");
    assert_eq!(fs::read(folder.join("one.block")).unwrap(), blocks[2].bytes()[..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_with_a_torn_tail_succeeds_only_once_it_is_complete() {
    let network = Network::start().await;
    let (blocks, folder) = (
        network.raft.clone().with_data(3, "real").blocks,
        network.folder.path(),
    );
    let (backup, file) = (
        "backup -c connection.json -o all.blocks",
        folder.join("all.blocks"),
    );
    network.serve(&blocks, &blocks);
    succeed(folder, backup);
    let whole = fs::read(&file).unwrap();
    let torn = &whole[..whole.len() - 20];
    fs::write(&file, torn).unwrap();
    assert_eq!(ordain(folder, &format!("{backup} --to 1")).status.code(), Some(1));
    assert_eq!(fs::read(&file).unwrap(), torn);
    succeed(folder, backup);
    assert_eq!(fs::read(&file).unwrap(), whole);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_are_printed_only_up_to_a_valid_signature() {
    let network = Network::start().await;
    let real = network.raft.clone().with_data(7, "real").blocks;
    let invalid = SignedChain::without_signatures(&SignedChain::without_signatures(&real, 4), 5);
    for (others, status, lines) in [(&real, 0, 6), (&invalid, 1, 4)] {
        network.serve(&invalid, others);
        let output = ordain(
            network.folder.path(),
            "deliver -c connection.json --to 5 --format blocks",
        );
        let printed = String::from_utf8_lossy(&output.stdout).lines().count();
        assert_eq!((output.status.code(), printed), (Some(status), lines));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_signed_block_of_another_history_is_a_fork() {
    let network = Network::start().await;
    let [old, new] = ["old", "new"].map(|data| network.raft.clone().with_data(3, data).blocks);
    let mixed = [&old[..2], &new[2..3], &old[3..]].concat();
    network.serve(&SignedChain::without_signatures(&mixed, 2), &old);
    network.assert_reads(&old);
    network.serve(&mixed, &old);
    for command in [
        "deliver -c connection.json",
        "backup -c connection.json -o fork.blocks",
    ] {
        let error = stderr(&ordain(network.folder.path(), command));
        assert!(error.contains("(a fork): block 2"), "{command}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_of_another_channel_are_not_read() {
    let network = Network::start().await;
    let real = network.raft.bft_from_genesis().with_data(6, "real").blocks;
    let mut foreign = network.raft.bft_from_genesis().with_data(6, "foreign");
    foreign.blocks[1] = real[1].clone();
    for (first, foreign) in [(3, foreign.with_merged_raft_signatures()), (4, foreign.blocks)] {
        network.serve(&foreign, &real);
        network.assert_reads(&real[first..]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn future_block_is_reported_while_a_member_is_broken() {
    let lacking = Faults {
        pruned: Some(998),
        ..Faults::default()
    };
    let broken = Faults {
        break_deliver_after: Some(0),
        ..Faults::default()
    };
    let network = Network::with_faults(&[lacking, lacking, lacking, broken]).await;
    let real = network.raft.bft_from_genesis().blocks;
    network.serve(&real, &real);
    let error = stderr(&ordain(
        network.folder.path(),
        "deliver -c connection.json --from 999 --timeout 60s",
    ));
    assert!(error.contains("block 999 does not exist yet"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn config_update_is_refused_only_by_two_of_four() {
    let refusing = |status, info| Faults {
        refuse_at: Some(0),
        refuse_with: Some((status, info)),
        ..Faults::default()
    };
    let invalid = refusing(400, "invalid");
    let admin = Path::new(env!("CARGO_MANIFEST_DIR")).join(
        "../../tests/vectors/ecdsa/crypto/ordererOrganizations/ord.vec.test/users/Admin@ord.vec.test/msp",
    );
    let command = format!(
        "config set-batch --max-messages 7 --yes --no-wait --wait-max 1s -c connection.json --sign-as OrdererMSP={}",
        admin.display()
    );
    for (others, expected) in [
        (Faults::default(), None),
        (invalid, Some("refused the update")),
        (
            refusing(503, protos::status::INTAKE_PAUSED),
            Some("not confirmed"),
        ),
    ] {
        let network = Network::with_faults(&[invalid, others, others, others]).await;
        let blocks = network.raft.bft_from_genesis().blocks;
        network.serve(&blocks, &blocks);
        let output = ordain(network.folder.path(), &command);
        let errors = stderr(&output);
        assert_eq!(output.status.success(), expected.is_none(), "{errors}");
        assert!(errors.contains(expected.unwrap_or_default()), "{errors}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn config_of_another_chain_is_not_trusted() {
    let network = Network::start().await;
    let folder = network.folder.path();
    let foreign = network.raft.bft_from_genesis().blocks;
    network.serve(&foreign, &foreign);
    succeed(folder, "config set-batch --max-messages 7 --output update.pb");
    assert!(!succeed(folder, "config explain update.pb").contains("UNVERIFIED"));

    let reversed: Vec<_> = network.addresses.iter().rev().copied().collect();
    let other = SignedChain::raft(&reversed);
    fs::write(folder.join("genesis.block"), other.blocks[0].bytes()).unwrap();
    for command in [
        "config explain update.pb",
        "config submit update.pb --yes",
        "config fetch",
    ] {
        let output = ordain(folder, command);
        assert_eq!(output.status.code(), Some(1), "{command}: {}", stderr(&output));
    }
    let signed = succeed(folder, "config sign update.pb");
    assert!(
        signed.contains("UNVERIFIED") && signed.contains("max_message_count: 7"),
        "{signed}"
    );

    let mut file: serde_json::Value =
        serde_json::from_slice(&fs::read(folder.join("connection.json")).unwrap()).unwrap();
    file.as_object_mut().unwrap().remove("genesis");
    fs::write(folder.join("connection.json"), file.to_string()).unwrap();
    assert!(succeed(folder, "config explain update.pb").contains("UNVERIFIED"));
    assert!(succeed(folder, "config set-batch --max-messages 7 --dry-run").contains("UNVERIFIED"));
}

#[tokio::test(flavor = "multi_thread")]
async fn update_is_not_computed_from_an_unconfirmed_config() {
    let withheld = Faults {
        pruned: Some(1),
        ..Faults::default()
    };
    let network = Network::with_faults(&[withheld; 4]).await;
    let folder = network.folder.path();
    let blocks = network.raft.clone().with_data(1, "data").migrated().blocks;
    network.serve(&blocks, &blocks);
    for command in ["set-batch --max-messages 7", "remove-member OrdererMSP"] {
        let errors = stderr(&ordain(folder, &format!("config {command} --output update.pb")));
        assert!(errors.contains("nothing was signed"), "{command}: {errors}");
        assert!(!folder.join("update.pb").exists());
    }
}

const SAVED: &[u8] = include_bytes!("../../../tests/vectors/saved/transaction.bin");

#[tokio::test(flavor = "multi_thread")]
async fn broadcast_refuses_a_saved_transaction_in_every_mode() {
    let network = Network::start().await;
    network.serve(&network.raft.blocks, &network.raft.blocks);
    let row = network.folder.path().join("row.tx");
    fs::write(&row, SAVED).unwrap();
    for mode in ["", "--in-flight 1"] {
        for input in ["row.tx", "--raw row.tx", ""] {
            let output = Command::new(env!("CARGO_BIN_EXE_ordain"))
                .current_dir(network.folder.path())
                .args(format!("broadcast {mode} {input}").split_whitespace())
                .stdin(fs::File::open(&row).unwrap())
                .output()
                .unwrap();
            let error = stderr(&output);
            assert!(
                error.contains("contains a saved transaction"),
                "{mode} {input}: {error}"
            );
            assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
        }
    }
}

fn envelope(kind: HeaderType) -> Vec<u8> {
    let channel_header = ChannelHeader {
        r#type: kind as i32,
        channel_id: SignedChain::CHANNEL.to_owned(),
        ..ChannelHeader::default()
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            ..Header::default()
        }),
        ..Payload::default()
    };
    let envelope = Envelope {
        payload: payload.encode_to_vec().into(),
        signature: vec![1].into(),
    };
    envelope.encode_to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_broadcast_refuses_config_envelopes_in_every_mode() {
    let network = Network::start().await;
    network.serve(&network.raft.blocks, &network.raft.blocks);
    let folder = network.folder.path();
    fs::write(folder.join("data.pb"), envelope(HeaderType::Message)).unwrap();
    let update = envelope(HeaderType::ConfigUpdate);
    let with_height = [
        &protos::envelope::height_prefix(protos::Height(1))[..],
        &update[..],
    ]
    .concat();
    let others = [HeaderType::Config, HeaderType::OrdererTransaction].map(envelope);
    for content in [update, with_height].into_iter().chain(others) {
        fs::write(folder.join("update.pb"), &content).unwrap();
        for mode in ["", "--in-flight 1"] {
            for input in ["update.pb", "data.pb update.pb", "/dev/stdin"] {
                let (pipe, mut writer) = std::io::pipe().unwrap();
                writer.write_all(&content).unwrap();
                drop(writer);
                let output = Command::new(env!("CARGO_BIN_EXE_ordain"))
                    .current_dir(folder)
                    .args(format!("broadcast --raw {mode} {input}").split_whitespace())
                    .stdin(Stdio::from(pipe))
                    .output()
                    .unwrap();
                let error = stderr(&output);
                assert!(error.contains("ordain config submit"), "{mode} {input}: {error}");
                assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
            }
        }
    }
    let printed = succeed(folder, "broadcast --acknowledge accepted --raw data.pb");
    assert_eq!(printed.trim(), "data.pb");
}

#[tokio::test(flavor = "multi_thread")]
async fn find_prints_the_validation_code_only_from_a_peer() {
    let network = Network::start().await;
    let signed = SignatureHeader {
        creator: "client".into(),
        nonce: "nonce".into(),
    };
    let (mut chain, tx_id) = (
        network.raft.clone(),
        TxId::compute(&signed.nonce, &signed.creator),
    );
    let header = ChannelHeader {
        r#type: HeaderType::EndorserTransaction as i32,
        channel_id: SignedChain::CHANNEL.to_owned(),
        tx_id: tx_id.to_string(),
        ..ChannelHeader::default()
    };
    let header = Header {
        channel_header: header.encode_to_vec().into(),
        signature_header: signed.encode_to_vec().into(),
    };
    let payload = Payload {
        header: Some(header),
        ..Payload::default()
    };
    let envelope = Envelope {
        payload: payload.encode_to_vec().into(),
        signature: "placeholder".into(),
    };
    chain.append(envelope.encode_to_vec().into());
    let mut block = chain.blocks[1].decode().unwrap();
    block.metadata.as_mut().unwrap().metadata[2] = vec![11].into();
    chain.blocks[1] = SealedBlock::seal(&block).unwrap();
    network.serve(&chain.blocks, &chain.blocks);

    let (folder, find) = (
        network.folder.path(),
        format!("find {tx_id} -c connection.json --cache cache"),
    );
    let at_peer = format!("{find} --peer {}", network.addresses[0]);
    assert_eq!(
        succeed(folder, &at_peer),
        "block 1, envelope 0: MVCC_READ_CONFLICT\n"
    );
    let found: serde_json::Value =
        serde_json::from_str(&succeed(folder, &format!("{at_peer} --json"))).unwrap();
    assert_eq!(found["validation_code"], "MVCC_READ_CONFLICT");
    let at_orderer = ordain(folder, &find);
    assert_eq!(
        at_orderer.stdout,
        b"block 1, envelope 0\n",
        "{}",
        stderr(&at_orderer)
    );
    assert!(stderr(&at_orderer).contains("only peers know"));
}

#[tokio::test(flavor = "multi_thread")]
async fn broadcast_waits_for_busy_nodes_and_orders_once() {
    let network = Network::start().await;
    network.serve(&network.raft.blocks, &network.raft.blocks);
    for orderer in &network.orderers {
        orderer.busy_streams.store(1, std::sync::atomic::Ordering::SeqCst);
    }
    let folder = network.folder.path();
    fs::write(folder.join("data"), "invoice 17").unwrap();
    let printed = succeed(folder, "broadcast --acknowledge accepted data data");
    assert_eq!(printed.lines().count(), 2);
    let received = network
        .orderers
        .iter()
        .map(|orderer| orderer.blocks_of(SignedChain::CHANNEL).len() - 1);
    assert_eq!(received.sum::<usize>(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn broadcast_to_fabric_reports_only_envelopes_in_signed_blocks() {
    let loses = Faults {
        lose: Some(0),
        ..Faults::default()
    };
    let network = Network::with_faults(&[loses; 4]).await;
    network.serve(&network.raft.blocks, &network.raft.blocks);
    let folder = network.folder.path().to_owned();
    fs::write(folder.join("data.pb"), envelope(HeaderType::Message)).unwrap();
    let failed = ordain(&folder, "broadcast --timeout 1s --raw data.pb");
    let errors = stderr(&failed);
    assert!(
        errors.contains("data.pb was acknowledged, but was not found"),
        "{errors}"
    );
    assert_eq!((failed.status.code(), failed.stdout.len()), (Some(1), 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn broadcast_sends_no_unchecked_data_while_deliver_is_busy() {
    let busy = Faults {
        deliver_status: Some(503),
        ..Faults::default()
    };
    let network = Network::with_faults(&[busy; 4]).await;
    network.serve(&network.raft.blocks, &network.raft.blocks);
    let folder = network.folder.path();
    fs::write(folder.join("data"), "hi").unwrap();
    let failed = ordain(folder, "broadcast -c connection.json --timeout 1s data");
    assert!(
        stderr(&failed).contains("the data was not ordered"),
        "{}",
        stderr(&failed)
    );
    for orderer in &network.orderers {
        assert_eq!(orderer.blocks_of(SignedChain::CHANNEL).len(), 1);
    }
}
