//! Reports the outcome of a start to systemd. See `sd_notify(3)`.

use std::io::{self, ErrorKind};
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Reports that the process is serving, if systemd has started it.
pub fn notify_ready() {
    let Ok(socket) = std::env::var("NOTIFY_SOCKET") else {
        return;
    };
    let send = |address| UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address);
    if let Err(error) = address(&socket).and_then(send) {
        tracing::warn!("cannot report the completed start to systemd at {socket}: {error}");
    }
}

/// Returns the exit status for a settings error. The `usual` status also covers failures that a restart fixes, so a
/// unit can select another one for `RestartPreventExitStatus`.
pub fn settings_exit_status(usual: u8) -> u8 {
    let selected = std::env::var("ORDAIN_SETTINGS_EXIT_STATUS").ok();
    selected.and_then(|status| status.parse().ok()).unwrap_or(usual)
}

/// Whether this error about a configured path or address would recur at the next start.
pub fn is_permanent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::AddrInUse
            | ErrorKind::PermissionDenied
            | ErrorKind::ReadOnlyFilesystem
            | ErrorKind::NotADirectory
    )
}

pub(super) fn address(socket: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.strip_prefix('@') {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}
