use protos::wire::msp::FabricNodeOUs;

use super::*;

fn with_lists(mut settings: FabricMspConfig, lists: &[&Vec<u8>]) -> Msp {
    settings.revocation_list = lists.iter().map(|list| Bytes::copy_from_slice(list)).collect();
    msp(&settings)
}

fn list(ca: &Issuer, serials: &[u8]) -> Vec<u8> {
    ca.revocation_list(serials, &ca.key, Some(ca))
}

#[test]
fn list_has_no_fault_exactly_if_it_revokes() {
    let [parent, tls, stranger] = [(); 3].map(|()| root());
    let ca = parent.issue_ca(&Spec::ca("issuing"), p256());
    let mut settings = settings(&[&parent], &[&ca]);
    settings.tls_root_certs.push(tls.pem());
    let user = Spec {
        serial: 7,
        ..Spec::leaf("user")
    };
    let certificate = Certificate::from_der(&ca.issue(&user, &p256())).unwrap();
    let made = |signer: &Issuer, named: &Issuer| ca.revocation_list(&[7], &signer.key, Some(named));
    for (list, fault) in [
        (made(&ca, &ca), None),
        (made(&ca, &parent), Some(ListFault::KeyId)),
        (made(&ca, &tls), Some(ListFault::KeyId)),
        (made(&tls, &ca), Some(ListFault::KeyId)),
        (made(&parent, &ca), Some(ListFault::KeyId)),
        (made(&stranger, &ca), Some(ListFault::Signature)),
        (made(&stranger, &stranger), Some(ListFault::Foreign)),
        (made(&tls, &tls), Some(ListFault::TlsCa)),
        (made(&parent, &parent), Some(ListFault::ParentCa)),
        (list(&ca, &[0x87]), Some(ListFault::NegativeSerial)),
    ] {
        let msp = with_lists(settings.clone(), &[&list]);
        assert_eq!(msp.check_revocation_list(&list).err(), fault);
        assert_eq!(validate_issued(&msp, &ca, &user).is_err(), fault.is_none());
        assert_eq!(msp.revokes(&certificate), fault.is_none());
    }
}

#[test]
fn revoked_admins_exclude_equal_serials_of_other_cas() {
    let [ca, other] = [(); 2].map(|()| root());
    let mut settings = settings(&[&ca, &other], &[]);
    settings.admins = vec![
        ca.issue_pem(&Spec::leaf("revoked"), &p256()),
        other.issue_pem(&Spec::leaf("kept"), &p256()),
    ];
    let msp = with_lists(settings, &[&list(&ca, &[1])]);
    let revoked = msp.revoked_admins(&msp);
    assert_eq!(revoked.len(), 1);
    assert_eq!(revoked[0].common_name(), "revoked");
}

#[test]
fn only_revocations_of_shared_cas_can_be_missing() {
    let [ca, other] = [(); 2].map(|()| root());
    let source = with_lists(settings(&[&ca], &[]), &[&list(&ca, &[1, 8])]);
    let lacks = |settings, lists: &[&Vec<u8>]| with_lists(settings, lists).lacks_revocations_of(&source);
    let shared = || settings(&[&ca], &[]);
    assert!(lacks(shared(), &[&list(&ca, &[1])]));
    assert!(lacks(
        shared(),
        &[&ca.revocation_list(&[1, 8], &other.key, Some(&ca))]
    ));
    assert!(!lacks(shared(), &[&list(&ca, &[1]), &list(&ca, &[8])]));
    assert!(!lacks(settings(&[&other], &[]), &[]));
    for (certifier, has_role) in [(&ca, true), (&other, false)] {
        let mut bound = settings(&[&ca, &other], &[]);
        bound.fabric_node_ous = Some(FabricNodeOUs {
            enable: true,
            admin_ou_identifier: Some(ou("admin", certifier.pem())),
            ..FabricNodeOUs::default()
        });
        assert_eq!(lacks(bound, &[]), has_role);
    }
    for (serial, is_revoked) in [(8, true), (9, false)] {
        let spec = Spec {
            serial,
            ..Spec::ca("issuing")
        };
        let issuing = ca.issue_ca(&spec, p256());
        assert_eq!(lacks(settings(&[&ca], &[&issuing]), &[]), is_revoked);
    }
}

#[test]
fn each_list_is_verified_once_for_all_identities() {
    let root = root();
    let with = FabricMspConfig {
        revocation_list: vec![root.revocation_list(&[1], &p256(), Some(&root)).into(); 50],
        admins: vec![root.issue_pem(&Spec::leaf("admin"), &p256()); 20],
        fabric_node_ous: None,
        ..settings(&[&root], &[])
    };
    let (msp, work) = crate::work::measure(|| msp(&with));
    assert_eq!(work.verifications, 1 + 20 + 50);
    let (validity, work) = crate::work::measure(|| validate_issued(&msp, &root, &Spec::leaf("user")));
    assert_eq!((validity, work.verifications), (Ok(()), 1));
}

#[test]
fn verified_lists_cost_a_new_identity_nothing() {
    let root = root();
    let msp = msp(&FabricMspConfig {
        revocation_list: vec![root.revocation_list(&[1], &p256(), Some(&root)).into(); 50],
        ..settings(&[&root], &[])
    });
    msp.verify_revocation_lists();
    let (validity, work) = crate::work::measure(|| validate_issued(&msp, &root, &Spec::leaf("user")));
    assert_eq!((validity, work.verifications), (Ok(()), 1));
}
