//! Checks that the pages on applications show the example programs, which `tests/interop` runs.

use std::fs;
use std::path::Path;

fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    fs::read_to_string(root.join(path)).expect("a file of the repository")
}

#[test]
fn page_shows_rust_example_verbatim() {
    let shown = format!("```rust,no_run\n{}```\n", read("examples/rust/hello.rs"));
    assert_eq!(
        read("docs/applications.md").matches(&shown).count(),
        1,
        "docs/applications.md should show examples/rust/hello.rs once, as it is: copy the file into the page"
    );
}

#[test]
fn pages_show_python_examples_verbatim() {
    for (page, path) in [
        ("docs/applications/retries.md", "clients/python/outbox.py"),
        ("docs/applications/reading.md", "clients/python/mirror.py"),
    ] {
        let shown = format!("```python\n{}```\n", read(path));
        assert!(read(page).contains(&shown), "copy {path} into {page}");
    }
}

#[test]
fn pages_link_examples_in_other_languages() {
    let pages = read("docs/applications.md") + &read("docs/applications/retries.md");
    for path in [
        "clients/python/hello.py",
        "clients/node/hello.js",
        "clients/node/outbox.js",
        "examples/rust/outbox.rs",
        "examples/go/hello.go",
        "examples/java/Hello.java",
    ] {
        assert!(!read(path).is_empty());
        assert!(pages.contains(&format!("../{path})")), "no link to {path}");
    }
}
