//! Runs the commands of `docs/reference/operations-api.md` verbatim against a quickstart node.

use tests::fixture::page::{self, Shell};

#[test]
fn page_commands_show_a_node_as_documented() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    for step in page::read("reference/operations-api.md") {
        shell.step(&step);
    }
}
