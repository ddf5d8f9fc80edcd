//! Checks that `cargo test -p ledger` reuses the dependencies that `cargo test --workspace` has built.

use std::collections::BTreeSet;
use std::process::Command;

#[test]
fn ledger_tests_select_the_features_of_the_workspace() {
    let (ledger, workspace) = (packages("--package=ledger"), packages("--workspace"));
    let rebuilt: Vec<_> = ledger.difference(&workspace).collect();
    assert!(
        rebuilt.is_empty(),
        "add the workspace's features of these packages to tests/features/Cargo.toml: {rebuilt:?}"
    );
}

/// Returns the packages that Cargo builds for `selection`, with their features.
fn packages(selection: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            selection,
            "--offline",
            "--prefix=none",
            "--target=host-tuple",
            "--format={p} {f}",
        ])
        .output()
        .expect("cargo starts");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}
