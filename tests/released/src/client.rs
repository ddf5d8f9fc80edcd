//! The released public API of `client`.

use client::Address as _;
use client::Connection as _;
use client::ConnectionFile as _;
use client::HostPort as _;
use client::Target as _;
use client::backup as _;
use client::backup::AppendError as _;
use client::backup::AppendError::Disk as _;
use client::backup::AppendError::Verify as _;
use client::backup::BlockCopy as _;
use client::backup::CopyError as _;
use client::backup::CopyError::Broken as _;
use client::backup::CopyError::Disk as _;
use client::backup::CopyError::InUse as _;
use client::backup::CopyError::Newest as _;
use client::broadcast as _;
use client::config_change as _;
use client::config_change::Change as _;
use client::config_change::Detail as _;
use client::config_change::What as _;
use client::config_change::What::Added as _;
use client::config_change::What::Changed as _;
use client::config_change::What::Removed as _;
use client::config_change::certificate as _;
use client::config_change::certificate::day as _;
use client::config_change::certificate::identity as _;
use client::config_change::certificate::line as _;
use client::config_change::certificate::name as _;
use client::config_change::certificate::revocation_list as _;
use client::config_change::changes as _;
use client::config_change::facts as _;
use client::config_change::facts::Fact as _;
use client::config_change::facts::fingerprint as _;
use client::config_change::facts::plain as _;
use client::config_change::facts::policy as _;
use client::config_change::facts::value as _;
use client::config_change::policy_text as _;
use client::config_change::policy_text::policy as _;
use client::config_change::policy_text::principal as _;
use client::config_change::tree as _;
use client::config_change::tree::Tree as _;
use client::config_edit as _;
use client::config_edit::EditError as _;
use client::config_edit::EditError::Capability as _;
use client::config_edit::EditError::Certificate as _;
use client::config_edit::EditError::CertificateTaken as _;
use client::config_edit::EditError::Decode as _;
use client::config_edit::EditError::Exists as _;
use client::config_edit::EditError::ForeignRevocationList as _;
use client::config_edit::EditError::HasConsenters as _;
use client::config_edit::EditError::IsConsenter as _;
use client::config_edit::EditError::LastConsenter as _;
use client::config_edit::EditError::LastOrganisation as _;
use client::config_edit::EditError::MspId as _;
use client::config_edit::EditError::MspType as _;
use client::config_edit::EditError::Name as _;
use client::config_edit::EditError::NoConsenter as _;
use client::config_edit::EditError::NoGroup as _;
use client::config_edit::EditError::NoOrganisation as _;
use client::config_edit::EditError::NoValue as _;
use client::config_edit::EditError::NotRaft as _;
use client::config_edit::EditError::NotSolo as _;
use client::config_edit::EditError::Path as _;
use client::config_edit::EditError::RevocationList as _;
use client::config_edit::EditError::Timeout as _;
use client::config_edit::batch as _;
use client::config_edit::batch::BatchChange as _;
use client::config_edit::batch::set_batch as _;
use client::config_edit::consenter as _;
use client::config_edit::consenter::TlsCertificates as _;
use client::config_edit::consenter::TlsChange as _;
use client::config_edit::consenter::add_consenter as _;
use client::config_edit::consenter::move_to_raft as _;
use client::config_edit::consenter::remove_consenter as _;
use client::config_edit::consenter::replace_consenter as _;
use client::config_edit::consenter::rotate_certificates as _;
use client::config_edit::msp as _;
use client::config_edit::msp::revoke as _;
use client::config_edit::msp::set_msp as _;
use client::config_edit::organisation as _;
use client::config_edit::organisation::Part as _;
use client::config_edit::organisation::Part::Application as _;
use client::config_edit::organisation::Part::Orderer as _;
use client::config_edit::organisation::add_organisation as _;
use client::config_edit::organisation::remove_organisation as _;
use client::config_edit::organisation::set_anchor_peers as _;
use client::config_edit::organisation::set_endpoints as _;
use client::config_edit::policy as _;
use client::config_edit::policy::remove_policy as _;
use client::config_edit::policy::set_acl as _;
use client::config_edit::policy::set_policy as _;
use client::config_edit::settings as _;
use client::config_edit::settings::CapabilityGroup as _;
use client::config_edit::settings::CapabilityGroup::Application as _;
use client::config_edit::settings::CapabilityGroup::Channel as _;
use client::config_edit::settings::CapabilityGroup::Orderer as _;
use client::config_edit::settings::set_capabilities as _;
use client::config_edit::settings::set_maintenance as _;
use client::config_update as _;
use client::config_update::FetchError as _;
use client::config_update::FetchError::Config as _;
use client::config_update::FetchError::Deliver as _;
use client::config_update::FetchError::LastConfig as _;
use client::config_update::FetchError::OtherChannel as _;
use client::config_update::FetchError::Seal as _;
use client::config_update::FetchedConfig as _;
use client::config_update::Ordered as _;
use client::config_update::UpdateEnvelope as _;
use client::config_update::UpdateFileError as _;
use client::config_update::UpdateFileError::Channel as _;
use client::config_update::UpdateFileError::Decode as _;
use client::config_update::UpdateFileError::Open as _;
use client::config_update::UpdateFileError::Type as _;
use client::config_update::WaitError as _;
use client::config_update::WaitError::Block as _;
use client::config_update::WaitError::Config as _;
use client::config_update::WaitError::Deliver as _;
use client::config_update::WaitError::Overtaken as _;
use client::config_update::WaitError::Seal as _;
use client::config_update::WaitError::Timeout as _;
use client::config_update::envelope as _;
use client::config_update::envelope::UpdateEnvelope as _;
use client::config_update::envelope::UpdateFileError as _;
use client::config_update::envelope::UpdateFileError::Channel as _;
use client::config_update::envelope::UpdateFileError::Decode as _;
use client::config_update::envelope::UpdateFileError::Open as _;
use client::config_update::envelope::UpdateFileError::Type as _;
use client::config_update::fetch as _;
use client::config_update::fetch::FetchError as _;
use client::config_update::fetch::FetchError::Config as _;
use client::config_update::fetch::FetchError::Deliver as _;
use client::config_update::fetch::FetchError::LastConfig as _;
use client::config_update::fetch::FetchError::OtherChannel as _;
use client::config_update::fetch::FetchError::Seal as _;
use client::config_update::fetch::FetchedConfig as _;
use client::config_update::fetch::newest_config as _;
use client::config_update::newest_config as _;
use client::config_update::submit as _;
use client::config_update::submit::Ordered as _;
use client::config_update::submit::WaitError as _;
use client::config_update::submit::WaitError::Block as _;
use client::config_update::submit::WaitError::Config as _;
use client::config_update::submit::WaitError::Deliver as _;
use client::config_update::submit::WaitError::Overtaken as _;
use client::config_update::submit::WaitError::Seal as _;
use client::config_update::submit::WaitError::Timeout as _;
use client::config_update::submit::wait_until_ordered as _;
use client::config_update::wait_until_ordered as _;
use client::configtx_yaml as _;
use client::configtx_yaml::ConfigtxError as _;
use client::configtx_yaml::ConfigtxError::Empty as _;
use client::configtx_yaml::ConfigtxError::Genesis as _;
use client::configtx_yaml::ConfigtxError::NoOrganization as _;
use client::configtx_yaml::ConfigtxError::NoProfile as _;
use client::configtx_yaml::ConfigtxError::NotFound as _;
use client::configtx_yaml::ConfigtxError::Setting as _;
use client::configtx_yaml::ConfigtxError::Yaml as _;
use client::configtx_yaml::ConfigtxFile as _;
use client::configtx_yaml::DescribedOrganization as _;
use client::configtx_yaml::Source as _;
use client::configtx_yaml::Source::Anywhere as _;
use client::configtx_yaml::Source::File as _;
use client::configtx_yaml::Source::Folder as _;
use client::configtx_yaml::Variables as _;
use client::configtx_yaml::find as _;
use client::connection as _;
use client::connection_file as _;
use client::crypto as _;
use client::crypto::Access as _;
use client::crypto::Access::Private as _;
use client::crypto::Access::Public as _;
use client::crypto::CaSpec as _;
use client::crypto::CryptoError as _;
use client::crypto::CryptoError::Authority as _;
use client::crypto::CryptoError::Clock as _;
use client::crypto::CryptoError::Exists as _;
use client::crypto::CryptoError::HostName as _;
use client::crypto::CryptoError::Key as _;
use client::crypto::CryptoError::NoFile as _;
use client::crypto::CryptoError::Read as _;
use client::crypto::CryptoError::Twice as _;
use client::crypto::CryptoError::Write as _;
use client::crypto::Extended as _;
use client::crypto::FileTree as _;
use client::crypto::KeyType as _;
use client::crypto::KeyType::Ed25519 as _;
use client::crypto::KeyType::P256 as _;
use client::crypto::Manifest as _;
use client::crypto::ManifestError as _;
use client::crypto::ManifestError::Io as _;
use client::crypto::ManifestError::Parse as _;
use client::crypto::ManifestOrg as _;
use client::crypto::NodeSpec as _;
use client::crypto::OrgKind as _;
use client::crypto::OrgKind::Orderer as _;
use client::crypto::OrgKind::Peer as _;
use client::crypto::OrgPaths as _;
use client::crypto::OrgSpec as _;
use client::crypto::SubjectSpec as _;
use client::crypto::UserSpec as _;
use client::crypto::config as _;
use client::crypto::config::CryptoConfig as _;
use client::crypto::config::TEMPLATE as _;
use client::crypto::config::read as _;
use client::crypto::config::template as _;
use client::crypto::extend as _;
use client::crypto::make as _;
use client::crypto::make_anew as _;
use client::deliver as _;
use client::doctor as _;
use client::doctor::Diagnosis as _;
use client::doctor::Finding as _;
use client::doctor::Severity as _;
use client::doctor::Severity::Ok as _;
use client::doctor::Severity::Problem as _;
use client::doctor::Severity::Warning as _;
use client::doctor::channel as _;
use client::doctor::channel::authorities as _;
use client::doctor::channel::findings as _;
use client::doctor::channel::key as _;
use client::doctor::dial as _;
use client::doctor::dial::DialError as _;
use client::doctor::dial::DialError::Tcp as _;
use client::doctor::dial::DialError::Tls as _;
use client::doctor::dial::Shown as _;
use client::doctor::dial::dial as _;
use client::doctor::dial::speaks_tls as _;
use client::doctor::finding as _;
use client::doctor::finding::Diagnosis as _;
use client::doctor::finding::Finding as _;
use client::doctor::finding::Severity as _;
use client::doctor::finding::Severity::Ok as _;
use client::doctor::finding::Severity::Problem as _;
use client::doctor::finding::Severity::Warning as _;
use client::doctor::nodes as _;
use client::doctor::nodes::findings as _;
use client::envelope as _;
use client::genesis as _;
use client::genesis::BatchSpec as _;
use client::genesis::ConsensusSpec as _;
use client::genesis::ConsensusSpec::Etcdraft as _;
use client::genesis::ConsensusSpec::Solo as _;
use client::genesis::ConsenterSpec as _;
use client::genesis::GenesisOrg as _;
use client::genesis::GenesisSpec as _;
use client::genesis::GenesisSpecError as _;
use client::genesis::GenesisSpecError::Consenter as _;
use client::genesis::GenesisSpecError::Msp as _;
use client::genesis::GenesisSpecError::Profile as _;
use client::genesis::GenesisSpecError::Write as _;
use client::genesis::ReadProfile as _;
use client::genesis::organisation_group as _;
use client::genesis::review as _;
use client::genesis::write_block as _;
use client::json as _;
use client::json::DEPTH_MAX as _;
use client::json::JsonError as _;
use client::json::JsonError::EnumType as _;
use client::json::JsonError::Member as _;
use client::json::JsonError::Syntax as _;
use client::json::JsonError::UnknownType as _;
use client::json::MemberPath as _;
use client::json::Options as _;
use client::json::Organisation as _;
use client::json::Organisation::Application as _;
use client::json::Organisation::Orderer as _;
use client::json::Reason as _;
use client::json::Reason::Base64 as _;
use client::json::Reason::DataModel as _;
use client::json::Reason::EnumName as _;
use client::json::Reason::Expected as _;
use client::json::Reason::Extension as _;
use client::json::Reason::MspType as _;
use client::json::Reason::NoHeader as _;
use client::json::Reason::NotProtobuf as _;
use client::json::Reason::Number as _;
use client::json::Reason::OneOf as _;
use client::json::Reason::PayloadType as _;
use client::json::Reason::PolicyType as _;
use client::json::Reason::PrincipalClass as _;
use client::json::Reason::Time as _;
use client::json::Reason::Timestamp as _;
use client::json::Reason::TooDeep as _;
use client::json::Reason::Twice as _;
use client::json::Reason::UnknownEntry as _;
use client::json::Reason::UnknownField as _;
use client::json::Reason::UnknownGroup as _;
use client::json::Reason::UnknownValue as _;
use client::json::Reason::Unsupported as _;
use client::json::SyntaxError as _;
use client::json::SyntaxError::Blank as _;
use client::json::SyntaxError::Control as _;
use client::json::SyntaxError::End as _;
use client::json::SyntaxError::Escape as _;
use client::json::SyntaxError::Expected as _;
use client::json::SyntaxError::Number as _;
use client::json::SyntaxError::TooDeep as _;
use client::json::decode as _;
use client::json::encode as _;
use client::json::group as _;
use client::json::type_names as _;
use client::load as _;
use client::load::Account as _;
use client::load::Chain as _;
use client::load::Count as _;
use client::load::Counted as _;
use client::load::Latency as _;
use client::load::Load as _;
use client::load::LoadError as _;
use client::load::LoadError::Connect as _;
use client::load::LoadError::Deliver as _;
use client::load::LoadError::Empty as _;
use client::load::LoadError::Interrupted as _;
use client::load::LoadError::NotReached as _;
use client::load::LoadError::Signing as _;
use client::load::LoadError::TooLarge as _;
use client::load::LoadReport as _;
use client::load::LoadSpec as _;
use client::load::MEMORY_BYTES_MAX as _;
use client::load::Progress as _;
use client::load::ReadError as _;
use client::load::ReadError::Connect as _;
use client::load::ReadError::Deliver as _;
use client::load::ReadError::OtherGenesis as _;
use client::load::ReadError::Verify as _;
use client::load::ReadReport as _;
use client::load::ReadSpec as _;
use client::load::cpu_time as _;
use client::load::run as _;
use client::msp_folder as _;
use client::msp_folder::MspFolder as _;
use client::msp_folder::MspFolderError as _;
use client::msp_folder::signing_identity as _;
use client::operations as _;
use client::operations::Certificate as _;
use client::operations::ChannelReadiness as _;
use client::operations::Disk as _;
use client::operations::FailedCheck as _;
use client::operations::Health as _;
use client::operations::OperationsClient as _;
use client::operations::Readiness as _;
use client::operations::Reason as _;
use client::operations::Version as _;
use client::participation as _;
use client::status as _;
use client::status::ALIVE as _;
use client::status::ChannelStatus as _;
use client::status::ClusterStatus as _;
use client::status::NodeAccess as _;
use client::status::NodeStatus as _;
use client::status::UNREACHABLE as _;
use client::status::Verdict as _;
use client::status::Verdict::NotReady as _;
use client::status::Verdict::Unreachable as _;
use client::status::Verdict::Well as _;
use client::status::look as _;
use client::status::missing_members as _;
use client::tls as _;
use client::verify as _;
use client::yaml as _;
use client::yaml::BYTES_MAX as _;
use client::yaml::Cursor as _;
use client::yaml::DEPTH_MAX as _;
use client::yaml::Document as _;
use client::yaml::Entry as _;
use client::yaml::Map as _;
use client::yaml::Node as _;
use client::yaml::Place as _;
use client::yaml::Scalar as _;
use client::yaml::Value as _;
use client::yaml::Value::List as _;
use client::yaml::Value::Map as _;
use client::yaml::Value::Scalar as _;
use client::yaml::YamlError as _;
use client::yaml::YamlFault as _;
use client::yaml::parse as _;
use client::yaml::read as _;

