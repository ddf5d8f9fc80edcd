//! Fabric transactions: the call, its read-write set and its endorsers.
//!
//! Other applications put data of their own into envelopes of the same type. A payload counts as a Fabric transaction if it has a chaincode call.

use bytes::Bytes;
use configtx::Bundle;
use configtx::policy::SignedData;
use serde::Serialize;

use super::fields::{all, at, bytes, number};
use super::payload::{PREVIEW_CHARS_MAX, preview};
use super::rwset::ReadWriteSet;
use super::{Excerpt, Omissions, Signer, isolated, name_from_bytes};

/// The first action of a transaction. Peers do not accept transactions with more than one action.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FabricTransaction {
    pub(crate) chaincode: String,
    version: Option<String>,
    pub(crate) function: String,
    arguments: Vec<Excerpt>,
    endorsers: Vec<Signer>,
    #[serde(flatten)]
    set: ReadWriteSet,
    response: Response,
    event: Option<Event>,
    not_shown: Omissions,
}

#[derive(Debug, Serialize)]
struct Response {
    status: i64,
    message: String,
    payload: Excerpt,
}

#[derive(Debug, Serialize)]
struct Event {
    name: String,
    payload: Excerpt,
}

/// Returns the name of a validation code that peers store in a block's metadata.
pub(crate) fn code_name(code: u8) -> String {
    let name = match code {
        0 => "VALID",
        1 => "NIL_ENVELOPE",
        2 => "BAD_PAYLOAD",
        3 => "BAD_COMMON_HEADER",
        4 => "BAD_CREATOR_SIGNATURE",
        5 => "INVALID_ENDORSER_TRANSACTION",
        6 => "INVALID_CONFIG_TRANSACTION",
        7 => "UNSUPPORTED_TX_PAYLOAD",
        8 => "BAD_PROPOSAL_TXID",
        9 => "DUPLICATE_TXID",
        10 => "ENDORSEMENT_POLICY_FAILURE",
        11 => "MVCC_READ_CONFLICT",
        12 => "PHANTOM_READ_CONFLICT",
        13 => "UNKNOWN_TX_TYPE",
        14 => "TARGET_CHAIN_NOT_FOUND",
        15 => "MARSHAL_TX_ERROR",
        16 => "NIL_TXACTION",
        17 => "EXPIRED_CHAINCODE",
        18 => "CHAINCODE_VERSION_CONFLICT",
        19 => "BAD_HEADER_EXTENSION",
        20 => "BAD_CHANNEL_HEADER",
        21 => "BAD_RESPONSE_PAYLOAD",
        22 => "BAD_RWSET",
        23 => "ILLEGAL_WRITESET",
        24 => "INVALID_WRITESET",
        25 => "INVALID_CHAINCODE",
        254 => "NOT_VALIDATED",
        255 => "INVALID_OTHER_REASON",
        _ => return code.to_string(),
    };
    name.to_owned()
}

/// Returns the `ChaincodeActionPayload` from the first action in a `Transaction`.
fn action(data: &Bytes) -> Option<Bytes> {
    at(&all(data, 1).next()?, &[2])
}

/// Path from the action payload to its `ChaincodeSpec`: proposal, input, invocation.
const CALL: [u32; 3] = [1, 1, 1];
/// The `ChaincodeEndorsedAction` field of the action payload.
const ENDORSED: u32 = 2;
/// Path from the endorsed action to its `ChaincodeAction`, the extension of the signed response payload.
const EFFECTS: [u32; 2] = [1, 2];

/// Returns the arguments in a `ChaincodeSpec`, starting with the function name.
fn arguments(call: &Bytes) -> impl Iterator<Item = Bytes> + use<> {
    at(call, &[3]).into_iter().flat_map(|input| all(&input, 1))
}

fn function_of(call: &Bytes) -> String {
    let first = arguments(call).next().unwrap_or_default();
    name_from_bytes(&first)
}

/// Returns the function that a transaction calls, or `None` if the data belongs to another application.
pub(crate) fn function(data: &Bytes) -> Option<String> {
    at(&action(data)?, &CALL).map(|call| function_of(&call))
}

/// Formats the start of a transaction's arguments on one line. Returns `None` if the data belongs to another
/// application.
pub(crate) fn arguments_preview(data: &Bytes) -> Option<String> {
    let call = at(&action(data)?, &CALL)?;
    let (mut shown, mut chars) = (Vec::new(), 0);
    for argument in arguments(&call).skip(1) {
        let Some(chars_max @ 1..) = PREVIEW_CHARS_MAX.checked_sub(chars) else {
            shown.push("…".to_owned());
            break;
        };
        let text = preview(&argument, chars_max);
        chars += text.chars().count() + 2;
        shown.push(isolated(text));
    }
    Some(shown.join(", "))
}

