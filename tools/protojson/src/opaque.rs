//! Opaque fields: bytes fields that are shown as the message they contain.
//!
//! A [`View`] determines how a message's fields are interpreted, and [`View::field`] resolves it for one field. The
//! type of an opaque field may depend on its sibling fields; see [`View::held`]. Source: `docs/spec/tools.md` §3.2.

use prost_reflect::{DynamicMessage, FieldDescriptor, Value};
use protos::wire::common::HeaderType;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::policy::PolicyType;

use super::config_tree::GroupKind;
use super::error::Reason;
use super::schema::EMPTY;

/// Determines how the fields of a message are interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    /// Bytes fields are not decoded, here or in nested messages.
    Plain,
    /// Opaque fields are decoded as messages.
    Open,
    /// A config group of this kind.
    Group(GroupKind),
    /// A config value, with its message type if its name is known in its group.
    Value(Option<&'static str>),
    /// The changes to one namespace, in a read-write set that uses this data model.
    Namespace(i32),
}

/// Determines how one field is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldView {
    /// An ordinary field, whose nested messages use this view.
    Is(View),
    /// Bytes that contain a message, whose type [`View::held`] returns.
    Holds,
    /// The sub-groups of a config group, interpreted by key.
    Groups(GroupKind),
    /// The values of a config group, interpreted by key.
    Values(GroupKind),
    /// The policies of an organisation's config group.
    OrganisationPolicies,
    /// A map whose entries are all unknown.
    Unknown,
}

/// The message type of an opaque field.
enum NestedType {
    /// A fixed type.
    Always(&'static str),
    /// A type determined by the sibling fields.
    BySiblings(fn(&DynamicMessage) -> Result<&'static str, Reason>),
}

/// A field that Fabric defines as a message, and Ordain as bytes to preserve the original encoding. It is shown as a
/// message even in the plain view.
const KEPT: &str = "orderer.SubmitRequest.payload";

/// All opaque fields whose type does not depend on the location of their message.
const HOLDING: &[(&str, NestedType)] = &[
    ("common.Envelope.payload", NestedType::Always("common.Payload")),
    ("common.Payload.data", NestedType::BySiblings(payload_data)),
    (
        "common.Header.channel_header",
        NestedType::Always("common.ChannelHeader"),
    ),
    (
        "common.Header.signature_header",
        NestedType::Always("common.SignatureHeader"),
    ),
    (
        "common.ChannelHeader.extension",
        NestedType::BySiblings(extension),
    ),
    (
        "common.SignatureHeader.creator",
        NestedType::Always("msp.SerializedIdentity"),
    ),
    ("common.BlockData.data", NestedType::Always("common.Envelope")),
    (
        "common.ConfigUpdateEnvelope.config_update",
        NestedType::Always("common.ConfigUpdate"),
    ),
    (
        "common.ConfigSignature.signature_header",
        NestedType::Always("common.SignatureHeader"),
    ),
    ("common.Policy.value", NestedType::BySiblings(policy)),
    ("common.MSPPrincipal.principal", NestedType::BySiblings(principal)),
    ("msp.MSPConfig.config", NestedType::BySiblings(msp)),
    (
        "orderer.ConsensusType.metadata",
        NestedType::BySiblings(consensus_metadata),
    ),
    (KEPT, NestedType::Always("common.Envelope")),
    (
        "protos.TransactionAction.header",
        NestedType::Always("common.SignatureHeader"),
    ),
    (
        "protos.TransactionAction.payload",
        NestedType::Always("protos.ChaincodeActionPayload"),
    ),
    (
        "protos.ChaincodeActionPayload.chaincode_proposal_payload",
        NestedType::Always("protos.ChaincodeProposalPayload"),
    ),
    (
        "protos.ChaincodeProposalPayload.input",
        NestedType::Always("protos.ChaincodeInvocationSpec"),
    ),
    (
        "protos.ChaincodeEndorsedAction.proposal_response_payload",
        NestedType::Always("protos.ProposalResponsePayload"),
    ),
    (
        "protos.ProposalResponsePayload.extension",
        NestedType::Always("protos.ChaincodeAction"),
    ),
    (
        "protos.ChaincodeAction.results",
        NestedType::Always("rwset.TxReadWriteSet"),
    ),
    (
        "protos.ChaincodeAction.events",
        NestedType::Always("protos.ChaincodeEvent"),
    ),
];

impl View {
    /// Returns the view for `field` of `message`.
    pub(super) fn field(self, message: &DynamicMessage, field: &FieldDescriptor) -> FieldView {
        if self == Self::Plain && field.full_name() == KEPT {
            return FieldView::Holds;
        }
        if self == Self::Plain || field.containing_oneof().is_some() {
            return FieldView::Is(Self::Plain);
        }
        match (self, field.name()) {
            (Self::Group(group_kind), "groups") => return FieldView::Groups(group_kind),
            (Self::Group(group_kind), "values") => return FieldView::Values(group_kind),
            (Self::Group(group_kind), "policies") if group_kind.is_organisation() => {
                return FieldView::OrganisationPolicies;
            }
            (Self::Value(_), "value") | (Self::Namespace(_), "rwset") => return FieldView::Holds,
            _ => {}
        }
        match field.full_name() {
            "common.Config.channel_group"
            | "common.ConfigUpdate.read_set"
            | "common.ConfigUpdate.write_set" => FieldView::Is(Self::Group(GroupKind::Channel)),
            "common.ConfigUpdate.isolated_data" => FieldView::Unknown,
            "rwset.TxReadWriteSet.ns_rwset" => FieldView::Is(Self::Namespace(number(message, "data_model"))),
            name if HOLDING.iter().any(|(holding, _)| *holding == name) => FieldView::Holds,
            _ => FieldView::Is(Self::Open),
        }
    }

    /// Returns the view for the message inside an opaque field.
    pub(super) fn inside(self) -> Self {
        match self {
            Self::Plain => Self::Plain,
            _ => Self::Open,
        }
    }

    /// Returns the message type in `field` of `message`, based on the sibling fields.
    pub(super) fn held(
        self,
        message: &DynamicMessage,
        field: &FieldDescriptor,
    ) -> Result<&'static str, Reason> {
        match self {
            Self::Value(known) => return known.ok_or(Reason::UnknownValue),
            Self::Namespace(0) => return Ok("kvrwset.KVRWSet"),
            Self::Namespace(other) => return Err(Reason::DataModel(other)),
            _ => {}
        }
        let mut known = HOLDING.iter();
        match known.find(|(name, _)| *name == field.full_name()) {
            Some((_, NestedType::Always(name))) => Ok(name),
            Some((_, NestedType::BySiblings(which))) => which(message),
            None => Err(Reason::Unsupported),
        }
    }
}

fn payload_data(payload: &DynamicMessage) -> Result<&'static str, Reason> {
    let header = payload.get_field_by_name("header");
    let header = header.filter(|_| payload.has_field_by_name("header"));
    let header = header
        .as_deref()
        .and_then(Value::as_message)
        .ok_or(Reason::NoHeader)?;
    let number = channel_header_type(header)?;
    match HeaderType::try_from(number) {
        Ok(HeaderType::Config) => Ok("common.ConfigEnvelope"),
        Ok(HeaderType::ConfigUpdate) => Ok("common.ConfigUpdateEnvelope"),
        Ok(HeaderType::EndorserTransaction) => Ok("protos.Transaction"),
        Ok(HeaderType::OrdererTransaction) => Ok("common.Envelope"),
        Ok(HeaderType::Message) => Ok("common.ConfigValue"),
        _ => Err(Reason::PayloadType(number)),
    }
}

