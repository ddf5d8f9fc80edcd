//! A config update with its signatures, in the file format that signers exchange.
//!
//! The file is a serialized `common.Envelope` of type `CONFIG_UPDATE`. Signing keeps the bytes of the update and of
//! earlier signatures, and rebuilds the envelope (`docs/spec/tools.md` §5).

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::Bundle;
use identity::{HashFamily, SignError, SigningIdentity};
use prost::Message as _;
use protos::ChannelId;
use protos::envelope::{OpenError, Opened};
use protos::id::ChannelIdError;
use protos::wire::common::{
    ChannelHeader, ConfigSignature, ConfigUpdate, ConfigUpdateEnvelope, Envelope, Header, HeaderType,
    Payload, SignatureHeader,
};
use sdk::envelope::Nonce;

/// A config update with the signatures collected so far.
#[derive(Clone, Debug, PartialEq)]
pub struct UpdateEnvelope {
    channel: ChannelId,
    content: ConfigUpdateEnvelope,
}

/// Error parsing a config update file.
#[derive(Debug, thiserror::Error)]
pub enum UpdateFileError {
    /// The envelope lacks the usual headers.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The envelope has another type.
    #[error("unexpected header type {found}; expected {} (config update)", HeaderType::ConfigUpdate as i32)]
    Type {
        /// The type.
        found: i32,
    },
    /// The header has an invalid channel name.
    #[error("channel {name:?}: {source}")]
    Channel {
        /// The name.
        name: String,
        /// The reason that the name is invalid.
        source: ChannelIdError,
    },
    /// The update is too large to decode.
    #[error("the config update {0}")]
    Limit(#[from] protos::limits::LimitError),
    /// A message cannot be decoded.
    #[error("cannot decode {what}: {source}")]
    Decode {
        /// Name of the message.
        what: &'static str,
        /// The decoding error.
        source: prost::DecodeError,
    },
}

impl UpdateEnvelope {
    /// Wraps `update`, without signatures.
    pub fn new(channel: ChannelId, update: &ConfigUpdate) -> Self {
        let content = ConfigUpdateEnvelope {
            config_update: update.encode_to_vec().into(),
            signatures: Vec::new(),
        };
        Self { channel, content }
    }

    /// Reads a serialized envelope. Signatures are not verified.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, UpdateFileError> {
        let opened = Opened::open(bytes)?;
        let header = opened.channel_header;
        if header.r#type != HeaderType::ConfigUpdate as i32 {
            return Err(UpdateFileError::Type { found: header.r#type });
        }
        let name = header.channel_id;
        let channel = ChannelId::parse(&name).map_err(|source| UpdateFileError::Channel {
            name: name.clone(),
            source,
        })?;
        let decode = |what| move |source| UpdateFileError::Decode { what, source };
        configtx::limits::check_update_envelope(&opened.data)?;
        let content =
            ConfigUpdateEnvelope::decode(opened.data).map_err(decode("the config update envelope"))?;
        ConfigUpdate::decode(content.config_update.clone()).map_err(decode("the config update"))?;
        Ok(Self { channel, content })
    }

    /// The channel in the header.
    pub fn channel(&self) -> &ChannelId {
        &self.channel
    }

    /// The serialized `common.ConfigUpdate`, which all signatures cover.
    pub fn config_update(&self) -> &Bytes {
        &self.content.config_update
    }

    /// The serialized `common.ConfigUpdateEnvelope`: update and signatures.
    pub fn data(&self) -> Bytes {
        self.content.encode_to_vec().into()
    }

    /// Number of signatures.
    pub fn signatures(&self) -> usize {
        self.content.signatures.len()
    }

    /// Whether the update has a valid signature of `identity`. Anyone can add an invalid one in its name.
    pub fn is_signed_by(&self, identity: &SigningIdentity) -> bool {
        let key = identity.certificate().public_key();
        self.content.signatures.iter().any(|one| {
            let header = SignatureHeader::decode(one.signature_header.clone());
            let message = || [&one.signature_header[..], self.config_update()].concat();
            header.is_ok_and(|header| header.creator == *identity.serialized())
                && key.verify(HashFamily::Sha2, &message(), &one.signature)
        })
    }

    /// The serialized identities that the signatures name. The signatures are not verified.
    pub fn creators(&self) -> Vec<Bytes> {
        let signatures = self.content.signatures.iter();
        let headers = signatures.filter_map(|one| SignatureHeader::decode(one.signature_header.clone()).ok());
        headers.map(|header| header.creator).collect()
    }

