//! Performs a dry run of the node's startup steps.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use client::diagnostics::{Code, Finding};
use identity::SigningIdentity;
use ledger::factory::INDEX;
use logging::format::Format;
use logging::spec::Spec;
use ordain_tls::expiry::ExpiryWarnings;

use super::archive;
use super::names;
use super::report::{ok, problem, warning};
use super::resources;
use super::takeover;
use crate::cluster::Cluster;
use crate::cluster::catchup::Puller;
use crate::config::fabric_volume::OWN_LOG;
use crate::config::{Config, Environment, Listen, ServerTls};
use crate::multichannel::manager::system::bootstrap;
use crate::server::expiry::files;
use crate::server::foreign::{self, ForeignError};
use crate::server::local_msp::{self, LocalMspError};
use crate::server::{admin_access, tls_files};
use crate::tls::{Acceptor, OwnPairs, TlsError};

/// Folders in `FileLedger.Location` that the node opens at startup. Any of them may belong to another user.
const DATA_FOLDERS: [&str; 4] = ["chains", INDEX, "pendingops/join", "pendingops/remove"];

/// Runs the checks that can find a problem, in startup order. A takeover and its dry run use the same list.
pub(in crate::tools) fn conditions(config: &Config, environment: &Environment) -> Vec<Finding> {
    let mut findings = vec![logging(environment)];
    findings.extend(log_format(environment));
    findings.extend(identity(config));
    findings.extend(listeners(config));
    findings.extend(exposed_admin(config));
    findings.push(calls(config));
    findings.extend(folders(config));
    findings.extend(takeover::problems(config));
    findings.extend(bootstrap_block(config));
    let archive = config.ledger.archive.as_ref();
    findings.extend(archive.and_then(|location| archive::invalid_settings(location, environment)));
    findings
}

/// Runs all checks.
pub(super) fn all(config: &Config, environment: &Environment) -> Vec<Finding> {
    let mut findings = conditions(config, environment);
    if let Some(location) = &config.ledger.archive {
        findings.extend(archive::findings(location, &config.ledger.location, environment));
    }
    findings.extend(expiry_findings(config));
    for (code, texts) in [
        (Code::KeyFileExposed, tls_files::exposed_keys(config)),
        (Code::FileUnreadable, tls_files::unreadable_root_cas(config)),
    ] {
        findings.extend(texts.into_iter().map(|text| warning(code.clone(), text)));
    }
    findings.extend(names::certificates_without_names(config));
    findings
}

/// A node that has ledgers starts without the block.
fn bootstrap_block(config: &Config) -> Option<Finding> {
    let file = config.general.bootstrap_file.as_ref()?;
    let location = config
        .fabric
        .as_ref()
        .map_or(&config.ledger.location, |fabric| &fabric.location);
    let ledgers = ledger::foreign::entries(&location.join("chains")).ok()?;
    ledgers.is_empty().then(|| match bootstrap::read_block(file) {
        Ok((channel, _)) => ok(format!(
            "General.BootstrapFile: a config block of the system channel {channel}"
        )),
        Err(error) => problem(
            Code::InvalidSetting,
            format!("General.BootstrapFile: {}: {error}", file.display()),
        ),
    })
}

fn tls_code(error: &TlsError) -> Code {
    match error {
        TlsError::Unreadable { .. } => Code::FileUnreadable,
        TlsError::Missing { .. } | TlsError::Broken { .. } => Code::InvalidCertificateFile,
        TlsError::Pair { .. } => Code::KeyMismatch,
        TlsError::NoClientRoots | TlsError::Library(_) => Code::InvalidSetting,
    }
}

fn msp_code(error: &LocalMspError) -> Code {
    match error {
        LocalMspError::Unreadable { .. } | LocalMspError::Empty { .. } => Code::FileUnreadable,
        LocalMspError::NoCertificate { .. } => Code::InvalidCertificateFile,
        LocalMspError::NoKey { .. } => Code::SigningKeyMissing,
        LocalMspError::Token(_) => Code::HsmFailing,
    }
}

fn logging(environment: &Environment) -> Finding {
    let text = environment.get("FABRIC_LOGGING_SPEC").map_or("", String::as_str);
    match Spec::parse(text) {
        Ok(spec) => ok(format!("FABRIC_LOGGING_SPEC: {spec}")),
        Err(error) => problem(Code::InvalidSetting, error.to_string()),
    }
}

