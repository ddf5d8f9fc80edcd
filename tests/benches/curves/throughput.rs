//! Measures throughput with persistent streams and with a stream per envelope.

use client::load::LoadSpec;
use tests::fixture::candidate::Candidate;

use super::plot::{Axis, Line, Panel, draw};
use super::{Options, lines, load, row};

/// Number of persistent streams or, with a stream per envelope, of envelopes in flight.
const STEPS: [u32; 5] = [1, 4, 16, 64, 256];
/// Envelopes in flight per persistent stream.
const IN_FLIGHT: usize = 32;
/// Number of connections used when each envelope has its own stream.
const CONNECTIONS: usize = 4;

/// Number of persistent streams that is typical of a busy node, and low enough for each read to return several
/// envelopes.
pub(crate) const USUAL_STREAMS: u32 = 16;

/// Returns each candidate's envelopes per second with the usual number of persistent streams.
pub(crate) async fn run(options: &Options, candidates: &[Candidate]) -> Vec<u32> {
    let long = |streams| LoadSpec {
        streams,
        in_flight_max: IN_FLIGHT,
        ..load()
    };
    let long = sweep(options, candidates, "long streams", long).await;
    let single = |in_flight: usize| LoadSpec {
        one_by_one: true,
        streams: in_flight.min(CONNECTIONS),
        in_flight_max: in_flight.div_ceil(CONNECTIONS),
        ..load()
    };
    let single = sweep(options, candidates, "unanswered, a stream for each", single).await;
    let rates_at_usual = long.iter().map(at_usual_streams).collect();
    // Both panels share the axis, so that they can be compared.
    let rates = Axis::from_zero(
        "envelopes a second",
        long.iter().chain(&single).flat_map(Line::values),
    );
    let steps = |title| Axis::at(title, STEPS.map(f64::from).to_vec());
    let panels = [
        Panel {
            title: format!("Long streams, {IN_FLIGHT} unanswered envelopes each"),
            x: steps("streams"),
            y: rates.clone(),
            lines: long,
        },
        Panel {
            title: "A stream for each envelope".to_owned(),
            x: steps("unanswered envelopes"),
            y: rates,
            lines: single,
        },
    ];
    let title = format!("Throughput of {}", options.nodes());
    draw(&options.folder.join("throughput.svg"), &title, &panels);
    rates_at_usual
}

/// Measures all candidates in turn at each step.
async fn sweep(
    options: &Options,
    candidates: &[Candidate],
    what: &str,
    load: impl Fn(usize) -> LoadSpec,
) -> Vec<Line> {
    let mut lines = lines(candidates);
    for step in STEPS {
        for (candidate, line) in candidates.iter().zip(&mut lines) {
            let figures = candidate.measure(&load(step as usize), options.timeout()).await;
            row(&candidate.name, &format!("{step} {what}"), &figures);
            line.points.push((f64::from(step), figures.rate));
        }
    }
    lines
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate is above 0 and far below 2^32"
)]
fn at_usual_streams(line: &Line) -> u32 {
    let mut runs = STEPS.iter().zip(line.values());
    let usual = runs.find(|(streams, _)| **streams == USUAL_STREAMS);
    usual.expect("one of the steps").1 as u32
}
