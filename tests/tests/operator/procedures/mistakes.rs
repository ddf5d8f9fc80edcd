//! Commands that must be refused, and must then have changed nothing and stopped no writer.

use rand::seq::IndexedRandom as _;

use super::Procedure;
use super::config::new_limit;
use crate::network::{FIRST_CHANNEL, Network};

const MISTAKES_PER_RUN: usize = 4;

pub(super) const PROCEDURES: &[Procedure] = &[Procedure::new("mistakes", &[], make_mistakes)];

fn make_mistakes(network: &mut Network) {
    let applied = new_limit(network, FIRST_CHANNEL);
    let outdated = new_limit(network, FIRST_CHANNEL);
    network.submit(0, FIRST_CHANNEL, &applied);
    let node = network.any_of(&network.nodes_of(0));
    if network.outage == Some(node) {
        network.wait_until_all_vote();
    }
    network.is_settled = true;
    let mistakes = mistakes(network, node, &outdated);
    let directory = network.sites[0].directory.clone();
    let chosen: Vec<_> = mistakes.sample(&mut network.rng, MISTAKES_PER_RUN).collect();
    for line in chosen {
        // A lagging node accepts an outdated update, and `channel update` does not wait for the outcome.
        network.wait_for_one_config(FIRST_CHANNEL);
        let output = network.attempt(&directory, line);
        assert!(
            !output.status.success(),
            "a mistake was accepted: {}",
            output.describe()
        );
    }
}

fn mistakes(network: &Network, node: usize, outdated: &str) -> Vec<String> {
    let node = &network.nodes[node];
    let certificate = format!("--tls-cert {}/tls/server.crt", node.directory.display());
    let settings = format!("--config {}/orderer.yaml", node.directory.display());
    let unknown = network.new_address();
    let site = &network.sites[0];
    let user = format!(
        "--sign-as {}={}",
        site.clients.id,
        site.clients.user_msp("User1").display()
    );
    let mut lines = vec![
        format!("ordain config submit {outdated} --yes"),
        format!("ordain channel update --envelope {outdated}"),
        format!("ordain config set-batch --max-messages 777 {user} --yes"),
        format!("ordain config add-consenter {unknown} {certificate} --yes"),
        format!("ordain config remove-consenter {unknown} --yes"),
        format!(
            "ordain config replace-consenter {unknown} {} {certificate} --yes",
            node.address
        ),
        format!("ordain config remove-org orderer {} --yes", site.orderers.id),
        "ordain config set-policy /Channel/Orderer/Admins OR('Nobody.admin') --yes".to_owned(),
        "ordain config replace-ca Nobody --yes".to_owned(),
        "ordain config replace-ca --finish --yes".to_owned(),
        "ordain channel create copy --from missing".to_owned(),
        format!("orderer ledger accept-copy {settings}"),
        format!("orderer ledger allow-vote {FIRST_CHANNEL} {settings}"),
    ];
    if !network.is_bft(FIRST_CHANNEL) {
        lines.push(format!("ordain config migrate-to-bft {user} --yes"));
    }
    if network.has_system_channel {
        lines.push(format!(
            "ordain network add-node --address {unknown} --timeout 5s"
        ));
    }
    lines
}
