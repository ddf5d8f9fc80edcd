//! Measures the overhead of metered services: `cargo bench -p relayer --bench miner`.
//!
//! | part | measures | target |
//! |---|---|---|
//! | `proxy` | throughput of pre-signed 1 KiB requests, and latency at 30 % of that rate, evenly paced and in bursts of 64; the same for nginx as a plain reverse proxy, if installed | a quarter of nginx's throughput; 2 ms above its latency |
//! | `sessions` | write, restart and claim times for a session of 1,000,000 relays, with and without sampling; disk usage, payout, memory | restart in 5 s; 500 MB of memory |
//!
//! Arguments select parts: `cargo bench -p relayer --bench miner -- proxy`. The back end, the proxy and the load
//! generator share the machine. The output shows each component's CPU time per request (excluding nginx). It also shows
//! whether the slowest requests spent their time on the request path, where the proxy verifies them, or on the response
//! path, where the proxy signs. `TMPDIR` selects the disk. No timings are asserted.

mod channel;
mod load;
mod proxy;
mod sessions;
mod threads;

use std::pin::Pin;

type Part = (&'static str, fn() -> Pin<Box<dyn Future<Output = ()>>>);

const PARTS: [Part; 2] = [
    ("proxy", || Box::pin(proxy::run())),
    ("sessions", || Box::pin(sessions::run())),
];

/// Runs only with `--bench`, which `cargo bench` passes, so that running all targets does not start a minute of load.
fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if !arguments.iter().any(|argument| argument == "--bench") {
        return;
    }
    let chosen: Vec<_> = arguments
        .iter()
        .filter(|argument| !argument.starts_with('-'))
        .collect();
    println!("| measured | value | should be |\n|---|---|---|");
    for (name, part) in PARTS {
        if chosen.is_empty() || chosen.iter().any(|word| *word == name) {
            // Dropping the runtime stops any tasks that the part left running.
            threads::runtime("load").block_on(part());
        }
    }
}

/// Prints one table row.
fn row(what: &str, value: &str, should_be: &str) {
    println!("| {what} | {value} | {should_be} |");
}
