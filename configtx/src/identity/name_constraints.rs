//! Checks alternative names against the name constraints of CAs.

use std::net::IpAddr;

use x509_parser::extensions::{
    GeneralName, GeneralSubtree, NameConstraints as ParsedConstraints, SubjectAlternativeName,
};

use super::go_reader::uri::{is_mailbox, is_scheme};

/// The alternative names that constraints are checked against.
#[derive(Debug, Default)]
pub(crate) struct SubjectNames {
    dns: Vec<String>,
    emails: Vec<String>,
    uris: Vec<String>,
    /// 4 or 16 bytes each.
    addresses: Vec<Box<[u8]>>,
}

impl SubjectNames {
    /// Returns `None` if a name of a supported type is malformed. Other types are skipped.
    pub(crate) fn read(names: &SubjectAlternativeName<'_>) -> Option<Self> {
        let mut read = Self::default();
        for name in &names.general_names {
            match name {
                GeneralName::DNSName(name) => read.dns.push(ascii(name)?),
                GeneralName::RFC822Name(name) => read.emails.push(ascii(name)?),
                GeneralName::URI(name) => read.uris.push(ascii(name)?),
                GeneralName::IPAddress(address) if matches!(address.len(), 4 | 16) => {
                    read.addresses.push((*address).into());
                }
                GeneralName::IPAddress(_) => return None,
                GeneralName::Invalid(tag, _) if matches!(tag.0, 1 | 2 | 6 | 7) => return None,
                _ => {}
            }
        }
        Some(read)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.dns.is_empty() && self.emails.is_empty() && self.uris.is_empty() && self.addresses.is_empty()
    }
}

fn ascii(text: &str) -> Option<String> {
    text.is_ascii().then(|| text.to_owned())
}

/// The names that a CA may issue certificates for.
#[derive(Debug, Default)]
pub(crate) struct NameConstraints {
    permitted: Subtrees,
    excluded: Subtrees,
}

#[derive(Debug, Default)]
struct Subtrees {
    dns: Vec<String>,
    emails: Vec<String>,
    uris: Vec<String>,
    networks: Vec<Network>,
}

/// A range of addresses.
#[derive(Debug)]
struct Network {
    base: Box<[u8]>,
    /// A prefix mask with the same length as `base`.
    mask: Box<[u8]>,
}

impl NameConstraints {
    /// Returns the constraints and whether all their name types are supported, or `None` if they are malformed.
    pub(crate) fn read(parsed: &ParsedConstraints<'_>) -> Option<(Self, bool)> {
        let permitted = parsed.permitted_subtrees.as_deref().unwrap_or_default();
        let excluded = parsed.excluded_subtrees.as_deref().unwrap_or_default();
        if permitted.is_empty() && excluded.is_empty() {
            return None;
        }
        let (permitted, permitted_complete) = Subtrees::read(permitted)?;
        let (excluded, excluded_complete) = Subtrees::read(excluded)?;
        Some((
            Self { permitted, excluded },
            permitted_complete && excluded_complete,
        ))
    }

    /// The conditions that Go adds to [`permit`](Self::permit): mailboxes and URIs are well formed, no wildcard covers
    /// an excluded name, and no permitted range matches an IPv4 address in IPv6 form.
    pub(crate) fn permit_in_go(&self, names: &SubjectNames) -> bool {
        let parent = |name: &str| {
            name.split_once('.')
                .map(|(_, parent)| parent.to_ascii_lowercase())
        };
        let covers = |name: &str, trees: &[String]| {
            name.starts_with('*')
                && name.contains('.')
                && trees
                    .iter()
                    .any(|tree| !tree.contains('@') && parent(tree) == parent(name))
        };
        let no = &self.excluded;
        let is_good_email = |name: &String| {
            is_mailbox(name) && mailbox(name).is_some_and(|(_, host)| !covers(host, &no.emails))
        };
        let is_good_uri = |name: &String| {
            let has_authority = name
                .split_once("://")
                .is_some_and(|(scheme, _)| is_scheme(scheme));
            has_authority
                && uri_host(name).is_some_and(|host| labels(host).is_some() && !covers(host, &no.uris))
        };
        names.emails.iter().all(is_good_email)
            && names.uris.iter().all(is_good_uri)
            && !names.dns.iter().any(|name| covers(name, &no.dns))
            && (self.permitted.networks.is_empty()
                || !names.addresses.iter().any(|address| is_mapped(address)))
    }

