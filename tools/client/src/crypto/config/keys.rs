//! Warns about unknown keys. cryptogen ignores them silently, which produces wrong identities; here each is reported
//! with the key that was probably meant.

use ::yaml::typo::nearest;

use yaml::{Cursor, Value, YamlError};

/// A map in the file: its keys, and the keys that contain nested sections or lists of sections.
struct Section {
    keys: &'static [&'static str],
    below: &'static [(&'static str, &'static Section)],
}

const ROOT: Section = Section {
    keys: &["PeerOrgs", "OrdererOrgs"],
    below: &[("PeerOrgs", &ORGANISATION), ("OrdererOrgs", &ORGANISATION)],
};
const ORGANISATION: Section = Section {
    keys: &[
        "Name",
        "Domain",
        "EnableNodeOUs",
        "CA",
        "Specs",
        "Template",
        "Users",
    ],
    below: &[
        ("CA", &NODE),
        ("Specs", &NODE),
        ("Template", &TEMPLATE),
        ("Users", &USERS),
    ],
};
const NODE: Section = Section {
    keys: &[
        "Hostname",
        "CommonName",
        "SANS",
        "PublicKeyAlgorithm",
        "Country",
        "Province",
        "Locality",
        "OrganizationalUnit",
        "StreetAddress",
        "PostalCode",
    ],
    below: &[],
};
const TEMPLATE: Section = Section {
    keys: &["Count", "Start", "Hostname", "SANS", "PublicKeyAlgorithm"],
    below: &[],
};
const USERS: Section = Section {
    keys: &["Count", "PublicKeyAlgorithm"],
    below: &[],
};

/// Returns a warning for each ignored key. At the top level, where anchors may have any name, only likely typos are
/// reported.
pub(super) fn without_effect(root: &Cursor<'_>) -> Result<Vec<String>, YamlError> {
    let mut warnings = Vec::new();
    for (key, cursor) in root.entries()? {
        match ROOT.below(key) {
            Some(section) => section.check(&cursor, &mut warnings)?,
            None => warnings.extend(
                ROOT.suggestion(key)
                    .map(|suggestion| warning(root, key, &cursor, &suggestion)),
            ),
        }
    }
    for org in super::elements(root, "OrdererOrgs")? {
        if let Some(users) = org.get("Users")? {
            let advice = "as in cryptogen, it applies only to PeerOrgs; use ordain network add-user";
            warnings.push(warning(&org, "Users", &users, advice));
        }
    }
    Ok(warnings)
}

impl Section {
    /// Checks a map of this kind, or a list of such maps.
    fn check(&self, cursor: &Cursor<'_>, warnings: &mut Vec<String>) -> Result<(), YamlError> {
        if let Value::List(_) = cursor.node().value {
            let elements = cursor.elements()?;
            return elements
                .iter()
                .try_for_each(|element| self.check(element, warnings));
        }
        for (key, value) in cursor.entries()? {
            if let Some(section) = self.below(key) {
                section.check(&value, warnings)?;
            } else if !self.keys.contains(&key) {
                let suggestion = self.suggestion(key);
                let suggestion =
                    suggestion.unwrap_or_else(|| format!("expected one of {}", self.keys.join(", ")));
                warnings.push(warning(cursor, key, &value, &suggestion));
            }
        }
        Ok(())
    }

    fn below(&self, key: &str) -> Option<&'static Self> {
        let found = self.below.iter().find(|(name, _)| *name == key);
        found.map(|(_, section)| *section)
    }

    /// Suggests a correction: a similar key, or the same key one level down.
    fn suggestion(&self, key: &str) -> Option<String> {
        if let Some(known) = nearest(key, self.keys.iter().copied()) {
            return Some(format!("did you mean {known}?"));
        }
        let within = self
            .below
            .iter()
            .filter(|(_, section)| section.keys.contains(&key));
        let names: Vec<_> = within.map(|(name, _)| *name).collect();
        (!names.is_empty()).then(|| format!("it belongs in {}", names.join(" or ")))
    }
}

fn warning(parent: &Cursor<'_>, key: &str, value: &Cursor<'_>, suggestion: &str) -> String {
    let mut error = value.wrong(format!("this key has no effect; {suggestion}"));
    let entry = parent.map().ok().and_then(|map| map.get(key));
    error.line = entry.map(|entry| entry.line);
    error.to_string()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::crypto::config::TEMPLATE as BUILT_IN;

    fn warnings(text: &str) -> Vec<String> {
        let document = yaml::parse(Path::new("c.yaml"), text).unwrap();
        without_effect(&document.root().unwrap()).unwrap()
    }

    #[test]
    fn mistyped_and_misplaced_keys_get_suggestions() {
        let text = "PeerOrgs:\n  - Domain: d.test\n    EnableNodeOus: true\n    Count: 2\n    Specs:\n      - hostname: a\n    \
                    Templates:\n      Count: 1\n    Users: {Number: 3}\nOrderersOrgs: []\n";
        assert_eq!(
            warnings(text),
            [
                "c.yaml:3: PeerOrgs[0].EnableNodeOus: this key has no effect; did you mean EnableNodeOUs?",
                "c.yaml:4: PeerOrgs[0].Count: this key has no effect; it belongs in Template or Users",
                "c.yaml:6: PeerOrgs[0].Specs[0].hostname: this key has no effect; did you mean Hostname?",
                "c.yaml:7: PeerOrgs[0].Templates: this key has no effect; did you mean Template?",
                "c.yaml:9: PeerOrgs[0].Users.Number: this key has no effect; expected one of Count, \
                 PublicKeyAlgorithm",
                "c.yaml:10: OrderersOrgs: this key has no effect; did you mean OrdererOrgs?",
            ]
        );
    }

    #[test]
    fn users_of_an_orderer_organisation_cause_a_warning() {
        let found = warnings("OrdererOrgs: [{Domain: a, Users: {Count: 2}}]\n");
        assert!(matches!(&found[..], [only] if only.contains("ordain network add-user")));
    }

    #[test]
    fn valid_file_produces_no_warnings() {
        assert_eq!(warnings(BUILT_IN), Vec::<String>::new());
        let anchors = "common: &C {EnableNodeOUs: true}\nPeerOrgs: [{<<: *C, Domain: a, CA: , Users: ~}]\n";
        assert_eq!(warnings(anchors), Vec::<String>::new());
    }
}
