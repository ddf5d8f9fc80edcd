//! The state of metered services, and a pure function that evaluates it.

use client::diagnostics::Finding;
use relayer::asset::PriceLimit;
use relayer::channel::ChannelError;
use services::modules::relay;
use services::wire::relay::{Service, Staked};

use super::Relay;
use super::session::Session;
use crate::finding::{self, Code};
use crate::format::{duration, short};

/// A snapshot of a channel's metered services.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// Error messages for the components that failed to start.
    errors: Vec<String>,
    /// Sessions that are not settled.
    sessions: Vec<Session>,
    /// Status of each configured service.
    served: Vec<ServiceStatus>,
    /// Status of each gateway that has a listener.
    bought: Vec<GatewayStatus>,
}

/// A service that this member buys.
#[derive(Clone, Debug)]
struct GatewayStatus {
    name: String,
    price_max: PriceLimit,
    /// The service's record on the channel.
    service: Option<Service>,
}

/// A service that this member sells.
#[derive(Clone, Debug)]
struct ServiceStatus {
    name: String,
    price_min: PriceLimit,
    /// The service's record on the channel.
    service: Option<Service>,
    is_offered: bool,
    /// This member's stake in the asset that the service is priced in.
    staked: Staked,
}

impl Snapshot {
    pub(crate) fn from_relay(relay: &Relay) -> Result<Self, ChannelError> {
        let account = relay.member.account();
        let served = relay.member.replica().read(|state| {
            let served = relay.config.services.iter().map(|(name, settings)| {
                let service = relay::service(state, name);
                let asset = service.as_ref().map(|service| service.asset.as_str());
                ServiceStatus {
                    name: name.clone(),
                    price_min: settings.price_min.clone(),
                    is_offered: relay::offer_of(state, name, account).is_some(),
                    staked: relay::staked(state, account, asset.unwrap_or_default()),
                    service,
                }
            });
            served.collect()
        })?;
        let bought = relay.member.replica().read(|state| {
            let bought = relay
                .gateways
                .limits()
                .into_iter()
                .map(|(name, price_max)| GatewayStatus {
                    service: relay::service(state, &name),
                    name,
                    price_max,
                });
            bought.collect()
        })?;
        Ok(Self {
            bought,
            errors: relay.errors.clone(),
            sessions: relay.sessions()?,
            served,
        })
    }

    pub(crate) fn findings(&self, location: &str) -> Vec<Finding> {
        let errors = self.errors.iter();
        let errors = errors.map(|error| {
            finding::problem(
                Code::RelayNotStarted,
                location,
                error,
                "fix the cause, then restart the agent",
            )
        });
        let late = self.sessions.iter().filter(|session| session.is_late);
        let late = late.map(|session| late_step(location, session));
        let served = self.served.iter().filter_map(|served| served.findings(location));
        let bought = self.bought.iter().filter_map(|bought| bought.finding(location));
        let limits = self.missing_limits(location);
        errors
            .chain(late)
            .chain(limits)
            .chain(served)
            .chain(bought)
            .collect()
    }

    /// Returns a warning for each service that is not sold or bought for lack of a limit.
    pub(super) fn missing_limits(&self, location: &str) -> Vec<Finding> {
        let sold = self
            .served
            .iter()
            .map(|sold| ("sell", &sold.name, &sold.price_min, &sold.service));
        let bought = self
            .bought
            .iter()
            .map(|bought| ("buy", &bought.name, &bought.price_max, &bought.service));
        let findings = sold.chain(bought).filter_map(|(verb, name, limit, service)| {
            let next = limit.as_ref().err()?.advice(service.as_ref());
            let what =
                format!("the agent does not {verb} {name}, because a limit is missing or names no asset");
            Some(finding::warning(Code::LimitMissing, location, what, next))
        });
        findings.collect()
    }
}

impl GatewayStatus {
    fn finding(&self, location: &str) -> Option<Finding> {
        let (name, asset) = (&self.name, &self.service.as_ref()?.asset);
        let chosen = &self.price_max.as_ref().ok()?.asset;
        let what = format!(
            "the service {name} is priced in {asset}, but its gateway pays only in {chosen}, so it will not \
             open sessions"
        );
        let next =
            format!("to pay in {asset}, specify the gateway's stake and maximum price as {asset}=AMOUNT");
        (asset != chosen).then(|| finding::warning(Code::GatewayAssetDiffers, location, what, next))
    }
}

/// Returns a warning for a late message, well before its window closes.
fn late_step(location: &str, session: &Session) -> Finding {
    let (header, left) = (&session.header, session.left.as_millis());
    let what = format!(
        "session {} of {} is worth {} {}: {}, but that message has not been included in a block yet; time left: {}",
        short(&hex::encode(&header.id)),
        header.service,
        session.amount,
        header.asset,
        session.next,
        duration(u64::try_from(left).unwrap_or(u64::MAX)),
    );
    let next = "keep the agent running, and check that the orderers are responding and the stake is sufficient; the \
         agent retries automatically";
    finding::warning(Code::SessionStepLate, location, what, next)
}

