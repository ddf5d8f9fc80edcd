//! `ordain crypto renew --ca`

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use client::crypto::CaRenewal;
use jiff::Timestamp;

use super::{FILE_MODE, Renewal};
use crate::ca_chain::certificate_files;
use crate::{Failure, files, output};

/// Issues all certificates before it replaces the first file. An interrupted run can be repeated.
pub(super) fn renew(crypto: &Path, paths: &[PathBuf]) -> Result<Vec<Renewal>, Failure> {
    let mut renewal = CaRenewal::open(crypto, SystemTime::now()).ok_or_else(|| {
        Failure::new(format!("{} contains no root CA with its key", crypto.display())).hint(
            "put offline keys back as ca/priv_sk and tlsca/priv_sk, use --crypto to specify that \
             directory, or ask the CA's operator to reissue the certificates with the same keys and \
             start dates",
        )
    })?;
    let mut issued = Vec::new();
    for file in certificate_files([paths, &[crypto.to_owned()]].concat())? {
        match files::read_text(&file) {
            Ok(text) => issued.extend(renewal.renew_file(&text)?.map(|renewed| (file, renewed))),
            Err(cause) => output::warn(&[format!("{cause}; the file is not renewed")]),
        }
    }
    let mut renewals = Vec::new();
    for (file, renewed) in issued {
        files::replace(&file, renewed.pem.as_bytes(), FILE_MODE)?;
        let end = Timestamp::try_from(renewed.expires_at).map_err(Failure::new)?;
        output::step(format_args!("{}: valid until {end}", file.display()))?;
        renewals.push(Renewal {
            certificate: file.display().to_string(),
            key: None,
            renewed: true,
            expires: end.to_string(),
        });
    }
    output::warn(renewal.skipped());
    cli::note!("restart the nodes, then run on each channel: ordain config set-org-msp MSPID --org-msp DIR");
    Ok(renewals)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use std::time::Duration;

    use client::crypto::{KeyType, OrgKind, OrgSpec, make};
    use identity::Certificate;

    use super::*;

    #[test]
    fn serial_number_is_kept_and_ca_without_key_is_reported() {
        let (root, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
        let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o1", &[]);
        let made = make(root.path(), &[org], now - Duration::from_hours(24)).unwrap();
        fs::remove_file(root.path().join("ordererOrganizations/a.test/tlsca/priv_sk")).unwrap();
        let mut renewal = CaRenewal::open(root.path(), now).unwrap();
        assert!(matches!(renewal.skipped(), [only] if only.contains("tlsca")));
        let old = fs::read_to_string(made[0].enrolment_certificate("o1.a.test")).unwrap();
        let new = renewal.renew_file(&old).unwrap().unwrap().pem;
        let [old, new] = [old, new].map(|pem| Certificate::from_pem(pem.as_bytes()).unwrap());
        assert_eq!(old.serial(), new.serial());
    }

    #[test]
    fn copies_converge_and_foreign_certificates_are_kept() {
        let root = tempfile::tempdir().unwrap();
        let long_ago = SystemTime::now() - Duration::from_hours(4000 * 24);
        let [own, namesake] = ["own", "namesake"].map(|folder| {
            let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256);
            make(&root.path().join(folder), &[org], long_ago).unwrap()[0].tls_ca()
        });
        let read = |file: &Path| fs::read_to_string(file).unwrap();
        let (bundle, old, foreign) = (root.path().join("all.pem"), read(&own), read(&namesake));
        // The second round finds an old copy among renewed ones, as after an interruption.
        for _ in 0..2 {
            fs::write(&bundle, format!("{foreign}# own\n{old}")).unwrap();
            renew(&root.path().join("own"), &[root.path().to_owned()]).unwrap();
            assert_ne!(read(&own), old);
            assert_eq!(read(&bundle), format!("{foreign}# own\n{}", read(&own)));
        }
    }
}
