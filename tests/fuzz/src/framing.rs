//! gRPC framing. Each step is a DATA frame, padded with `number` zeros. The variant is the message size limit.

use std::convert::Infallible;
use std::sync::LazyLock;

use bytes::Bytes;
use http_body_util::StreamBody;
use hyper::body::Frame;
use orderer::codec::budget::LARGE_BYTES_MIN;
use orderer::codec::{MessageStream, ReceiveBudget, framed};
use tokio::runtime::{Builder, Runtime};

use crate::{Input, Step};

/// The default of `General.MaxRecvMsgSize`.
const LIMIT_MAX: u64 = 100 << 20;
/// Maximum total padding across all frames.
const PADDING_MAX: usize = 3 * LARGE_BYTES_MIN;
const BATCH_COUNT_MAX: usize = 3;

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());

pub fn run(input: &Input) {
    let (limit, mut padding_left) = (input.variant.min(LIMIT_MAX) as usize, PADDING_MAX);
    let pad = |step: &Step| {
        let padding = step.number.min(padding_left as u64) as usize;
        padding_left -= padding;
        Bytes::from([&step.data[..], &vec![0; padding]].concat())
    };
    let chunks: Vec<_> = input.steps.iter().map(pad).collect();
    let body = chunks.concat();
    let mut expected = split(&body, limit);

    let frames = chunks
        .into_iter()
        .map(|chunk| Ok::<_, Infallible>(Frame::data(chunk)));
    let frames = StreamBody::new(futures::stream::iter(frames));
    let mut stream = MessageStream::new(frames, limit, ReceiveBudget::default());
    // Zero padding outside a message consists of many empty messages, so only the first batches are compared.
    for _ in 0..32 {
        let mut batch = Vec::new();
        let result = RUNTIME.block_on(stream.next_batch(&mut batch, BATCH_COUNT_MAX, 1000));
        assert!(batch.len() <= BATCH_COUNT_MAX);
        for message in &batch {
            assert_eq!(expected.next(), Some(Some(&message[..])));
        }
        if result.is_err() || batch.is_empty() {
            return assert_eq!(expected.next(), result.err().map(|_| None));
        }
    }
}

/// The reference implementation. Yields `None` for an invalid frame.
fn split(mut body: &[u8], limit: usize) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || {
        (!body.is_empty()).then(|| {
            let (&[flag, length @ ..], rest) = body.split_first_chunk::<5>()?;
            let (message, rest) = rest.split_at_checked(u32::from_be_bytes(length) as usize)?;
            body = rest;
            (flag == 0 && message.len() <= limit).then_some(message)
        })
    })
}

pub fn seeds() -> Vec<Input> {
    let small = [framed(b"first"), framed(b""), framed(&[7; 1200]), framed(b"last")].concat();
    let chunked = |size| {
        Input::new(
            2000,
            small
                .chunks(size)
                .take(20)
                .map(|chunk| Step::new(0, chunk.to_vec())),
        )
    };
    let large = framed(&vec![0; LARGE_BYTES_MIN + 1]).slice(..6);
    let half = LARGE_BYTES_MIN as u64 / 2;
    let large = [
        Step::new(0, framed(b"before")),
        Step::new(0, large).number(half),
        Step::new(0, "").number(half),
        Step::new(0, framed(b"after")),
    ];
    vec![
        chunked(3),
        chunked(100),
        chunked(2000),
        Input::new(1 << 20, large),
    ]
}
