//! Detects requests from web pages of other origins. A browser connects as its user, on behalf of any open page.

use std::net::IpAddr;

use http::header::{HOST, ORIGIN, USER_AGENT};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, Uri};
use logging::Excerpt;

use super::{Access, Caller, Refusal};
use crate::tls::Peer;

/// Header with which browsers mark cross-site requests, even those without an `Origin`.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

impl Access {
    pub(super) fn refuse_web_page(&self, peer: &Peer, headers: &HeaderMap) -> Result<(), Refusal> {
        let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let (host, origin) = (text(HOST), text(ORIGIN));
        let is_browser =
            origin.is_some() || text(USER_AGENT).is_some_and(|agent| agent.starts_with("Mozilla/"));
        // The owner of a domain can point it at this machine (DNS rebinding), but cannot pass a TLS handshake then.
        // Clients on other machines use names that this process does not know.
        let checks_host = peer.session.is_none() && (is_browser || !self.admits_any_caller);
        if let Some(host) = host.filter(|host| checks_host && !self.is_own_host(host)) {
            return Err(Refusal::Host(Excerpt::name(host).to_string()));
        }
        let is_cross_site = matches!(text(FETCH_SITE), Some("cross-site" | "same-site"));
        // Fabric Operations Console presents a certificate, and forwards the `Origin` of its own page.
        let needs_own_origin = is_cross_site || (origin.is_some() && peer.caller != Caller::Certified);
        if needs_own_origin && !origin.is_some_and(|origin| self.is_own_origin(origin, host)) {
            return Err(Refusal::Origin);
        }
        Ok(())
    }

    /// Whether `host` is an address, or a name that no other party can point at this machine.
    fn is_own_host(&self, host: &str) -> bool {
        host.parse::<Authority>().is_ok_and(|authority| {
            let name = authority.host().trim_matches(['[', ']']);
            name.parse::<IpAddr>().is_ok()
                || name.eq_ignore_ascii_case("localhost")
                || self.lists(name)
                || std::fs::read_to_string("/etc/hosts").is_ok_and(|file| defines(&file, name))
        })
    }

    fn is_own_origin(&self, origin: &str, host: Option<&str>) -> bool {
        let authority = origin
            .parse::<Uri>()
            .ok()
            .and_then(|uri| uri.into_parts().authority);
        authority.is_some_and(|origin| {
            Some(origin.as_str()) == host || self.pages.iter().any(|page| page == origin.host())
        })
    }

    fn lists(&self, name: &str) -> bool {
        let mut known = self.pages.iter().chain([&self.listen_host]);
        known.any(|known| known.eq_ignore_ascii_case(name))
    }
}

pub(super) fn defines(hosts_file: &str, name: &str) -> bool {
    let entries = hosts_file.lines().filter_map(|line| line.split('#').next());
    let mut names = entries.flat_map(|entry| entry.split_whitespace().skip(1));
    names.any(|defined| defined.eq_ignore_ascii_case(name))
}
