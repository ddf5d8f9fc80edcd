//! Reads the request body and sends the response on one HTTP/2 stream.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::Response;
use hyper::body::{Body, Frame};

/// The body of a request. gRPC requests have no trailers.
#[derive(Debug)]
pub struct RequestBody {
    pub(super) stream: RecvStream,
    /// Set whenever data arrives, so that only idle connections are pinged.
    pub(super) is_active: Arc<AtomicBool>,
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        Poll::Ready(match ready!(self.stream.poll_data(context)) {
            Some(Ok(data)) => {
                self.is_active.store(true, Ordering::Relaxed);
                // Fails only if the stream has ended, in which case the data is still valid.
                let _ = self.stream.flow_control().release_capacity(data.len());
                Some(Ok(Frame::data(data)))
            }
            Some(Err(error)) if error.reason() != Some(Reason::NO_ERROR) => Some(Err(error)),
            Some(Err(_)) | None => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}

/// Sends the response of `handler`. If the client resets the stream, the handler or its body is dropped.
pub(super) async fn respond<B: Body<Data = Bytes>>(
    handler: impl Future<Output = Response<B>>,
    mut sender: SendResponse<Bytes>,
) -> Result<(), h2::Error> {
    let response = tokio::select! {
        biased;
        response = handler => response,
        reset = poll_fn(|context| sender.poll_reset(context)) => return Err(reset?.into()),
    };
    let (head, body) = response.into_parts();
    let is_empty = body.is_end_stream();
    let stream = sender.send_response(Response::from_parts(head, ()), is_empty)?;
    if is_empty {
        return Ok(());
    }
    send_body(body, stream).await
}

async fn send_body(body: impl Body<Data = Bytes>, mut stream: SendStream<Bytes>) -> Result<(), h2::Error> {
    let mut body = pin!(body);
    loop {
        let next = poll_fn(|context| {
            if let Poll::Ready(reason) = stream.poll_reset(context)? {
                return Poll::Ready(Err(h2::Error::from(reason)));
            }
            let frame = ready!(body.as_mut().poll_frame(context));
            Poll::Ready(Ok(frame.map(Result::ok)))
        });
        let frame = match next.await? {
            Some(Some(frame)) => frame,
            Some(None) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
            None => return stream.send_data(Bytes::new(), true),
        };
        match frame.into_data() {
            Ok(data) if data.is_empty() => {}
            Ok(data) => {
                wait_for_capacity(&mut stream).await?;
                stream.send_data(data, false)?;
            }
            Err(frame) => return stream.send_trailers(frame.into_trailers().unwrap_or_default()),
        }
    }
}

/// Waits until the client's window and the send buffer have free space, which bounds the memory for a slow reader.
/// Capacity is reserved only while data is waiting, because other streams cannot use it.
async fn wait_for_capacity(stream: &mut SendStream<Bytes>) -> Result<(), h2::Error> {
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        let granted = poll_fn(|context| stream.poll_capacity(context)).await;
        granted.ok_or(Reason::STREAM_CLOSED)??;
    }
    Ok(())
}
