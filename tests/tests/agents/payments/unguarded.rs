//! A member with `WithoutGuard::Wait` that lists too few independent guards.

use services::member::{MemberSettings, WithoutGuard};
use services::modules::Rules;

use super::*;

/// Returns south's settings with each list of guards that cannot defend it against north.
fn unguarded(members: &Members) -> [MemberSettings; 3] {
    let address = |name| vec![members.settings(name).listen.unwrap().to_string()];
    [Vec::new(), address("north"), address("south")].map(|guards| MemberSettings {
        guards,
        without_guard: WithoutGuard::Wait,
        ..members.settings("south")
    })
}

/// Returns why the opening fails, once the partner is connected.
async fn refusal(member: &Member, partner: &Member) -> String {
    let partner = partner.account().to_string();
    loop {
        match in_time(member.payments().open(opening(&partner, 10))).await {
            Err(PaymentError::NoPartner { .. }) => tokio::time::sleep(POLL_INTERVAL).await,
            result => return result.unwrap_err().to_string(),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unguarded_member_opens_and_accepts_no_channel() {
    let (members, _bank, north) = channel(&["bank"]).await;
    for settings in unguarded(&members) {
        let south = Member::start(settings, Rules::default()).await.unwrap();
        for (member, partner) in [(&south, &north), (&north, &south)] {
            let reason = in_time(refusal(member, partner)).await;
            assert!(reason.contains("`Channel.WithoutGuard: go on`"), "{reason}");
        }
        assert!(south.payments().ids().is_empty());
        south.stop().await;
    }
    assert_eq!(balance(&north), 1000);
}

#[tokio::test(flavor = "multi_thread")]
async fn unguarded_channel_accepts_nothing_but_pays_and_finishes() {
    let (members, _bank, north) = channel(&["bank"]).await;
    for settings in unguarded(&members) {
        let south = members.member("south").await;
        let (account, before) = (north.account().to_string(), balance(&south));
        let led = open(&north, "south", 100).await;
        pay(&north, &led, 100).await.unwrap();
        in_time(north.payments().finish(&led)).await.unwrap();
        until(|| balance(&south) == before + 100).await;
        let ids = [
            open(&north, "south", 100).await,
            open(&south, &account, 100).await,
        ];
        pay(&north, &ids[0], 50).await.unwrap();
        pay(&south, &ids[1], 50).await.unwrap();
        south.stop().await;

        let south = Member::start(settings, Rules::default()).await.unwrap();
        let received = *south.payments().received_until().borrow();
        let invoice = south.payments().request(EURO, 5).await.unwrap();
        for id in &ids {
            let refused = pay(&north, id, 7).await.unwrap_err().to_string();
            assert!(refused.contains("too few guards"), "{refused}");
            pay(&south, id, 10).await.unwrap();
        }
        let refused = in_time(north.payments().send_over(&[], &invoice)).await;
        assert!(refused.unwrap_err().to_string().contains("too few guards"));
        in_time(south.payments().finish(&ids[0])).await.unwrap();
        in_time(south.payments().close(&ids[1])).await.unwrap();
        until(|| south.payments().ids().is_empty()).await;
        assert_eq!(balance(&south), before + 80);
        assert_eq!(*south.payments().received_until().borrow(), received);
        south.stop().await;
    }
}
