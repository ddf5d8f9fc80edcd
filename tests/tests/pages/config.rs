//! Runs the commands of `docs/operating/config.md` verbatim against a quickstart node.

use tests::fixture::page::{self, Shell};

#[test]
fn page_commands_change_a_channel_as_documented() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    for step in page::read("operating/config.md") {
        shell.step(&step);
    }
}
