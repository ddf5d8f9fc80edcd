//! Checks that the messages quoted in `docs/operating/troubleshoot.md` and `runbooks.md` occur in the sources.
//!
//! `...` in a message stands for a variable part. All fixed parts must occur in one source file.

use std::fs;
use std::path::{Path, PathBuf};

const PAGES: [&str; 2] = ["docs/operating/troubleshoot.md", "docs/operating/runbooks.md"];
/// Source folders that contain messages.
const SOURCES: [&str; 9] = [
    "orderer/src",
    "consensus/src",
    "ledger/src",
    "identity/src",
    "configtx/src",
    "node-api/src",
    "server-kit",
    "tools",
    "agent",
];
const ANYTHING: &str = "...";

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the first backtick-quoted text in each table row.
fn texts(page: &str) -> Vec<&str> {
    let rows = page
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("| `"));
    rows.filter_map(|row| row.split('`').next()).collect()
}

/// Reads the source files, joining multi-line string literals and inserting the status texts of `protos`.
fn sources() -> Vec<String> {
    let mut files = Vec::new();
    for folder in SOURCES {
        collect(&workspace().join(folder), &mut files);
    }
    let statuses = fs::read_to_string(workspace().join("protos/src/status.rs")).expect("the status texts");
    for constant in statuses
        .lines()
        .filter_map(|line| line.strip_prefix("pub const "))
    {
        let (name, text) = constant.split_once(": &str = ").expect("a text constant");
        for file in &mut files {
            *file = file.replace(&format!("{{{name}}}"), text.trim_matches(['"', ';']));
        }
    }
    files
}

fn collect(folder: &Path, files: &mut Vec<String>) {
    for entry in fs::read_dir(folder).expect("a folder of sources") {
        let path = entry.expect("the folder entry should be readable").path();
        if is_test_file(&path) {
            continue;
        }
        if path.is_dir() {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(joined(&fs::read_to_string(&path).expect("text")));
        }
    }
}

/// Messages that occur only in tests are ignored.
fn is_test_file(path: &Path) -> bool {
    path.ends_with("tests") || path.ends_with("tests.rs")
}

/// Removes backslash line continuations.
fn joined(source: &str) -> String {
    let mut pieces = source.split("\\\n");
    let mut whole = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        whole.push_str(piece.trim_start());
    }
    whole
}

fn is_in(source: &str, text: &str) -> bool {
    let pieces = text.split(ANYTHING).map(|piece| piece.trim_matches(' '));
    pieces
        .filter(|piece| !piece.is_empty())
        .all(|piece| source.contains(piece))
}

#[test]
fn every_quoted_message_occurs_in_the_sources() {
    let read = |page| fs::read_to_string(workspace().join(page)).expect("the page");
    let page = PAGES.map(read).concat();
    let (texts, sources) = (texts(&page), sources());
    assert!(texts.len() > 50, "only {} texts were found", texts.len());
    let exists = |text: &str| sources.iter().any(|source| is_in(source, text));
    let absent: Vec<&str> = texts.into_iter().filter(|text| !exists(text)).collect();
    assert!(
        absent.is_empty(),
        "{PAGES:?}: these messages do not occur in the sources:\n  {}",
        absent.join("\n  ")
    );
}

#[test]
fn message_is_matched_piece_by_piece() {
    let source = joined("#[error(\"cannot open {file}: it \\\n    is gone\")]");
    for (text, exists) in [
        ("cannot open ...: it is gone", true),
        ("... is gone", true),
        ("cannot close ...", false),
    ] {
        assert_eq!(is_in(&source, text), exists, "{text}");
    }
    assert_eq!(
        texts("| text | x |\n|---|---|\n| `a ...` | `b` |\n| `c` | d |\n"),
        ["a ...", "c"]
    );
}
