//! Finds the mistakes in a genesis block that would otherwise appear only when a node joins, or later.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::SystemTime;

use configtx::capability::{ChannelCapabilities, OrdererCapabilities};
use configtx::consensus_metadata::SOLO;
use configtx::genesis::{CapabilityNames, Consensus, Organization, Profile};
use configtx::join::check_bootstrap_block;
use configtx::validator::consenters::{self, Problem};
use configtx::{Bundle, intake, known_good};
use identity::{Certificate, IdentityError, MspLevel, MspManager, TlsCertificateError};
use protos::ChannelId;
use protos::address::host_port;
use protos::wire::common::{Block, Capabilities, Capability, Consenter};
use sdk::connection::Address;

use crate::consenters::{NEW_VIEW_ADVICE, check_host, oversized_new_view};
use crate::lockout::{Definition, defective_lists};

const CANNOT_JOIN: &str = "no orderer can join the channel with this block";

/// Capabilities that peers support.
const APPLICATION_CAPABILITIES: [&str; 6] = ["V1_1", "V1_2", "V1_3", "V1_4_2", "V2_0", "V2_5"];

/// The mistakes in a genesis block, one line each.
#[derive(Debug, Default)]
pub struct Review {
    /// The mistakes that make the block unusable.
    pub errors: Vec<String>,
    /// The other likely mistakes. They may explain an error.
    pub warnings: Vec<String>,
    /// Whether such a Raft consenter is already reported, with more advice than a node gives.
    has_untrusted_consenter: bool,
}

/// Reviews `profile`, and the `block` created from it for `channel`.
pub fn review(profile: &Profile, channel: &str, block: &Block) -> Review {
    let mut review = Review::default();
    if let Err(error) = ChannelId::parse(channel) {
        review.add_warning("channel id", error);
    }
    let channel_capabilities = ChannelCapabilities::new(&wire_capabilities(&profile.capabilities));
    review.capabilities(profile, &channel_capabilities);
    review.consensus(&profile.orderer.consensus);
    for address in &profile.orderer.addresses {
        review.address("/Channel/OrdererAddresses", address);
    }
    for (parent, organizations) in groups(profile) {
        review.organizations(&parent, organizations, channel_capabilities.msp_level());
    }
    if profile.consortiums.is_some() {
        let past = "this section makes it a system channel block, which needs General.BootstrapMethod: file; Fabric v3 does not support it";
        review.add_warning("/Channel/Consortiums", past);
    }
    match check_bootstrap_block(block) {
        Ok(config) => {
            review.consenter_entries(&config);
            review.consensus_settings(&config);
            review.solo_endpoints(&config);
            for msp in Definition::all(&config) {
                review.warnings.extend(msp.fatal_revocation_list());
                review.warnings.extend(defective_lists(&msp));
                review.warnings.extend(msp.unusable_cas());
            }
            for (policy, msp_id) in config.policies().unknown_msp_ids() {
                review.add_warning(
                    policy,
                    format!("the policy references {msp_id}, but no organisation has this MSP id"),
                );
            }
            for unreadable in known_good::faults(&config) {
                review.add_warning("peers and other orderers cannot read this block", unreadable);
            }
        }
        Err(error) => review.add_error(CANNOT_JOIN, error),
    }
    review
}

/// Returns the groups that hold organisations, with their paths.
fn groups(profile: &Profile) -> Vec<(String, &[Organization])> {
    let orderer = ("/Channel/Orderer".to_owned(), &profile.orderer.organizations[..]);
    let application = profile.application.iter();
    let application = application.map(|it| ("/Channel/Application".to_owned(), &it.organizations[..]));
    let consortiums = profile.consortiums.iter().flatten();
    let consortiums = consortiums.map(|(name, orgs)| (format!("/Channel/Consortiums/{name}"), &orgs[..]));
    [orderer]
        .into_iter()
        .chain(application)
        .chain(consortiums)
        .collect()
}

impl Review {
    fn add_warning(&mut self, about: &str, what: impl std::fmt::Display) {
        self.warnings.push(format!("{about}: {what}"));
    }

    fn add_error(&mut self, about: &str, what: impl std::fmt::Display) {
        self.errors.push(format!("{about}: {what}"));
    }

    fn capabilities(&mut self, profile: &Profile, channel: &ChannelCapabilities) {
        let orderer = OrdererCapabilities::new(&wire_capabilities(&profile.orderer.capabilities));
        let application = profile
            .application
            .as_ref()
            .and_then(|it| it.capabilities.as_ref());
        let application = application.into_iter().flatten();
        let application = application.filter(|name| !APPLICATION_CAPABILITIES.contains(&name.as_str()));
        let unknown = [
            ("/Channel/Capabilities", channel.unsupported().to_vec()),
            ("/Channel/Orderer/Capabilities", orderer.unsupported().to_vec()),
            (
                "/Channel/Application/Capabilities",
                application.cloned().collect(),
            ),
        ];
        for (about, name) in unknown
            .iter()
            .flat_map(|(about, names)| names.iter().map(move |name| (about, name)))
        {
            self.add_warning(about, format!("{name} is not a known capability at this level"));
        }
    }

