//! Signatures for voter lists: the voters of each list sign the next one.

use std::time::Duration;

use alloy_primitives::B256;
use services::fold::Code;
use services::listeners::{ListenError, Service};
use services::modules::resolution;
use services::modules::resolution::release;
use services::wire::resolution::resolution_message::Kind;
use services::wire::resolution::{ResolutionMessage, SignVoters};
use tokio::time::{sleep, timeout};

use super::embargo::Embargo;
use super::failed;
use crate::ethereum::deposits::Escrow;
use crate::ethereum::key::Key;

/// Delay after a rejected signature.
const RETRY_DELAY: Duration = Duration::from_mins(1);

/// Signs each new voter list for an asset's contract, using this voter's key from the previous list. Runs until the
/// replica stops.
pub(crate) async fn sign_all(service: &Service, escrow: &Escrow, keys: &[Key]) -> Result<(), ListenError> {
    let (mut position, mut embargo) = (service.replica.position(), Embargo::default());
    loop {
        let is_confirmed = position.borrow_and_update().difference.is_none();
        let may_sign = service.replica.read(|state| embargo.allows_signing(state));
        let missing = if may_sign.map_err(failed)? && is_confirmed {
            missing(service, escrow, keys)?
        } else {
            Vec::new()
        };
        for (number, signature) in missing {
            if !submit(service, escrow, number, signature).await? {
                sleep(RETRY_DELAY).await;
            }
        }
        // An embargo can end without a new block.
        if matches!(timeout(RETRY_DELAY, position.changed()).await, Ok(Err(_))) {
            return Err(ListenError::Cancelled);
        }
    }
}

/// Returns the lists that this organisation still has to sign, each with its signature.
fn missing(service: &Service, escrow: &Escrow, keys: &[Key]) -> Result<Vec<(u64, Vec<u8>)>, ListenError> {
    let Escrow { asset, contract } = escrow;
    let found = service.replica.read(|state| {
        let numbers = release::lists_to_sign(state, asset, &service.organisation);
        let sign = |number: u64| {
            let before = release::listed(state, number.checked_sub(1)?);
            let is_in = |key: &&Key| before.iter().any(|(address, _)| *address == key.address().0.0);
            let own = keys.iter().find(is_in)?;
            let voters = release::listed(state, number);
            let digest = contract.voters_digest(number, &voters);
            Some((number, own.sign(&B256::from(digest)).to_bytes()))
        };
        numbers.into_iter().filter_map(sign).collect()
    });
    found.map_err(failed)
}

/// Submits a signature. Returns whether it was accepted.
async fn submit(
    service: &Service,
    escrow: &Escrow,
    number: u64,
    signature: Vec<u8>,
) -> Result<bool, ListenError> {
    let asset = &escrow.asset;
    let sign = SignVoters {
        asset: asset.clone(),
        number,
        signature: signature.into(),
    };
    let message = ResolutionMessage {
        kind: Some(Kind::SignVoters(sign)),
    };
    let name = format!("voters/{asset}/{number}");
    let code = service
        .submitter
        .submit(name.as_bytes(), resolution::NAME, &message)
        .await;
    let code = code.map_err(failed)?;
    let is_taken = matches!(code, Code::Ok | Code::Same);
    if !is_taken {
        tracing::warn!("the channel rejected the signature for voter list {number}: {code}");
    }
    Ok(is_taken)
}
