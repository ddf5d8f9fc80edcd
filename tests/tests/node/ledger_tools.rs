//! `orderer ledger` and `ordain backup` as processes, with running, killed and relocated nodes.
//!
//! The output of these tools for corrupt folders is tested in `orderer/src/tools/ledger/tests`. The `pages` suite runs
//! `docs/operating/backup.md` and `recover.md`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::genesis::BatchSpec;
use consensus::raft::ledger_only::GAP;
use consensus::raft::read_block_metadata;
use serde_json::Value;
use tests::fixture::binaries;
use tests::fixture::clients::commit;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{ended_with, ordain, printed};
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::process::Node;

const CHANNEL: &str = "fixture";
const TIMEOUT: Duration = Duration::from_mins(1);
/// Number of times an import is killed, spread over its duration.
const KILLS: u32 = 12;

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Runtime::new().expect("the runtime should start")
}

/// Runs `orderer ledger` with the settings in `folder`.
fn ledger(folder: &Path, arguments: &[&str]) -> Output {
    ledger_command(folder, arguments)
        .output()
        .expect("orderer should run")
}

fn ledger_command(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(binaries::orderer());
    command
        .arg("ledger")
        .args(arguments)
        .env("FABRIC_CFG_PATH", folder);
    command
}

fn report(output: &Output, code: i32) -> Value {
    ended_with(code, output);
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}

/// Orders envelopes of these sizes at level `committed`.
async fn order(network: &Network, sizes: &[usize]) {
    let signer = network.signer();
    let envelopes = sizes
        .iter()
        .map(|size| signer.transaction(Bytes::from(vec![0x5a; *size])).bytes);
    let envelopes: Vec<_> = envelopes.collect();
    commit(&network.connect().await, envelopes)
        .await
        .expect("acknowledged");
}

async fn height(network: &Network) -> u64 {
    network
        .admin()
        .info(network.channel())
        .await
        .expect("the channel")
        .height
}

fn stop(network: &mut Network) {
    end(&mut network.node);
}

fn started(spec: &NetworkSpec, sizes: &[usize]) -> Network {
    let mut network = Network::new(spec);
    network.node.start();
    runtime().block_on(async {
        network.join().await;
        order(&network, sizes).await;
    });
    network
}

fn end(node: &mut Node) {
    node.terminate();
    assert!(node.wait_for_end(TIMEOUT).success());
}

fn path(path: &Path) -> &str {
    path.to_str().expect("a path of UTF-8")
}

/// Returns the paths and contents of all files in a folder.
fn folder_contents(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let (mut files, mut folders) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder") {
            let path = entry.expect("the folder entry should be readable").path();
            if path.is_dir() {
                files.push((path.clone(), Vec::new()));
                folders.push(path);
            } else {
                files.push((path.clone(), fs::read(path).expect("a file")));
            }
        }
    }
    files.sort();
    files
}

#[test]
fn running_nodes_folder_can_be_verified_and_copied() {
    let mut network = started(&NetworkSpec::default(), &[1000; 25]);
    let folder = network.node.folder().to_owned();
    let checked = report(&ledger(&folder, &["verify", "--json"]), 0);
    assert_eq!(
        (&checked["in_use"], &checked["sound"]),
        (&Value::Bool(true), &Value::Bool(true))
    );
    let seen = checked["channels"][0]["height"].as_u64().expect("a number");
    assert_eq!(seen, runtime().block_on(height(&network)));
    let printed = ended_with(0, &ledger(&folder, &["verify"]));
    assert!(
        printed.contains("a node is running on") && printed.contains("no problems found"),
        "{printed}"
    );
    let copy = folder.join("copy");
    let printed = ended_with(0, &ledger(&folder, &["export", CHANNEL, "-o", path(&copy)]));
    assert!(
        printed.contains(&format!("blocks 0 to {} ", seen - 1)),
        "{printed}"
    );
    let printed = ended_with(1, &ledger(&folder, &["import", path(&copy)]));
    assert!(
        printed.contains("in use") && printed.contains("stop the node"),
        "{printed}"
    );
    runtime().block_on(order(&network, &[10]));
    stop(&mut network);
    let checked = report(&ledger(&folder, &["verify", CHANNEL, "--json"]), 0);
    assert_eq!(checked["in_use"], Value::Bool(false));
    assert!(checked["channels"][0]["height"].as_u64() > Some(seen));
}

