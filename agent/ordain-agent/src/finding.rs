//! Builds the agent's findings. `docs/operating/findings.md` lists their codes, which must never be renamed.

use client::diagnostics::{Code, Finding};

pub(crate) fn warning(
    code: &'static str,
    location: impl Into<String>,
    what: impl Into<String>,
    next: impl Into<String>,
) -> Finding {
    Finding::warning(Code::Reported(code.to_owned()), location, what).with_next(next)
}

pub(crate) fn problem(
    code: &'static str,
    location: impl Into<String>,
    what: impl Into<String>,
    next: impl Into<String>,
) -> Finding {
    Finding::problem(Code::Reported(code.to_owned()), location, what).with_next(next)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    /// Returns the snake case literals that start an argument list or a tuple in the files that build findings.
    fn codes(path: &Path) -> Vec<String> {
        if let Ok(entries) = fs::read_dir(path) {
            return entries.flat_map(|entry| codes(&entry.unwrap().path())).collect();
        }
        let source = fs::read_to_string(path).unwrap();
        let product = source
            .split("#[cfg(test)]")
            .next()
            .filter(|text| text.contains("finding::"));
        let lists = product.unwrap_or_default().split('(');
        let literals = lists.filter_map(|list| list.trim_start().strip_prefix('"')?.split('"').next());
        let is_code =
            |text: &&str| text.contains('_') && text.chars().all(|c| c == '_' || c.is_ascii_lowercase());
        literals.filter(is_code).map(str::to_owned).collect()
    }

    #[test]
    fn every_code_is_unique_and_documented() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let page = fs::read_to_string(root.join("../../docs/operating/findings.md")).unwrap();
        let mut seen = BTreeSet::new();
        for code in codes(&root.join("src")) {
            assert_eq!(page.matches(&format!("| `{code}` |")).count(), 1, "{code}");
            assert!(seen.insert(code.clone()), "{code} is used twice");
        }
        let (_, table) = page.split_once("## A running agent").unwrap();
        for row in table.split("\n| `").skip(1) {
            assert!(seen.contains(row.split('`').next().unwrap()), "unused: {row}");
        }
        assert!(seen.len() > 50, "{seen:?}");
    }
}
