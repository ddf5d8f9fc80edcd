//! Brings an MSP's settings into the form in which nodes apply all its revocations.

use bytes::Bytes;
use identity::{Certificate, Msp, MspLevel};
use prost::Message as _;
use protos::wire::msp::{FabricMspConfig, MspConfig};

const PEM_BEGIN: &[u8] = b"-----BEGIN ";

/// Returns one entry for each PEM block of `file`, because nodes read only the first list of an entry. A corrupt block
/// also becomes an entry, which nodes then refuse.
pub(crate) fn split_lists(file: &Bytes) -> Vec<Bytes> {
    let starts: Vec<_> = (0..file.len())
        .filter(|start| file[*start..].starts_with(PEM_BEGIN))
        .collect();
    if starts.is_empty() {
        return vec![file.clone()];
    }
    let ends = starts.iter().copied().skip(1).chain([file.len()]);
    starts
        .iter()
        .zip(ends)
        .map(|(start, end)| file.slice(*start..end))
        .collect()
}

/// Removes and returns the revoked administrators, because a listed administrator keeps its role despite a revocation.
/// Leaves an invalid MSP to the check of the resulting config.
pub(crate) fn remove_revoked_admins(settings: &mut FabricMspConfig) -> Vec<Bytes> {
    let Some(msp) = without_admins(settings) else {
        return Vec::new();
    };
    let is_revoked = |pem: &mut Bytes| Certificate::from_pem(pem).is_ok_and(|admin| msp.revokes(&admin));
    settings.admins.extract_if(.., is_revoked).collect()
}

/// Returns an MSP that answers questions about revocations, or `None` if `settings` are invalid.
pub(crate) fn without_admins(settings: &FabricMspConfig) -> Option<Msp> {
    // Without node OUs, a revoked administrator makes the MSP invalid. Level 1.0 needs no administrators.
    let settings = FabricMspConfig {
        admins: Vec::new(),
        ..settings.clone()
    };
    let config = settings.encode_to_vec().into();
    Msp::new(&MspConfig { r#type: 0, config }, MspLevel::V1_0).ok()
}