/// Returns the type in a header's serialized channel header.
fn channel_header_type(header: &DynamicMessage) -> Result<i32, Reason> {
    use prost::Message as _;
    use protos::wire::common::ChannelHeader;

    let bytes = header.get_field_by_name("channel_header");
    let bytes = bytes
        .as_deref()
        .and_then(Value::as_bytes)
        .cloned()
        .unwrap_or_default();
    let header = ChannelHeader::decode(bytes).map_err(|source| Reason::NotProtobuf {
        type_name: "common.ChannelHeader".to_owned(),
        source,
    })?;
    Ok(header.r#type)
}

fn extension(header: &DynamicMessage) -> Result<&'static str, Reason> {
    match number(header, "type") {
        number if number == HeaderType::EndorserTransaction as i32 => Ok("protos.ChaincodeHeaderExtension"),
        number => Err(Reason::Extension(number)),
    }
}

fn policy(policy: &DynamicMessage) -> Result<&'static str, Reason> {
    let number = number(policy, "type");
    match PolicyType::try_from(number) {
        Ok(PolicyType::Signature) => Ok("common.SignaturePolicyEnvelope"),
        Ok(PolicyType::ImplicitMeta) => Ok("common.ImplicitMetaPolicy"),
        _ => Err(Reason::PolicyType(number)),
    }
}

fn principal(principal: &DynamicMessage) -> Result<&'static str, Reason> {
    let number = number(principal, "principal_classification");
    match Classification::try_from(number) {
        Ok(Classification::Role) => Ok("common.MSPRole"),
        Ok(Classification::OrganizationUnit) => Ok("common.OrganizationUnit"),
        Ok(Classification::Identity) => Ok("msp.SerializedIdentity"),
        Ok(other) => Err(Reason::PrincipalClass(other.as_str_name().to_owned())),
        Err(_) => Err(Reason::PrincipalClass(number.to_string())),
    }
}

fn msp(config: &DynamicMessage) -> Result<&'static str, Reason> {
    match number(config, "type") {
        0 => Ok("msp.FabricMSPConfig"),
        1 => Ok("msp.IdemixMSPConfig"),
        other => Err(Reason::MspType(other)),
    }
}

/// Metadata of any other consensus type is shown as an empty message, regardless of its content.
#[expect(
    clippy::unnecessary_wraps,
    reason = "must match the signature of the fallible functions in the table"
)]
fn consensus_metadata(consensus: &DynamicMessage) -> Result<&'static str, Reason> {
    let kind = consensus.get_field_by_name("type");
    match kind.as_deref().and_then(Value::as_str) {
        Some("etcdraft") => Ok("etcdraft.ConfigMetadata"),
        Some("BFT") => Ok("orderer.smartbft.Options"),
        _ => Ok(EMPTY),
    }
}

/// Returns the value of an integer or enum field, or 0 if it is unset.
fn number(message: &DynamicMessage, field: &str) -> i32 {
    let value = message.get_field_by_name(field);
    let value = value.as_deref();
    let number = value.and_then(|value| value.as_i32().or_else(|| value.as_enum_number()));
    number.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema;

    #[test]
    fn all_opaque_fields_and_types_exist() {
        for (name, held) in HOLDING {
            let (message, field) = name.rsplit_once('.').unwrap();
            let message = schema::find(message).unwrap();
            assert!(message.get_field_by_name(field).is_some(), "{name}");
            if let NestedType::Always(held) = held {
                schema::find(held).unwrap();
            }
        }
    }
}
