//! Hints for the errors that `ordain` reports.

mod refused;

use std::error::Error;
use std::fmt::Display;
use std::process::ExitCode;

use cli::Failure;
use client::backup::{AppendError, CopyError};
use client::config_update::WaitError;
use client::configtx_yaml::ConfigtxError;
use client::crypto::ManifestError;
use client::genesis::GenesisSpecError;
use devnet::network::NetworkError;
use load::{LoadError, ReadError};
use protojson::JsonError;
use sdk::config_fetch::FetchError;
use sdk::connection::ConnectError;
use sdk::connection_file::ConnectionFileError;
use sdk::deliver::DeliverError;
use sdk::msp_folder::{MspFolderError, PKCS11_FILE};
use sdk::tls::TlsError;
use sdk::verify::VerifyError;
use transaction_index::FillError;
use yaml::{YamlError, YamlFault};

use crate::connect::default_file;

pub(crate) use self::refused::{ABOVE_ABSOLUTE_MAX, is_above_absolute_max, update_cause};

/// Advice for a block that does not verify.
const DISTRUST: &str =
    "do not trust this node: compare the block with another node's, and with your genesis block";

/// Advice for a block that a node cannot read.
const DAMAGED: &str = "run ordain doctor to identify the corrupt block, and see docs/operating/recover.md#corrupt-blocks to replace it";

const MSP_FOLDER: &str =
    "an MSP directory must contain the user's certificate in signcerts and the private key in keystore";

const NOT_FOUND: &str = "check the channel name with ordain channel list; if the node has the channel, ordain channel info shows \
     the range of its blocks";

const EXPIRED: &str = "renew the expired certificate; ordain doctor names it. If its CA has expired too, see \
     docs/operating/emergencies.md#everything-has-expired";

/// Returns advice for the status `FORBIDDEN`, which does not distinguish these causes.
fn forbidden(action: &str) -> String {
    format!(
        "the certificate may be revoked, expired or from outside the channel, or its role may not {action}; the node's \
         log has the reason"
    )
}

/// Prints a failure, and names the connection file if it was chosen by default.
pub(crate) fn report(failure: Failure) -> ExitCode {
    let Some(file) = default_file().filter(|_| !failure.is_silent()) else {
        return failure.report("error");
    };
    if cli::output::is_json() {
        return failure
            .append(&format!("; connection file: {file}"))
            .report("error");
    }
    let status = failure.report("error");
    cli::note!("  connection file: {file}");
    status
}