#[test]
fn methods() {
    let _ = client::backup::BlockCopy::append;
    let _ = client::backup::BlockCopy::bytes;
    let _ = client::backup::BlockCopy::cut_bytes;
    let _ = client::backup::BlockCopy::hash_of;
    let _ = client::backup::BlockCopy::newest;
    let _ = client::backup::BlockCopy::next;
    let _ = client::backup::BlockCopy::open;
    let _ = client::backup::BlockCopy::sync;
    let _ = client::config_change::Change::what;
    let _ = client::config_change::Detail::what;
    let _ = client::config_edit::consenter::TlsCertificates::of_der;
    let _ = client::config_update::UpdateEnvelope::channel;
    let _ = client::config_update::UpdateEnvelope::config_update;
    let _ = client::config_update::UpdateEnvelope::data;
    let _ = client::config_update::UpdateEnvelope::from_bytes;
    let _ = client::config_update::UpdateEnvelope::is_signed_by;
    let _ = client::config_update::UpdateEnvelope::new;
    let _ = client::config_update::UpdateEnvelope::seal;
    let _ = client::config_update::UpdateEnvelope::sign;
    let _ = client::config_update::UpdateEnvelope::signatures;
    let _ = client::config_update::UpdateEnvelope::unsigned;
    let _ = client::config_update::envelope::UpdateEnvelope::channel;
    let _ = client::config_update::envelope::UpdateEnvelope::config_update;
    let _ = client::config_update::envelope::UpdateEnvelope::data;
    let _ = client::config_update::envelope::UpdateEnvelope::from_bytes;
    let _ = client::config_update::envelope::UpdateEnvelope::is_signed_by;
    let _ = client::config_update::envelope::UpdateEnvelope::new;
    let _ = client::config_update::envelope::UpdateEnvelope::seal;
    let _ = client::config_update::envelope::UpdateEnvelope::sign;
    let _ = client::config_update::envelope::UpdateEnvelope::signatures;
    let _ = client::config_update::envelope::UpdateEnvelope::unsigned;
    let _ = client::configtx_yaml::ConfigtxFile::file;
    let _ = client::configtx_yaml::ConfigtxFile::organization;
    let _ = client::configtx_yaml::ConfigtxFile::profile;
    let _ = client::configtx_yaml::ConfigtxFile::read;
    let _ = client::crypto::FileTree::extend;
    let _ = client::crypto::FileTree::files;
    let _ = client::crypto::FileTree::folders;
    let _ = client::crypto::FileTree::write;
    let _ = client::crypto::Manifest::exists;
    let _ = client::crypto::Manifest::read;
    let _ = client::crypto::Manifest::write;
    let _ = client::crypto::ManifestOrg::paths;
    let _ = client::crypto::OrgPaths::admin_name;
    let _ = client::crypto::OrgPaths::below;
    let _ = client::crypto::OrgPaths::msp;
    let _ = client::crypto::OrgPaths::node_msp;
    let _ = client::crypto::OrgPaths::node_tls;
    let _ = client::crypto::OrgPaths::root;
    let _ = client::crypto::OrgPaths::tls_ca;
    let _ = client::crypto::OrgPaths::user_msp;
    let _ = client::crypto::OrgPaths::user_tls;
    let _ = client::crypto::OrgSpec::admin_name;
    let _ = client::crypto::OrgSpec::files;
    let _ = client::crypto::OrgSpec::new;
    let _ = client::crypto::OrgSpec::with_node;
    let _ = client::crypto::OrgSpec::with_users;
    let _ = client::crypto::config::CryptoConfig::read;
    let _ = client::doctor::Diagnosis::is_well;
    let _ = client::doctor::Diagnosis::text;
    let _ = client::doctor::finding::Diagnosis::is_well;
    let _ = client::doctor::finding::Diagnosis::text;
    let _ = client::genesis::ConsenterSpec::new;
    let _ = client::genesis::GenesisSpec::block;
    let _ = client::genesis::GenesisSpec::profile;
    let _ = client::load::Account::count;
    let _ = client::load::Chain::blocks;
    let _ = client::load::Chain::open;
    let _ = client::load::Chain::read;
    let _ = client::load::Count::outcome;
    let _ = client::load::Count::take;
    let _ = client::load::Load::finish;
    let _ = client::load::Load::prepare;
    let _ = client::load::Load::send;
    let _ = client::load::Load::send_again;
    let _ = client::load::LoadSpec::memory_bytes;
    let _ = client::load::LoadSpec::new;
    let _ = client::load::Progress::is_stopped;
    let _ = client::load::Progress::stop;
    let _ = client::load::ReadReport::and;
    let _ = client::msp_folder::MspFolder::has_node_ous;
    let _ = client::msp_folder::MspFolder::read;
    let _ = client::msp_folder::MspFolder::to_wire;
    let _ = client::operations::OperationsClient::health;
    let _ = client::operations::OperationsClient::log_spec;
    let _ = client::operations::OperationsClient::new;
    let _ = client::operations::OperationsClient::readiness;
    let _ = client::operations::OperationsClient::set_log_spec;
    let _ = client::operations::OperationsClient::version;
    let _ = client::status::ClusterStatus::expect_channel;
    let _ = client::status::ClusterStatus::is_degraded;
    let _ = client::status::NodeStatus::answered;
    let _ = client::yaml::Cursor::elements;
    let _ = client::yaml::Cursor::entries;
    let _ = client::yaml::Cursor::get;
    let _ = client::yaml::Cursor::get_any_case;
    let _ = client::yaml::Cursor::is_null;
    let _ = client::yaml::Cursor::line;
    let _ = client::yaml::Cursor::map;
    let _ = client::yaml::Cursor::node;
    let _ = client::yaml::Cursor::path;
    let _ = client::yaml::Cursor::scalar;
    let _ = client::yaml::Document::file;
    let _ = client::yaml::Document::is_empty;
    let _ = client::yaml::Document::root;
    let _ = client::yaml::Map::get;
    let _ = client::yaml::Node::is_null;
    let _ = client::yaml::Scalar::is_null;
}

