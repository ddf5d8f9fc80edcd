//! Finds the block in which the contract was deployed, which is the default value of `FirstBlock`.

use super::deposits::Chain as _;
use super::providers::Providers;
use super::reader::agreement::reached;

/// Returns a block at or before the deployment. Falls back to the latest block that is known to be earlier, or 0 in the
/// worst case.
pub(super) async fn first_block(providers: &Providers) -> u64 {
    let head = reached(&providers.heads().await).unwrap_or_default();
    let (first, is_exact) = search(head, |block| providers.has_code(block)).await;
    if is_exact {
        tracing::info!(
            "FirstBlock is not set; the contract has no code before block {first}, so reading starts there"
        );
    } else {
        tracing::warn!(
            "FirstBlock is not set, and the providers cannot determine when the contract was deployed; \
             reading starts at block {first}. Set FirstBlock to the deployment block"
        );
    }
    first
}

/// Bisects up to `head`. A wrong result from `has_code` could skip a deposit, so a missing result ends the search.
async fn search<F: Future<Output = Option<bool>>>(head: u64, has_code: impl Fn(u64) -> F) -> (u64, bool) {
    let (mut low, mut high) = (0, head);
    while low < high {
        let middle = low + (high - low) / 2;
        match has_code(middle).await {
            Some(true) => high = middle,
            Some(false) => low = middle + 1,
            None => return (low, false),
        }
    }
    (low, true)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn search_finds_the_deployment_and_never_passes_it() {
        for deployed in [0, 1, 23_000_000, 24_000_000] {
            let found = search(24_000_000, |block| ready(Some(block >= deployed))).await;
            assert_eq!(found, (deployed, true));
        }
        assert_eq!(
            search(100, |_| ready(Some(false))).await,
            (100, true),
            "not final yet"
        );
        assert_eq!(
            search(100, |block| ready((block > 90).then_some(true))).await,
            (0, false)
        );
    }
}