impl ServiceStatus {
    /// Returns the first problem that prevents applications from using the service.
    fn findings(&self, location: &str) -> Option<Finding> {
        let name = &self.name;
        let Some(service) = &self.service else {
            let what = format!("Relay.Services lists {name}, but the channel has no such service");
            let next = "define the service with ordain-agent relay service set, or run ordain-agent relay service list \
                 to see the existing services";
            return Some(finding::warning(Code::ServiceUnknown, location, what, next));
        };
        let Service {
            asset, price, bond, ..
        } = service;
        let free = self.staked.free();
        let lowest = self.price_min.as_ref().ok();
        let (code, what, next) = if !self.is_offered {
            (
                Code::ServiceNotOffered,
                format!(
                    "Relay.Services lists {name}, but this member does not offer it on the channel, so it \
                     receives no requests"
                ),
                format!("ordain-agent relay offer {name} URL"),
            )
        } else if let Some(chosen) = lowest
            .map(|lowest| &lowest.asset)
            .filter(|chosen| *chosen != asset)
        {
            (
                Code::ServiceAssetDiffers,
                format!(
                    "the service {name} is priced in {asset}, but its minimum price is set in {chosen}, so \
                     requests in new sessions are refused"
                ),
                format!("to accept payment in {asset}, add {name}={asset}=AMOUNT to Relay.LowestPrices"),
            )
        } else if lowest.is_some_and(|lowest| lowest.value > *price) {
            (
                Code::ServicePriceLow,
                format!(
                    "a request to {name} costs {price} units of {asset}, less than the minimum in Relay.LowestPrices, \
                     so all requests are refused"
                ),
                "lower that setting, or withdraw the offer".to_owned(),
            )
        } else if free < *bond {
            (
                Code::StakeLow,
                format!(
                    "the free stake is {free} {asset}, less than the {bond} required for another session of {name}"
                ),
                format!("ordain-agent relay stake {asset} {}", bond - free),
            )
        } else {
            return None;
        };
        Some(finding::warning(code, location, what, next))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use client::diagnostics::Severity;
    use relayer::asset::{Amount, MissingLimits};

    use super::super::session::tests::header;
    use super::*;

    fn good() -> ServiceStatus {
        ServiceStatus {
            name: "weather".to_owned(),
            price_min: Ok(Amount::new("eur", 3)),
            service: Some(Service {
                asset: "eur".to_owned(),
                price: 3,
                bond: 50,
                ..Service::default()
            }),
            is_offered: true,
            staked: Staked {
                total: 150,
                reserved: 100,
            },
        }
    }

    fn messages(snapshot: &Snapshot) -> Vec<(Severity, String)> {
        let findings = snapshot.findings("channel trade").into_iter();
        findings.map(|finding| (finding.severity, finding.what)).collect()
    }

    #[test]
    fn unusable_service_is_reported_with_its_cause() {
        let snapshot = |served| Snapshot {
            served: vec![served],
            ..Snapshot::default()
        };
        assert!(messages(&snapshot(good())).is_empty());
        let unknown = ServiceStatus {
            service: None,
            ..good()
        };
        let unlisted = ServiceStatus {
            is_offered: false,
            ..good()
        };
        let cheap = ServiceStatus {
            price_min: Ok(Amount::new("eur", 4)),
            ..good()
        };
        let other_asset = ServiceStatus {
            price_min: Ok(Amount::new("gold", 3)),
            ..good()
        };
        let unpriced = ServiceStatus {
            price_min: Err(MissingLimits::default()),
            ..good()
        };
        let poor = ServiceStatus {
            staked: Staked {
                total: 150,
                reserved: 101,
            },
            ..good()
        };
        for (served, part) in [
            (unknown, "the channel has no such service"),
            (unlisted, "does not offer it on the channel"),
            (cheap, "costs 3 units of eur, less than"),
            (other_asset, "priced in eur, but its minimum price is set in gold"),
            (unpriced, "does not sell weather"),
            (poor, "the free stake is 49 eur, less than the 50"),
        ] {
            let messages = messages(&snapshot(served));
            assert_eq!(messages.len(), 1);
            assert_eq!(messages[0].0, Severity::Warning);
            assert!(messages[0].1.contains(part), "{}", messages[0].1);
        }
    }

    #[test]
    fn late_message_warning_includes_time_left() {
        let session = |is_late| Session {
            header: header(),
            role: "supplier",
            stage: "claiming",
            requests: 20,
            amount: 60,
            left: Duration::from_mins(7),
            next: "the agent claims the served requests",
            is_late,
        };
        let snapshot = Snapshot {
            errors: vec!["cannot serve other members: the port is taken".to_owned()],
            sessions: vec![session(false), session(true)],
            ..Snapshot::default()
        };
        let messages = messages(&snapshot);
        assert_eq!(messages.len(), 2);
        assert_eq!(messages[0].0, Severity::Problem);
        let expected = "session 8a8a8a8a of weather is worth 60 eur: the agent claims the served requests, but that message has \
                        not been included in a block yet; time left: 7m";
        assert_eq!(messages[1], (Severity::Warning, expected.to_owned()));
    }
}