/// Adds hints to library errors.
pub(crate) fn explain(error: &(dyn Error + 'static)) -> Option<Failure> {
    let explained = error.downcast_ref().map(connect);
    explained
        .or_else(|| error.downcast_ref().map(manifest))
        .or_else(|| error.downcast_ref().map(msp_folder))
        .or_else(|| error.downcast_ref().map(yaml))
        .or_else(|| error.downcast_ref().map(configtx_yaml))
        .or_else(|| error.downcast_ref().map(connection_file))
        .or_else(|| error.downcast_ref().map(deliver))
        .or_else(|| error.downcast_ref().map(node))
        .or_else(|| error.downcast_ref().map(client_library))
        .or_else(|| error.downcast_ref().map(read))
        .or_else(|| error.downcast_ref().map(verify))
        .or_else(|| error.downcast_ref().map(copy))
        .or_else(|| error.downcast_ref().map(append))
        .or_else(|| error.downcast_ref().map(fetch))
        .or_else(|| error.downcast_ref().map(wait))
        .or_else(|| error.downcast_ref().map(load))
        .or_else(|| error.downcast_ref().map(json))
        .or_else(|| error.downcast_ref().map(fill))
        .or_else(|| error.downcast_ref().map(console))
        .or_else(|| error.downcast_ref().map(network))
        .or_else(|| error.downcast_ref().map(genesis))
        .or_else(|| error.downcast_ref().map(refused::admin))
        .or_else(|| error.downcast_ref().map(refused::broadcast))
}

/// Returns advice for a failed connection: `otherwise`, unless a certificate is missing or has expired.
fn unless_certificate_fault(error: &impl Display, otherwise: &'static str) -> &'static str {
    let text = error.to_string().to_lowercase().replace(' ', "");
    if text.contains("certificaterequired") {
        "the node requires a client certificate: pass --client-cert and --client-key, or set certificate and \
         key in the connection file"
    } else if text.contains("certificateexpired") || text.contains("hasexpired") {
        EXPIRED
    } else {
        otherwise
    }
}

fn connect(error: &ConnectError) -> Failure {
    let hint = match error {
        ConnectError::Tcp { .. } | ConnectError::Timeout { .. } => {
            "is the node running, and is this the address of its general listener?"
        }
        ConnectError::Tls { .. } => {
            "check that --ca is the node's TLS CA and that the node's certificate is valid for this address \
             (otherwise pass --server-name); if the node requires a client certificate, pass --client-cert \
             and --client-key"
        }
        ConnectError::Name(_) => "specify a host name with --server-name",
        ConnectError::Http { .. } => {
            "pass --ca if the node uses TLS on this port, and check that the address is not the admin listener"
        }
    };
    Failure::new(error).hint(unless_certificate_fault(error, hint))
}

fn manifest(error: &ManifestError) -> Failure {
    Failure::new(error).hint("specify a directory that ordain crypto created with --orderer-org and --org")
}

/// Returns advice for an MSP directory whose `cacerts` is missing or empty.
fn without_ca(cacerts: &std::path::Path) -> &'static str {
    let has = |name| cacerts.with_file_name(name).exists();
    if has("msp/cacerts") {
        "pass its subdirectory msp instead"
    } else if has("msp/IssuerPublicKey") || has("IssuerPublicKey") {
        "the directory has an Idemix issuer key; define such an organisation in configtx.yaml with `MSPType: idemix`, \
         and add the output of ordain genesis --print-org (see docs/operating/idemix.md)"
    } else if cacerts.parent().is_some_and(std::path::Path::is_file) {
        "this is a file; pass a directory, and extract an archive first"
    } else {
        MSP_FOLDER
    }
}

fn msp_folder(error: &MspFolderError) -> Failure {
    match error {
        // This error already includes the next step.
        MspFolderError::Read { path, .. } if path.ends_with(PKCS11_FILE) => Failure::new(error),
        MspFolderError::NoAuthority { path } => Failure::new(error).hint(without_ca(path)),
        _ => Failure::new(error).hint(MSP_FOLDER),
    }
}

fn yaml(error: &YamlError) -> Failure {
    match &error.fault {
        YamlFault::Unreadable(reason) => Failure::unreadable(&error.file, reason),
        _ => Failure::new(error),
    }
}

fn configtx_yaml(error: &ConfigtxError) -> Failure {
    let failure = Failure::new(error);
    match error {
        ConfigtxError::NotFound { .. } => failure.hint("pass --config FILE or --config-path DIR"),
        _ => failure,
    }
}

fn connection_file(error: &ConnectionFileError) -> Failure {
    let hint = match error {
        ConnectionFileError::Io { source, .. }
            if sdk::connection_profile::ProfileError::find(source).is_some() =>
        {
            return Failure::new(error);
        }
        ConnectionFileError::Io { .. } => {
            "check the path; relative paths are resolved against the working directory, or against the \
             connection file's directory if they appear in that file. Run orderer quickstart to create \
             DIR/connection.json"
        }
        ConnectionFileError::Parse { .. } => {
            "expected JSON with the keys channel, identity, orderers, and optionally genesis, identities, \
             tls, admin_tls, operations_tls"
        }
        ConnectionFileError::Channel { .. } => {
            "a channel name must start with a lower-case letter and contain only lower-case letters, digits, \
             dots and dashes"
        }
        ConnectionFileError::NoAddress(_) => {
            "add the address under orderers in the connection file, or pass --orderer or --admin"
        }
        ConnectionFileError::HalfPair => "pass --client-cert and --client-key together",
        ConnectionFileError::Address(_) => {
            "specify a host and port, such as localhost:7050; in commands where -o means --orderer, specify \
             an output file with --output"
        }
        ConnectionFileError::Tls {
            source: TlsError::Pair(_),
            ..
        } => "specify a matching certificate and key",
        ConnectionFileError::Tls { .. } => "the CA certificates, certificate and key must be PEM files",
        ConnectionFileError::Identity(error) => return msp_folder(error),
        ConnectionFileError::Admin(_) => return Failure::new(error),
    };
    Failure::new(error).hint(hint)
}

fn deliver(error: &DeliverError) -> Failure {
    let failure = Failure::new(error);
    match error {
        DeliverError::Refused { status: 404 } => failure.hint(NOT_FOUND),
        DeliverError::Refused { status: 403 } => failure.hint(forbidden("read")),
        DeliverError::Refused { status: 500 } => failure.hint(DAMAGED),
        DeliverError::Refused { status: 503 } => {
            failure.hint("run ordain channel info to check the node's status in the channel")
        }
        DeliverError::Broken { .. } => failure.hint(unless_certificate_fault(
            error,
            "check that the node is still running, then resume with --from",
        )),
        _ => failure,
    }
}

fn node(error: &sdk::blocks::ReadError) -> Failure {
    match error {
        sdk::blocks::ReadError::Connect(error) => connect(error),
        sdk::blocks::ReadError::Deliver(error) => deliver(error),
    }
}

fn client_library(error: &sdk::Error) -> Failure {
    match error {
        sdk::Error::File(error) => connection_file(error),
        sdk::Error::Unavailable { reason } => Failure::new(reason).hint(unless_certificate_fault(
            reason,
            "check that at least one node is running, then resume with --from",
        )),
        sdk::Error::Refused { status, .. } if status == "INTERNAL_SERVER_ERROR" => {
            Failure::new(error).hint(DAMAGED)
        }
        sdk::Error::Refused { status, .. } if status == "NOT_FOUND" => Failure::new(error).hint(NOT_FOUND),
        sdk::Error::Refused { status, .. } if status == "FORBIDDEN" => {
            Failure::new(error).hint(forbidden("access the channel"))
        }
        sdk::Error::Refused { .. } => Failure::new(error).hint(
            "check --msp, --msp-id and the channel name; run ordain channel list to see the node's channels",
        ),
        _ => Failure::new(error),
    }
}

fn read(error: &ReadError) -> Failure {
    match error {
        ReadError::Connect(error) => connect(error),
        ReadError::Deliver { source, channel } => {
            deliver(source).context(format!("cannot read channel {channel}"))
        }
        ReadError::Verify { .. } => Failure::new(error).hint(DISTRUST),
        ReadError::OtherGenesis { .. } => Failure::new(error).hint(
            "the node serves a different channel with the same name, or the connection file belongs to \
             another network",
        ),
    }
}

fn verify(error: &VerifyError) -> Failure {
    Failure::new(error).hint(DISTRUST)
}

fn copy(error: &CopyError) -> Failure {
    if let CopyError::Broken { path, .. } = error
        && let Some(explanation) = protos::wrong_file::explain(&crate::files::head(path))
    {
        return Failure::new(format!(
            "cannot continue the backup {}: {explanation}",
            path.display()
        ));
    }
    let failure = Failure::new(error);
    match error {
        CopyError::InUse { .. } => {
            failure.hint("wait for the other backup to finish, then run the command again to resume")
        }
        CopyError::Incomplete { offset, next, .. } => failure.hint(format!(
            "run the command without --to while a node has block {next}. If it still fails, keep the file, which may \
             contain later blocks, and continue with a copy of its first {offset} bytes"
        )),
        CopyError::Broken { .. } | CopyError::Disk { .. } => failure,
    }
}

fn append(error: &AppendError) -> Failure {
    match error {
        AppendError::Verify(error) => verify(error),
        AppendError::Tail(error) => copy(error),
        AppendError::Disk(_) => {
            Failure::new(error).hint("the backup file is still valid; run the command again")
        }
    }
}

fn fetch(error: &FetchError) -> Failure {
    match error {
        FetchError::Deliver(error) => deliver(error),
        _ => Failure::new(error),
    }
}

fn wait(error: &WaitError) -> Failure {
    let failure = Failure::new(error);
    match error {
        WaitError::Overtaken { .. } => {
            failure.hint("run the command again to apply the change to the new config")
        }
        WaitError::Timeout { .. } => {
            failure.hint("run ordain config explain FILE to check whether the update still applies")
        }
        _ => failure,
    }
}

fn load(error: &LoadError) -> Failure {
    match error {
        LoadError::Connect(error) => connect(error),
        LoadError::Deliver { source, channel } => {
            deliver(source).context(format!("cannot follow channel {channel}"))
        }
        LoadError::TooLarge { .. } => Failure::usage(error)
            .hint("send fewer or smaller envelopes (-n, --payload), or raise the limit with --memory"),
        LoadError::Interrupted => Failure::interrupted(error),
        LoadError::Empty | LoadError::NotReached { .. } | LoadError::Signing(_) => Failure::new(error),
    }
}

fn json(error: &JsonError) -> Failure {
    let failure = Failure::new(error);
    match error {
        JsonError::UnknownType { .. } | JsonError::EnumType { .. } => {
            failure.hint("run ordain decode --list to see all supported types")
        }
        _ => failure,
    }
}

fn fill(error: &FillError) -> Failure {
    match error {
        FillError::Deliver(error) => deliver(error),
        FillError::Index(_) => {
            Failure::new(error).hint("choose another directory for the index with --cache")
        }
        FillError::Silent | FillError::Emptied => Failure::new(error).hint("run the command again"),
    }
}

fn console(error: &ordain_console::Error) -> Failure {
    match error {
        ordain_console::Error::Connection(error) => connection_file(error),
        ordain_console::Error::NeedsTls { .. } => Failure::usage(error)
            .hint("pass --tls-cert and --tls-key, or omit --listen and use a reverse proxy"),
        ordain_console::Error::Tls(_) => Failure::new(error),
        ordain_console::Error::Listen { .. } => Failure::new(error).hint("choose another port with --port"),
    }
}

fn genesis(error: &GenesisSpecError) -> Failure {
    let failure = Failure::new(error);
    match error {
        GenesisSpecError::Msp {
            source: MspFolderError::NoAuthority { path },
            ..
        } => failure.hint(without_ca(path)),
        GenesisSpecError::Ed25519Consenter { .. } => {
            failure.hint("create BFT-compatible identities with ordain crypto --key p256")
        }
        _ => failure,
    }
}

fn network(error: &NetworkError) -> Failure {
    let failure = Failure::new(error);
    match error {
        NetworkError::NoUser => failure.hint("add a user to the first --org: users=1"),
        NetworkError::Write { .. } => failure.hint("choose a writable directory"),
        _ => failure,
    }
}
