//! The released public API of `sdk`.

use sdk::Address as _;
use sdk::Blocks as _;
use sdk::Client as _;
use sdk::Connection as _;
use sdk::ConnectionFile as _;
use sdk::Cursor as _;
use sdk::Error as _;
use sdk::Error::Cursor as _;
use sdk::Error::File as _;
use sdk::Error::Refused as _;
use sdk::Error::Unavailable as _;
use sdk::Error::Unknown as _;
use sdk::Error::Untrusted as _;
use sdk::HostPort as _;
use sdk::Options as _;
use sdk::Receipt as _;
use sdk::Start as _;
use sdk::Start::Block as _;
use sdk::Start::Cursor as _;
use sdk::Start::Next as _;
use sdk::Start::Oldest as _;
use sdk::Target as _;
use sdk::Transaction as _;
use sdk::Transactions as _;
use sdk::broadcast as _;
use sdk::broadcast::Acknowledge as _;
use sdk::broadcast::Acknowledge::Accepted as _;
use sdk::broadcast::Acknowledge::Committed as _;
use sdk::broadcast::BroadcastAnswers as _;
use sdk::broadcast::BroadcastError as _;
use sdk::broadcast::BroadcastError::Broken as _;
use sdk::broadcast::BroadcastError::Ended as _;
use sdk::broadcast::BroadcastError::Malformed as _;
use sdk::broadcast::BroadcastError::Refused as _;
use sdk::broadcast::BroadcastError::Unasked as _;
use sdk::broadcast::BroadcastOptions as _;
use sdk::broadcast::BroadcastSender as _;
use sdk::broadcast::Slot as _;
use sdk::broadcast::StreamEnded as _;
use sdk::broadcast::open as _;
use sdk::broadcast::status_name as _;
use sdk::broadcast::submit_all as _;
use sdk::connection as _;
use sdk::connection::Address as _;
use sdk::connection::AddressError as _;
use sdk::connection::ConnectError as _;
use sdk::connection::ConnectError::Http as _;
use sdk::connection::ConnectError::Name as _;
use sdk::connection::ConnectError::Tcp as _;
use sdk::connection::ConnectError::Timeout as _;
use sdk::connection::ConnectError::Tls as _;
use sdk::connection::Connection as _;
use sdk::connection::HostPort as _;
use sdk::connection::Target as _;
use sdk::connection::connect_first as _;
use sdk::connection_file as _;
use sdk::connection_file::ConnectionFile as _;
use sdk::connection_file::ConnectionFileError as _;
use sdk::connection_file::ConnectionFileError::Address as _;
use sdk::connection_file::ConnectionFileError::Admin as _;
use sdk::connection_file::ConnectionFileError::Channel as _;
use sdk::connection_file::ConnectionFileError::HalfPair as _;
use sdk::connection_file::ConnectionFileError::Identity as _;
use sdk::connection_file::ConnectionFileError::Io as _;
use sdk::connection_file::ConnectionFileError::NoAddress as _;
use sdk::connection_file::ConnectionFileError::Parse as _;
use sdk::connection_file::ConnectionFileError::Tls as _;
use sdk::connection_file::IdentityFiles as _;
use sdk::connection_file::OrdererAddresses as _;
use sdk::connection_file::TlsFiles as _;
use sdk::deliver as _;
use sdk::deliver::DeliverError as _;
use sdk::deliver::DeliverError::Broken as _;
use sdk::deliver::DeliverError::Malformed as _;
use sdk::deliver::DeliverError::OutOfTurn as _;
use sdk::deliver::DeliverError::Refused as _;
use sdk::deliver::DeliverStream as _;
use sdk::deliver::Position as _;
use sdk::deliver::Position::Newest as _;
use sdk::deliver::Position::NextCommit as _;
use sdk::deliver::Position::Number as _;
use sdk::deliver::Position::Oldest as _;
use sdk::deliver::Resume as _;
use sdk::deliver::Seek as _;
use sdk::envelope as _;
use sdk::envelope::EnvelopeSigner as _;
use sdk::envelope::Nonce as _;
use sdk::envelope::SignedEnvelope as _;
use sdk::msp_folder as _;
use sdk::msp_folder::MspFolderError as _;
use sdk::msp_folder::MspFolderError::Identity as _;
use sdk::msp_folder::MspFolderError::Missing as _;
use sdk::msp_folder::MspFolderError::NoAuthority as _;
use sdk::msp_folder::MspFolderError::Read as _;
use sdk::msp_folder::MspFolderError::Settings as _;
use sdk::msp_folder::files as _;
use sdk::msp_folder::signing_identity as _;
use sdk::participation as _;
use sdk::participation::AdminClient as _;
use sdk::participation::AdminError as _;
use sdk::participation::AdminError::Malformed as _;
use sdk::participation::AdminError::Name as _;
use sdk::participation::AdminError::Refused as _;
use sdk::participation::AdminError::Setup as _;
use sdk::participation::AdminError::Transport as _;
use sdk::participation::BlockChoice as _;
use sdk::participation::BlockChoice::Config as _;
use sdk::participation::BlockChoice::Newest as _;
use sdk::participation::BlockChoice::Number as _;
use sdk::participation::BlockChoice::Oldest as _;
use sdk::participation::ChannelEntry as _;
use sdk::participation::ChannelInfo as _;
use sdk::participation::ChannelList as _;
use sdk::participation::Consensus as _;
use sdk::participation::NoBlockChoice as _;
use sdk::participation::answer as _;
use sdk::participation::http as _;
use sdk::participation::refused as _;
use sdk::tls as _;
use sdk::tls::Authorities as _;
use sdk::tls::ClientCertificate as _;
use sdk::tls::ClientTls as _;
use sdk::tls::TlsConnection as _;
use sdk::tls::TlsError as _;
use sdk::tls::TlsError::Authority as _;
use sdk::tls::TlsError::AuthorityUnusable as _;
use sdk::tls::TlsError::Certificate as _;
use sdk::tls::TlsError::Key as _;
use sdk::tls::TlsError::Pair as _;
use sdk::tls::TlsError::ServerName as _;
use sdk::tls::authorities as _;
use sdk::tls::authorities::Authorities as _;
use sdk::tls::authorities::check_authority as _;
use sdk::tls::fault as _;
use sdk::tls::fault::certificate_fault as _;
use sdk::tls::fault::connection_fault as _;
use sdk::tls::fault::pair_fault as _;
use sdk::tls::holds_for as _;
use sdk::tls::names as _;
use sdk::tls::names::holds_for as _;
use sdk::tls::names::hosts as _;
use sdk::tls::names::server_name as _;
use sdk::tls::pair_fault as _;
use sdk::tls::server_name as _;
use sdk::tls::stream as _;
use sdk::tls::stream::TlsConnection as _;
use sdk::verify as _;
use sdk::verify::ChainVerifier as _;
use sdk::verify::VerifyError as _;
use sdk::yaml as _;
use sdk::yaml::BYTES_MAX as _;
use sdk::yaml::DEPTH_MAX as _;
use sdk::yaml::YamlError as _;
use sdk::yaml::YamlFault as _;
use sdk::yaml::YamlFault::AliasOfItself as _;
use sdk::yaml::YamlFault::Duplicate as _;
use sdk::yaml::YamlFault::Key as _;
use sdk::yaml::YamlFault::Merge as _;
use sdk::yaml::YamlFault::NotText as _;
use sdk::yaml::YamlFault::OtherSpelling as _;
use sdk::yaml::YamlFault::Syntax as _;
use sdk::yaml::YamlFault::TooDeep as _;
use sdk::yaml::YamlFault::TooLarge as _;
use sdk::yaml::YamlFault::UnknownAlias as _;
use sdk::yaml::YamlFault::Unreadable as _;
use sdk::yaml::YamlFault::Value as _;

