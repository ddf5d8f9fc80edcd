//! The final balances.

use cli::Failure;
use indicatif::HumanCount;
use services::member::Member;
use tokio::time::timeout;

use super::{ASSET, TIMEOUT};

pub(super) fn money(cents: u64) -> String {
    format!("EUR {}.{:02}", HumanCount(cents / 100), cents % 100)
}

/// Prints the members' balances. Returns whether they are as expected.
pub(super) async fn balances(expected: &[(&Member, u64)]) -> Result<bool, Failure> {
    super::print_line("");
    super::print_line(format_args!("  {:<10} {:>16}", "member", "balance"));
    let mut are_right = true;
    for (member, amount) in expected {
        // A replica that has just started needs time to catch up.
        let _ = timeout(TIMEOUT, wait_for_balance(member, *amount)).await;
        let balance = balance(member)?;
        let remark = if balance == *amount {
            String::new()
        } else {
            format!("  expected {}", money(*amount))
        };
        super::print_line(format_args!(
            "  {:<10} {:>16}{remark}",
            member.organisation(),
            money(balance)
        ));
        are_right &= balance == *amount;
    }
    super::print_line("");
    Ok(are_right)
}

fn balance(member: &Member) -> Result<u64, Failure> {
    let balances = member.balances(member.account()).map_err(Failure::new)?;
    let found = balances.into_iter().find(|(asset, _)| asset == ASSET);
    Ok(found.map_or(0, |(_, amount)| amount))
}

async fn wait_for_balance(member: &Member, amount: u64) {
    let mut position = member.replica().position();
    while !balance(member).is_ok_and(|balance| balance == amount) {
        if position.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_formatted_with_separators() {
        assert_eq!(money(99_900), "EUR 999.00");
        assert_eq!(money(123_405), "EUR 1,234.05");
    }
}
