//! Health of the providers. Each change is logged once.

use std::mem::{Discriminant, discriminant, take};

use input::advice::NEXT;

use super::agreement::LAG_MAX;
use crate::ethereum::rpc::ProviderError;

/// A provider fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The provider returns no usable response.
    ProviderError(ProviderError),
    /// The provider has pruned the history of old blocks.
    Pruned {
        first: u64,
    },
    Lags {
        blocks: u64,
        newest: String,
    },
    /// The provider's responses differ from the majority.
    Differs {
        /// First block of the disputed range.
        first: u64,
        last: u64,
    },
}

/// Consecutive fault-free rounds after which a fault counts as resolved: ten minutes with the default settings. An
/// intermittent fault is therefore logged only once.
const GOOD_ROUNDS: u32 = 50;

/// Faults that were logged and are not resolved.
#[derive(Debug)]
pub(crate) struct ReportedFaults<T> {
    faults: Vec<T>,
    good_rounds: u32,
}

impl<T: PartialEq> ReportedFaults<T> {
    pub(crate) fn new() -> Self {
        Self {
            faults: Vec::new(),
            good_rounds: 0,
        }
    }

    /// Records a round's fault, if any. Returns whether to log a change.
    pub(crate) fn note(&mut self, fault: Option<T>) -> bool {
        let Some(fault) = fault else {
            self.good_rounds = self.good_rounds.saturating_add(1);
            return self.good_rounds >= GOOD_ROUNDS && !take(&mut self.faults).is_empty();
        };
        self.good_rounds = 0;
        let is_new = !self.faults.contains(&fault);
        self.faults.extend(is_new.then_some(fault));
        is_new
    }
}

#[derive(Debug)]
struct ProviderHealth {
    name: String,
    /// The fault from the last query for the provider's latest block.
    head: Option<Fault>,
    /// The fault from the last query for events. Most rounds have no such query.
    blocks: Option<Fault>,
    reported: ReportedFaults<Discriminant<Fault>>,
}

impl ProviderHealth {
    fn new(name: String) -> Self {
        Self {
            name,
            head: None,
            blocks: None,
            reported: ReportedFaults::new(),
        }
    }

    /// Returns the kind and description of the current fault.
    fn fault(&self) -> Option<(Discriminant<Fault>, String)> {
        let fault = self.head.as_ref().or(self.blocks.as_ref())?;
        Some((discriminant(fault), text(&self.name, fault)))
    }
}

/// The health of each provider, in the configured order.
#[derive(Debug)]
pub(crate) struct ProvidersHealth(Vec<ProviderHealth>);

impl ProvidersHealth {
    pub(crate) fn new(names: Vec<String>) -> Self {
        Self(names.into_iter().map(ProviderHealth::new).collect())
    }

    /// Records which providers lag or do not respond.
    pub(crate) fn note_heads(&mut self, heads: &[Result<u64, ProviderError>]) {
        let known = heads.iter().zip(&self.0);
        let known = known.filter_map(|(head, provider)| Some((*head.as_ref().ok()?, provider.name.clone())));
        let newest = known.max();
        for (provider, head) in self.0.iter_mut().zip(heads) {
            provider.head = match (head, &newest) {
                (Err(failure), _) => {
                    // Report only one fault per provider.
                    provider.blocks = None;
                    Some(Fault::ProviderError(failure.clone()))
                }
                (Ok(head), Some((newest, name))) if newest - head > LAG_MAX => Some(Fault::Lags {
                    blocks: newest - head,
                    newest: name.clone(),
                }),
                (Ok(_), _) => None,
            };
        }
    }

    /// Records which providers refused a query for these blocks, or differ from `agreed`.
    pub(crate) fn record_responses<T: PartialEq>(
        &mut self,
        (first, last): (u64, u64),
        responses: &[Result<T, ProviderError>],
        agreed: Option<&T>,
    ) {
        for (provider, response) in self.0.iter_mut().zip(responses) {
            if matches!(provider.head, Some(Fault::ProviderError(_))) {
                continue;
            }
            provider.blocks = match (response, agreed) {
                // Lag was already reported, a reorganisation is not a fault, and without a majority there is nothing to
                // compare with.
                (Err(ProviderError::Behind), _) | (Ok(_), None) => continue,
                (Err(ProviderError::Pruned), _) => Some(Fault::Pruned { first }),
                (Err(failure), _) => Some(Fault::ProviderError(failure.clone())),
                (Ok(response), Some(agreed)) => {
                    (response != agreed).then_some(Fault::Differs { first, last })
                }
            };
        }
    }

    /// Returns descriptions of all current faults.
    pub(crate) fn faults(&self) -> Vec<String> {
        let found = self.0.iter().filter_map(ProviderHealth::fault);
        found.map(|(_, text)| text).collect()
    }

    /// Returns the warnings that have arisen so far in the current round. A round may take hours.
    pub(crate) fn new_warnings(&mut self) -> Vec<String> {
        let warnings = self.0.iter_mut().filter_map(|provider| {
            let (kind, text) = provider.fault()?;
            provider.reported.note(Some(kind)).then_some(text)
        });
        warnings.collect()
    }

