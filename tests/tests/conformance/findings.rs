//! Collects the mismatches found in a case.

use std::fmt::Display;

use libtest_mimic::Failed;

/// Maximum length, in characters, of a value that is shown in full.
const SHOWN_MAX: usize = 160;

/// Mismatches between a vector and the node. The case passes if there are none.
#[derive(Default)]
pub(crate) struct Findings(Vec<String>);

impl Findings {
    /// Compares an expected value with the actual value.
    pub(crate) fn equal<T: PartialEq + Display>(&mut self, what: &str, expected: &T, got: &T) {
        if expected != got {
            let (expected, got) = (shortened(expected), shortened(got));
            self.0.push(format!("{what}: expected {expected}, got {got}"));
        }
    }

    /// Compares bytes with their expected hex encoding.
    pub(crate) fn hex(&mut self, what: &str, expected: &str, got: impl AsRef<[u8]>) {
        self.equal(what, &expected, &hex::encode(got).as_str());
    }

    /// Compares the expected verdict with the node's, and shows the node's reason on a mismatch.
    pub(crate) fn verdict<E: Display>(&mut self, what: &str, expected: bool, got: &Result<(), E>) {
        match got {
            Ok(()) if !expected => self.0.push(format!("{what}: expected a refusal, got acceptance")),
            Err(reason) if expected => self.0.push(format!("{what}: expected acceptance, got: {reason}")),
            _ => {}
        }
    }

    /// Compares two lists, and reports missing and unexpected items.
    pub(crate) fn same_list(&mut self, what: &str, expected: &[String], got: &[String]) {
        let missing = expected.iter().filter(|line| !got.contains(line));
        let surplus = got.iter().filter(|line| !expected.contains(line));
        let before = self.0.len();
        self.0
            .extend(missing.map(|line| format!("{what}: expected {line}, got nothing like it")));
        self.0
            .extend(surplus.map(|line| format!("{what}: expected nothing like it, got {line}")));
        if self.0.len() == before && expected != got {
            self.0.push(format!(
                "{what}: expected another order or count of the same lines"
            ));
        }
    }

    /// Records a free-form mismatch.
    pub(crate) fn note(&mut self, text: String) {
        self.0.push(text);
    }

    /// Returns the result of the case.
    pub(crate) fn outcome(self) -> Result<(), Failed> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(self.0.join("\n").into())
        }
    }
}

fn shortened(value: &impl Display) -> String {
    let text = value.to_string();
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}... ({} characters)", &text[..end], text.chars().count()),
        None if text.is_empty() => "nothing".to_owned(),
        None => text,
    }
}
