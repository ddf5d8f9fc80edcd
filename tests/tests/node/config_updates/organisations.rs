//! Adding and removing organisations, CA rotation and client revocation.

use std::fs;

use client::crypto::OrgKind;
use prost::Message as _;
use protos::wire::common::Status;
use protos::wire::msp::{FabricMspConfig, MspConfig};
use sdk::broadcast::Acknowledge;
use sdk::deliver::{DeliverError, Position, Seek};
use testca::Authority;
use tests::fixture::wait;

use super::field::{CHANNEL, Field, Org, TIMEOUT, group, refusal, replay, set_value};
use super::revocation;

#[tokio::test(flavor = "multi_thread")]
async fn new_organisation_can_write_only_after_the_update() {
    let field = Field::start().await;
    let gamma = field.newcomer("Gamma");
    let signer = gamma.signer("User1");
    let (status, _) = refusal(field.order(&signer).await);
    assert_eq!(status, Status::Forbidden as i32);
    add(&field, &gamma).await;
    field.order(&signer).await.expect("a member may write");
    let mut stream = field.deliver(&signer, Seek::one(Position::Newest)).await;
    let newest = stream.next().await.expect("a member may read").expect("a block");
    assert_eq!(newest.number().0, 2);
    replay(&field.chain().await);
}

async fn add(field: &Field, org: &Org) {
    let new = field.application_group(org);
    field
        .change(|root| {
            let application = group(root, &["Application"]);
            application.groups.insert(org.name.to_owned(), new);
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ca_rotation_rejects_old_and_accepts_new_certificates() {
    let field = Field::start().await;
    let old = field.beta.signer("User1");
    let renewed = Org::make(&field.folder().join("renewed"), "Beta", OrgKind::Peer);
    let new = renewed.signer("User1");
    field.order(&old).await.expect("the old CA should be trusted");
    let (status, _) = refusal(field.order(&new).await);
    assert_eq!(status, Status::Forbidden as i32);
    field
        .change(|root| set_value(group(root, &["Application", "Beta"]), "MSP", renewed.msp_value()))
        .await;
    let (status, info) = refusal(field.order(&old).await);
    assert_eq!(status, Status::Forbidden as i32, "{info}");
    field.order(&new).await.expect("the new CA should be trusted");
    replay(&field.chain().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_reader_loses_stream_before_next_block() {
    let field = Field::start().await;
    let reader = field.beta.signer("User1");
    let mut stream = field.deliver(&reader, Seek::follow(Position::Oldest)).await;
    stream.next().await.expect("a member may read").expect("block 0");
    field
        .change(|root| drop(group(root, &["Application"]).groups.remove("Beta")))
        .await;
    field.order(&field.alpha.signer("User1")).await.expect("ordered");
    let end = loop {
        match stream.next().await {
            Ok(Some(block)) => assert!(
                block.number().0 < 2,
                "block 2 was cut under a config that the reader has no part in"
            ),
            Ok(None) => panic!("the stream should not end without a status"),
            Err(end) => break end,
        }
    };
    let DeliverError::Refused { status } = end else {
        panic!("expected a status, not {end}");
    };
    assert_eq!(status, Status::Forbidden as i32);
}

#[tokio::test(flavor = "multi_thread")]
async fn revocation_affects_only_the_revoked_client() {
    let field = Field::start().await;
    let [revoked, colleague] = ["User1", "User2"].map(|user| field.beta.signer(user));
    for signer in [&revoked, &colleague] {
        field.order(signer).await.expect("a member may write");
    }
    let mut stream = field.deliver(&revoked, Seek::follow(Position::Oldest)).await;
    stream.next().await.expect("a member may read").expect("block 0");
    let list = revocation::list(&field.beta, &field.beta.member("User1"));
    field
        .change(|root| {
            let beta = group(root, &["Application", "Beta"]);
            let mut msp = MspConfig::decode(beta.values["MSP"].value.clone()).expect("an MSP");
            let mut settings = FabricMspConfig::decode(msp.config).expect("settings");
            settings.revocation_list.push(list.into());
            msp.config = settings.encode_to_vec().into();
            set_value(beta, "MSP", msp.encode_to_vec().into());
        })
        .await;
    // No block follows the config block.
    let end = loop {
        match stream.next().await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    assert!(matches!(end, Err(DeliverError::Refused { status }) if status == Status::Forbidden as i32));
    let (status, info) = refusal(field.order(&revoked).await);
    assert_eq!(status, Status::Forbidden as i32, "{info}");
    field.order(&colleague).await.expect("the others may write");
    replay(&field.chain().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_cas_track_the_channel_organisations() {
    let field = Field::start_with(true).await;
    let gamma = field.newcomer("Gamma");
    field.order(&field.alpha.signer("User1")).await.expect("ordered");
    assert!(!is_served(&field, &gamma).await, "nobody vouches for it yet");
    add(&field, &gamma).await;
    until(&field, &gamma, true).await;
    field
        .change(|root| drop(group(root, &["Application"]).groups.remove("Gamma")))
        .await;
    until(&field, &gamma, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_cas_of_another_channel_do_not_lock_out_a_member() {
    let mut field = Field::prepare(true);
    let gamma = field.newcomer("Gamma");
    let list = |org: &Org, file: &str, ca: &Authority| {
        fs::write(org.paths().msp().join("tlscacerts").join(file), ca.pem()).expect("a CA file");
    };
    let ca = Authority::new("beta");
    list(&field.beta, "second.pem", &ca);
    let pair = ca.issue("client");
    let folder = field.beta.paths().user_tls(&field.beta.paths().admin_name());
    fs::write(folder.join("client.crt"), pair.certificate).expect("a certificate file");
    fs::write(folder.join("client.key"), pair.key).expect("a key file");
    // These exceed the limit of one chain search, and then the size of a handshake message.
    for index in 0..101 {
        list(&gamma, &format!("namesake{index}.pem"), &Authority::new("beta"));
    }
    for index in 0..2 {
        list(
            &gamma,
            &format!("large{index}.pem"),
            &Authority::new(&index.to_string().repeat(33_000)),
        );
    }
    field.node.start();
    field
        .join(&field.genesis(CHANNEL, &[&field.alpha, &field.beta]))
        .await;
    field.join(&field.genesis("another", &[&gamma])).await;
    until(&field, &gamma, true).await;
    assert!(is_served(&field, &field.beta).await);
}

/// Returns true if a message is accepted on a connection that uses a certificate from `org`.
async fn is_served(field: &Field, org: &Org) -> bool {
    let Ok(connection) = field.connect_as(org).await else {
        return false;
    };
    let message = field.alpha.signer("User1").transaction("m".into()).bytes;
    let options = sdk::broadcast::BroadcastOptions {
        acknowledge: Some(Acknowledge::Committed),
        ..Default::default()
    };
    sdk::broadcast::submit_all(&connection, options, [message])
        .await
        .is_ok()
}

/// Waits for the listener to reload its CAs, which happens shortly after the config is applied.
async fn until(field: &Field, org: &Org, served: bool) {
    let is_reloaded = async || is_served(field, org).await == served;
    wait::until("the listener to reload its CAs", TIMEOUT, is_reloaded).await;
}
