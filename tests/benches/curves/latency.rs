//! Measures the latency from submission to block at a fixed rate.

use client::load::LoadSpec;
use tests::fixture::candidate::{Candidate, NO_TIME_LIMIT};

use super::plot::{Axis, HORIZONTAL_TICKS_MAX, Line, Panel, VERTICAL_TICKS_MAX, draw};
use super::throughput::USUAL_STREAMS;
use super::{Options, lines, load, row};

/// Load levels, in percent of the maximum throughput with the same number of streams.
const SHARES: [u32; 6] = [10, 30, 50, 70, 80, 90];
/// Runs per load level. The median is used, because background activity may disturb a single run.
const RUNS: usize = 3;

pub(crate) async fn run(options: &Options, candidates: &[Candidate], rates: &[u32]) {
    let (mut medians, mut tails) = (lines(candidates), lines(candidates));
    for share in SHARES {
        for (index, (candidate, highest)) in candidates.iter().zip(rates).enumerate() {
            let rate = (highest / 100 * share).max(1);
            let load = LoadSpec {
                rate: Some(rate),
                envelopes: rate as usize * options.seconds as usize,
                streams: USUAL_STREAMS as usize,
                ..load()
            };
            let mut runs = Vec::new();
            for _ in 0..RUNS {
                runs.push(candidate.measure(&load, NO_TIME_LIMIT).await);
            }
            runs.sort_by(|one, other| one.p50_ms.total_cmp(&other.p50_ms));
            let figures = runs.swap_remove(RUNS / 2);
            let label = format!("{share} % of the throughput with {USUAL_STREAMS} streams");
            row(&candidate.name, &label, &figures);
            medians[index].points.push((f64::from(rate), figures.p50_ms));
            tails[index].points.push((f64::from(rate), figures.p99_ms));
        }
    }
    let loads = medians
        .iter()
        .flat_map(|line| &line.points)
        .map(|(load, _)| *load);
    let loads = Axis::spanning("load, envelopes a second", HORIZONTAL_TICKS_MAX, loads);
    let times = Axis::spanning(
        "time into a block, milliseconds",
        VERTICAL_TICKS_MAX,
        medians.iter().chain(&tails).flat_map(Line::values),
    );
    let panel = |title: &str, lines| Panel {
        title: title.to_owned(),
        x: loads.clone(),
        y: times.clone(),
        lines,
    };
    let panels = [panel("Median", medians), panel("99th percentile", tails)];
    let title = format!("Latency of {}", options.nodes());
    draw(&options.folder.join("latency.svg"), &title, &panels);
}
