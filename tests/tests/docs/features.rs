//! Checks that the README's commands and partial test runs share their compiled crates with `cargo test --workspace`.

use std::collections::BTreeSet;
use std::process::Command;

#[test]
fn ledger_tests_select_the_features_of_the_workspace() {
    assert_workspace_features(&["--package=ledger"], "tests/features/Cargo.toml");
}

/// `cargo test-ordering` and `.ci/run` add other packages to these selections, which cannot remove a feature.
#[test]
fn process_tests_select_the_features_of_the_workspace() {
    assert_workspace_features(&["--package=tests"], "tests/Cargo.toml");
    assert_workspace_features(&["--package=tests", "--no-default-features"], "tests/Cargo.toml");
}

#[test]
fn development_build_selects_the_features_of_the_workspace() {
    for (built, tested) in [
        ("normal,build", "normal,build,dev"),
        ("normal,no-proc-macro", "normal,dev,no-proc-macro"),
    ] {
        assert_no_rebuild(
            &["--features=dev", "--edges", built],
            &["--workspace", "--edges", tested],
            "tests/dev-features/Cargo.toml",
        );
    }
}

#[test]
fn build_of_the_workspace_enables_no_test_feature() {
    for package in packages(&["--workspace", "--edges=no-dev"]) {
        let mut features = package.split([' ', ',']).skip(1);
        assert!(
            !features.any(|feature| ["simulation", "test-util", "testing"].contains(&feature)),
            "{package}"
        );
    }
}

/// One organisation could otherwise end `follow` and proofs in other organisations' applications.
#[test]
fn sdk_verifies_idemix_by_default() {
    let packages = packages(&["--package=sdk", "--edges=no-dev"]);
    assert!(packages.iter().any(|package| package.starts_with("idemix ")));
}

fn assert_workspace_features(selection: &[&str], manifest: &str) {
    // The copy of a package that build scripts use can have the features that the other copy lacks.
    for edges in ["--edges=normal,build,dev", "--edges=normal,dev,no-proc-macro"] {
        assert_no_rebuild(&[selection, &[edges]].concat(), &["--workspace", edges], manifest);
    }
}

fn assert_no_rebuild(selection: &[&str], workspace: &[&str], manifest: &str) {
    let rebuilt = &packages(selection) - &packages(workspace);
    assert!(
        rebuilt.is_empty(),
        "add the workspace's features of these packages to {manifest}: {rebuilt:?}"
    );
}

/// Returns the packages that Cargo builds for `selection`, with their features. Omits the two packages whose
/// features decide whether the agent is built.
fn packages(selection: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--prefix=none", "--target=host-tuple"])
        .arg("--format={p} {f}")
        .args(selection)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .output()
        .expect("cargo starts");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter(|line| !line.starts_with("tests ") && !line.starts_with("dev-features "))
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}
