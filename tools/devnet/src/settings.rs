//! The `orderer.yaml` of a local node.

use std::fmt;
use std::path::PathBuf;

/// The file in a node's TLS folder that lists the TLS certificates of its administrators, and its own.
pub const ADMINISTRATORS: &str = "admins.crt";

/// A node's settings. All listeners use the same certificate.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// YAML comment at the top; may be empty.
    pub head: &'static str,
    pub identity: NodeIdentity,
    /// Name or address of the listener for clients and other orderers.
    pub host: String,
    pub port: u16,
    /// A separate port for other orderers.
    pub cluster_port: Option<u16>,
    /// `HOST:PORT` of the admin listener.
    pub admin: String,
    /// `HOST:PORT` of the operations listener.
    pub operations: String,
    /// The file in the TLS folder with the clients of these two listeners, or with their CAs.
    pub operators: &'static str,
    /// Data folder.
    pub data: PathBuf,
    /// More YAML sections; may be empty.
    pub more: String,
}

/// Paths are relative to the settings file and to the working directory.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub msp_id: String,
    /// MSP folder.
    pub msp: PathBuf,
    /// Folder with `ca.crt`, `server.crt` and `server.key`.
    pub tls: PathBuf,
}

/// Formats the settings as YAML.
impl fmt::Display for NodeSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            head,
            identity,
            host,
            port,
            admin,
            operations,
            operators,
            data,
            more,
            ..
        } = self;
        let NodeIdentity { msp_id, msp, tls } = identity;
        let (msp, tls, data) = (msp.display(), tls.display(), data.display());
        let [host, msp_id, admin, operations] = [host, msp_id, admin, operations].map(|text| scalar(text));
        let cluster = self.cluster();
        write!(
            f,
            "\
{head}General:
  ListenAddress: {host}
  ListenPort: {port}
  LocalMSPID: {msp_id}
  LocalMSPDir: {msp}
  TLS:
    Enabled: true
    PrivateKey: {tls}/server.key
    Certificate: {tls}/server.crt
    RootCAs: [{tls}/ca.crt]
{cluster}
# The API for joining and listing channels. ClientRootCAs lists the certificates of its clients, or their CAs.
Admin:
  ListenAddress: {admin}
  TLS:
    Enabled: true
    PrivateKey: {tls}/server.key
    Certificate: {tls}/server.crt
    ClientAuthRequired: true
    ClientRootCAs: [{tls}/{operators}]

# Serves the probes /healthz and /readyz. /metrics, /logspec and /readyz?verbose also require such a certificate.
Operations:
  ListenAddress: {operations}
  TLS:
    Enabled: true
    PrivateKey: {tls}/server.key
    Certificate: {tls}/server.crt
    ClientRootCAs: [{tls}/{operators}]

FileLedger:
  Location: {data}
{more}"
        )
    }
}

impl NodeSettings {
    /// Returns the settings for the separate listener that other orderers use.
    fn cluster(&self) -> String {
        let Some(port) = self.cluster_port else {
            return String::new();
        };
        let (host, tls) = (scalar(&self.host), self.identity.tls.display());
        format!(
            "  Cluster:
    ListenAddress: {host}
    ListenPort: {port}
    ServerCertificate: {tls}/server.crt
    ServerPrivateKey: {tls}/server.key
    ClientCertificate: {tls}/server.crt
    ClientPrivateKey: {tls}/server.key
    RootCAs: [{tls}/ca.crt]
"
        )
    }
}

/// Quotes the text if YAML could misread it, for example `[::1]:7053` as a list.
pub(crate) fn scalar(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.:".contains(letter);
    let begins_plain = text.starts_with(|first: char| first.is_ascii_alphanumeric());
    if begins_plain
        && text.chars().all(is_plain)
        && !text.ends_with(':')
        && !text.eq_ignore_ascii_case("null")
    {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_yaml_scalars_are_quoted() {
        for plain in ["127.0.0.1:7053", "OrdererMSP", "o1.example.com"] {
            assert_eq!(scalar(plain), plain);
        }
        for (text, quoted) in [
            ("[::1]:7053", "'[::1]:7053'"),
            ("::1", "'::1'"),
            ("null", "'null'"),
            ("#a", "'#a'"),
            ("it's", "'it''s'"),
        ] {
            assert_eq!(scalar(text), quoted);
        }
    }
}
