//! Identifies the client of a connection.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::LazyLock;
use std::time::Duration;
use std::{fmt, fs, io};

use tokio::net::TcpStream;

#[cfg(target_os = "linux")]
use super::socket_owner::user_of_client;

/// A loopback connection succeeds immediately, unless a firewall drops its packets.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);
const ROOT: u32 = 0;
/// Linux reports this ID for every user that the process's user namespace does not map.
const OVERFLOW_USER: u32 = 65534;

static MAPS_ALL_USERS: LazyLock<bool> = LazyLock::new(|| {
    let map = fs::read_to_string("/proc/self/uid_map");
    map.is_ok_and(|map| map.split_whitespace().eq(["0", "0", "4294967295"]))
});

/// The client of a connection, at the time when the connection was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The client presented a certificate, and the listener has verified it.
    Certified,
    /// The process's own user, or root.
    Owner,
    OtherUser,
    /// The client is on another machine, or in another network namespace.
    Remote,
    /// A local client whose user cannot be determined, with the cause.
    Unknown(String),
}

impl Caller {
    /// Identifies a client that has no verified certificate.
    pub(crate) fn from_socket(stream: &TcpStream) -> Self {
        Self::look_up(stream).unwrap_or_else(|error| Self::Unknown(error.to_string()))
    }

    /// Identifies this process as the client of a loopback connection, which shows whether the system supports the lookup.
    pub(super) fn from_own_connection() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let client = std::net::TcpStream::connect_timeout(&listener.local_addr()?, CONNECT_TIMEOUT)?;
        let own = rustix::process::geteuid().as_raw();
        Ok(match user_of_client(client.local_addr()?, client.peer_addr()?) {
            Ok(user) => Self::from_user(user, own, || *MAPS_ALL_USERS),
            Err(error) => Self::Unknown(error.to_string()),
        })
    }

    fn look_up(stream: &TcpStream) -> io::Result<Self> {
        let (mut client, mut server) = (stream.peer_addr()?, stream.local_addr()?);
        for address in [&mut client, &mut server] {
            address.set_ip(address.ip().to_canonical());
        }
        if !client.ip().is_loopback() && client.ip() != server.ip() {
            return Ok(Self::Remote);
        }
        let user = user_of_client(client, server)?;
        // This fails after a reset, when another user's socket could have taken over the client's address.
        stream.peer_addr()?;
        let own = rustix::process::geteuid().as_raw();
        Ok(Self::from_user(user, own, || *MAPS_ALL_USERS))
    }

    pub(super) fn from_user(user: u32, own: u32, maps_all_users: impl FnOnce() -> bool) -> Self {
        if user != own && user != ROOT {
            Self::OtherUser
        } else if user == OVERFLOW_USER && !maps_all_users() {
            Self::Unknown(format!(
                "the server runs as user {own}, which also stands for all unmapped users"
            ))
        } else {
            Self::Owner
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn user_of_client(_: std::net::SocketAddr, _: std::net::SocketAddr) -> io::Result<u32> {
    Err(io::Error::other("only Linux reports it"))
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certified => f.write_str("the client has a verified certificate"),
            Self::Owner => f.write_str("the client runs as the server's user or as root"),
            Self::OtherUser => f.write_str("the client runs as another user"),
            Self::Remote => f.write_str("the client is on another machine"),
            Self::Unknown(cause) => write!(f, "the client's user cannot be determined ({cause})"),
        }
    }
}