#[test]
fn methods() {
    let _ = sdk::Address::host;
    let _ = sdk::Address::port;
    let _ = sdk::Blocks::next;
    let _ = sdk::Blocks::orderer;
    let _ = sdk::Client::blocks;
    let _ = sdk::Client::follow;
    let _ = sdk::Client::height;
    let _ = sdk::Client::new;
    let _ = sdk::Client::send_envelope;
    let _ = sdk::Client::signer;
    let _ = sdk::Connection::certificate_hash;
    let _ = sdk::Connection::channel;
    let _ = sdk::Connection::server_certificate;
    let _ = sdk::ConnectionFile::admins;
    let _ = sdk::ConnectionFile::channel_id;
    let _ = sdk::ConnectionFile::read;
    let _ = sdk::ConnectionFile::signer;
    let _ = sdk::ConnectionFile::signing_identity;
    let _ = sdk::ConnectionFile::targets;
    let _ = sdk::ConnectionFile::write;
    let _ = sdk::Target::connect;
    let _ = sdk::Target::open;
    let _ = sdk::Transactions::next;
    let _ = sdk::Transactions::save_cursor;
    let _ = sdk::broadcast::Acknowledge::as_str;
    let _ = sdk::broadcast::BroadcastAnswers::acknowledged;
    let _ = sdk::broadcast::BroadcastAnswers::next;
    let _ = sdk::broadcast::BroadcastError::is_outcome_unknown;
    let _ = sdk::broadcast::BroadcastError::is_passing;
    let _ = sdk::broadcast::BroadcastSender::ready;
    let _ = sdk::broadcast::BroadcastSender::send;
    let _ = sdk::broadcast::Slot::send;
    let _ = sdk::connection::Address::host;
    let _ = sdk::connection::Address::port;
    let _ = sdk::connection::Connection::certificate_hash;
    let _ = sdk::connection::Connection::channel;
    let _ = sdk::connection::Connection::server_certificate;
    let _ = sdk::connection::Target::connect;
    let _ = sdk::connection::Target::open;
    let _ = sdk::connection_file::ConnectionFile::admins;
    let _ = sdk::connection_file::ConnectionFile::channel_id;
    let _ = sdk::connection_file::ConnectionFile::read;
    let _ = sdk::connection_file::ConnectionFile::signer;
    let _ = sdk::connection_file::ConnectionFile::signing_identity;
    let _ = sdk::connection_file::ConnectionFile::targets;
    let _ = sdk::connection_file::ConnectionFile::write;
    let _ = sdk::connection_file::IdentityFiles::load;
    let _ = sdk::connection_file::TlsFiles::load;
    let _ = sdk::deliver::DeliverStream::new;
    let _ = sdk::deliver::DeliverStream::next;
    let _ = sdk::deliver::Resume::NEVER;
    let _ = sdk::deliver::Seek::follow;
    let _ = sdk::deliver::Seek::one;
    let _ = sdk::deliver::Seek::range;
    let _ = sdk::envelope::EnvelopeSigner::bound_to;
    let _ = sdk::envelope::EnvelopeSigner::channel;
    let _ = sdk::envelope::EnvelopeSigner::creator;
    let _ = sdk::envelope::EnvelopeSigner::key_algorithm;
    let _ = sdk::envelope::EnvelopeSigner::key_name;
    let _ = sdk::envelope::EnvelopeSigner::message;
    let _ = sdk::envelope::EnvelopeSigner::new;
    let _ = sdk::envelope::EnvelopeSigner::sign;
    let _ = sdk::envelope::EnvelopeSigner::transaction;
    let _ = sdk::participation::AdminClient::block;
    let _ = sdk::participation::AdminClient::info;
    let _ = sdk::participation::AdminClient::join;
    let _ = sdk::participation::AdminClient::list;
    let _ = sdk::participation::AdminClient::new;
    let _ = sdk::participation::AdminClient::remove;
    let _ = sdk::participation::AdminClient::update;
    let _ = sdk::participation::AdminClient::url;
    let _ = sdk::participation::Consensus::missing;
    let _ = sdk::participation::Consensus::name;
    let _ = sdk::tls::Authorities::check_client;
    let _ = sdk::tls::Authorities::check_server;
    let _ = sdk::tls::Authorities::new;
    let _ = sdk::tls::Authorities::subjects;
    let _ = sdk::tls::ClientTls::certificate_hash;
    let _ = sdk::tls::ClientTls::config_for;
    let _ = sdk::tls::ClientTls::looking_back;
    let _ = sdk::tls::ClientTls::new;
    let _ = sdk::tls::ClientTls::showing;
    let _ = sdk::tls::ClientTls::with_server_name;
    let _ = sdk::tls::TlsConnection::open;
    let _ = sdk::tls::TlsConnection::server_certificate;
    let _ = sdk::tls::authorities::Authorities::check_client;
    let _ = sdk::tls::authorities::Authorities::check_server;
    let _ = sdk::tls::authorities::Authorities::new;
    let _ = sdk::tls::authorities::Authorities::subjects;
    let _ = sdk::tls::stream::TlsConnection::open;
    let _ = sdk::tls::stream::TlsConnection::server_certificate;
    let _ = sdk::verify::ChainVerifier::after;
    let _ = sdk::verify::ChainVerifier::bundle;
    let _ = sdk::verify::ChainVerifier::check;
    let _ = sdk::verify::ChainVerifier::from_genesis;
    let _ = sdk::verify::ChainVerifier::next;
}

