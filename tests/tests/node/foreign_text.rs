//! Every command of `ordain` that prints another member's text escapes it.

use std::fs;
use std::time::SystemTime;

use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{Envelope, HeaderType, Payload};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{CONTROL_TEXT, assert_escaped, ended_with};

/// Returns an envelope that has the text as its data and as its transaction ID.
fn envelope(cluster: &Cluster) -> bytes::Bytes {
    let signed = cluster.signer().sign(
        HeaderType::Message,
        CONTROL_TEXT.into(),
        [7; 24],
        SystemTime::now(),
    );
    let (opened, member) = (
        Opened::open(signed.bytes).expect("an envelope"),
        cluster.orderer_admin(),
    );
    let mut signature_header = opened.signature_header().expect("a header");
    signature_header.creator = member.serialized().clone();
    let mut channel_header = opened.channel_header;
    CONTROL_TEXT.clone_into(&mut channel_header.tx_id);
    let mut payload = Payload::decode(opened.payload).expect("a payload");
    let header = payload.header.as_mut().expect("a header");
    header.channel_header = channel_header.encode_to_vec().into();
    header.signature_header = signature_header.encode_to_vec().into();
    let payload = payload.encode_to_vec();
    let envelope = Envelope {
        signature: member.sign(&payload).into(),
        payload: payload.into(),
    };
    envelope.encode_to_vec().into()
}

/// Runs a command that must succeed. `TEXT` stands for the control characters.
fn run(cluster: &Cluster, command: &str) -> String {
    let connection = cluster.connection_file(0).display().to_string();
    let admin = format!("OrdererMSP={}", cluster.admin_msp().display());
    let arguments = command.split(' ').map(|word| match word {
        "TEXT" => CONTROL_TEXT,
        "FILE" => &connection,
        "ADMIN" => &admin,
        word => word,
    });
    ended_with(0, &cluster.ordain(&arguments.collect::<Vec<_>>()))
}

#[tokio::test(flavor = "multi_thread")]
async fn text_in_an_envelope_is_escaped() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    cluster.submit(0, envelope(&cluster)).await.expect("a commit");
    let client = sdk::Client::open(cluster.connection_file(0)).expect("a client");
    let id = client.submit(CONTROL_TEXT).await.expect("a receipt").tx_id;
    fs::write(cluster.folder().join("genesis"), cluster.genesis_bytes()).expect("a file");
    run(&cluster, &format!("proof {id} -o proof --cache cache -c FILE"));
    for command in [
        "deliver --format table -c FILE",
        "deliver --json -c FILE",
        "block 1 -c FILE",
        "verify proof --genesis genesis",
        "verify proof --genesis genesis --json",
    ] {
        assert_escaped(command, &run(&cluster, command));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn text_in_a_config_is_escaped() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    run(&cluster, "config fetch --format protobuf --output old.pb -c FILE");
    for command in [
        "config set-acl TEXT /Channel/Readers --output update --sign-as ADMIN -c FILE",
        "config explain update -c FILE",
        "config explain update --json -c FILE",
        "config sign update --yes -c FILE",
        "config submit update --yes -c FILE",
        "config fetch -c FILE",
        "block 1 -c FILE",
    ] {
        assert_escaped(command, &run(&cluster, command));
    }
    run(&cluster, "config fetch --format protobuf --output new.pb -c FILE");
    run(
        &cluster,
        "config fetch --block --format protobuf --output 1.block -c FILE",
    );
    for command in [
        "genesis --inspect 1.block",
        "decode common.Config --input new.pb",
        "diff --channel fixture --original old.pb --updated new.pb --json",
    ] {
        assert_escaped(command, &run(&cluster, command));
    }
}
