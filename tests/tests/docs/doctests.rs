//! Checks that `doctest = false`, which saves one rustdoc run per crate, hides no example.

use std::fs;
use std::path::Path;

use cargo_metadata::MetadataCommand;

#[test]
fn crates_without_doctests_have_no_rust_examples() {
    let metadata = MetadataCommand::new().no_deps().exec().unwrap();
    let targets = metadata.packages.iter().flat_map(|package| &package.targets);
    for target in targets.filter(|target| target.is_lib()) {
        let has_examples = has_examples(target.src_path.parent().unwrap().as_std_path());
        assert_eq!(target.doctest, has_examples, "`doctest` of {}", target.name);
    }
}

fn has_examples(path: &Path) -> bool {
    if let Ok(mut entries) = fs::read_dir(path) {
        return entries.any(|entry| has_examples(&entry.unwrap().path()));
    }
    let source = String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    let docs = source.lines().map(str::trim);
    let docs = docs.filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let fences = docs.filter_map(|line| line.trim().strip_prefix("```"));
    source.contains("doc = include_str!")
        || fences
            .step_by(2)
            .any(|language| !["text", "json"].contains(&language))
}
