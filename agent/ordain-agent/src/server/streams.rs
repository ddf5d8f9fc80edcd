//! Streamed responses: statements, payments, events, and the agent's records.

use futures::StreamExt as _;
use futures::future;
use futures::stream::{self, BoxStream};
use services::fold::Source as _;
use services::member::{Booking, Payments, ReceivedPayment};
use services::replica::{Position, Replica};
use services::store::View;
use tokio::sync::broadcast::{self, error::RecvError, error::TryRecvError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::api::v1;
use crate::refusal::failed;

/// Maximum number of bookings or payments per message, which keeps it well below the 4 MiB that clients accept.
const MESSAGE_ITEMS_MAX: usize = 1000;
/// Maximum number of events per message. This is lower than `MESSAGE_ITEMS_MAX` because events can be larger than
/// bookings.
const EVENTS_MAX: usize = 100;
/// Size limit for a message with records, which can be even larger than events. A message always contains at least one
/// record.
const RECORD_BYTES: usize = 1 << 20;
/// An upper bound that sorts after every record key, because all keys begin with a letter.
const RECORDS_END: &[u8] = &[0xff];

type Stream<T> = BoxStream<'static, Result<T, Status>>;

/// Ends the stream with an error when the agent stops, so that clients do not mistake a partial result for a complete
/// one.
pub(super) fn until_stopped<T: Send + 'static>(items: Stream<T>, stop: &CancellationToken) -> Stream<T> {
    let next = |(mut items, stop): (Stream<T>, CancellationToken)| async move {
        let next = stop.run_until_cancelled(items.next()).await;
        let next = next.ok_or_else(|| Status::unavailable("the agent is stopping"))?;
        Ok(next.transpose()?.map(|item| (item, (items, stop))))
    };
    stream::try_unfold((items, stop.clone()), next).boxed()
}

/// Omits bookings dated `until` or later.
pub(super) fn statement(bookings: Vec<Booking>, until: i64) -> Stream<v1::ReadStatementResponse> {
    let wanted = bookings
        .into_iter()
        .filter(move |booking| booking.sent_at < until);
    let messages = stream::iter(wanted.map(booking)).chunks(MESSAGE_ITEMS_MAX);
    let messages = messages.map(|bookings| Ok(v1::ReadStatementResponse { bookings }));
    messages.boxed()
}

fn booking(booking: Booking) -> v1::Booking {
    let booked = booking.booked;
    v1::Booking {
        block: booking.block,
        sent_at: booking.sent_at,
        asset: booked.asset,
        taken: booked.taken,
        given: booked.given,
        balance: booked.balance,
        reason: booked.reason,
        other: hex::encode(&booked.other),
        note: booked.note,
    }
}

/// Streams new payments.
pub(super) fn payments(received: broadcast::Receiver<ReceivedPayment>) -> Stream<v1::WatchPaymentsResponse> {
    let incoming = PaymentStream { received, missed: 0 };
    stream::try_unfold(incoming, PaymentStream::next).boxed()
}

struct PaymentStream {
    received: broadcast::Receiver<ReceivedPayment>,
    /// Number of payments that the client missed because it read too slowly.
    missed: u64,
}

