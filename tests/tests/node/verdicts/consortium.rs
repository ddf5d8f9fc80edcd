//! Organisations whose CAs have different key types.

use client::genesis::{Member, MemberNode};
use identity::{Certificate, SigningIdentity};
use protos::wire::common::Consenter;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SignatureAlgorithm,
};

pub(super) struct Organisation {
    /// Has two nodes.
    pub(super) member: Member,
    /// A third node, which is in no genesis block.
    spare: MemberNode,
    pub(super) admin: SigningIdentity,
    pub(super) orderer: SigningIdentity,
}

/// The MSP IDs name the key types of the CAs. All other keys are P-256.
pub(super) fn organisations() -> [Organisation; 4] {
    [
        Organisation::new("P256", &rcgen::PKCS_ECDSA_P256_SHA256, 7010),
        Organisation::new("P384", &rcgen::PKCS_ECDSA_P384_SHA384, 7020),
        Organisation::new("Rsa", &rcgen::PKCS_RSA_SHA256, 7030),
        Organisation::new("Edwards", &rcgen::PKCS_ED25519, 7040),
    ]
}

impl Organisation {
    fn new(msp_id: &str, algorithm: &'static SignatureAlgorithm, port: u16) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, msp_id);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate_for(algorithm).unwrap()).unwrap();
        let issue = |role: &str| {
            let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
            params
                .distinguished_name
                .push(DnType::OrganizationalUnitName, role);
            let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            let certificate = params.signed_by(&key, &ca).unwrap();
            SigningIdentity::new(msp_id, &certificate.pem(), &key.serialize_pem()).unwrap()
        };
        let node = |offset: u16| {
            let address = format!("localhost:{}", port + offset).parse().unwrap();
            MemberNode::new(
                address,
                issue("tls").certificate(),
                issue("orderer").certificate(),
            )
        };
        let cas = vec![Certificate::from_pem(ca.pem().as_bytes()).unwrap().to_pem()];
        Self {
            member: Member::new(msp_id.to_owned(), cas.clone(), cas, vec![node(0), node(1)]),
            spare: node(2),
            admin: issue("admin"),
            orderer: issue("orderer"),
        }
    }

    /// Returns the entries of all three nodes. The ports serve as ids.
    pub(super) fn entries(&self) -> impl Iterator<Item = Consenter> {
        self.member
            .nodes
            .iter()
            .chain([&self.spare])
            .map(|node| Consenter {
                id: node.address.port().into(),
                host: node.address.host().to_owned(),
                port: node.address.port().into(),
                msp_id: self.member.msp_id.clone(),
                identity: node.enrolment_certificate.clone().into(),
                client_tls_cert: node.tls_certificate.clone().into(),
                server_tls_cert: node.tls_certificate.clone().into(),
            })
    }
}
