//! Checks that every documentation link into the repository resolves, and that a table of contents lists every page.
//! `docs/check` also checks anchors.

use std::fs;
use std::path::{Path, PathBuf};

/// Pages in the workspace root.
const TOP: [&str; 4] = ["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"];
/// Folders with pages.
const FOLDERS: [&str; 7] = [
    "docs",
    "docs/operating",
    "docs/services",
    "docs/reference",
    "docs/adr",
    "docs/spec",
    "tests/interop",
];
const INDEX: &str = "docs/SUMMARY.md";
/// The contents of the manual, and of the parts that have their own lists.
const CONTENTS: [&str; 4] = [INDEX, "docs/agent.md", "docs/internals.md", "docs/adr/README.md"];

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The pages, relative to the workspace.
fn pages() -> Vec<String> {
    let mut pages: Vec<String> = TOP.iter().map(|page| (*page).to_owned()).collect();
    for folder in FOLDERS {
        for entry in fs::read_dir(workspace().join(folder)).expect("a folder of pages") {
            let name = entry
                .expect("the folder entry should be readable")
                .file_name()
                .to_string_lossy()
                .into_owned();
            let is_page = Path::new(&name)
                .extension()
                .is_some_and(|extension| extension == "md");
            if is_page {
                pages.push(format!("{folder}/{name}"));
            }
        }
    }
    pages
}

/// Returns a page's links into the repository, without fragments. Code blocks are skipped.
fn links(text: &str) -> Vec<&str> {
    let prose = text.split("```").step_by(2);
    let links = prose.flat_map(|text| text.split("](").skip(1).filter_map(|rest| rest.split(')').next()));
    let is_elsewhere = |link: &str| link.starts_with('#') || link.contains(':');
    let local = links.filter(|link| !is_elsewhere(link));
    local.filter_map(|link| link.split('#').next()).collect()
}

fn target(page: &str, link: &str) -> PathBuf {
    let folder = Path::new(page).parent().unwrap_or(Path::new(""));
    workspace().join(folder).join(link)
}

#[test]
fn every_link_resolves() {
    let mut broken = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(workspace().join(&page)).expect("a page");
        let lost = links(&text)
            .into_iter()
            .filter(|link| !target(&page, link).exists());
        broken.extend(lost.map(|link| format!("{page}: {link}")));
    }
    assert!(broken.is_empty(), "broken links:\n  {}", broken.join("\n  "));
}

#[test]
fn every_page_is_in_the_index() {
    let mut linked: Vec<PathBuf> = Vec::new();
    for contents in CONTENTS {
        let text = fs::read_to_string(workspace().join(contents)).expect("a table of contents");
        linked.extend(links(&text).into_iter().map(|link| target(contents, link)));
    }
    let linked: Vec<_> = linked
        .iter()
        .filter_map(|path| path.canonicalize().ok())
        .collect();
    let absent: Vec<String> = pages()
        .into_iter()
        .filter(|page| page != INDEX)
        .filter(|page| {
            let path = workspace().join(page).canonicalize().expect("a page");
            !linked.contains(&path)
        })
        .collect();
    assert!(absent.is_empty(), "none of {CONTENTS:?} links to {absent:?}");
}

/// Counts as `wc -w` does. The agent's book and the internals count only with their tables of contents.
#[test]
fn link_parser_skips_fragments_urls_and_code() {
    let text = "[a](b.md#c) ![d](e.png) [f](https://g/h) [i](#j) (k)\n```go\nl[m](n)\n```\n[o](p.md)";
    assert_eq!(links(text), ["b.md", "e.png", "p.md"]);
}