fn log_format(environment: &Environment) -> Option<Finding> {
    let text = environment.get("FABRIC_LOGGING_FORMAT")?;
    let error = Format::parse(text, false).err()?;
    Some(problem(Code::InvalidSetting, error.to_string()))
}

/// Checks the node's identity and the files needed to fetch blocks.
fn identity(config: &Config) -> Vec<Finding> {
    let general = &config.general;
    let identity = match local_msp::load(general) {
        Ok(identity) => Arc::new(identity),
        Err(error) => return vec![problem(msp_code(&error), format!("{}: {error}", error.setting()))],
    };
    let subject = identity.certificate().subject().to_owned();
    let mut findings = vec![ok(format!(
        "General.LocalMSPDir: loaded the certificate and private key for {subject} of {}",
        general.local_msp_id
    ))];
    findings.extend(
        general
            .bccsp
            .pkcs11
            .as_ref()
            .map(|token| signature(&identity, &token.label)),
    );
    if let Some(token) = &general.bccsp.pkcs11
        && let Err(error) = hsm::check_label(token)
    {
        findings.push(warning(
            Code::HsmFailing,
            format!("General.BCCSP.PKCS11: {error}"),
        ));
    }
    let puller = OwnPairs::read(general).and_then(|own| Puller::load(general, &own, identity));
    if let Err(error) = puller {
        findings.push(problem(
            tls_code(&error),
            format!("invalid TLS configuration for block requests to other orderers: {error}"),
        ));
    }
    findings
}

/// Measures the time for one HSM signature in an already open session.
fn signature(identity: &SigningIdentity, label: &str) -> Finding {
    let started_at = Instant::now();
    match identity.try_sign(b"how long does it take?") {
        Ok(_) => ok(format!(
            "General.BCCSP.PKCS11: token {label:?} created a signature in {:.1} ms",
            started_at.elapsed().as_secs_f64() * 1000.0
        )),
        Err(error) => problem(Code::HsmFailing, format!("General.BCCSP.PKCS11: {error}")),
    }
}

/// Checks the client certificate and CAs for outgoing calls.
fn calls(config: &Config) -> Finding {
    let general = &config.general;
    let cluster = OwnPairs::read(general).and_then(|own| Cluster::new(general, &own, Arc::default()));
    match (cluster, config.general.missing_cluster_setting()) {
        (Err(error), _) => problem(
            tls_code(&error),
            format!("invalid TLS configuration for calls to other orderers: {error}"),
        ),
        (Ok(_), Some(missing)) => warning(
            Code::SuspiciousSetting,
            format!("this node cannot participate in multi-orderer channels: {missing}"),
        ),
        (Ok(_), None) => ok("the certificate, key and CAs for calls to other orderers are valid"),
    }
}

/// One of the node's listeners.
pub(in crate::tools) struct Listener<'a> {
    pub name: &'static str,
    pub listen: &'a Listen,
    tls: Option<&'a ServerTls>,
    is_http: bool,
}

pub(in crate::tools) fn all_listeners(config: &Config) -> Vec<Listener<'_>> {
    let (general, admin, operations) = (&config.general, &config.admin, &config.operations);
    let listener = |name, listen, tls, is_http| Listener {
        name,
        listen,
        tls,
        is_http,
    };
    let cluster = general.cluster.listener.as_ref();
    let all = [
        Some(listener("general", &general.listen, general.tls.as_ref(), false)),
        cluster.map(|cluster| listener("cluster", &cluster.listen, Some(&cluster.tls), false)),
        Some(listener("admin", &admin.listen, admin.tls.as_ref(), true)),
        Some(listener(
            "operations",
            &operations.listen,
            operations.tls.as_ref(),
            true,
        )),
    ];
    all.into_iter().flatten().collect()
}

fn listeners(config: &Config) -> Vec<Finding> {
    let all = all_listeners(config);
    let mut findings = Vec::new();
    for (at, listener) in all.iter().enumerate() {
        let clash = all[..at].iter().find_map(|earlier| clash(earlier, listener));
        findings.push(clash.unwrap_or_else(|| resources::address(listener.name, listener.listen)));
        findings.extend(tls(config, listener));
    }
    findings
}

