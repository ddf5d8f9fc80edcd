//! Warns about server certificates without subject alternative names. Clients ignore the common name and reject such
//! certificates.

use std::path::Path;

use client::diagnostics::{Code, Finding};
use ordain_tls::names::hosts;

use super::report::warning;
use crate::config::Config;
use crate::server::expiry::files::listeners;
use crate::tls::files::certificates;

/// Returns a warning for each listener whose certificate has no subject alternative name.
pub(super) fn certificates_without_names(config: &Config) -> Vec<Finding> {
    let nameless = listeners(config)
        .into_iter()
        .filter(|(_, tls)| is_nameless(&tls.certificate));
    let warn = |(listener, file): (&str, &Path)| {
        warning(
            Code::CertificateWithoutNames,
            format!(
                "the TLS certificate of the {listener} listener, {}, is not valid for any host: it has no \
                 subjectAltName, and clients ignore the common name",
                file.display()
            ),
        )
    };
    nameless
        .map(|(name, tls)| warn((name, &tls.certificate)))
        .collect()
}

/// Returns false for an unreadable file, which is reported elsewhere.
fn is_nameless(file: &Path) -> bool {
    let chain = certificates(file).unwrap_or_default();
    chain.first().is_some_and(|leaf| hosts(leaf).is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testing::{Authority, Files};

    #[test]
    fn common_name_is_not_a_host_name() {
        let ca = Authority::new("localhost");
        let files = Files::new(&ca.issue("localhost"));
        assert!(!is_nameless(&files.path().join("server.crt")));
        assert!(is_nameless(&files.write("ca.crt", &ca.pem())));
        assert!(!is_nameless(&files.path().join("missing.crt")));
    }
}
