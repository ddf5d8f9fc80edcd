//! Checks this node's membership in the current config of each of its channels.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::config_change::certificate;
use client::consenters::RunningNodes;
use client::diagnostics::{self, Code, Finding, channel, nodes};
use client::status::NodeStatus;
use configtx::Bundle;
use configtx::block_verify::accepts_signer;
use consensus::{ConsenterMetadata, Member, consenters};
use identity::Certificate;
use node_api::participation::Relation;
use node_api::readiness::{Reason, ReasonCode};
use ordain_tls::{ClientCertificate, ClientTls, holds_for};
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::Block;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use sdk::Address;
use sdk::participation::{AdminClient, AdminError, BlockChoice};
use tokio::time::timeout;

use super::{enrolment, running};
use crate::cluster::key_mismatch_advice;
use crate::config::{CertificatePair, Config, Listen, ServerTls};
use crate::server::local_msp;
use crate::tls::{TlsError, files};

/// Timeout for each request to the running node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a config or a listener of this node is not available.
#[derive(Debug, thiserror::Error)]
pub(super) enum AccessError {
    #[error(transparent)]
    File(#[from] std::io::Error),
    #[error("cannot decode the block: {0}")]
    Block(#[from] prost::DecodeError),
    #[error("not a config block: {0}")]
    Config(#[from] configtx::bundle::BundleError),
    #[error(transparent)]
    Sealed(#[from] protos::block::SealError),
    #[error(transparent)]
    Channel(#[from] protos::id::ChannelIdError),
    #[error(transparent)]
    Address(#[from] sdk::connection::AddressError),
    #[error(transparent)]
    TlsFile(#[from] TlsError),
    #[error(transparent)]
    Tls(#[from] ordain_tls::TlsError),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error("no response within {RESPONSE_TIMEOUT:?}")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

/// Checks the channels in `blocks`, or the channels of the running node if `blocks` is empty.
pub(super) async fn findings(config: &Config, blocks: &[PathBuf]) -> Vec<Finding> {
    let mut status = NodeStatus::default();
    let (configs, mut findings) = if blocks.is_empty() {
        status = running::status(config).await.unwrap_or_default();
        configs_from_node(config, &status).await
    } else {
        configs_from_files(blocks)
    };
    // With a new key, the node is not using the files on disk, and the warning already gives the next step.
    let has_new_key = status
        .reasons
        .iter()
        .any(|reason| reason.code == ReasonCode::NewKey);
    for bundle in &configs {
        if !has_new_key && !reports_refused_identity(&status, bundle) {
            findings.extend(check_own_membership(config, bundle));
        }
        findings.extend(diagnostics::config::findings(bundle));
        let tls = match own_tls(config, &channel::authorities(bundle)) {
            Ok(tls) => tls,
            Err(reason) => {
                let location = format!("channel {}", bundle.channel_id());
                let what = format!(
                    "cannot connect to the channel's consenters with this node's certificate: {reason}"
                );
                findings.push(Finding::problem(Code::ClientCertificateUnusable, location, what));
                continue;
            }
        };
        findings
            .extend(channel::findings(bundle, &tls, SystemTime::now(), &[], &RunningNodes::default()).await);
    }
    findings.extend(process_findings(&status));
    findings
}

/// Returns the findings that only the running node can report: its settings may differ from the file, and its devices
/// may fail.
fn process_findings(status: &NodeStatus) -> impl Iterator<Item = Finding> {
    let is_own = |reason: &&Reason| {
        matches!(
            reason.code,
            ReasonCode::NewKey
                | ReasonCode::DiskFull
                | ReasonCode::DiskHangs
                | ReasonCode::HsmFailing
                | ReasonCode::OutOfDescriptors
        )
    };
    let reasons = status.reasons.iter().filter(is_own);
    reasons.map(|reason| nodes::of_reason("this node", reason))
}

fn reports_refused_identity(status: &NodeStatus, bundle: &Bundle) -> bool {
    let channels = status.channels.iter().map(|channel| &channel.report);
    channels
        .filter(|channel| channel.info.name == bundle.channel_id().as_str())
        .flat_map(|channel| &channel.reasons)
        .any(|reason| reason.code == ReasonCode::IdentityRefused)
}

fn configs_from_files(blocks: &[PathBuf]) -> (Vec<Bundle>, Vec<Finding>) {
    let (mut configs, mut findings) = (Vec::new(), Vec::new());
    for file in blocks {
        match read_config(file) {
            Ok(bundle) => configs.push(bundle),
            Err(reason) => {
                let next = "fetch a config block from any of the channel's orderers: ordain channel fetch CHANNEL \
                     config -o FILE";
                findings.push(
                    Finding::problem(
                        Code::ConfigUnavailable,
                        file.display().to_string(),
                        reason.to_string(),
                    )
                    .with_next(next),
                );
            }
        }
    }
    (configs, findings)
}

fn read_config(file: &Path) -> Result<Bundle, AccessError> {
    let block = Block::decode(input::file::read(file)?.as_slice())?;
    Ok(Bundle::from_block(&block)?)
}

/// Fetches the running node's channel configs from its admin listener.
async fn configs_from_node(config: &Config, status: &NodeStatus) -> (Vec<Bundle>, Vec<Finding>) {
    let listing = async {
        let admin = admin(config)?;
        let list = timeout(RESPONSE_TIMEOUT, admin.all_channels()).await??;
        Ok::<_, AccessError>((admin, list))
    };
    let (admin, list) = match listing.await {
        Ok(listed) => listed,
        Err(error) => {
            let location = format!("admin listener {}", config.admin.listen);
            let what = format!("cannot check this node's channels: {error}");
            let next = "start the node and run this command again, or pass config blocks from another node with --block";
            return (
                Vec::new(),
                vec![Finding::warning(Code::AdminUnreachable, location, what).with_next(next)],
            );
        }
    };
    let (mut configs, mut findings) = (Vec::new(), Vec::new());
    for entry in list {
        let location = format!("channel {}", entry.name);
        let channel = status
            .channels
            .iter()
            .find(|channel| channel.report.info.name == entry.name);
        if channel.is_some_and(|channel| channel.report.info.consensus_relation == Relation::ConfigTracker) {
            // The node does not serve this channel, and has only its genesis block.
            continue;
        }
        let problems = channel.map_or_default(|channel| nodes::of_channel(&location, channel));
        match fetch_config(&admin, &entry.name).await {
            Ok(bundle) => configs.push(bundle),
            Err(reason) if problems.is_empty() => findings.push(without_config(&entry.name, &reason)),
            // The channel's own problems explain the error.
            Err(_) => {}
        }
        findings.extend(problems);
    }
    (configs, findings)
}

fn without_config(name: &str, reason: &AccessError) -> Finding {
    let next = format!(
        "fetch the config from one of the channel's orderers (ordain channel fetch {name} config), and pass \
         it with --block"
    );
    Finding::warning(
        Code::ConfigUnavailable,
        format!("channel {name}"),
        format!("cannot check the channel's config: {reason}"),
    )
    .with_next(next)
}

async fn fetch_config(admin: &AdminClient, name: &str) -> Result<Bundle, AccessError> {
    let channel = ChannelId::parse(name)?;
    let fetching = admin.block(&channel, BlockChoice::Config);
    let block = timeout(RESPONSE_TIMEOUT, fetching).await??;
    Ok(Bundle::from_block(&block.decode()?)?)
}

pub(super) fn admin(config: &Config) -> Result<AdminClient, AccessError> {
    let (address, tls) = own_listener(config, &config.admin.listen, config.admin.tls.as_ref())?;
    Ok(AdminClient::new(&address, tls.as_ref())?)
}

/// Returns the address and TLS settings for calling one of this node's listeners. A listener usually admits its own
/// certificate.
pub(super) fn own_listener(
    config: &Config,
    listen: &Listen,
    tls: Option<&ServerTls>,
) -> Result<(Address, Option<ClientTls>), AccessError> {
    let address: Address = dialled(listen).parse()?;
    let Some(tls) = tls else {
        return Ok((address, None));
    };
    let mut cas = Vec::new();
    // `ClientRootCAs` may list only clients. A missing file of another listener has its own finding.
    let general = config.general.tls.iter().flat_map(|general| &general.root_cas);
    for file in tls
        .root_cas
        .iter()
        .chain(&tls.client_root_cas)
        .chain(general.filter(|file| file.exists()))
    {
        let found = files::certificates(file)?;
        cas.extend(found.iter().map(|der| der.to_vec()));
    }
    let own = CertificatePair {
        certificate: tls.certificate.clone(),
        private_key: tls.private_key.clone(),
    };
    Ok((address, Some(client_tls(Some(&own), &cas)?)))
}

/// Returns the address to dial, using loopback for a listener on all interfaces.
fn dialled(listen: &Listen) -> String {
    if matches!(listen.host.as_str(), "" | "0.0.0.0" | "::") {
        format!("127.0.0.1:{}", listen.port)
    } else {
        listen.to_string()
    }
}

/// Returns the TLS settings that this node uses to call other orderers.
fn own_tls(config: &Config, cas: &[Vec<u8>]) -> Result<ClientTls, AccessError> {
    client_tls(config.general.cluster.client.as_ref(), cas)
}

fn client_tls(pair: Option<&CertificatePair>, cas: &[Vec<u8>]) -> Result<ClientTls, AccessError> {
    let read = |file: &Path| {
        input::file::read_text_or_binary(file).map_err(|source| TlsError::Unreadable {
            file: file.to_owned(),
            source,
        })
    };
    let pair = match pair {
        Some(pair) => Some((read(&pair.certificate)?, read(&pair.private_key)?)),
        None => None,
    };
    let shown = pair
        .as_ref()
        .map(|(certificate, key)| ClientCertificate { certificate, key });
    let cas = cas.iter().map(Vec::as_slice);
    Ok(ClientTls::for_authorities(cas, shown)?)
}

/// Checks that the config lists this node and that other nodes accept its signatures.
fn check_own_membership(config: &Config, bundle: &Bundle) -> Vec<Finding> {
    let location = format!("this node in {}", bundle.channel_id());
    let members = consenters(None).members(bundle, &ConsenterMetadata::default());
    let members = members.ok().flatten().unwrap_or_default();
    let found = if members.iter().any(|member| member.identity.is_some()) {
        [
            enrolment::check_own_entry(config, bundle, &location, &members),
            None,
        ]
    } else {
        [
            own_signature(config, bundle),
            check_own_entry(config, location, &members),
        ]
    };
    found.into_iter().flatten().collect()
}

/// Checks whether other nodes accept this node's signatures. Errors in the identity itself are reported by the settings
/// check.
fn own_signature(config: &Config, bundle: &Bundle) -> Option<Finding> {
    let identity = local_msp::load(&config.general).ok()?;
    let error = accepts_signer(bundle, &identity).err()?;
    let location = format!("this node in {}", bundle.channel_id());
    let (subject, msp_id) = (identity.certificate().subject(), identity.msp_id());
    let what = format!("blocks that this node signs as {subject} of {msp_id} will be rejected: {error}");
    Some(Finding::problem(Code::SignerRejected, location, what))
}

/// Checks whether `members` lists this node's TLS certificates. Returns `None` if the channel has no members.
fn check_own_entry(config: &Config, location: String, members: &[Member]) -> Option<Finding> {
    if members.is_empty() {
        return None;
    }
    let server = own_key(config.general.cluster_server_certificate());
    let pair = config.general.cluster.client.as_ref();
    let client = own_key(pair.map(|pair| pair.certificate.as_path()));
    let is = |pem: &[u8], key: &Option<[u8; 32]>| key.is_some() && key_from_pem(pem) == *key;
    let found = members
        .iter()
        .find(|member| is(&member.server_tls_cert, &server) || is(&member.client_tls_cert, &client));
    let Some(member) = found else {
        return Some(diagnose_unlisted(config, location, members));
    };
    let address = member.address();
    let wrong = match (
        is(&member.server_tls_cert, &server),
        is(&member.client_tls_cert, &client),
    ) {
        (true, true) => {
            let what = format!("this node is consenter {address}, and its certificates match the config");
            return Some(Finding::ok(location, what));
        }
        (false, _) => "server",
        (true, false) => "client",
    };
    let what = format!(
        "this node is consenter {address}, but the config lists a different {wrong} TLS certificate for it, \
         so other orderers reject it"
    );
    Some(
        Finding::problem(Code::ConsenterKeyMismatch, location, what)
            .with_next(key_mismatch_advice(&address, members.len())),
    )
}

/// Diagnoses the case in which no consenter has this node's keys. If a consenter has this node's address, the
/// certificate was replaced.
fn diagnose_unlisted(config: &Config, location: String, members: &[Member]) -> Finding {
    let Some(member) = at_own_address(config, members) else {
        let what = "this node is not a consenter, so it is a follower";
        return Finding::ok(location, what);
    };
    let own = own_certificate(config);
    let address = member.address();
    let own = certificate::line(&own);
    let expected = certificate::line(&member.server_tls_cert);
    let what = format!(
        "the config lists a different key for {address}, which appears to be this node: with its current \
         certificate the node cannot vote, and other orderers reject it\nthis node: {own}\nin config: \
         {expected}"
    );
    Finding::problem(Code::ConsenterKeyMismatch, location, what)
        .with_next(key_mismatch_advice(&address, members.len()))
}

/// Returns the member whose address matches this node's listener.
pub(super) fn at_own_address<'a>(config: &Config, members: &'a [Member]) -> Option<&'a Member> {
    let general = &config.general;
    let listener = general.cluster.listener.as_ref();
    let listen = listener.map_or(&general.listen, |listener| &listener.listen);
    let shown = CertificateDer::from_pem_slice(&own_certificate(config)).ok();
    members.iter().find(|member| {
        let holds = |shown| holds_for(shown, &member.host);
        let is_named = member.host == listen.host || shown.as_ref().is_some_and(holds);
        member.port == listen.port && is_named
    })
}

/// Returns the TLS certificate that this node presents to other orderers; empty if it cannot be read.
fn own_certificate(config: &Config) -> Vec<u8> {
    let file = config.general.cluster_server_certificate();
    file.map_or_default(|file| input::file::read_text_or_binary(file).unwrap_or_default())
}

fn own_key(file: Option<&Path>) -> Option<[u8; 32]> {
    key_from_pem(&input::file::read_text_or_binary(file?).ok()?)
}

pub(super) fn key_from_pem(pem: &[u8]) -> Option<[u8; 32]> {
    channel::key(Certificate::from_pem(pem).ok()?.der())
}
