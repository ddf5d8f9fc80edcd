//! Callers that wait until their requests are decided.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use super::PaymentError;
use super::pair::RequestError;

/// The number of the first accepted request, and one result for each request, in order.
pub(super) type CallResults = (u64, Vec<Result<(), PaymentError>>);

/// The callers waiting on a payment channel or sub-channel, keyed by their first request number. Requests are decided
/// in numerical order, and each caller's requests have consecutive numbers.
#[derive(Default)]
pub(super) struct Callers(BTreeMap<u64, Caller>);

/// A single call and its requests.
pub(super) struct Caller {
    first: Option<u64>,
    /// Each entry is `Ok` unless its request has failed.
    results: Vec<Result<(), PaymentError>>,
    /// Positions of the accepted requests in `results`.
    taken: Vec<usize>,
    /// Number of accepted requests that are decided.
    decided: usize,
    /// Whether the caller keeps waiting during a dispute.
    pub(super) awaits_payout: bool,
    reply: oneshot::Sender<CallResults>,
}

impl Caller {
    /// `requests` is the number of requests that will be added.
    pub(super) fn new(requests: usize, reply: oneshot::Sender<CallResults>) -> Self {
        Self {
            first: None,
            results: Vec::with_capacity(requests),
            taken: Vec::with_capacity(requests),
            decided: 0,
            awaits_payout: false,
            reply,
        }
    }

    /// Adds the next request's number, or its rejection error.
    pub(super) fn add(&mut self, request: Result<u64, RequestError>) {
        if let Ok(number) = request {
            self.first.get_or_insert(number);
            self.taken.push(self.results.len());
        }
        self.results.push(request.map(drop).map_err(PaymentError::from));
    }

    fn give_up(mut self, why: &PaymentError) {
        for index in &self.taken[self.decided..] {
            self.results[*index] = Err(why.clone());
        }
        self.respond();
    }

    fn respond(self) {
        let first = self.first.unwrap_or(0);
        let _ = self.reply.send((first, self.results)); // the caller may have stopped waiting
    }
}

impl Callers {
    /// Responds to the caller once all its requests are decided.
    pub(super) fn wait(&mut self, caller: Caller) {
        match caller.first {
            Some(first) => drop(self.0.insert(first, caller)),
            None => caller.respond(),
        }
    }

    /// Records the result of a request. Requests from before a restart have no caller.
    pub(super) fn decide(&mut self, number: u64, response: Result<(), PaymentError>) {
        let Some((first, caller)) = self.0.range_mut(..=number).next_back() else {
            return;
        };
        let is_next = number - first == caller.decided as u64;
        if !is_next {
            return;
        }
        let Some(index) = caller.taken.get(caller.decided) else {
            return;
        };
        caller.results[*index] = response;
        caller.decided += 1;
        if caller.decided == caller.taken.len() {
            let first = *first;
            if let Some(done) = self.0.remove(&first) {
                done.respond();
            }
        }
    }

    /// Fails all open requests.
    pub(super) fn give_up(&mut self, why: &PaymentError) {
        for (_, caller) in std::mem::take(&mut self.0) {
            caller.give_up(why);
        }
    }

    /// Responds to the callers that do not wait for the payout.
    pub(super) fn leave_undecided(&mut self) {
        for (_, caller) in self.0.extract_if(.., |_, caller| !caller.awaits_payout) {
            caller.give_up(&PaymentError::Undecided);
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
            let (response, responses) = oneshot::channel();
            let mut caller = Caller::new(requests.len(), response);
            for request in requests {
                caller.add(request);
            }
            (caller, responses)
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
        callers.decide(5, Err(PaymentError::InsufficientFunds));
        let (number, responses) = of_first.try_recv().unwrap();
        assert_eq!(number, 4);
        let are_made: Vec<_> = responses.iter().map(Result::is_ok).collect();
        assert_eq!(are_made, [true, false, false]);
        callers.decide(6, Ok(()));
        callers.give_up(&PaymentError::Undecided);
        let (_, responses) = of_second.try_recv().unwrap();
        assert!(
            responses[0].is_ok() && responses[1].is_err(),
            "decided results should not change"
        );
    }
}
