//! Generates the API from `proto` with a compiler written in Rust, so the build does not need `protoc`.

use std::error::Error;
use std::path::{Path, PathBuf};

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
/// Calls that were added to a released service. Their server methods get a default, so that existing implementations still compile.
const ADDED_CALLS: [&str; 6] = [
    "list_findings",
    "pay_checked_invoice",
    "run_once",
    "move_watched",
    "start_watching_multi_ledger",
    "list_watched_multi_ledger",
];
/// Types that can get more fields or variants without breaking Rust clients.
const NON_EXHAUSTIVE: [&str; 4] = [
    "PayCheckedInvoiceRequest",
    "RunOnceRequest",
    "RunOnceRequest.operation",
    "SinglePayment",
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
    for name in NON_EXHAUSTIVE {
        builder = builder.type_attribute(name, "#[non_exhaustive]");
    }
    builder.compile_fds(compiler.file_descriptor_set())?;
    add_default_methods(&out.join("ordain.agent.v1.rs"))
}

/// Adds default methods for `ADDED_CALLS`. The generator's option for default methods is not used, because it would
/// remove the associated stream types of the released traits.
fn add_default_methods(file: &Path) -> Result<(), Box<dyn Error>> {
    let mut code = std::fs::read_to_string(file)?;
    for call in ADDED_CALLS {
        // The leading spaces skip the client's method of the same name, which is declared `pub`.
        let start = code.find(&format!("  async fn {call}("));
        let end = start.and_then(|start| Some(start + code[start..].find(';')?));
        let end = end.ok_or_else(|| format!("no server trait has the method {call}"))?;
        let body = format!(" {{ drop(request); Err(tonic::Status::unimplemented({call:?})) }}");
        code.replace_range(end..=end, &body);
    }
    Ok(std::fs::write(file, code)?)
}
