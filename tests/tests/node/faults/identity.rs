//! Faults in signers, certificates, genesis blocks and the node's own keys.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use prost::Message as _;
use protos::status::IDENTITY_REFUSED;
use protos::wire::common::{Block, Status};
use sdk::deliver::{Position, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::participation::AdminError;
use tests::fixture::bystander::Bystander;
use tests::fixture::command::ordain;
use tests::fixture::network::{ChannelSpec, Network, NetworkSpec};

use super::{TIMEOUT, assert_refused, fetch, noise, running};

/// Asserts that envelopes from `signer` get this response, and that the signer's seek requests are forbidden.
async fn assert_shut_out(network: &Network, signer: &EnvelopeSigner, status: Status, text: &str) {
    let envelope = signer.transaction(Bytes::from_static(b"x")).bytes;
    assert_refused(network, envelope, status, text).await;
    let (blocks, status) = fetch(network, signer, Seek::one(Position::Oldest)).await;
    assert_eq!((blocks.len(), status), (0, Some(Status::Forbidden)));
}

#[tokio::test(flavor = "multi_thread")]
async fn signer_from_unknown_ca_is_forbidden() {
    let network = running(&NetworkSpec::default()).await;
    let bystander = Bystander::join(&network).await;
    let impostor = network.impostor();
    assert_shut_out(
        &network,
        &impostor,
        Status::Forbidden,
        "policy /Channel/Writers is not satisfied",
    )
    .await;
    assert_shut_out(&network, &impostor, Status::Forbidden, ": permission denied").await;
    bystander.orders().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn envelope_modified_after_signing_is_forbidden() {
    let network = running(&NetworkSpec::default()).await;
    let bystander = Bystander::join(&network).await;
    let signer = network.signer();
    let envelope = signer.transaction(Bytes::from_static(b"sum: 100")).bytes;
    let at = envelope.windows(8).position(|window| window == b"sum: 100");
    let mut changed = envelope.to_vec();
    changed[at.expect("the envelope should contain the data") + 5] = b'9';
    let text = "the signature does not verify: permission denied";
    assert_refused(&network, changed.into(), Status::Forbidden, text).await;
    let mut changed = envelope.to_vec();
    *changed.last_mut().expect("a signature") ^= 1;
    assert_refused(&network, changed.into(), Status::Forbidden, text).await;
    bystander.orders().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_unacceptable_block_signer_gets_a_warning() {
    let expected = "peers and clients will reject the blocks that this node signs as ";
    let network = running(&NetworkSpec::default()).await;
    assert!(!network.node.log().contains(expected), "{}", network.node.log());
    let spec = NetworkSpec {
        variables: &[("ORDERER_GENERAL_LOCALMSPID", "OtherMSP")],
        ..NetworkSpec::default()
    };
    let network = running(&spec).await;
    network.node.wait_for(expected, TIMEOUT);
    network.node.wait_for(
        "Check that General.LocalMSPID and LocalMSPDir belong to an orderer",
        TIMEOUT,
    );

    let info = network
        .admin()
        .info(network.channel())
        .await
        .expect("the channel");
    assert!(
        info.reason
            .as_ref()
            .is_some_and(|reason| reason.starts_with(IDENTITY_REFUSED)),
        "{info:?}"
    );
    for command in ["status", "doctor"] {
        let output = ordain(&network.connection_file(), &[command]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(!output.status.success() && text.contains("OtherMSP"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_certificate_is_rejected_with_reason() {
    let spec = NetworkSpec {
        has_expired_org: true,
        ..NetworkSpec::default()
    };
    let network = running(&spec).await;
    let bystander = Bystander::join(&network).await;
    let expired = network.expired_signer();
    assert_shut_out(
        &network,
        &expired,
        Status::BadRequest,
        "broadcast client identity expired",
    )
    .await;
    network.node.wait_for("deliver client identity expired", TIMEOUT);
    bystander.orders().await;
}

/// Invalid genesis blocks, each with the expected status and a fragment of the error message.
fn broken_blocks(network: &Network) -> Vec<(&'static str, Bytes, u16, &'static str)> {
    let good = network.first_block(&ChannelSpec::named("other"));
    let change = |change: fn(&mut Block)| {
        let mut block = good.clone();
        change(&mut block);
        Bytes::from(block.encode_to_vec())
    };
    let whole = change(|_| {});
    vec![
        (
            "noise",
            noise(3, 500).into(),
            400,
            "cannot unmarshal file part config-block into a block",
        ),
        (
            "cut",
            whole.slice(..whole.len() / 2),
            400,
            "cannot unmarshal file part config-block into a block",
        ),
        (
            "nothing",
            Bytes::new(),
            400,
            "invalid join block: block is not a config block",
        ),
        (
            "no header",
            change(|block| block.header = None),
            400,
            "invalid join block: ",
        ),
        (
            "another data hash",
            change(|block| block.header.as_mut().expect("a header").data_hash = vec![7; 32].into()),
            400,
            "invalid join block: ",
        ),
        (
            "no metadata",
            change(|block| block.metadata = None),
            400,
            "invalid join block: ",
        ),
        (
            "data that is no envelope",
            change(|block| block.data.as_mut().expect("data").data = vec![noise(5, 90).into()]),
            400,
            "invalid join block: ",
        ),
        (
            "not the first block",
            change(|block| block.header.as_mut().expect("a header").number = 7),
            400,
            "cannot join: ",
        ),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_genesis_block_is_rejected_without_leftovers() {
    let network = running(&NetworkSpec::default()).await;
    let bystander = Bystander::join(&network).await;
    for (what, block, status, text) in broken_blocks(&network) {
        match network.admin().join(block).await {
            Err(AdminError::Refused {
                status: found,
                reason,
            }) => {
                assert_eq!(found, status, "{what}: {reason}");
                assert!(reason.contains(text), "{what}: {text:?} is not in {reason:?}");
            }
            other => panic!("{what}: {other:?}"),
        }
        assert_eq!(
            network.admin().list().await.expect("a list").channels.len(),
            2,
            "{what}"
        );
    }
    assert!(!network.data_folder().join("chains/other").exists());
    bystander.orders().await;
    let good = network.first_block(&ChannelSpec::named("other"));
    let joined = network
        .join_with(&good)
        .await
        .expect("the valid block should be accepted");
    assert_eq!((joined.status.as_str(), joined.height), ("active", 1));
    let again = network.join_with(&good).await.expect_err("it is there");
    assert_eq!(
        again.to_string(),
        "the node rejected the request (405): cannot join: channel already exists"
    );
}

/// Replaces every file in `folder` by `bytes`.
fn overwrite_all(folder: &Path, bytes: &[u8]) {
    for entry in fs::read_dir(folder).expect("a folder") {
        fs::write(entry.expect("the folder entry should be readable").path(), bytes).expect("written");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_signing_key_error_names_the_files() {
    let other = Network::new(&NetworkSpec::default());
    let [other_msp, _] = other.node_folders();
    let other_key = fs::read_dir(other_msp.join("keystore")).expect("a folder").next();
    let other_key = fs::read(
        other_key
            .expect("a key")
            .expect("the folder entry should be readable")
            .path(),
    )
    .expect("a key");
    for key in [
        &noise(1, 300)[..],
        b"",
        b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n",
        &other_key,
    ] {
        let mut network = Network::new(&NetworkSpec::default());
        let [msp, _] = network.node_folders();
        overwrite_all(&msp.join("keystore"), key);
        let status = network.node.start_expecting_failure(TIMEOUT);
        let stderr = network.node.stderr();
        assert_eq!(status.code(), Some(2), "{stderr}");
        let names_both = stderr.contains("keystore") && stderr.contains("signcerts");
        assert!(names_both || stderr.contains("cannot read"), "{stderr}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_tls_key_error_names_listener_and_file() {
    let mut network = Network::new(&NetworkSpec::default());
    // The operations listener uses the same files and is opened first.
    network
        .node
        .set_variable("ORDERER_OPERATIONS_TLS_ENABLED", "false");
    let [_, tls] = network.node_folders();
    let key = fs::read(tls.join("server.key")).expect("a key");
    for (bytes, text) in [
        (&noise(1, 300)[..], "server.key"),
        (b"", "server.key contains no private key in PEM format"),
    ] {
        fs::write(tls.join("server.key"), bytes).expect("written");
        let status = network.node.start_expecting_failure(TIMEOUT);
        assert_eq!(status.code(), Some(1));
        let stderr = network.node.stderr();
        assert!(
            stderr.contains("invalid TLS configuration for the general listener: "),
            "{stderr}"
        );
        assert!(stderr.contains(text), "{stderr}");
    }
    fs::write(tls.join("server.key"), key).expect("written");
    network.node.start();
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupted_tls_key_keeps_the_old_key_active() {
    let network = running(&NetworkSpec::default()).await;
    let bystander = Bystander::join(&network).await;
    let [_, tls] = network.node_folders();
    fs::write(tls.join("server.key"), noise(1, 300)).expect("written");
    network.node.reload();
    for listener in ["general", "admin"] {
        let text = format!(
            "TLS files for the {listener} listener could not be reloaded; the old files remain in use: "
        );
        network.node.wait_for(&text, TIMEOUT);
    }
    bystander.orders().await;
    assert_eq!(network.admin().list().await.expect("a list").channels.len(), 2);
}
