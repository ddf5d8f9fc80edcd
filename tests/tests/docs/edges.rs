//! Compares the "Crate dependencies" table of `docs/architecture.md` with the output of `cargo metadata`.
//!
//! Both undocumented edges and documented edges that no longer exist are errors. Dev-dependencies and
//! build-dependencies are ignored.
//!
//! The modules of `orderer` and `ordain` are checked too. Their edges are the `crate::` and `super::` paths in the sources.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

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
    let found = module_edges(source.as_std_path(), "");
    assert_eq!(found, edges_in(&rows), "found, and in the document");
    assert_lower(&rows);
}

#[test]
fn ordain_modules_use_only_lower_levels() {
    let metadata = workspace();
    let source = metadata.workspace_root.join("tools/ordain/src");
    let rows = rows_under("\n### Modules of `ordain`\n", &document(&metadata));
    let mut levels = BTreeMap::new();
    for (names, row) in rows {
        levels.extend(names.split("`, `").map(|name| (name.to_owned(), row.level)));
    }
    assert_eq!(
        folders_in(source.as_std_path()),
        levels.keys().cloned().collect(),
        "found, and in the document"
    );
    for (user, target) in module_edges(source.as_std_path(), "") {
        assert!(
            levels[&target] < levels[&user],
            "{user} uses {target}, which is not below it"
        );
    }
}

#[test]
fn ordain_subcommands_form_no_cycle() {
    let source = workspace().workspace_root.join("tools/ordain/src");
    for command in ["channel", "config", "network"] {
        let mut edges = module_edges(source.as_std_path(), command);
        assert!(!edges.is_empty(), "{command}");
        while !edges.is_empty() {
            let before = edges.clone();
            edges.retain(|(_, target)| before.iter().any(|(user, _)| user == target));
            assert!(
                edges.len() < before.len(),
                "{command} has a cycle among {edges:?}"
            );
        }
    }
}

/// Returns the modules in a directory.
fn folders_in(source: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(source).expect("the sources");
    let stems = entries.map(|entry| {
        let path = entry.expect("the folder entry should be readable").path();
        path.file_stem().expect("a name").to_string_lossy().into_owned()
    });
    stems
        .filter(|stem| !["lib", "main", "mod", "bin", "testing"].contains(&stem.as_str()))
        .collect()
}

#[test]
fn running_node_uses_only_the_deliver_client_of_the_tools() {
    let source = workspace().workspace_root.join("orderer/src");
    let source = source.as_std_path();
    let mut running = folders_in(source);
    running.retain(|folder| !["quickstart", "tools"].contains(&folder.as_str()));
    let code = running
        .iter()
        .flat_map(|folder| code_of(source, folder).into_values());
    let used: BTreeSet<_> = code.flat_map(|text| tool_modules(&text)).collect();
    let allowed = ["sdk::connection", "sdk::deliver", "sdk::envelope", "sdk::history"];
    assert_eq!(used, allowed.map(str::to_owned).into());
}

/// Returns the first two segments of each path that starts with a crate of the tools.
fn tool_modules(code: &str) -> Vec<String> {
    let paths = code.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
    let modules = paths.filter_map(|path| {
        let (name, rest) = path.trim_prefix("::").split_once("::")?;
        let is_local = name == "client" && code.contains("mod client;");
        let is_tool = ["sdk", "client", "devnet"].contains(&name) && !is_local;
        is_tool.then(|| format!("{name}::{}", rest.split("::").next().unwrap_or_default()))
    });
    modules.collect()
}

#[test]
fn server_kit_depends_on_no_configs_or_tools() {
    let metadata = workspace();
    let folder = metadata.workspace_root.join("server-kit");
    let mut packages = metadata.workspace_packages();
    packages.retain(|package| package.manifest_path.starts_with(&folder));
    let is_inside = |name: &String| packages.iter().any(|package| *package.name == *name);
    let edges = edges_of(&metadata).into_iter();
    let outward = edges.filter(|(user, used)| is_inside(user) && !is_inside(used));
    let used: BTreeSet<_> = outward.map(|(_, used)| used).collect();
    assert_eq!(used, ["identity", "protos"].map(str::to_owned).into());
}

/// Returns the dependencies between the children of the module `parent`, which is empty for the crate's root.
fn module_edges(source: &Path, parent: &str) -> Edges {
    let parent = source.join(parent);
    let children = folders_in(&parent);
    let mut edges = Edges::new();
    for child in &children {
        for (file, code) in code_of(&parent, child) {
            let items: Vec<_> = paths_in(&code)
                .iter()
                .map(|path| resolve(source, &file, path))
                .collect();
            let is_used = |other: &&String| {
                *other != child && items.iter().any(|item| item.starts_with(parent.join(other)))
            };
            edges.extend(
                children
                    .iter()
                    .filter(is_used)
                    .map(|other| (child.clone(), other.clone())),
            );
        }
    }
    edges
}

/// Returns the paths that begin with `crate` or `super`, with one path for each name in braces.
fn paths_in(code: &str) -> Vec<String> {
    let is_end = |letter: char| !letter.is_alphanumeric() && !"_:".contains(letter);
    let starts = code.match_indices("crate::").chain(code.match_indices("super::"));
    let mut paths = Vec::new();
    for (start, _) in starts.filter(|(start, _)| !code[..*start].ends_with("::")) {
        let rest = &code[start..];
        let (prefix, rest) = rest.split_at(rest.find(is_end).unwrap_or(rest.len()));
        let list = rest
            .strip_prefix('{')
            .and_then(|rest| rest.split('}').next())
            .unwrap_or_default();
        assert!(
            !list.contains('{'),
            "{prefix}: this test cannot read nested braces"
        );
        let names = list
            .split(',')
            .map(|name| name.split_whitespace().next().unwrap_or_default());
        paths.extend(names.map(|name| format!("{prefix}{name}")));
    }
    paths
}

/// Converts a Rust `path` in `file` to a location below `source`.
fn resolve(source: &Path, file: &Path, path: &str) -> PathBuf {
    let mut item = file.with_extension("");
    if item.ends_with("mod") {
        item.pop();
    }
    for segment in path.split("::") {
        match segment {
            "crate" => source.clone_into(&mut item),
            "super" => assert!(item.pop()),
            name => item.push(name),
        }
    }
    item
}

/// The files of a module, without tests and comments.
fn code_of(source: &Path, module: &str) -> BTreeMap<PathBuf, String> {
    let mut paths = vec![source.join(module), source.join(format!("{module}.rs"))];
    let mut code = BTreeMap::new();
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
            code.insert(path, lines.collect::<Vec<_>>().join("\n"));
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
