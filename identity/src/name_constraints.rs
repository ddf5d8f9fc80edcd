//! Checks alternative names against the name constraints of CAs.
//!
//! Names and constraints are converted to keys, such that a name is within a constraint if its key begins with the
//! constraint's key. A name then costs one lookup, however many constraints the CA has.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Bound;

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
pub struct NameConstraints {
    permitted: Subtrees,
    excluded: Subtrees,
}

#[derive(Debug, Default)]
struct Subtrees {
    dns: Trees,
    emails: Trees,
    uris: Trees,
    networks: Trees,
    /// Whether a constraint is not [plain](NameConstraints::are_plain).
    has_unusual: bool,
}

/// The constraints for one type of name.
#[derive(Debug, Default)]
struct Trees {
    /// No key begins with another, so only its predecessor can match a name.
    keys: BTreeSet<Vec<u8>>,
    /// The domains without their first label.
    parents: BTreeSet<String>,
}

/// Delimiters in keys. Labels are printable, and mailboxes are ASCII.
const LABEL_START: u8 = 0;
const LABEL_END: u8 = 1;
const LOCAL_PART: u8 = 0xff;

impl Trees {
    fn contains(&self, name: &[u8]) -> bool {
        let mut before = self
            .keys
            .range::<[u8], _>((Bound::Unbounded, Bound::Included(name)));
        before.next_back().is_some_and(|key| name.starts_with(key))
    }

    fn add(&mut self, key: Vec<u8>) {
        if self.contains(&key) {
            return;
        }
        let later = self.keys.range::<Vec<u8>, _>(&key..);
        let within: Vec<_> = later
            .take_while(|other| other.starts_with(&key))
            .cloned()
            .collect();
        for other in &within {
            self.keys.remove(other);
        }
        self.keys.insert(key);
    }

    /// Adds a domain. A leading period matches subdomains only. Returns `None` if the domain is malformed.
    fn add_domain(&mut self, tree: &str) -> Option<()> {
        let below = tree.strip_prefix('.');
        let mut key = domain_key(below.unwrap_or(tree))?;
        key.extend(below.map(|_| LABEL_START));
        self.add(key);
        self.parents.extend(parent(tree).filter(|_| !tree.contains('@')));
        Some(())
    }

    /// Whether `name` is a wildcard that covers one of the domains.
    fn is_covered_by(&self, name: &str) -> bool {
        name.starts_with('*') && parent(name).is_some_and(|parent| self.parents.contains(&parent))
    }
}

fn parent(domain: &str) -> Option<String> {
    domain
        .split_once('.')
        .map(|(_, parent)| parent.to_ascii_lowercase())
}

/// Returns `None` if a label is empty or not printable.
fn domain_key(domain: &str) -> Option<Vec<u8>> {
    let mut key = Vec::new();
    for label in labels(domain)? {
        key.push(LABEL_START);
        key.extend(label.bytes().map(|byte| byte.to_ascii_lowercase()));
        key.push(LABEL_END);
    }
    Some(key)
}

fn mailbox_key(address: &str) -> Option<Vec<u8>> {
    let (local, domain) = mailbox(address)?;
    Some(
        [
            &domain_key(domain)?[..],
            &[LOCAL_PART],
            local.as_bytes(),
            &[LOCAL_PART],
        ]
        .concat(),
    )
}

/// The type of an IP address, followed by its first `bits` bits.
fn address_key(address: &[u8], bits: usize) -> Vec<u8> {
    let all = address
        .iter()
        .flat_map(|byte| (0..8).rev().map(move |bit| (byte >> bit) & 1));
    [u8::from(address.len() == 4)]
        .into_iter()
        .chain(all.take(bits))
        .collect()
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
        let no = &self.excluded;
        let is_good_email = |name: &String| {
            is_mailbox(name) && mailbox(name).is_some_and(|(_, host)| !no.emails.is_covered_by(host))
        };
        let is_good_uri = |name: &String| {
            let has_authority = name
                .split_once("://")
                .is_some_and(|(scheme, _)| is_scheme(scheme));
            has_authority
                && uri_host(name).is_some_and(|host| labels(host).is_some() && !no.uris.is_covered_by(host))
        };
        names.emails.iter().all(is_good_email)
            && names.uris.iter().all(is_good_uri)
            && !names.dns.iter().any(|name| no.dns.is_covered_by(name))
            && (self.permitted.networks.keys.is_empty()
                || !names.addresses.iter().any(|address| is_mapped(address)))
    }

    /// Whether each IP range is written as its first address, which Go's search relies on, and no mailbox is quoted.
    pub fn are_plain(&self) -> bool {
        !self.permitted.has_unusual && !self.excluded.has_unusual
    }

    /// True when every name is permitted and none excluded.
    pub(crate) fn permit(&self, names: &SubjectNames) -> bool {
        let (yes, no) = (&self.permitted, &self.excluded);
        // A malformed host has the empty key, so it is only within the empty constraint.
        let uri_key = |uri: &str| uri_host(uri).map(|host| domain_key(host).unwrap_or_default());
        let addresses = names
            .addresses
            .iter()
            .map(|address| Some(address_key(address, usize::MAX)));
        decide(&yes.dns, &no.dns, names.dns.iter().map(|name| domain_key(name)))
            && decide(
                &yes.emails,
                &no.emails,
                names.emails.iter().map(|name| mailbox_key(name)),
            )
            && decide(&yes.uris, &no.uris, names.uris.iter().map(|name| uri_key(name)))
            && decide(&yes.networks, &no.networks, addresses)
    }
}

