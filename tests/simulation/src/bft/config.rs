//! A simplified channel config: the members and the consenter options.
//!
//! It is stored as one value of the config tree in real config blocks, so that production code can read these blocks. As
//! in a real channel, an update names the version that it replaces, and is refused if that version is outdated.

use std::time::Duration;

use bytes::Bytes;
use consensus::bft::options::BftConfig;
use consensus::member::{Member, MemberIdentity};
use prost::Message;
use protos::block::{is_config_block, next};
use protos::envelope::Opened;
use protos::wire::common::{
    Block, ChannelHeader, Config, ConfigEnvelope, ConfigGroup, ConfigValue, Envelope as WireEnvelope, Header,
    HeaderType, Payload, SignatureHeader,
};
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope};

use crate::kernel::{block_number, violation};

/// The key of the only value in the config tree.
const VALUE: &str = "Simulation";
const CHANNEL: &str = "sim";

/// A config and its position in the chain.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Rules {
    pub(super) sequence: ConfigSeq,
    /// The number of the config block.
    pub(super) number: BlockNumber,
    pub(super) content: Content,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Content {
    #[prost(message, repeated, tag = "1")]
    pub(super) members: Vec<MemberEntry>,
    #[prost(message, required, tag = "2")]
    pub(super) settings: Settings,
    #[prost(uint64, tag = "3")]
    members_version: u64,
    #[prost(uint64, tag = "4")]
    settings_version: u64,
}

/// Maps a consenter id to a node.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct MemberEntry {
    #[prost(uint64, tag = "1")]
    pub(super) id: u64,
    #[prost(uint64, tag = "2")]
    pub(super) node: u64,
}

/// Consenter options. Durations are in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Settings {
    #[prost(uint64, tag = "1")]
    pub(super) batch_count: u64,
    #[prost(uint64, tag = "2")]
    pub(super) batch_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(super) batch_interval: u64,
    #[prost(uint64, tag = "4")]
    pub(super) pool_size: u64,
    #[prost(uint64, tag = "5")]
    pub(super) forward_timeout: u64,
    #[prost(uint64, tag = "6")]
    pub(super) complain_timeout: u64,
    #[prost(uint64, tag = "7")]
    pub(super) resend_interval: u64,
    #[prost(uint64, tag = "8")]
    pub(super) view_change_timeout: u64,
    #[prost(uint64, tag = "9")]
    pub(super) heartbeat_timeout: u64,
    #[prost(uint64, tag = "10")]
    pub(super) heartbeat_count: u64,
    #[prost(uint64, tag = "11")]
    pub(super) collect_timeout: u64,
    #[prost(bool, tag = "12")]
    pub(super) syncs_on_start: bool,
    #[prost(bool, tag = "13")]
    pub(super) speeds_up_view_change: bool,
}

/// A config update, which replaces either the members or the settings.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Update {
    #[prost(message, repeated, tag = "1")]
    members: Vec<MemberEntry>,
    #[prost(message, optional, tag = "2")]
    settings: Option<Settings>,
    /// The config version that the update replaces.
    #[prost(uint64, tag = "3")]
    version: u64,
}

impl Content {
    pub(super) fn new(members: Vec<MemberEntry>, settings: Settings) -> Self {
        Self {
            members,
            settings,
            members_version: 0,
            settings_version: 0,
        }
    }

    pub(super) fn with_members(&self, members: Vec<MemberEntry>) -> Update {
        Update {
            members,
            settings: None,
            version: self.members_version,
        }
    }

    pub(super) fn with_settings(&self, settings: Settings) -> Update {
        Update {
            members: Vec::new(),
            settings: Some(settings),
            version: self.settings_version,
        }
    }

    fn updated(&self, update: &Update) -> Result<Self, String> {
        let mut content = self.clone();
        let version = if let Some(settings) = update.settings {
            content.settings = settings;
            &mut content.settings_version
        } else {
            content.members.clone_from(&update.members);
            &mut content.members_version
        };
        if *version != update.version {
            return Err(format!(
                "the update replaces version {}, but the current version is {version}",
                update.version
            ));
        }
        *version += 1;
        Ok(content)
    }
}

impl Rules {
    /// Reads a config block.
    pub(super) fn read(block: &Block) -> Result<Self, String> {
        let entry = block.data.as_ref().and_then(|data| data.data.first());
        let entry = entry
            .filter(|_| is_config_block(block))
            .ok_or("not a config block")?;
        let (sequence, content, _) = open(entry)?;
        Ok(Self {
            sequence,
            number: block_number(block),
            content,
        })
    }

    /// Builds the CONFIG envelope for an update, as `node` would.
    pub(super) fn propose(&self, update: &WireEnvelope, node: usize, nonce: u64) -> Result<Envelope, String> {
        let content = self.content.updated(&opened_update(update)?)?;
        Ok(wrapped(
            self.sequence.0 + 1,
            &content,
            Some(update.clone()),
            node,
            nonce,
        ))
    }

    /// Checks that a CONFIG entry is a valid successor of this config.
    pub(super) fn check_config(&self, entry: &Bytes) -> Result<(), String> {
        let (sequence, content, update) = open(entry)?;
        let update = update.ok_or("the config has no last update")?;
        let expected = self.content.updated(&opened_update(&update)?)?;
        if sequence.0 != self.sequence.0 + 1 || content != expected {
            return Err(format!("config {sequence} does not follow {}", self.sequence));
        }
        Ok(())
    }