const _: fn(client::backup::CopyError) = |value| {
    if let client::backup::CopyError::Broken { path: _, offset: _, what: _, .. } = value {}
};
const _: fn(client::backup::CopyError) = |value| {
    if let client::backup::CopyError::Disk { path: _, source: _, .. } = value {}
};
const _: fn(client::backup::CopyError) = |value| {
    if let client::backup::CopyError::InUse { path: _, .. } = value {}
};
const _: fn(client::backup::CopyError) = |value| {
    if let client::backup::CopyError::Newest { path: _, source: _, .. } = value {}
};
const _: fn(client::config_change::Change) = |value| {
    if let client::config_change::Change { key: _, old_version: _, new_version: _, details: _, .. } = value {}
};
const _: fn(client::config_change::Detail) = |value| {
    if let client::config_change::Detail { name: _, old: _, new: _, .. } = value {}
};
const _: fn(client::config_change::facts::Fact) = |value| {
    if let client::config_change::facts::Fact { label: _, text: _, .. } = value {}
};
const _: fn(client::config_change::tree::Tree<'_>) = |value| {
    if let client::config_change::tree::Tree { changes: _, versions: _, colours: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::Capability { path: _, name: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::Certificate { path: _, address: _, source: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::CertificateTaken { path: _, address: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::Decode { path: _, source: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::Exists { path: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::ForeignRevocationList { path: _, issuer: _, authorities: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::HasConsenters { path: _, consenters: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::IsConsenter { path: _, address: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::LastConsenter { path: _, address: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::LastOrganisation { path: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::MspId { path: _, is: _, given: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::MspType { path: _, kind: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::Name { path: _, name: _, reason: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::NoConsenter { path: _, address: _, known: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::NoGroup { path: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::NoOrganisation { name: _, known: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::NoValue { path: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::NotRaft { path: _, kind: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::NotSolo { path: _, kind: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::Path { path: _, what: _, example: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::RevocationList { path: _, .. } = value {}
};
const _: fn(client::config_edit::EditError) = |value| {
    if let client::config_edit::EditError::Timeout { path: _, .. } = value {}
};
const _: fn(client::config_edit::batch::BatchChange) = |value| {
    if let client::config_edit::batch::BatchChange { max_message_count: _, absolute_max_bytes: _, preferred_max_bytes: _, timeout: _, .. } = value {}
};
const _: fn(client::config_edit::consenter::TlsCertificates) = |value| {
    if let client::config_edit::consenter::TlsCertificates { client: _, server: _, .. } = value {}
};
const _: fn(client::config_edit::consenter::TlsChange) = |value| {
    if let client::config_edit::consenter::TlsChange { client: _, server: _, .. } = value {}
};
const _: fn(client::config_update::FetchError) = |value| {
    if let client::config_update::FetchError::Config { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::FetchError) = |value| {
    if let client::config_update::FetchError::LastConfig { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::FetchError) = |value| {
    if let client::config_update::FetchError::OtherChannel { asked: _, got: _, .. } = value {}
};
const _: fn(client::config_update::FetchedConfig) = |value| {
    if let client::config_update::FetchedConfig { block: _, bundle: _, newest: _, .. } = value {}
};
const _: fn(client::config_update::Ordered) = |value| {
    if let client::config_update::Ordered { number: _, sequence: _, .. } = value {}
};
const _: fn(client::config_update::UpdateFileError) = |value| {
    if let client::config_update::UpdateFileError::Channel { name: _, source: _, .. } = value {}
};
const _: fn(client::config_update::UpdateFileError) = |value| {
    if let client::config_update::UpdateFileError::Decode { what: _, source: _, .. } = value {}
};
const _: fn(client::config_update::UpdateFileError) = |value| {
    if let client::config_update::UpdateFileError::Type { found: _, .. } = value {}
};
const _: fn(client::config_update::WaitError) = |value| {
    if let client::config_update::WaitError::Block { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::WaitError) = |value| {
    if let client::config_update::WaitError::Config { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::WaitError) = |value| {
    if let client::config_update::WaitError::Overtaken { number: _, reason: _, .. } = value {}
};
const _: fn(client::config_update::WaitError) = |value| {
    if let client::config_update::WaitError::Timeout { time_max: _, .. } = value {}
};
const _: fn(client::config_update::envelope::UpdateFileError) = |value| {
    if let client::config_update::envelope::UpdateFileError::Channel { name: _, source: _, .. } = value {}
};
const _: fn(client::config_update::envelope::UpdateFileError) = |value| {
    if let client::config_update::envelope::UpdateFileError::Decode { what: _, source: _, .. } = value {}
};
const _: fn(client::config_update::envelope::UpdateFileError) = |value| {
    if let client::config_update::envelope::UpdateFileError::Type { found: _, .. } = value {}
};
const _: fn(client::config_update::fetch::FetchError) = |value| {
    if let client::config_update::fetch::FetchError::Config { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::fetch::FetchError) = |value| {
    if let client::config_update::fetch::FetchError::LastConfig { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::fetch::FetchError) = |value| {
    if let client::config_update::fetch::FetchError::OtherChannel { asked: _, got: _, .. } = value {}
};
const _: fn(client::config_update::fetch::FetchedConfig) = |value| {
    if let client::config_update::fetch::FetchedConfig { block: _, bundle: _, newest: _, .. } = value {}
};
const _: fn(client::config_update::submit::Ordered) = |value| {
    if let client::config_update::submit::Ordered { number: _, sequence: _, .. } = value {}
};
const _: fn(client::config_update::submit::WaitError) = |value| {
    if let client::config_update::submit::WaitError::Block { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::submit::WaitError) = |value| {
    if let client::config_update::submit::WaitError::Config { number: _, source: _, .. } = value {}
};
const _: fn(client::config_update::submit::WaitError) = |value| {
    if let client::config_update::submit::WaitError::Overtaken { number: _, reason: _, .. } = value {}
};
const _: fn(client::config_update::submit::WaitError) = |value| {
    if let client::config_update::submit::WaitError::Timeout { time_max: _, .. } = value {}
};
const _: fn(client::configtx_yaml::ConfigtxError) = |value| {
    if let client::configtx_yaml::ConfigtxError::Empty { file: _, .. } = value {}
};
const _: fn(client::configtx_yaml::ConfigtxError) = |value| {
    if let client::configtx_yaml::ConfigtxError::Genesis { file: _, source: _, .. } = value {}
};
const _: fn(client::configtx_yaml::ConfigtxError) = |value| {
    if let client::configtx_yaml::ConfigtxError::NoOrganization { file: _, name: _, known: _, .. } = value {}
};
const _: fn(client::configtx_yaml::ConfigtxError) = |value| {
    if let client::configtx_yaml::ConfigtxError::NoProfile { file: _, name: _, known: _, .. } = value {}
};
const _: fn(client::configtx_yaml::ConfigtxError) = |value| {
    if let client::configtx_yaml::ConfigtxError::NotFound { searched: _, .. } = value {}
};
const _: fn(client::configtx_yaml::ConfigtxError) = |value| {
    if let client::configtx_yaml::ConfigtxError::Setting { file: _, line: _, path: _, variable: _, what: _, .. } = value {}
};
const _: fn(client::configtx_yaml::DescribedOrganization) = |value| {
    if let client::configtx_yaml::DescribedOrganization { group: _, kind: _, warnings: _, .. } = value {}
};
const _: fn(client::configtx_yaml::Source<'_>) = |value| {
    if let client::configtx_yaml::Source::Anywhere { fabric_cfg_path: _, .. } = value {}
};
const _: fn(client::crypto::CaSpec) = |value| {
    if let client::crypto::CaSpec { common_name: _, subject: _, key: _, .. } = value {}
};
const _: fn(client::crypto::CryptoError) = |value| {
    if let client::crypto::CryptoError::Authority { path: _, reason: _, .. } = value {}
};
const _: fn(client::crypto::CryptoError) = |value| {
    if let client::crypto::CryptoError::Exists { path: _, .. } = value {}
};
const _: fn(client::crypto::CryptoError) = |value| {
    if let client::crypto::CryptoError::HostName { name: _, .. } = value {}
};
const _: fn(client::crypto::CryptoError) = |value| {
    if let client::crypto::CryptoError::NoFile { folder: _, ending: _, .. } = value {}
};
const _: fn(client::crypto::CryptoError) = |value| {
    if let client::crypto::CryptoError::Read { path: _, source: _, .. } = value {}
};
const _: fn(client::crypto::CryptoError) = |value| {
    if let client::crypto::CryptoError::Twice { domain: _, .. } = value {}
};
const _: fn(client::crypto::CryptoError) = |value| {
    if let client::crypto::CryptoError::Write { path: _, source: _, .. } = value {}
};
const _: fn(client::crypto::Extended) = |value| {
    if let client::crypto::Extended { paths: _, is_new: _, added: _, .. } = value {}
};
const _: fn(client::crypto::Manifest) = |value| {
    if let client::crypto::Manifest { organisations: _, .. } = value {}
};
const _: fn(client::crypto::ManifestError) = |value| {
    if let client::crypto::ManifestError::Io { path: _, source: _, .. } = value {}
};
const _: fn(client::crypto::ManifestError) = |value| {
    if let client::crypto::ManifestError::Parse { path: _, source: _, .. } = value {}
};
const _: fn(client::crypto::ManifestOrg) = |value| {
    if let client::crypto::ManifestOrg { kind: _, msp_id: _, domain: _, nodes: _, .. } = value {}
};
const _: fn(client::crypto::NodeSpec) = |value| {
    if let client::crypto::NodeSpec { common_name: _, alternative_names: _, key: _, .. } = value {}
};
const _: fn(client::crypto::OrgSpec) = |value| {
    if let client::crypto::OrgSpec { kind: _, domain: _, node_ous: _, ca: _, nodes: _, users: _, admin_key: _, .. } = value {}
};
const _: fn(client::crypto::SubjectSpec) = |value| {
    if let client::crypto::SubjectSpec { country: _, province: _, locality: _, organizational_unit: _, street_address: _, postal_code: _, .. } = value {}
};
const _: fn(client::crypto::UserSpec) = |value| {
    if let client::crypto::UserSpec { common_name: _, key: _, .. } = value {}
};
const _: fn(client::crypto::config::CryptoConfig) = |value| {
    if let client::crypto::config::CryptoConfig { organisations: _, warnings: _, .. } = value {}
};
const _: fn(client::doctor::Diagnosis) = |value| {
    if let client::doctor::Diagnosis { findings: _, .. } = value {}
};
const _: fn(client::doctor::Finding) = |value| {
    if let client::doctor::Finding { severity: _, place: _, what: _, next: _, .. } = value {}
};
const _: fn(client::doctor::dial::Shown) = |value| {
    if let client::doctor::dial::Shown { certificate: _, verdict: _, accepted: _, .. } = value {}
};
const _: fn(client::doctor::finding::Diagnosis) = |value| {
    if let client::doctor::finding::Diagnosis { findings: _, .. } = value {}
};
const _: fn(client::doctor::finding::Finding) = |value| {
    if let client::doctor::finding::Finding { severity: _, place: _, what: _, next: _, .. } = value {}
};
const _: fn(client::genesis::BatchSpec) = |value| {
    if let client::genesis::BatchSpec { max_message_count: _, absolute_max_bytes: _, preferred_max_bytes: _, timeout: _, .. } = value {}
};
const _: fn(client::genesis::ConsenterSpec) = |value| {
    if let client::genesis::ConsenterSpec { address: _, client_tls_certificate: _, server_tls_certificate: _, .. } = value {}
};
const _: fn(client::genesis::GenesisOrg) = |value| {
    if let client::genesis::GenesisOrg { name: _, msp_id: _, msp_folder: _, endpoints: _, .. } = value {}
};
const _: fn(client::genesis::GenesisSpec) = |value| {
    if let client::genesis::GenesisSpec { channel: _, orderer_orgs: _, application_orgs: _, consensus: _, batch: _, .. } = value {}
};
const _: fn(client::genesis::GenesisSpecError) = |value| {
    if let client::genesis::GenesisSpecError::Consenter { address: _, path: _, source: _, .. } = value {}
};
const _: fn(client::genesis::GenesisSpecError) = |value| {
    if let client::genesis::GenesisSpecError::Msp { msp_id: _, source: _, .. } = value {}
};
const _: fn(client::genesis::GenesisSpecError) = |value| {
    if let client::genesis::GenesisSpecError::Write { path: _, source: _, .. } = value {}
};
const _: fn(client::genesis::ReadProfile) = |value| {
    if let client::genesis::ReadProfile { profile: _, warnings: _, .. } = value {}
};
const _: fn(client::json::JsonError) = |value| {
    if let client::json::JsonError::EnumType { name: _, .. } = value {}
};
const _: fn(client::json::JsonError) = |value| {
    if let client::json::JsonError::Member { path: _, reason: _, .. } = value {}
};
const _: fn(client::json::JsonError) = |value| {
    if let client::json::JsonError::Syntax { line: _, column: _, reason: _, .. } = value {}
};
const _: fn(client::json::JsonError) = |value| {
    if let client::json::JsonError::UnknownType { name: _, .. } = value {}
};
const _: fn(client::json::Options) = |value| {
    if let client::json::Options { lenient: _, .. } = value {}
};
const _: fn(client::json::Reason) = |value| {
    if let client::json::Reason::EnumName { expected: _, got: _, .. } = value {}
};
const _: fn(client::json::Reason) = |value| {
    if let client::json::Reason::Expected { expected: _, got: _, .. } = value {}
};
const _: fn(client::json::Reason) = |value| {
    if let client::json::Reason::NotProtobuf { type_name: _, source: _, .. } = value {}
};
const _: fn(client::json::Reason) = |value| {
    if let client::json::Reason::Number { expected: _, got: _, .. } = value {}
};
const _: fn(client::json::Reason) = |value| {
    if let client::json::Reason::Time { seconds: _, nanos: _, .. } = value {}
};
const _: fn(client::json::Reason) = |value| {
    if let client::json::Reason::UnknownField { type_name: _, .. } = value {}
};
const _: fn(client::load::Counted) = |value| {
    if let client::load::Counted { once: _, missing: _, repeated: _, .. } = value {}
};
const _: fn(client::load::Latency) = |value| {
    if let client::load::Latency { p50_ms: _, p90_ms: _, p99_ms: _, max_ms: _, .. } = value {}
};
const _: fn(client::load::LoadError) = |value| {
    if let client::load::LoadError::Deliver { channel: _, source: _, .. } = value {}
};
const _: fn(client::load::LoadError) = |value| {
    if let client::load::LoadError::NotReached { tip: _, .. } = value {}
};
const _: fn(client::load::LoadError) = |value| {
    if let client::load::LoadError::TooLarge { envelopes: _, bytes: _, bytes_max: _, .. } = value {}
};
const _: fn(client::load::LoadReport) = |value| {
    if let client::load::LoadReport { ok: _, interrupted: _, channels: _, acknowledge: _, key: _, rate: _, envelopes: _, payload_bytes: _, streams: _, one_by_one: _, in_flight_max: _, sent: _, acknowledged: _, unanswered: _, resent: _, delivered: _, missing: _, read_to_tip: _, duplicated: _, foreign: _, blocks: _, signing_seconds: _, seconds: _, throughput: _, node_cpu_seconds: _, node_cpu_us_each: _, delivery: _, acknowledgement: _, losses: _, failures: _, .. } = value {}
};
const _: fn(client::load::LoadSpec) = |value| {
    if let client::load::LoadSpec { targets: _, signers: _, envelopes: _, payload_bytes: _, streams: _, in_flight_max: _, acknowledge: _, rate: _, patience: _, fail_over: _, memory_bytes_max: _, one_by_one: _, node_process: _, .. } = value {}
};
const _: fn(client::load::Progress) = |value| {
    if let client::load::Progress { signed: _, acknowledged: _, delivered: _, .. } = value {}
};
const _: fn(client::load::ReadError) = |value| {
    if let client::load::ReadError::Deliver { channel: _, source: _, .. } = value {}
};
const _: fn(client::load::ReadError) = |value| {
    if let client::load::ReadError::OtherGenesis { channel: _, .. } = value {}
};
const _: fn(client::load::ReadError) = |value| {
    if let client::load::ReadError::Verify { channel: _, number: _, source: _, .. } = value {}
};
const _: fn(client::load::ReadReport) = |value| {
    if let client::load::ReadReport { ok: _, channels: _, verified: _, blocks: _, envelopes: _, bytes: _, seconds: _, blocks_per_second: _, envelopes_per_second: _, megabytes_per_second: _, .. } = value {}
};
const _: fn(client::load::ReadSpec) = |value| {
    if let client::load::ReadSpec { target: _, signer: _, verify: _, genesis: _, .. } = value {}
};
const _: fn(client::msp_folder::MspFolder) = |value| {
    if let client::msp_folder::MspFolder { settings: _, warnings: _, .. } = value {}
};
const _: fn(client::operations::Certificate) = |value| {
    if let client::operations::Certificate { purpose: _, file: _, subject: _, not_after: _, days_left: _, .. } = value {}
};
const _: fn(client::operations::ChannelReadiness) = |value| {
    if let client::operations::ChannelReadiness { ready: _, behind: _, reasons: _, info: _, .. } = value {}
};
const _: fn(client::operations::Disk) = |value| {
    if let client::operations::Disk { purpose: _, folder: _, free_bytes: _, total_bytes: _, .. } = value {}
};
const _: fn(client::operations::FailedCheck) = |value| {
    if let client::operations::FailedCheck { component: _, reason: _, .. } = value {}
};
const _: fn(client::operations::Health) = |value| {
    if let client::operations::Health { status: _, time: _, failed_checks: _, .. } = value {}
};
const _: fn(client::operations::Readiness) = |value| {
    if let client::operations::Readiness { status: _, time: _, version: _, reasons: _, disks: _, certificates: _, channels: _, .. } = value {}
};
const _: fn(client::operations::Reason) = |value| {
    if let client::operations::Reason { code: _, message: _, blocking: _, .. } = value {}
};
const _: fn(client::operations::Version) = |value| {
    if let client::operations::Version { version: _, commit: _, .. } = value {}
};
const _: fn(client::status::ChannelStatus) = |value| {
    if let client::status::ChannelStatus { lag: _, said: _, .. } = value {}
};
const _: fn(client::status::ClusterStatus) = |value| {
    if let client::status::ClusterStatus { verdict: _, nodes: _, missing_channel: _, .. } = value {}
};
const _: fn(client::status::NodeAccess) = |value| {
    if let client::status::NodeAccess { name: _, operations: _, admin: _, .. } = value {}
};
const _: fn(client::status::NodeStatus) = |value| {
    if let client::status::NodeStatus { node: _, state: _, error: _, note: _, version: _, clock_ms: _, reasons: _, disks: _, certificates: _, channels: _, .. } = value {}
};
const _: fn(client::yaml::Entry) = |value| {
    if let client::yaml::Entry { key: _, line: _, value: _, .. } = value {}
};
const _: fn(client::yaml::Map) = |value| {
    if let client::yaml::Map { entries: _, .. } = value {}
};
const _: fn(client::yaml::Node) = |value| {
    if let client::yaml::Node { line: _, value: _, .. } = value {}
};
const _: fn(client::yaml::Scalar) = |value| {
    if let client::yaml::Scalar { text: _, quoted: _, .. } = value {}
};
