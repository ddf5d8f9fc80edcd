//! Tests worst-case inputs just below and just above the limits of `docs/spec/limits.md`, under a memory cap.
//!
//! `faults/wire.rs` covers the sizes of gRPC messages and envelopes. The other limits have tests beside the code that checks them.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::SystemTime;

use bytes::Bytes;
use client::config_update::UpdateEnvelope;
use configtx::limits::{
    GROUP_LEVELS_MAX, GROUPS_FLOOR, UPDATE_ELEMENTS_MAX, UPDATE_SIGNATURES_MAX, UPDATE_SIGNED_BYTES_MAX,
};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use protos::limits::LIST_ELEMENTS_FLOOR;
use protos::wire::common::{HeaderType, Status};
use protos::wire::orderer::BroadcastResponse;
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::raw::{RawConnection, Rpc, framed};
use tests::fixture::{binaries, memory};

/// Runs a command with at most 1 GiB of writable memory, half of the Helm chart's limit.
const MEMORY_CAP: [&str; 4] = ["sh", "-c", "ulimit -d 1048576 && exec \"$@\"", "sh"];

fn element(number: u32, content: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut encoded);
    encode_varint(content.len() as u64, &mut encoded);
    [&encoded, content].concat()
}

/// Builds `count` empty groups, each encoded as two protobuf elements. Their names do not parse as protobuf.
fn groups(count: usize) -> Vec<u8> {
    let group = |number| element(2, &element(1, format!("g{number:x}").as_bytes()));
    (0..count).flat_map(group).collect()
}

fn nested_groups(levels: usize) -> Vec<u8> {
    let wrap = |below: Vec<u8>, _| element(2, &[element(1, b"g"), element(2, &below)].concat());
    (0..levels).fold(Vec::new(), wrap)
}

/// Builds a config update that consists of two protobuf elements plus the elements of `write_set`.
fn update(write_set: &[u8]) -> Vec<u8> {
    [element(1, b"fixture"), element(3, write_set)].concat()
}

/// Builds a config update of exactly `bytes` bytes, which must be between 20 KB and 2 MB.
fn padded_update(bytes: usize) -> Vec<u8> {
    let padded = |padding| update(&element(5, &vec![b'g'; padding]));
    padded(bytes - (padded(bytes).len() - bytes))
}

/// Builds a block with `elements` protobuf elements: the data field and the empty entries inside it.
fn block(elements: usize) -> Vec<u8> {
    element(2, &element(1, b"").repeat(elements - 1))
}

async fn capped_node() -> Network {
    let mut network = Network::new(&NetworkSpec {
        variables: &[("ORDERER_CHANNELPARTICIPATION_MAXREQUESTBODYSIZE", "1 MB")],
        ..NetworkSpec::default()
    });
    network.node = network.node.within(&MEMORY_CAP);
    network.node.start();
    network.join().await;
    network
}

fn update_envelope(network: &Network, update: &[u8], signatures: usize) -> Bytes {
    let data = [element(1, update), element(2, b"").repeat(signatures)].concat();
    let signer = network.signer();
    let envelope = signer.sign(HeaderType::ConfigUpdate, data.into(), [0; 24], SystemTime::now());
    envelope.bytes
}

/// Returns the node's reason for rejecting `envelope`.
async fn refusal(connection: &RawConnection, envelope: &[u8]) -> String {
    let outcome = connection.send(Rpc::Broadcast, framed(envelope)).await;
    let response = BroadcastResponse::decode(outcome.messages[0].clone()).expect("a response");
    assert_eq!(response.status(), Status::BadRequest, "{}", response.info);
    response.info
}

