//! Collects the orderers' signatures of a statement.

use std::time::{Duration, SystemTime};

use futures_util::StreamExt as _;
use futures_util::stream::{self, FuturesUnordered};
use node_api::statement::{PATH, Statement, StatementRequest, StatementResponse};
use prost::Message as _;
use protos::BlockTime;
use protos::wire::common::HeaderType;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Request};

use crate::channel::{Channel, NodeError};
use crate::connection::describe;
use crate::deliver::DeliverError;
use crate::proof::configs::{SeenKeys, VerifiedConfig};
use crate::proof::format::Signature;

/// How long to wait for more organisations once the signatures are sufficient.
const GRACE: Duration = Duration::from_millis(500);
/// Far more than a certificate and a signature, so that one orderer cannot inflate a proof.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

impl Channel {
    /// Returns enough valid signatures, or `None` if too few orderers can ever sign. Either all have a time or none has.
    pub(super) async fn statements(
        &self,
        statement: &Statement,
        config: &VerifiedConfig,
    ) -> Result<Option<Vec<Signature>>, NodeError> {
        let request = StatementRequest {
            block: statement.block,
            index: statement.index,
            config: config.number,
            accepts_time: true,
        };
        let Some(signatures) = self.collect_statements(request, statement, config).await? else {
            return Ok(None);
        };
        let (timed, untimed): (Vec<_>, Vec<_>) = signatures.into_iter().partition(|one| one.time().is_some());
        let is_enough = |signatures: &Vec<_>| signatures.len() >= config.statements_needed();
        if let Some(enough) = [timed, untimed].into_iter().find(is_enough) {
            return Ok(Some(enough));
        }
        let request = StatementRequest {
            accepts_time: false,
            ..request
        };
        self.collect_statements(request, statement, config).await
    }

    async fn collect_statements(
        &self,
        request: StatementRequest,
        statement: &Statement,
        config: &VerifiedConfig,
    ) -> Result<Option<Vec<Signature>>, NodeError> {
        let ask = |node| async move { (node, self.request_statement(node, request).await) };
        let mut requests: FuturesUnordered<_> = self.distinct_nodes().map(ask).collect();
        let (listed, needed) = (requests.len(), config.statements_needed());
        let (mut signatures, mut keys) = (Vec::new(), SeenKeys::default());
        let (mut unsupported, mut undecided, mut errors) = (0, 0, Vec::new());
        let mut deadline = Instant::now() + self.options.silence;
        while let Ok(Some((node, response))) = timeout_at(deadline, requests.next()).await {
            let address = &self.targets[node].address;
            match response {
                Ok(Some(signature)) => match config.statement_signer(statement, &signature) {
                    Some(signer) => signatures.extend(keys.insert(&signer).then_some(signature)),
                    None => errors.push(format!("; {address}: the signature is invalid")),
                },
                Ok(None) => unsupported += 1,
                Err(error) => {
                    undecided += usize::from(!error.is_not_found());
                    errors.push(format!("; {address}: {error}"));
                }
            }
            // A mixture is not enough, or one member could remove the time by responding first without it.
            let timed = signatures.iter().filter_map(Signature::time).count();
            if timed.max(signatures.len() - timed) >= needed {
                deadline = deadline.min(Instant::now() + GRACE);
            }
        }
        if signatures.len() >= needed {
            return Ok(Some(signatures));
        }
        // Neither an outage nor faulty members may force the disclosure of the block.
        let possible = signatures.len() + undecided + requests.len();
        if possible < needed && unsupported >= needed.min(listed) {
            return Ok(None);
        }
        Err(NodeError::Temporary(format!(
            "a proof needs the signatures of {needed} orderers, but {} of the {listed} in the connection file signed{}",
            signatures.len(),
            errors.concat()
        )))
    }

    /// Returns `None` if the orderer lacks the method.
    async fn request_statement(
        &self,
        node: usize,
        request: StatementRequest,
    ) -> Result<Option<Signature>, NodeError> {
        let connection = self.connect(node).await?;
        let signer = self.signer.clone().bound_to(connection.certificate_hash());
        let data = request.encode_to_vec().into();
        let envelope = signer.try_sign(
            HeaderType::DeliverSeekInfo,
            data,
            rand::random(),
            SystemTime::now(),
        );
        let envelope = envelope.map_err(|error| NodeError::Temporary(error.to_string()))?;
        let call = async {
            let request = Request::new(stream::iter([envelope.bytes]));
            connection.stream(PATH, request).await?.message().await
        };
        let message = match call.await {
            Ok(message) => message.filter(|message| message.len() <= RESPONSE_BYTES_MAX),
            Err(status) if status.code() == Code::Unimplemented => return Ok(None),
            Err(status) => return Err(NodeError::Temporary(describe(&status))),
        };
        let response = message.and_then(|message| StatementResponse::decode(message).ok());
        let response =
            response.ok_or_else(|| NodeError::Untrusted("the response is malformed".to_owned()))?;
        if response.signature.is_empty() {
            let status = response.status;
            return Err(DeliverError::Refused { status }.into());
        }
        // A signature of any other time then fails verification.
        let time = BlockTime::from_millis(response.time).filter(|_| request.accepts_time);
        Ok(Some(Signature {
            signer: response.signer,
            value: response.signature,
            time: time.map_or(0, BlockTime::millis),
        }))
    }
}