    /// Ends a round. Returns the lines to log: warnings and resolved faults.
    pub(crate) fn report(&mut self) -> Vec<Result<String, String>> {
        let mut lines = Vec::new();
        for provider in &mut self.0 {
            let (kind, text) = provider.fault().unzip();
            if provider.reported.note(kind) {
                lines.push(match text {
                    Some(text) => Err(text),
                    None => Ok(format!("provider {} agrees with the others again", provider.name)),
                });
            }
        }
        lines
    }
}

fn text(name: &str, fault: &Fault) -> String {
    match fault {
        Fault::ProviderError(failure) => format!("provider {name} {failure}"),
        Fault::Pruned { first } => format!(
            "provider {name} has pruned the history of block {first}, and is ignored{NEXT}if the contract \
             was deployed later, set FirstBlock to its deployment block; otherwise use a provider that keeps \
             all receipts"
        ),
        Fault::Lags { blocks, newest } => {
            format!("provider {name} is {blocks} blocks behind provider {newest}")
        }
        Fault::Differs { first, last } => format!(
            "provider {name} disagrees with the majority about blocks {first} to {last}, and is ignored"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn silent<T>() -> Result<T, ProviderError> {
        Err(ProviderError::Silent("connection refused".to_owned()))
    }

    #[test]
    fn each_change_is_logged_once_with_provider_name() {
        let names = ["a", "b", "c"].map(str::to_owned).into();
        let mut health = ProvidersHealth::new(names);
        for round in 0..2 {
            health.note_heads(&[Ok(100), Ok(60), silent()]);
            health.record_responses((90, 100), &[Ok("lie"), Ok("truth"), silent()], Some(&"truth"));
            let lines = health.report();
            if round == 1 {
                assert!(lines.is_empty(), "{lines:?}");
                continue;
            }
            let lines: Vec<_> = lines.into_iter().map(Result::unwrap_err).collect();
            assert!(
                lines[0].starts_with("provider a disagrees with the majority about blocks 90 to 100"),
                "{lines:?}"
            );
            assert_eq!(lines[1], "provider b is 40 blocks behind provider a");
            assert_eq!(lines[2], "provider c is not responding: connection refused");
        }
        health.note_heads(&[Ok(101), Ok(101), Ok(99)]);
        health.record_responses(
            (101, 101),
            &[Ok("truth"), Ok("truth"), Ok("truth")],
            Some(&"truth"),
        );
        assert!(health.faults().is_empty());
        for _ in 1..GOOD_ROUNDS {
            assert!(health.report().is_empty());
        }
        let lines = health.report();
        assert_eq!(lines.len(), 3);
        assert_eq!(lines[0], Ok("provider a agrees with the others again".to_owned()));
        assert!(lines.iter().all(Result::is_ok));
    }

    #[test]
    fn new_fault_is_logged_immediately_and_only_once() {
        let mut health = ProvidersHealth::new(["a", "b"].map(str::to_owned).into());
        health.note_heads(&[Ok(100), silent()]);
        let faults = ["provider b is not responding: connection refused"];
        assert_eq!(health.new_warnings(), faults);
        assert_eq!(health.faults(), faults);
        assert!(health.new_warnings().is_empty() && health.report().is_empty());
    }

    #[test]
    fn pruned_provider_warning_includes_advice() {
        let mut health = ProvidersHealth::new(["a", "b"].map(str::to_owned).into());
        health.note_heads(&[Ok(100), Ok(100)]);
        health.record_responses((7, 100), &[Err(ProviderError::Pruned), Ok(7)], None);
        let faults = health.faults();
        assert_eq!(faults.len(), 1);
        let reported = "provider a has pruned the history of block 7, and is ignored; next: if the contract";
        assert!(faults[0].starts_with(reported), "{faults:?}");
        assert!(faults[0].contains("set FirstBlock"), "{faults:?}");
    }

    /// Ethereum finalizes new blocks every six minutes, but the providers are polled every few seconds.
    #[test]
    fn disagreeing_provider_stays_flagged_until_it_agrees() {
        let mut health = ProvidersHealth::new(["a", "b", "c"].map(str::to_owned).into());
        health.note_heads(&[Ok(100), Ok(100), Ok(100)]);
        health.record_responses((1, 100), &[Ok(7), Ok(8), Ok(8)], Some(&8));
        let faults = health.faults();
        assert_eq!(faults.len(), 1);
        assert_eq!(health.report().len(), 1);
        for _ in 0..2 * GOOD_ROUNDS {
            health.note_heads(&[Ok(100), Ok(100), Ok(100)]);
            assert_eq!(health.faults(), faults);
            assert!(health.new_warnings().is_empty() && health.report().is_empty());
        }
        health.record_responses((101, 132), &[Ok(9), Ok(9), Ok(9)], Some(&9));
        assert!(health.faults().is_empty());
    }

    #[test]
    fn intermittent_fault_is_logged_once() {
        let mut health = ProvidersHealth::new(["a", "b"].map(str::to_owned).into());
        let mut lines = Vec::new();
        for round in 0..1000 {
            let head = match round % 9 {
                0 => silent(),
                1 => Ok(60),
                _ => Ok(100),
            };
            health.note_heads(&[Ok(100), head]);
            lines.extend(health.new_warnings().into_iter().map(Err));
            lines.extend(health.report());
        }
        let expected = [
            "provider b is not responding: connection refused",
            "provider b is 40 blocks behind provider a",
        ];
        assert_eq!(lines, expected.map(|line| Err(line.to_owned())));
    }
}