#[test]
fn lock_held_by_verification_blocks_startup_and_is_reported() {
    let mut network = started(&NetworkSpec::default(), &[10]);
    stop(&mut network);
    let lock = fs::File::open(network.data_folder().join("ordain.lock")).expect("the lock");
    lock.lock_shared().expect("locked");
    let mut twin = network.twin();
    assert_eq!(twin.start_expecting_failure(TIMEOUT).code(), Some(2));
    assert!(twin.stderr().contains("in use by another process"));
}

#[test]
fn channel_resumes_after_export_and_import() {
    let mut network = started(&NetworkSpec::default(), &[1000; 25]);
    let folder = network.node.folder().to_owned();
    stop(&mut network);
    let exported = Command::new("sh")
        .arg("-c")
        .arg(format!(
            "'{0}' ledger export {CHANNEL} -o - | cat > copy && '{0}' ledger export {CHANNEL} --from 1 \
             --to 2 -o part --json",
            binaries::orderer().display()
        ))
        .env("FABRIC_CFG_PATH", &folder)
        .current_dir(&folder)
        .output()
        .expect("a shell");
    let part = report(&exported, 0);
    assert_eq!(
        (&part["first"], &part["last"], &part["blocks"]),
        (&1.into(), &2.into(), &2.into())
    );
    fs::rename(network.data_folder(), folder.join("before")).expect("moved");
    fs::write(folder.join("genesis"), protos_bytes(&network)).expect("a file");
    let genesis = folder.join("genesis");
    let printed = ended_with(1, &ledger(&folder, &["import", path(&folder.join("part"))]));
    assert!(printed.contains("block 0"), "{printed}");
    let imported = report(
        &ledger(
            &folder,
            &[
                "import",
                path(&folder.join("copy")),
                "--genesis",
                path(&genesis),
                "--json",
            ],
        ),
        0,
    );
    ended_with(0, &ledger(&folder, &["verify"]));
    network.node.start();
    runtime().block_on(async {
        assert_eq!(Some(height(&network).await), imported["height"].as_u64());
        order(&network, &[10]).await;
    });
}

/// Returns the serialized genesis block.
fn protos_bytes(network: &Network) -> Vec<u8> {
    use prost::Message as _;
    network.genesis().encode_to_vec()
}

#[test]
fn copy_of_another_network_fails_genesis_check() {
    let mut network = started(&NetworkSpec::default(), &[10]);
    let folder = network.node.folder().to_owned();
    let copy = folder.join("copy");
    stop(&mut network);
    ended_with(0, &ledger(&folder, &["export", CHANNEL, "-o", path(&copy)]));
    let other = Network::new(&NetworkSpec::default());
    let other = other.node.folder().join("genesis");
    fs::write(&other, protos_bytes(&Network::new(&NetworkSpec::default()))).expect("a file");
    let target = folder.join("target");
    let arguments = [
        "import",
        path(&copy),
        "--genesis",
        path(&other),
        "--location",
        path(&target),
    ];
    let printed = ended_with(2, &ledger(&folder, &arguments));
    assert!(printed.contains("does not match --genesis"), "{printed}");
    assert_eq!(fs::read_dir(target.join("chains")).expect("a folder").count(), 0);
}

#[test]
fn killed_import_of_large_blocks_is_atomic() {
    let spec = NetworkSpec {
        batch: BatchSpec {
            absolute_max_bytes: 40 << 20,
            preferred_max_bytes: 2 << 20,
            ..NetworkSpec::default().batch
        },
        ..NetworkSpec::default()
    };
    let mut sizes = vec![300_000; 40];
    sizes.push(12 << 20);
    let mut network = started(&spec, &sizes);
    let folder = network.node.folder().to_owned();
    stop(&mut network);
    let copy = folder.join("copy");
    let exported = report(
        &ledger(&folder, &["export", CHANNEL, "-o", path(&copy), "--json"]),
        0,
    );
    let import =
        |target: &Path| ledger_command(&folder, &["import", path(&copy), "--location", path(target)]);
    let started_at = Instant::now();
    ended_with(
        0,
        &import(&folder.join("whole"))
            .output()
            .expect("orderer should run"),
    );
    let elapsed = started_at.elapsed();
    let (mut whole, mut nothing) = (0, 0);
    for kill in 0..KILLS {
        let target = folder.join(format!("target-{kill}"));
        let mut child = import(&target).spawn().expect("orderer should run");
        std::thread::sleep(elapsed * kill / (KILLS - 2));
        let _ = child.kill(); // the process may have exited already
        child.wait().expect("the operation should finish");
        if target.join("chains").join(CHANNEL).exists() {
            whole += 1;
        } else {
            nothing += 1;
            ended_with(0, &import(&target).output().expect("orderer should run"));
        }
        let checked = report(
            &ledger(&folder, &["verify", "--location", path(&target), "--json"]),
            0,
        );
        let (height, problems) = (&checked["channels"][0]["height"], &checked["problems"]);
        assert!(
            *height == exported["blocks"] && problems.as_array().is_some_and(Vec::is_empty),
            "{checked}"
        );
        fs::remove_dir_all(target).expect("removed");
    }
    println!("{whole} imports completed, {nothing} left nothing behind");
    assert!(nothing > 0);
}

