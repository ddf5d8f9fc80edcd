//! Checks that the profile `dist` optimizes the crates that the profile `release` exempts.

use std::collections::BTreeMap;

const MANIFEST: &str = include_str!("../../../Cargo.toml");

#[test]
fn dist_profile_optimizes_every_crate_fully() {
    let (release, dist) = (levels("release"), levels("dist"));
    assert!(!release.is_empty());
    let expected: BTreeMap<_, _> = release.into_keys().map(|package| (package, "3")).collect();
    assert_eq!(dist, expected);
}

/// Returns the optimization level of each package that has its own level in `profile`.
fn levels(profile: &str) -> BTreeMap<&'static str, &'static str> {
    let heading = format!("[profile.{profile}.package]");
    let lines = MANIFEST.lines().skip_while(|line| *line != heading).skip(1);
    lines
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| line.split_once(".opt-level = "))
        .collect()
}
