//! `orderer quickstart`, implemented by the `devnet` crate with nodes that run this binary.

#[cfg(test)]
mod tests;

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;

use devnet::Ports;
use devnet::node::STOP_TIMEOUT;
pub use devnet::quickstart::Arguments;

use crate::config::{Config, Environment};
use crate::server::shutdown;

// A node must have time to shut down gracefully before it is killed.
const _: () = assert!(shutdown::TIMEOUT.as_secs() < STOP_TIMEOUT.as_secs());

/// Runs the network until it is interrupted. With `--exit`, stops when the load has finished.
pub fn run(arguments: &Arguments) -> ExitCode {
    devnet::quickstart::run(arguments, read_ports)
}

fn read_ports(file: &Path, text: Option<&str>) -> Result<Ports, Box<dyn Error + Send + Sync>> {
    let environment = Environment::new();
    let config = match text {
        Some(text) => Config::parse(file, text, &environment)?,
        None => Config::read(file, &environment)?,
    };
    Ok(Ports {
        general: config.general.listen.port,
        admin: config.admin.listen.port,
        operations: config.operations.listen.port,
    })
}
