//! Tests how Bob's own payments are listed and decided.

use super::*;
use ::state::operations::{Claim, Outcome};

async fn claim(bob: &Bob) -> Claim {
    bob.payments
        .0
        .submitter
        .keys()
        .claim("order 17", b"")
        .await
        .unwrap()
}

/// Bob leads and proposes a payment. Alice never responds, and closes with that state or with the one before.
#[tokio::test]
async fn payment_in_flight_is_listed_until_the_payout_decides_it() {
    for is_registered in [true, false] {
        let (mut chain, _) = signed();
        let pair = Pair::new(&chain, [bob(), alice()]);
        assert_eq!(pair.open(&mut chain), Code::Ok);
        let (orderer, address) = orderer(&chain).await;
        let leader = Record {
            part: Part::Leader.into(),
            ..record(&pair)
        };
        let agent = Bob::start(address, chain.sealed(), &[(&pair, leader)]).await;
        let Claim::New(key) = claim(&agent).await else {
            panic!("the key is unused");
        };
        let (id, payments) = (pair.id(), &agent.payments);
        let pay = Pay {
            amount: 4,
            ..Pay::default()
        };
        let stored = || -> Record { payments.0.store.read(&record_key(&id)).unwrap().unwrap() };
        let closing = async {
            until(|| stored().half.is_some()).await;
            payments.stop_signing(&id).await.unwrap();
            assert_eq!(payments.undecided(&id), std::slice::from_ref(&pay));
            let half = LedgerState::decode(stored().half.unwrap().state.unwrap().body).unwrap();
            let seen = chain.sealed().len();
            let shown = is_registered.then_some(&half);
            assert_eq!(
                pair.register(&mut chain, Some(Part::Follower), shown, Vec::new()),
                Code::Ok
            );
            chain.wait_until(W + 1);
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
            for block in &chain.sealed()[seen..] {
                orderer.append(block.decode().unwrap().data.unwrap().data);
            }
        };
        let paying = payments.pay_until_decided(&id, None, vec![pay.clone()], Some(key));
        let (results, ()) = tokio::join!(timeout(TIMEOUT, paying), closing);
        assert_eq!(
            results.expect("the payout decides the payment")[0].is_ok(),
            is_registered
        );
        let Claim::Repeated(outcome) = claim(&agent).await else {
            panic!("the key is used");
        };
        let expected = if is_registered {
            Outcome::Done(None)
        } else {
            Outcome::failed(crate::pair::RequestError::Over)
        };
        assert_eq!(outcome, expected);
        assert_eq!(payments.undecided(&id), []);
        agent.tasks.end().await;
    }
}
