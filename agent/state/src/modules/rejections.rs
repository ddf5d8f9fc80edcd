//! Makes rejections final, starting with rules version 3.
//!
//! A rejected message is public in its block, and any member can resubmit it. A correctly signed order therefore uses
//! up its number regardless of its result code. This applies even while the setup lacks the order's module, since a
//! later setup may add it.
//!
//! Source: `docs/spec/services.md` §1.1.

use bytes::Bytes;

use super::{RulesVersion, asset, relay};
use crate::account::{Account, Purpose};
use crate::interface::{BlockCtx, Message, StateTx};
use crate::wire::asset::asset_message::Kind;
use crate::wire::asset::{AssetMessage, Order};

/// A rejected order consumes its number only if that number is at most this far ahead of the next order number. Without
/// this bound, one order with the highest number would lock its account permanently.
const SKIPPED_MAX: u64 = 1 << 32;

/// The first field of every built-in order body.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Numbered {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
}

/// Ensures that a rejected message is never executed later. `state` belongs to the `asset` module.
pub(crate) fn make_final(state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) {
    if let Some((purpose, order)) = order_in(&message.module, &message.data, block.rules) {
        void_order(state, purpose, &order, block);
    } else if message.module == asset::NAME
        && let Some(AssetMessage {
            kind: Some(Kind::Issue(issue)),
        }) = block.rules.read(&message.data)
    {
        asset::void_issue(state, &issue, message, block);
    }
}

/// Returns the order in a message for a built-in module, with its signature purpose.
pub(crate) fn order_in(module: &str, data: &Bytes, rules: RulesVersion) -> Option<(Purpose, Order)> {
    match module {
        asset::NAME => match rules.read::<AssetMessage>(data)?.kind? {
            Kind::Issue(_) => None,
            Kind::Transfer(order) => Some((asset::TRANSFER, order)),
            Kind::Redeem(order) => Some((asset::REDEEM, order)),
        },
        relay::NAME => relay::order(data, rules),
        _ => None,
    }
}

pub(super) fn void_order(state: &mut StateTx<'_>, purpose: Purpose, order: &Order, block: &BlockCtx<'_>) {
    let body = <Numbered as prost::Message>::decode(order.body.clone());
    let (Ok(account), Ok(body)) = (Account::from_bytes(&order.account), body) else {
        return;
    };
    if let Some(next) = next_after(body.number, asset::next_order(state, account))
        && asset::check_order(order, purpose, block).is_ok()
    {
        asset::set_next_order(state, account, next);
    }
}