const _: fn(sdk::ConnectionFile) = |value| {
    if let sdk::ConnectionFile { channel: _, genesis: _, identity: _, identities: _, tls: _, admin_tls: _, operations_tls: _, orderers: _, .. } = value {}
};
const _: fn(sdk::Error) = |value| {
    if let sdk::Error::Cursor { path: _, reason: _, .. } = value {}
};
const _: fn(sdk::Error) = |value| {
    if let sdk::Error::Refused { status: _, reason: _, .. } = value {}
};
const _: fn(sdk::Error) = |value| {
    if let sdk::Error::Unavailable { reason: _, .. } = value {}
};
const _: fn(sdk::Error) = |value| {
    if let sdk::Error::Unknown { tx_id: _, reason: _, .. } = value {}
};
const _: fn(sdk::Error) = |value| {
    if let sdk::Error::Untrusted { reason: _, .. } = value {}
};
const _: fn(sdk::Options) = |value| {
    if let sdk::Options { connect: _, silence: _, settle: _, patience: _, in_flight_max: _, .. } = value {}
};
const _: fn(sdk::Receipt) = |value| {
    if let sdk::Receipt { tx_id: _, block: _, index: _, .. } = value {}
};
const _: fn(sdk::Target) = |value| {
    if let sdk::Target { address: _, tls: _, .. } = value {}
};
const _: fn(sdk::Transaction) = |value| {
    if let sdk::Transaction { data: _, tx_id: _, msp_id: _, block: _, index: _, .. } = value {}
};
const _: fn(sdk::broadcast::BroadcastError) = |value| {
    if let sdk::broadcast::BroadcastError::Broken { acknowledged: _, unanswered: _, source: _, .. } = value {}
};
const _: fn(sdk::broadcast::BroadcastError) = |value| {
    if let sdk::broadcast::BroadcastError::Ended { acknowledged: _, unanswered: _, .. } = value {}
};
const _: fn(sdk::broadcast::BroadcastError) = |value| {
    if let sdk::broadcast::BroadcastError::Malformed { index: _, source: _, .. } = value {}
};
const _: fn(sdk::broadcast::BroadcastError) = |value| {
    if let sdk::broadcast::BroadcastError::Refused { index: _, status: _, info: _, .. } = value {}
};
const _: fn(sdk::broadcast::BroadcastError) = |value| {
    if let sdk::broadcast::BroadcastError::Unasked { index: _, .. } = value {}
};
const _: fn(sdk::broadcast::BroadcastOptions) = |value| {
    if let sdk::broadcast::BroadcastOptions { acknowledge: _, in_flight_max: _, .. } = value {}
};
const _: fn(sdk::connection::ConnectError) = |value| {
    if let sdk::connection::ConnectError::Http { address: _, reason: _, .. } = value {}
};
const _: fn(sdk::connection::ConnectError) = |value| {
    if let sdk::connection::ConnectError::Tcp { address: _, source: _, .. } = value {}
};
const _: fn(sdk::connection::ConnectError) = |value| {
    if let sdk::connection::ConnectError::Timeout { address: _, .. } = value {}
};
const _: fn(sdk::connection::ConnectError) = |value| {
    if let sdk::connection::ConnectError::Tls { address: _, source: _, .. } = value {}
};
const _: fn(sdk::connection::Target) = |value| {
    if let sdk::connection::Target { address: _, tls: _, .. } = value {}
};
const _: fn(sdk::connection_file::ConnectionFile) = |value| {
    if let sdk::connection_file::ConnectionFile { channel: _, genesis: _, identity: _, identities: _, tls: _, admin_tls: _, operations_tls: _, orderers: _, .. } = value {}
};
const _: fn(sdk::connection_file::ConnectionFileError) = |value| {
    if let sdk::connection_file::ConnectionFileError::Channel { name: _, source: _, .. } = value {}
};
const _: fn(sdk::connection_file::ConnectionFileError) = |value| {
    if let sdk::connection_file::ConnectionFileError::Io { path: _, source: _, .. } = value {}
};
const _: fn(sdk::connection_file::ConnectionFileError) = |value| {
    if let sdk::connection_file::ConnectionFileError::Parse { path: _, source: _, .. } = value {}
};
const _: fn(sdk::connection_file::ConnectionFileError) = |value| {
    if let sdk::connection_file::ConnectionFileError::Tls { path: _, source: _, .. } = value {}
};
const _: fn(sdk::connection_file::IdentityFiles) = |value| {
    if let sdk::connection_file::IdentityFiles { msp_id: _, msp: _, .. } = value {}
};
const _: fn(sdk::connection_file::OrdererAddresses) = |value| {
    if let sdk::connection_file::OrdererAddresses { address: _, admin: _, operations: _, .. } = value {}
};
const _: fn(sdk::connection_file::TlsFiles) = |value| {
    if let sdk::connection_file::TlsFiles { ca: _, certificate: _, key: _, server_name: _, .. } = value {}
};
const _: fn(sdk::deliver::DeliverError) = |value| {
    if let sdk::deliver::DeliverError::Broken { source: _, .. } = value {}
};
const _: fn(sdk::deliver::DeliverError) = |value| {
    if let sdk::deliver::DeliverError::Malformed { reason: _, .. } = value {}
};
const _: fn(sdk::deliver::DeliverError) = |value| {
    if let sdk::deliver::DeliverError::OutOfTurn { expected: _, got: _, .. } = value {}
};
const _: fn(sdk::deliver::DeliverError) = |value| {
    if let sdk::deliver::DeliverError::Refused { status: _, .. } = value {}
};
const _: fn(sdk::deliver::Resume) = |value| {
    if let sdk::deliver::Resume { tries_max: _, pause_first: _, pause_max: _, .. } = value {}
};
const _: fn(sdk::deliver::Seek) = |value| {
    if let sdk::deliver::Seek { start: _, stop: _, fail_if_missing: _, best_effort: _, headers_only: _, .. } = value {}
};
const _: fn(sdk::envelope::SignedEnvelope) = |value| {
    if let sdk::envelope::SignedEnvelope { bytes: _, tx_id: _, .. } = value {}
};
const _: fn(sdk::msp_folder::MspFolderError) = |value| {
    if let sdk::msp_folder::MspFolderError::Identity { path: _, source: _, .. } = value {}
};
const _: fn(sdk::msp_folder::MspFolderError) = |value| {
    if let sdk::msp_folder::MspFolderError::Missing { path: _, what: _, .. } = value {}
};
const _: fn(sdk::msp_folder::MspFolderError) = |value| {
    if let sdk::msp_folder::MspFolderError::NoAuthority { path: _, .. } = value {}
};
const _: fn(sdk::msp_folder::MspFolderError) = |value| {
    if let sdk::msp_folder::MspFolderError::Read { path: _, source: _, .. } = value {}
};
const _: fn(sdk::participation::AdminError) = |value| {
    if let sdk::participation::AdminError::Malformed { reason: _, .. } = value {}
};
const _: fn(sdk::participation::AdminError) = |value| {
    if let sdk::participation::AdminError::Refused { status: _, reason: _, .. } = value {}
};
const _: fn(sdk::participation::AdminError) = |value| {
    if let sdk::participation::AdminError::Setup { reason: _, .. } = value {}
};
const _: fn(sdk::participation::AdminError) = |value| {
    if let sdk::participation::AdminError::Transport { url: _, reason: _, .. } = value {}
};
const _: fn(sdk::participation::ChannelEntry) = |value| {
    if let sdk::participation::ChannelEntry { name: _, url: _, .. } = value {}
};
const _: fn(sdk::participation::ChannelInfo) = |value| {
    if let sdk::participation::ChannelInfo { name: _, url: _, consensus_relation: _, status: _, height: _, consensus: _, reason: _, more: _, .. } = value {}
};
const _: fn(sdk::participation::ChannelList) = |value| {
    if let sdk::participation::ChannelList { channels: _, .. } = value {}
};
const _: fn(sdk::participation::Consensus) = |value| {
    if let sdk::participation::Consensus { kind: _, id: _, leader: _, term: _, members: _, active: _, addresses: _, trouble: _, .. } = value {}
};
const _: fn(sdk::tls::ClientCertificate<'_>) = |value| {
    if let sdk::tls::ClientCertificate { certificate: _, key: _, .. } = value {}
};
const _: fn(sdk::tls::TlsError) = |value| {
    if let sdk::tls::TlsError::ServerName { name: _, .. } = value {}
};
const _: fn(sdk::yaml::YamlError) = |value| {
    if let sdk::yaml::YamlError { file: _, line: _, path: _, fault: _, .. } = value {}
};
const _: fn(sdk::yaml::YamlFault) = |value| {
    if let sdk::yaml::YamlFault::Duplicate { first_line: _, .. } = value {}
};
const _: fn(sdk::yaml::YamlFault) = |value| {
    if let sdk::yaml::YamlFault::OtherSpelling { other: _, first_line: _, .. } = value {}
};
const _: fn(sdk::yaml::YamlFault) = |value| {
    if let sdk::yaml::YamlFault::UnknownAlias { name: _, .. } = value {}
};
const _: fn(sdk::verify::VerifyError) = |value| {
    if let sdk::verify::VerifyError::LastConfig { number: _, named: _, due: _, .. } = value {}
};
