//! Pursues the member's intentions to move money. The member knows only what the API returns, and repeats whatever the
//! manual allows it to repeat.

use std::time::Duration;

use futures::future::{join, join_all};
use tokio::time::sleep;
use tonic::Status;
use tracing::info;

use super::{Done, User, channel, in_channel};
use crate::api::v1::run_once_request::Operation;
use crate::api::{OUTCOME, v1};
use crate::refusal::{FAILED, UNKNOWN};
use crate::scenarios::chain::{DOLLAR, POINTS};
use crate::scenarios::intentions::{Intention, Kind, label, payee};

/// The time that the member takes to repeat a command.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(3);
/// Maximum number of attempts and inquiries for one intention in one run of the agent.
const STEPS_MAX: usize = 6;
/// How long an impatient member waits for a payment before it closes the payment channel.
const PAYMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// An asset that the setup lacks. The rejection of its issuance consumes no number.
const UNLISTED: &str = "miles";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Report {
    Done,
    Failed,
    Undecided,
    Unknown,
}

impl Report {
    pub(super) fn of_call(response: &Result<(), Status>) -> Self {
        match response.as_ref().map_err(|status| status.metadata().get(OUTCOME)) {
            Ok(()) => Self::Done,
            Err(Some(outcome)) if outcome == FAILED => Self::Failed,
            Err(Some(outcome)) if outcome == UNKNOWN => Self::Unknown,
            Err(_) => Self::Undecided,
        }
    }
}

impl User {
    pub(super) async fn intend(self, kind: Kind, random: u64) -> Done {
        let index = self.books.lock().intentions.add(Intention::new(kind, random));
        if kind != Kind::Pay && random.is_multiple_of(7) {
            return join(self.pursue(index), self.clone().order_the_same_again())
                .await
                .0;
        }
        self.pursue(index).await
    }

    /// Makes an order that differs from an earlier one only in its key, such as the next month's rent.
    pub(in crate::scenarios) async fn order_the_same_again(self) -> Done {
        let index = self.books.lock().intentions.add_identical();
        match index {
            Some(index) => self.pursue(index).await,
            None => Ok(()),
        }
    }

    /// Ends all intentions, and repeats the last key of each until it has an outcome.
    pub(in crate::scenarios) async fn repeat_all_keys(self) -> Done {
        self.reconcile(|_| true).await?;
        self.books.lock().has_repeated_keys = true;
        Ok(())
    }

    /// Follows the manual's last steps of a restore, for the intentions of the wanted kinds.
    pub(super) async fn reconcile(&self, is_wanted: fn(Kind) -> bool) -> Done {
        self.books.lock().intentions.abandon();
        let count = self.books.lock().intentions.count();
        for index in (0..count).filter(|index| self.intention(*index, |intention| is_wanted(intention.kind)))
        {
            while self.repeat_key(index).await == Some(Report::Undecided) {
                sleep(RETRY_DELAY).await;
            }
        }
        self.api.run("Agent/ConfirmReconciled", &in_channel()).await
    }

    async fn repeat_key(&self, index: usize) -> Option<Report> {
        let request = self.intention(index, |intention| intention.request.clone())?;
        let report = self.call(index, request).await;
        self.intention(index, |intention| match (intention.is_done, report) {
            (None, Report::Done | Report::Failed) => intention.is_done = Some(report == Report::Done),
            (None, Report::Unknown) => _ = intention.note_unknown(),
            (None, Report::Undecided) | (Some(true), Report::Done) | (Some(false), Report::Failed) => {}
            (Some(_), _) => {
                intention.problem = Some(format!("a repetition has changed the outcome to {report:?}"));
            }
        });
        Some(report)
    }

    /// Continues after a restart of the agent.
    pub(in crate::scenarios) async fn resume(self) -> Done {
        let unfinished = self.books.lock().intentions.unfinished();
        let intentions = join_all(unfinished.into_iter().map(|index| self.pursue(index)));
        join(intentions, self.repeat_calls()).await;
        Ok(())
    }

