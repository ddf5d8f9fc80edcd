use futures::FutureExt as _;
use identity::{HashFamily, SigningIdentity};
use node_api::statement::{Statement, StatementRequest, StatementResponse};

use super::*;

fn request(signer: &SigningIdentity, channel: &str, block: u64, index: u64) -> Bytes {
    let request = StatementRequest {
        block,
        index,
        config: 0,
        accepts_time: false,
    };
    testing::signed(signer, channel, 5, request.encode_to_vec())
}

async fn ask(world: &World, request: Bytes) -> Vec<StatementResponse> {
    let request = Request::new(http_body_util::Full::new(codec::framed(&request)));
    let client = Client::new("127.0.0.1:9".parse().unwrap(), Some(b"der"));
    let (messages, _) =
        codec::collect(world.service.call_method(Method::SignStatement, request, client)).await;
    messages
        .into_iter()
        .map(|message| StatementResponse::decode(message).unwrap())
        .collect()
}

#[tokio::test]
async fn statement_is_signed_once_its_block_exists() {
    let world = World::with_blocks(0).await;
    let (responses, ()) = tokio::join!(
        ask(&world, request(&testing::client(), "ch", 1, 0)),
        world.order("late")
    );
    assert_eq!(responses[1].status, 200);
    let call = world.call();
    call.send(&range(at(1), at(1)));
    let block = call.end().await.0.remove(0);
    let genesis = block.header.unwrap().previous_hash[..].try_into().unwrap();
    let statement = Statement {
        genesis,
        config: genesis,
        block: 1,
        index: 0,
        entry: Sha256::digest(&block.data.unwrap().data[0]),
        time: None,
    };
    let node = testing::orderer();
    let (key, message) = (
        node.certificate().public_key(),
        statement.signed_bytes(node.serialized()),
    );
    assert!(key.verify(HashFamily::Sha2, &message, &responses[0].signature));
}

#[tokio::test]
async fn refused_statement_request_gets_only_a_status() {
    let (mut world, client) = (World::with_blocks(1).await, testing::client());
    let only = |status| {
        [StatementResponse {
            status,
            ..StatementResponse::default()
        }]
    };
    for (request, status) in [
        (request(&testing::non_member(), "ch", 1, 0), 403),
        (request(&client, "nowhere", 1, 0), 404),
        (request(&client, "ch", 1, u64::MAX), 404),
        (testing::signed(&client, "ch", 5, vec![0xff]), 400),
    ] {
        assert_eq!(ask(&world, request).await, only(status));
    }
    world.service.binds_to_tls = true;
    assert_eq!(ask(&world, request(&client, "ch", 1, 0)).await, only(400));
}

#[tokio::test]
async fn statements_wait_for_their_turn_while_blocks_are_delivered() {
    let world = World::with_blocks(1).await;
    let reader = world.service.memory.reader();
    let permits = (reader.statement_permit().await, reader.statement_permit().await);
    let mut asking = Box::pin(ask(&world, request(&testing::client(), "ch", 1, 0)));
    for _ in 0..10 {
        assert!((&mut asking).now_or_never().is_none());
        assert_eq!(world.seek(&range(at(1), at(1))).await, (vec![1], 200));
    }
    drop(permits);
    assert_eq!(asking.await[1].status, 200);
}
