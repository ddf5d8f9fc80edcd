//! URIs, domains and mailboxes in certificates, as Go parses them.

use std::net::Ipv6Addr;

/// Returns true for a URI that Go accepts.
pub(super) fn reads(text: &str) -> bool {
    let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
    if text.bytes().any(|byte| byte.is_ascii_control()) || !has_valid_escapes(fragment) {
        return false;
    }
    let text = text.split('?').next().unwrap_or_default();
    let rest = match text.split_once(':').filter(|(scheme, _)| !scheme.contains('/')) {
        Some((scheme, _)) if !is_scheme(scheme) => return false,
        // Go does not parse the rest of a URI such as `urn:...`.
        Some((_, rest)) if !rest.starts_with('/') => return true,
        Some((_, rest)) => rest,
        None => text,
    };
    has_valid_escapes(rest) && rest.strip_prefix("//").is_none_or(has_host)
}

/// Returns true for an absolute URI that relies on none of the leniency of `reads`.
pub fn is_plain(text: &str) -> bool {
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    let authority = rest
        .strip_prefix("//")
        .and_then(|rest| rest.split(['/', '?', '#']).next())
        .unwrap_or_default();
    is_scheme(scheme)
        && has_valid_escapes(rest)
        && !rest.bytes().any(|byte| byte.is_ascii_control())
        && authority
            .splitn(2, '@')
            .all(|part| consists_of(part, b"-._~:[]") && !part.contains(".:"))
}

pub(crate) fn is_scheme(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic()) && consists_of(text, b"+-.")
}

/// Returns true if `text` has only letters, digits and `symbols`.
fn consists_of(text: &str, symbols: &[u8]) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || symbols.contains(&byte))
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
    let authority = rest.split('/').next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let is_user = consists_of(user, b"-._:~!$&'()*+,;=%@");
    let has_labels = is_domain(host);
    let (host, port) = match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, port)) if address.parse::<Ipv6Addr>().is_ok() => ("", port),
        Some(_) => return false,
        None => host.split_at(host.find(':').unwrap_or(host.len())),
    };
    let is_port = port.is_empty()
        || port
            .strip_prefix(':')
            .is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()));
    is_user && is_port && has_labels && consists_of(host, b"-._~!$&'()*+,;=<>\"")
}

/// Returns true for labels separated by single periods, and for the empty string.
fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

/// Returns true for a mailbox whose local part has no backslash escapes.
pub(crate) fn is_mailbox(text: &str) -> bool {
    let Some((name, domain)) = text.rsplit_once('@') else {
        return false;
    };
    let is_name = match name.strip_prefix('"').and_then(|name| name.strip_suffix('"')) {
        Some(quoted) => quoted
            .bytes()
            .all(|byte| matches!(byte, b' '..=b'~') && !b"\"\\".contains(&byte)),
        None => name
            .split('.')
            .all(|part| !part.is_empty() && consists_of(part, b"!#$%&'*+-/=?^_`{|}~")),
    };
    is_name && !domain.is_empty() && is_domain(domain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uri_needs_valid_host_and_escapes() {
        for good in [
            "spiffe://example.org/ns/a%20b",
            "https://user@a.b:8080/x?y#z",
            "urn:uuid:f81d4fae",
            "http://[::1]:80/",
            "example.com/x",
            "urn:%2",
            "file:///etc",
        ] {
            assert!(reads(good), "{good}");
        }
        for bad in [
            "1a:b",
            "http://a..b/",
            "http://a.b./",
            "http://a b/",
            "http://a:b/",
            "http://a/%zz",
            "http://[::1/",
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
