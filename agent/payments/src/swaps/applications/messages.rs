//! Opens and closes an application's multi-ledger channel with the application's signatures.

use bytes::Bytes;
use futures::future::try_join_all;
use tokio_util::sync::CancellationToken;

use super::MultiLedgerWatcher;
use crate::watch::channel::swap_submission_key;
use crate::watch::{PaymentChannelId, WatchError};
use state::fold::Code;
use state::modules::swap_channel::{self, Agreement, CLOSE, OPEN};
use state::wire::settlement::{Closer, Part, Signed};
use state::wire::swap_channel::swap_channel_message::Kind;
use state::wire::swap_channel::{Register, SwapChannelMessage};

impl MultiLedgerWatcher {
    /// Opens a watched channel on both ledgers, with both signatures over its params. Returns the first rejection, if
    /// any. In that case, [`close`](Self::close) refunds the deposits on the other ledger.
    pub async fn open(
        &self,
        ct: CancellationToken,
        id: &PaymentChannelId,
        leader: Bytes,
        follower: Bytes,
    ) -> Result<Code, WatchError> {
        let (agreement, watched) = self.record(id).ok_or(WatchError::Unknown)?;
        let params = Signed {
            body: watched.params,
            leader,
            follower,
        };
        if !agreement.is_complete(OPEN, &params) {
            return Ok(Code::BadSignature);
        }
        let codes = self.submit(ct, &agreement, Kind::Open(params)).await?;
        Ok(first_rejection(codes))
    }

    /// Closes a watched channel on both ledgers with the newest published state. A final state needs no `closer`.
    pub async fn close(
        &self,
        ct: CancellationToken,
        id: &PaymentChannelId,
        closer: Option<Closer>,
    ) -> Result<Code, WatchError> {
        let (agreement, watched) = self.record(id).ok_or(WatchError::Unknown)?;
        let is_signed = |closer: &Closer| {
            Part::try_from(closer.part)
                .is_ok_and(|part| agreement.is_signed_by(part, CLOSE, id, &closer.signature))
        };
        if !closer.iter().all(is_signed) {
            return Ok(Code::BadSignature);
        }
        let register = Register {
            params: watched.params,
            closer,
            state: watched.newest,
            permit: Bytes::new(),
        };
        let mut codes = self.submit(ct, &agreement, Kind::Register(register)).await?;
        // The watcher may have submitted the message first, because it immediately registers any final state and copies
        // any close request.
        codes.retain(|code| *code != Code::Late);
        Ok(first_rejection(codes))
    }

    /// Callers verify signatures first, which bounds the number of pending messages.
    async fn submit(
        &self,
        ct: CancellationToken,
        agreement: &Agreement,
        kind: Kind,
    ) -> Result<Vec<Code>, WatchError> {
        let [Some(first), Some(second)] = self.0.ledgers_of(agreement) else {
            return Err(WatchError::MultiLedger);
        };
        let message = SwapChannelMessage { kind: Some(kind) };
        let key = swap_submission_key(agreement.id(), &message);
        let submissions = [first, second].map(|ledger| {
            let submitter = &ledger.payments.0.submitter;
            submitter.submit_unrecorded(key.as_bytes(), swap_channel::NAME, &message)
        });
        let codes = ct.run_until_cancelled(try_join_all(submissions)).await;
        Ok(codes.ok_or(WatchError::Cancelled)??)
    }
}

fn first_rejection(codes: Vec<Code>) -> Code {
    let mut codes = codes.into_iter();
    codes
        .find(|code| !matches!(code, Code::Ok | Code::Same))
        .unwrap_or(Code::Ok)
}
