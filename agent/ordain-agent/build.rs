//! Generates the API from `proto` with a compiler written in Rust, so the build does not need `protoc`.

use std::error::Error;
use std::path::PathBuf;

use protox::Compiler;

/// Modules whose messages the API reuses. The `state` crate already generates their code.
const MODULES: [&str; 7] = [
    "asset",
    "clock",
    "relay",
    "resolution",
    "settlement",
    "setup",
    "swap_channel",
];
/// The API files. The subdirectory keeps their names from colliding with those of the modules.
const API: [&str; 9] = [
    "agent.proto",
    "agent/arbitrator.proto",
    "agent/freshness.proto",
    "agent/modules.proto",
    "agent/relay.proto",
    "agent/snapshots.proto",
    "agent/swaps.proto",
    "agent/votes.proto",
    "agent/watcher.proto",
];
const STATE: &str = "../state/proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=proto");
    println!("cargo::rerun-if-changed={STATE}");
    let mut compiler = Compiler::new(["proto", STATE])?;
    compiler.include_imports(true).include_source_info(true);
    compiler.open_files(API)?;
    for module in MODULES {
        compiler.open_file(format!("{module}.proto"))?;
    }
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    let mut builder = tonic_prost_build::configure().build_transport(false).bytes(".");
    for module in MODULES {
        builder = builder.extern_path(format!(".ordain.{module}"), format!("::services::wire::{module}"));
    }
    Ok(builder.compile_fds(compiler.file_descriptor_set())?)
}
