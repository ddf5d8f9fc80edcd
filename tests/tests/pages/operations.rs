//! Runs the commands of `docs/operating/operations.md` verbatim against a quickstart node.

use tests::fixture::page::{self, Shell};

#[test]
fn page_commands_show_a_node_as_documented() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    let steps = page::read("operating/operations.md");
    let printed: String = steps.iter().map(|step| shell.step(step)).collect();
    for text in ["all well: 1 of 1 node ready", "ready, with 1 channel"] {
        assert!(printed.contains(text), "no {text:?} in:\n{printed}");
    }
}
