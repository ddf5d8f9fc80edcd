//! The `ordain-agent` binary with the built-in modules.

use std::process::ExitCode;

use services::modules::Rules;

fn main() -> ExitCode {
    ordain_agent::run(&Rules::default())
}
