//! The `host:port` address of a node.

use std::fmt;
use std::str::FromStr;

use protos::address::host_port;

/// A `host:port` address. A leading scheme (`grpcs://`, `https://`) is ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    host: String,
    port: u16,
}

/// A text that is not an [`Address`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvalidAddress {
    /// A character that is not allowed in host names.
    pub character: Option<char>,
}

impl Address {
    /// Returns the host name or IP address. IPv6 addresses are returned without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns this address with a different host.
    #[must_use]
    pub fn with_host(&self, host: &str) -> Self {
        Self {
            host: host.to_owned(),
            port: self.port,
        }
    }

    /// Compares addresses, ignoring the case of the host and treating `localhost` as 127.0.0.1.
    pub fn is_same(&self, other: &Self) -> bool {
        let is_local = |host: &str| host == "127.0.0.1" || host.eq_ignore_ascii_case("localhost");
        self.port == other.port
            && (self.host.eq_ignore_ascii_case(&other.host)
                || (is_local(&self.host) && is_local(&other.host)))
    }
}

impl FromStr for Address {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let trimmed = text.trim();
        let bare = trimmed
            .split_once("://")
            .map_or(trimmed, |(_, rest)| rest.trim_end_matches('/'));
        let is_legal =
            |character: &char| character.is_ascii_alphanumeric() || "-._:[]%/".contains(*character);
        let character = bare.chars().find(|character| !is_legal(character));
        let invalid = InvalidAddress { character };
        if character.is_some() {
            return Err(invalid);
        }
        let (host, port) = bare.rsplit_once(':').ok_or(invalid)?;
        let unbracketed = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
        let host = unbracketed.unwrap_or(host);
        if host.is_empty() || host.contains('/') || (host.contains(':') && unbracketed.is_none()) {
            return Err(invalid);
        }
        Ok(Self {
            host: host.to_owned(),
            port: port.parse().map_err(|_| invalid)?,
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&host_port(&self.host, self.port.into()))
    }
}
