//! Detects maintenance mode, in which Deliver rejects applications as if they had no read access.

use bytes::Bytes;
use prost::Message as _;
use protos::ChannelId;
use protos::status::Condition;
use protos::wire::common::{ChannelHeader, Envelope, Header, HeaderType, Payload};
use tokio::time::timeout;

use crate::broadcast::{BroadcastError, BroadcastOptions, submit_all};
use crate::channel::Channel;

impl Channel {
    /// Broadcast reports the mode before it validates an envelope (`docs/spec/behaviour.md` §1.2).
    pub(crate) async fn is_in_maintenance(&self, node: usize) -> bool {
        let Ok(connection) = self.connect(node).await else {
            return false;
        };
        let response = submit_all(
            &connection,
            BroadcastOptions::default(),
            [probe(self.signer.channel())],
        );
        matches!(
            timeout(self.options.connect, response).await,
            Ok(Err(BroadcastError::Refused { info, .. })) if Condition::from_info(&info) == Condition::Maintenance
        )
    }
}

/// Returns an envelope that cannot be ordered, because its signature header is malformed.
fn probe(channel: &ChannelId) -> Bytes {
    let channel_header = ChannelHeader {
        r#type: HeaderType::EndorserTransaction as i32,
        channel_id: channel.to_string(),
        ..ChannelHeader::default()
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: Bytes::from_static(&[0xff]),
        }),
        data: Bytes::new(),
    };
    let envelope = Envelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::new(),
    };
    envelope.encode_to_vec().into()
}
