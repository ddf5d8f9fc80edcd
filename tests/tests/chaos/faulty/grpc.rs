//! gRPC messages on HTTP/2 streams. Each function returns `None` once its stream has ended.

use std::future::poll_fn;

use bytes::{Buf as _, Bytes, BytesMut};
use h2::{RecvStream, SendStream};
use tests::fixture::raw::prefix;

pub(super) const PREFIX_BYTES: usize = 5;

pub(super) async fn send(stream: &mut SendStream<Bytes>, mut message: Bytes) -> Option<()> {
    stream.send_data(prefix(message.len()), false).ok()?;
    while !message.is_empty() {
        stream.reserve_capacity(message.len());
        while stream.capacity() == 0 {
            poll_fn(|context| stream.poll_capacity(context)).await?.ok()?;
        }
        let piece = message.split_to(stream.capacity().min(message.len()));
        stream.send_data(piece, false).ok()?;
    }
    Some(())
}

pub(super) struct Receiver {
    stream: RecvStream,
    buffer: BytesMut,
}

impl Receiver {
    pub(super) fn new(stream: RecvStream) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
        }
    }

    pub(super) async fn next(&mut self) -> Option<Bytes> {
        let length = self.take(PREFIX_BYTES).await?.slice(1..).get_u32();
        self.take(length as usize).await
    }

    async fn take(&mut self, bytes: usize) -> Option<Bytes> {
        while self.buffer.len() < bytes {
            let data = self.stream.data().await?.ok()?;
            self.stream.flow_control().release_capacity(data.len()).ok()?;
            self.buffer.extend_from_slice(&data);
        }
        Some(self.buffer.split_to(bytes).freeze())
    }
}
