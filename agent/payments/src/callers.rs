//! Callers that wait until their requests are decided.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use super::PaymentError;
use super::pair::RequestError;

/// The number of the first accepted request, and one result for each request, in order.
pub(super) type Answers = (u64, Vec<Result<(), PaymentError>>);

/// The callers of a payment channel or sub-channel, by the number of their first request. Requests are decided in the
/// order of their numbers, and those of one caller are consecutive.
#[derive(Default)]
pub(super) struct Callers(BTreeMap<u64, Caller>);

/// A single call and its requests.
pub(super) struct Caller {
    first: Option<u64>,
    /// Each entry is `Ok` unless its request has failed.
    answers: Vec<Result<(), PaymentError>>,
    /// Positions of the accepted requests in `answers`.
    taken: Vec<usize>,
    /// Number of accepted requests that are decided.
    decided: usize,
    answer: oneshot::Sender<Answers>,
}

impl Caller {
    /// `requests` is the number of requests that will be added.
    pub(super) fn new(requests: usize, answer: oneshot::Sender<Answers>) -> Self {
        Self {
            first: None,
            answers: Vec::with_capacity(requests),
            taken: Vec::with_capacity(requests),
            decided: 0,
            answer,
        }
    }

    /// Adds the next request's number, or its rejection error.
    pub(super) fn add(&mut self, request: Result<u64, RequestError>) {
        if let Ok(number) = request {
            self.first.get_or_insert(number);
            self.taken.push(self.answers.len());
        }
        self.answers.push(request.map(drop).map_err(PaymentError::from));
    }

    fn answer(self) {
        let first = self.first.unwrap_or(0);
        let _ = self.answer.send((first, self.answers)); // the caller may have stopped waiting
    }
}

impl Callers {
    /// Responds to the caller once all its requests are decided.
    pub(super) fn wait(&mut self, caller: Caller) {
        match caller.first {
            Some(first) => drop(self.0.insert(first, caller)),
            None => caller.answer(),
        }
    }

    /// Records the result of a request. Requests from before a restart have no caller.
    pub(super) fn decide(&mut self, number: u64, answer: Result<(), PaymentError>) {
        let Some((first, caller)) = self.0.range_mut(..=number).next_back() else {
            return;
        };
        let Some(index) = caller.taken.get(caller.decided) else {
            return;
        };
        caller.answers[*index] = answer;
        caller.decided += 1;
        if caller.decided == caller.taken.len() {
            let first = *first;
            if let Some(done) = self.0.remove(&first) {
                done.answer();
            }
        }
    }

    /// Fails all open requests.
    pub(super) fn give_up(&mut self, why: &PaymentError) {
        for (_, mut caller) in std::mem::take(&mut self.0) {
            for index in &caller.taken[caller.decided..] {
                caller.answers[*index] = Err(why.clone());
            }
            caller.answer();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_gets_response_once_all_requests_are_decided() {
        let mut callers = Callers::default();
        let ask = |requests: Vec<Result<u64, RequestError>>| {
            let (answer, answers) = oneshot::channel();
            let mut caller = Caller::new(requests.len(), answer);
            for request in requests {
                caller.add(request);
            }
            (caller, answers)
        };
        let (first, mut of_first) = ask(vec![Ok(4), Err(RequestError::Malformed), Ok(5)]);
        let (second, mut of_second) = ask(vec![Ok(6), Ok(7)]);
        let (third, mut of_third) = ask(vec![Err(RequestError::Over)]);
        for caller in [first, second, third] {
            callers.wait(caller);
        }
        assert!(of_third.try_recv().unwrap().1[0].is_err(), "nothing to wait for");
        callers.decide(3, Ok(())); // from an earlier run
        callers.decide(4, Ok(()));
        assert!(of_first.try_recv().is_err(), "one is missing");
        callers.decide(5, Err(PaymentError::Poor));
        let (number, answers) = of_first.try_recv().unwrap();
        assert_eq!(number, 4);
        let are_made: Vec<_> = answers.iter().map(Result::is_ok).collect();
        assert_eq!(are_made, [true, false, false]);
        callers.decide(6, Ok(()));
        callers.give_up(&PaymentError::Undecided);
        let (_, answers) = of_second.try_recv().unwrap();
        assert!(
            answers[0].is_ok() && answers[1].is_err(),
            "decided results should not change"
        );
    }
}
