"""The settings of nodes and peers and the channel config, which are the same for Ordain and Fabric."""

from pathlib import Path
from typing import NamedTuple

from rows import Load
from servers import HOST

MSP_ID = "BenchMSP"
DOMAIN = "example.com"
PEER_MSP_ID = "PeerMSP"
PEER_DOMAIN = "peers.example.com"
BCCSP = {"Default": "SW", "SW": {"Hash": "SHA2", "Security": 256}}
ROLES = {"Readers": "member", "Writers": "member", "Admins": "admin"}
RAFT_OPTIONS = {
    "TickInterval": "500ms",
    "ElectionTick": 10,
    "HeartbeatTick": 1,
    "MaxInflightBlocks": 5,
    "SnapshotIntervalSize": "16 MB",
}
BFT_OPTIONS = {
    "RequestForwardTimeout": "5s",
    "RequestComplainTimeout": "20s",
    "RequestAutoRemoveTimeout": "3m",
    "ViewChangeResendInterval": "5s",
    "ViewChangeTimeout": "20s",
    "LeaderHeartbeatTimeout": "1m",
    "LeaderHeartbeatCount": 10,
    "CollectTimeout": "1s",
    "IncomingMessageBufferSize": 200,
    "RequestPoolSize": 100_000,
}
# Everything that depends on `short_timeouts` is from `docs/operating/migrate-tune.md`.
SHORT_RAFT_OPTIONS = {"TickInterval": "100ms"}
SHORT_BFT_OPTIONS = {
    "RequestComplainTimeout": "10s",
    "ViewChangeResendInterval": "1s",
    "ViewChangeTimeout": "5s",
    "LeaderHeartbeatTimeout": "2s",
}
SHORT_TCP_SETTINGS = {"tcp_keepalive_time": 1, "tcp_keepalive_intvl": 1}


class Node(NamedTuple):
    home: Path
    port: int
    admin: int
    operations: int


def node_settings(load: Load, node: Node) -> dict[str, object]:
    key, certificate = "tls/server.key", "tls/server.crt"
    return {
        "General": {
            "ListenAddress": HOST,
            "ListenPort": node.port,
            "TLS": {"Enabled": True, "PrivateKey": key, "Certificate": certificate, "RootCAs": ["tls/ca.crt"]},
            "Cluster": {"SendBufferSize": 100, "ClientPrivateKey": key, "ClientCertificate": certificate},
            "LocalMSPDir": "msp",
            "LocalMSPID": MSP_ID,
            "BCCSP": BCCSP,
            "Keepalive": {"ServerMinInterval": "5s" if load.short_timeouts else "60s"},
        },
        "FileLedger": {"Location": node.home / "ledger"},
        "Consensus": {"WALDir": node.home / "wal", "SnapDir": node.home / "snapshots"},
        "Admin": {"ListenAddress": f"{HOST}:{node.admin}"},
        "Operations": {"ListenAddress": f"{HOST}:{node.operations}"},
        "Metrics": {"Provider": "prometheus"},
        "ChannelParticipation": {"Enabled": True, "MaxRequestBodySize": "1 MB"},
    }


def consenter(node: Node) -> dict[str, object]:
    certificate = node.home / "tls/server.crt"
    return {"Host": HOST, "Port": node.port, "ClientTLSCert": certificate, "ServerTLSCert": certificate}


def consensus(load: Load, nodes: list[Node]) -> dict[str, object]:
    if load.consensus == "etcdraft":
        options = RAFT_OPTIONS | (SHORT_RAFT_OPTIONS if load.short_timeouts else {})
        return {"EtcdRaft": {"Consenters": list(map(consenter, nodes)), "Options": options}}
    mapping = [
        consenter(node) | {"ID": number, "MSPID": MSP_ID, "Identity": next(node.home.glob("msp/signcerts/*"))}
        for number, node in enumerate(nodes, 1)
    ]
    options = BFT_OPTIONS | (SHORT_BFT_OPTIONS if load.short_timeouts else {})
    return {"ConsenterMapping": mapping, "SmartBFT": options | {"RequestBatchMaxInterval": load.batch_timeout}}


