//! Builds [`Config`] from typed values, and checks the constraints between keys.

mod cluster;
mod derived;
mod metrics;
mod protection;

use std::path::{Path, PathBuf};
use std::time::Duration;

use ::settings::{Assembly, Environment, Problem, Values};
use hsm::Pkcs11Config;

use super::{
    Acknowledge, Admin, ArchiveLocation, Authentication, Bccsp, ChannelParticipation, Config, Debug,
    FileLedger, General, Operations, Tracing,
};
use cluster::{cluster, consensus};
use protection::{disk_guard, throttling};

/// The allowed range for `FileLedger.SegmentSize`. A segment is held in memory while it is archived.
const SEGMENT_BYTES: std::ops::RangeInclusive<u64> = 4 << 10..=1 << 30;

/// Builds the configuration, or reports all problems.
pub(super) fn config(
    file: &Path,
    values: &Values,
    environment: &Environment,
) -> Result<Config, Vec<Problem>> {
    // The environment states this, because it depends on the deployment, and Fabric refuses unknown keys.
    let is_set = |variable| environment.get(variable).is_some_and(|value| value == "true");
    let mut assembly = Assembly::new(values);
    let ledger = ledger(&mut assembly, file);
    let config = Config {
        file: file.to_owned(),
        general: general(&mut assembly),
        consensus: consensus(&mut assembly, &ledger),
        ledger,
        fabric: None,
        admin: admin(&mut assembly, is_set("ORDAIN_ADMIN_FIREWALLED")),
        operations: operations(&mut assembly, is_set("ORDAIN_OPERATIONS_FIREWALLED")),
        metrics: self::metrics::metrics(&mut assembly),
        participation: participation(&mut assembly),
        debug: debug(&assembly),
        effective: Vec::new(),
        warnings: Vec::new(),
    };
    Ok(Config {
        warnings: assembly.finish()?,
        effective: derived::complete(values.effective(), &config),
        ..config
    })
}

fn general(assembly: &mut Assembly<'_>) -> General {
    let bootstrap_file = bootstrap_file(assembly);
    let tls = assembly.tls("General.TLS");
    let cluster = cluster(assembly, tls.as_ref());
    if tls.is_none() {
        assembly.warn(
            "General.TLS.Enabled is false: clients are served without TLS, and anyone on the network path \
             can read and modify their traffic",
        );
    }
    General {
        listen: assembly.host_and_port("General.ListenAddress", "General.ListenPort"),
        keepalive: assembly.keepalive("General.Keepalive"),
        connection_timeout: assembly.values.duration("General.ConnectionTimeout"),
        recv_bytes_max: assembly.size("General.MaxRecvMsgSize"),
        bootstrap_file,
        local_msp_dir: PathBuf::from(assembly.values.text("General.LocalMSPDir")),
        local_msp_id: assembly.values.text("General.LocalMSPID").to_owned(),
        bccsp: bccsp(assembly),
        authentication: Authentication {
            time_window: assembly.values.duration("General.Authentication.TimeWindow"),
            no_expiration_checks: assembly.values.flag("General.Authentication.NoExpirationChecks"),
            public_channels: assembly
                .values
                .list("General.Authentication.PublicChannels")
                .to_vec(),
            sign_when_refused: assembly.values.flag("General.Authentication.SignWhenRefused"),
        },
        acknowledge: match assembly.values.text("General.Broadcast.Acknowledge") {
            "committed" => Acknowledge::Committed,
            _ => Acknowledge::Accepted,
        },
        throttling: throttling(assembly, tls.as_ref()),
        limits: assembly.limits("General.Limits"),
        disk_guard: disk_guard(assembly),
        cert_reload_interval: Some(assembly.values.duration("General.CertReloadInterval"))
            .filter(|interval| !interval.is_zero()),
        leader_wait: assembly.values.duration_if_set("General.Broadcast.LeaderWait"),
        cut_when_idle: assembly.values.flag("General.Broadcast.CutWhenIdle"),
        min_cut_interval: min_cut_interval(assembly),
        cluster,
        tls,
        tracing: tracing(assembly),
    }
}

fn min_cut_interval(assembly: &mut Assembly<'_>) -> Duration {
    let interval = assembly.values.duration("General.Broadcast.MinCutInterval");
    if !interval.is_zero() && !assembly.values.flag("General.Broadcast.CutWhenIdle") {
        assembly.warn("General.Broadcast.MinCutInterval has no effect; to use it, set General.Broadcast.CutWhenIdle to true");
    }
    interval
}

