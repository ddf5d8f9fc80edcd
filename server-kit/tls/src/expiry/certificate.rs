//! A certificate and its validity period.

use std::fmt;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Signs this program's blocks and requests.
    Enrollment,
    /// TLS server certificate of the named listener.
    Server(&'static str),
    /// A node's TLS client certificate for other orderers.
    Client,
    /// The TLS client certificate of a tool or an agent.
    Caller,
    /// A CA in a local file.
    Authority,
    /// May administer this node's organisation.
    Admin,
    /// Identifies a consenter of a channel.
    Consenter,
    /// A CA in a channel config.
    ChannelAuthority,
    /// An administrator in a channel config.
    ChannelAdmin,
}

impl Role {
    /// The value of the label `role` in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Enrollment => "enrolment",
            Self::Server("cluster") => "cluster_server_tls",
            Self::Server("admin") => "admin_tls",
            Self::Server("operations") => "operations_tls",
            Self::Server("partner") => "partner_tls",
            Self::Server(_) => "server_tls",
            Self::Client => "cluster_client_tls",
            Self::Caller => "client_tls",
            Self::Authority => "ca",
            Self::Admin => "admin",
            Self::Consenter => "channel_consenter",
            Self::ChannelAuthority => "channel_ca",
            Self::ChannelAdmin => "channel_admin",
        }
    }

    /// Whether the program holds the key. The expiry of other certificates never makes it unready, because they may be
    /// unused or belong to another organisation.
    pub fn is_own(self) -> bool {
        matches!(
            self,
            Self::Enrollment | Self::Server(_) | Self::Client | Self::Caller
        )
    }

    /// The next step when such a certificate expires.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Authority | Self::ChannelAuthority => {
                "the CA's organisation must renew it with ordain crypto renew --ca (or remove it, if it is unused), in its \
                 files and in the channel configs; see docs/operating/emergencies.md#everything-has-expired"
            }
            Self::Admin | Self::ChannelAdmin => {
                "the administrator's organisation must renew the certificate (ordain crypto renew), and replace it in \
                 admincerts and in the channel configs (ordain config set-org-msp)"
            }
            Self::Consenter => "ask the operator of that node to renew the certificate: ordain crypto renew",
            Self::Enrollment => {
                "run ordain crypto renew FILE on the machine that has the CA key, and restart any node or agent that \
                 signs with the certificate. If its CA expires too, run ordain crypto renew --ca instead. With \
                 your own CA, run ordain crypto renew --csr. With Fabric CA or cryptogen, see \
                 docs/operating/migrate-routine.md#renew-certificates"
            }
            Self::Server(_) | Self::Client | Self::Caller => {
                "run ordain crypto renew FILE on the machine that has the CA key. If its CA expires too, run ordain crypto \
                 renew --ca instead. With your own CA, run ordain crypto renew --csr. With Fabric CA or cryptogen, see \
                 docs/operating/migrate-routine.md#renew-certificates"
            }
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Enrollment => f.write_str("enrollment certificate"),
            Self::Server(listener) => write!(f, "TLS server certificate of the {listener} listener"),
            Self::Client | Self::Caller => f.write_str("TLS client certificate"),
            Self::Authority | Self::ChannelAuthority => f.write_str("CA certificate"),
            Self::Admin | Self::ChannelAdmin => f.write_str("administrator's certificate"),
            Self::Consenter => f.write_str("consenter's certificate"),
        }
    }
}

/// A certificate that a program depends on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExpiringCertificate {
    pub role: Role,
    /// The certificate's file, or its channel and consenter.
    pub location: String,
    pub subject: String,
    /// Serial number in hex.
    pub serial: String,
    /// Start of the validity period, in Unix seconds.
    pub not_before: i64,
    /// End of the validity period, in Unix seconds.
    pub not_after: i64,
}

impl ExpiringCertificate {
    /// Parses a DER-encoded certificate. Returns `None` if it is invalid.
    pub fn from_der(role: Role, location: String, der: &[u8]) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        Some(Self {
            role,
            location,
            subject: parsed.subject().to_string(),
            serial: parsed.raw_serial_as_string(),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
        })
    }

    /// Returns the remaining validity at `now`, or `None` if the certificate has expired.
    pub fn remaining(&self, now: SystemTime) -> Option<Duration> {
        let left = self.seconds_left(now);
        u64::try_from(left)
            .ok()
            .filter(|left| *left > 0)
            .map(Duration::from_secs)
    }

    /// Whether both entries describe the same certificate, regardless of its role and location.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.subject, &self.serial, self.not_after) == (&other.subject, &other.serial, other.not_after)
    }

    /// Returns the seconds until expiry; negative afterwards.
    pub fn seconds_left(&self, now: SystemTime) -> i64 {
        let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        self.not_after.saturating_sub(now)
    }

    /// Whether the certificate is not valid yet.
    pub fn is_early(&self, now: SystemTime) -> bool {
        let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        i64::try_from(now.as_secs()).is_ok_and(|now| now < self.not_before)
    }

    /// Returns the expiry time in RFC 3339 format.
    pub fn end(&self) -> String {
        Timestamp::from_second(self.not_after)
            .map_or_else(|_| "an unknown date".to_owned(), |end| end.to_string())
    }
}

/// Formats the role, location, subject and serial number.
impl fmt::Display for ExpiringCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} ({}, serial {})",
            self.role, self.location, self.subject, self.serial
        )
    }
}