    /// Whether each IP range is written as its first address, which Go's search relies on, and no mailbox is quoted.
    pub(crate) fn are_plain(&self) -> bool {
        let mut emails = self.permitted.emails.iter().chain(&self.excluded.emails);
        let mut ranges = self.permitted.networks.iter().chain(&self.excluded.networks);
        !emails.any(|name| name.contains('"'))
            && ranges.all(|range| {
                !is_mapped(&range.base)
                    && range
                        .base
                        .iter()
                        .zip(&range.mask)
                        .all(|(base, mask)| base & !mask == 0)
            })
    }

    /// True when every name is permitted and none excluded.
    pub(crate) fn permit(&self, names: &SubjectNames) -> bool {
        let (yes, no) = (&self.permitted, &self.excluded);
        names
            .dns
            .iter()
            .all(|name| labels(name).is_some() && decide(&yes.dns, &no.dns, |tree| within_domain(name, tree)))
            && names.emails.iter().all(|name| {
                mailbox(name).is_some()
                    && decide(&yes.emails, &no.emails, |tree| within_mailboxes(name, tree))
            })
            && names.uris.iter().all(|name| {
                let host = uri_host(name);
                host.is_some_and(|host| decide(&yes.uris, &no.uris, |tree| within_domain(host, tree)))
            })
            && names
                .addresses
                .iter()
                .all(|address| decide(&yes.networks, &no.networks, |network| network.contains(address)))
    }
}

fn is_mapped(address: &[u8]) -> bool {
    <[u8; 16]>::try_from(address).is_ok_and(|address| IpAddr::from(address).to_canonical().is_ipv4())
}

fn decide<T>(permitted: &[T], excluded: &[T], within: impl Fn(&T) -> bool) -> bool {
    !excluded.iter().any(&within) && (permitted.is_empty() || permitted.iter().any(&within))
}

impl Subtrees {
    fn read(parsed: &[GeneralSubtree<'_>]) -> Option<(Self, bool)> {
        let mut read = Self::default();
        let mut complete = true;
        for subtree in parsed {
            match &subtree.base {
                GeneralName::DNSName(name) => read.dns.push(domain_tree(name)?),
                GeneralName::URI(name) if name.parse::<IpAddr>().is_err() => {
                    read.uris.push(domain_tree(name)?);
                }
                GeneralName::RFC822Name(name) if name.contains('@') => {
                    mailbox(name)?;
                    read.emails.push(ascii(name)?);
                }
                GeneralName::RFC822Name(name) => read.emails.push(domain_tree(name)?),
                GeneralName::IPAddress(range) => read.networks.push(Network::read(range)?),
                GeneralName::URI(_) => return None,
                GeneralName::Invalid(tag, _) if matches!(tag.0, 1 | 2 | 6 | 7) => return None,
                _ => complete = false,
            }
        }
        Some((read, complete))
    }
}

/// Parses a domain. A leading period matches subdomains only.
fn domain_tree(name: &str) -> Option<String> {
    labels(name.strip_prefix('.').unwrap_or(name))?;
    ascii(name)
}

impl Network {
    /// Returns `None` unless the mask is a prefix mask.
    fn read(range: &[u8]) -> Option<Self> {
        if !matches!(range.len(), 8 | 32) {
            return None;
        }
        let (base, mask) = range.split_at(range.len() / 2);
        let whole = mask.iter().take_while(|byte| **byte == 0xff).count();
        let is_prefix = |byte: &u8| byte.leading_ones() + byte.trailing_zeros() >= u8::BITS;
        let legal =
            mask.get(whole).is_none_or(is_prefix) && mask.iter().skip(whole + 1).all(|byte| *byte == 0);
        legal.then(|| Self {
            base: base.into(),
            mask: mask.into(),
        })
    }