#[test]
fn online_backup_is_verified_resumable_and_importable() {
    let network = started(&NetworkSpec::default(), &[1000; 25]);
    let folder = network.node.folder().to_owned();
    let connection = network.connection_file();
    let copy = folder.join("copy.blocks");
    let backup = || ordain(&connection, &["backup", "--json", "-o", path(&copy)]);
    let first = report(&backup(), 0);
    assert_eq!(first["added"], first["height"]);
    runtime().block_on(order(&network, &[1000; 25]));
    let second = report(&backup(), 0);
    let height = runtime().block_on(height(&network));
    assert_eq!(second["height"].as_u64(), Some(height));
    assert!(second["added"].as_u64() < second["height"].as_u64() && second["added"].as_u64() > Some(0));
    assert_eq!(report(&backup(), 0)["added"], 0);
    // Simulate an interrupted run.
    let whole = fs::read(&copy).expect("the copy");
    fs::write(&copy, &whole[..whole.len() - 100]).expect("cut");
    let again = backup();
    assert_eq!(report(&again, 0)["added"], 1);
    assert!(printed(&again).contains("removed"), "{}", printed(&again));
    assert_eq!(fs::read(&copy).expect("the copy"), whole);
    let target = folder.join("target");
    ended_with(
        0,
        &ledger(&folder, &["import", path(&copy), "--location", path(&target)]),
    );
    let checked = report(
        &ledger(&folder, &["verify", "--location", path(&target), "--json"]),
        0,
    );
    assert_eq!(checked["channels"][0]["height"].as_u64(), Some(height));
    // A backup of another channel is never extended.
    let other = started(&NetworkSpec::default(), &[10; 25]);
    let refused = ordain(&other.connection_file(), &["backup", "-o", path(&copy)]);
    assert_eq!(refused.status.code(), Some(1), "{}", printed(&refused));
    assert_eq!(fs::read(&copy).expect("the copy"), whole);
}

#[test]
fn fabric_data_folders_are_rejected_and_left_unchanged() {
    let mut network = Network::new(&NetworkSpec::default());
    let data = network.data_folder();
    let log = data.join("etcdraft/wal/ch1/0000000000000000-0000000000000000.wal");
    fs::create_dir_all(log.parent().expect("a folder")).expect("made");
    fs::write(&log, b"log").expect("written");
    let before = folder_contents(&data);
    assert_eq!(network.node.start_expecting_failure(TIMEOUT).code(), Some(2));
    let printed = network.node.stderr();
    assert!(
        printed.contains("0000000000000000-0000000000000000.wal is part of a Fabric Raft log"),
        "{printed}"
    );
    assert_eq!(folder_contents(&data), before);
    fs::create_dir_all(data.join("chains/ch1")).expect("made");
    fs::write(data.join("chains/ch1/blockfile_000000"), b"blocks").expect("written");
    let before = folder_contents(&data);
    assert_eq!(network.node.start_expecting_failure(TIMEOUT).code(), Some(2));
    let printed = network.node.stderr();
    assert!(
        printed.contains("is a Fabric data directory") && printed.contains("orderer ledger import --fabric"),
        "{printed}"
    );
    let folder = network.node.folder().to_owned();
    let printed = ended_with(1, &ledger(&folder, &["verify"]));
    assert!(printed.contains("orderer ledger import --fabric"), "{printed}");
    let printed = ended_with(1, &ledger(&folder, &["import", "--fabric", path(&data)]));
    assert!(printed.contains("a different FileLedger.Location"), "{printed}");
    assert_eq!(folder_contents(&data), before);
}