#[track_caller]
fn assert_boundary(limit: &str, [below, above]: [String; 2]) {
    assert!(!below.contains(limit), "{below}");
    assert!(above.contains(limit), "{limit:?} is not in {above:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_updates_are_limited_by_nodes_and_tools() {
    let network = capped_node().await;
    let connection = RawConnection::open(&network).await;
    let before = memory::peak_bytes(network.node.id());
    let most_groups = groups((UPDATE_ELEMENTS_MAX - 2) / 2);
    let one_more = [&most_groups[..], &element(5, b"")].concat();
    let signed_bytes = UPDATE_SIGNED_BYTES_MAX / UPDATE_SIGNATURES_MAX;
    let cases = [
        (
            "100000 elements",
            [(update(&most_groups), 0), (update(&one_more), 0)],
        ),
        (
            "6 levels",
            [0, 1].map(|more| (update(&nested_groups(GROUP_LEVELS_MAX + more)), 0)),
        ),
        (
            "1000 signatures",
            [0, 1].map(|more| (update(b""), UPDATE_SIGNATURES_MAX + more)),
        ),
        (
            "1073741824 signed bytes",
            [0, 1].map(|more| (padded_update(signed_bytes + more), UPDATE_SIGNATURES_MAX)),
        ),
    ];
    for (limit, pair) in cases {
        let pair = pair.map(|(update, signatures)| update_envelope(&network, &update, signatures));
        let limit = format!("exceeds the limit of {limit}");
        assert_boundary(
            &limit,
            [
                refusal(&connection, &pair[0]).await,
                refusal(&connection, &pair[1]).await,
            ],
        );
        // The commands and the console's upload read updates with this function.
        let read = pair.map(|envelope| UpdateEnvelope::from_bytes(envelope).err());
        assert_boundary(
            &limit,
            read.map(|error| error.map_or_default(|error| error.to_string())),
        );
    }
    let growth = memory::peak_bytes(network.node.id()) - before;
    assert!(growth < 32 << 20, "{growth}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_api_limits_entries_and_body_size() {
    let network = capped_node().await;
    let admin = network.admin();
    let join = async |block: Vec<u8>| {
        admin
            .join(block.into())
            .await
            .expect_err("no join block")
            .to_string()
    };
    let entries = [
        join(block(LIST_ELEMENTS_FLOOR)).await,
        join(block(LIST_ELEMENTS_FLOOR + 1)).await,
    ];
    assert_boundary("exceeds the limit of 250000 elements", entries);
    // The multipart form that wraps the file adds a few hundred bytes.
    let sizes = [
        join(vec![0; (1 << 20) - 1000]).await,
        join(vec![0; 1 << 20]).await,
    ];
    assert_boundary("request body too large", sizes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deliver_requests_and_grpc_headers_are_limited() {
    let network = capped_node().await;
    let connection = RawConnection::open(&network).await;
    let deliver = async |bytes| {
        let outcome = connection.send(Rpc::Deliver, framed(&vec![0x0a; bytes])).await;
        outcome.status.message().to_owned()
    };
    assert_boundary(
        "vs. 262144",
        [deliver(256 << 10).await, deliver((256 << 10) + 1).await],
    );
    // HTTP/2 counts 273 bytes for the other headers and the slash.
    for (bytes, status) in [((16 << 10) - 280, 200), ((16 << 10) - 270, 431)] {
        let call = connection.call_path(&format!("/{}", "x".repeat(bytes))).await;
        let (_sender, response) = call.split();
        assert_eq!(response.http_status().await, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_text_is_truncated_and_escaped_in_logs_and_responses() {
    let network = capped_node().await;
    let connection = RawConnection::open(&network).await;
    let text = format!("\nforged\x1b[2J{}", "x".repeat(200_000));
    let channel_header = [vec![0x08, 0x03], element(4, text.as_bytes())].concat();
    let unsigned = element(1, &element(1, &element(1, &channel_header)));
    let logged_before = network.node.stderr().len();

    refusal(&connection, &unsigned).await;
    let illegal_key = update(&element(2, &element(1, text.as_bytes())));
    let other_channel = element(1, text.as_bytes());
    for update in [illegal_key, other_channel] {
        let envelope = update_envelope(&network, &update, 0);
        let reason = refusal(&connection, &envelope).await;
        assert!(
            reason.len() < 3000 && reason.contains("bytes omitted]"),
            "{reason}"
        );
        let reason = network
            .admin()
            .update(envelope)
            .await
            .expect_err("invalid")
            .to_string();
        assert!(reason.len() < 3000 && !reason.contains('\x1b'), "{reason}");
    }
    let unknown = connection.call_path(&format!("/{}", "x".repeat(10_000))).await;
    assert!(unknown.outcome().await.status.message().len() < 3000);

    let log = network.node.stderr().split_off(logged_before);
    assert!(log.len() < 20_000, "{}", log.len());
    assert!(log.contains(r"channel '\nforged\u{1b}[2Jxxx"), "{log}");
}

/// Runs `ordain` in `folder` under the memory cap, and returns its standard error.
fn ordain(folder: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(MEMORY_CAP[0]);
    command
        .args(&MEMORY_CAP[1..])
        .arg(binaries::ordain())
        .args(arguments);
    let output = command
        .current_dir(folder)
        .stdout(Stdio::null())
        .output()
        .expect("the process should run");
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        matches!(output.status.code(), Some(0..=2)),
        "{}: {printed}",
        output.status
    );
    printed
}

#[test]
fn commands_limit_files_and_flags() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("input");
    let run = |arguments: &[&str], input: &dyn Fn(usize) -> Vec<u8>| {
        [0, 1].map(|more| {
            fs::write(&file, input(more)).expect("a file");
            ordain(folder.path(), arguments)
        })
    };
    let entries = run(&["block", "input"], &|more| block(LIST_ELEMENTS_FLOOR + more));
    assert_boundary("limit of 250000 fields", entries);
    let config = |more| element(2, &groups(GROUPS_FLOOR + more));
    let diff = [
        "diff",
        "--channel",
        "fixture",
        "--original",
        "input",
        "--updated",
        "missing",
    ];
    assert_boundary("limit of 50000 groups", run(&diff, &config));
    let objects = |more| format!("[{}0{}]", r#"{"":0},"#.repeat(499_999), ",0".repeat(more)).into_bytes();
    let encode = ["encode", "common.Config", "--input", "input"];
    assert_boundary("at most 1000000 values", run(&encode, &objects));

    let sizes = [0, 1].map(|more| {
        let sparse = fs::File::create(&file).expect("a file");
        sparse.set_len((256 << 20) + more).expect("a length");
        ordain(folder.path(), &encode)
    });
    assert_boundary("limit of 256 MiB", sizes);
    let zeros = |more| format!("[{}0]{}", "0,".repeat((2 << 20) - 2), " ".repeat(1 + more)).into_bytes();
    assert_boundary("limit of 4 MiB", run(&["deliver", "-c", "input"], &zeros));
    // The unknown option makes the command exit before it generates any keys.
    let users = [100_000, 100_001].map(|users| format!("A:a.example:users={users}:unknown=1"));
    assert_boundary(
        "limit of 100000",
        users.map(|org| ordain(folder.path(), &["crypto", "--org", &org])),
    );
}