pub(super) fn is_mapped(address: &[u8]) -> bool {
    <[u8; 16]>::try_from(address).is_ok_and(|address| IpAddr::from(address).to_canonical().is_ipv4())
}

/// A malformed name has no key.
fn decide(permitted: &Trees, excluded: &Trees, mut keys: impl Iterator<Item = Option<Vec<u8>>>) -> bool {
    let is_allowed =
        |key: Vec<u8>| !excluded.contains(&key) && (permitted.keys.is_empty() || permitted.contains(&key));
    keys.all(|key| key.is_some_and(is_allowed))
}

impl Subtrees {
    fn read(parsed: &[GeneralSubtree<'_>]) -> Option<(Self, bool)> {
        let mut read = Self::default();
        let mut complete = true;
        for subtree in parsed {
            read.has_unusual |= matches!(subtree.base, GeneralName::RFC822Name(name) if name.contains('"'));
            match &subtree.base {
                GeneralName::DNSName(name) => read.dns.add_domain(name)?,
                GeneralName::URI(name) if name.parse::<IpAddr>().is_err() => {
                    read.uris.add_domain(name)?;
                }
                GeneralName::RFC822Name(name) if name.contains('@') => {
                    read.emails.add(mailbox_key(&ascii(name)?)?);
                }
                GeneralName::RFC822Name(name) => read.emails.add_domain(name)?,
                GeneralName::IPAddress(range) => {
                    let network = Network::read(range)?;
                    read.has_unusual |= !network.is_plain();
                    read.networks.add(network.key());
                }
                GeneralName::URI(_) => return None,
                GeneralName::Invalid(tag, _) if matches!(tag.0, 1 | 2 | 6 | 7) => return None,
                _ => complete = false,
            }
        }
        Some((read, complete))
    }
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

    fn key(&self) -> Vec<u8> {
        let bits = self.mask.iter().map(|byte| byte.count_ones() as usize);
        address_key(&self.base, bits.sum())
    }

    fn is_plain(&self) -> bool {
        self.base
            .iter()
            .zip(&self.mask)
            .all(|(base, mask)| base & !mask == 0)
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

/// Splits an email address into its local part and domain.
fn mailbox(address: &str) -> Option<(&str, &str)> {
    let (local, domain) = address.rsplit_once('@')?;
    (!local.is_empty() && !domain.is_empty() && labels(domain).is_some()).then_some((local, domain))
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

    fn subtrees<'a>(names: impl IntoIterator<Item = GeneralName<'a>>) -> Subtrees {
        let parsed: Vec<_> = names.into_iter().map(|base| GeneralSubtree { base }).collect();
        Subtrees::read(&parsed).unwrap().0
    }

    fn domains(names: &[&str]) -> Trees {
        subtrees(names.iter().copied().map(GeneralName::DNSName)).dns
    }

    fn within_domain(domain: &str, tree: &str) -> bool {
        domain_key(domain).is_some_and(|key| domains(&[tree]).contains(&key))
    }

    fn within_mailboxes(address: &str, tree: &str) -> bool {
        mailbox_key(address)
            .is_some_and(|key| subtrees([GeneralName::RFC822Name(tree)]).emails.contains(&key))
    }

    #[test]
    fn nested_constraints_match_in_any_order() {
        for trees in [["a.b", "b", ".c.b"], ["b", ".c.b", "a.b"], [".c.b", "a.b", "b"]] {
            for name in ["b", "a.b", "c.b", "z.b"] {
                assert!(
                    domains(&trees).contains(&domain_key(name).unwrap()),
                    "{name} in {trees:?}"
                );
            }
        }
    }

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
        assert!(!within_mailboxes("joe@example.com", ".example.com"));
        assert!(!within_mailboxes("joey@example.com", "joe@example.com"));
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
        let ten = subtrees([GeneralName::IPAddress(&[10, 0, 0, 0, 255, 0, 0, 0])]).networks;
        let contains = |address: &[u8]| ten.contains(&address_key(address, usize::MAX));
        assert!(contains(&[10, 1, 2, 3]));
        assert!(!contains(&[11, 1, 2, 3]));
        assert!(!contains(&[10; 16]));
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
        let allows = |yes: &[&str], no: &[&str], name| {
            decide(&domains(yes), &domains(no), [domain_key(name)].into_iter())
        };
        assert!(allows(&[], &["b"], "a"));
        assert!(allows(&["a"], &[], "x.a"));
        assert!(!allows(&["a"], &["x.a"], "x.a"));
        assert!(!allows(&["a"], &[], "b"));
    }
}
