use client::config_edit::EditError;
use client::config_edit::consenter::{TlsChange, rotate_certificates};
use client::config_edit::msp::set_msp;
use client::genesis::ConsensusKind;
use protos::wire::common::Config;

use super::*;
use crate::lookup::channels::msp_settings;
use crate::testing::{BFT, MEMBERS, RAFT, file, genesis};

/// Takes the nodes of successive configs, as for [`file`]. Those before `|` are history.
fn restarts_for(kind: ConsensusKind, configs: &str) -> Vec<usize> {
    let parse = |text: &str| -> Vec<_> {
        let configs = text.split('>').filter(|nodes| !nodes.trim().is_empty());
        configs
            .map(|nodes| Orderers::new(&genesis(kind, &[file(nodes)])))
            .collect()
    };
    let (earlier, configs) = configs.split_once('|').unwrap();
    restarts(&parse(earlier), &parse(configs))
}

#[test]
fn peers_restart_before_a_gateway_loses_its_orderers() {
    for (kind, configs, expected) in [
        (RAFT, "| 10 11 12 > 10 11 12 13 > 11 12 13", &[][..]),
        (RAFT, "| 10 > 10 11 > 11", &[1]),
        (RAFT, "10 | 10 11 > 11", &[0]),
        (RAFT, "| 10 11 > 11", &[]),
        (
            RAFT,
            "10 11 12 > 10 11 12@22 | 10 11@21 12@22 > 10@20 11@21 12@22",
            &[0],
        ),
        // This gateway has failed already, and that update has demanded the restart.
        (RAFT, "10 > 10 11 > 11 | 11 12 > 11", &[]),
        (RAFT, "| 10 > 10@20", &[]),
        (RAFT, "| 10 > 10 11 > 11 > 11 12 > 12", &[1, 3]),
        (BFT, "| 10 11 12 13 > 10 11 12 13@23", &[]),
        (BFT, "10 11 12 13 | 10 11 12 13@23 > 10 11 12@22 13@23", &[0]),
        (
            BFT,
            "| 10 11 12 13 > 10 11 12 13@23 > 10 11 12@22 13@23 > 10 11@21 12@22 13@23",
            &[1, 2],
        ),
        (BFT, "10 11 12 13 14 | 10 11 12 13 > 10 11 12", &[0]),
    ] {
        assert_eq!(restarts_for(kind, configs), expected, "{kind:?}: {configs}");
    }
}

/// Returns the configs in which A adds the TLS CA of B, and then gets one certificate after another from it.
fn ca_replacement(kind: ConsensusKind) -> Vec<Bundle> {
    let mut configs = vec![genesis(kind, &[file("10 11 12 13")])];
    let mut msp = msp_settings(&configs[0], "A").unwrap();
    msp.tls_root_certs.push(MEMBERS[1].tls_ca[0].clone().into());
    let mut edit = |edit: &dyn Fn(Config) -> Result<Config, EditError>| {
        let last = configs.last().unwrap();
        let next = Bundle::new(last.channel_id().clone(), edit(last.config().clone()).unwrap());
        configs.push(next.unwrap());
    };
    edit(&|config| set_msp(config, "A", &msp));
    for (old, new) in std::iter::zip(&MEMBERS[0].nodes[..4], &MEMBERS[1].nodes) {
        let tls = TlsChange {
            client: None,
            server: Some(new.tls_certificate.clone().into()),
        };
        edit(&|config| rotate_certificates(config, &old.address, &tls));
    }
    configs
}

#[test]
fn peers_restart_before_too_many_nodes_use_a_new_ca() {
    for (kind, expected) in [(RAFT, [4]), (BFT, [2])] {
        let configs = ca_replacement(kind);
        let orderers: Vec<_> = configs.iter().map(Orderers::new).collect();
        assert_eq!(restarts(&[], &orderers), expected, "{kind:?}");
        assert!(warning(&configs[0], &configs[1]).unwrap().contains("TLS CA of A"));
        assert_eq!(warning(&configs[1], &configs[2]), None);
    }
}

#[test]
fn warning_tells_whether_a_restart_is_urgent() {
    let warning = |before, after| warning(&genesis(RAFT, &[file(before)]), &genesis(RAFT, &[file(after)]));
    assert!(
        warning("10", "10 11")
            .unwrap()
            .contains("after the update that adds the orderer address a:11")
    );
    assert!(warning("10", "10@20").unwrap().contains("as soon as"));
    assert_eq!(warning("10 11 12", "10 11"), None);
}
