//! Application code written before parts of this crate moved to `sdk` must still compile with the same paths.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::broadcast::{
    self, Acknowledge, BroadcastAnswers, BroadcastError, BroadcastOptions, BroadcastSender, Slot, StreamEnded,
};
use client::connection::{ConnectError, Connection, Target};
use client::connection_file::{
    ConnectionFile, ConnectionFileError, IdentityFiles, OrdererAddresses, TlsFiles,
};
use client::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use client::envelope::{EnvelopeSigner, Nonce, SignedEnvelope};
use client::msp_folder::{self, MspFolder, MspFolderError};
use client::participation::{AdminClient, AdminError, BlockChoice, ChannelInfo, ChannelList};
use client::tls::{ClientCertificate, ClientTls, TlsError};
use client::verify::{ChainVerifier, VerifyError};
use client::yaml::{BYTES_MAX, DEPTH_MAX, YamlError, YamlFault};
use protos::wire::common::HeaderType;
use protos::{ChannelId, SealedBlock};

/// Sends, follows and verifies in the same way as existing applications.
async fn session(path: &Path, genesis: &SealedBlock) -> Result<u64, Box<dyn std::error::Error>> {
    let file = ConnectionFile::read(path)?;
    let targets: Vec<Target> = file.targets()?;
    let connection: Connection = targets[0].connect().await?;
    let signer: EnvelopeSigner = file.signer()?;
    let envelope: SignedEnvelope = signer.transaction(Bytes::from_static(b"hello"));
    let options = BroadcastOptions {
        acknowledge: Some(Acknowledge::Committed),
        ..BroadcastOptions::default()
    };
    let acknowledged = broadcast::submit_all(&connection, options, [envelope.bytes]).await?;
    let seek = Seek::follow(Position::Oldest);
    let mut blocks = DeliverStream::new(&connection, signer, seek, Resume::default());
    let mut verifier = ChainVerifier::from_genesis(genesis)?;
    while let Some(block) = blocks.next().await? {
        verifier.check(&block)?;
    }
    Ok(acknowledged)
}

/// Sends one envelope on a stream that stays open.
async fn stream(connection: &Connection, envelope: Bytes) -> Result<Option<u64>, BroadcastError> {
    let (sender, mut responses): (BroadcastSender, BroadcastAnswers) =
        broadcast::open(connection, BroadcastOptions::default());
    let slot: Result<Slot<'_>, StreamEnded> = sender.ready().await;
    let sent: Result<(), StreamEnded> = slot.and_then(|slot| slot.send(envelope));
    assert!(sent.is_ok(), "{}", broadcast::status_name(200));
    responses.next().await
}

async fn admin(file: &ConnectionFile, channel: &ChannelId) -> Result<ChannelInfo, AdminError> {
    let admins: Result<Vec<AdminClient>, ConnectionFileError> = file.admins();
    let admin = admins.expect("an admin address").remove(0);
    let _: ChannelList = admin.list().await?;
    admin.block(channel, BlockChoice::Newest).await?;
    admin.info(channel).await
}

/// Matches the error variants as an application would.
fn is_about_files(error: &ConnectionFileError) -> bool {
    match error {
        ConnectionFileError::Identity(MspFolderError::Settings(YamlError {
            line: Some(line),
            fault: YamlFault::TooDeep,
            ..
        })) => *line < BYTES_MAX && DEPTH_MAX > 0,
        ConnectionFileError::Identity(MspFolderError::Missing { .. })
        | ConnectionFileError::Tls {
            source: TlsError::Pair(_),
            ..
        } => true,
        ConnectionFileError::Admin(AdminError::Setup { reason }) => reason.is_empty(),
        _ => false,
    }
}

fn messages(errors: (&ConnectError, &DeliverError, &VerifyError)) -> [String; 3] {
    [errors.0.to_string(), errors.1.to_string(), errors.2.to_string()]
}

#[test]
fn code_using_old_paths_compiles() {
    // Reference each item once to prove that it exists with these types.
    let _ = (session, stream, admin, messages);
    let _: fn(&[u8], Option<ClientCertificate<'_>>) -> Result<ClientTls, TlsError> = ClientTls::new;
    let _: fn(&Path, &str) -> Result<MspFolder, MspFolderError> = MspFolder::read;
    let _: fn(&EnvelopeSigner, HeaderType, Bytes, Nonce, SystemTime) -> SignedEnvelope = EnvelopeSigner::sign;
    let _: fn(Arc<configtx::identity::SigningIdentity>, ChannelId) -> EnvelopeSigner = EnvelopeSigner::new;
    let _: fn(&TlsFiles) -> Result<ClientTls, ConnectionFileError> = TlsFiles::load;
    let _: fn(&client::Address) -> u16 = client::Address::port;
    let _: Option<(client::Connection, client::Target, client::ConnectionFile)> = None;
    assert_eq!(Resume::NEVER.pause_max, Duration::ZERO);
    assert_eq!(OrdererAddresses::default().admin, None);
    assert_eq!(client::HostPort("::1", 7).to_string(), "[::1]:7");
}

#[test]
fn missing_identity_error_is_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let files = IdentityFiles {
        msp_id: "Org1MSP".to_owned(),
        msp: folder.path().to_owned(),
    };
    assert!(is_about_files(&files.load().unwrap_err()));
    let error = msp_folder::signing_identity(folder.path(), "Org1MSP").unwrap_err();
    assert!(
        error.to_string().ends_with("signcerts holds no certificate"),
        "{error}"
    );
}
