//! Consenters.

use super::*;

#[test]
fn consenter_edits_change_only_consensus_type() {
    let certificates = TlsCertificates {
        client: orderer_tls("o4"),
        server: orderer_tls("o4"),
    };
    let (o3, o4) = (address("o3.ord.vec.test:7050"), address("o4.ord.vec.test:7050"));
    let change = TlsChange {
        client: Some(orderer_tls("o4")),
        server: Some(orderer_tls("o4")),
    };
    let edits = [
        add_consenter(config(), &o4, &certificates),
        remove_consenter(config(), &o3_of(&config())),
        replace_consenter(config(), &o3_of(&config()), &o4, &change),
        rotate_certificates(config(), &o3_of(&config()), &change),
        replace_consenter(config(), &o3_of(&config()), &o3, &TlsChange::default()),
    ];
    let counts = [4, 2, 3, 3, 3];
    for (edit, count) in edits.into_iter().zip(counts) {
        let edited = edit.unwrap();
        assert_eq!(consenters(&edited).len(), count);
        if consenters(&edited) != consenters(&config()) {
            assert_eq!(
                delta_three(Ok(edited)),
                ["value /Channel/Orderer/ConsensusType version 1"]
            );
        }
    }
}

fn consenters(config: &Config) -> Vec<protos::wire::etcdraft::Consenter> {
    let orderer = &config.channel_group.as_ref().unwrap().groups["Orderer"];
    let value = orderer.values["ConsensusType"].value.clone();
    let consensus = protos::wire::orderer::ConsensusType::decode(value).unwrap();
    protos::wire::etcdraft::ConfigMetadata::decode(consensus.metadata)
        .unwrap()
        .consenters
}

fn o3_of(config: &Config) -> Address {
    let third = consenters(config)[2].clone();
    address(&format!("{}:{}", third.host, third.port))
}

#[test]
fn duplicate_consenter_address_or_certificate_is_rejected() {
    let (o3, new) = (o3_of(&config()), address("o9:1"));
    let own = |name: &str| TlsCertificates {
        client: orderer_tls(name),
        server: orderer_tls(name),
    };
    let error = add_consenter(config(), &o3, &own("o4")).unwrap_err();
    assert!(matches!(error, EditError::IsConsenter { .. }), "{error}");
    let error = add_consenter(config(), &new, &own("o1")).unwrap_err();
    assert!(matches!(error, EditError::CertificateTaken { .. }), "{error}");
    let error = remove_consenter(config(), &new).unwrap_err();
    assert!(error.to_string().contains(&o3.to_string()), "{error}");
    let junk = TlsChange {
        client: Some(Bytes::from_static(b"junk")),
        server: None,
    };
    let error = rotate_certificates(config(), &o3, &junk).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("/Channel/Orderer/ConsensusType: invalid TLS certificate"),
        "{error}"
    );
}

#[test]
fn bft_consenter_change_updates_quorum() {
    let four = || bundle("bft-four").config().clone();
    let node = |name: &str| format!("ordererOrganizations/ord.vec.test/orderers/{name}.ord.vec.test");
    let enrolled = |name: &str| bft_consenter::Enrolment {
        msp_id: "OrdererMSP".to_owned(),
        certificate: file(&format!(
            "{}/msp/signcerts/{name}.ord.vec.test-cert.pem",
            node(name)
        )),
    };
    let tls = TlsCertificates {
        client: orderer_tls("o1"),
        server: orderer_tls("o1"),
    };
    let (o2, new) = (address("o2.ord.vec.test:7052"), address("o9.ord.vec.test:7050"));
    let three = remove_consenter(four(), &o2).unwrap();
    let sorted_delta = |edited| {
        let mut delta = delta("bft-four", edited);
        delta.sort();
        delta
    };
    let both = [
        "policy /Channel/Orderer/BlockValidation version 1",
        "value /Channel/Orderer/Orderers version 1",
    ];
    assert_eq!(sorted_delta(three.clone()), both);
    let again = bft_consenter::add(three.clone(), &new, &tls, &enrolled("o2")).unwrap();
    assert_eq!(sorted_delta(again), both);
    let taken = bft_consenter::add(three.clone(), &new, &tls, &enrolled("o1")).unwrap_err();
    assert!(
        taken
            .to_string()
            .ends_with("already used by consenter o1.ord.vec.test:7051"),
        "{taken}"
    );
    let missing = add_consenter(three, &new, &tls).unwrap_err();
    assert!(missing.to_string().ends_with("not provided"), "{missing}");
    let raft = bft_consenter::add(config(), &new, &tls, &enrolled("o1")).unwrap_err();
    assert!(matches!(raft, EditError::NotBft { .. }), "{raft}");
}

