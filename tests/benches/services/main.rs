//! Benchmarks of the agent's services (`agent/services`): `cargo bench -p tests --bench services`.
//!
//! | part | measures | target |
//! |---|---|---|
//! | `payments` | payments per second between two members, where queued payments share the next state | 50,000 |
//! | `states` | states per second over 100 payment channels, each signed, verified and durable on both sides | 5,000 |
//! | `publish` | 99th percentile until a published state is durable, for 1,000 payment channels with 10 states per second each | 10 ms |
//! | `fold` | messages per second from disk, with two signatures each; cost of a message that belongs to no module | 8,000; 5 us |
//! | `guard` | an agent with 10,000 guarded payment channels: start, memory, cost of a block | 2 s; 300 MB; same as with no channels |
//!
//! Arguments select parts: `cargo bench -p tests --bench services -- fold guard`. Each part takes tens of seconds.
//!
//! The targets assume two CPUs shared by the agents, the node and the load. On a larger machine, prefix the command
//! with `taskset -c 0,1`. `TMPDIR` selects the disk; on an in-memory file system, syncs cost nothing. No timing is
//! asserted.

mod fold;
mod guard;
mod pair;
mod payments;
mod publish;

use std::pin::Pin;
use std::time::Duration;

use services::member::Member;
use tests::fixture::cpu;
use tests::fixture::members::{Members, set_up};
use tokio::runtime::Runtime;

type Part = (&'static str, fn() -> Pin<Box<dyn Future<Output = ()>>>);

const PARTS: [Part; 5] = [
    ("payments", || Box::pin(payments::payments())),
    ("states", || Box::pin(payments::states())),
    ("publish", || Box::pin(publish::run())),
    ("fold", || Box::pin(fold::run())),
    ("guard", || Box::pin(guard::run())),
];

/// `cargo bench` passes `--bench`. Without that flag, as under `cargo test --all-targets`, the benchmark is skipped.
fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if !arguments.iter().any(|argument| argument == "--bench") {
        return;
    }
    let chosen: Vec<_> = arguments
        .iter()
        .filter(|argument| !argument.starts_with('-'))
        .collect();
    for word in &chosen {
        let is_part = PARTS.iter().any(|(name, _)| name == word);
        assert!(
            is_part,
            "unknown part {word:?}; see the list at the top of this file"
        );
    }
    println!("| measured | value | should be |\n|---|---|---|");
    for (name, part) in PARTS {
        if chosen.is_empty() || chosen.iter().any(|word| *word == name) {
            // Each part has its own runtime, so that any tasks that the part leaves running are stopped.
            let runtime = Runtime::new().expect("the runtime should start");
            runtime.block_on(part());
        }
    }
    row("load average at the end", &cpu::load_average(), "");
}

/// Prints one table row as soon as it is measured.
fn row(what: &str, value: &str, should_be: &str) {
    println!("| {what} | {value} | {should_be} |");
}

#[expect(clippy::cast_precision_loss, reason = "counts stay far below 2^52")]
fn per_second(count: u64, time: Duration) -> f64 {
    count as f64 / time.as_secs_f64()
}

/// Starts a channel with its setup, and runs the bank's agent in this process.
async fn channel() -> (Members, Member) {
    let mut members = Members::new();
    members.start().await;
    let bank = members.member("bank").await;
    set_up(&members, &bank, &["bank"]).await;
    (members, bank)
}
