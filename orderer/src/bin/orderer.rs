//! The `orderer` binary.

use std::process::ExitCode;

/// glibc's allocator retains the peak use of each of its arenas, so a node's memory would grow for hours.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    orderer::run()
}