    fn consensus(&mut self, consensus: &Consensus) {
        match consensus {
            Consensus::Solo => {}
            Consensus::Etcdraft(metadata) => {
                for member in &metadata.consenters {
                    let files = [
                        ("client TLS certificate", &member.client_tls_cert[..]),
                        ("server TLS certificate", &member.server_tls_cert[..]),
                    ];
                    self.consenter(&member.host, member.port, &files);
                }
            }
            Consensus::Bft { consenters, options } => {
                self.signing_consenters(consenters);
                if options
                    .as_ref()
                    .is_some_and(|options| !(0..=2).contains(&options.leader_rotation))
                {
                    self.add_warning("SmartBFT", "LeaderRotation must be 0, 1 (off) or 2 (on)");
                }
            }
            Consensus::Other { consenters, .. } => {
                self.signing_consenters(consenters);
                if let Err(error) = intake::bft::check_ids(consenters) {
                    self.add_warning("consenters", error);
                }
            }
        }
    }

    fn signing_consenters(&mut self, consenters: &[Consenter]) {
        for member in consenters {
            let files = [
                ("identity", &member.identity[..]),
                ("client TLS certificate", &member.client_tls_cert[..]),
                ("server TLS certificate", &member.server_tls_cert[..]),
            ];
            self.consenter(&member.host, member.port, &files);
        }
    }

    fn consenter(&mut self, host: &str, port: u32, certificates: &[(&str, &[u8])]) {
        let about = format!("consenter {}", host_port(host, port));
        self.host(&about, host);
        self.port(&about, i64::from(port));
        for (what, content) in certificates {
            if let Err(error) = Certificate::from_pem(content) {
                self.add_error(&about, format!("its {what} is not valid: {error}"));
            }
        }
    }

    fn consensus_settings(&mut self, config: &Bundle) {
        if let Err(error) = intake::metadata::check(None, config, SystemTime::now())
            && !self.has_untrusted_consenter
        {
            self.add_error(CANNOT_JOIN, error);
        }
    }

    fn consenter_entries(&mut self, config: &Bundle) {
        for fault in consenters::faults(config, SystemTime::now()) {
            let about = format!("consenter {}", consenters::address(&fault.entry));
            match &fault.problem {
                // Reported by `consenter`.
                Problem::ServerTls(TlsCertificateError::Certificate(_))
                | Problem::ClientTls(TlsCertificateError::Certificate(_))
                | Problem::Identity(IdentityError::Certificate { .. }) => {}
                Problem::ServerTls(error) | Problem::ClientTls(error) if !error.is_validity() => {
                    let what = format!(
                        "{error}. Add the TLS CA certificate to the tlscacerts directory of the organisation's MSP"
                    );
                    // A node does not check the TLS certificates of a BFT channel when it joins.
                    if config.orderer().is_bft() {
                        self.add_warning(&about, what);
                    } else {
                        self.has_untrusted_consenter = true;
                        self.add_error(&format!("{CANNOT_JOIN}: {about}"), what);
                    }
                }
                problem => self.add_warning(&about, problem),
            }
        }
        let mut addresses = BTreeSet::new();
        for entry in consenters::entries(config) {
            let address = consenters::address(&entry);
            if !addresses.insert(address.clone()) {
                self.add_warning("consenters", format!("duplicate address {address}"));
            }
            self.warnings
                .extend(check_host(&entry).err().map(|error| error.to_string()));
        }
        if let Some(what) = oversized_new_view(config) {
            self.add_warning("/Channel/Orderer/BatchSize", format!("{what}; {NEW_VIEW_ADVICE}"));
        }
    }

    fn solo_endpoints(&mut self, config: &Bundle) {
        let orderer = config.orderer();
        let of_organisations = orderer.organizations.values().flat_map(|org| &org.endpoints);
        let endpoints: BTreeSet<_> = of_organisations
            .chain(&config.channel().orderer_addresses)
            .collect();
        if orderer.consensus_type.kind == SOLO && endpoints.len() > 1 {
            let what = format!(
                "a solo channel has one node, but {} endpoints are listed. Each node that joins orders a \
                 separate chain; for several nodes use OrdererType etcdraft or BFT",
                endpoints.len()
            );
            self.add_warning("/Channel/Orderer", what);
        }
    }

    fn organizations(&mut self, parent: &str, organizations: &[Organization], level: MspLevel) {
        for (index, org) in organizations.iter().enumerate() {
            let about = format!("{parent}/{}", org.name);
            if organizations[..index]
                .iter()
                .any(|earlier| earlier.name == org.name)
            {
                self.add_warning(
                    &about,
                    "duplicate organisation name; only the last definition is used",
                );
            }
            if let Err(error) = MspManager::check_definition(&org.msp, level) {
                self.add_warning(&format!("{about}/MSP"), error);
            }
            for endpoint in &org.endpoints {
                self.address(&format!("{about}/Endpoints"), endpoint);
            }
            for peer in &org.anchor_peers {
                let about = format!("{about}/AnchorPeers {}", peer.host);
                self.host(&about, &peer.host);
                self.port(&about, i64::from(peer.port));
            }
        }
    }

    fn address(&mut self, about: &str, address: &str) {
        if address.contains("://") || address.parse::<Address>().is_err() {
            self.add_warning(about, format!("{address:?} should be HOST:PORT"));
        }
    }

    fn host(&mut self, about: &str, host: &str) {
        let is_ip = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        if !is_ip && host.contains([':', '/']) {
            let what = format!(
                "{host:?} is not a valid host; specify only the host name or IP address, without a scheme or port"
            );
            self.add_warning(about, what);
        }
    }

    fn port(&mut self, about: &str, port: i64) {
        if !(1..=i64::from(u16::MAX)).contains(&port) {
            self.add_warning(about, format!("{port} is not a valid port"));
        }
    }
}

fn wire_capabilities(names: &CapabilityNames) -> Capabilities {
    let names = names.iter().flatten();
    Capabilities {
        capabilities: names.map(|name| (name.clone(), Capability::default())).collect(),
    }
}
