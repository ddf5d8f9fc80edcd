//! A node and three members' agents resume from data written by the first release (`tests/vectors/stored`).

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use tests::fixture::command::ended_with;
use tests::fixture::ports;
use tests::fixture::process::Node;

use super::*;

const ARCHIVE: &str = "vectors/stored/f843c2e.tar.gz";
/// Each member's name, with the API port and operations port in its stored settings.
const STORED: [(&str, u16, u16); 3] = [
    ("bank", 28500, 28501),
    ("shop", 28510, 28511),
    ("guard", 28520, 28521),
];
/// The remaining ports in the settings, used by the node and for connections between agents.
const OTHER_PORTS: [u16; 6] = [28000, 28003, 28004, 28502, 28512, 28522];

/// Unpacks the folders, assigns free ports to all processes, and returns the agents.
fn unpack(folder: &Path) -> [Agent; 3] {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(ARCHIVE);
    let mut tar = Command::new("tar");
    let status = tar.arg("-xzf").arg(archive).arg("-C").arg(folder).status();
    assert!(status.expect("tar starts").success());
    let own = STORED.iter().flat_map(|(_, api, operations)| [*api, *operations]);
    let ports: Vec<_> = own.chain(OTHER_PORTS).map(|port| (port, ports::free())).collect();
    let files = STORED.map(|(name, ..)| [format!("{name}.yaml"), format!("{name}.json")]);
    let files = files.into_iter().flatten();
    for file in files.chain(["orderer1/orderer.yaml".to_owned()]) {
        let file = folder.join(file);
        let mut text = fs::read_to_string(&file).expect("settings");
        // Replace the ports in two steps, since a free port may equal one of the stored ports.
        for (stored, _) in &ports {
            text = text.replace(&stored.to_string(), &format!("<{stored}>"));
        }
        for (stored, free) in &ports {
            text = text.replace(&format!("<{stored}>"), &free.to_string());
        }
        fs::write(&file, text).expect("settings");
    }
    let local = |stored| {
        let free = ports.iter().find(|(port, _)| *port == stored).expect("a port").1;
        SocketAddr::from((Ipv4Addr::LOCALHOST, free))
    };
    STORED.map(|(name, api, operations)| {
        let settings = folder.join(format!("{name}.yaml"));
        Agent::at(settings, local(api).to_string(), local(operations))
    })
}

/// Waits until a command prints the `expected` value under `key`.
fn wait_for(agent: &Agent, command: &[&str], key: &str, expected: &Value) {
    wait::retry_blocking(TIMEOUT, || {
        let output = agent.run(command);
        let found: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (found[key] == *expected)
            .then_some(())
            .ok_or_else(|| format!("{command:?}: no {expected} in {output:?}"))
    });
}

/// Returns the payment channels, without the fields that the first release did not show.
fn payment_channels(agent: &Agent) -> Vec<Value> {
    let listed = agent.run(&["payment", "list", "--json"]).stdout;
    let mut listed: Value = serde_json::from_slice(&listed).expect("JSON");
    let channels = listed["payment_channels"].as_array_mut().expect("a list");
    let known = ["id", "partner_name", "stage", "balances", "sub_channels"];
    for channel in channels.iter_mut() {
        let fields = channel.as_object_mut().expect("an object");
        fields.retain(|name, _| known.contains(&name.as_str()));
    }
    std::mem::take(channels)
}

#[test]
fn agents_resume_from_folders_of_first_release() {
    let folder = TempDir::with_prefix("ordain-").expect("a temporary folder should be created");
    let mut agents = unpack(folder.path());
    let own = folder.path().join("orderer1");
    let mut node = Node::new(&own).within(&["env", "-C", own.to_str().expect("text")]);
    node.start();
    let expected = fs::read(folder.path().join("expected.json")).expect("a file");
    let expected: Value = serde_json::from_slice(&expected).expect("JSON");
    // Start the agents one at a time, as in a rolling upgrade.
    for agent in &mut agents {
        agent.launch();
        agent.wait_until_ready();
    }
    for (agent, (name, ..)) in agents.iter().zip(STORED) {
        let member = &expected[name];
        wait_for(agent, &["balance", "--json"], "balances", &member["balance"]);
        let channels = member["payment channels"].as_array().expect("a list");
        // These records have no partner names, so a name appears once its address has answered.
        wait::retry_blocking(TIMEOUT, || {
            let listed = payment_channels(agent);
            (listed == *channels)
                .then_some(())
                .ok_or_else(|| format!("{name}: {listed:?} instead of {channels:?}"))
        });
    }

    let [bank, shop, _] = &mut agents;
    let invoices = &expected["invoices"];
    let pay_invoice = |bank: &Agent, name: &str, amount: &str| {
        let invoice = invoices[name].as_str().expect("an invoice");
        let output = bank.run(&["payment", "send", "shop", amount, "--invoice", invoice]);
        ended_with(0, &output);
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let receipt = invoices["its receipt"].as_str().expect("a receipt");
    assert!(
        pay_invoice(bank, "paid", "777").contains(receipt),
        "it was paid before"
    );
    bank.succeed(&["payment", "send", "shop", "10", "--key", "tea"]);
    pay_invoice(bank, "open", "1234");
    // Records that the new version wrote alongside the old ones must be readable too.
    for agent in [&mut *bank, &mut *shop] {
        agent.kill();
        agent.launch();
        agent.wait_until_ready();
    }
    let sub = &expected["bank"]["payment channels"][0]["sub_channels"][0]["id"];
    let sub = sub.as_str().expect("an id");
    let listed = String::from_utf8(bank.run(&["payment", "list"]).stdout).expect("text");
    assert!(
        listed.contains(&format!("sub-channel {sub} with shop: eur own ")),
        "{listed}"
    );
    bank.succeed(&["payment", "sub", "settle", "shop", sub]);
    bank.succeed(&["payment", "finish", "shop"]);
    for (agent, balance) in [(&*bank, 687_124), (&*shop, 306_876)] {
        let expected = serde_json::json!({ "eur": balance });
        wait_for(agent, &["balance", "--json"], "balances", &expected);
    }
}