#[test]
fn migration_to_bft_keeps_consenters() {
    let enrolled = |name: &str| {
        let certificate = format!("{name}.ord.vec.test/msp/signcerts/{name}.ord.vec.test-cert.pem");
        bft_consenter::Enrolment {
            msp_id: "OrdererMSP".to_owned(),
            certificate: file(&format!(
                "ordererOrganizations/ord.vec.test/orderers/{certificate}"
            )),
        }
    };
    let given: Vec<_> = consenters(&config())
        .iter()
        .zip(["o1", "o2", "o3"])
        .map(|(one, name)| (address(&format!("{}:{}", one.host, one.port)), enrolled(name)))
        .collect();
    let moved = bft_consenter::move_to_bft(config(), &given).unwrap();
    let mut changes = delta("raft-three", moved.clone());
    changes.sort();
    assert_eq!(
        changes,
        [
            "group /Channel/Orderer version 1",
            "policy /Channel/Orderer/BlockValidation version 1",
            "value /Channel/Orderer/ConsensusType version 1",
            "value /Channel/Orderer/Orderers version 0",
        ]
    );
    let missing = bft_consenter::move_to_bft(config(), &given[..2]).unwrap_err();
    assert!(missing.to_string().ends_with("not provided"), "{missing}");
    let mut with_unknown = given.clone();
    with_unknown.push((address("o9.ord.vec.test:7050"), enrolled("o1")));
    let error = bft_consenter::move_to_bft(config(), &with_unknown).unwrap_err();
    assert!(matches!(error, EditError::NoConsenter { .. }), "{error}");
    let again = bft_consenter::move_to_bft(moved, &given).unwrap_err();
    assert!(matches!(again, EditError::NotRaft { .. }), "{again}");

    for (seconds, expected) in [(2, ["2s", "10s", "3m0s"]), (60, ["1m0s", "2m0s", "4m0s"])] {
        let change = crate::config_edit::batch::BatchChange {
            timeout: Some(std::time::Duration::from_secs(seconds)),
            ..Default::default()
        };
        let raft = crate::config_edit::batch::set_batch(config(), &change).unwrap();
        let moved = bft_consenter::move_to_bft(raft, &given).unwrap();
        let bundle = configtx::Bundle::new(protos::ChannelId::parse("raft-three").unwrap(), moved).unwrap();
        let orderer = bundle.orderer();
        let options =
            configtx::bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size).unwrap();
        let found = [
            options.request_batch_max_interval,
            options.request_complain_timeout,
            options.request_auto_remove_timeout,
        ];
        assert_eq!(found, expected);
    }
}

#[test]
fn added_node_becomes_consenter_and_endpoint() {
    let new = address("o5.ord.vec.test:7050");
    let tls = TlsCertificates {
        client: orderer_tls("o5"),
        server: orderer_tls("o5"),
    };
    let node = "ordererOrganizations/ord.vec.test/orderers/o5.ord.vec.test";
    let enrolment = bft_consenter::Enrolment {
        msp_id: "OrdererMSP".to_owned(),
        certificate: file(&format!("{node}/msp/signcerts/o5.ord.vec.test-cert.pem")),
    };
    for (channel, ordered_by) in [("raft-three", "ConsensusType"), ("bft-four", "Orderers")] {
        let edited = add_node(bundle(channel).config().clone(), &new, &tls, &enrolment).unwrap();
        let changed = delta(channel, edited);
        for value in [ordered_by, "OrdererOrg/Endpoints"] {
            let value = format!("value /Channel/Orderer/{value} version 1");
            assert!(changed.contains(&value), "no {value} in {changed:?}");
        }
    }
    let unknown = bft_consenter::Enrolment {
        msp_id: "OtherMSP".to_owned(),
        ..enrolment
    };
    let error = add_node(config(), &new, &tls, &unknown).unwrap_err();
    assert!(matches!(error, EditError::NoOrganisation { .. }), "{error}");
}

#[test]
fn last_consenter_cannot_be_removed() {
    let one = bundle("raft-one").config().clone();
    let first = consenters(&one)[0].clone();
    let error = remove_consenter(one, &address(&format!("{}:{}", first.host, first.port))).unwrap_err();
    assert!(matches!(error, EditError::LastConsenter { .. }), "{error}");
}
