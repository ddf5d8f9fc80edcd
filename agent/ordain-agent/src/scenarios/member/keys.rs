//! Openings and stakes, which the member repeats blindly: after a timeout, and after each start of its agent.

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use tokio::time::timeout;

use super::intentions::{RETRY_DELAY, Report};
use super::{Done, User};

const ATTEMPTS: usize = 3;

/// A call with a key.
#[derive(Clone)]
pub(in crate::scenarios) struct KeyedCall {
    method: &'static str,
    request: Vec<u8>,
    /// The first successful response, which contains the ID of a new channel.
    response: Option<Bytes>,
    is_abandoned: bool,
}

#[derive(Default)]
pub(in crate::scenarios) struct KeyedCalls(Vec<KeyedCall>);

impl KeyedCalls {
    pub(in crate::scenarios) fn count(&self, method: &str) -> usize {
        self.0.iter().filter(|call| call.method == method).count()
    }

    pub(in crate::scenarios) fn abandon(&mut self) {
        for call in &mut self.0 {
            call.is_abandoned = true;
        }
    }
}

impl User {
    pub(super) async fn run_with_key(&self, method: &'static str, request: &impl Message) -> Done {
        let index = {
            let calls = &mut self.books.lock().keyed_calls.0;
            calls.push(KeyedCall {
                method,
                request: request.encode_to_vec(),
                response: None,
                is_abandoned: false,
            });
            calls.len() - 1
        };
        self.repeat_call(index).await
    }

    pub(super) async fn repeat_calls(&self) {
        let count = self.books.lock().keyed_calls.0.len();
        join_all((0..count).map(|index| self.repeat_call(index))).await;
    }

    async fn repeat_call(&self, index: usize) -> Done {
        for _ in 0..ATTEMPTS {
            let call = self.books.lock().keyed_calls.0[index].clone();
            if call.is_abandoned {
                break;
            }
            let Ok(result) = timeout(RETRY_DELAY, self.api.first_response(call.method, call.request)).await
            else {
                continue;
            };
            let mut books = self.books.lock();
            let call = &mut books.keyed_calls.0[index];
            if let Ok(response) = &result {
                let is_same = call.response.get_or_insert_with(|| response.clone()) == response;
                books.expect(is_same, "a repeated key has opened another channel");
            } else if Report::of_call(&result.clone().map(drop)) == Report::Failed {
                call.is_abandoned = true;
                let was_done = call.response.is_some();
                books.expect(!was_done, "a repeated key has failed after it was done");
            }
            return result.map(drop);
        }
        Err(tonic::Status::deadline_exceeded("the member has stopped waiting"))
    }
}
