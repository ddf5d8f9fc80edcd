//! Arranges the certificates that a peer presents into paths, by their names alone.
//!
//! A verifier that searched the intermediates itself would repeat that search for every CA that it tries.

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, Class, FromDer as _};

/// Maximum number of paths. A peer that presents a plain chain has one path for each certificate.
const PATHS_MAX: usize = 8;

/// The encoded names in a certificate.
#[derive(Clone, Copy)]
pub(super) struct Names<'a> {
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
}

impl<'a> Names<'a> {
    /// Skips all other fields, so it is cheap and accepts every certificate that a verifier accepts.
    pub(super) fn read(der: &'a [u8]) -> Option<Self> {
        let certificate = elements(der).next()?;
        let signed = elements(certificate.data).next()?;
        let is_version = |field: &Any<'_>| field.class() == Class::ContextSpecific;
        let mut fields = elements(signed.data).skip_while(is_version);
        // The fields are serial number, algorithm, issuer, validity and subject.
        let issuer = fields.nth(2)?.data;
        let subject = fields.nth(1)?.data;
        Some(Self { issuer, subject })
    }
}

fn elements(mut der: &[u8]) -> impl Iterator<Item = Any<'_>> {
    std::iter::from_fn(move || {
        let (rest, element) = Any::from_der(der).ok()?;
        der = rest;
        Some(element)
    })
}

/// A peer's certificate with its possible paths to a CA.
pub(super) struct Presented<'a> {
    pub(super) certificate: &'a CertificateDer<'a>,
    /// `None` if the certificate is malformed.
    pub(super) subject: Option<&'a [u8]>,
    /// Shortest first.
    pub(super) paths: Vec<Path<'a>>,
}

/// Intermediates with distinct subjects, each named as the issuer of the preceding certificate.
#[derive(Clone)]
pub(super) struct Path<'a> {
    pub(super) intermediates: Vec<CertificateDer<'a>>,
    subjects: Vec<&'a [u8]>,
    /// The subject of a CA that can complete the path.
    pub(super) issuer: &'a [u8],
}

impl<'a> Presented<'a> {
    pub(super) fn new(certificate: &'a CertificateDer<'a>, intermediates: &'a [CertificateDer<'a>]) -> Self {
        let names = Names::read(certificate);
        Self {
            certificate,
            subject: names.map(|names| names.subject),
            paths: names.map_or_else(Vec::new, |names| paths(names.issuer, intermediates)),
        }
    }
}

fn paths<'a>(issuer: &'a [u8], intermediates: &'a [CertificateDer<'a>]) -> Vec<Path<'a>> {
    let mut paths = vec![Path {
        intermediates: Vec::new(),
        subjects: Vec::new(),
        issuer,
    }];
    let mut next = 0;
    while let Some(path) = paths.get(next).cloned() {
        let longer = intermediates.iter().filter_map(|der| path.extended(der));
        paths.extend(longer.take(PATHS_MAX - paths.len()));
        next += 1;
    }
    paths
}

impl<'a> Path<'a> {
    fn extended(&self, der: &'a [u8]) -> Option<Self> {
        let names = Names::read(der)?;
        if names.subject != self.issuer || self.subjects.contains(&names.subject) {
            return None;
        }
        let mut longer = self.clone();
        longer.intermediates.push(der.into());
        longer.subjects.push(names.subject);
        longer.issuer = names.issuer;
        Some(longer)
    }
}
