//! The sections of configtx.yaml with their keys and types (`docs/spec/tools.md` §2.3).
//!
//! A key that is missing, null, 0 or an empty string takes the default given in its comment; [`configtx::genesis`] sets
//! most of the defaults. A `u32` value may have a size unit, but a `u64` value may not.

use protos::duration::GoDuration;

use super::read::{Names, ObsoleteSection, Text, section};

section! {
    /// The whole file.
    Root {
        organizations: Vec<Organization> = "Organizations",
        /// Capabilities for each level. Profiles refer to them by alias.
        capabilities: Names<Names<bool>> = "Capabilities",
        application: Option<Application> = "Application",
        orderer: Option<Orderer> = "Orderer",
        channel: Option<Profile> = "Channel",
        profiles: Names<Profile> = "Profiles",
    }
}

section! {
    /// A profile, or the profile defaults in the `Channel` section.
    Profile {
        consortium: Text = "Consortium",
        capabilities: Names<bool> = "Capabilities",
        policies: Names<Policy> = "Policies",
        orderer: Option<Orderer> = "Orderer",
        application: Option<Application> = "Application",
        consortiums: Option<Names<Consortium>> = "Consortiums",
    }
}

section! {
    /// The `Orderer` group.
    Orderer {
        /// `solo` (default), `etcdraft` or `BFT`.
        kind: Text = "OrdererType",
        addresses: Vec<Text> = "Addresses",
        /// Default: 2s.
        batch_timeout: GoDuration = "BatchTimeout",
        batch_size: BatchSize = "BatchSize",
        max_channels: u64 = "MaxChannels",
        kafka: ObsoleteSection = "Kafka",
        etcd_raft: Option<EtcdRaft> = "EtcdRaft",
        consenter_mapping: Vec<BftConsenter> = "ConsenterMapping",
        smart_bft: Option<SmartBft> = "SmartBFT",
        organizations: Vec<Organization> = "Organizations",
        policies: Names<Policy> = "Policies",
        capabilities: Names<bool> = "Capabilities",
    }
}

section! {
    /// Block size limits.
    BatchSize {
        /// Default: 500.
        max_message_count: u32 = "MaxMessageCount",
        /// Default: 10 MB.
        absolute_max_bytes: u32 = "AbsoluteMaxBytes",
        /// Default: 2 MB.
        preferred_max_bytes: u32 = "PreferredMaxBytes",
    }
}

section! {
    /// Consenters and options of a raft channel.
    EtcdRaft {
        consenters: Vec<RaftConsenter> = "Consenters",
        options: RaftOptions = "Options",
    }
}

section! {
    /// A consenter of a raft channel.
    RaftConsenter {
        host: Text = "Host",
        port: u32 = "Port",
        /// Path of a PEM file.
        client_tls_cert: Text = "ClientTLSCert",
        /// Path of a PEM file.
        server_tls_cert: Text = "ServerTLSCert",
    }
}

section! {
    /// Options of a raft channel, each with its own default.
    RaftOptions {
        /// Default: 500ms.
        tick_interval: Text = "TickInterval",
        /// Default: 10.
        election_tick: u32 = "ElectionTick",
        /// Default: 1.
        heartbeat_tick: u32 = "HeartbeatTick",
        /// Default: 5.
        max_inflight_blocks: u32 = "MaxInflightBlocks",
        /// Default: 16 MB.
        snapshot_interval_size: u32 = "SnapshotIntervalSize",
    }
}

section! {
    /// A consenter of a BFT channel.
    BftConsenter {
        id: u32 = "ID",
        host: Text = "Host",
        port: u32 = "Port",
        msp_id: Text = "MSPID",
        /// Path of a PEM file.
        identity: Text = "Identity",
        /// Path of a PEM file.
        client_tls_cert: Text = "ClientTLSCert",
        /// Path of a PEM file.
        server_tls_cert: Text = "ServerTLSCert",
    }
}

section! {
    /// Options of a BFT channel. The defaults apply only if the whole section is missing.
    SmartBft {
        request_batch_max_count: u64 = "RequestBatchMaxCount",
        request_batch_max_bytes: u64 = "RequestBatchMaxBytes",
        request_batch_max_interval: Text = "RequestBatchMaxInterval",
        incoming_message_buffer_size: u64 = "IncomingMessageBufferSize",
        request_pool_size: u64 = "RequestPoolSize",
        request_forward_timeout: Text = "RequestForwardTimeout",
        request_complain_timeout: Text = "RequestComplainTimeout",
        request_auto_remove_timeout: Text = "RequestAutoRemoveTimeout",
        request_max_bytes: u64 = "RequestMaxBytes",
        view_change_resend_interval: Text = "ViewChangeResendInterval",
        view_change_timeout: Text = "ViewChangeTimeout",
        leader_heartbeat_timeout: Text = "LeaderHeartbeatTimeout",
        leader_heartbeat_count: u64 = "LeaderHeartbeatCount",
        collect_timeout: Text = "CollectTimeout",
        sync_on_start: bool = "SyncOnStart",
        speed_up_view_change: bool = "SpeedUpViewChange",
        /// 0 means unspecified, 1 means off and 2 means on. Names are not accepted.
        leader_rotation: i32 = "LeaderRotation",
        decisions_per_leader: u64 = "DecisionsPerLeader",
    }
}

section! {
    /// The `Application` group.
    Application {
        organizations: Vec<Organization> = "Organizations",
        policies: Names<Policy> = "Policies",
        capabilities: Names<bool> = "Capabilities",
        /// Maps each resource to its policy.
        acls: Names<Text> = "ACLs",
    }
}

section! {
    Organization {
        name: Text = "Name",
        id: Text = "ID",
        /// Path of an MSP folder.
        msp_dir: Text = "MSPDir",
        /// `bccsp` (default) or `idemix`.
        msp_type: Text = "MSPType",
        policies: Names<Policy> = "Policies",
        orderer_endpoints: Vec<Text> = "OrdererEndpoints",
        anchor_peers: Vec<AnchorPeer> = "AnchorPeers",
        /// Ignored.
        admin_principal: Text = "AdminPrincipal",
        skip_as_foreign: bool = "SkipAsForeign",
    }
}

section! {
    AnchorPeer {
        host: Text = "Host",
        port: i32 = "Port",
    }
}

section! {
    /// A consortium of a system channel.
    Consortium {
        organizations: Vec<Organization> = "Organizations",
    }
}

section! {
    Policy {
        kind: Text = "Type",
        rule: Text = "Rule",
    }
}
