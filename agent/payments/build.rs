//! Generates the messages in `proto/` with a pure Rust compiler, so the build does not need `protoc`.

use std::error::Error;
use std::fs;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=proto");
    println!("cargo::rerun-if-changed=../state/proto");
    let entries = fs::read_dir("proto")?;
    let mut files = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<Vec<PathBuf>, _>>()?;
    files.sort();
    let mut config = prost_build::Config::new();
    config.bytes(["."]).btree_map(["."]);
    config.extern_path(".ordain.settlement", "::state::wire::settlement");
    // An offer is much larger than the frequent messages.
    config.boxed(".ordain.payments.PairMessage.kind.offer");
    // A state can contain 10,000 plain payments. Without boxing, each would be as large as the largest variant.
    for change in ["add_lock", "settle_lock", "cancel_lock", "open_sub", "settle_sub"] {
        config.boxed(format!(".ordain.payments.Request.change.{change}"));
    }
    config.compile_fds(protox::compile(&files, ["proto", "../state/proto"])?)?;
    Ok(())
}
