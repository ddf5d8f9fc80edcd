//! Allowed target addresses. Suppliers choose their own address, and must not be able to direct a gateway to servers in
//! the gateway's network.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::vec;

use futures::future::{BoxFuture, FutureExt as _};
use hyper_util::client::legacy::connect::dns::Name;
use tower::util::ServiceFn;

/// Where a caller may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AllowedTargets {
    /// Any address.
    Anywhere,
    /// This machine and all networks.
    Loopback,
    /// All networks, including private ones, which members often share.
    Networks,
}

/// Resolves host names.
pub(super) type Resolver = ServiceFn<fn(Name) -> BoxFuture<'static, io::Result<vec::IntoIter<SocketAddr>>>>;

impl AllowedTargets {
    /// Whether an address may be called.
    pub(crate) fn allows(self, address: IpAddr) -> bool {
        match self {
            Self::Anywhere => true,
            Self::Loopback => !is_special(address),
            Self::Networks => !is_special(address) && !address.to_canonical().is_loopback(),
        }
    }

    /// Returns a resolver that yields only allowed addresses.
    pub(super) fn resolver(self) -> Resolver {
        tower::service_fn(match self {
            Self::Anywhere => |name| look_up(name, Self::Anywhere).boxed(),
            Self::Loopback => |name| look_up(name, Self::Loopback).boxed(),
            Self::Networks => |name| look_up(name, Self::Networks).boxed(),
        })
    }
}

async fn look_up(name: Name, reach: AllowedTargets) -> io::Result<vec::IntoIter<SocketAddr>> {
    let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
    let (allowed, others): (Vec<_>, Vec<_>) = found.partition(|address| reach.allows(address.ip()));
    match others.first() {
        Some(other) if allowed.is_empty() => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            format!(
                "{} resolves to {}, which is not an allowed address",
                name.as_str(),
                other.ip()
            ),
        )),
        _ => Ok(allowed.into_iter()),
    }
}

/// Whether the address cannot host a server, or is in a range where clouds serve instance metadata.
fn is_special(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_local = match address {
        IpAddr::V4(address) => address.octets()[0] == 0 || address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unspecified() || address.is_unicast_link_local(),
    };
    is_local || address.is_multicast()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This test opens no connections.
    #[test]
    fn special_addresses_are_denied_unless_any_target_is_allowed() {
        let reaches = |text: &str| {
            let address = text.parse().unwrap();
            [AllowedTargets::Loopback, AllowedTargets::Networks].map(|reach| reach.allows(address))
        };
        for text in ["203.0.114.7", "10.0.0.1", "192.168.1.1", "2a00::1", "fd00::1"] {
            assert_eq!(reaches(text), [true, true], "{text}");
        }
        for text in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(reaches(text), [true, false], "{text}");
        }
        for text in [
            "0.0.0.0",
            "169.254.169.254",
            "224.0.0.1",
            "255.255.255.255",
            "::",
            "fe80::1",
            "ff02::1",
            "::ffff:169.254.1.1",
        ] {
            assert_eq!(reaches(text), [false, false], "{text}");
            assert!(AllowedTargets::Anywhere.allows(text.parse().unwrap()));
        }
    }

    #[tokio::test]
    async fn localhost_does_not_resolve_unless_loopback_is_allowed() {
        let look_up = async |reach| look_up("localhost".parse().unwrap(), reach).await;
        let refused = look_up(AllowedTargets::Networks).await.unwrap_err().to_string();
        assert!(refused.contains("which is not an allowed address"), "{refused}");
        assert!(look_up(AllowedTargets::Loopback).await.unwrap().count() > 0);
    }
}
