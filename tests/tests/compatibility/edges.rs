//! Compares the "Crate dependencies" table of `docs/architecture.md` with the output of `cargo metadata`.
//!
//! Both undocumented edges and documented edges that no longer exist are errors. Dev-dependencies and
//! build-dependencies are ignored.
//!
//! The modules of `orderer` are checked in the same way. Their edges are the `crate::` paths in the sources.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand};

/// One crate's row in the document.
struct Row {
    level: u32,
    uses: BTreeSet<String>,
}

type Edges = BTreeSet<(String, String)>;

#[test]
fn crate_edges_match_the_architecture_document() {
    let metadata = workspace();
    let (found, documented) = (edges_of(&metadata), edges_in(&table(&document(&metadata))));
    let undocumented: Vec<_> = found.difference(&documented).collect();
    let absent: Vec<_> = documented.difference(&found).collect();
    assert!(
        undocumented.is_empty(),
        "edges the document lacks: {undocumented:?}"
    );
    assert!(
        absent.is_empty(),
        "documented edges that do not exist: {absent:?}"
    );
}

#[test]
fn orderer_modules_use_only_documented_lower_modules() {
    let metadata = workspace();
    let source = metadata.workspace_root.join("orderer/src");
    let rows = rows_under("\n### Modules of `orderer`\n", &document(&metadata));
    let folders = folders_in(source.as_std_path());
    assert_eq!(
        folders,
        rows.keys().cloned().collect(),
        "found, and in the document"
    );
    let mut found = Edges::new();
    for folder in &folders {
        let named = modules_named_by(source.as_std_path(), folder);
        let used = named.intersection(&folders).filter(|used| *used != folder);
        found.extend(used.map(|used| (folder.clone(), used.clone())));
    }
    assert_eq!(found, edges_in(&rows), "found, and in the document");
    assert_lower(&rows);
}

/// Returns the top-level modules of a crate.
fn folders_in(source: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(source).expect("the sources");
    let stems = entries.map(|entry| {
        let path = entry.expect("the folder entry should be readable").path();
        path.file_stem().expect("a name").to_string_lossy().into_owned()
    });
    stems
        .filter(|stem| !["lib", "bin", "testing"].contains(&stem.as_str()))
        .collect()
}

#[test]
fn only_orderer_commands_use_the_operator_library() {
    let source = workspace().workspace_root.join("orderer/src");
    let source = source.as_std_path();
    let users = folders_in(source).into_iter().filter(|folder| {
        let code = code_of(source, folder);
        code.iter()
            .any(|line| line.trim_start().starts_with("use client::"))
    });
    assert_eq!(users.collect::<Vec<_>>(), ["tools"]);
}

/// Returns the modules that a module's non-test sources refer to with `crate::`.
fn modules_named_by(source: &Path, module: &str) -> BTreeSet<String> {
    let mut named = BTreeSet::new();
    for line in code_of(source, module) {
        for behind in line.split("crate::").skip(1) {
            assert!(
                !behind.starts_with('{'),
                "{module}: one `use` for each module, so that this test can read it"
            );
            let end = behind.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
            named.insert(behind[..end.unwrap_or(behind.len())].to_owned());
        }
    }
    named
}

/// The lines of a module's sources, without tests and comments.
fn code_of(source: &Path, module: &str) -> Vec<String> {
    let mut paths = vec![source.join(module), source.join(format!("{module}.rs"))];
    let mut code = Vec::new();
    while let Some(path) = paths.pop() {
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        if matches!(stem, Some("tests" | "testing" | "fakes")) {
            continue;
        }
        if let Ok(entries) = std::fs::read_dir(&path) {
            paths.extend(entries.map(|entry| entry.expect("the folder entry should be readable").path()));
        } else if let Ok(text) = std::fs::read_to_string(&path) {
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
            let lines = product
                .lines()
                .filter(|line| !line.trim_start().starts_with("//"));
            code.extend(lines.map(str::to_owned));
        }
    }
    code
}

#[test]
fn every_workspace_crate_has_a_row() {
    let metadata = workspace();
    let rows: BTreeSet<_> = table(&document(&metadata)).into_keys().collect();
    assert_eq!(rows, member_names(&metadata));
}

#[test]
fn edges_point_to_a_lower_level() {
    assert_lower(&table(&document(&workspace())));
}

fn assert_lower(rows: &BTreeMap<String, Row>) {
    for (name, row) in rows {
        for used in &row.uses {
            let below = rows.get(used).map(|r| r.level);
            assert!(
                below.is_some_and(|level| level < row.level),
                "{name} (level {}) uses {used} (level {below:?})",
                row.level
            );
        }
    }
}

fn workspace() -> Metadata {
    MetadataCommand::new()
        .manifest_path(Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml"))
        .no_deps()
        .other_options(["--offline".to_owned()])
        .exec()
        .expect("cargo metadata")
}

fn document(metadata: &Metadata) -> String {
    let path = metadata.workspace_root.join("docs/architecture.md");
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn member_names(metadata: &Metadata) -> BTreeSet<String> {
    metadata
        .workspace_packages()
        .iter()
        .map(|package| package.name.to_string())
        .collect()
}

fn edges_of(metadata: &Metadata) -> Edges {
    let ours = member_names(metadata);
    let packages = metadata.workspace_packages();
    let edges = packages.iter().flat_map(|package| {
        package
            .dependencies
            .iter()
            // Optional dependencies belong to features that other crates' tests use.
            .filter(|used| used.kind == DependencyKind::Normal && !used.optional && ours.contains(&used.name))
            .map(|used| (package.name.to_string(), used.name.clone()))
    });
    edges.collect()
}

fn edges_in(rows: &BTreeMap<String, Row>) -> Edges {
    let edges = rows
        .iter()
        .flat_map(|(name, row)| row.uses.iter().map(|used| (name.clone(), used.clone())));
    edges.collect()
}

fn table(document: &str) -> BTreeMap<String, Row> {
    rows_under("\n## Crate dependencies\n", document)
}

/// Parses the first table under `heading`. Each row has a name, a level and a list of dependencies.
fn rows_under(heading: &str, document: &str) -> BTreeMap<String, Row> {
    let (_, section) = document.split_once(heading).expect(heading);
    let lines = section.lines().skip_while(|line| !line.starts_with("| `"));
    let rows: BTreeMap<_, _> = lines.take_while(|line| line.starts_with('|')).map(row).collect();
    assert!(!rows.is_empty(), "the table under {heading:?} is empty");
    rows
}

fn row(line: &str) -> (String, Row) {
    let cells: Vec<_> = line.trim_matches('|').split('|').map(str::trim).collect();
    let [name, level, uses, ..] = cells[..] else {
        panic!("expected crate, level, uses: {line}");
    };
    let plain = |cell: &str| cell.trim().trim_matches('`').to_owned();
    let uses = uses.split(',').map(plain).filter(|used| used != "-");
    let level = level
        .parse()
        .unwrap_or_else(|_| panic!("level is not a number: {line}"));
    (
        plain(name),
        Row {
            level,
            uses: uses.collect(),
        },
    )
}