    /// Returns the consenter id of a node.
    pub(super) fn id_of(&self, node: usize) -> Option<ConsenterId> {
        let entry = self
            .content
            .members
            .iter()
            .find(|entry| entry.node == node as u64)?;
        Some(ConsenterId(entry.id))
    }

    /// Returns the config for the core of `node`.
    pub(super) fn core_config(&self, node: usize) -> BftConfig {
        let settings = &self.content.settings;
        let size = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
        let mut members: Vec<_> = self.content.members.iter().copied().map(member).collect();
        members.sort_by_key(|member| member.id);
        BftConfig {
            sequence: self.sequence,
            last_config: self.number,
            members,
            own_id: self.id_of(node),
            batch_count_max: size(settings.batch_count),
            batch_bytes_max: size(settings.batch_bytes),
            batch_interval: Duration::from_millis(settings.batch_interval),
            request_bytes_max: size(settings.batch_bytes),
            pool_size: size(settings.pool_size),
            forward_timeout: Duration::from_millis(settings.forward_timeout),
            complain_timeout: Duration::from_millis(settings.complain_timeout),
            remove_timeout: Duration::from_secs(100_000),
            resend_interval: Duration::from_millis(settings.resend_interval),
            view_change_timeout: Duration::from_millis(settings.view_change_timeout),
            heartbeat_timeout: Duration::from_millis(settings.heartbeat_timeout),
            heartbeat_count: settings.heartbeat_count,
            collect_timeout: Duration::from_millis(settings.collect_timeout),
            syncs_on_start: settings.syncs_on_start,
            speeds_up_view_change: settings.speeds_up_view_change,
        }
    }
}

impl MemberEntry {
    pub(super) fn node_index(self) -> usize {
        usize::try_from(self.node).unwrap_or(usize::MAX)
    }
}

fn member(entry: MemberEntry) -> Member {
    let certificate = certificate(entry.node_index());
    Member {
        id: ConsenterId(entry.id),
        host: format!("o{}", entry.node + 1),
        port: 7050,
        client_tls_cert: certificate.clone(),
        server_tls_cert: certificate.clone(),
        identity: Some(MemberIdentity {
            msp_id: "OrdererMSP".to_owned(),
            certificate,
            tls_roots: Bytes::new(),
        }),
    }
}

/// A stand-in for the certificates of a node.
pub(super) fn certificate(node: usize) -> Bytes {
    format!("node {node}").into()
}

/// Returns the node that runs a member.
pub(super) fn owner(member: &Member) -> Option<usize> {
    let name = std::str::from_utf8(&member.server_tls_cert).ok()?;
    name.strip_prefix("node ")?.parse().ok()
}

pub(super) fn genesis(content: &Content) -> Block {
    let entry = wrapped(0, content, None, 0, 0).into_entry();
    let mut block = next(BlockNumber::GENESIS, &[0; 32], vec![entry]);
    if let Some(header) = &mut block.header {
        header.previous_hash = Bytes::new();
    }
    block
}

/// Wraps a config update as an operator would.
pub(super) fn signed_update(update: &Update, nonce: u64) -> WireEnvelope {
    envelope(
        HeaderType::ConfigUpdate,
        "operator",
        nonce,
        update.encode_to_vec().into(),
    )
}

fn wrapped(
    sequence: u64,
    content: &Content,
    last_update: Option<WireEnvelope>,
    node: usize,
    nonce: u64,
) -> Envelope {
    let value = ConfigValue {
        value: content.encode_to_vec().into(),
        ..ConfigValue::default()
    };
    let mut group = ConfigGroup::default();
    group.values.insert(VALUE.to_owned(), value);
    let config = ConfigEnvelope {
        config: Some(Config {
            sequence,
            channel_group: Some(group),
        }),
        last_update,
    };
    let wire = envelope(
        HeaderType::Config,
        &format!("node {node}"),
        nonce,
        config.encode_to_vec().into(),
    );
    Envelope::from_received(wire.encode_to_vec().into()).expect("a well-formed envelope")
}

fn envelope(kind: HeaderType, creator: &str, nonce: u64, data: Bytes) -> WireEnvelope {
    let channel_header = ChannelHeader {
        r#type: kind as i32,
        channel_id: CHANNEL.to_owned(),
        ..ChannelHeader::default()
    };
    let signature_header = SignatureHeader {
        creator: creator.to_owned().into(),
        nonce: nonce.to_be_bytes().to_vec().into(),
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: signature_header.encode_to_vec().into(),
        }),
        data,
    };
    WireEnvelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::from_static(b"signed"),
    }
}

fn open(entry: &Bytes) -> Result<(ConfigSeq, Content, Option<WireEnvelope>), String> {
    let opened = Opened::open(entry.clone()).map_err(violation)?;
    if opened.channel_header.r#type != HeaderType::Config as i32 {
        return Err("not a CONFIG envelope".to_owned());
    }
    let envelope = ConfigEnvelope::decode(opened.data).map_err(violation)?;
    let config = envelope.config.ok_or("the config is empty")?;
    let group = config.channel_group.ok_or("the config has no tree")?;
    let value = group.values.get(VALUE).ok_or("the config has no value")?;
    let content = Content::decode(value.value.clone()).map_err(violation)?;
    Ok((ConfigSeq(config.sequence), content, envelope.last_update))
}

fn opened_update(update: &WireEnvelope) -> Result<Update, String> {
    let opened = Opened::open(update.encode_to_vec().into()).map_err(violation)?;
    Update::decode(opened.data).map_err(violation)
}
