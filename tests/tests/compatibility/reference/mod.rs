//! Generates the pages in `docs/reference` from the code, and checks that the stored pages are current.
//!
//! To update the pages, run `ORDAIN_WRITE_REFERENCE=1 cargo test --workspace --test compatibility reference`.

mod agent_api;
mod settings;

use std::fs;
use std::path::Path;

const WRITE_VARIABLE: &str = "ORDAIN_WRITE_REFERENCE";

#[test]
fn settings_reference_matches_the_key_table() {
    check("settings.md", &settings::page());
}

#[test]
fn agent_api_reference_matches_the_proto_files() {
    check("agent-api.md", &agent_api::page());
}

fn check(name: &str, generated: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../docs/reference")
        .join(name);
    if std::env::var_os(WRITE_VARIABLE).is_some() {
        fs::write(&path, generated).expect("the page is writable");
    }
    assert!(
        fs::read_to_string(&path).expect("the page exists") == generated,
        "docs/reference/{name} is outdated; run this test with {WRITE_VARIABLE}=1"
    );
}

/// Joins lines into the text of one table cell.
fn cell<'a>(lines: impl IntoIterator<Item = &'a str>) -> String {
    let words: Vec<_> = lines.into_iter().flat_map(str::split_whitespace).collect();
    words.join(" ").replace('|', "\\|")
}
