//! URIs, domains and mailboxes in certificates, as Go parses them.

use std::net::Ipv6Addr;

/// Returns true for an absolute URI that Go accepts. Relative URIs are not allowed in certificates and are not parsed.
pub(super) fn reads(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once(':') else {
        return false;
    };
    let is_scheme = scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && scheme
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
    let is_plain = rest.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    is_scheme && is_plain && has_valid_escapes(rest) && rest.strip_prefix("//").is_none_or(has_host)
}

/// Returns true if each `%` is followed by two hex digits.
fn has_valid_escapes(text: &str) -> bool {
    text.split('%').skip(1).all(|suffix| {
        let digits = suffix.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    })
}

/// Returns true if the authority after `//` is empty, or is a host with an optional port.
fn has_host(rest: &str) -> bool {
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let is_user = user
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=".contains(&byte));
    let (host, port) = match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, port)) if address.parse::<Ipv6Addr>().is_ok() => ("", port),
        Some(_) => return false,
        None => host.split_at(host.find(':').unwrap_or(host.len())),
    };
    let is_port = port.is_empty()
        || port
            .strip_prefix(':')
            .is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()));
    let is_host = host
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte));
    is_user && is_port && is_host && is_domain(host)
}

/// Returns true for labels separated by single periods, and for the empty string.
pub(super) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

/// Returns true for a mailbox whose local part needs no quoting.
pub(super) fn is_mailbox(text: &str) -> bool {
    let Some((name, domain)) = text.rsplit_once('@') else {
        return false;
    };
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&byte);
    let is_name = name
        .split('.')
        .all(|part| !part.is_empty() && part.bytes().all(is_legal));
    is_name && !domain.is_empty() && is_domain(domain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uri_needs_scheme_and_plain_host() {
        for good in [
            "spiffe://example.org/ns/a%20b",
            "https://user@a.b:8080/x?y#z",
            "urn:uuid:f81d4fae",
            "http://[::1]:80/",
            "file:///etc",
        ] {
            assert!(reads(good), "{good}");
        }
        for bad in [
            "example.com/x",
            "1a:b",
            "http://a..b/",
            "http://a.b./",
            "http://a b/",
            "http://a:b/",
            "http://a/%zz",
            "http://[::1/",
            "urn:%2",
            "http://a/\u{7f}",
        ] {
            assert!(!reads(bad), "{bad}");
        }
    }

    #[test]
    fn mailboxes_have_a_name_and_a_domain() {
        for good in ["a.b@example.com", "x+y@z"] {
            assert!(is_mailbox(good), "{good}");
        }
        for bad in ["a", "@a", "a@", ".a@b", "a..b@c", "a b@c", "a@b."] {
            assert!(!is_mailbox(bad), "{bad}");
        }
    }
}
