//! A peer is lost only if the connections in both directions are.

use consensus::Transport;
use consensus::transport::MessageKind;
use protos::ConsenterId;

use super::support::{World, consensus, until};

async fn until_lost(transport: &dyn Transport, expected: &[ConsenterId]) {
    let mut changes = transport.connection_changes();
    until(changes.wait_for(|()| transport.lost_peers() == expected))
        .await
        .unwrap();
}

#[tokio::test]
async fn peer_is_lost_without_its_listener_and_its_streams() {
    let world = World::new();
    let (mut one, mut two) = (world.node(1).await, world.node(2).await);
    let (observer, peer) = (one.join("ch", &[&two]), two.join("ch", &[&one]));
    let beat = consensus(b"beat", b"");
    peer.send(one.id, MessageKind::Heartbeat, beat.clone()).unwrap();
    observer.send(two.id, MessageKind::Heartbeat, beat).unwrap();
    one.next("ch").await;
    two.next("ch").await;

    let mut changes = observer.connection_changes();
    two.kill().await;
    let has_lost_link = |(): &()| {
        let links = one.cluster.links.lock();
        let mut links = links.values().filter_map(std::sync::Weak::upgrade);
        links.any(|link| link.shared().is_lost())
    };
    drop(until(changes.wait_for(has_lost_link)).await.unwrap());
    assert_eq!(observer.lost_peers(), []);

    drop(peer);
    until_lost(&*observer, &[two.id]).await;
    two.restart().await;
    until_lost(&*observer, &[]).await;
}
