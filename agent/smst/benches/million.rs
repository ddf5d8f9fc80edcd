//! Measures the cost of a session with a million leaves: `cargo bench -p smst --bench million`.
#![expect(clippy::disallowed_methods, reason = "the benchmark measures time")]

use std::fs;
use std::time::Instant;

use smst::{Leaf, LeafProof, SumTree};

const LEAVES: u64 = 1_000_000;
const PROOFS: u64 = 1_000;
const VALUE: [u8; 300] = [7; 300];

fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let leaves: Vec<_> = timed("digests of 1,000,000 leaves", || {
        (0..LEAVES)
            .map(|key| Leaf::new(&key.to_be_bytes(), &VALUE, 5))
            .collect()
    });
    let tree = timed("root from digests", || SumTree::build(leaves)).expect("the sum should not overflow");
    let proofs = timed("1,000 proofs", || {
        (0..PROOFS).map(|key| prove(&tree, key)).collect::<Vec<_>>()
    });
    let good = timed("1,000 verdicts", || {
        let good = proofs
            .iter()
            .filter(|(number, proof)| proof.is_good(&tree.root(), *number));
        good.count()
    });
    assert_eq!(good, proofs.len());
}

/// Returns the number and proof of the leaf with this key.
fn prove(tree: &SumTree, key: u64) -> (u64, LeafProof) {
    let key = key.to_be_bytes();
    let number = tree
        .number_of(&Leaf::new(&key, &VALUE, 5).path)
        .expect("the leaf should be in the tree");
    let proof = tree.prove(number).expect("the leaf should be in the tree");
    let (key, value) = (key.to_vec(), VALUE.to_vec());
    (
        number,
        LeafProof {
            key,
            value,
            weight: 5,
            proof,
        },
    )
}

fn timed<T>(name: &str, work: impl FnOnce() -> T) -> T {
    let begin = Instant::now();
    let result = work();
    println!(
        "{name:<30} {:>7.1} ms   peak memory {}",
        begin.elapsed().as_secs_f64() * 1e3,
        peak_memory()
    );
    result
}

/// Returns the peak memory use of this process.
fn peak_memory() -> String {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.map_or_else(|| "unknown".to_owned(), |peak| peak.trim().to_owned())
}
