//! Creates a test for each vector.

use std::sync::Arc;

use libtest_mimic::Trial;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::{Folder, Named};

/// A group of vectors that share a listing function and a check function.
pub(crate) struct Kind {
    /// Name of the kind and of its folder.
    pub(crate) name: &'static str,
    /// Lists all cases. Fails if the list itself cannot be read.
    pub(crate) list: fn(&Folder, &str) -> Result<Vec<Named>, String>,
    /// Runs one case. An error, such as a missing file, also fails the case.
    pub(crate) check: fn(&Folder, &Value, &mut Findings) -> Result<(), String>,
}

impl Kind {
    /// Creates one test for each case in `folder`. The test names begin with `prefix`.
    pub(crate) fn tests(
        &'static self,
        prefix: &str,
        folder: &Arc<Folder>,
        may_be_absent: bool,
    ) -> Vec<Trial> {
        let whole = format!("{prefix}{}", self.name);
        if !folder.has(self.name) {
            return vec![
                failing(whole, "there is no such directory".to_owned()).with_ignored_flag(may_be_absent),
            ];
        }
        match (self.list)(folder, self.name) {
            Ok(cases) if cases.is_empty() => vec![failing(whole, "there is no case".to_owned())],
            Ok(cases) => {
                let test = |(id, case)| self.test(format!("{whole}::{id}"), Arc::clone(folder), case);
                cases.into_iter().map(test).collect()
            }
            Err(reason) => vec![failing(whole, reason)],
        }
    }

    fn test(&'static self, name: String, folder: Arc<Folder>, case: Value) -> Trial {
        Trial::test(name, move || {
            let mut findings = Findings::default();
            if let Err(reason) = (self.check)(&folder, &case, &mut findings) {
                findings.note(reason);
            }
            findings.outcome()
        })
    }
}

fn failing(name: String, reason: String) -> Trial {
    Trial::test(name, || Err(reason.into()))
}
