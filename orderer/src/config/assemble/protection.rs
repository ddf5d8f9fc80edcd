//! Limits for clients and disks: `General.{Throttling,DiskGuard}`.

use ::settings::values::shown_bytes;
use ::settings::{Assembly, ServerTls};

use crate::config::{DiskGuard, Throttling};

/// The default for `DiskGuard.ResumeFree` is `MinFree` times this value, divided by two. Without a gap between the
/// thresholds, intake would stop and resume with each block.
const RESUME_HALVES: u64 = 3;

/// Builds the throttling settings. `general` is the TLS config of the general listener.
pub(super) fn throttling(assembly: &mut Assembly<'_>, general: Option<&ServerTls>) -> Option<Throttling> {
    let throttling = Throttling {
        rate: assembly.values.number("General.Throttling.Rate"),
        inactivity_timeout: assembly.values.duration("General.Throttling.InactivityTimeout"),
    };
    if throttling.rate == 0 {
        return None;
    }
    if !general.is_some_and(|tls| tls.client_auth_required) {
        assembly.warn(
            "General.Throttling.Rate is set, but General.TLS.ClientAuthRequired is false: clients without a \
             TLS certificate are not rate-limited",
        );
    }
    Some(throttling)
}

pub(super) fn disk_guard(assembly: &mut Assembly<'_>) -> Option<DiskGuard> {
    let min_free_bytes = assembly.values.number("General.DiskGuard.MinFree");
    if min_free_bytes == 0 {
        return None;
    }
    let resume_free_bytes = match assembly.values.number("General.DiskGuard.ResumeFree") {
        0 => min_free_bytes.saturating_mul(RESUME_HALVES) / 2,
        written => written,
    };
    if resume_free_bytes < min_free_bytes {
        let what = format!(
            "General.DiskGuard.ResumeFree is {}, but must not be less than General.DiskGuard.MinFree ({})",
            shown_bytes(resume_free_bytes),
            shown_bytes(min_free_bytes)
        );
        assembly.problem("General.DiskGuard.ResumeFree", what);
    }
    Some(DiskGuard {
        min_free_bytes,
        resume_free_bytes,
        interval: assembly.values.duration("General.DiskGuard.Interval"),
    })
}
