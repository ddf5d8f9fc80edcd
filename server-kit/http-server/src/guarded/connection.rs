//! A connection that enforces limits on its client.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::ClientLimits;
use super::frames::{Frame, Frames, go_away};
use super::pings::Pings;

/// Timeout for sending GOAWAY, and then for the client to close the connection. If the server closed the connection
/// first, the client might lose unread responses.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The GOAWAY reason that gRPC clients expect.
const TOO_MANY_PINGS: &str = "too_many_pings";

/// A connection that enforces limits on its client.
#[derive(Debug)]
pub struct LimitedConnection<S> {
    stream: S,
    client_limits: ClientLimits,
    incoming: Frames,
    outgoing: Frames,
    pings: Pings,
    /// Deadline for the client to complete its preface or headers, or for sending GOAWAY.
    deadline: Option<Pin<Box<Sleep>>>,
    closing: Closing,
    is_shut: bool,
    /// The writer that waits until GOAWAY is sent.
    writer: Option<Waker>,
}

#[derive(Debug)]
enum Closing {
    NotStarted,
    SendingGoAway {
        frame: Vec<u8>,
        sent: usize,
    },
    /// GOAWAY is sent, and the client has to close the connection.
    AwaitingClient,
    Done,
}

impl<S> LimitedConnection<S>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    /// Must be called within a `tokio` runtime.
    pub fn new(stream: S, client_limits: ClientLimits) -> Self {
        Self {
            deadline: Some(Box::pin(tokio::time::sleep(client_limits.preface_time))),
            stream,
            pings: Pings::new(client_limits.ping_interval_min),
            client_limits,
            incoming: Frames::for_client(),
            outgoing: Frames::for_server(),
            closing: Closing::NotStarted,
            is_shut: false,
            writer: None,
        }
    }

    fn received(&mut self, bytes: &[u8]) {
        let (now, pings) = (Instant::now(), &mut self.pings);
        let mut is_too_many = false;
        self.incoming.feed(bytes, |frame| {
            is_too_many |= frame == Frame::Ping && pings.is_too_many(now);
        });
        if is_too_many {
            self.client_limits.pinged.inc();
            return self.start_closing(TOO_MANY_PINGS);
        }
        if !self.incoming.is_incomplete() {
            self.deadline = None;
        } else if self.deadline.is_none() {
            self.deadline = Some(Box::pin(tokio::time::sleep(self.client_limits.header_time)));
        }
    }

    fn sent(&mut self, bytes: &[u8]) {
        let pings = &mut self.pings;
        self.outgoing.feed(bytes, |frame| {
            if matches!(frame, Frame::Data | Frame::Headers) {
                pings.replied();
            }
        });
    }

    fn start_closing(&mut self, reason: &str) {
        self.deadline = Some(Box::pin(tokio::time::sleep(CLOSE_TIMEOUT)));
        self.closing = Closing::SendingGoAway {
            frame: go_away(reason),
            sent: 0,
        };
    }

    fn is_late(&mut self, context: &mut Context<'_>) -> bool {
        let deadline = self.deadline.as_mut();
        deadline.is_some_and(|deadline| deadline.as_mut().poll(context).is_ready())
    }

    /// Closes the connection if the client has missed its deadline.
    fn check_deadline(&mut self, context: &mut Context<'_>) {
        if !matches!(self.closing, Closing::NotStarted) || !self.is_late(context) {
            return;
        }
        self.client_limits.slow.inc();
        if self.incoming.has_started() {
            let time = self.client_limits.header_time;
            self.start_closing(&format!("timed out after {time:?} waiting for request headers"));
        } else {
            // The client uses another protocol, or has sent nothing.
            self.closing = Closing::Done;
        }
    }

    /// Sends the rest of GOAWAY, between other frames.
    fn poll_go_away(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.is_late(context) && self.outgoing.rest() > 0 {
            return Poll::Pending; // the writer completes the frame
        }
        while let Closing::SendingGoAway { frame, sent } = &mut self.closing {
            if *sent == frame.len() || self.outgoing.rest() > 0 {
                break;
            }
            match Pin::new(&mut self.stream).poll_write(context, &frame[*sent..]) {
                Poll::Ready(Ok(count)) if count > 0 => *sent += count,
                Poll::Ready(_) => break,
                Poll::Pending if self.is_late(context) => break,
                Poll::Pending => return Poll::Pending,
            }
        }
        // A flush that fails or blocks does not matter: the connection ends anyway.
        let _ = Pin::new(&mut self.stream).poll_flush(context);
        self.await_client_close();
        Poll::Ready(())
    }

    /// Waits for the client to close the connection.
    fn await_client_close(&mut self) {
        self.closing = Closing::AwaitingClient;
        self.deadline = Some(Box::pin(tokio::time::sleep(CLOSE_TIMEOUT)));
    }

    /// Discards input until the client closes the connection or the deadline expires.
    fn poll_client_close(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [0; 1024];
        let mut rest = ReadBuf::new(&mut bytes);
        while !self.is_late(context) {
            rest.clear();
            let read = ready!(Pin::new(&mut self.stream).poll_read(context, &mut rest));
            if read.is_err() || rest.filled().is_empty() {
                break;
            }
        }
        self.closing = Closing::Done;
        self.deadline = None;
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
        Poll::Ready(())
    }

    /// Returns how many of `len` bytes may be written now.
    fn poll_capacity(&mut self, context: &Context<'_>, len: usize) -> Poll<io::Result<usize>> {
        match self.closing {
            Closing::NotStarted => Poll::Ready(Ok(len)),
            Closing::SendingGoAway { .. } if self.outgoing.rest() > 0 => {
                Poll::Ready(Ok(len.min(self.outgoing.rest())))
            }
            Closing::SendingGoAway { .. } | Closing::AwaitingClient => {
                self.writer = Some(context.waker().clone());
                Poll::Pending
            }
            Closing::Done => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }
}

