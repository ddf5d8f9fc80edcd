//! Reads the files in `tests/vectors`, and signs with the private keys stored there.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::Bundle;
use identity::{Certificate, Signer, SigningIdentity};
use orderer::processor::Rules;
use prost::Message;
use protos::wire::common::{Block, ChannelHeader, Envelope, Header, HeaderType, Payload, SignatureHeader};
use protos::wire::msp::SerializedIdentity;

/// All private keys, by public key.
static KEYS: LazyLock<HashMap<Vec<u8>, Signer>> = LazyLock::new(|| {
    let folders = ["ecdsa/crypto", "ed25519/crypto"];
    let paths = folders.map(|folder| [files(folder, "priv_sk"), files(folder, "key.pem")].concat());
    let signers = paths
        .iter()
        .flatten()
        .filter_map(|path| Signer::from_pem(&text(path)).ok());
    let by_key = |signer: Signer| (signer.public_key().as_bytes().to_vec(), signer);
    signers.map(by_key).collect()
});

/// A time at which the certificates are valid.
pub fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_830_000_000)
}

/// Resolves a path relative to `tests/vectors`.
pub fn path(name: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../vectors")
        .join(name)
}

pub fn read(name: impl AsRef<Path>) -> Bytes {
    std::fs::read(path(name)).unwrap().into()
}

pub fn text(name: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&read(name)).into_owned()
}

pub fn block(name: impl AsRef<Path>) -> Block {
    Block::decode(read(name)).unwrap()
}

/// Lists the files below `folder` whose names end with `suffix`, sorted.
pub fn files(folder: impl AsRef<Path>, suffix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(path(folder)).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path, suffix));
        } else if path.to_string_lossy().ends_with(suffix) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Builds a channel's intake rules from its genesis block.
pub fn rules(genesis: impl AsRef<Path>) -> Arc<Rules> {
    let bundle = Bundle::from_block(&block(genesis)).unwrap();
    Arc::new(Rules::new(Arc::new(bundle), false).unwrap())
}

/// The identity of the first orderer in the ECDSA vectors.
pub fn orderer() -> SigningIdentity {
    let msp = Path::new("ecdsa/crypto/ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test/msp");
    let certificate = text(msp.join("signcerts/o1.ord.vec.test-cert.pem"));
    SigningIdentity::new("OrdererMSP", &certificate, &text(msp.join("keystore/priv_sk"))).unwrap()
}

/// Signs as a serialized identity. Returns `None` if the vectors lack its key.
pub fn sign(identity: &[u8], message: &[u8]) -> Option<Bytes> {
    let certificate = Certificate::from_pem(&SerializedIdentity::decode(identity).ok()?.id_bytes).ok()?;
    Some(
        KEYS.get(certificate.public_key().as_bytes())?
            .sign(message)
            .into(),
    )
}

/// Signs as the creator in a serialized signature header.
pub fn sign_as_creator(signature_header: &[u8], message: &[u8]) -> Option<Bytes> {
    sign(&SignatureHeader::decode(signature_header).ok()?.creator, message)
}

/// Builds an envelope with the signature that `sign` returns for its payload.
pub fn envelope(
    kind: HeaderType,
    channel: &str,
    creator: Bytes,
    data: Bytes,
    sign: impl FnOnce(&[u8]) -> Vec<u8>,
) -> Bytes {
    let channel_header = ChannelHeader {
        r#type: kind.into(),
        channel_id: channel.to_owned(),
        ..ChannelHeader::default()
    };
    let nonce = Bytes::from_static(b"nonce");
    let header = Some(Header {
        channel_header: channel_header.encode_to_vec().into(),
        signature_header: SignatureHeader { creator, nonce }.encode_to_vec().into(),
    });
    let payload = Bytes::from(Payload { header, data }.encode_to_vec());
    let signature = sign(&payload).into();
    Envelope { payload, signature }.encode_to_vec().into()
}
