//! Handles the results of queries to other orderers.

use std::sync::Arc;

use super::queries::QueryResult;
use super::{Driver, Event};
use crate::raft::error::StateError;
use crate::raft::responses::{caught_up, newest_config};
use crate::support::WriteError;

impl Driver {
    pub(super) fn query_done(&mut self, response: QueryResult) {
        if matches!(response, QueryResult::CaughtUp(_)) {
            self.pulling_through = None;
        }
        match response {
            QueryResult::Channel(status) => self.step(status.into()),
            QueryResult::CaughtUp(Ok(())) => match self.core.unseen_from() {
                Some(first) => self.queries.read_pulled(Arc::clone(&self.io.support), first),
                None => self.caught_up(),
            },
            QueryResult::Pulled(Ok((blocks, next))) => {
                for block in blocks {
                    self.step(Event::Pulled { block });
                }
                if next.0 < self.io.support.height().0 {
                    self.queries.read_pulled(Arc::clone(&self.io.support), next);
                } else {
                    self.caught_up();
                }
            }
            QueryResult::Pulled(Err(error)) => self.fail(&error.into()),
            QueryResult::CaughtUp(Err(error)) | QueryResult::ForcedRecovery(Some(error)) => {
                self.step(Event::WriteFailed(error));
            }
            QueryResult::NewestConfig(Some(block)) => {
                let event = newest_config(&*self.io.support, &block);
                self.step(event);
            }
            // No result: the query is repeated.
            QueryResult::NewestConfig(None)
            | QueryResult::Height(None)
            | QueryResult::Fork(None)
            | QueryResult::ForcedRecovery(None) => {}
            QueryResult::History(older) => self.step(Event::HistoryRead(older)),
            QueryResult::Height(Some(height)) => self.step(Event::HeightFetched(height)),
            QueryResult::Fork(Some(fork)) => {
                let next = self.io.support.height().next_number();
                self.step(Event::WriteFailed(fork.stops(next)));
            }
        }
    }

    fn caught_up(&mut self) {
        match caught_up(&*self.io.support) {
            Ok(event) => self.step(event),
            Err(error) => self.fail(&error),
        }
    }

    /// Fails the chain because of the ledger's content.
    fn fail(&mut self, error: &StateError) {
        let (number, reason) = (self.io.support.height().next_number(), error.to_string());
        self.step(Event::WriteFailed(WriteError { number, reason }));
    }
}
