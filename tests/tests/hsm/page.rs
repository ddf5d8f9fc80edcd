//! Runs the SoftHSM recipe of `docs/operating/hsm.md`, and orders an envelope with that key.

use tests::fixture::page::{self, Shell, Step};
use tests::fixture::ports;

use crate::softhsm::{DEBIAN_LIBRARY, SoftHsm};

const START_AND_ORDER: &str = "
orderer 2> orderer.log &
cd ..
ordain channel join
echo hello | ordain broadcast --acknowledge committed
";

#[test]
fn softhsm_recipe_gives_a_node_that_orders() {
    let hsm = SoftHsm::without_token();
    let folder = tempfile::tempdir().expect("a temporary folder should be created");
    let mut shell = Shell::start(folder.path(), &[("SOFTHSM2_CONF", hsm.path("softhsm2.conf"))]);
    let unchecked = |command| Step {
        command,
        output: None,
    };
    shell.step(&unchecked(format!(
        "ordain network init net --nodes 127.0.0.1:{} && cd net/orderer1",
        ports::free()
    )));
    for mut step in page::read("operating/hsm.md") {
        step.command = step.command.replace(DEBIAN_LIBRARY, hsm.library());
        shell.step(&step);
    }
    shell.step(&unchecked(START_AND_ORDER.to_owned()));
}
