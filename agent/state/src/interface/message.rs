//! A message in a block: an envelope addressed to a module.

use std::cell::OnceCell;

use bytes::Bytes;
use configtx::Bundle;
use prost::Message as _;
use protos::envelope::Opened;
use protos::peer_data;
use protos::wire::common::{HeaderType, MspPrincipal, SignatureHeader};
use protos::wire::msp::SerializedIdentity;
use sdk::SignError;
use sdk::envelope::{EnvelopeSigner, SignedEnvelope};

use super::RulesVersion;
use crate::account::{Account, ChannelTag};
use crate::identify::identify;

/// The data of a message that specifies its channel. The fields that [`peer_data::wrap`] adds for Fabric's peers are
/// optional, and are skipped.
#[derive(Clone, PartialEq, prost::Message)]
struct WrappedMessage {
    #[prost(bytes = "bytes", tag = "1000")]
    message: Bytes,
}

/// Signs a message for a module. Since rules version 2, the message includes the channel tag, so it cannot be replayed
/// on another channel.
pub fn sign(
    signer: &EnvelopeSigner,
    channel: &ChannelTag,
    rules: RulesVersion,
    module: &str,
    data: Bytes,
) -> SignedEnvelope {
    let (application, data) = addressed(channel, rules, module, data);
    signer.message(&application, data)
}

/// Like [`sign`], but returns an error if the HSM that holds the key fails.
pub(crate) fn try_sign(
    signer: &EnvelopeSigner,
    channel: &ChannelTag,
    rules: RulesVersion,
    module: &str,
    data: Bytes,
) -> Result<SignedEnvelope, SignError> {
    let (application, data) = addressed(channel, rules, module, data);
    signer.try_message(&application, data)
}

/// Returns the name for a message's header, and the message data.
fn addressed(channel: &ChannelTag, rules: RulesVersion, module: &str, data: Bytes) -> (String, Bytes) {
    if rules == RulesVersion::V1 {
        return (module.to_owned(), data);
    }
    (
        format!("{module} {}", hex::encode(channel.0)),
        peer_data::wrap(&data),
    )
}

/// A message for a module, as read from a block.
#[derive(Clone, Debug)]
pub struct Message {
    pub module: String,
    /// The channel that the message is addressed to.
    pub(crate) channel: Option<ChannelTag>,
    pub data: Bytes,
    /// The sender's timestamp, in seconds since 1970. Rules must not depend on it.
    pub sent_at: i64,
    payload: Bytes,
    signature: Bytes,
    header: SignatureHeader,
    /// Whether the account signatures in the message have already been verified.
    pub(crate) is_checked: bool,
    /// The account and the key, if this message stands for an item of a batch.
    pub(crate) item: Option<(Account, Bytes)>,
    /// Computed on first use.
    organisation: OnceCell<Option<String>>,
}

impl Message {
    /// Parses a block entry. Returns `None` if it is not a message for a module.
    pub fn read(entry: Bytes) -> Option<Self> {
        let opened = Opened::open(entry).ok()?;
        let header = &opened.channel_header;
        if header.r#type != HeaderType::EndorserTransaction as i32 {
            return None;
        }
        let extension = std::str::from_utf8(&header.extension).ok()?;
        let (module, channel) = match extension.split_once(' ') {
            Some((module, tag)) => (module, Some(ChannelTag(hex::decode(tag).ok()?.try_into().ok()?))),
            None => (extension, None),
        };
        if module.is_empty() || !module.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let data = match channel {
            Some(_) => WrappedMessage::decode(opened.data.clone()).ok()?.message,
            None => opened.data.clone(),
        };
        Some(Self {
            module: module.to_owned(),
            channel,
            sent_at: header.timestamp.as_ref().map_or(0, |time| time.seconds),
            header: opened.signature_header().ok()?,
            data,
            payload: opened.payload,
            signature: opened.signature,
            is_checked: false,
            item: None,
            organisation: OnceCell::new(),
        })
    }

    /// Returns the sender's unverified MSP ID, which is sufficient for rejecting a message. Before accepting a message,
    /// use [`organisation`](Self::organisation).
    pub fn claimed_organisation(&self) -> Option<String> {
        let creator = SerializedIdentity::decode(self.header.creator.clone()).ok()?;
        Some(creator.mspid)
    }

    /// Returns the sender's MSP ID, if the sender is a valid identity under `config` and has signed the envelope.
    pub fn organisation(&self, config: &Bundle) -> Option<&str> {
        let found = self.organisation.get_or_init(|| {
            let identity = identify(config, &self.header.creator)?;
            identity.validate().ok()?;
            let is_signed = identity.verify(&self.payload, &self.signature);
            is_signed.then(|| identity.msp_id().to_owned())
        });
        found.as_deref()
    }

    /// Whether the creator has signed the envelope, even if the creator is not a valid identity.
    pub(crate) fn is_signed(&self, config: &Bundle) -> bool {
        let creator = identify(config, &self.header.creator);
        creator.is_some_and(|creator| creator.verify(&self.payload, &self.signature))
    }

    /// Whether the sender satisfies `principal`.
    pub(crate) fn satisfies(&self, principal: &MspPrincipal, config: &Bundle) -> bool {
        let sender = identify(config, &self.header.creator);
        sender.is_some_and(|sender| sender.satisfies(&config.msps().principal(principal)))
    }

    /// Treats the message as sent by no organisation, because it may be meant for another channel. Account signatures
    /// in it remain valid.
    pub(crate) fn forget_organisation(&self) {
        let _ = self.organisation.set(None); // already set if the block is being applied again
    }

    /// Returns the nonce and creator, which determine the transaction ID.
    pub fn signature_header(&self) -> &SignatureHeader {
        &self.header
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::signer;

    #[test]
    fn tagged_message_is_harmless_and_readable_in_both_forms() {
        let (tag, data) = (ChannelTag([7; 32]), Bytes::from_static(b"hi"));
        let envelope = sign(&signer("bank"), &tag, RulesVersion::V2, "game", data.clone()).bytes;
        assert!(!peer_data::is_fatal(
            &Opened::open(envelope.clone()).unwrap().data
        ));
        let without_action = WrappedMessage {
            message: data.clone(),
        }
        .encode_to_vec();
        let name = format!("game {}", hex::encode(tag.0));
        for envelope in [
            envelope,
            signer("bank").message(&name, without_action.into()).bytes,
        ] {
            let message = Message::read(envelope).unwrap();
            assert_eq!((message.channel, &message.data), (Some(tag), &data));
        }
    }
}