def organisation(msp_id: str, folder: Path) -> dict[str, object]:
    policies = {name: {"Type": "Signature", "Rule": f"OR('{msp_id}.{role}')"} for name, role in ROLES.items()}
    return {"Name": msp_id, "ID": msp_id, "MSPDir": folder / "msp", "Policies": policies}


def channel_profile(load: Load, nodes: list[Node], crypto: Path) -> dict[str, object]:
    policies = {name: {"Type": "ImplicitMeta", "Rule": f"ANY {name}"} for name in ROLES}
    operator = user = organisation(MSP_ID, crypto / "ordererOrganizations" / DOMAIN)
    if load.kind == "application":
        user = organisation(PEER_MSP_ID, crypto / "peerOrganizations" / PEER_DOMAIN)
    endpoints = [f"{HOST}:{node.port}" for node in nodes]
    orderer = {
        "OrdererType": load.consensus,
        "BatchTimeout": load.batch_timeout,
        "BatchSize": {
            "MaxMessageCount": load.block_envelopes,
            "AbsoluteMaxBytes": "10 MB",
            "PreferredMaxBytes": "2 MB",
        },
        "Organizations": [operator | {"OrdererEndpoints": endpoints}],
        "Policies": policies | {"BlockValidation": policies["Writers"]},
        "Capabilities": {"V2_0": True},
    }
    return {
        "Policies": policies,
        "Capabilities": {"V3_0": True},
        "Orderer": orderer | consensus(load, nodes),
        "Application": {
            "Organizations": [user],
            "Policies": policies | {"LifecycleEndorsement": policies["Writers"]},
            "Capabilities": {"V2_5": True},
        },
    }


def peer_settings(load: Load, home: Path, builder: Path, *addresses: str) -> dict[str, object]:
    """Values that affect timing are those of Fabric's sample, unless the load has short timeouts."""
    address, chaincode_address, operations_address = addresses
    is_short = load.short_timeouts
    keepalive = {"interval": "60s", "timeout": "20s"}
    files = {"cert": "server.crt", "key": "server.key", "rootcert": "ca.crt"}
    peer = {
        "id": "peer0",
        "listenAddress": address,
        "address": address,
        "chaincodeListenAddress": chaincode_address,
        "localMspId": PEER_MSP_ID,
        "localMspType": "bccsp",
        "mspConfigPath": home / "msp",
        "fileSystemPath": home / "data",
        "BCCSP": BCCSP,
        "authentication": {"timewindow": "15m"},
        "tls": {"enabled": True} | {key: {"file": home / "tls" / name} for key, name in files.items()},
        "gateway": {"enabled": True, "endorsementTimeout": "30s", "broadcastTimeout": "3s" if is_short else "30s"},
        "keepalive": {
            "client": keepalive,
            "deliveryClient": {"interval": "10s", "timeout": "3s"} if is_short else keepalive,
        },
        "gossip": {"bootstrap": address, "externalEndpoint": address, "orgLeader": True, "state": {"enabled": False}},
        "deliveryclient": {
            "blockGossipEnabled": False,
            "connTimeout": "1s" if is_short else "3s",
            "blockCensorshipTimeoutKey": "3s" if is_short else "30s",
            "minimalReconnectInterval": "100ms",
            "policy": "cluster",
        },
        "discovery": {"enabled": True, "authCacheEnabled": True, "authCacheMaxSize": 1000},
        "handlers": {
            "authFilters": [{"name": "DefaultAuth"}],
            "decorators": [{"name": "DefaultDecorator"}],
            "endorsers": {"escc": {"name": "DefaultEndorsement"}},
            "validators": {"vscc": {"name": "DefaultValidation"}},
        },
    }
    return {
        "peer": peer,
        "chaincode": {
            "externalBuilders": [{"name": "service", "path": builder}],
            "mode": "net",
            "installTimeout": "300s",
            "system": dict.fromkeys(("_lifecycle", "cscc", "lscc", "qscc"), "enable"),
        },
        "ledger": {
            "state": {"stateDatabase": "goleveldb"},
            "history": {"enableHistoryDatabase": True},
            "snapshots": {"rootDir": home / "snapshots"},
        },
        "operations": {"listenAddress": operations_address},
        "metrics": {"provider": "disabled"},
    }
