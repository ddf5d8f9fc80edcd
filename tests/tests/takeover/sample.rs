//! A node keeps the sample `orderer.yaml` of its release, as in Fabric's image, and has its own settings in variables.
//!
//! The sample is `config/orderer.yaml` beside the program's `bin` folder, as in a release's archive.

use std::fs;
use std::process::Command;

use orderer::config::Config;
use settings::{Environment, Origin};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

use crate::nodes::{Fabric, order_block, take_over};

pub(crate) async fn settings_of_fabric_2_survive_a_round_trip() {
    assert_round_trip(Fabric::V2).await;
}

pub(crate) async fn settings_of_fabric_3_survive_a_round_trip() {
    assert_round_trip(Fabric::V3).await;
}

async fn assert_round_trip(fabric: Fabric) {
    let mut cluster = Cluster::new(&fabric.spec(ClusterSpec::with_members(1)));
    let variables = install_sample(&mut cluster, fabric);
    let run_ledger_tool = |cluster: &Cluster, arguments: &[&str]| {
        let mut command = cluster.orderer_command(0, &[&["ledger"], arguments].concat());
        ended_with(0, &command.envs(&variables).output().expect("orderer should run"))
    };
    fabric.start(&mut cluster, &[0]);
    cluster.join(&[0]).await;
    order_block(&cluster, &[0], cluster.channel()).await;
    run_ledger_tool(&cluster, &["take-over", "--dry-run"]);

    cluster.stop(&[0]);
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_block(&cluster, &[0], cluster.channel()).await;
    let release = release(fabric);
    let output = run_ledger_tool(
        &cluster,
        &["hand-back", "--dry-run", "--fabric-version", &release],
    );
    assert!(!output.contains("only Fabric"), "{output}");

    cluster.stop(&[0]);
    run_ledger_tool(&cluster, &["hand-back"]);
    fabric.start(&mut cluster, &[0]);
    order_block(&cluster, &[0], cluster.channel()).await;
    cluster.assert_no_panic();
}

/// Replaces the node's file with the sample. Returns the variables that now have the file's settings.
fn install_sample(cluster: &mut Cluster, fabric: Fabric) -> Environment {
    let file = cluster.members[0].folder().join("orderer.yaml");
    let text = fs::read_to_string(&file).expect("the settings");
    let config = Config::parse(&file, &text, &Environment::new()).expect("valid settings");
    let mut variables = Environment::new();
    for setting in config.effective {
        if matches!(setting.origin, Origin::Line(_)) {
            let name = format!("ORDERER_{}", setting.key.replace('.', "_").to_uppercase());
            let value = setting.value.trim_matches('"');
            cluster.members[0].node.set_variable(&name, value);
            variables.insert(name, value.to_owned());
        }
    }
    let sample = fabric.program().with_file_name("../config/orderer.yaml");
    fs::copy(&sample, file).unwrap_or_else(|error| panic!("cannot copy {}: {error}", sample.display()));
    variables
}

/// A development build has no number, and counts as the newest release of its line.
fn release(fabric: Fabric) -> String {
    let output = Command::new(fabric.program()).arg("version").output();
    let text = ended_with(0, &output.expect("Fabric should run"));
    let mut words = text.split_whitespace().skip_while(|word| *word != "Version:");
    let newest = match fabric {
        Fabric::V2 => "2.5.999",
        Fabric::V3 => "3.999",
    };
    let number = words.nth(1).filter(|word| word.contains('.'));
    number.unwrap_or(newest).to_owned()
}
