use client::config_edit::EditError;
use client::config_edit::consenter::{TlsChange, remove_consenter, rotate_certificates};
use client::config_edit::msp::set_msp;
use client::config_edit::organisation::set_endpoints;
use client::genesis::ConsensusKind;
use configtx::keys;
use prost::Message as _;
use protos::wire::common::{Config, OrdererAddresses};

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
    configs.push(edited(&configs[0], |config| set_msp(config, "A", &msp)));
    for (old, new) in std::iter::zip(&MEMBERS[0].nodes[..4], &MEMBERS[1].nodes) {
        let tls = TlsChange {
            client: None,
            server: Some(new.tls_certificate.clone().into()),
        };
        let last = configs.last().unwrap();
        configs.push(edited(last, |config| {
            rotate_certificates(config, &old.address, &tls)
        }));
    }
    configs
}

#[test]
fn peers_restart_before_too_many_nodes_use_a_new_ca() {
    for (kind, expected) in [(RAFT, [4]), (BFT, [2])] {
        let configs = ca_replacement(kind);
        let orderers: Vec<_> = configs.iter().map(Orderers::new).collect();
        assert_eq!(restarts(&[], &orderers), expected, "{kind:?}");
        assert!(impact(&configs[0], &configs[1]).warnings[0].contains("TLS CA of A"));
        assert_eq!(impact(&configs[1], &configs[2]), Impact::default());
    }
}

fn impact(current: &Bundle, new: &Bundle) -> Impact {
    let mut impact = Impact::default();
    check(current, new, &mut impact);
    impact
}

#[test]
fn warning_tells_when_and_why_peers_restart() {
    for (kind, before, after, expected) in [
        (
            RAFT,
            "10",
            "10 11",
            "after the update that adds the orderer address a:11",
        ),
        (RAFT, "10", "10@20", "as soon as"),
        (
            RAFT,
            "10 11 12",
            "10 11",
            "address a:12. Until then, their gateways keep sending",
        ),
        (
            BFT,
            "10 11 12 13 14",
            "10 11 12 13",
            "address a:14. Until then, their gateways count",
        ),
    ] {
        let found = impact(&genesis(kind, &[file(before)]), &genesis(kind, &[file(after)]));
        assert!(
            matches!(&found.warnings[..], [only] if only.contains(expected)),
            "{found:?}"
        );
    }
}

fn edited(config: &Bundle, edit: impl FnOnce(Config) -> Result<Config, EditError>) -> Bundle {
    Bundle::new(
        config.channel_id().clone(),
        edit(config.config().clone()).unwrap(),
    )
    .unwrap()
}

fn publishing(config: &Bundle, ports: &[u16]) -> Bundle {
    let endpoints: Vec<_> = ports
        .iter()
        .map(|port| format!("a:{port}").parse().unwrap())
        .collect();
    edited(config, |config| set_endpoints(config, "A", &endpoints))
}

#[test]
fn replacing_half_of_the_bft_proxies_is_a_lockout() {
    let current = publishing(&genesis(BFT, &[file("10 11 12 13")]), &[20, 21, 22, 23]);
    for (ports, lockouts) in [([20, 21, 22, 33], 0), ([20, 21, 32, 33], 1)] {
        assert_eq!(
            impact(&current, &publishing(&current, &ports)).lockouts.len(),
            lockouts
        );
    }
}

#[test]
fn restart_is_not_advised_if_it_cannot_help() {
    let current = publishing(&genesis(RAFT, &[file("10 11 12")]), &[12]);
    let new = edited(&current, |config| {
        remove_consenter(config, &"a:12".parse().unwrap())
    });
    assert_eq!(impact(&current, &new), Impact::default());
}

#[test]
fn gateway_trusts_one_organisation_at_global_addresses() {
    let with_global_addresses = |nodes: &str| {
        let mut other = MEMBERS[1].clone();
        other.nodes.truncate(1);
        let config = genesis(RAFT, &[file(nodes), other]);
        let addresses = Addresses::new(&config).consenters;
        edited(&config, |mut config| {
            let root = config.channel_group.as_mut().unwrap();
            root.values.remove(keys::CAPABILITIES);
            let global = root.values.entry(keys::ORDERER_ADDRESSES.to_owned()).or_default();
            global.value = OrdererAddresses { addresses }.encode_to_vec().into();
            for org in root.groups.get_mut(keys::ORDERER).unwrap().groups.values_mut() {
                org.values.remove(keys::ENDPOINTS);
            }
            Ok(config)
        })
    };
    let configs = ["10", "10 11", "11"].map(|nodes| Orderers::new(&with_global_addresses(nodes)));
    assert_eq!(restarts(&[], &configs), [1]);
}