fn exposed_admin(config: &Config) -> Option<Finding> {
    let address = resources::resolve(&config.admin.listen).ok()??;
    let error = admin_access(config, address.ip()).err()?;
    Some(problem(Code::InvalidSetting, error.to_string()))
}

fn clash(first: &Listener<'_>, second: &Listener<'_>) -> Option<Finding> {
    if !resources::overlap(first.listen, second.listen) {
        return None;
    }
    let cause = if first.listen == second.listen {
        format!("have the same address, {}", first.listen)
    } else {
        format!("cannot both listen on {} and {}", first.listen, second.listen)
    };
    let text = format!(
        "the {} listener and the {} listener {cause}",
        first.name, second.name
    );
    let next = "give one of them another port; the admin listener's key is Admin.ListenAddress";
    let has_admin = [first.name, second.name].contains(&"admin");
    let finding = problem(Code::InvalidSetting, text);
    Some(if has_admin {
        finding.with_next(next)
    } else {
        finding
    })
}

fn tls(config: &Config, listener: &Listener<'_>) -> Option<Finding> {
    let (timeout, name) = (config.general.connection_timeout, listener.name);
    let settings = listener.tls?;
    let acceptor = if listener.is_http {
        Acceptor::for_http(Some(settings), timeout)
    } else {
        Acceptor::for_grpc(Some(settings), timeout)
    };
    Some(match acceptor {
        Ok(_) => ok(format!(
            "the TLS certificate and key of the {name} listener match"
        )),
        Err(error) => problem(
            tls_code(&error),
            format!("invalid TLS configuration for the {name} listener: {error}"),
        ),
    })
}

fn folders(config: &Config) -> Vec<Finding> {
    let consensus = &config.consensus;
    let all: [(&str, &Path); 3] = [
        ("FileLedger.Location", &config.ledger.location),
        ("Consensus.WALDir", &consensus.wal_dir),
        ("Consensus.SnapDir", &consensus.snap_dir),
    ];
    let mut findings: Vec<Finding> = all
        .iter()
        .map(|(key, folder)| resources::folder(key, folder))
        .collect();
    let inside = DATA_FOLDERS.map(|name| config.ledger.location.join(name));
    findings.extend(
        inside
            .iter()
            .filter_map(|folder| resources::unusable("FileLedger.Location", folder)),
    );
    let log = consensus.wal_dir.join(OWN_LOG);
    findings.extend(resources::unusable_with_files("Consensus.WALDir", &log));
    let changes_owner = config
        .fabric
        .as_ref()
        .is_some_and(|fabric| fabric.direction.is_some());
    match foreign::refuse(config) {
        Err(ForeignError::Data(_)) if changes_owner => findings.push(ok(
            "Fabric owns the volume; check its channels with orderer ledger take-over --dry-run",
        )),
        Err(ForeignError::Empty(_)) if changes_owner => {}
        Err(error) => findings.push(problem(Code::ForeignData, error.to_string())),
        Ok(()) => {}
    }
    if let Some(guard) = &config.general.disk_guard {
        findings.extend(resources::low_disks(&all, guard));
    }
    findings
}

/// Returns the certificate warnings that the node would log, one per certificate, since listeners often share one.
fn expiry_findings(config: &Config) -> Vec<Finding> {
    let (now, mut all) = (SystemTime::now(), files::all(config));
    let mut seen = BTreeSet::new();
    all.retain(|one| seen.insert((one.subject.clone(), one.serial.clone())));
    let watch = ExpiryWarnings::new(config.general.cluster.certificate_warning_time);
    let due: Vec<_> = all
        .iter()
        .filter_map(|one| Some((watch.warning(one, now)?, one.role)))
        .collect();
    let first = all.iter().min_by_key(|dated| dated.not_after);
    match first {
        Some(first) if due.is_empty() => vec![ok(format!(
            "{} certificates are valid; the first to expire is the {first}, on {}",
            all.len(),
            first.end()
        ))],
        _ => due
            .into_iter()
            .map(|(text, role)| warning(Code::CertificateValidity, text).with_next(role.advice()))
            .collect(),
    }
}
