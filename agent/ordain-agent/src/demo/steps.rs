//! Steps that several demos share.

use std::time::Duration;

use bytes::Bytes;
use cli::Failure;
use services::account::ChannelTag;
use services::fold::Code;
use services::member::{Member, Opening, PaymentError};
use services::modules::setup;
use services::wire::setup::asset::Source;
use services::wire::setup::{Asset, Issuer, Setup, SignedSetup, Windows};
use tokio::time::{sleep, timeout};

use super::{ASSET, DemoNetwork, MEMBERS, POLL_INTERVAL, TIMEOUT};

/// Beat interval, kept short for the demo.
const INTERVAL: Duration = Duration::from_millis(200);
/// Dispute window: how long a member has to refute an outdated state.
const WINDOW: Duration = Duration::from_secs(2);

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a setup with the bank's asset and short dispute windows, signed by all members. `relay` holds the windows
/// for metered services.
pub(super) fn setup(
    network: &DemoNetwork,
    channel: &ChannelTag,
    relay: Windows,
) -> Result<SignedSetup, Failure> {
    let issuer = Issuer {
        organisation: MEMBERS[0].to_owned(),
        limit: u64::MAX,
    };
    let setup = Setup {
        interval_ms: millis(INTERVAL),
        // The only member whose agent is always up.
        tickers: vec![MEMBERS[0].to_owned()],
        windows: Some(Windows {
            payment_min_ms: millis(INTERVAL),
            payment_max_ms: millis(TIMEOUT),
            ..relay
        }),
        assets: vec![Asset {
            name: ASSET.to_owned(),
            unit: "EUR 0.01".to_owned(),
            source: Some(Source::Issuer(issuer)),
        }],
        ..setup::defaults()
    };
    network.sign(channel, &setup)
}

/// Opens a payment channel funded by `payer` alone, once the partner's agent is connected.
pub(super) async fn open(payer: &Member, partner: &str, own: u64) -> Result<Bytes, Failure> {
    let opening = Opening {
        partner: partner.to_owned(),
        asset: ASSET.to_owned(),
        own,
        theirs: 0,
        window: WINDOW,
    };
    let opened = timeout(TIMEOUT, async {
        loop {
            match payer.payments().open(opening.clone()).await {
                Err(PaymentError::NoPartner { .. }) => sleep(POLL_INTERVAL).await,
                opened => return opened,
            }
        }
    });
    opened.await.map_err(Failure::new)?.map_err(Failure::new)
}

pub(super) fn expect(code: Code) -> Result<(), Failure> {
    match code {
        Code::Ok => Ok(()),
        code => Err(Failure::new(format!(
            "the channel rejected the message with {code}"
        ))),
    }
}
