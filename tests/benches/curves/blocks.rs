//! Measures the CPU time per block for short and long chains.

use std::iter::successors;

use bytes::Bytes;
use client::genesis::BatchSpec;
use client::load::LoadSpec;
use indicatif::HumanFloatCount;
use tests::fixture::candidate::{self, Figures, NO_TIME_LIMIT, Program};
use tests::fixture::chain;
use tests::fixture::network::{Network, NetworkSpec};

use super::plot::{Axis, Line, Panel, draw};
use super::{Options, load, row};

/// Length of the shortest chain. Each further chain is ten times longer.
const BLOCKS_MIN: u32 = 1000;
/// Number of blocks at the end of each chain that the node orders itself, as a warm-up.
const WARM_UP: u32 = 500;
const MEASURED: u32 = 20_000;
/// Payload size of the single envelope in each block.
const PAYLOAD_BYTES: usize = 16;

pub(crate) async fn run(options: &Options) {
    let lengths = successors(Some(BLOCKS_MIN), |blocks| blocks.checked_mul(10));
    let longest = options.blocks.max(BLOCKS_MIN);
    let lengths: Vec<u32> = lengths.take_while(|blocks| *blocks <= longest).collect();
    let program = Program::ours();
    let mut line = Line::new(&program.name);
    for blocks in &lengths {
        let figures = measure(options, *blocks).await;
        let blocks = f64::from(*blocks);
        let label = format!("a block for each, {} blocks before", HumanFloatCount(blocks));
        row(&program.name, &label, &figures);
        line.points.push((blocks, figures.cpu_us));
    }
    let panel = Panel {
        title: "A small envelope in each block".to_owned(),
        x: Axis::at(
            "blocks in the chain",
            lengths.into_iter().map(f64::from).collect(),
        ),
        y: Axis::from_zero("microseconds for each block", line.values()),
        lines: vec![line],
    };
    draw(
        &options.folder.join("blocks.svg"),
        "CPU time of a block",
        &[panel],
    );
}

/// Benchmarks a new node with a chain of the given length.
async fn measure(options: &Options, blocks: u32) -> Figures {
    let mut network = Network::new(&NetworkSpec {
        key: options.terms.key,
        batch: BatchSpec {
            max_message_count: 1,
            ..BatchSpec::default()
        },
        ..NetworkSpec::default()
    });
    let signer = network.signer();
    let envelope = signer.transaction(Bytes::from_static(&[7; PAYLOAD_BYTES])).bytes;
    let written = u64::from(blocks - WARM_UP);
    chain::write(&network, &network.data_folder(), written, &[envelope]);
    network.node.start();
    let node = network.node.id();
    let name = Program::ours().name;
    let load = |envelopes: u32| LoadSpec {
        targets: vec![network.target()],
        signers: vec![network.signer()],
        envelopes: envelopes as usize,
        payload_bytes: PAYLOAD_BYTES,
        ..load()
    };
    candidate::measure(&name, &load(WARM_UP), &[node], NO_TIME_LIMIT).await;
    candidate::measure(&name, &load(MEASURED), &[node], NO_TIME_LIMIT).await
}
