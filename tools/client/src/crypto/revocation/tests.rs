use std::fs;

use bytes::Bytes;
use protos::wire::msp::FabricMspConfig;

use super::*;
use crate::crypto::authority::private_key;
use crate::crypto::certificate::{authority_key_identifier, time};
use crate::crypto::{KeyType, OrgKind, OrgPaths, OrgSpec, der, make};
use crate::msp_folder::MspFolder;

const HOLD: u8 = 6;
const REMOVE: u8 = 8;

/// CAs with one name. The MSP has `a` and `b`, but not `c`.
struct Cas {
    _folder: tempfile::TempDir,
    paths: [OrgPaths; 3],
}

impl Cas {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let paths = ["a", "b", "c"].map(|name| {
            let org = OrgSpec::new(OrgKind::Peer, "a.test", KeyType::P256);
            make(&folder.path().join(name), &[org], SystemTime::now())
                .unwrap()
                .remove(0)
        });
        Self {
            _folder: folder,
            paths,
        }
    }

    fn msp(&self, index: usize) -> FabricMspConfig {
        MspFolder::read(&self.paths[index].msp(), "A").unwrap().settings
    }

    /// Issues a list from a description such as `a12`: the CA, and one digit for each serial number. `x` names `a`, but
    /// has the signature of `c`. `h` and `r` give the following entries a reason, `d` marks a delta list, and other
    /// characters only make the list distinct.
    fn list(&self, text: &str) -> Bytes {
        let (named, signer) = match &text[..1] {
            "a" => (0, 0),
            "b" => (1, 1),
            "c" => (2, 2),
            _ => (0, 2),
        };
        let key = fs::read_to_string(self.paths[signer].root().join("ca/priv_sk")).unwrap();
        let key = private_key(&key).unwrap();
        let ca = Certificate::from_pem(&self.msp(named).root_certs[0]).unwrap();
        let (_, parsed) = X509Certificate::from_der(ca.der()).unwrap();
        let now = time(SystemTime::now()).unwrap();
        let extension = |arc, value: &[u8]| der::sequence(&[der::oid(&[2, 5, 29, arc]), der::octets(value)]);
        let mut extensions = vec![
            authority_key_identifier(ca.subject_key_id().unwrap()),
            extension(20, &der::unsigned(text.as_bytes())),
        ];
        let (mut entries, mut reason) = (Vec::new(), Vec::new());
        for letter in text[1..].bytes() {
            let because = |code| der::sequence(&[extension(21, &der::element(0x0a, &[code]))]);
            match letter {
                b'h' => reason = because(HOLD),
                b'r' => reason = because(REMOVE),
                b'd' => extensions.push(extension(27, &der::unsigned(&[1]))),
                b'1'..=b'9' => {
                    entries.push(der::sequence(&[
                        der::unsigned(&[letter - b'0']),
                        now.clone(),
                        reason.clone(),
                    ]));
                }
                _ => {}
            }
        }
        let list = key.signed(der::sequence(&[
            der::unsigned(&[1]),
            key.signature_algorithm(),
            parsed.subject().as_raw().to_vec(),
            now,
            der::sequence(&entries),
            der::element(0xa0, &der::sequence(&extensions)),
        ]));
        RevocationList(list.unwrap()).to_pem().into()
    }

    fn lists(&self, texts: &str) -> Vec<Bytes> {
        texts.split_whitespace().map(|text| self.list(text)).collect()
    }
}

#[test]
fn list_is_dropped_only_if_applied_lists_contain_its_entries() {
    let cas = Cas::new();
    for (existing, given, expected) in [
        ("a1", "a12", "a12"),
        ("a1 a2 a12", "a123", "a123"),
        ("a12", "a1", "a12"),
        ("a12", "a12+", "a12"),
        ("a1 a12", "a2", "a1 a12"),
        ("a12", "a23", "a12 a23"),
        ("a12 a23", "a234", "a12 a234"),
        ("a12", "a13 a24", "a13 a24"),
        ("a12 ad3", "a1234", "a1234"),
        ("a12", "ad3", "a12 ad3"),
        ("ah1", "a", "ah1"),
        ("", "a", "a"),
        ("a1", "b12", "a1 b12"),
        ("a1", "x12", "a1 x12"),
        ("x12", "a1", "x12 a1"),
        ("c1", "c12", "c1 c12"),
        ("c12", "c1 a1", "c12 a1"),
    ] {
        let mut settings = cas.msp(0);
        settings.root_certs.extend(cas.msp(1).root_certs);
        settings.revocation_list = cas.lists(existing);
        let given_lists = cas.lists(given);
        let all = [settings.revocation_list.clone(), given_lists.clone()].concat();
        merge(&mut settings, given_lists);
        let names = existing.split_whitespace().chain(given.split_whitespace());
        let kept = names
            .zip(&all)
            .filter(|(_, list)| settings.revocation_list.contains(list));
        let kept: Vec<_> = kept.map(|(name, _)| name).collect();
        assert_eq!(kept.join(" "), expected, "{existing} with {given}");
    }
}

#[test]
fn dropped_entries_of_complete_lists_are_reported() {
    let cas = Cas::new();
    for (existing, given, expected) in [
        ("a1", "a12", None),
        ("a12", "a23", Some("omits serial 01,")),
        ("ah1", "a", Some("omits serial 01,")),
        ("a123 a456", "a7", Some("01, 02, 03 and 3 more")),
        ("a12", "a1 a2", None),
        ("a12", "a1 ad2", None),
        ("a12", "ad3", None),
        ("b1", "a2", None),
    ] {
        let found = omissions(&cas.lists(existing), &cas.lists(given));
        assert_eq!(
            found.len(),
            usize::from(expected.is_some()),
            "{existing} with {given}"
        );
        assert!(expected.is_none_or(|text| found[0].contains(text)), "{found:?}");
    }
}

#[test]
fn holds_and_releases_are_recognized() {
    let cas = Cas::new();
    let read = |text| Entries::read(&cas.list(text)).unwrap();
    assert_eq!(read("a1h2").held, [vec![2]].into());
    assert_eq!(read("ad1h2").inversion(), None);
    assert!(
        read("ad1r2")
            .inversion()
            .unwrap()
            .contains("releases serial 02 with")
    );
}

#[test]
fn list_does_not_contain_certificate_of_namesake_ca() {
    let cas = Cas::new();
    let paths = &cas.paths[0];
    let admin = sdk::msp_folder::signing_identity(&paths.user_msp(&paths.admin_name()), "A").unwrap();
    let (_, parsed) = X509Certificate::from_der(admin.certificate().der()).unwrap();
    for (paths, expected) in cas.paths.iter().zip([true, false]) {
        let ca = Authority::open(
            &paths.root().join("ca"),
            &SubjectSpec::default(),
            SystemTime::now(),
        )
        .unwrap();
        let list = RevocationList(ca.revoke(&parsed, SystemTime::now()).unwrap());
        assert_eq!(list.contains(admin.certificate()), expected);
    }
}
