//! Open contracts in payment channels, for the API and for findings.

use std::collections::BTreeMap;
use std::time::Duration;

use client::diagnostics::Finding;
use services::arbitrator::OpenContract;
use services::member::Member;
use tonic::Status;

use crate::api::v1::{Contract, ListContractsResponse};
use crate::finding::{self, Code};
use crate::format::duration;
use crate::refusal::failed;

/// Returns all of a member's open contracts.
pub(super) fn list(member: &Member) -> Result<ListContractsResponse, Status> {
    let partners = member.payments().list().into_iter();
    let partners: BTreeMap<_, _> = partners
        .map(|info| {
            let name = match info.partner_name.as_str() {
                "" => info.partner.to_string(),
                name => name.to_owned(),
            };
            (info.id, name)
        })
        .collect();
    // Swap channels are not among the payment channels.
    let closed_with = |id: &[u8]| Some(member.arbitrator().history().get(id).ok()??.partner_name);
    let contracts = member.arbitrator().contracts().map_err(failed)?.into_iter();
    let contracts = contracts.map(|contract| Contract {
        partner: partners
            .get(&contract.id)
            .cloned()
            .or_else(|| closed_with(&contract.id))
            .unwrap_or_default(),
        id: hex::encode(&contract.id),
        what: contract.what.to_owned(),
        asset: contract.asset,
        amount: contract.amount,
        left_ms: contract.left.map_or(0, millis),
        next: contract.next.to_owned(),
        is_urgent: contract.is_urgent,
    });
    Ok(ListContractsResponse {
        contracts: contracts.collect(),
    })
}

/// Converts a duration to milliseconds, the API's unit.
pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns warnings about funds that would be lost if the agent stopped for too long.
pub(super) fn warnings(location: &str, contracts: &[OpenContract]) -> Vec<Finding> {
    let urgent = contracts.iter().filter(|contract| contract.is_urgent);
    let warnings = urgent.map(|contract| {
        let OpenContract { asset, amount, .. } = contract;
        let until = contract.left.map_or_else(String::new, |left| {
            format!(" within {}", duration(millis(left)))
        });
        let what = format!("{amount} {asset} must be claimed{until}: {}", contract.next);
        let next = "keep the agent running; it claims the funds automatically. Run ordain-agent payment contracts to \
             see the progress";
        finding::warning(Code::ContractUrgent, location, what, next)
    });
    warnings.collect()
}

#[cfg(test)]
mod tests {
    use client::diagnostics::Severity;

    use super::*;

    #[test]
    fn urgent_contract_warning_includes_time_left() {
        let contract = |amount, is_urgent| OpenContract {
            id: vec![1; 32].into(),
            what: "incoming",
            asset: "eur".to_owned(),
            amount,
            left: Some(Duration::from_mins(40)),
            next: "the agent claims it",
            is_due: false,
            is_urgent,
        };
        let warnings = warnings("channel trade", &[contract(5, false), contract(250, true)]);
        assert_eq!(warnings.len(), 1);
        assert_eq!(warnings[0].severity, Severity::Warning);
        let expected = "250 eur must be claimed within 40m: the agent claims it";
        assert_eq!(warnings[0].what, expected);
    }
}
