"""Measures an ordering service, Ordain's or Fabric's, with `ordain bench`."""

import json
import re
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from relay import delayed
from rows import Figures, Load
from servers import (
    HOST,
    RUN_BYTES_MAX,
    TIMEOUT_SECONDS,
    BenchError,
    Servers,
    call,
    http,
    wait_for,
)
from settings import DOMAIN, MSP_ID, Node, channel_profile, node_settings

# Transfers read a chain whose size is the same for all systems.
CHAIN_ENVELOPES_PER_SECOND = 5000
FAILOVER_ENVELOPES = 500


def write_json(path: Path, value: object) -> None:
    path.write_text(json.dumps(value, indent=1, default=str))


def gauge(node: Node, name: str) -> float:
    """Return the sum over all channels."""
    return sum(map(float, re.findall(rf"^{name}{{.*}} (\S+)$", http(node.operations, "/metrics"), re.MULTILINE)))


def height(node: Node) -> float:
    return gauge(node, "ledger_blockchain_height")


class Network:
    def __init__(self, servers: Servers, load: Load, orderer: Path, client: Path, is_fabric: bool) -> None:
        self.servers, self.load, self.orderer, self.client, self.is_fabric = servers, load, orderer, client, is_fabric
        self.channels = [f"bench{number}" for number in range(load.channels)]
        self.organisation = servers.folder / "crypto/ordererOrganizations" / DOMAIN
        members = f"{MSP_ID}:{DOMAIN}:nodes={load.nodes + 1}:users={load.signers}"
        self.ordain("crypto", "--orderer-org", members, "--key", load.key)
        *self.nodes, self.newcomer = map(self.new_node, sorted(self.organisation.glob("orderers/*")))
        profile = channel_profile(load, self.nodes, self.organisation / "msp")
        write_json(servers.folder / "configtx.yaml", {"Profiles": {"Bench": profile}})
        self.processes = {node: self.start(node) for node in self.nodes}
        for channel in self.channels:
            self.ordain("genesis", "--config", "configtx.yaml", "--profile", "Bench", "--channel", channel)
            for node in self.nodes:
                self.join(node, channel)

    def ordain(self, *arguments: object) -> str:
        return call(self.client, *arguments, cwd=self.servers.folder)

    def new_node(self, home: Path) -> Node:
        port = delayed_port = self.servers.free_port()
        if self.load.round_trip_ms:
            delayed_port = self.servers.cleanup.enter_context(delayed(port, self.load.round_trip_ms))
        return Node(home, port, delayed_port, self.servers.free_port(), self.servers.free_port())

    def start(self, node: Node) -> subprocess.Popen[bytes]:
        write_json(node.home / "orderer.yaml", node_settings(node))
        process = self.servers.start(
            self.orderer,
            FABRIC_CFG_PATH=str(node.home),
            FABRIC_LOGGING_SPEC="error",
            ORDERER_GENERAL_BROADCAST_CUTWHENIDLE=json.dumps(self.load.cut_when_idle),
        )
        wait_for(f"{node.home.name} to start", lambda: http(node.admin, "/participation/v1/channels"))
        return process

    def join(self, node: Node, channel: str) -> None:
        self.ordain("channel", "join", "--block", f"{channel}.block", "--admin", f"{HOST}:{node.admin}")

    def leader(self) -> Node:
        def leads(node: Node) -> bool:
            return gauge(node, f"consensus_{self.load.consensus}_is_leader") == self.load.channels

        return wait_for("a leader", lambda: next(filter(leads, self.nodes), None))

    def receivers(self) -> list[Node]:
        leader = self.leader()
        followers = [node for node in self.nodes if node != leader]
        return {"leader": [leader], "followers": followers, "all": self.nodes}[self.load.receivers]

    def bench_command(self, ports: list[int]) -> list[str]:
        first, *others = ({"msp_id": MSP_ID, "msp": msp} for msp in self.organisation.glob("users/User*/msp"))
        connection = {
            "channel": self.channels[0],
            "genesis": f"{self.channels[0]}.block",
            "identity": first,
            "identities": others,
            "tls": {"ca": self.nodes[0].home / "tls/ca.crt"},
            "orderers": [{"address": f"{HOST}:{port}"} for port in ports],
        }
        path = self.servers.folder / "bench.json"
        write_json(path, connection)
        return [str(self.client), "bench", "--json", "--connection", str(path)]

    def load_flags(self) -> list[str]:
        load = self.load
        return [
            "--all-identities",
            f"--memory={2 * RUN_BYTES_MAX >> 20}",
            f"--timeout={TIMEOUT_SECONDS}s",
            f"--payload={load.payload}",
            f"--in-flight={load.in_flight}",
            *(["--one-by-one", "--connections"] if load.one_by_one else ["--streams"]),
            str(load.connections),
            "--idempotent" if load.acknowledge == "idempotent" else f"--acknowledge={load.acknowledge}",
            *([f"--rate={load.rate}"] if load.rate else []),
            *(f"--channel={channel}" for channel in self.channels if load.channels > 1),
        ]

    def send(self, count: int) -> Figures:
        command = [*self.bench_command([node.port for node in self.receivers()]), *self.load_flags(), f"-n{count}"]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        report = json.loads(result.stdout or "{}")
        # Fabric's BFT leader orders an envelope again if a client's copy arrives late.
        may_duplicate = self.is_fabric and self.load.consensus == "BFT"
        if report.get("delivered") != count or report["failures"] or (report["duplicated"] and not may_duplicate):
            raise BenchError(f"ordain bench failed: {result.stderr}{result.stdout}")
        latency = report["delivery" if self.load.acknowledge == "accepted" else "acknowledgement"]
        figures = {"rate": report["throughput"], "per_block": count / report["blocks"]}
        return figures | {name: latency[f"{name}_ms"] for name in ("p50", "p99", "max")}

    def transfer(self, seconds: float) -> Figures:
        self.send(int(CHAIN_ENVELOPES_PER_SECOND * seconds))
        leader = self.leader()
        read = json.loads(call(*self.bench_command([leader.delayed_port]), "--read", "--no-verify"))
        elapsed = read["seconds"] if self.load.kind == "read" else self.catch_up(height(leader))
        return {"megabytes": read["bytes"] / 1e6 / elapsed, "seconds": elapsed}

    def catch_up(self, target: float) -> float:
        self.start(self.newcomer)
        started = time.monotonic()
        self.join(self.newcomer, self.channels[0])
        wait_for("the new node to catch up", lambda: height(self.newcomer) >= target)
        return time.monotonic() - started

    def fail_over(self) -> Figures:
        self.send(1)
        leader = self.leader()
        before = height(leader)
        with ThreadPoolExecutor() as pool:
            sending = pool.submit(self.send, FAILOVER_ENVELOPES)
            wait_for("the load to start", lambda: height(leader) > before)
            self.processes[leader].send_signal(signal.SIGKILL if self.load.kind == "kill" else signal.SIGTERM)
            return sending.result()

    def measure(self, seconds: float) -> Figures:
        match self.load.kind:
            case "read" | "catch-up":
                return self.transfer(seconds)
            case "stop" | "kill":
                return self.fail_over()
            case _:
                return self.servers.measure(self.send, self.load, seconds)
