//! One message of a block: an envelope for a module.

use std::cell::OnceCell;

use bytes::Bytes;
use configtx::Bundle;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{HeaderType, MspPrincipal, SignatureHeader};
use protos::wire::msp::SerializedIdentity;
use sdk::SignError;
use sdk::envelope::{EnvelopeSigner, SignedEnvelope};

use crate::account::ChannelTag;
use crate::modules::RulesVersion;

/// The data of a message that names its channel. Fabric's peers read it as a transaction, which has no field of this number, and so
/// their event streams go on.
#[derive(Clone, PartialEq, prost::Message)]
struct WrappedMessage {
    #[prost(bytes = "bytes", tag = "1000")]
    message: Bytes,
}

/// Signs a message for a module. From version 2 of the rules on it names its channel, so that nobody can send it to another one.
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

/// The same, unless the HSM with the key fails.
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

/// The name in the header of a message, and its data.
fn addressed(channel: &ChannelTag, rules: RulesVersion, module: &str, data: Bytes) -> (String, Bytes) {
    if rules == RulesVersion::V1 {
        return (module.to_owned(), data);
    }
    let wrapped = WrappedMessage { message: data }.encode_to_vec();
    (format!("{module} {}", hex::encode(channel.0)), wrapped.into())
}

/// A message for a module, as it stands in a block.
#[derive(Clone, Debug)]
pub struct Message {
    pub module: String,
    /// The channel that it names.
    pub(crate) channel: Option<ChannelTag>,
    pub data: Bytes,
    /// The sender's date, in seconds since 1970. No rule may look at it.
    pub sent_at: i64,
    payload: Bytes,
    signature: Bytes,
    header: SignatureHeader,
    /// The signatures that it will ask for were checked already.
    pub(super) is_checked: bool,
    /// Found out when a module asks.
    organisation: OnceCell<Option<String>>,
}

impl Message {
    /// Reads a block entry. None if it is no message for a module.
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
            organisation: OnceCell::new(),
        })
    }

    /// The MSP ID that the sender claims. Enough to say no; [`organisation`](Self::organisation) says yes.
    pub fn claimed_organisation(&self) -> Option<String> {
        let creator = SerializedIdentity::decode(self.header.creator.clone()).ok()?;
        Some(creator.mspid)
    }

    /// The MSP ID of the sender, if it is a valid identity under `config` and has signed the envelope.
    pub fn organisation(&self, config: &Bundle) -> Option<&str> {
        let found = self.organisation.get_or_init(|| {
            let identity = config.identify(&self.header.creator).ok()?;
            identity.validate().ok()?;
            let is_signed = identity.verify(&self.payload, &self.signature);
            is_signed.then(|| identity.msp_id().to_owned())
        });
        found.as_deref()
    }

    /// Whether its sender is who `principal` asks for.
    pub(crate) fn satisfies(&self, principal: &MspPrincipal, config: &Bundle) -> bool {
        let sender = config.identify(&self.header.creator);
        sender.is_ok_and(|sender| sender.satisfies(&config.msps().principal(principal)))
    }

    /// It is for another channel, or may be: nobody's organisation has said it here. What accounts have signed in it still counts.
    pub(super) fn forget_organisation(&self) {
        let _ = self.organisation.set(None); // it was set before where the block is folded again
    }

    /// Nonce and creator, which give the transaction its id.
    pub fn signature_header(&self) -> &SignatureHeader {
        &self.header
    }
}