#[test]
fn pending_fabric_join_is_reported_for_rejoining() {
    let network = Network::new(&NetworkSpec::default());
    let folder = network.node.folder().to_owned();
    let reference = folder.join("reference");
    for part in ["chains", "index", "pendingops/join"] {
        fs::create_dir_all(reference.join(part)).expect("made");
    }
    fs::write(reference.join("index/CURRENT"), b"MANIFEST-000001\n").expect("written");
    let import = ["import", "--fabric", path(&reference)];
    let printed = ended_with(1, &ledger(&folder, &import));
    assert!(
        printed.contains("is not a Fabric orderer data directory"),
        "{printed}"
    );
    // One of the channels has an empty block file.
    fs::create_dir(reference.join("chains/begun")).expect("made");
    fs::write(reference.join("chains/begun/blockfile_000000"), b"").expect("written");
    for name in ["noted", "begun"] {
        fs::write(reference.join(format!("pendingops/join/{name}.join")), b"block").expect("written");
    }
    let before = folder_contents(&reference);
    for more in [&["--dry-run"][..], &["--json"], &["--channel", "noted"], &[]] {
        let printed = ended_with(0, &ledger(&folder, &[&import[..], more].concat()));
        for name in ["noted", "begun"] {
            let file = reference.join(format!("pendingops/join/{name}.join"));
            let is_named = printed.contains(&format!("ordain channel join --block {}", file.display()));
            let is_wanted = name == "noted" || !more.contains(&"--channel");
            assert_eq!(is_named, is_wanted, "{name}: {printed}");
        }
    }
    assert_eq!(folder_contents(&reference), before);
}

#[test]
fn invalid_operations_exit_with_code_1() {
    let folder = tempfile::tempdir().expect("a folder");
    let empty = folder.path().join("empty");
    fs::create_dir(&empty).expect("made");
    for (arguments, expected) in [
        (&["verify"][..], "no orderer.yaml found"),
        (&["verify", "--location", "nowhere"], "is not a directory"),
        (&["verify", "Wrong", "--location", "empty"], "illegal characters"),
        (
            &["verify", "ch1", "--location", "empty"],
            "is not a data directory",
        ),
        (
            &["export", "ch1", "-o", "x", "--location", "empty"],
            "is not a data directory",
        ),
        (&["export", "ch1", "--location", "empty"], "--output"),
        (
            &[
                "export",
                "ch1",
                "-o",
                "x",
                "--from",
                "5",
                "--to",
                "4",
                "--location",
                "empty",
            ],
            "--to must not be less than --from",
        ),
        (&["import", "--location", "empty"], "FILE"),
        (
            &["import", "nowhere", "--location", "empty"],
            "cannot open nowhere",
        ),
        (
            &["import", "--fabric", "empty", "--location", "empty"],
            "is not a Fabric orderer data directory",
        ),
        (
            &["import", "--fabric", "empty", "--all-stopped-at", "ch1"],
            "CHANNEL@HEIGHT@HASH",
        ),
        (&["import", "x", "--others-run"], "--fabric"),
        (&["nothing"], "nothing"),
    ] {
        let output = ledger_command(&empty, arguments)
            .current_dir(folder.path())
            .output()
            .expect("orderer should run");
        let printed = ended_with(1, &output);
        assert!(printed.contains(expected), "{arguments:?}: {printed}");
    }
}

/// Writes a member's blocks as a Fabric data folder, and moves its own data and log to `before`.
fn as_reference(cluster: &Cluster, node: usize) -> PathBuf {
    let member = &cluster.members[node];
    let reference = member.folder().join("reference");
    let chain = reference.join("chains").join(CHANNEL);
    fs::create_dir_all(&chain).expect("made");
    let file = chain.join("blockfile_000000");
    ended_with(
        0,
        &ledger(member.folder(), &["export", CHANNEL, "-o", path(&file)]),
    );
    fs::create_dir(member.folder().join("before")).expect("made");
    for part in ["data", "wal", "snap"] {
        fs::rename(
            member.folder().join(part),
            member.folder().join("before").join(part),
        )
        .expect("moved");
    }
    reference
}

