//! Checks Idemix MSPs and signers for the forms that every supported Fabric release accepts (`docs/spec/rules.md` §10.4).

use std::ops::RangeInclusive;

use bytes::Bytes;
use identity::idemix::{IdemixError, credential, other_curve, scheme::canonical};
use identity::{MspLevel, pem};
use prost::Message as _;
use protos::decode::{decode, first_unknown};
use protos::limits::{Field, contents, fields};
use protos::wire::common::{MspRole, OrganizationUnit};
use protos::wire::msp::{IdemixMspConfig, SerializedIdemixIdentity};

use super::encoding::check_types;
use super::x509::check_key_info;
use super::{Report, Rule};
use crate::keys::MSP;

/// The field number of `signer` in an `IdemixMSPConfig`.
const SIGNER: u32 = 3;

/// The text fields that Fabric's Idemix library appends to `IdemixMSPConfig`: `curve_id` and `schema`.
const MSP_TEXTS: RangeInclusive<u32> = 6..=7;

/// The same for `IdemixMSPSignerConfig`: `revocation_handle`, `curve_id` and `schema`.
const SIGNER_TEXTS: RangeInclusive<u32> = 7..=9;

/// Checks the `IdemixMSPConfig` of the organisation that `report` is for.
pub(super) fn check_msp(encoded: &Bytes, level: MspLevel, report: &mut Report<'_>) {
    report.add(MSP, encoded, check_types::<IdemixMspConfig>(encoded));
    check_appended_fields(encoded, &MSP_TEXTS, report);
    for signer in contents(encoded, SIGNER) {
        check_appended_fields(&encoded.slice_ref(signer), &SIGNER_TEXTS, report);
    }
    let settings = decode::<IdemixMspConfig>(encoded.clone()).unwrap_or_default();
    let key = &settings.revocation_pk;
    report.add("revocation_pk", key, check_revocation_key(key));
    let plain = canonical::check_issuer_key_fields(&settings.ipk);
    report.add("ipk", &settings.ipk, plain.map_err(|_| Rule::Encoding));

    let mut add = |field, content: &Bytes, error: Option<IdemixError>| {
        report.add(field, content, error.map(Rule::Idemix).map_or(Ok(()), Err));
    };
    let error = canonical::check_issuer_key(&settings.ipk).err();
    add("ipk", &settings.ipk, error.map(IdemixError::NotCanonical));
    if let Some(signer) = &settings.signer {
        let error = canonical::check_credential(&credential(signer)).err();
        add(
            "signer",
            &signer.encode_to_vec().into(),
            error.map(IdemixError::NotCanonical),
        );
    }
    // The text of these rules identifies the fault.
    let (none, epoch) = (&Bytes::new(), settings.epoch);
    add(
        "epoch",
        none,
        (epoch < 0).then_some(IdemixError::NegativeEpoch(epoch)),
    );
    add("curve_id", none, other_curve(encoded).map(IdemixError::CurveName));
    if level >= MspLevel::V3_0 {
        // Without content, the fault is the same for all Idemix MSPs, so only the first one is new.
        report.add(MSP, none, Err(Rule::IdemixWithV3));
    }
}

/// Also reports unknown fields, because a later release may declare and validate them.
fn check_appended_fields(message: &Bytes, texts: &RangeInclusive<u32>, report: &mut Report<'_>) {
    let is_text = |field: &Field<'_>| texts.contains(&field.number) && field.content.is_some();
    let appended = || {
        fields(message)
            .flatten()
            .filter(|field| field.number >= *texts.start())
    };
    let mut add = |field: Field<'_>, rule| report.add(MSP, &message.slice_ref(field.encoded), Err(rule));
    if let Some(field) = appended().find(|field| !is_text(field)) {
        add(field, Rule::UnknownField(field.number));
    }
    let is_invalid = |field: &Field<'_>| str::from_utf8(field.content.unwrap_or_default()).is_err();
    if let Some(field) = appended().filter(is_text).find(is_invalid) {
        add(field, Rule::Idemix(IdemixError::NotUtf8(field.number)));
    }
}

fn check_revocation_key(key: &Bytes) -> Result<(), Rule> {
    let label = "PUBLIC KEY";
    check_key_info(&pem::plain_blocks(key, label).ok_or(Rule::Pem(label))?[0])
}

/// Checks a `SerializedIdemixIdentity`. Unknown fields of its OU and role matter, because Fabric keeps them when it
/// compares the signer with an identity principal.
pub(super) fn check_signer(encoded: &[u8]) -> Result<(), Rule> {
    let identity = SerializedIdemixIdentity::decode(encoded).map_err(|_| Rule::Encoding)?;
    let unknown =
        first_unknown::<OrganizationUnit>(&identity.ou).or(first_unknown::<MspRole>(&identity.role));
    unknown.map_or(Ok(()), |field| Err(Rule::UnknownField(field.number)))
}
