//! Certificates and revocation lists whose fields can hold any bytes.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::der::{Der, TRUE, UTC, UTF8, attribute, bits, int, oid, pem, seq, tagged};
use crate::keys::{Hash, Key, Kind};

pub(crate) const KEY_ID: &str = "2.5.29.14";
pub(crate) const USAGE: &str = "2.5.29.15";
pub(crate) const NAMES: &str = "2.5.29.17";
pub(crate) const BASIC: &str = "2.5.29.19";
pub(crate) const CONSTRAINTS: &str = "2.5.29.30";
pub(crate) const POINTS: &str = "2.5.29.31";
pub(crate) const POLICIES: &str = "2.5.29.32";
pub(crate) const ISSUER_ID: &str = "2.5.29.35";
pub(crate) const EXTENDED: &str = "2.5.29.37";
pub(crate) const ACCESS: &str = "1.3.6.1.5.5.7.1.1";
pub(crate) const SERVER: &str = "1.3.6.1.5.5.7.3.1";
pub(crate) const CLIENT: &str = "1.3.6.1.5.5.7.3.2";

/// A named change to a plain certificate or list.
pub(crate) type Form = (&'static str, Change);
pub(crate) type Change = fn(&mut Draft);

/// The encoded fields of a certificate or revocation list.
pub(crate) struct Draft {
    pub(crate) is_ca: bool,
    pub(crate) version: Der,
    /// In a list, the revoked certificate. Empty if there is none.
    pub(crate) serial: Der,
    /// The components of the subject, or of a list's issuer.
    pub(crate) name: Der,
    pub(crate) start: Der,
    pub(crate) end: Der,
    pub(crate) key: Kind,
    /// Replaces the real public key.
    pub(crate) key_info: Option<Der>,
    /// Follows the key of a certificate, or the date of a list's entry.
    pub(crate) middle: Der,
    pub(crate) extensions: BTreeMap<&'static str, Der>,
    pub(crate) after_extensions: Der,
    pub(crate) issuer_key: Kind,
    pub(crate) hash: Hash,
    pub(crate) algorithm: Option<Der>,
    pub(crate) signature: fn(&mut Vec<u8>),
    pub(crate) after_signature: Der,
    /// Converts the PEM text and the DER into the file.
    pub(crate) file: fn(String, Der) -> Vec<u8>,
}

#[derive(Clone)]
pub(crate) struct Issued {
    pub(crate) key: Key,
    pub(crate) file: Bytes,
    name: Der,
}

impl Draft {
    pub(crate) fn leaf(unit: &str) -> Self {
        let plain = Self {
            is_ca: false,
            version: tagged(0xa0, int(2)),
            serial: int(0x81),
            name: [
                attribute("2.5.4.11", UTF8, unit),
                attribute("2.5.4.3", UTF8, "a user"),
            ]
            .concat(),
            start: tagged(UTC, "250101000000Z"),
            end: tagged(UTC, "490101000000Z"),
            key: Kind::P256,
            key_info: None,
            middle: Der::new(),
            extensions: BTreeMap::new(),
            after_extensions: Der::new(),
            issuer_key: Kind::P256,
            hash: Hash::Sha256,
            algorithm: None,
            signature: |_| {},
            after_signature: Der::new(),
            file: |text, _| text.into(),
        };
        plain.with(|draft| draft.critical(USAGE, [3, 2, 7, 0x80]))
    }

    /// The name also serves as the key identifier.
    pub(crate) fn ca(name: &str) -> Self {
        Self::leaf("").with(|draft| {
            draft.is_ca = true;
            draft.name = attribute("2.5.4.3", UTF8, name);
            draft.critical(BASIC, seq(&[TRUE]));
            draft.critical(USAGE, [3, 2, 1, 6]);
            draft.set(KEY_ID, tagged(4, name));
        })
    }

    /// A list in which the CA `root` revokes the default serial number.
    pub(crate) fn list() -> Self {
        Self::ca("root").with(|draft| {
            draft.version = int(1);
            draft.extensions.clear();
            draft.identify_issuer();
        })
    }

    pub(crate) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    pub(crate) fn set(&mut self, id: &'static str, value: impl AsRef<[u8]>) {
        self.flagged(id, &[], value);
    }

    pub(crate) fn critical(&mut self, id: &'static str, value: impl AsRef<[u8]>) {
        self.flagged(id, TRUE, value);
    }

    pub(crate) fn flagged(&mut self, id: &'static str, flag: &[u8], value: impl AsRef<[u8]>) {
        self.extensions
            .insert(id, seq(&[&oid(id), flag, &tagged(4, value)]));
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.extensions.remove(id);
    }

    pub(crate) fn identify_issuer(&mut self) {
        self.set(ISSUER_ID, seq(&[&tagged(0x80, "root")]));
    }

    pub(crate) fn organization(&mut self, tag: u8, text: impl AsRef<[u8]>) {
        self.name.extend(attribute("2.5.4.10", tag, text));
    }

    pub(crate) fn alias(&mut self, kind: u8, name: impl AsRef<[u8]>) {
        self.set(NAMES, seq(&[&tagged(kind, name)]));
    }

    pub(crate) fn permit(&mut self, kind: u8, name: impl AsRef<[u8]>) {
        self.set(CONSTRAINTS, seq(&[&tagged(0xa0, seq(&[&tagged(kind, name)]))]));
    }

    pub(crate) fn signed_with(&mut self, key: Kind, hash: Hash) {
        (self.issuer_key, self.hash) = (key, hash);
    }

    /// Creates a plain root with the kind of key that this draft must be signed with.
    pub(crate) fn root(&self) -> Issued {
        Self::ca("root")
            .with(|root| {
                root.key = self.issuer_key;
                root.start = tagged(UTC, "200101000000Z");
            })
            .self_signed()
    }

    pub(crate) fn self_signed(&self) -> Issued {
        let key = Key::new(if self.key == Kind::P256 {
            self.issuer_key
        } else {
            self.key
        });
        self.certificate(key.clone(), &self.name, &key)
    }

    pub(crate) fn issued_by(&self, issuer: &Issued) -> Issued {
        self.certificate(Key::new(self.key), &issuer.name, &issuer.key)
    }

    fn certificate(&self, key: Key, issuer: &[u8], signer: &Key) -> Issued {
        let info = self.key_info.clone().unwrap_or_else(|| key.info());
        let validity = seq(&[&self.start, &self.end]);
        let fields: [&[u8]; 8] = [
            &self.version,
            &self.serial,
            &self.algorithm(signer),
            &seq(&[issuer]),
            &validity,
            &seq(&[&self.name]),
            &info,
            &self.middle,
        ];
        Issued {
            key,
            file: self.finish("CERTIFICATE", &fields, 0xa3, signer),
            name: self.name.clone(),
        }
    }

    pub(crate) fn listed_by(&self, issuer: &Issued) -> Bytes {
        let entries = if self.serial.is_empty() {
            Der::new()
        } else {
            seq(&[&seq(&[&self.serial, &self.start, &self.middle])])
        };
        let fields: [&[u8]; 6] = [
            &self.version,
            &self.algorithm(&issuer.key),
            &seq(&[&self.name]),
            &self.start,
            &self.end,
            &entries,
        ];
        self.finish("X509 CRL", &fields, 0xa0, &issuer.key)
    }

    fn algorithm(&self, signer: &Key) -> Der {
        self.algorithm
            .clone()
            .unwrap_or_else(|| signer.algorithm(self.hash))
    }

    fn finish(&self, label: &str, fields: &[&[u8]], extensions_tag: u8, signer: &Key) -> Bytes {
        let mut extensions: Der = self.extensions.values().flatten().copied().collect();
        if !extensions.is_empty() {
            extensions = tagged(extensions_tag, seq(&[&extensions]));
        }
        let tbs = seq(&[&fields.concat(), &extensions, &self.after_extensions]);
        let mut signature = signer.sign(self.hash, &tbs);
        (self.signature)(&mut signature);
        let der = seq(&[
            &tbs,
            &self.algorithm(signer),
            &bits(&signature),
            &self.after_signature,
        ]);
        (self.file)(pem(label, &der), der).into()
    }
}
