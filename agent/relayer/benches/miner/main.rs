//! What metered service costs: `cargo bench -p relayer --bench miner`.
//!
//! | part | measures | should be |
//! |---|---|---|
//! | `proxy` | requests of 1 KiB a second, signed beforehand, and their time at 30 % of that, when they come evenly and when 64 come at a time; the same through nginx as a plain reverse proxy, if it is installed | a quarter of nginx; 2 ms above it |
//! | `sessions` | a session with 1,000,000 relays, sampled and not: to write them, to start again, to claim them; disk use, payout, memory | a restart in 5 s; 500 MB of memory |
//!
//! Words choose parts: `cargo bench -p relayer --bench miner -- proxy`. The back end, the proxy and the load share the machine.
//! For each request it is told what each of them has used of the processors (nginx is not in that), and where the slowest ones
//! have spent their time: on their way to the back end, where the proxy checks them, or back, where it signs the response.
//! `TMPDIR` says on which disk the files are. Nothing is asserted about time.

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

/// `cargo bench` says `--bench`; whoever builds all targets and runs them wants no minute of load.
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
            // Whatever a part leaves running ends with its runtime.
            threads::runtime("load").block_on(part());
        }
    }
}

/// One line of the table, as soon as it is known.
fn row(what: &str, value: &str, should_be: &str) {
    println!("| {what} | {value} | {should_be} |");
}