impl<S> AsyncRead for LimitedConnection<S>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if matches!(this.closing, Closing::NotStarted) {
            let before = buffer.filled().len();
            let read = Pin::new(&mut this.stream).poll_read(context, buffer)?;
            this.received(&buffer.filled()[before..]);
            this.check_deadline(context);
            if matches!(this.closing, Closing::NotStarted) {
                return read.map(Ok);
            }
            // Bytes after the violation are ignored.
            buffer.set_filled(before);
        }
        if matches!(this.closing, Closing::SendingGoAway { .. }) {
            ready!(this.poll_go_away(context));
        }
        if matches!(this.closing, Closing::AwaitingClient) {
            ready!(this.poll_client_close(context));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S> AsyncWrite for LimitedConnection<S>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let capacity = ready!(this.poll_capacity(context, bytes.len()))?;
        let count = ready!(Pin::new(&mut this.stream).poll_write(context, &bytes[..capacity]))?;
        this.sent(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if !matches!(self.closing, Closing::NotStarted) {
            let first = slices.iter().find(|slice| !slice.is_empty());
            return self.poll_write(context, first.map_or(&[], |slice| slice));
        }
        let this = self.get_mut();
        let count = ready!(Pin::new(&mut this.stream).poll_write_vectored(context, slices))?;
        let mut left = count;
        for slice in slices {
            let taken = left.min(slice.len());
            this.sent(&slice[..taken]);
            left -= taken;
        }
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.is_shut {
            ready!(Pin::new(&mut this.stream).poll_shutdown(context))?;
            this.is_shut = true;
            if !matches!(this.closing, Closing::Done) {
                this.await_client_close();
            }
        }
        // Closing a socket with unread input resets the connection, and the client might lose its last responses.
        if matches!(this.closing, Closing::AwaitingClient) {
            ready!(this.poll_client_close(context));
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use metrics::Counter;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Far more than the socket buffers can hold.
    const FLOOD_BYTES: usize = 16 << 20;

    fn limits() -> ClientLimits {
        ClientLimits {
            ping_interval_min: Duration::from_mins(1),
            preface_time: Duration::from_mins(1),
            header_time: Duration::from_mins(1),
            pinged: Counter::default(),
            slow: Counter::default(),
        }
    }

    #[tokio::test]
    async fn client_still_sending_receives_last_response() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let client = tokio::spawn(async move {
            let (mut incoming, mut outgoing) = TcpStream::connect(address).await.unwrap().into_split();
            let sending = tokio::spawn(async move { outgoing.write_all(&vec![0; FLOOD_BYTES]).await });
            let mut response = Vec::new();
            incoming.read_to_end(&mut response).await.unwrap();
            (response, sending.await.unwrap())
        });
        let (stream, _) = listener.accept().await.unwrap();
        let mut guarded = LimitedConnection::new(stream, limits());
        guarded.write_all(b"the last answer").await.unwrap();
        guarded.shutdown().await.unwrap();
        drop(guarded);
        let (response, sent) = client.await.unwrap();
        assert_eq!(response, b"the last answer");
        sent.unwrap();
    }
}
