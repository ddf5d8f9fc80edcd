//! Members whose signatures are verified by table lookup.

use std::time::Duration;

use bytes::Bytes;
use consensus::bft::BftConfig;
use consensus::{Keys, Member, MemberIdentity, Members, Revalidate, RevalidateError};
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope};

/// The first config of a channel with these members.
pub(super) fn config(ids: impl IntoIterator<Item = u64>) -> BftConfig {
    let second = Duration::from_secs(1);
    BftConfig {
        sequence: ConfigSeq(0),
        last_config: BlockNumber(0),
        members: ids.into_iter().map(member).collect(),
        own_id: None,
        batch_count_max: 10,
        batch_bytes_max: 10_240,
        batch_interval: second,
        request_bytes_max: 10_240,
        pool_size: 10,
        forward_timeout: second,
        complain_timeout: second,
        remove_timeout: second,
        resend_interval: second,
        view_change_timeout: second,
        heartbeat_timeout: second,
        heartbeat_count: 10,
        collect_timeout: second,
        syncs_on_start: false,
        speeds_up_view_change: false,
    }
}

fn member(id: u64) -> Member {
    Member {
        id: ConsenterId(id),
        host: String::new(),
        port: 0,
        client_tls_cert: Bytes::new(),
        server_tls_cert: Bytes::new(),
        identity: Some(MemberIdentity {
            msp_id: id.to_string(),
            certificate: Bytes::new(),
            tls_roots: Bytes::new(),
        }),
    }
}

/// Uses the message as its own signature. The closure decides validity from the member, message and signature.
pub(super) struct Signatures<F>(pub(super) F);

impl<F: Fn(&str, &[u8], &[u8]) -> bool + Send + Sync> Keys for Signatures<F> {
    fn sign(&self, message: &[u8]) -> Bytes {
        Bytes::copy_from_slice(message)
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
        self.0(&signer.msp_id, message, signature)
    }
}

impl<F: Send + Sync> Revalidate for Signatures<F> {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        Ok(())
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        Ok(envelope.clone())
    }
}