/// Returns `None` if no endpoint is set.
fn tracing(assembly: &mut Assembly<'_>) -> Option<Tracing> {
    let text = assembly.values.text("General.Tracing.Endpoint");
    let sample_ratio = assembly.values.decimal("General.Tracing.SampleRatio");
    if !(0.0..=1.0).contains(&sample_ratio) {
        let what = format!("General.Tracing.SampleRatio is {sample_ratio}; it must be a number from 0 to 1");
        assembly.problem("General.Tracing.SampleRatio", what);
    }
    if text.is_empty() {
        return None;
    }
    if text
        .split('/')
        .nth(2)
        .is_some_and(|authority| authority.contains('@'))
    {
        let what = "General.Tracing.Endpoint contains credentials, which the node does not send; remove them, and use a \
             local collector that authenticates to the remote collector";
        assembly.problem("General.Tracing.Endpoint", what.to_owned());
        return None;
    }
    let whole = match text.trim_end_matches('/').matches('/').count() {
        2 => format!("{}/v1/traces", text.trim_end_matches('/')),
        _ => text.to_owned(),
    };
    let parsed = whole.parse::<http::Uri>().ok();
    let endpoint = parsed.filter(|uri| uri.scheme_str() == Some("http") && uri.host().is_some());
    let Some(endpoint) = endpoint else {
        let what = format!(
            "General.Tracing.Endpoint is '{text}', but must be a collector URL of the form http://HOST:PORT or \
             http://HOST:PORT/PATH (TLS is not supported: use a local collector to forward the traces)"
        );
        assembly.problem("General.Tracing.Endpoint", what);
        return None;
    };
    Some(Tracing {
        endpoint,
        sample_ratio,
    })
}

/// Returns the bootstrap file if the method is `file`. The keys from before Fabric 2.0 apply if the newer ones are empty.
fn bootstrap_file(assembly: &mut Assembly<'_>) -> Option<PathBuf> {
    let values = assembly.values;
    let former = values.text("General.GenesisMethod");
    match (values.text("General.BootstrapMethod"), former) {
        ("file", _) | ("", "file") => {
            let key = if values.is_set("General.BootstrapFile") {
                "General.BootstrapFile"
            } else {
                "General.GenesisFile"
            };
            return Some(values.text(key).into());
        }
        ("" | "none", "" | "none") => {}
        ("" | "none", _) => assembly.warn(format!(
            "General.GenesisMethod is '{former}', but has no effect: a node starts without channels; join \
             one with `ordain channel join --block FILE`"
        )),
        (method, _) => {
            let what = format!("General.BootstrapMethod is '{method}', but must be 'none' or 'file'");
            assembly.problem("General.BootstrapMethod", what);
        }
    }
    None
}

fn bccsp(assembly: &mut Assembly<'_>) -> Bccsp {
    let is_in_token = assembly.values.text("General.BCCSP.Default") == "PKCS11";
    if !is_in_token && assembly.values.is_set("General.BCCSP.PKCS11.Library") {
        assembly.warn(
            "General.BCCSP.PKCS11.Library is set, but the key is read from a file; to use the HSM, set \
             General.BCCSP.Default to PKCS11",
        );
    }
    let security = assembly.values.number("General.BCCSP.SW.Security");
    if security != 256 && security != 384 {
        let what = format!("General.BCCSP.SW.Security is {security}, but must be 256 or 384");
        assembly.problem("General.BCCSP.SW.Security", what);
    }
    let key_store = assembly.values.text("General.BCCSP.SW.FileKeyStore.KeyStore");
    Bccsp {
        hash: assembly.values.text("General.BCCSP.SW.Hash").to_owned(),
        security_bits: u32::try_from(security).unwrap_or_default(),
        key_store: Some(key_store).filter(|path| !path.is_empty()).map(PathBuf::from),
        pkcs11: is_in_token.then(|| Pkcs11Config::assemble(assembly, "General.BCCSP.PKCS11.")),
    }
}

