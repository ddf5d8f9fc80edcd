//! Fuzzes the agent's messages: module messages in blocks, and messages between the two members of a payment channel.

mod modules;
mod pair;

use crate::Input;

const MODULES: usize = 0;

pub fn run(input: &Input) {
    if input.variant == MODULES as u64 {
        modules::run(&input.steps);
    } else {
        pair::run(&input.steps);
    }
}

pub fn seeds() -> Vec<Input> {
    let modules = modules::seeds()
        .into_iter()
        .map(|steps| Input::new(MODULES, steps));
    let pair = pair::seeds()
        .into_iter()
        .map(|steps| Input::new(MODULES + 1, steps));
    modules.chain(pair).collect()
}
