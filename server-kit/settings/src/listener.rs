//! Settings of a listener.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// A host name or address. An empty string means all interfaces.
    pub host: String,
    /// The TCP port. With 0, the system chooses a port.
    pub port: u16,
}

/// TLS settings of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerTls {
    /// PEM file with the private key (PKCS#8, SEC1 or PKCS#1).
    pub private_key: PathBuf,
    /// PEM file with the certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// PEM files with the CAs that this process trusts as a client.
    pub root_cas: Vec<PathBuf>,
    /// Whether clients need a valid certificate.
    pub client_auth_required: bool,
    /// PEM files with the CAs for client certificates.
    pub client_root_cas: Vec<PathBuf>,
    /// The time shift for handshakes, so that recently expired certificates are accepted.
    pub handshake_time_shift: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificatePair {
    /// PEM file with the certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// PEM file with the private key (PKCS#8, SEC1 or PKCS#1).
    pub private_key: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// Minimum interval between client pings.
    pub server_interval_min: Duration,
    /// Time after which the server pings an idle connection.
    pub server_interval: Duration,
    /// Timeout for a ping response.
    pub server_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub connections: usize,
    /// Maximum number of concurrent handshakes. Further connections wait in the OS backlog.
    pub handshakes: usize,
    pub streams_per_connection: u32,
    /// Timeout for receiving request headers.
    pub header_time: Duration,
}

impl ServerTls {
    pub fn pair(&self) -> CertificatePair {
        CertificatePair {
            certificate: self.certificate.clone(),
            private_key: self.private_key.clone(),
        }
    }
}

impl Listen {
    /// Parses `host:port`, also `[::1]:7050` and `:7050` (every interface).
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let bare = host
            .strip_prefix('[')
            .map_or(Some(host), |rest| rest.strip_suffix(']'))?;
        if bare.contains(':') && bare.len() == host.len() {
            return None; // without brackets, the port of an IPv6 address is ambiguous
        }
        Some(Self {
            host: bare.to_owned(),
            port: port.parse().ok()?,
        })
    }

    /// Whether the address is reachable only from this machine.
    pub fn is_loopback(&self) -> bool {
        let address: Result<IpAddr, _> = self.host.parse();
        address.map_or(self.host == "localhost", |address| address.is_loopback())
    }

    /// Whether the address covers all interfaces, on both IPv4 and IPv6.
    pub fn is_wildcard(&self) -> bool {
        let address: Result<IpAddr, _> = self.host.parse();
        address.map_or(self.host.is_empty(), |address| address.is_unspecified())
    }

    /// Host and port for binding.
    pub fn target(&self) -> (&str, u16) {
        let host = if self.is_wildcard() { "::" } else { &self.host };
        (host, self.port)
    }
}

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Listen;

    #[test]
    fn addresses_are_split_at_the_port() {
        for (text, host, port, shown) in [
            ("127.0.0.1:9443", "127.0.0.1", 9443, "127.0.0.1:9443"),
            (":9443", "", 9443, ":9443"),
            ("[::1]:0", "::1", 0, "[::1]:0"),
            ("node.example.com:1", "node.example.com", 1, "node.example.com:1"),
        ] {
            let listen = Listen::parse(text).expect(text);
            assert_eq!((listen.host.as_str(), listen.port), (host, port));
            assert_eq!(listen.to_string(), shown);
        }
        for text in ["", "host", "host:", "host:70000", "::1:80", "[::1:80"] {
            assert_eq!(Listen::parse(text), None, "{text}");
        }
    }
}
