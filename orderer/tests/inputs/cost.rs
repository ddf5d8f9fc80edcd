//! Bounds the memory and CPU time that an input can cost (`docs/spec/limits.md`).
//!
//! Every field of each sample is inflated in every [`Shape`] to a small size. The most expensive inputs of each shape are
//! then inflated up to the size limits. `ORDAIN_ENTRY=BftForward` selects one entry point. With
//! `ORDAIN_SECONDS`, no further entry point is started after that time, and `ORDAIN_SEED` chooses the first one.

use std::fmt::Debug;
use std::hint::black_box;
use std::str::FromStr;
use std::time::{Duration, Instant};

use configtx::limits::UPDATE_SIGNED_BYTES_MAX;
use peak_alloc::PeakAlloc;
use protos::hash::Sha256;
use protos::limits::Field;
use rustix::time::{ClockId, clock_gettime};

use crate::entry_points::EntryPoint;
use crate::fields::{Path, UNKNOWN, distinct_fields, element, paths, replace, varint};
use crate::node::{FAULTY, Node};

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

/// Peak heap growth per input byte, and an allowance for the element counts that any input may have.
const MEMORY_FACTOR: usize = 16;
const MEMORY_ALLOWANCE: usize = 64 << 20;
/// CPU time, in passes over the input. A pass hashes the input and reads it as two-byte fields.
const PASSES: u32 = 30;
/// A vote verifies the signatures of an update twice. The third time is a margin for the noise of the measurement.
const HASHED_BYTES_ALLOWANCE: usize = 3 * UPDATE_SIGNED_BYTES_MAX;

const PROBE_BYTES: usize = 250_000;
const MIB: usize = 1 << 20;

#[derive(Clone, Copy, Debug)]
enum Shape {
    /// One long value, which is also valid text and a valid packed list.
    Long,
    EmptyCopies,
    /// Empty copies that alternate with unknown fields.
    Alternating,
    /// Alternating copies and then one with the wrong wire type, so that a strict decoder fails as late as possible.
    MistypedLast,
    /// Copies with distinct keys that keep only the nested messages.
    Skeletons,
    /// Distinct whole copies next to a large first field, for costs that are the product of two sizes.
    CopiesAndBallast,
}

impl Shape {
    const ALL: [Self; 6] = [
        Self::Skeletons,
        Self::CopiesAndBallast,
        Self::Long,
        Self::EmptyCopies,
        Self::Alternating,
        Self::MistypedLast,
    ];

    fn inflate(self, field: Field<'_>, bytes: usize) -> Vec<u8> {
        let (number, content) = (field.number, field.content.unwrap_or_default());
        let empty = field.content.map_or(varint(number, 0), |_| element(number, &[]));
        let repeat = |unit: Vec<u8>| unit.repeat(bytes / unit.len());
        let distinct = |content: &[u8], key: u32| {
            let copy = |index: usize| {
                element(
                    number,
                    &[content, &element(key, format!("g{index:06x}").as_bytes())].concat(),
                )
            };
            (0..bytes / copy(0).len()).map(copy).collect::<Vec<_>>().concat()
        };
        let added = match self {
            Self::Long => return element(number, &vec![1; bytes]),
            Self::EmptyCopies => repeat(empty),
            Self::Alternating => repeat([empty, varint(UNKNOWN, 0)].concat()),
            Self::MistypedLast => {
                let mistyped = field.content.map_or(element(number, &[]), |_| varint(number, 0));
                return [Self::Alternating.inflate(field, bytes), mistyped].concat();
            }
            Self::Skeletons => distinct(&skeleton(content, 3), 1),
            Self::CopiesAndBallast => distinct(content, UNKNOWN),
        };
        [&added, field.encoded].concat()
    }
}

fn skeleton(message: &[u8], levels: usize) -> Vec<u8> {
    let nested = distinct_fields(message).into_iter().filter_map(|field| {
        let content = field
            .content
            .filter(|content| levels > 0 && !distinct_fields(content).is_empty())?;
        Some(element(field.number, &skeleton(content, levels - 1)))
    });
    nested.flatten().collect()
}

#[derive(Clone)]
struct Case<'a> {
    sample: &'a [u8],
    path: Path,
    shape: Shape,
}

impl Case<'_> {
    /// Returns an input of slightly less than `bytes` bytes.
    fn input(&self, bytes: usize) -> Vec<u8> {
        let (mut sample, mut added) = (self.sample.to_vec(), bytes - self.sample.len() - 1000);
        if matches!(self.shape, Shape::CopiesAndBallast)
            && let [parent @ .., 2..=u32::MAX] = &self.path[..]
        {
            added /= 2;
            let ballast = element(UNKNOWN, &vec![0; added]);
            let grow = |first: Field<'_>| {
                first.content.map_or(first.encoded.to_vec(), |content| {
                    element(1, &[content, &ballast].concat())
                })
            };
            sample = replace(&sample, &[parent, &[1]].concat(), &FAULTY, &grow);
        }
        replace(&sample, &self.path, &FAULTY, &|field| {
            self.shape.inflate(field, added)
        })
    }
}

#[derive(Clone, Copy)]
struct Cost {
    memory: usize,
    time: Duration,
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap()
}

