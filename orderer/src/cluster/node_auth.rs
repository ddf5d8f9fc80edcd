//! The authentication message that opens each `ClusterNodeService/Step` stream (`docs/spec/wire.md` §9).
//!
//! The caller also signs keying material of the TLS session, so the message cannot be replayed on another connection.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use identity::{HashFamily, SigningIdentity};
use ordain_tls::TlsSession;
use prost::Message as _;
use protos::der::{OCTET_STRING, SEQUENCE, encode, encode_text, encode_unsigned};
use protos::hash::Sha256;
use protos::wire::orderer::cluster_node_service_step_request::Payload;
use protos::wire::orderer::{ClusterNodeServiceStepRequest, NodeAuthRequest};
use protos::{ChannelId, ConsenterId};

use super::directory::{AuthError, CallerKey, Directory};
use crate::codec;

/// The label used to export TLS keying material.
const LABEL: &[u8] = b"orderer v3 authentication label";

/// This node's identity on a BFT channel.
#[derive(Clone, Debug)]
pub(super) struct NodeIdentity {
    pub(super) id: ConsenterId,
    pub(super) signer: Arc<SigningIdentity>,
}

impl NodeIdentity {
    /// Returns the framed message that opens a stream to consenter `to`, or `None` if the connection is closed or the
    /// HSM fails.
    pub(super) fn opening(
        &self,
        to: ConsenterId,
        channel: &ChannelId,
        session: &TlsSession,
    ) -> Option<Bytes> {
        let mut request = NodeAuthRequest {
            timestamp: Some(SystemTime::now().into()),
            from_id: self.id.0,
            to_id: to.0,
            channel: channel.as_str().to_owned(),
            ..NodeAuthRequest::default()
        };
        let binding = session.keying_material(LABEL, &exporter_context(&request))?;
        request.session_binding = Bytes::copy_from_slice(&binding);
        request.signature = self.signer.try_sign(&signed_bytes(&request)).ok()?.into();
        let message = ClusterNodeServiceStepRequest {
            payload: Some(Payload::NodeAuthrequest(request)),
        };
        Some(codec::framed(&message.encode_to_vec()))
    }
}

/// Verifies `first`, the first message of a stream, and returns its channel and sender.
pub(super) fn authenticate(
    first: Bytes,
    session: Option<&TlsSession>,
    directory: &Directory,
) -> Result<(String, CallerKey), AuthError> {
    let message = ClusterNodeServiceStepRequest::decode(first)?;
    let Some(Payload::NodeAuthrequest(request)) = message.payload else {
        return Err(AuthError::NoRequest);
    };
    let (from, to) = (ConsenterId(request.from_id), ConsenterId(request.to_id));
    let key = directory.enrolment_key(&request.channel, from, to)?;
    let binding = session.and_then(|session| session.keying_material(LABEL, &exporter_context(&request)));
    if binding.is_none_or(|binding| request.session_binding != binding[..]) {
        return Err(AuthError::OtherSession(from));
    }
    if !key.verify(HashFamily::Sha2, &signed_bytes(&request), &request.signature) {
        return Err(AuthError::OtherKey(from));
    }
    Ok((request.channel, CallerKey::Enrolment(from, key)))
}

/// Returns the context for exporting TLS keying material.
fn exporter_context(request: &NodeAuthRequest) -> [u8; 32] {
    let mut hash = Sha256::default();
    hash.update(request.version.to_string());
    hash.update(seconds(request));
    hash.update(request.from_id.to_string());
    hash.update(request.to_id.to_string());
    hash.update(&request.channel);
    hash.finalize()
}

fn signed_bytes(request: &NodeAuthRequest) -> Vec<u8> {
    let fields = [
        encode_unsigned(&request.version.to_be_bytes()),
        encode(OCTET_STRING, &[&seconds(request)]),
        encode_text(&request.from_id.to_string()),
        encode_text(&request.to_id.to_string()),
        encode_text(&request.channel),
        encode(OCTET_STRING, &[&request.session_binding]),
    ];
    encode(SEQUENCE, &[&fields.concat()])
}

/// Returns the seconds of the request's timestamp. The signature does not cover the nanoseconds.
fn seconds(request: &NodeAuthRequest) -> [u8; 8] {
    let timestamp = request.timestamp.as_ref();
    timestamp.map_or(0, |timestamp| timestamp.seconds).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize)]
    struct Case {
        request_without_signature: String,
        exporter_context: String,
        signed_bytes: String,
    }

    #[test]
    fn binding_and_signature_match_fabric_vectors() {
        let cases = include_str!("../../../tests/vectors/bft/auth.json");
        let cases: Vec<Case> = serde_json::from_str(cases).unwrap();
        assert!(!cases.is_empty());
        for case in cases {
            let bytes = hex::decode(&case.request_without_signature).unwrap();
            let request = NodeAuthRequest::decode(&bytes[..]).unwrap();
            assert_eq!(hex::encode(exporter_context(&request)), case.exporter_context);
            assert_eq!(hex::encode(signed_bytes(&request)), case.signed_bytes);
        }
    }
}
