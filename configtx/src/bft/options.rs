//! The options of a BFT channel (`docs/spec/rules.md` §8.4).

use protos::decode::decode;
use protos::duration::{DurationError, GoDuration};
use protos::wire::orderer::smartbft::{Options, options::Rotation};

use crate::orderer_config::BatchSize;

/// Minimum for the batch size limit, in bytes.
const BATCH_BYTES_MIN: u64 = 10_240;

/// An error in the options of a BFT channel. Options are named as in the configuration file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BftOptionsError {
    #[error("cannot decode BFT options: {0}")]
    Decode(prost::DecodeError),
    #[error("BFT option {option}: {source}")]
    Duration {
        option: &'static str,
        source: DurationError,
    },
    #[error("BFT option {option} must be greater than 0")]
    NotPositive { option: &'static str },
    #[error("BFT option {low} ({low_value}) must not be greater than {high} ({high_value})")]
    Order {
        low: &'static str,
        low_value: String,
        high: &'static str,
        high_value: String,
    },
    /// `RequestBatchMaxBytes` is too small.
    #[error("BFT option RequestBatchMaxBytes is {found}, expected at least {BATCH_BYTES_MIN}")]
    BatchBytes { found: u64 },
    /// The effective limit, `AbsoluteMaxBytes`, is too small.
    #[error("BatchSize.AbsoluteMaxBytes is {found}, but a BFT channel requires at least {BATCH_BYTES_MIN}")]
    AbsoluteBytes { found: u32 },
    #[error("BFT option DecisionsPerLeader must be greater than 0 when LeaderRotation is enabled")]
    Rotation,
}

/// Decodes and validates the consensus metadata for a migration to BFT, including its batch limits.
pub fn check_options(metadata: &[u8]) -> Result<Options, BftOptionsError> {
    check(decode::<Options>(metadata.to_vec().into()).map_err(BftOptionsError::Decode)?)
}

/// Decodes and validates the metadata of a BFT channel. The batch limits in the metadata are ignored and may be
/// missing. The limits of `batch_size` replace them in the returned options (`docs/spec/bft.md` §4.1).
pub fn effective_options(metadata: &[u8], batch_size: &BatchSize) -> Result<Options, BftOptionsError> {
    let mut options = decode::<Options>(metadata.to_vec().into()).map_err(BftOptionsError::Decode)?;
    check_batch_size(&options, batch_size)?;
    options.request_batch_max_count = u64::from(batch_size.max_message_count);
    options.request_batch_max_bytes = u64::from(batch_size.absolute_max_bytes);
    check(options)
}

fn check(options: Options) -> Result<Options, BftOptionsError> {
    check_numbers(&options)?;
    check_durations(&options)?;
    if options.leader_rotation() == Rotation::On && options.decisions_per_leader == 0 {
        return Err(BftOptionsError::Rotation);
    }
    Ok(options)
}

/// Checks the batch limits. Errors refer to each limit by its name in the config.
fn check_batch_size(options: &Options, batch_size: &BatchSize) -> Result<(), BftOptionsError> {
    let bytes = batch_size.absolute_max_bytes;
    if u64::from(bytes) < BATCH_BYTES_MIN {
        return Err(BftOptionsError::AbsoluteBytes { found: bytes });
    }
    let count = batch_size.max_message_count;
    for (low, value) in [
        ("BatchSize.MaxMessageCount", u64::from(count)),
        ("RequestMaxBytes", options.request_max_bytes),
    ] {
        if value > u64::from(bytes) {
            return Err(BftOptionsError::Order {
                low,
                low_value: value.to_string(),
                high: "BatchSize.AbsoluteMaxBytes",
                high_value: bytes.to_string(),
            });
        }
    }
    Ok(())
}

fn check_numbers(options: &Options) -> Result<(), BftOptionsError> {
    let (count, bytes) = (options.request_batch_max_count, options.request_batch_max_bytes);
    for (option, value) in [
        ("RequestBatchMaxCount", count),
        ("RequestBatchMaxBytes", bytes),
        ("IncomingMessageBufferSize", options.incoming_message_buffer_size),
        ("RequestPoolSize", options.request_pool_size),
        ("LeaderHeartbeatCount", options.leader_heartbeat_count),
    ] {
        if value == 0 {
            return Err(BftOptionsError::NotPositive { option });
        }
    }
    if count > bytes {
        return Err(BftOptionsError::Order {
            low: "RequestBatchMaxCount",
            low_value: count.to_string(),
            high: "RequestBatchMaxBytes",
            high_value: bytes.to_string(),
        });
    }
    if bytes < BATCH_BYTES_MIN {
        return Err(BftOptionsError::BatchBytes { found: bytes });
    }
    Ok(())
}

/// The name, text and value of a duration option.
type NamedDuration<'a> = (&'static str, &'a str, GoDuration);

