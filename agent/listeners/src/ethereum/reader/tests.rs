use alloy_primitives::B256;

use super::*;
use crate::ethereum::blocks::ChainEvent;

fn reader(next: u64) -> Reader {
    Reader::new(Cursor {
        next,
        ..Cursor::default()
    })
}

fn blocks((first, last): (u64, u64), events: usize) -> Blocks {
    Blocks {
        first,
        last,
        before: B256::ZERO,
        end: B256::ZERO,
        events: vec![ChainEvent::Released(1); events],
    }
}

fn refused() -> Result<Blocks, ProviderError> {
    Err(ProviderError::Refused("too many".to_owned()))
}

#[test]
fn query_never_goes_past_the_latest_block() {
    let reader = reader(7);
    assert_eq!(reader.next(6), None);
    assert_eq!(reader.next(7), Some((7, 7)));
    assert_eq!(reader.next(9_999_999), Some((7, 6 + SPAN_FIRST)));
}

#[test]
fn a_refusal_halves_the_range_until_one_block_is_left() {
    let mut reader = reader(0);
    let mut lasts = Vec::new();
    while let Some(asked) = reader.next(5) {
        lasts.push(asked.1);
        if reader.evaluate(asked, &[refused()]) == Verdict::Later {
            break;
        }
    }
    assert_eq!(lasts, [5, 2, 0]);
}

/// This applies, for example, to a provider that times out before finding all logs, or whose response is too long.
#[test]
fn silent_providers_get_a_smaller_next_query() {
    let mut reader = reader(0);
    let silent = || Err(ProviderError::Silent("nothing has come".to_owned()));
    for last in [5, 2, 0, 0] {
        let asked = reader.next(5).unwrap();
        assert_eq!(asked, (0, last));
        assert_eq!(reader.evaluate(asked, &[silent()]), Verdict::Later);
    }
}

#[test]
fn timeout_based_limit_is_rarely_hit() {
    let mut reader = reader(0);
    let mut silences = 0;
    for _ in 0..200 {
        let asked = reader.next(u64::MAX).unwrap();
        if asked.1 - asked.0 < 1000 {
            let read = blocks(asked, 0);
            assert_eq!(
                reader.evaluate(asked, &[Ok(read.clone())]),
                Verdict::Read(read.clone())
            );
            reader.add(&read);
        } else {
            silences += 1;
            let silent = ProviderError::Silent("nothing has come".to_owned());
            assert_eq!(reader.evaluate(asked, &[Err(silent)]), Verdict::Later);
        }
    }
    assert!((5..15).contains(&silences), "{silences}");
}

/// A provider with a lower limit does not slow down the others.
#[test]
fn a_refusal_does_not_count_against_a_majority() {
    let mut reader = reader(0);
    let asked = reader.next(5).unwrap();
    let good = blocks(asked, 3);
    let responses = [refused(), Ok(good.clone()), Ok(good.clone())];
    assert_eq!(reader.evaluate(asked, &responses), Verdict::Read(good));
}

#[test]
fn range_shrinks_when_there_are_too_many_events() {
    let mut reader = reader(0);
    let many = EVENTS_MAX + 1;
    let asked = reader.next(5).unwrap();
    assert_eq!(reader.evaluate(asked, &[Ok(blocks(asked, many))]), Verdict::Again);
    let fewer = reader.next(5).unwrap();
    assert!(fewer.1 < asked.1);
    // A single block cannot be split.
    let one = blocks((0, 0), many);
    assert_eq!(reader.evaluate((0, 0), &[Ok(one.clone())]), Verdict::Read(one));
}