    async fn pursue(&self, index: usize) -> Done {
        for _ in 0..STEPS_MAX {
            let intention = self.intention(index, |intention| intention.clone());
            let report = match intention.request {
                _ if intention.is_abandoned => return Ok(()),
                None => self.attempt(index).await?,
                Some(request) => self.call(index, request).await,
            };
            info!(
                "intention {index} ({:?} of {}): {report:?}",
                intention.kind, intention.amount
            );
            let is_finished = self.intention(index, |intention| match report {
                Report::Done => intention.note_done(),
                Report::Failed => intention.note_failure(),
                Report::Unknown => intention.note_unknown(),
                Report::Undecided => false,
            });
            if is_finished {
                // The member may have lost the response.
                self.repeat_key(index).await;
                return Ok(());
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    async fn is_payment_listed(&self, index: usize) -> Result<bool, Status> {
        let channels = self.payment_channels().await?;
        let mut pending = channels.iter().flat_map(|found| &found.pending);
        Ok(pending.any(|payment| payment.reference == label(index)))
    }

    fn intention<T>(&self, index: usize, access: impl FnOnce(&mut Intention) -> T) -> T {
        access(self.books.lock().intentions.get(index))
    }

    async fn attempt(&self, index: usize) -> Result<Report, Status> {
        let request = self.request(index).await?;
        let timeout = self.intention(index, |intention| {
            intention.request = Some(request.clone());
            intention.timeout
        });
        let interruption = async {
            match (timeout, &request) {
                (None, _) => {}
                (Some(_), Operation::Pay(payment)) => {
                    sleep(PAYMENT_TIMEOUT).await;
                    self.close_during_payment(index, &payment.to).await.ok();
                }
                (Some(timeout), _) => {
                    sleep(timeout).await;
                    return self.cancel(index).await.unwrap_or(Report::Undecided);
                }
            }
            std::future::pending().await
        };
        Ok(tokio::select! {
            biased;
            report = self.call(index, request.clone()) => report,
            report = interruption => report,
        })
    }

    async fn request(&self, index: usize) -> Result<Operation, Status> {
        let Intention {
            kind,
            amount,
            same_as,
            ..
        } = self.intention(index, |intention| intention.clone());
        let index = same_as.unwrap_or(index);
        Ok(match kind {
            Kind::Transfer => Operation::Transfer(v1::TransferRequest {
                channel: channel(),
                asset: DOLLAR.to_owned(),
                to: payee(index).to_string(),
                amount,
                ..Default::default()
            }),
            Kind::Issue => Operation::Issue(v1::IssueRequest {
                channel: channel(),
                asset: if amount.is_multiple_of(3) {
                    UNLISTED
                } else {
                    POINTS
                }
                .to_owned(),
                account: payee(index).to_string(),
                amount,
                ..Default::default()
            }),
            Kind::Redeem => Operation::Redeem(v1::RedeemRequest {
                channel: channel(),
                asset: DOLLAR.to_owned(),
                amount,
                to: label(index),
            }),
            Kind::Pay => {
                let mut open = self.open_channel().await?;
                let sub = open.sub_channels.pop().filter(|_| amount.is_multiple_of(2));
                Operation::Pay(v1::SinglePayment {
                    channel: channel(),
                    to: open.id,
                    sub: sub.unwrap_or_default().id,
                    payment: Some(v1::Payment {
                        amount,
                        reference: label(index).into(),
                        ..Default::default()
                    }),
                })
            }
        })
    }

    /// Makes the call of the current attempt twice concurrently.
    async fn call(&self, index: usize, request: Operation) -> Report {
        let key = self.intention(index, |intention| intention.key(index));
        let request = v1::RunOnceRequest {
            key,
            operation: Some(request),
        };
        let run = || async { Report::of_call(&self.api.run("Agent/RunOnce", &request).await) };
        let stream_or_run = async {
            match request.operation.clone() {
                Some(Operation::Pay(payment)) if index.is_multiple_of(2) => {
                    self.stream(payment, &request.key).await
                }
                _ => run().await,
            }
        };
        match join(stream_or_run, run()).await {
            (Report::Undecided, report) | (report, _) => report,
        }
    }

    async fn stream(&self, single: v1::SinglePayment, key: &str) -> Report {
        let payment = v1::Payment {
            key: key.to_owned(),
            ..single.payment.unwrap_or_default()
        };
        let request = v1::PayRequest {
            channel: single.channel,
            id: single.to,
            payments: vec![payment],
            sub: single.sub,
        };
        match self.api.call::<v1::PayResponse>("Agent/Pay", &request).await {
            Ok(response) if !response.results[0].error.is_empty() => Report::Failed,
            response => Report::of_call(&response.map(drop)),
        }
    }

    /// Does what Ctrl-C does.
    async fn cancel(&self, index: usize) -> Result<Report, Status> {
        let id = format!("key/{}", self.intention(index, |intention| intention.key(index)));
        let request = v1::TakeBackOrderRequest {
            channel: channel(),
            id,
        };
        let response: v1::TakeBackOrderResponse = self.api.call("Agent/TakeBackOrder", &request).await?;
        Ok(if response.is_taken_back {
            Report::Failed
        } else {
            Report::Undecided
        })
    }

    /// Closes the payment channel of a payment that has no result. The caller drops this future once it has one.
    async fn close_during_payment(&self, index: usize, id: &str) -> Done {
        let request = v1::PaymentChannelRequest {
            channel: channel(),
            id: id.to_owned(),
            from_backup: false,
        };
        self.api.run("Agent/ClosePaymentChannel", &request).await?;
        if !self.is_payment_listed(index).await? {
            // The result may be in flight, even if the agent is paused during one of these delays.
            for _ in 0..2 {
                sleep(RETRY_DELAY).await;
            }
            let problem = "the payment has no result, and is not listed".to_owned();
            self.intention(index, |intention| intention.problem = Some(problem));
        }
        Ok(())
    }
}