/// Returns the CPU time that this machine and build may spend on an input of a given size.
fn calibrate() -> impl Fn(usize) -> Duration {
    let (input, start) = (element(1, &[]).repeat(8 * MIB), cpu_time());
    black_box(Sha256::digest(&input));
    let hash = cpu_time().saturating_sub(start);
    black_box(protos::limits::check_elements(&input, 1, input.len() / 2 - 1)).unwrap_err();
    let pass = cpu_time().saturating_sub(start);
    let scale = |time: Duration, bytes: usize| time / 16 * u32::try_from(bytes.div_ceil(MIB)).unwrap();
    move |bytes| scale(hash, HASHED_BYTES_ALLOWANCE) + scale(pass, bytes) * PASSES
}

struct Meter<'a> {
    entry: EntryPoint,
    node: Node,
    /// Input bytes since the node was started.
    sent: usize,
    time_max: &'a dyn Fn(usize) -> Duration,
}

impl Meter<'_> {
    async fn measure(&mut self, case: &Case<'_>, bytes: usize) -> Cost {
        // A chain without a leader orders nothing, and would ignore further inputs once its queues are full.
        // A BFT chain also skips the checks for a request that it already holds, and most variants are the same request.
        if self.sent > 8 * MIB || matches!(self.entry, EntryPoint::BftForward) {
            self.node.manager.halt().await;
            (self.node, self.sent) = (Node::start().await, 0);
        }
        self.sent += bytes;
        let input = case.input(bytes);
        HEAP.reset_peak_usage();
        let (bytes, heap, start) = (input.len(), HEAP.current_usage(), cpu_time());
        self.entry.send(&self.node, input.into()).await;
        let (memory, time) = (
            HEAP.peak_usage().saturating_sub(heap),
            cpu_time().saturating_sub(start),
        );
        let (memory_max, time_max) = (MEMORY_ALLOWANCE + MEMORY_FACTOR * bytes, (self.time_max)(bytes));
        let report = format!(
            "{:?}, {:?} at {:?}, {bytes} bytes: {} of {} MiB, {} of {} ms",
            self.entry,
            case.shape,
            case.path,
            memory / MIB,
            memory_max / MIB,
            time.as_millis(),
            time_max.as_millis()
        );
        assert!(memory <= memory_max && time <= time_max, "{report}");
        if bytes > PROBE_BYTES {
            println!("{report}");
        }
        tokio::time::sleep(8 * time).await; // refills the sender's CPU budget
        Cost { memory, time }
    }

    /// Measures all cases, and returns the `count` most expensive ones in memory and the `count` in time.
    async fn worst<'c>(&mut self, cases: Vec<Case<'c>>, bytes: usize, count: usize) -> Vec<Case<'c>> {
        let mut costs = Vec::new();
        for case in cases {
            costs.push((self.measure(&case, bytes).await, case));
        }
        costs.sort_by_key(|(cost, _)| cost.time);
        let mut worst = costs.split_off(costs.len().saturating_sub(count));
        costs.sort_by_key(|(cost, _)| cost.memory);
        worst.extend(costs.into_iter().rev().take(count));
        worst.into_iter().map(|(_, case)| case).collect()
    }

    async fn search(&mut self) {
        let (processed_max, received_max) = self.entry.limits(&self.node.voter);
        let (samples, mut finalists) = (self.entry.samples(&self.node.voter), Vec::new());
        for shape in Shape::ALL {
            let cases = samples.iter().flat_map(|(sample, levels)| {
                paths(sample, *levels)
                    .into_iter()
                    .map(move |path| Case { sample, path, shape })
            });
            let cases = self.worst(cases.collect(), PROBE_BYTES, 3).await;
            finalists.extend(self.worst(cases, processed_max.min(MIB), 1).await);
        }
        let finalists = self.worst(finalists, processed_max, 1).await;
        if received_max > processed_max {
            self.worst(finalists, received_max, 0).await;
        }
        self.node.manager.halt().await;
    }
}

fn variable<T: FromStr<Err: Debug>>(name: &str) -> Option<T> {
    Some(std::env::var(name).ok()?.parse().expect(name))
}

#[tokio::test(start_paused = true)]
#[ignore = "takes minutes, and measures the whole process, so it must run alone"]
async fn cost_per_input_byte_is_bounded_at_every_entry_point() {
    let (time_max, selected) = (&calibrate(), std::env::var("ORDAIN_ENTRY").unwrap_or_default());
    let mut entries = EntryPoint::ALL.to_vec();
    entries.retain(|entry| format!("{entry:?}").contains(&selected));
    assert!(!entries.is_empty(), "no entry point is named {selected}");
    let first = variable("ORDAIN_SEED").unwrap_or(0) % entries.len();
    entries.rotate_left(first);
    let (started, duration) = (
        Instant::now(),
        variable("ORDAIN_SECONDS").map(Duration::from_secs),
    );
    for entry in entries {
        let node = Node::start().await;
        Meter {
            entry,
            node,
            sent: 0,
            time_max,
        }
        .search()
        .await;
        if duration.is_some_and(|duration| started.elapsed() >= duration) {
            println!("stopping after {entry:?}, because ORDAIN_SECONDS have passed");
            break;
        }
    }
}
