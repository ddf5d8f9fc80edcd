//! Collects the responses of several providers, without waiting for slow ones that cannot change the result.
//!
//! ```text
//! query ────────────── settled ──────────────────────── end: missing responses do not count
//!     │                   └─ double the wait, adding at least GRACE; skip providers that were late before
//!     └─ not settled: wait for all providers, up to QUERY_TIMEOUT
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use crate::ethereum::rpc::ProviderError;

/// How long to wait for the remaining responses after the result is settled, to detect providers that disagree.
const GRACE: Duration = Duration::from_secs(5);
/// Timeout for a query, including all its calls. A query that times out is split.
const QUERY_TIMEOUT: Duration = Duration::from_mins(5);

/// Providers that did not respond, by index, with the reason.
pub(super) type FailedProviders = BTreeMap<usize, ProviderError>;

/// Returns the providers that did not respond.
pub(super) fn late<T>(responses: &[Result<T, ProviderError>]) -> FailedProviders {
    let responses = responses.iter().enumerate();
    let silences = responses.filter_map(|(index, response)| {
        let failure = response.as_ref().err()?;
        failure.is_silence().then(|| (index, failure.clone()))
    });
    silences.collect()
}

/// Returns all responses, in order. `known` lists providers that were late before. `is_settled` receives the number of
/// missing responses, and returns whether they can no longer change the result. Missing responses are errors, so they
/// never count as agreement.
pub(super) async fn gather<T, F: Future<Output = Result<T, ProviderError>>>(
    questions: Vec<F>,
    known: &FailedProviders,
    is_settled: fn(&[Result<T, ProviderError>], usize) -> bool,
) -> Vec<Result<T, ProviderError>> {
    let begin = Instant::now();
    let mut missing: BTreeSet<usize> = (0..questions.len()).collect();
    let mut responses: Vec<_> = questions
        .iter()
        .map(|_| Err(nothing_within(Duration::ZERO)))
        .collect();
    let asked = questions.into_iter().enumerate();
    let asked = asked.map(|(index, question)| async move { (index, question.await) });
    let mut asked: FuturesUnordered<_> = asked.collect();
    let mut end = begin + QUERY_TIMEOUT;
    while let Ok(Some((index, response))) = timeout_at(end, asked.next()).await {
        responses[index] = response;
        missing.remove(&index);
        if is_settled(&responses, missing.len()) {
            let has_punctual = missing.iter().any(|index| !known.contains_key(index));
            let more = if has_punctual {
                begin.elapsed().max(GRACE)
            } else {
                Duration::ZERO
            };
            end = end.min(Instant::now() + more);
        }
    }
    for index in missing {
        let failure = known.get(&index).cloned();
        responses[index] = Err(failure.unwrap_or_else(|| nothing_within(begin.elapsed())));
    }
    responses
}

fn nothing_within(time: Duration) -> ProviderError {
    ProviderError::Silent(format!("timed out after {}s", time.as_secs()))
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::ethereum::reader::agreement::{is_settled, majority};

    /// Simulates one provider for each `(delay in seconds, response)` pair.
    async fn query(
        responses: &[(u64, u64)],
        known: &FailedProviders,
    ) -> (Vec<Result<u64, ProviderError>>, Duration) {
        let begin = Instant::now();
        let response = |(seconds, response): (u64, u64)| async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<u64, ProviderError>(response)
        };
        let questions: Vec<_> = responses.iter().copied().map(response).collect();
        let responses = gather(questions, known, is_settled).await;
        (responses, begin.elapsed())
    }

    fn seconds(seconds: u64) -> std::ops::Range<Duration> {
        Duration::from_secs(seconds)..Duration::from_secs(seconds + 1)
    }

    #[tokio::test(start_paused = true)]
    async fn slow_provider_is_skipped_once_majority_agrees() {
        let (responses, time) = query(&[(1, 7), (100, 7), (2, 7)], &FailedProviders::new()).await;
        assert!(seconds(7).contains(&time), "{time:?}");
        assert_eq!(responses, [Ok(7), Err(nothing_within(time)), Ok(7)]);
        let known = late(&responses);
        assert_eq!(known.keys().collect::<Vec<_>>(), [&1]);
        // The next query does not wait for the slow provider, whose earlier error is still reported.
        let (again, time) = query(&[(1, 7), (100, 7), (2, 7)], &known).await;
        assert!(seconds(2).contains(&time), "{time:?}");
        assert_eq!(again, responses);
    }

    #[tokio::test(start_paused = true)]
    async fn grace_period_matches_the_time_to_decide() {
        let (responses, time) = query(&[(20, 7), (20, 7), (39, 8)], &FailedProviders::new()).await;
        assert!(seconds(39).contains(&time), "{time:?}");
        assert_eq!(responses, [Ok(7), Ok(7), Ok(8)]);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_provider_is_awaited_when_it_is_decisive() {
        let known = FailedProviders::from([(1, nothing_within(GRACE))]);
        let (responses, time) = query(&[(1, 7), (100, 7), (2, 8)], &known).await;
        assert!(seconds(100).contains(&time), "{time:?}");
        assert_eq!(responses, [Ok(7), Ok(7), Ok(8)]);
    }

    /// This happens, for example, when the other providers refuse the query and it has to be retried differently.
    #[tokio::test(start_paused = true)]
    async fn slow_provider_is_skipped_when_no_majority_is_possible() {
        let responses = [(1, 7), (1, 8), (2, 9), (100, 7)];
        let (responses, time) = query(&responses, &FailedProviders::new()).await;
        assert!(seconds(7).contains(&time), "{time:?}");
        assert_eq!(responses, [Ok(7), Ok(8), Ok(9), Err(nothing_within(time))]);
    }

    #[tokio::test(start_paused = true)]
    async fn query_times_out_without_trusting_a_single_provider() {
        let (responses, time) = query(&[(1, 7), (9999, 7), (9999, 7)], &FailedProviders::new()).await;
        assert!(seconds(QUERY_TIMEOUT.as_secs()).contains(&time), "{time:?}");
        assert_eq!((majority(&responses), late(&responses).len()), (None, 2));
    }
}