    fn contains(&self, address: &[u8]) -> bool {
        let same = |((ours, theirs), mask): ((&u8, &u8), &u8)| ours & mask == theirs & mask;
        address.len() == self.base.len() && address.iter().zip(&self.base).zip(&self.mask).all(same)
    }
}

/// Returns the labels of a domain in reverse order, or `None` if a label is empty or not printable.
fn labels(domain: &str) -> Option<Vec<&str>> {
    if domain.is_empty() {
        return Some(Vec::new());
    }
    let legal = |label: &&str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    let labels: Vec<&str> = domain.rsplit('.').collect();
    labels.iter().all(legal).then_some(labels)
}

fn within_domain(domain: &str, tree: &str) -> bool {
    if tree.is_empty() {
        return true;
    }
    let (below_only, tree) = tree.strip_prefix('.').map_or((false, tree), |tree| (true, tree));
    let (Some(domain), Some(tree)) = (labels(domain), labels(tree)) else {
        return false;
    };
    domain.len() >= tree.len() + usize::from(below_only)
        && tree
            .iter()
            .zip(&domain)
            .all(|(ours, theirs)| ours.eq_ignore_ascii_case(theirs))
}

/// Splits an email address into its local part and domain.
fn mailbox(address: &str) -> Option<(&str, &str)> {
    let (local, domain) = address.rsplit_once('@')?;
    (!local.is_empty() && !domain.is_empty() && labels(domain).is_some()).then_some((local, domain))
}

fn within_mailboxes(address: &str, tree: &str) -> bool {
    let Some((local, domain)) = mailbox(address) else {
        return false;
    };
    match mailbox(tree) {
        Some((tree_local, tree_domain)) => local == tree_local && domain.eq_ignore_ascii_case(tree_domain),
        None => within_domain(domain, tree),
    }
}

/// Returns the host of a URI, or `None` if the URI has no host or the host is an IP address.
fn uri_host(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    if host.starts_with('[') {
        return None;
    }
    let host = host.split_once(':').map_or(host, |(host, _)| host);
    (!host.is_empty() && host.parse::<IpAddr>().is_err()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_lies_within_itself_and_its_parents() {
        for (domain, tree, within) in [
            ("a.example.com", "example.com", true),
            ("EXAMPLE.com", "example.COM", true),
            ("example.com", ".example.com", false),
            ("a.example.com", ".example.com", true),
            ("badexample.com", "example.com", false),
            ("com", "example.com", false),
            ("anything", "", true),
            ("a..b", "b", false),
        ] {
            assert_eq!(within_domain(domain, tree), within, "{domain} in {tree}");
        }
    }

    #[test]
    fn mailboxes_match_exactly_or_by_domain() {
        assert!(within_mailboxes("joe@Example.com", "joe@example.com"));
        assert!(!within_mailboxes("Joe@example.com", "joe@example.com"));
        assert!(within_mailboxes("joe@a.example.com", "example.com"));
        assert!(!within_mailboxes("joe", "example.com"));
    }

    #[test]
    fn masks_must_be_prefixes() {
        assert!(Network::read(&[10, 0, 0, 0, 255, 255, 0, 0]).is_some());
        assert!(Network::read(&[10, 0, 0, 0, 255, 254, 0, 0]).is_some());
        assert!(Network::read(&[10, 0, 0, 0, 255, 255, 255, 255]).is_some());
        for mask in [[255, 0, 255, 0], [255, 253, 0, 0], [0, 1, 0, 0]] {
            assert!(
                Network::read(&[&[10, 0, 0, 0][..], &mask].concat()).is_none(),
                "{mask:?}"
            );
        }
        let ten = Network::read(&[10, 0, 0, 0, 255, 0, 0, 0]).unwrap();
        assert!(ten.contains(&[10, 1, 2, 3]));
        assert!(!ten.contains(&[11, 1, 2, 3]));
    }

    #[test]
    fn uri_host_returns_only_dns_names() {
        assert_eq!(
            uri_host("spiffe://user@node.example.com:80/path?q#f"),
            Some("node.example.com")
        );
        for none in ["urn:a:b", "http://10.0.0.1/", "http://[::1]/", "http:///path"] {
            assert_eq!(uri_host(none), None, "{none}");
        }
    }

    #[test]
    fn excluded_wins_over_permitted_and_an_empty_permit_list_permits() {
        let tree = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let within = |name: &'static str| move |tree: &String| within_domain(name, tree);
        assert!(decide(&tree(&[]), &tree(&["b"]), within("a")));
        assert!(decide(&tree(&["a"]), &tree(&[]), within("x.a")));
        assert!(!decide(&tree(&["a"]), &tree(&["x.a"]), within("x.a")));
        assert!(!decide(&tree(&["a"]), &tree(&[]), within("b")));
    }
}
