//! Data that the first release stored and ordered must keep its meaning forever. The data is in `tests/vectors`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use fakeorderer::{FakeOrderer, Faults};
use prost::Message as _;
use protos::SealedBlock;
use sdk::msp_folder;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::member::{Member, MemberError, MemberSettings, OWN, Terms, WithoutGuard};
use state::account::{AccountKey, ChannelTag};
use state::fold::{Fold, Source as _, Writes, digests};
use state::modules::Rules;
use state::replica::BlockApplier;
use state::store::Store;
use state::wire::replica::Tip;

const FIRST: &str = "f843c2e.tar.gz";
const CHANNEL: &str = "mychannel";
const STATE: &str = "state.redb";
const ORGANISATION: &str = "BankMSP";
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn stored() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/vectors")
        .join(FIRST);
    let mut tar = Command::new("tar");
    let status = tar
        .arg("-xzf")
        .arg(&archive)
        .arg("-C")
        .arg(folder.path())
        .status();
    assert!(
        status.unwrap().success(),
        "tar cannot unpack {}",
        archive.display()
    );
    folder
}

fn read_blocks(file: &Path) -> Vec<SealedBlock> {
    let mut bytes = Bytes::from(fs::read(file).unwrap());
    let mut blocks = Vec::new();
    while !bytes.is_empty() {
        let length = prost::decode_length_delimiter(&mut bytes).unwrap();
        blocks.push(SealedBlock::from_bytes(bytes.split_to(length)).unwrap());
    }
    blocks
}

/// Retries, because a file that was just closed stays locked briefly.
async fn open(file: &Path) -> Store {
    loop {
        match Store::open(file) {
            Err(error) if error.is_in_use() => sleep(POLL_INTERVAL).await,
            opened => return opened.unwrap(),
        }
    }
}

fn records(store: &Store) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let records = store.view().unwrap().scan(b"", &[0xff], usize::MAX);
    records.unwrap().into_iter().collect()
}

/// Compares state, events, digests and outcomes.
#[tokio::test]
async fn agent_writes_same_records_as_first_release() {
    let folder = stored();
    let agent = folder.path().join("agent");
    let stored = records(&open(&agent.join(CHANNEL).join(STATE)).await);
    let tip = Tip::decode(&stored[&b"r"[..]][..]).unwrap();
    let mut blocks = read_blocks(&agent.join("blocks"));
    blocks.truncate(usize::try_from(tip.height).unwrap());

    let identity = msp_folder::signing_identity(&agent.join("msp"), ORGANISATION).unwrap();
    let store = open(&folder.path().join(STATE)).await;
    let own = identity.serialized().clone();
    let applier = BlockApplier::open(store.clone(), &blocks[0], Rules::default(), own);
    applier.expect("a keeper").take(blocks).await.unwrap();
    let written = records(&store);
    for (key, value) in &stored {
        assert_eq!(written.get(key), Some(value), "{}", key.escape_ascii());
    }
    assert_eq!(written.len(), stored.len());
}

/// Returns the message codes, one line per block starting at block 1, followed by the module digests.
fn fold(genesis: &SealedBlock, blocks: &[SealedBlock]) -> String {
    let fold = Fold::new(ChannelTag(*genesis.hash()), Rules::default());
    let config = Bundle::from_block(&genesis.decode().unwrap()).unwrap();
    let (mut state, mut known, mut text) = (BTreeMap::new(), Vec::new(), String::new());
    for block in blocks {
        let (number, content) = (block.number().0, block.decode().unwrap());
        let block = Fold::read(number, content.data.unwrap_or_default().data);
        let folded = fold.fold(&state, &block, &config).unwrap();
        known = digests(&known, number, &folded.writes);
        for (key, value) in folded.writes {
            match value {
                Some(value) => state.insert(key, value),
                None => state.remove(&key),
            };
        }
        let codes: Vec<_> = folded.codes.iter().map(|(_, code)| code.to_string()).collect();
        writeln!(text, "{}", codes.join(" ")).unwrap();
    }
    for digest in known {
        let value = hex::encode(digest.digest);
        writeln!(text, "{} {value}", digest.module).unwrap();
    }
    text
}

