//! Tests the overview of resolutions.

use prost::Message as _;

use super::{Channel, Faults, until};
use crate::{ResolutionInfo, Stage};
use state::crash::disk::Disk;
use state::modules::resolution::testing::{full, kv_set, vote};
use state::modules::resolution::{KV_SET, VALIDATOR_REMOVE, id_of};
use state::wire::resolution::ValidatorRemove;

#[tokio::test]
async fn prefix_search_lists_cast_and_missing_votes() {
    let channel = Channel::new(Faults::default(), &[("bank", 1), ("north", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let price = kv_set("price", "7", 1);
    let id = hex::encode(id_of(KV_SET, &price.encode_to_vec()));
    let find = |digits: &str| agent.listeners.find(digits, 9).unwrap();
    assert!(find(&id).is_empty(), "the resolution should be unknown");
    let voted = agent.listeners.vote(KV_SET, &price.encode_to_vec()).await;
    voted.unwrap();
    until(|| agent.cast(KV_SET, &price).attempt == 1).await;
    let found = find(&id[..7]);
    assert_eq!(found, find(""));
    assert_eq!(
        (found.len(), &found[0].kind[..], found[0].is_wanted),
        (1, KV_SET, true)
    );
    let Stage::Open(open) = &found[0].stage else {
        panic!("{found:?}");
    };
    assert_eq!((&open.votes[0][..], &open.missing[0][..]), ("bank", "north"));
    assert_eq!((open.power, open.needed), (1, Some(2)));
    assert!(!open.left.is_zero() && open.age.is_zero(), "{open:?}");

    let other = vote("north", 1, vec![full(KV_SET, &price, 1, 1)]);
    channel.orderer.append(vec![other]);
    until(|| agent.listeners.waiting() == 0).await;
    assert!(find("").is_empty(), "a decided resolution should not be listed");
    let found = find(&id.to_uppercase());
    assert!(matches!(found[0].stage, Stage::Done { .. }), "{found:?}");
    assert_eq!(find(&id[..63]), found);
    for digits in ["x", "0x", &format!("{id}00"), "ü"] {
        assert!(find(digits).is_empty(), "{digits}");
    }
    agent.task_group.end().await;
}

#[tokio::test]
async fn failed_resolution_is_listed_with_reason() {
    let channel = Channel::new(Faults::default(), &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let remove = ValidatorRemove {
        organisation: "bank".to_owned(),
        number: 1,
    };
    let body = remove.encode_to_vec();
    agent.listeners.vote(VALIDATOR_REMOVE, &body).await.unwrap();
    let has_failed = |info: &ResolutionInfo| match &info.stage {
        Stage::Over { failure, next } => failure.contains("last voter") && !next.is_zero(),
        _ => false,
    };
    until(|| agent.listeners.find("", 9).unwrap().iter().any(has_failed)).await;
    agent.task_group.end().await;
}
