//! Charges for a service per request. The application chooses the transport, such as a queue (as here) or gRPC.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use relayer::asset::Amount;
use relayer::relay::{PayloadHash, RelayRequest, RelayResponse};
use relayer::{Admission, RelayError, RelayMiner, StartStop as _};
use services::member::Member;
use services::watch::Ct;
use services::wire::relay::Signed;
use tokio::sync::oneshot;

/// Served requests are stored in `folder` until they are paid.
pub async fn start(member: &Member, folder: &Path) -> Result<(RelayMiner, Arc<Admission>), RelayError> {
    let prices = BTreeMap::from([("capitals".to_owned(), Amount::new("eur", 1))]);
    let (miner, admission) = RelayMiner::of_member(member, folder, prices);
    miner.start(Ct::new()).await?;
    Ok((miner, admission))
}

/// Responds with the payload in upper case. The application has signed the request for this payload.
pub fn serve(
    admission: &Arc<Admission>,
    signed: Signed,
    payload: &str,
    reply: oneshot::Sender<(String, RelayResponse)>,
) -> Result<(), RelayError> {
    let request = RelayRequest::received(signed, PayloadHash::of(payload.as_bytes()))?;
    let admitted = admission.admit(request)?;
    let answer = payload.to_uppercase();
    let response = admitted.sign(&PayloadHash::of(answer.as_bytes()));
    if reply.send((answer, response.clone())).is_ok() {
        admitted.count(&response);
    }
    Ok(())
}