#[test]
fn first_release_chains_reproduce_recorded_codes_and_digests() {
    let folder = stored();
    let chains = folder.path().join("chains");
    let genesis = fs::read(chains.join("genesis.block")).unwrap();
    let genesis = SealedBlock::from_bytes(genesis.into()).unwrap();
    let mut count = 0;
    for entry in fs::read_dir(chains).unwrap() {
        let file = entry.unwrap().path();
        if file.extension().is_some_and(|extension| extension == "blocks") {
            let expected = fs::read_to_string(file.with_extension("txt")).unwrap();
            assert_eq!(
                fold(&genesis, &read_blocks(&file)),
                expected,
                "{}",
                file.display()
            );
            count += 1;
        }
    }
    assert!(count > 0);
}

/// Starts a member from the stored data folder, with an orderer that serves the stored blocks.
async fn start(folder: &Path) -> (Arc<FakeOrderer>, Result<Member, MemberError>) {
    let blocks = read_blocks(&folder.join("blocks"));
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
    let connection = format!(
        r#"{{
            "channel": "{CHANNEL}",
            "genesis": "genesis.block",
            "identity": {{"msp_id": "{ORGANISATION}", "msp": "msp"}},
            "orderers": [{{"address": "{address}"}}]
        }}"#
    );
    let file = folder.join("connection.json");
    fs::write(&file, connection).unwrap();
    let key = hex::decode(fs::read_to_string(folder.join("account.key")).unwrap().trim());
    let settings = MemberSettings {
        connection: file,
        folder: folder.join(CHANNEL),
        key: AccountKey::from_seed(key.unwrap().try_into().unwrap()),
        listen: None,
        tls: None,
        partners: BTreeMap::new(),
        guards: Vec::new(),
        guard_for: Vec::new(),
        without_guard: WithoutGuard::GoOn,
        terms: Terms::default(),
    };
    let started = timeout(TIMEOUT, Member::start(settings, Rules::default())).await;
    (orderer, started.expect("in time"))
}

#[tokio::test(flavor = "multi_thread")]
async fn first_release_folder_opens_and_stays_compatible() {
    let folder = stored();
    let (_orderer, member) = start(&folder.path().join("agent")).await;
    let member = member.expect("it starts");
    let balances = member.balances(member.account()).unwrap();
    assert_eq!(balances, [("eur".to_owned(), 644_000)]);
    let channels = member.payments().list();
    let assets: Vec<_> = channels.iter().flat_map(|channel| &channel.assets).collect();
    assert_eq!(assets.len(), 1);
    assert_eq!((assets[0].own, assets[0].theirs), (43_373, 55_627));
    assert_eq!(channels[0].subs[0].assets[0].own, 995);
    assert_eq!(channels[0].stage, "open");
    // A newer format number would lock out the first release.
    let format = member.records().view().unwrap().get(b"sub/");
    assert_eq!(format.unwrap(), None);
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_record_prevents_startup() {
    let folder = stored();
    let agent = folder.path().join("agent");
    let own = agent.join(CHANNEL).join(OWN);
    let kept = records(&open(&own).await);
    for area in ["pair/", "sub/", "watch/"] {
        let key = kept.keys().find(|key| key.starts_with(area.as_bytes()));
        let key = key.unwrap().clone();
        let set = async |value| {
            let write = Writes::from([(key.clone(), Some(value))]);
            open(&own).await.write(write).await
        };
        set(vec![0xff]).await.unwrap();
        let (_orderer, started) = start(&agent).await;
        let message = started.err().expect("startup should fail").to_string();
        assert!(message.contains(&format!("the record {area}")), "{message}");
        set(kept[&key].clone()).await.unwrap();
    }
}
