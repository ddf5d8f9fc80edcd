//! Signs all envelopes on all cores, before the clock starts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use protos::peer_data;
use tokio::task::JoinError;

use crate::{LoadSpec, Progress};

/// Fills the payload of the envelope with the given index.
pub(crate) type FillPayload = fn(usize, &mut [u8]);

/// Returns the signed envelopes and the signing time. The list is empty if the run was stopped.
pub(crate) async fn envelopes(
    spec: &LoadSpec,
    progress: &Arc<Progress>,
    fill: FillPayload,
) -> Result<(Vec<Bytes>, Duration), JoinError> {
    let started_at = Instant::now();
    let (spec, progress) = (spec.clone(), progress.clone());
    // Sign on a blocking thread so that the runtime can still handle signals.
    let signed = tokio::task::spawn_blocking(move || sign(&spec, &progress, fill)).await?;
    Ok((signed, started_at.elapsed()))
}

fn sign(spec: &LoadSpec, progress: &Progress, fill: FillPayload) -> Vec<Bytes> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut envelopes = vec![Bytes::new(); spec.envelopes];
    let share = spec.envelopes.div_ceil(threads);
    std::thread::scope(|scope| {
        for (part, slots) in envelopes.chunks_mut(share).enumerate() {
            scope.spawn(move || {
                for (index, slot) in (part * share..).zip(slots) {
                    if progress.is_stopped() {
                        return;
                    }
                    *slot = envelope(spec, index, fill);
                    progress.signed.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    });
    if progress.is_stopped() {
        envelopes.clear();
    }
    envelopes
}

fn envelope(spec: &LoadSpec, index: usize, fill: FillPayload) -> Bytes {
    let data = data(spec.payload_bytes, index, fill);
    spec.signers[index % spec.signers.len()].transaction(data).bytes
}

/// Returns data that Fabric's peers survive. Its wrapper counts towards `bytes`.
fn data(bytes: usize, index: usize, fill: FillPayload) -> Bytes {
    let fits = |content_bytes: &usize| peer_data::wrapped_len(*content_bytes) <= bytes;
    let mut content = vec![0; (0..bytes).rev().find(fits).unwrap_or(0)];
    fill(index, &mut content);
    peer_data::wrap(&content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_harmless_to_peers_and_has_the_requested_size() {
        for (requested, bytes) in [(0, 9), (9, 9), (10, 10), (137, 136), (256, 256), (1024, 1024)] {
            let data = data(requested, 0, |_, payload| rand::fill(payload));
            assert!(!peer_data::is_fatal(&data), "{requested}");
            assert_eq!(data.len(), bytes);
        }
    }
}
