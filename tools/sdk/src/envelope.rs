//! Creates and signs envelopes (`docs/spec/rules.md` §3).

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use identity::{Certificate, KeyAlgorithm, SignError, SigningIdentity};
use prost::Message as _;
use protos::wire::common::{ChannelHeader, Envelope, Header, HeaderType, Payload, SignatureHeader};
use protos::{ChannelId, TxId};

/// Random bytes that make transaction ids unique.
pub type Nonce = [u8; 24];

/// Signs envelopes for one channel with one identity. Cheap to clone, and usable from many threads.
///
/// If the key is in an unavailable HSM, the `try_` methods return an error, and the other methods block until the HSM
/// recovers.
#[derive(Clone, Debug)]
pub struct EnvelopeSigner {
    identity: Arc<SigningIdentity>,
    channel: ChannelId,
    tls_certificate_hash: Bytes,
}

/// A signed envelope.
#[derive(Clone, Debug)]
pub struct SignedEnvelope {
    /// The serialized `common.Envelope`, as it is sent and stored in a block.
    pub bytes: Bytes,
    /// The transaction id in the header, which is the SHA-256 hash of the nonce and creator.
    pub tx_id: TxId,
}

impl EnvelopeSigner {
    /// Creates a signer that signs envelopes for `channel` as `identity`.
    pub fn new(identity: Arc<SigningIdentity>, channel: ChannelId) -> Self {
        Self {
            identity,
            channel,
            tls_certificate_hash: Bytes::new(),
        }
    }

    /// Binds envelopes to the client certificate of a connection, which Deliver with mutual TLS requires.
    #[must_use]
    pub fn bound_to(mut self, certificate_hash: Option<&Bytes>) -> Self {
        self.tls_certificate_hash = certificate_hash.cloned().unwrap_or_default();
        self
    }

    /// Returns the channel that envelopes are signed for.
    pub fn channel(&self) -> &ChannelId {
        &self.channel
    }

    /// Returns the serialized identity, as used in signature headers.
    pub fn creator(&self) -> &Bytes {
        self.identity.serialized()
    }

    pub(crate) fn certificate(&self) -> &Certificate {
        self.identity.certificate()
    }

    /// Algorithm of the signing key.
    pub fn key_algorithm(&self) -> KeyAlgorithm {
        self.identity.certificate().public_key().algorithm()
    }

    /// The algorithm of the signing key, for display.
    pub fn key_name(&self) -> String {
        format!("{:?}", self.key_algorithm())
    }

    /// Returns the current error of the HSM that holds the key, if any.
    pub fn fault(&self) -> Option<SignError> {
        self.identity.fault()
    }

    /// Signs `data` as a transaction, with a new nonce and the current time.
    pub fn transaction(&self, data: Bytes) -> SignedEnvelope {
        let nonce = rand::random();
        self.sign(HeaderType::EndorserTransaction, data, nonce, SystemTime::now())
    }

    /// Signs `data` as a transaction for one of several applications that share the channel. The header contains the
    /// application's name, so that other applications can skip the data.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "changing the signature would break the public API"
    )]
    pub fn message(&self, application: &str, data: Bytes) -> SignedEnvelope {
        self.identity
            .until_signed(|| self.try_message(application, data.clone()))
    }

    /// Like [`message`](Self::message), but returns an error if the HSM fails.
    pub fn try_message(&self, application: &str, data: Bytes) -> Result<SignedEnvelope, SignError> {
        let application = Bytes::copy_from_slice(application.as_bytes());
        let kind = HeaderType::EndorserTransaction;
        self.sign_for(kind, application, data, rand::random(), SystemTime::now())
    }

    /// Signs `data` with a header of type `kind`. With Ed25519, the result is deterministic.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "changing the signature would break the public API"
    )]
    pub fn sign(&self, kind: HeaderType, data: Bytes, nonce: Nonce, now: SystemTime) -> SignedEnvelope {
        self.identity
            .until_signed(|| self.try_sign(kind, data.clone(), nonce, now))
    }

    /// Like [`sign`](Self::sign), but returns an error if the HSM fails.
    pub fn try_sign(
        &self,
        kind: HeaderType,
        data: Bytes,
        nonce: Nonce,
        now: SystemTime,
    ) -> Result<SignedEnvelope, SignError> {
        self.sign_for(kind, Bytes::new(), data, nonce, now)
    }

    fn sign_for(
        &self,
        kind: HeaderType,
        extension: Bytes,
        data: Bytes,
        nonce: Nonce,
        now: SystemTime,
    ) -> Result<SignedEnvelope, SignError> {
        let creator = self.identity.serialized();
        let tx_id = TxId::compute(&nonce, creator);
        let channel_header = ChannelHeader {
            r#type: kind as i32,
            timestamp: Some(now.into()),
            channel_id: self.channel.as_str().to_owned(),
            tx_id: tx_id.to_string(),
            tls_cert_hash: self.tls_certificate_hash.clone(),
            extension,
            ..ChannelHeader::default()
        };
        let signature_header = SignatureHeader {
            creator: creator.clone(),
            nonce: Bytes::copy_from_slice(&nonce),
        };
        let header = Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: signature_header.encode_to_vec().into(),
        };
        let payload = Payload {
            header: Some(header),
            data,
        }
        .encode_to_vec();
        let signature = self.identity.try_sign(&payload)?;
        let envelope = Envelope {
            payload: payload.into(),
            signature: signature.into(),
        };
        Ok(SignedEnvelope {
            bytes: envelope.encode_to_vec().into(),
            tx_id,
        })
    }
}