/// Returns the next valid number after `rejected` is consumed. A number above `next` would become valid later, so
/// rejecting it also consumes all lower numbers.
pub(super) fn next_after(rejected: u64, next: u64) -> Option<u64> {
    let skipped = rejected.checked_sub(next)?;
    rejected.checked_add(1).filter(|_| skipped < SKIPPED_MAX)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::Code;
    use crate::account::AccountKey;
    use crate::modules::{Rules, RulesVersion, setup};
    use crate::testing::{Chain, EURO, key, user};
    use crate::wire::asset::{Issue, Redemption, Transfer};
    use crate::wire::relay::{RelayMessage, Stake, relay_message};
    use crate::wire::setup::asset::Source;
    use crate::wire::setup::{Asset, Issuer, Setup};

    fn signed(chain: &Chain, signer: &AccountKey, purpose: Purpose, body: &impl prost::Message) -> Order {
        let body = Bytes::from(body.encode_to_vec());
        Order {
            account: key(1).account().to_bytes(),
            signature: signer.sign(purpose, chain.fold.channel(), &body),
            body,
        }
    }

    fn envelope(chain: &Chain, kind: Kind) -> Bytes {
        chain.envelope("bank", asset::NAME, &AssetMessage { kind: Some(kind) })
    }

    fn transfer(chain: &Chain, signer: &AccountKey, number: u64) -> Bytes {
        let transfer = Transfer {
            number,
            to: key(2).account().to_bytes(),
            asset: EURO.to_owned(),
            amount: 10,
            note: String::new(),
        };
        envelope(
            chain,
            Kind::Transfer(signed(chain, signer, asset::TRANSFER, &transfer)),
        )
    }

    fn redemption(chain: &Chain) -> Bytes {
        let redemption = Redemption {
            number: 0,
            asset: EURO.to_owned(),
            amount: 10,
            to: "DE02".to_owned(),
        };
        envelope(
            chain,
            Kind::Redeem(signed(chain, &key(1), asset::REDEEM, &redemption)),
        )
    }

    fn stake(chain: &Chain) -> Bytes {
        let stake = Stake {
            number: 0,
            asset: EURO.to_owned(),
            amount: 10,
        };
        let kind = relay_message::Kind::Stake(signed(chain, &key(1), relay::STAKE, &stake));
        chain.envelope("bank", relay::NAME, &RelayMessage { kind: Some(kind) })
    }

    fn issue(asset: &str, amount: u64) -> Kind {
        Kind::Issue(Issue {
            asset: asset.to_owned(),
            number: 0,
            account: key(1).account().to_bytes(),
            amount,
        })
    }

    fn change_setup(chain: &mut Chain, edit: impl FnOnce(&mut Setup)) {
        let mut next = chain.read(setup::current);
        (next.sequence, next.from_block) = (next.sequence + 1, 0);
        edit(&mut next);
        assert_eq!(chain.send(vec![chain.signed_setup(&next)]), [Code::Ok]);
    }

    fn set_issuer(setup: &mut Setup, organisation: &str, limit: u64) {
        let organisation = organisation.to_owned();
        setup.assets[0].source = Some(Source::Issuer(Issuer { organisation, limit }));
    }

    #[test]
    fn rejected_order_can_be_replayed_only_before_version_3() {
        let orders: [fn(&Chain) -> Bytes; 3] = [|chain| transfer(chain, &key(1), 0), redemption, stake];
        for (rules, replayed) in [(RulesVersion::V2, Code::Ok), (RulesVersion::V3, Code::OldNumber)] {
            for order in orders {
                let mut chain = Chain::with(Rules::default(), |setup| rules.name_in(setup));
                let order = order(&chain);
                assert_eq!(chain.send(vec![order.clone()]), [Code::InsufficientFunds]);
                chain.issue(key(1).account(), 50);
                assert_eq!(chain.send(vec![order]), [replayed], "{rules:?}");
            }
        }
    }

    #[test]
    fn order_rejected_for_a_future_number_stays_rejected() {
        let mut chain = Chain::new(Rules::default());
        chain.issue(key(1).account(), 50);
        let orders = [1, 0, 1, u64::MAX, 2].map(|number| transfer(&chain, &key(1), number));
        let codes = chain.send(orders.into());
        assert_eq!(codes[..4], [Code::OldNumber; 4]);
        assert_eq!(
            codes[4],
            Code::Ok,
            "the highest number has not locked the account"
        );
    }

    #[test]
    fn rejected_orders_of_an_account_cost_one_record() {
        let mut chain = Chain::new(Rules::default());
        let before = chain.state.len();
        let orders = (0..5).map(|number| transfer(&chain, &key(1), number)).collect();
        assert_eq!(chain.send(orders), [Code::InsufficientFunds; 5]);
        assert_eq!(chain.state.len(), before + 1);
    }

    #[test]
    fn forged_order_uses_up_no_number() {
        let mut chain = Chain::new(Rules::default());
        let before = chain.state.clone();
        chain.send(vec![transfer(&chain, &key(2), 0), transfer(&chain, &key(2), 7)]);
        assert!(chain.state == before);
    }

    #[test]
    fn order_for_a_module_added_later_stays_rejected() {
        let without = |setup: &mut Setup| setup.modules.retain(|module| module.name != relay::NAME);
        let mut chain = Chain::with(Rules::default(), without);
        chain.issue(key(1).account(), 50);
        let order = stake(&chain);
        assert_eq!(chain.send(vec![order.clone()]), [Code::Unknown]);
        change_setup(&mut chain, |setup| crate::testing::list(setup, relay::NAME));
        assert_eq!(chain.send(vec![order]), [Code::OldNumber]);
    }

    #[test]
    fn issue_over_the_limit_stays_rejected_after_a_raise() {
        let mut chain = Chain::with(Rules::default(), |setup| set_issuer(setup, "bank", 5));
        let message = envelope(&chain, issue(EURO, 10));
        assert_eq!(chain.send(vec![message.clone()]), [Code::InsufficientFunds]);
        change_setup(&mut chain, |setup| set_issuer(setup, "bank", 50));
        assert_eq!(chain.send(vec![message]), [Code::OldNumber]);
        chain.issue(key(1).account(), 10);
    }

    #[test]
    fn issue_of_an_asset_added_later_stays_rejected() {
        let mut chain = Chain::new(Rules::default());
        let message = envelope(&chain, issue("usd", 10));
        assert_eq!(chain.send(vec![message.clone()]), [Code::Unknown]);
        change_setup(&mut chain, |setup| {
            let name = "usd".to_owned();
            setup.assets.push(Asset {
                name,
                ..setup.assets[0].clone()
            });
        });
        let both = vec![message, envelope(&chain, issue("usd", 10))];
        assert_eq!(chain.send(both), [Code::OldNumber, Code::Ok]);
    }

    #[test]
    fn unauthorised_issue_stays_rejected_and_uses_up_no_number() {
        let mut chain = Chain::with(Rules::default(), |setup| set_issuer(setup, "bank.admin", 50));
        let message = AssetMessage {
            kind: Some(issue(EURO, 10)),
        };
        let [own, other] =
            ["bank", "north"].map(|org| chain.sign(&user(org), chain.rules(), asset::NAME, &message));
        assert_eq!(chain.send(vec![own.clone(), other]), [Code::Denied; 2]);
        change_setup(&mut chain, |setup| set_issuer(setup, "bank", 50));
        let both = vec![own, envelope(&chain, issue(EURO, 10))];
        assert_eq!(chain.send(both), [Code::OldNumber, Code::Ok]);
    }
}
