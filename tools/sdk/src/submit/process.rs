//! Detects whether an orderer's process has exited after a stream to it broke.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use crate::channel::Channel;
use crate::connection::{ConnectError, Target};

/// Delays between probes of an address that still accepts connections. The OS closes the listener of an exited process
/// a few milliseconds after its connections, and an orderer cannot restart that quickly.
const PROBE_DELAYS: [Duration; 3] = [
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
];

/// An orderer process. All envelopes on a stream share this value, so that the process is probed only once.
#[derive(Clone, Debug)]
pub(super) struct Process(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    channel: Arc<Channel>,
    /// `None` if the stream went to several orderers.
    node: Option<usize>,
    has_ended: OnceCell<bool>,
}

impl Process {
    pub(super) fn new(channel: Arc<Channel>, node: Option<usize>) -> Self {
        Self(Arc::new(Inner {
            channel,
            node,
            has_ended: OnceCell::new(),
        }))
    }

    /// Whether the process has exited, losing its in-memory state. Call this right after the stream is lost.
    pub(super) async fn has_ended(&self) -> bool {
        let Inner {
            channel,
            node,
            has_ended,
        } = &*self.0;
        let Some(node) = *node else {
            return false;
        };
        let probe = || refuses_connections(&channel.targets[node], channel.options.connect);
        *has_ended.get_or_init(probe).await
    }
}

/// Whether the address refuses connections, now or shortly afterwards.
async fn refuses_connections(target: &Target, time_limit: Duration) -> bool {
    let mut delays = PROBE_DELAYS.into_iter();
    loop {
        let Ok(connected) = timeout(time_limit, target.connect()).await else {
            return false;
        };
        // A closing listener resets the connections that it has not accepted.
        if let Err(ConnectError::Tcp { source, .. }) = connected
            && source.kind() != ErrorKind::ConnectionReset
        {
            return source.kind() == ErrorKind::ConnectionRefused;
        }
        match delays.next() {
            Some(delay) => sleep(delay).await,
            None => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::net::TcpListener;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    async fn listen() -> (TcpListener, Target) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string().parse().unwrap();
        (listener, Target { address, tls: None })
    }

    #[tokio::test]
    async fn exit_is_detected_after_last_accepted_connection() {
        let (listener, target) = listen().await;
        tokio::spawn(async move { drop(listener.accept().await) });
        assert!(refuses_connections(&target, TIMEOUT).await);
    }

    #[tokio::test]
    async fn exit_is_detected_after_connection_reset() {
        let (listener, target) = listen().await;
        let mut has_ended = pin!(refuses_connections(&target, TIMEOUT));
        // The OS connects during the first poll, and the result is read in the next one.
        assert_eq!(has_ended.as_mut().now_or_never(), None);
        drop(listener);
        assert!(has_ended.await);
    }

    #[tokio::test]
    async fn process_accepting_connections_has_not_exited() {
        let (listener, target) = listen().await;
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        assert!(!refuses_connections(&target, TIMEOUT).await);
    }
}
