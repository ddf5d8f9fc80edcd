"""The node settings and channel config, which are the same for Ordain and Fabric."""

from pathlib import Path
from typing import NamedTuple

from rows import Load
from servers import HOST

MSP_ID = "BenchMSP"
DOMAIN = "example.com"
RAFT_OPTIONS = {
    "TickInterval": "500ms",
    "ElectionTick": 10,
    "HeartbeatTick": 1,
    "MaxInflightBlocks": 5,
    "SnapshotIntervalSize": "16 MB",
}
BATCH_TIMEOUT = "200ms"
BFT_OPTIONS = {
    "RequestBatchMaxInterval": BATCH_TIMEOUT,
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


class Node(NamedTuple):
    home: Path
    port: int
    delayed_port: int
    admin: int
    operations: int


def node_settings(node: Node) -> dict[str, object]:
    key, certificate = "tls/server.key", "tls/server.crt"
    return {
        "General": {
            "ListenAddress": HOST,
            "ListenPort": node.port,
            "TLS": {"Enabled": True, "PrivateKey": key, "Certificate": certificate, "RootCAs": ["tls/ca.crt"]},
            "Cluster": {"SendBufferSize": 100, "ClientPrivateKey": key, "ClientCertificate": certificate},
            "LocalMSPDir": "msp",
            "LocalMSPID": MSP_ID,
            "BCCSP": {"Default": "SW", "SW": {"Hash": "SHA2", "Security": 256}},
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
    return {"Host": HOST, "Port": node.delayed_port, "ClientTLSCert": certificate, "ServerTLSCert": certificate}


def consensus(load: Load, nodes: list[Node]) -> dict[str, object]:
    if load.consensus == "etcdraft":
        return {"EtcdRaft": {"Consenters": list(map(consenter, nodes)), "Options": RAFT_OPTIONS}}
    mapping = [
        consenter(node) | {"ID": number, "MSPID": MSP_ID, "Identity": next(node.home.glob("msp/signcerts/*"))}
        for number, node in enumerate(nodes, 1)
    ]
    return {"ConsenterMapping": mapping, "SmartBFT": BFT_OPTIONS}


def channel_profile(load: Load, nodes: list[Node], msp: Path) -> dict[str, object]:
    roles = {"Readers": "member", "Writers": "member", "Admins": "admin"}
    signed = {name: {"Type": "Signature", "Rule": f"OR('{MSP_ID}.{role}')"} for name, role in roles.items()}
    policies = {name: {"Type": "ImplicitMeta", "Rule": f"ANY {name}"} for name in roles}
    organisation = {"Name": MSP_ID, "ID": MSP_ID, "MSPDir": msp, "Policies": signed}
    endpoints = [f"{HOST}:{node.delayed_port}" for node in nodes]
    orderer = {
        "OrdererType": load.consensus,
        "BatchTimeout": BATCH_TIMEOUT,
        "BatchSize": {
            "MaxMessageCount": load.block_envelopes,
            "AbsoluteMaxBytes": "10 MB",
            "PreferredMaxBytes": "2 MB",
        },
        "Organizations": [organisation | {"OrdererEndpoints": endpoints}],
        "Policies": policies | {"BlockValidation": policies["Writers"]},
        "Capabilities": {"V2_0": True},
    }
    return {
        "Policies": policies,
        "Capabilities": {"V3_0": True},
        "Orderer": orderer | consensus(load, nodes),
        "Application": {"Organizations": [organisation], "Policies": policies, "Capabilities": {"V2_5": True}},
    }
