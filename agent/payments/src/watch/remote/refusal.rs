//! Converts watcher errors to and from protocol messages.

use crate::watch::{PublishError, WatchError};
use crate::wire::guard::{Answer, Problem, Refusal, Watched};

impl Refusal {
    /// Creates a refusal that carries only a message.
    pub(super) fn failed(text: impl Into<String>) -> Self {
        Self {
            problem: Problem::Failed.into(),
            count: 0,
            text: text.into(),
        }
    }
}

impl From<WatchError> for Refusal {
    fn from(error: WatchError) -> Self {
        let (problem, count) = match &error {
            WatchError::AlreadyWatching => (Problem::AlreadyWatching, 0),
            WatchError::MultiLedger => (Problem::MultiLedger, 0),
            WatchError::UnknownParent => (Problem::UnknownParent, 0),
            WatchError::ParentIsSub => (Problem::ParentIsSub, 0),
            WatchError::Virtual => (Problem::Virtual, 0),
            WatchError::Unknown => (Problem::Unknown, 0),
            WatchError::SubChannelsPresent(count) => (Problem::SubChannelsPresent, *count as u64),
            WatchError::NotComplete => (Problem::NotComplete, 0),
            WatchError::Subscription(_) | WatchError::Failed(_) | WatchError::Cancelled => {
                (Problem::Failed, 0)
            }
        };
        Self {
            problem: problem.into(),
            count,
            text: error.to_string(),
        }
    }
}

impl From<PublishError> for Refusal {
    fn from(error: PublishError) -> Self {
        let problem = match error {
            PublishError::Stale => Problem::Stale,
            PublishError::Conflict => Problem::Conflict,
            PublishError::NotComplete => Problem::NotComplete,
            PublishError::Closed => Problem::Unknown,
            PublishError::Failed(_) | PublishError::Cancelled => Problem::Failed,
        };
        Self {
            problem: problem.into(),
            ..Self::failed(error.to_string())
        }
    }
}

/// Converts a response to the result of a watcher call.
pub(super) fn watched(response: Answer) -> Result<Option<Watched>, WatchError> {
    let Some(refusal) = response.refusal else {
        return Ok(response.watched);
    };
    Err(match refusal.problem() {
        Problem::AlreadyWatching => WatchError::AlreadyWatching,
        Problem::MultiLedger => WatchError::MultiLedger,
        Problem::UnknownParent => WatchError::UnknownParent,
        Problem::ParentIsSub => WatchError::ParentIsSub,
        Problem::Virtual => WatchError::Virtual,
        Problem::Unknown => WatchError::Unknown,
        Problem::SubChannelsPresent => {
            let count = usize::try_from(refusal.count);
            WatchError::SubChannelsPresent(count.unwrap_or(usize::MAX))
        }
        Problem::NotComplete => WatchError::NotComplete,
        Problem::Stale | Problem::Conflict | Problem::Failed => WatchError::Failed(refusal.text),
    })
}

pub(super) fn published(response: Answer) -> Result<(), PublishError> {
    let Some(refusal) = response.refusal else {
        return Ok(());
    };
    Err(match refusal.problem() {
        Problem::Stale => PublishError::Stale,
        Problem::Conflict => PublishError::Conflict,
        Problem::NotComplete => PublishError::NotComplete,
        Problem::Unknown => PublishError::Closed,
        _ => PublishError::Failed(refusal.text),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal_response(refusal: impl Into<Refusal>) -> Answer {
        Answer {
            refusal: Some(refusal.into()),
            ..Answer::default()
        }
    }

    #[test]
    fn errors_round_trip_through_refusals() {
        for error in [
            WatchError::AlreadyWatching,
            WatchError::MultiLedger,
            WatchError::UnknownParent,
            WatchError::ParentIsSub,
            WatchError::Virtual,
            WatchError::Unknown,
            WatchError::SubChannelsPresent(3),
            WatchError::NotComplete,
            WatchError::Failed("the disk is full".to_owned()),
        ] {
            assert_eq!(watched(refusal_response(error.clone())), Err(error));
        }
        for error in [
            PublishError::Stale,
            PublishError::Conflict,
            PublishError::NotComplete,
            PublishError::Closed,
            PublishError::Failed("the disk is full".to_owned()),
        ] {
            assert_eq!(published(refusal_response(error.clone())), Err(error));
        }
    }

    #[test]
    fn unknown_problem_code_is_an_error() {
        let newer = Refusal {
            problem: 99,
            count: 0,
            text: "something new".to_owned(),
        };
        assert_eq!(
            published(refusal_response(newer)),
            Err(PublishError::Failed("something new".to_owned()))
        );
    }
}
