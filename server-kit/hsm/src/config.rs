//! Token settings. The key names match Fabric's `BCCSP.PKCS11` section.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use settings::table::{Base, Kind, ignored, key};
use settings::{Assembly, Environment, SettingsError, Table};

/// The keys of `pkcs11.yaml`. Some are accepted but ignored, so that a Fabric section can be copied unchanged.
static TABLE: Table = Table {
    prefix: "ORDAIN_PKCS11",
    keys: &[
        key("Library", Kind::Path(Base::ConfigFile), ""),
        key("Label", Kind::Text, ""),
        key("Pin", Kind::Secret, ""),
        key("AltID", Kind::Text, ""),
        key("KeyIds", Kind::Records, ""),
        ignored("Hash", Kind::Text),
        ignored("Security", Kind::Count),
        ignored("SoftwareVerify", Kind::Flag),
        ignored("Immutable", Kind::Flag),
        ignored("FileKeyStore.KeyStore", Kind::Text),
    ],
    open_sections: &[],
    removed: &[],
};

/// The location of a key in a PKCS#11 token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pkcs11Config {
    /// The vendor's shared library.
    pub library: PathBuf,
    /// The label of the token.
    pub label: String,
    /// `None` for a token that requires no login, or has its own keypad.
    pub pin: Option<Pin>,
    /// The `CKA_ID` to use for a key that is not listed in `key_ids`.
    pub alt_id: Option<String>,
    /// Maps the SHA-256 hash of a key's public point, in lower-case hexadecimal, to the key's `CKA_ID`.
    pub key_ids: BTreeMap<String, String>,
}

/// A token's user PIN. The value cannot be printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Pin(pub(crate) String);

impl fmt::Debug for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl Pkcs11Config {
    /// Reads the keys whose paths begin with `prefix`, and reports their problems to `assembly`.
    pub fn assemble(assembly: &mut Assembly<'_>, prefix: &str) -> Self {
        let values = assembly.values;
        let text = |name: &str| {
            let text = values.text(&format!("{prefix}{name}"));
            (!text.is_empty()).then(|| text.to_owned())
        };
        let mut required = |name: &str, what: &str| {
            text(name).unwrap_or_else(|| {
                let path = format!("{prefix}{name}");
                assembly.problem(&path, format!("{path} is not set; it must be {what}"));
                String::new()
            })
        };
        Self {
            library: required("Library", "the path of the vendor's PKCS#11 library").into(),
            label: required("Label", "the label of the token"),
            pin: text("Pin").map(Pin),
            alt_id: text("AltID"),
            key_ids: key_ids(assembly, &format!("{prefix}KeyIds")),
        }
    }
}

fn key_ids(assembly: &mut Assembly<'_>, path: &str) -> BTreeMap<String, String> {
    let is_hash = |text: &str| hex::decode(text).is_ok_and(|hash| hash.len() == 32);
    let mut ids = BTreeMap::new();
    for (record, number) in assembly.values.records(path).iter().zip(1..) {
        if let (Some(ski), Some(id)) = (record.get("ski"), record.get("id"))
            && is_hash(ski)
        {
            ids.insert(ski.to_ascii_lowercase(), id.clone());
        } else {
            let what = format!("{path}: entry {number} must have an SKI of 64 hexadecimal digits, and an ID");
            assembly.problem(path, what);
        }
    }
    ids
}

/// Reads `pkcs11.yaml`. The variables `ORDAIN_PKCS11_*` take precedence.
pub fn read_file(path: &Path) -> io::Result<Pkcs11Config> {
    parse(
        path,
        &input::file::read_to_string(path)?,
        &settings::environment(),
    )
    .map_err(io::Error::other)
}

fn parse(path: &Path, text: &str, environment: &Environment) -> Result<Pkcs11Config, SettingsError> {
    let values = TABLE.read(path, text, environment)?;
    let mut assembly = Assembly::new(&values);
    let config = Pkcs11Config::assemble(&mut assembly, "");
    let finished = assembly.finish();
    finished.map_err(|problems| SettingsError::invalid(path, problems))?;
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, variables: &[(&str, &str)]) -> Result<Pkcs11Config, String> {
        let variables = variables.iter();
        let environment = variables.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        parse(Path::new("/msp/pkcs11.yaml"), text, &environment.collect()).map_err(|error| error.to_string())
    }

    #[test]
    fn pin_is_read_in_all_forms_and_never_printed() {
        let token = "Library: p11.so\nLabel: hsm\n";
        let configs = [
            read(&format!("{token}Pin: 004711"), &[]),
            read(&format!("{token}Pin: \"004711\""), &[]),
            read(token, &[("ORDAIN_PKCS11_PIN", "004711")]),
        ];
        for config in configs.map(Result::unwrap) {
            assert_eq!(config.pin.as_ref().unwrap().0, "004711");
            assert_eq!(config.library, Path::new("/msp/p11.so"));
            assert!(!format!("{config:?}").contains("4711"));
        }
    }

    #[test]
    fn key_ids_are_read_from_the_file_or_a_variable() {
        let (token, ski) = ("Library: /p11.so\nLabel: hsm\n", "AB".repeat(32));
        let listed = read(&format!("{token}KeyIds:\n  - SKI: {ski}\n    ID: first\n"), &[]);
        let variable = format!("[{{SKI: {ski}, ID: first}}]");
        let expected = BTreeMap::from([("ab".repeat(32), "first".to_owned())]);
        assert_eq!(listed.unwrap().key_ids, expected);
        let listed = read(token, &[("ORDAIN_PKCS11_KEYIDS", &variable)]);
        assert_eq!(listed.unwrap().key_ids, expected);
    }

    #[test]
    fn all_missing_or_malformed_settings_are_reported() {
        let error = read("KeyIds: [{SKI: 12, ID: a}]", &[]).unwrap_err();
        for expected in [
            "Library is not set",
            "Label is not set",
            "KeyIds: entry 1 must have",
        ] {
            assert!(error.contains(expected), "{error}");
        }
        let error = read("KeyIds: abc", &[]).unwrap_err();
        assert!(error.contains("a list of maps"), "{error}");
    }
}