#[test]
fn three_members_migrate_together_from_fabric_folders() {
    let runtime = runtime();
    let oracle = oracle();
    let mut cluster = runtime.block_on(Cluster::start(&ClusterSpec::with_members(3)));
    let all = cluster.all();
    runtime.block_on(cluster.orders(&all, &oracle));
    let height = runtime.block_on(cluster.equal_heights(&all, cluster.channel()));
    for member in &mut cluster.members {
        end(&mut member.node);
        let checked = report(&ledger(member.folder(), &["verify", "--json"]), 0);
        assert_eq!(
            checked["channels"][0]["height"].as_u64(),
            Some(height),
            "{checked}"
        );
    }
    let mut words = Vec::new();
    for node in [0, 1] {
        let reference = as_reference(&cluster, node);
        let before = folder_contents(&reference);
        let folder = cluster.members[node].folder().to_owned();
        let fabric = ["import", "--fabric", path(&reference)];
        let printed = ended_with(0, &ledger(&folder, &[&fabric[..], &["--dry-run"]].concat()));
        let (_, token) = printed
            .split_once("--all-stopped-at ")
            .expect("the output should contain the common stop token");
        let token = token.lines().next().expect("a line").trim().to_owned();
        assert!(
            printed.contains(&format!("raft member {} of [1, 2, 3]", node + 1)),
            "{printed}"
        );
        // The import is rejected without `--all-stopped-at`, or with a different block.
        let printed = ended_with(1, &ledger(&folder, &fabric));
        assert!(
            printed.contains("--all-stopped-at") && printed.contains("the channel was not imported"),
            "{printed}"
        );
        let other = token.replace(&format!("@{height}@"), &format!("@{}@", height + 1));
        ended_with(
            1,
            &ledger(&folder, &[&fabric[..], &["--all-stopped-at", &other]].concat()),
        );
        ended_with(
            0,
            &ledger(&folder, &[&fabric[..], &["--all-stopped-at", &token]].concat()),
        );
        assert_eq!(
            folder_contents(&reference),
            before,
            "the original is left as it was"
        );
        ended_with(0, &ledger(&folder, &["verify"]));
        words.push(token);
    }
    assert_eq!(words[0], words[1], "the members should agree");
    // The third member is mistakenly started with its old log. It must cause no harm and must vote.
    cluster.launch(&all);
    runtime.block_on(async {
        cluster.orders(&all, &oracle).await;
        let chain = cluster.agree(&all, &oracle).await;
        assert!(chain.len() as u64 > height);
        let newest = chain.last().expect("a block").decode().expect("a block");
        let metadata = read_block_metadata(&newest)
            .expect("metadata")
            .expect("the block should have Raft metadata");
        assert!(metadata.raft_index > GAP, "{metadata:?}");
        cluster.members[0].node.kill();
        cluster.orders(&[1, 2], &oracle).await;
        cluster.members[0].node.start();
        cluster.assert_converged(&all, &oracle).await;
    });
}

#[test]
fn member_migrated_alone_votes_after_being_readded() {
    let runtime = runtime();
    let oracle = oracle();
    let mut cluster = runtime.block_on(Cluster::start(&ClusterSpec::with_members(3)));
    let all = cluster.all();
    runtime.block_on(cluster.orders(&all, &oracle));
    end(&mut cluster.members[2].node);
    let reference = as_reference(&cluster, 2);
    let folder = cluster.members[2].folder().to_owned();
    ended_with(
        0,
        &ledger(&folder, &["import", "--fabric", path(&reference), "--others-run"]),
    );
    let printed = ended_with(0, &ledger(&folder, &["verify"]));
    assert!(printed.contains("has no raft log for the channel"), "{printed}");
    runtime.block_on(async {
        cluster.orders(&[0, 1], &oracle).await;
        cluster.members[2].node.start();
        // The leader remembers the entries that this member has acknowledged.
        let height = cluster.equal_heights(&[0, 1], cluster.channel()).await;
        cluster.until_height(2, height).await;
        cluster.remove_and_add(0, 2);
        cluster.until_consenter(2).await;
        cluster.orders(&all, &oracle).await;
        cluster.members[0].node.kill();
        cluster.assert_converged(&[1, 2], &oracle).await;
    });
}

#[test]
fn stale_log_fails_verify_and_member_only_follows() {
    let runtime = runtime();
    let oracle = oracle();
    let mut cluster = runtime.block_on(Cluster::start(&ClusterSpec::with_members(3)));
    let all = cluster.all();
    runtime.block_on(cluster.orders(&all, &oracle));
    end(&mut cluster.members[2].node);
    let folder = cluster.members[2].folder().to_owned();
    let copied = Command::new("cp")
        .args(["-a", "wal", "wal.old"])
        .current_dir(&folder)
        .status();
    assert!(copied.expect("cp").success());
    cluster.members[2].node.start();
    runtime.block_on(cluster.orders(&all, &oracle));
    runtime.block_on(cluster.equal_heights(&all, cluster.channel()));
    end(&mut cluster.members[2].node);
    fs::remove_dir_all(folder.join("wal")).expect("removed");
    fs::rename(folder.join("wal.old"), folder.join("wal")).expect("moved");
    let checked = report(&ledger(&folder, &["verify", "--json"]), 2);
    let problem = &checked["channels"][0]["problems"][0];
    assert_eq!(problem["kind"], "raft-log", "{checked}");
    assert!(
        problem["next"]
            .as_str()
            .is_some_and(|next| next.contains("channel's consenters")),
        "{problem}"
    );
    cluster.members[2].node.start();
    runtime.block_on(async {
        cluster.until_follower(2).await;
        cluster.orders(&[0, 1], &oracle).await;
    });
    assert!(cluster.channel_info(2, cluster.channel()).contains("log"));
}