    /// Whether the update changes the channel capabilities so that its signers cease to be the channel's administrators, and
    /// could not undo it. For example, only `V3_0` accepts Ed25519 identities.
    pub fn locks_out_signers(&self, current: &Bundle, new: &Bundle) -> bool {
        current.capabilities() != new.capabilities()
            && self.signers_satisfy(current, "/Channel/Admins")
            && !self.signers_satisfy(new, "/Channel/Admins")
    }

    /// Whether the signers satisfy the policy at `path` of `config`.
    pub fn signers_satisfy(&self, config: &Bundle, path: &str) -> bool {
        let creators = self.creators();
        let signers: Vec<_> = creators
            .iter()
            .filter_map(|one| config.identify(one).ok())
            .collect();
        let policy = config.policy(path);
        policy.is_some_and(|policy| policy.evaluate_identities(&signers).is_ok())
    }

    /// Appends a signature. Blocks for as long as the HSM that holds the key is failing.
    pub fn sign(&mut self, identity: &SigningIdentity, nonce: Nonce) {
        identity.until_signed(|| self.try_sign(identity, nonce));
    }

    /// Like [`sign`](Self::sign), but returns an error if the HSM fails.
    pub fn try_sign(&mut self, identity: &SigningIdentity, nonce: Nonce) -> Result<(), SignError> {
        let header = signature_header(identity, nonce);
        let signature = identity.try_sign(&[&header[..], self.config_update()].concat())?;
        self.content.signatures.push(ConfigSignature {
            signature_header: header,
            signature: signature.into(),
        });
        Ok(())
    }

    /// Appends the signatures that only `other` has, if it is a copy of the same update. They are not verified.
    pub fn add_signatures_of(&mut self, other: &Self) -> Result<(), UpdateFileError> {
        if other.config_update() != self.config_update() {
            return Ok(());
        }
        let mut content = self.content.clone();
        let is_new = |one: &&ConfigSignature| !self.content.signatures.contains(one);
        content
            .signatures
            .extend(other.content.signatures.iter().filter(is_new).cloned());
        configtx::limits::check_update_envelope(&content.encode_to_vec())?;
        self.content = content;
        Ok(())
    }

    /// Returns the envelope, signed by `sender`, ready to be saved or submitted. The envelope signature satisfies the
    /// channel's writers policy, but does not count as a signature of the update itself.
    pub fn seal(&self, sender: &SigningIdentity, nonce: Nonce, now: SystemTime) -> Bytes {
        sender.until_signed(|| self.try_seal(sender, nonce, now))
    }

    /// Like [`seal`](Self::seal), but returns an error if the HSM fails.
    pub fn try_seal(
        &self,
        sender: &SigningIdentity,
        nonce: Nonce,
        now: SystemTime,
    ) -> Result<Bytes, SignError> {
        let payload = self.payload(signature_header(sender, nonce), now).encode_to_vec();
        let signature = sender.try_sign(&payload)?.into();
        let envelope = Envelope {
            payload: payload.into(),
            signature,
        };
        Ok(envelope.encode_to_vec().into())
    }

    /// Returns an unsigned envelope to pass to the first signer.
    pub fn unsigned(&self) -> Bytes {
        let envelope = Envelope {
            payload: self
                .payload(Bytes::new(), SystemTime::UNIX_EPOCH)
                .encode_to_vec()
                .into(),
            signature: Bytes::new(),
        };
        envelope.encode_to_vec().into()
    }

    fn payload(&self, signature_header: Bytes, now: SystemTime) -> Payload {
        let since = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let whole_seconds = SystemTime::UNIX_EPOCH + Duration::from_secs(since.as_secs());
        let channel_header = ChannelHeader {
            r#type: HeaderType::ConfigUpdate as i32,
            channel_id: self.channel.as_str().to_owned(),
            timestamp: Some(whole_seconds.into()),
            ..ChannelHeader::default()
        };
        let header = Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header,
        };
        Payload {
            header: Some(header),
            data: self.data(),
        }
    }
}

fn signature_header(identity: &SigningIdentity, nonce: Nonce) -> Bytes {
    let header = SignatureHeader {
        creator: identity.serialized().clone(),
        nonce: Bytes::copy_from_slice(&nonce),
    };
    header.encode_to_vec().into()
}
