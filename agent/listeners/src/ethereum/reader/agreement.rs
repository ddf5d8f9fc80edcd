//! Majority decisions over the responses of all providers.

use std::cmp::Reverse;

use crate::ethereum::rpc::ProviderError;

/// Maximum lag, in blocks, expected between healthy providers. Finality advances in steps of 32 blocks.
pub(super) const LAG_MAX: u64 = 32;

/// Returns the response shared by more than half of all providers.
pub(crate) fn majority<T: PartialEq>(responses: &[Result<T, ProviderError>]) -> Option<&T> {
    let good = || responses.iter().filter_map(|response| response.as_ref().ok());
    let votes = |one: &T| good().filter(|other| *other == one).count();
    good().find(|one| 2 * votes(one) > responses.len())
}

/// Returns whether missing responses can no longer change the majority.
pub(crate) fn is_settled<T: PartialEq>(responses: &[Result<T, ProviderError>], missing: usize) -> bool {
    let good = || responses.iter().filter_map(|response| response.as_ref().ok());
    let votes = good().map(|one| good().filter(|other| *other == one).count());
    let most = votes.max().unwrap_or_default();
    2 * most > responses.len() || 2 * (most + missing) <= responses.len()
}

/// Returns whether more than half of all providers have responded.
pub(crate) fn has_most<T>(responses: &[Result<T, ProviderError>], _missing: usize) -> bool {
    2 * responses.iter().flatten().count() > responses.len()
}

/// Returns the newest block that more than half of all providers have.
pub(crate) fn reached(heads: &[Result<u64, ProviderError>]) -> Option<u64> {
    newest_first(heads).get(heads.len() / 2).copied()
}

/// Returns whether missing responses can no longer change [`reached`] significantly.
pub(crate) fn is_reached(heads: &[Result<u64, ProviderError>], missing: usize) -> bool {
    let (known, half) = (newest_first(heads), heads.len() / 2);
    if known.len() + missing <= half {
        return true;
    }
    // The best case: all missing providers have newer blocks.
    let most = half.checked_sub(missing).and_then(|index| known.get(index));
    let reached = known.get(half);
    most.zip(reached)
        .is_some_and(|(most, reached)| most - reached <= LAG_MAX)
}

fn newest_first(heads: &[Result<u64, ProviderError>]) -> Vec<u64> {
    let mut known: Vec<u64> = heads.iter().flatten().copied().collect();
    known.sort_unstable_by_key(|head| Reverse(*head));
    known
}

/// Whether more than half of all providers have the newest blocks.
pub(crate) fn is_current(heads: &[Result<u64, ProviderError>]) -> bool {
    let newest = heads.iter().flatten().copied().max();
    let lag = newest
        .zip(reached(heads))
        .map(|(newest, reached)| newest - reached);
    lag.is_some_and(|lag| lag <= LAG_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn silent<T>() -> Result<T, ProviderError> {
        Err(ProviderError::Silent("off".to_owned()))
    }

    #[test]
    fn one_of_three_can_neither_decide_nor_block() {
        assert_eq!(majority(&[Ok(1), Ok(2), Ok(2)]), Some(&2));
        assert_eq!(majority(&[silent(), Ok(2), Ok(2)]), Some(&2));
        assert_eq!(majority(&[silent(), Ok(1), Ok(2)]), None);
        assert_eq!(majority(&[silent(), silent(), Ok(2)]), None);
        assert_eq!(reached(&[Ok(99), Ok(7), Ok(8)]), Some(8));
        assert_eq!(reached(&[Ok(8), silent(), Ok(7)]), Some(7));
        assert_eq!(reached(&[Ok(8), silent(), silent()]), None);
    }

    #[test]
    fn blocks_known_to_only_half_are_not_current() {
        assert!(is_current(&[Ok(132), Ok(100), silent()]));
        assert!(!is_current(&[Ok(133), Ok(100), silent()]));
        assert!(is_current(&[Ok(133), Ok(100), Ok(133)]));
        assert!(!is_current(&[Ok(133), Ok(100)]));
        assert!(!is_current(&[Ok(133), silent(), silent()]));
    }

    #[test]
    fn missing_response_is_awaited_while_it_matters() {
        assert!(is_settled(&[Ok(1), Ok(1), silent()], 1));
        assert!(!is_settled(&[Ok(1), Ok(2), silent()], 1));
        assert!(!is_settled(&[Ok(1), silent(), silent()], 1));
        assert!(is_settled::<u8>(&[silent(), silent(), silent()], 1));
        assert!(is_reached(&[Ok(132), Ok(100), silent()], 1));
        assert!(!is_reached(&[Ok(133), Ok(100), silent()], 1));
        assert!(!is_reached(&[Ok(100), silent(), silent()], 1));
        assert!(!is_reached(&[Ok(100), silent(), silent()], 2));
        assert!(is_reached(&[silent(), silent(), silent()], 1));
        // One provider reports blocks that no other has.
        assert!(is_reached(&[Ok(999), Ok(100), Ok(100), Ok(100), silent()], 1));
    }

    #[test]
    fn single_provider_decides_and_two_must_agree() {
        assert_eq!((majority(&[Ok(1)]), reached(&[Ok(5)])), (Some(&1), Some(5)));
        assert_eq!(
            (majority(&[Ok(1), Ok(1)]), reached(&[Ok(5), Ok(6)])),
            (Some(&1), Some(5))
        );
        assert_eq!(
            (majority(&[Ok(1), Ok(2)]), reached(&[Ok(5), silent()])),
            (None, None)
        );
        assert_eq!((majority::<u8>(&[]), reached(&[])), (None, None));
    }
}