impl FabricTransaction {
    /// Returns `None` if the data is not a Fabric transaction.
    pub(crate) fn read(data: &Bytes, config: Option<&Bundle>) -> Option<Self> {
        let action = action(data)?;
        let call = at(&action, &CALL)?;
        let approved = bytes(&action, ENDORSED);
        // Fields: read-write set, event, response, chaincode id.
        let effects = at(&approved, &EFFECTS).unwrap_or_default();
        let (event, response) = (bytes(&effects, 2), bytes(&effects, 3));
        // The id that the endorsers signed takes precedence over the one in the call.
        let chaincode = |field| {
            let values = [at(&effects, &[4, field]), at(&call, &[2, field])];
            let value = values.into_iter().flatten().find(|value| !value.is_empty());
            value.map(|value| name_from_bytes(&value))
        };
        let mut not_shown = Omissions::default();
        not_shown.add(all(data, 1).skip(1).count(), "further actions");
        Some(Self {
            chaincode: chaincode(2).unwrap_or_default(),
            version: chaincode(3),
            function: function_of(&call),
            arguments: not_shown.first("arguments", arguments(&call).skip(1), |argument| {
                Excerpt::from_bytes(&argument)
            }),
            endorsers: not_shown.first("endorsers", all(&approved, 2), |endorsement| {
                let endorser = bytes(&endorsement, 1);
                let signed = SignedData {
                    identity: &endorser,
                    data: &[bytes(&approved, 1), endorser.clone()].concat(),
                    signature: &bytes(&endorsement, 2),
                };
                Signer::validated(&signed, config)
            }),
            set: ReadWriteSet::read(&bytes(&effects, 1), &mut not_shown),
            response: Response {
                status: number(&response, 1).cast_signed(),
                message: name_from_bytes(&bytes(&response, 2)),
                payload: Excerpt::from_bytes(&bytes(&response, 3)),
            },
            event: (!event.is_empty()).then(|| Event {
                name: name_from_bytes(&bytes(&event, 3)),
                payload: Excerpt::from_bytes(&bytes(&event, 4)),
            }),
            not_shown,
        })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use protos::wire::kvrwset::{KvWrite, KvrwSet};
    use protos::wire::protos::{
        ChaincodeAction, ChaincodeActionPayload, ChaincodeEndorsedAction, ChaincodeId, ChaincodeInput,
        ChaincodeInvocationSpec, ChaincodeProposalPayload, ChaincodeSpec, ProposalResponsePayload,
        Transaction, TransactionAction,
    };
    use protos::wire::rwset::{NsReadWriteSet, TxReadWriteSet};

    use super::*;

    fn encode(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    /// Builds a transaction with `writes` writes, as Fabric's clients do.
    fn transaction(arguments: &[&'static str], writes: usize) -> Bytes {
        let call = ChaincodeInvocationSpec {
            chaincode_spec: Some(ChaincodeSpec {
                chaincode_id: Some(ChaincodeId {
                    name: "basic".to_owned(),
                    ..ChaincodeId::default()
                }),
                input: Some(ChaincodeInput {
                    args: arguments
                        .iter()
                        .map(|text| Bytes::from_static(text.as_bytes()))
                        .collect(),
                    ..ChaincodeInput::default()
                }),
                ..ChaincodeSpec::default()
            }),
        };
        let keys = KvrwSet {
            writes: vec![KvWrite::default(); writes],
            ..KvrwSet::default()
        };
        let results = TxReadWriteSet {
            ns_rwset: vec![NsReadWriteSet {
                namespace: "basic".to_owned(),
                rwset: encode(&keys),
                ..NsReadWriteSet::default()
            }],
            ..TxReadWriteSet::default()
        };
        let effects = ChaincodeAction {
            results: encode(&results),
            ..ChaincodeAction::default()
        };
        let response = ProposalResponsePayload {
            extension: encode(&effects),
            ..ProposalResponsePayload::default()
        };
        let proposal = ChaincodeProposalPayload {
            input: encode(&call),
            ..ChaincodeProposalPayload::default()
        };
        let action = ChaincodeActionPayload {
            chaincode_proposal_payload: encode(&proposal),
            action: Some(ChaincodeEndorsedAction {
                proposal_response_payload: encode(&response),
                ..ChaincodeEndorsedAction::default()
            }),
        };
        let action = TransactionAction {
            payload: encode(&action),
            ..TransactionAction::default()
        };
        encode(&Transaction {
            actions: vec![action],
        })
    }

    #[test]
    fn transaction_call_and_writes_are_parsed() {
        let read = FabricTransaction::read(&transaction(&["Transfer", "car1"], 1000), None).unwrap();
        assert_eq!((&*read.chaincode, &*read.function), ("basic", "Transfer"));
        assert_eq!(read.arguments, [Excerpt::from_bytes(b"car1")]);
        assert_eq!(serde_json::json!(read)["writes"].as_array().unwrap().len(), 200);
        assert_eq!(read.not_shown.0, ["800 writes"]);
    }

    #[test]
    fn further_actions_are_named_as_omitted() {
        let two = [transaction(&["First", "a", "b"], 0), transaction(&["Second"], 0)]
            .concat()
            .into();
        let read = FabricTransaction::read(&two, None).unwrap();
        assert_eq!(read.function, "First");
        assert_eq!(read.not_shown.0, ["1 of the further actions"]);
        assert_eq!(arguments_preview(&two).unwrap(), "a, b");
    }

    #[test]
    fn previewed_arguments_keep_their_order_and_are_truncated() {
        let preview = |arguments: &[&'static str]| arguments_preview(&transaction(arguments, 0)).unwrap();
        assert_eq!(preview(&["Pay", "דנה", "100"]), "\u{2068}דנה\u{2069}, 100");
        assert!(preview(&["Pay", "ד".repeat(999).leak(), "100"]).ends_with("ד…\u{2069}, …"));
        assert!(preview(&[""; 999]).len() <= PREVIEW_CHARS_MAX + "…".len());
    }

    #[test]
    fn other_application_data_is_not_a_transaction() {
        for data in ["hello", "", "{\"a\":1}", "\u{a}\u{2}\u{12}\u{0}"] {
            assert!(FabricTransaction::read(&data.into(), None).is_none(), "{data:?}");
        }
    }
}
