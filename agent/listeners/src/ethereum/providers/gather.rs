//! Collects answers of several providers, without waiting for slow ones that cannot change the result.
//!
//! ```text
//! question ─────────── settled ──────────────────────── end: who is missing does not count
//!     │                   └─ as long again, at least GRACE; no time for those who were late before
//!     └─ not settled: everybody is waited for, up to QUERY_TIMEOUT
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use crate::ethereum::rpc::ProviderError;

/// How long to wait for the remaining answers after the result is settled, to detect providers that differ.
const GRACE: Duration = Duration::from_secs(5);
/// Time limit of a query with all its calls. After that it is split.
const QUERY_TIMEOUT: Duration = Duration::from_mins(5);

/// Providers without an answer, by index, with the reason.
pub(super) type FailedProviders = BTreeMap<usize, ProviderError>;

/// The providers without an answer.
pub(super) fn late<T>(answers: &[Result<T, ProviderError>]) -> FailedProviders {
    let answers = answers.iter().enumerate();
    let silences = answers.filter_map(|(place, answer)| {
        let trouble = answer.as_ref().err()?;
        trouble.is_silence().then(|| (place, trouble.clone()))
    });
    silences.collect()
}

/// All answers, in order. `known` are providers that were late before. `is_settled` gets the number of missing answers,
/// and returns whether these can no longer change the result. Missing answers are errors, so they never count as
/// agreement.
pub(super) async fn gather<T, F: Future<Output = Result<T, ProviderError>>>(
    questions: Vec<F>,
    known: &FailedProviders,
    is_settled: fn(&[Result<T, ProviderError>], usize) -> bool,
) -> Vec<Result<T, ProviderError>> {
    let begin = Instant::now();
    let mut missing: BTreeSet<usize> = (0..questions.len()).collect();
    let mut answers: Vec<_> = questions
        .iter()
        .map(|_| Err(nothing_within(Duration::ZERO)))
        .collect();
    let asked = questions.into_iter().enumerate();
    let asked = asked.map(|(place, question)| async move { (place, question.await) });
    let mut asked: FuturesUnordered<_> = asked.collect();
    let mut end = begin + QUERY_TIMEOUT;
    while let Ok(Some((place, answer))) = timeout_at(end, asked.next()).await {
        answers[place] = answer;
        missing.remove(&place);
        if is_settled(&answers, missing.len()) {
            let has_punctual = missing.iter().any(|place| !known.contains_key(place));
            let more = if has_punctual {
                begin.elapsed().max(GRACE)
            } else {
                Duration::ZERO
            };
            end = end.min(Instant::now() + more);
        }
    }
    for place in missing {
        let trouble = known.get(&place).cloned();
        answers[place] = Err(trouble.unwrap_or_else(|| nothing_within(begin.elapsed())));
    }
    answers
}

fn nothing_within(time: Duration) -> ProviderError {
    ProviderError::Silent(format!("nothing has come within {}s", time.as_secs()))
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::ethereum::reader::agreement::{is_settled, majority};

    /// One provider for each pair: after how many seconds it answers, and what.
    async fn ask(
        answers: &[(u64, u64)],
        known: &FailedProviders,
    ) -> (Vec<Result<u64, ProviderError>>, Duration) {
        let begin = Instant::now();
        let answer = |(seconds, answer): (u64, u64)| async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<u64, ProviderError>(answer)
        };
        let questions: Vec<_> = answers.iter().copied().map(answer).collect();
        let answers = gather(questions, known, is_settled).await;
        (answers, begin.elapsed())
    }

    fn seconds(seconds: u64) -> std::ops::Range<Duration> {
        Duration::from_secs(seconds)..Duration::from_secs(seconds + 1)
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_one_is_not_waited_for_when_the_others_decide() {
        let (answers, time) = ask(&[(1, 7), (100, 7), (2, 7)], &FailedProviders::new()).await;
        assert!(seconds(7).contains(&time), "{time:?}");
        assert_eq!(answers, [Ok(7), Err(nothing_within(time)), Ok(7)]);
        let known = late(&answers);
        assert_eq!(known.keys().collect::<Vec<_>>(), [&1]);
        // The next time it costs nothing, and what was wrong with it is still known.
        let (again, time) = ask(&[(1, 7), (100, 7), (2, 7)], &known).await;
        assert!(seconds(2).contains(&time), "{time:?}");
        assert_eq!(again, answers);
    }

    #[tokio::test(start_paused = true)]
    async fn others_may_take_as_long_again_as_the_decision() {
        let (answers, time) = ask(&[(20, 7), (20, 7), (39, 8)], &FailedProviders::new()).await;
        assert!(seconds(39).contains(&time), "{time:?}");
        assert_eq!(answers, [Ok(7), Ok(7), Ok(8)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_one_is_waited_for_when_its_word_is_needed() {
        let known = FailedProviders::from([(1, nothing_within(GRACE))]);
        let (answers, time) = ask(&[(1, 7), (100, 7), (2, 8)], &known).await;
        assert!(seconds(100).contains(&time), "{time:?}");
        assert_eq!(answers, [Ok(7), Ok(7), Ok(8)]);
    }

    /// Such as when the others refuse the question, and are to be asked another one.
    #[tokio::test(start_paused = true)]
    async fn a_slow_one_is_not_waited_for_when_its_word_would_decide_nothing_either() {
        let answers = [(1, 7), (1, 8), (2, 9), (100, 7)];
        let (answers, time) = ask(&answers, &FailedProviders::new()).await;
        assert!(seconds(7).contains(&time), "{time:?}");
        assert_eq!(answers, [Ok(7), Ok(8), Ok(9), Err(nothing_within(time))]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_question_takes_for_ever_and_one_alone_does_not_decide() {
        let (answers, time) = ask(&[(1, 7), (9999, 7), (9999, 7)], &FailedProviders::new()).await;
        assert!(seconds(QUERY_TIMEOUT.as_secs()).contains(&time), "{time:?}");
        assert_eq!((majority(&answers), late(&answers).len()), (None, 2));
    }
}