impl PaymentStream {
    async fn next(mut self) -> Result<Option<(v1::WatchPaymentsResponse, Self)>, Status> {
        let first = match self.missed {
            0 => self.received.recv().await,
            missed => Err(RecvError::Lagged(missed)),
        };
        let first = match first {
            Ok(first) => first,
            Err(RecvError::Closed) => return Ok(None),
            Err(RecvError::Lagged(missed)) => {
                return Err(Status::data_loss(format!(
                    "skipped {missed} payments because the client read the stream too slowly; they are \
                     included in the balance: call ListPaymentChannels, then call WatchPayments again"
                )));
            }
        };
        let mut payments = vec![payment(first)];
        while payments.len() < MESSAGE_ITEMS_MAX {
            match self.received.try_recv() {
                Ok(next) => payments.push(payment(next)),
                Err(TryRecvError::Lagged(missed)) => {
                    self.missed = missed;
                    break;
                }
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        Ok(Some((v1::WatchPaymentsResponse { payments }, self)))
    }
}

fn payment(received: ReceivedPayment) -> v1::ReceivedPayment {
    v1::ReceivedPayment {
        id: hex::encode(&received.id),
        asset: received.asset,
        amount: received.amount,
        reference: received.reference,
        number: None,
    }
}

/// Refuses a position beyond `end`, the next number of a stream that the agent numbers itself. The reader would miss
/// the entries in between. Events need no such check, because the ordering channel determines their numbers.
pub(super) fn check_first(first: u64, end: u64) -> Result<(), Status> {
    if first <= end {
        return Ok(());
    }
    Err(Status::out_of_range(format!(
        "cannot read from number {first}: the agent's next number is {end}, so the position is wrong or the \
         agent's directory was rolled back; read again from 0, and skip the entries that you already have"
    )))
}

/// Streams received payments, ordered by payment number.
pub(super) fn received(
    payments: Payments,
    mut request: v1::ReadPaymentsRequest,
) -> Stream<v1::ReadPaymentsResponse> {
    let until = payments.received_until();
    let end = *until.borrow();
    if let Err(status) = check_first(request.first, end) {
        return stream::iter([Err(status)]).boxed();
    }
    if request.newest > 0 {
        let newest = payments.first_of_newest_received(request.newest.into());
        request.first = request.first.max(newest);
    }
    let reading = ReceivedStream {
        payments,
        until,
        request,
    };
    stream::try_unfold(reading, ReceivedStream::next).boxed()
}

struct ReceivedStream {
    payments: Payments,
    until: watch::Receiver<u64>,
    /// `first` advances as payments are sent.
    request: v1::ReadPaymentsRequest,
}

impl ReceivedStream {
    async fn next(mut self) -> Result<Option<(v1::ReadPaymentsResponse, Self)>, Status> {
        loop {
            self.until.mark_unchanged();
            let found = self.payments.received_from(self.request.first, MESSAGE_ITEMS_MAX);
            let found = found.map_err(failed)?;
            if let Some((last, _)) = found.last() {
                self.request.first = last + 1;
                let payments = found.into_iter().map(|(number, received)| v1::ReceivedPayment {
                    number: Some(number),
                    ..payment(received)
                });
                let payments = payments.collect();
                return Ok(Some((v1::ReadPaymentsResponse { payments }, self)));
            }
            if !self.request.follow || self.until.changed().await.is_err() {
                return Ok(None);
            }
        }
    }
}

/// Streams events starting at `request.first`.
pub(super) fn events(replica: Replica, request: v1::ReadEventsRequest) -> Stream<v1::ReadEventsResponse> {
    let reading = EventStream {
        position: replica.position(),
        replica,
        request,
    };
    stream::try_unfold(reading, EventStream::next).boxed()
}

struct EventStream {
    replica: Replica,
    position: watch::Receiver<Position>,
    /// `first` advances as events are sent.
    request: v1::ReadEventsRequest,
}

impl EventStream {
    async fn next(mut self) -> Result<Option<(v1::ReadEventsResponse, Self)>, Status> {
        loop {
            let found = self.replica.events(self.request.first, EVENTS_MAX);
            let found = found.map_err(failed)?;
            if let Some((last, _)) = found.last() {
                self.request.first = last + 1;
                let module = &self.request.module;
                let is_wanted = |event: &v1::Event| module.is_empty() || event.module == *module;
                let events: Vec<_> = found.into_iter().map(event).filter(is_wanted).collect();
                if !events.is_empty() {
                    return Ok(Some((v1::ReadEventsResponse { events }, self)));
                }
            } else if !self.request.follow || self.position.changed().await.is_err() {
                return Ok(None);
            }
        }
    }
}

fn event((number, event): (u64, services::wire::replica::Event)) -> v1::Event {
    v1::Event {
        number,
        block: event.block,
        sent_at: event.sent_at,
        kind: format!("ordain.{}.{}", event.module, event.kind),
        module: event.module,
        data: event.data,
    }
}

/// Streams a consistent snapshot of all records.
pub(super) fn records(view: View) -> Stream<v1::ReadRecordsResponse> {
    let records = RecordStream {
        view,
        next: Vec::new(),
    };
    stream::try_unfold(records, |records| future::ready(records.read())).boxed()
}

struct RecordStream {
    view: View,
    /// Lower bound of the next key.
    next: Vec<u8>,
}

impl RecordStream {
    fn read(mut self) -> Result<Option<(v1::ReadRecordsResponse, Self)>, Status> {
        let found = self.view.scan(&self.next, RECORDS_END, MESSAGE_ITEMS_MAX);
        let mut bytes = 0;
        let fits = |(key, value): &(Vec<u8>, Vec<u8>)| {
            let before = bytes;
            bytes += key.len() + value.len();
            before < RECORD_BYTES
        };
        let records = found.map_err(failed)?.into_iter().take_while(fits);
        let records: Vec<_> = records.map(record).collect();
        let Some(last) = records.last() else {
            return Ok(None);
        };
        self.next = [&last.key[..], &[0]].concat();
        Ok(Some((v1::ReadRecordsResponse { records }, self)))
    }
}

fn record((key, value): (Vec<u8>, Vec<u8>)) -> v1::Record {
    v1::Record {
        key: key.into(),
        value: value.into(),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use services::fold::Writes;
    use services::store::Store;
    use services::wire::asset::Booked;

    use super::*;

    fn received(amount: u64) -> ReceivedPayment {
        ReceivedPayment {
            id: Bytes::from_static(&[1]),
            asset: "eur".to_owned(),
            amount,
            reference: Bytes::new(),
        }
    }

    #[tokio::test]
    async fn lagging_payment_stream_ends_with_an_error() {
        let (sender, receiver) = broadcast::channel(4);
        let mut stream = payments(receiver);
        for amount in 1..=2 {
            let _ = sender.send(received(amount));
        }
        let first = stream.next().await.unwrap().unwrap();
        let amounts: Vec<_> = first.payments.iter().map(|payment| payment.amount).collect();
        assert_eq!(amounts, [1, 2]);
        for amount in 1..=9 {
            let _ = sender.send(received(amount));
        }
        let error = stream.next().await.unwrap().unwrap_err();
        assert_eq!(error.code(), tonic::Code::DataLoss);
        assert!(error.message().starts_with("skipped 5 payments"), "{error}");
    }

    #[tokio::test]
    async fn statement_excludes_its_end_time() {
        let at = |sent_at| Booking {
            block: 1,
            sent_at,
            booked: Booked::default(),
        };
        let messages: Vec<_> = statement(vec![at(5), at(6), at(7)], 7).collect().await;
        assert_eq!(messages.len(), 1);
        assert_eq!(messages[0].as_ref().unwrap().bookings.len(), 2);
    }

    #[tokio::test]
    async fn record_snapshot_is_streamed_in_bounded_messages() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("own.redb")).unwrap();
        let record = |number: usize, bytes| (format!("{number:05}").into_bytes(), Some(vec![7; bytes]));
        let small = (0..2500).map(|number| record(number, 1));
        let large = (2500..2503).map(|number| record(number, RECORD_BYTES));
        store.write(small.chain(large).collect()).await.unwrap();
        let stream = records(store.view().unwrap());
        store.write(Writes::from([record(0, 9)])).await.unwrap();
        let messages: Vec<_> = stream.map(|message| message.unwrap().records).collect().await;
        let sizes: Vec<_> = messages.iter().map(Vec::len).collect();
        assert_eq!(sizes, [1000, 1000, 501, 1, 1]);
        assert_eq!(messages[0][0].value, vec![7]);
    }
}
