//! Runs the commands of `docs/applications/recipes.md`.

use tests::fixture::page::{self, Shell};

const LINES_MAX: usize = 19;

#[test]
#[ignore = "needs jq, openssl and python3"]
fn short_recipes_work_as_documented() {
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[]);
    for step in page::read("applications/recipes.md") {
        assert!(step.command.lines().count() <= LINES_MAX, "{}", step.command);
        shell.step(&step);
    }
}
