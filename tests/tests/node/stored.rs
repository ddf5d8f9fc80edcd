//! Data written by earlier versions (`tests/vectors/stored`) can be read completely and extended.

use prost::Message as _;
use protos::block::is_config_block;
use protos::wire::common::{Envelope, Payload};
use protos::{ChannelId, SealedBlock};
use tests::fixture::cluster::Cluster;
use tests::oracle::Oracle;

/// The first build with stable storage formats. Its logs have no marker that reveals a copy.
const FIRST: &str = "7f6f75e";

/// The archives use the same ports, so they are tested one after another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_resume_from_data_stored_by_each_version() {
    for version in [FIRST, "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"] {
        println!("version {version}");
        resume_from(version).await;
    }
}

/// Node 0 orders two channels alone, one solo and one Raft, and a third channel together with the other nodes.
async fn resume_from(version: &str) {
    let mut cluster = Cluster::stored(version);
    let all = cluster.all();
    if version != FIRST {
        cluster.accept_copy(&all);
    }
    cluster.launch(&all);
    let channels = [("solo", vec![0]), ("lone", vec![0]), ("three", all.clone())];
    let mut promises = Vec::new();
    for (name, nodes) in &channels {
        let channel = ChannelId::parse(name).expect("the channel name should be valid");
        let signer = cluster.signer_of(&channel);
        let oracle = Oracle::default();
        for node in nodes {
            let stored = cluster.chain_of(*node, &signer).await.expect("every block");
            let expected: Vec<String> = (1..=12).map(|number| format!("before {number}")).collect();
            assert_eq!(texts(&stored), expected, "channel {name} of node {node}");
            for block in &stored {
                oracle.delivered(block);
            }
            if node == &nodes[0] {
                note_sent(&stored, &oracle);
            }
        }
        for node in nodes {
            cluster.orders_through(*node, &signer, &oracle).await;
        }
        promises.push((channel, nodes, oracle));
    }
    cluster.leader().await;
    // The data that this version wrote must survive a restart.
    cluster.stop(&all);
    cluster.launch(&all);
    for (channel, nodes, oracle) in promises {
        let (genesis, signer) = (cluster.stored_genesis(&channel), cluster.signer_of(&channel));
        cluster.orders_through(nodes[0], &signer, &oracle).await;
        cluster.agree_on(nodes, &genesis, &signer, &oracle).await;
    }
    cluster.assert_no_error();
}

/// Returns the payloads of the client envelopes, in order.
fn texts(chain: &[SealedBlock]) -> Vec<String> {
    let envelopes = envelopes(chain).into_iter();
    let payloads = envelopes.map(|bytes| Envelope::decode(bytes).expect("an envelope").payload);
    payloads
        .map(|bytes| Payload::decode(bytes).expect("a payload").data)
        .map(|data| String::from_utf8(data.into()).expect("a text"))
        .collect()
}

fn note_sent(chain: &[SealedBlock], oracle: &Oracle) {
    for envelope in envelopes(chain) {
        oracle.sent(&envelope);
        oracle.acknowledged(&envelope);
    }
}

fn envelopes(chain: &[SealedBlock]) -> Vec<bytes::Bytes> {
    let blocks = chain.iter().map(|block| block.decode().expect("a block"));
    blocks
        .filter(|block| !is_config_block(block))
        .flat_map(|block| block.data.unwrap_or_default().data)
        .collect()
}