fn check_durations(options: &Options) -> Result<(), BftOptionsError> {
    positive("RequestBatchMaxInterval", &options.request_batch_max_interval)?;
    let forward = positive("RequestForwardTimeout", &options.request_forward_timeout)?;
    let complain = positive("RequestComplainTimeout", &options.request_complain_timeout)?;
    let remove = positive("RequestAutoRemoveTimeout", &options.request_auto_remove_timeout)?;
    let resend = positive("ViewChangeResendInterval", &options.view_change_resend_interval)?;
    let view_change = positive("ViewChangeTimeout", &options.view_change_timeout)?;
    positive("LeaderHeartbeatTimeout", &options.leader_heartbeat_timeout)?;
    positive("CollectTimeout", &options.collect_timeout)?;
    in_order(forward, complain)?;
    in_order(complain, remove)?;
    in_order(resend, view_change)
}

fn positive<'a>(option: &'static str, text: &'a str) -> Result<NamedDuration<'a>, BftOptionsError> {
    let value: GoDuration = text
        .parse()
        .map_err(|source| BftOptionsError::Duration { option, source })?;
    if value.as_nanos() <= 0 {
        return Err(BftOptionsError::NotPositive { option });
    }
    Ok((option, text, value))
}

fn in_order(low: NamedDuration<'_>, high: NamedDuration<'_>) -> Result<(), BftOptionsError> {
    if low.2 <= high.2 {
        return Ok(());
    }
    Err(BftOptionsError::Order {
        low: low.0,
        low_value: low.1.to_owned(),
        high: high.0,
        high_value: high.1.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::genesis::bft_options;

    #[test]
    fn default_options_are_valid() {
        assert_eq!(check_options(&bft_options().encode_to_vec()), Ok(bft_options()));
    }

    #[test]
    fn each_violated_constraint_is_reported() {
        type Change = fn(&mut Options);
        let cases: [(Change, &str); 9] = [
            (
                |o| o.request_batch_max_count = 0,
                "RequestBatchMaxCount must be greater than 0",
            ),
            (
                |o| o.request_batch_max_bytes = 99,
                "RequestBatchMaxCount (100) must not be greater than RequestBatchMaxBytes (99)",
            ),
            (
                |o| o.request_batch_max_bytes = 10_239,
                "RequestBatchMaxBytes is 10239, expected at least 10240",
            ),
            (
                |o| o.collect_timeout = String::new(),
                "CollectTimeout: invalid duration \"\"",
            ),
            (
                |o| o.leader_heartbeat_timeout = "-1s".into(),
                "LeaderHeartbeatTimeout must be greater than 0",
            ),
            (
                |o| o.request_forward_timeout = "21s".into(),
                "RequestForwardTimeout (21s) must not be greater than RequestComplainTimeout (20s)",
            ),
            (
                |o| o.request_auto_remove_timeout = "19s".into(),
                "RequestComplainTimeout (20s) must not be greater than RequestAutoRemoveTimeout (19s)",
            ),
            (
                |o| o.view_change_resend_interval = "1m".into(),
                "ViewChangeResendInterval (1m) must not be greater than ViewChangeTimeout (20s)",
            ),
            (
                |o| o.set_leader_rotation(Rotation::On),
                "DecisionsPerLeader must be greater than 0 when LeaderRotation is enabled",
            ),
        ];
        for (change, expected) in cases {
            let mut options = bft_options();
            change(&mut options);
            let found = check_options(&options.encode_to_vec()).unwrap_err();
            assert_eq!(found.to_string(), format!("BFT option {expected}"));
        }
        assert!(matches!(check_options(b"\xff"), Err(BftOptionsError::Decode(_))));
    }

    #[test]
    fn effective_batch_limits_are_validated() {
        let size = |count, bytes| BatchSize {
            max_message_count: count,
            absolute_max_bytes: bytes,
            preferred_max_bytes: 1,
        };
        let mut options = bft_options();
        let check = |options: &Options, size: BatchSize| {
            let result = effective_options(&options.encode_to_vec(), &size);
            result.map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(check(&options, size(10_240, 10_240)), Ok(()));
        let small = "BatchSize.AbsoluteMaxBytes is 10239, but a BFT channel requires at least 10240";
        assert_eq!(check(&options, size(1, 10_239)), Err(small.to_owned()));
        let many = "BFT option BatchSize.MaxMessageCount (20000) must not be greater than BatchSize.AbsoluteMaxBytes (10240)";
        assert_eq!(check(&options, size(20_000, 10_240)), Err(many.to_owned()));
        options.request_max_bytes = 10_241;
        assert!(check(&options, size(1, 10_240)).is_err());
    }

    #[test]
    fn unused_batch_limits_may_be_missing() {
        let size = BatchSize {
            max_message_count: 500,
            absolute_max_bytes: 10_000_000,
            preferred_max_bytes: 1,
        };
        let mut options = bft_options();
        (options.request_batch_max_count, options.request_batch_max_bytes) = (0, 0);
        let metadata = options.encode_to_vec();
        assert!(check_options(&metadata).is_err());
        assert_eq!(
            effective_options(&metadata, &size)
                .unwrap()
                .request_batch_max_count,
            500
        );
    }
}