/// Without a location, blocks are stored next to the config file, as in Fabric. This is rarely intended, so a warning
/// is logged.
fn ledger(assembly: &mut Assembly<'_>, file: &Path) -> FileLedger {
    let written = assembly.values.text("FileLedger.Location");
    let location = match written {
        "" => file.parent().unwrap_or(Path::new(".")).to_owned(),
        written => PathBuf::from(written),
    };
    if written.is_empty() {
        assembly.warn(format!(
            "FileLedger.Location is not set: blocks are stored in {}",
            location.display()
        ));
    }
    let segment_bytes = assembly.values.number("FileLedger.SegmentSize");
    if !SEGMENT_BYTES.contains(&segment_bytes) {
        assembly.problem(
            "FileLedger.SegmentSize",
            "FileLedger.SegmentSize must be between 4 KB and 1 GB",
        );
    }
    let base = file.parent().unwrap_or(Path::new("."));
    let retain = parsed(assembly, "FileLedger.Retain", str::parse);
    let archive = parsed(assembly, "FileLedger.Archive", |text| {
        ArchiveLocation::parse(text, base)
    });
    if retain.is_some() && archive.is_none() {
        assembly.warn(
            "FileLedger.Retain is set without FileLedger.Archive: blocks are pruned only while another \
             orderer has them, and new peers, orderers, agents and backups will depend on that orderer",
        );
    }
    FileLedger {
        location,
        check_rate: assembly.values.number("FileLedger.CheckRate"),
        segment_bytes,
        retain,
        archive,
    }
}

/// Returns `None` if the value is empty.
fn parsed<T>(
    assembly: &mut Assembly<'_>,
    key: &str,
    parse: impl FnOnce(&str) -> Result<T, &'static str>,
) -> Option<T> {
    let text = Some(assembly.values.text(key)).filter(|text| !text.is_empty())?;
    // A URL may contain credentials.
    let shown = if text.contains("://") {
        "invalid".to_owned()
    } else {
        format!("'{text}'")
    };
    let report = |expected| assembly.problem(key, format!("{key} is {shown}; {expected}"));
    parse(text).map_err(report).ok()
}

fn debug(assembly: &Assembly<'_>) -> Debug {
    let folder =
        |key| Some(PathBuf::from(assembly.values.text(key))).filter(|path| !path.as_os_str().is_empty());
    Debug {
        broadcast_trace: folder("Debug.BroadcastTraceDir"),
        deliver_trace: folder("Debug.DeliverTraceDir"),
    }
}

fn admin(assembly: &mut Assembly<'_>, is_firewalled: bool) -> Admin {
    let tls = assembly.tls("Admin.TLS");
    if tls.as_ref().is_some_and(|tls| !tls.client_auth_required) {
        let what = "Admin.TLS.Enabled is true, so Admin.TLS.ClientAuthRequired must be true as well: otherwise, anyone \
             who can reach the admin listener can read blocks, and add, prune and remove channels";
        assembly.problem("Admin.TLS.ClientAuthRequired", what);
    }
    let listen = assembly.listen("Admin.ListenAddress");
    if tls.is_none()
        && !is_firewalled
        && !listen.is_loopback()
        && assembly.values.flag("ChannelParticipation.Enabled")
    {
        assembly.warn(format!(
            "Admin.TLS.Enabled is false and Admin.ListenAddress is {listen}: anyone who can reach that \
             address can read blocks, and add, prune and remove channels"
        ));
    }
    Admin {
        listen,
        tls,
        is_firewalled,
    }
}

fn participation(assembly: &mut Assembly<'_>) -> ChannelParticipation {
    let is_enabled = assembly.values.flag("ChannelParticipation.Enabled");
    if !is_enabled {
        assembly.warn(
            "ChannelParticipation.Enabled is false, which Fabric 3 ignores, but this node refuses every admin \
             request, as Fabric 2.5 does: `osnadmin`, `ordain channel` and `ordain config rotate` will not work; \
             to keep them, set ChannelParticipation.Enabled to true",
        );
    }
    ChannelParticipation {
        is_enabled,
        request_body_bytes_max: assembly.size("ChannelParticipation.MaxRequestBodySize"),
    }
}

fn operations(assembly: &mut Assembly<'_>, is_firewalled: bool) -> Operations {
    let tls = assembly.tls("Operations.TLS");
    let listen = assembly.listen("Operations.ListenAddress");
    if tls.is_none() && !is_firewalled && !listen.is_loopback() {
        assembly.warn(format!(
            "Operations.TLS.Enabled is false and Operations.ListenAddress is {listen}: anyone who can reach \
             that address can read metrics and channel names"
        ));
    }
    Operations { listen, tls }
}
