"""Measures an ordering service, Ordain's or Fabric's, with `ordain bench`."""

import json
import re
import signal
import subprocess
from pathlib import Path

from rows import Figures, Load
from servers import (
    HOST,
    RUN_BYTES_MAX,
    TIMEOUT_SECONDS,
    Servers,
    call,
    http,
    wait_for,
)
from settings import (
    DOMAIN,
    MSP_ID,
    PEER_DOMAIN,
    PEER_MSP_ID,
    Node,
    channel_profile,
    node_settings,
)

CHANNEL = "bench"


def write_json(path: Path, value: object) -> None:
    path.write_text(json.dumps(value, indent=1, default=str))


def gauge(node: Node, name: str) -> float:
    return sum(map(float, re.findall(rf"^{name}{{.*}} (\S+)$", http(node.operations, "/metrics"), re.MULTILINE)))


def height(node: Node) -> float:
    return gauge(node, "ledger_blockchain_height")


class Network:
    def __init__(self, servers: Servers, load: Load, orderer: Path, client: Path, is_fabric: bool) -> None:
        self.servers, self.load, self.orderer, self.client, self.is_fabric = servers, load, orderer, client, is_fabric
        self.organisation = servers.folder / "crypto/ordererOrganizations" / DOMAIN
        members = f"{MSP_ID}:{DOMAIN}:nodes={load.nodes}:users=1"
        peers = ["--org", f"{PEER_MSP_ID}:{PEER_DOMAIN}:peers=1"] if load.kind == "application" else []
        self.ordain("crypto", "--orderer-org", members, *peers, "--key", "p256")
        homes = sorted(self.organisation.glob("orderers/*"))
        self.nodes = [Node(home, servers.free_port(), servers.free_port(), servers.free_port()) for home in homes]
        profile = channel_profile(load, self.nodes, servers.folder / "crypto")
        write_json(servers.folder / "configtx.yaml", {"Profiles": {"Bench": profile}})
        self.ordain("genesis", "--config", "configtx.yaml", "--profile", "Bench", "--channel", CHANNEL)
        self.processes = {node: self.start(node) for node in self.nodes}
        for node in self.nodes:
            self.ordain("channel", "join", f"--block={CHANNEL}.block", f"--admin={HOST}:{node.admin}")

    def ordain(self, *arguments: object) -> str:
        return call(self.client, *arguments, cwd=self.servers.folder)

    def start(self, node: Node, **variables: str) -> subprocess.Popen[bytes]:
        write_json(node.home / "orderer.yaml", node_settings(self.load, node))
        process = self.servers.start(
            self.orderer,
            FABRIC_CFG_PATH=str(node.home),
            FABRIC_LOGGING_SPEC="error",
            **variables,
        )
        wait_for(f"{node.home.name} to start", lambda: http(node.admin, "/participation/v1/channels"))
        return process

    def restart(self, node: Node, how: signal.Signals, **variables: str) -> None:
        self.processes[node].send_signal(how)
        self.processes[node].wait()
        self.processes[node] = self.start(node, **variables)

    def leader(self) -> Node:
        def only_leader() -> Node | None:
            leaders = [node for node in self.nodes if gauge(node, f"consensus_{self.load.consensus}_is_leader")]
            return leaders[0] if len(leaders) == 1 else None

        return wait_for("a leader", only_leader)

    def connection_file(self, nodes: list[Node]) -> Path:
        connection = {
            "channel": CHANNEL,
            "genesis": f"{CHANNEL}.block",
            "identity": {"msp_id": MSP_ID, "msp": next(self.organisation.glob("users/User*/msp"))},
            "tls": {"ca": self.nodes[0].home / "tls/ca.crt"},
            "orderers": [{"address": f"{HOST}:{node.port}"} for node in nodes],
        }
        path = self.servers.folder / "bench.json"
        write_json(path, connection)
        return path

    def send(self, count: int) -> Figures:
        load, leader = self.load, self.leader()
        output = self.ordain(
            "bench",
            "--json",
            f"--connection={self.connection_file([leader])}",
            # Without this flag, the command also uses the other endpoints in the channel config.
            f"--orderer={HOST}:{leader.port}",
            f"--envelopes={count}",
            f"--memory={2 * RUN_BYTES_MAX >> 20}",
            f"--timeout={TIMEOUT_SECONDS}s",
            f"--payload={load.payload}",
            f"--in-flight={load.in_flight}",
            *(["--one-by-one", "--connections"] if load.one_by_one else ["--streams"]),
            load.connections,
        )
        return {"rate": json.loads(output)["throughput"]}
