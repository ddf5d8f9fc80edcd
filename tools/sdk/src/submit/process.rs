//! Finds out whether an orderer's process has ended after a stream to it broke.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use crate::channel::Channel;
use crate::connection::{ConnectError, Target};

/// Between the looks at an address that still takes connections. The system closes the listener of an ended process some
/// milliseconds after its connections, and nobody starts an orderer again in so short a time.
const PAUSES: [Duration; 3] = [
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
];

/// Shared by the envelopes that were on the stream, so that one of them looks for all.
#[derive(Clone, Debug)]
pub(super) struct Process(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    channel: Arc<Channel>,
    /// None: several orderers had it.
    node: Option<usize>,
    has_ended: OnceCell<bool>,
}

impl Process {
    pub(super) fn of(channel: Arc<Channel>, node: Option<usize>) -> Self {
        Self(Arc::new(Inner {
            channel,
            node,
            has_ended: OnceCell::new(),
        }))
    }

    /// Whether it has ended, to be asked when the stream was just lost: what was in its memory is gone then.
    pub(super) async fn has_ended(&self) -> bool {
        let Inner {
            channel,
            node,
            has_ended,
        } = &*self.0;
        let Some(node) = *node else {
            return false;
        };
        let look = || nobody_listens(&channel.targets[node], channel.options.connect);
        *has_ended.get_or_init(look).await
    }
}

/// Whether the address refuses connections, now or in a moment.
async fn nobody_listens(target: &Target, time_max: Duration) -> bool {
    let mut pauses = PAUSES.into_iter();
    loop {
        let Ok(connected) = timeout(time_max, target.connect()).await else {
            return false;
        };
        // A listener that closes resets the connections that nobody has accepted.
        if let Err(ConnectError::Tcp { source, .. }) = connected
            && source.kind() != ErrorKind::ConnectionReset
        {
            return source.kind() == ErrorKind::ConnectionRefused;
        }
        match pauses.next() {
            Some(pause) => sleep(pause).await,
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

    const TIME_MAX: Duration = Duration::from_secs(5);

    async fn listen() -> (TcpListener, Target) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string().parse().unwrap();
        (listener, Target { address, tls: None })
    }

    #[tokio::test]
    async fn a_process_that_takes_a_last_connection_has_ended() {
        let (listener, target) = listen().await;
        tokio::spawn(async move { drop(listener.accept().await) });
        assert!(nobody_listens(&target, TIME_MAX).await);
    }

    #[tokio::test]
    async fn a_process_that_resets_a_last_connection_has_ended() {
        let (listener, target) = listen().await;
        let mut has_ended = pin!(nobody_listens(&target, TIME_MAX));
        // The system connects during the first poll, and the result is read in the next one.
        assert_eq!(has_ended.as_mut().now_or_never(), None);
        drop(listener);
        assert!(has_ended.await);
    }

    #[tokio::test]
    async fn a_process_that_goes_on_taking_connections_has_not_ended() {
        let (listener, target) = listen().await;
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        assert!(!nobody_listens(&target, TIME_MAX).await);
    }
}
