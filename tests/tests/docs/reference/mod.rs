//! Generates the reference pages from the code, and checks that the stored pages are current.
//!
//! `just reference` updates the pages. It also runs the agent's unit test that lists the agent's private metrics.

mod admin_api;
mod agent_api;
#[path = "../../../../agent/ordain-agent/src/config/keys.rs"]
mod agent_keys;
mod commands;
mod findings;
mod metrics;
mod settings;

use std::fs;
use std::path::{Path, PathBuf};

use tests::fixture::binaries;

const WRITE_VARIABLE: &str = "ORDAIN_WRITE_REFERENCE";

#[test]
fn settings_reference_matches_the_key_table() {
    check("reference/settings.md", &settings::page());
    check_tables("services/settings.md", settings::agent_table);
}

#[test]
fn agent_api_reference_matches_the_proto_files() {
    check("reference/agent-api.md", &agent_api::page());
}

#[test]
fn command_references_match_the_help() {
    for (name, binary) in [
        ("orderer", binaries::orderer()),
        ("ordain", binaries::ordain()),
        ("ordain-agent", binaries::agent()),
    ] {
        check(&format!("reference/{name}.md"), &commands::page(name, binary));
    }
}

#[test]
fn metrics_reference_matches_the_registry() {
    check_tables("operating/metrics.md", metrics::table);
}

#[test]
fn findings_reference_matches_the_codes() {
    check_tables("operating/findings.md", |_| findings::table());
}

#[test]
fn admin_api_reference_matches_the_response_types() {
    check("reference/openapi.json", &format!("{:#}\n", admin_api::openapi()));
    check_tables("reference/admin-api.md", |_| admin_api::sections());
}

fn in_workspace(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn read(path: &str) -> String {
    fs::read_to_string(in_workspace(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn check(page: &str, generated: &str) {
    let path = format!("docs/{page}");
    if std::env::var_os(WRITE_VARIABLE).is_some() {
        fs::write(in_workspace(&path), generated).expect("the page is writable");
    }
    assert!(
        read(&path) == generated,
        "{path} is outdated; run `just reference`"
    );
}

/// Checks the parts of a hand-written page between `<!-- generated: NAME -->` and `<!-- end -->`.
fn check_tables(page: &str, generate: impl Fn(&str) -> String) {
    const START: &str = "<!-- generated: ";
    let mut parts: Vec<_> = read(&format!("docs/{page}"))
        .split(START)
        .map(str::to_owned)
        .collect();
    assert!(parts.len() > 1, "{page} has no generated part");
    for part in &mut parts[1..] {
        let (name, rest) = part.split_once(" -->").expect("a start marker");
        let (_, after) = rest.split_once("<!-- end -->").expect("an end marker");
        *part = format!("{name} -->\n\n{}\n<!-- end -->{after}", generate(name));
    }
    check(page, &parts.join(START));
}

/// Joins lines into the text of one table cell.
fn cell<'a>(lines: impl IntoIterator<Item = &'a str>) -> String {
    inline(lines).replace('|', "\\|")
}

/// Joins lines into one line of Markdown.
fn inline<'a>(lines: impl IntoIterator<Item = &'a str>) -> String {
    let words: Vec<_> = lines.into_iter().flat_map(str::split_whitespace).collect();
    let mut spans: Vec<_> = words.join(" ").split('`').map(str::to_owned).collect();
    for outside_code in spans.iter_mut().step_by(2) {
        *outside_code = outside_code.replace('<', "&lt;").replace('*', "\\*");
    }
    spans.join("`")
}

/// Returns the comment that directly precedes the last line of the Rust code `before`.
fn comment_above(before: &str) -> String {
    let above = before.rsplit('\n').skip(1).map(str::trim);
    let mut lines: Vec<_> = above
        .filter(|line| !line.starts_with("#["))
        .map_while(|line| line.strip_prefix("//"))
        .map(|line| line.trim_start_matches('/'))
        .collect();
    lines.reverse();
    cell(lines)
}
