"""Measures an ordering service, Ordain's or Fabric's, with `ordain bench`."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise, repeat
from pathlib import Path

from relay import Relay
from rows import Figures, Load
from servers import (
    HOST,
    RUN_BYTES_MAX,
    TIMEOUT_SECONDS,
    BenchError,
    Servers,
    call,
    end,
    http,
    wait_for,
)
from settings import (
    DOMAIN,
    MSP_ID,
    PEER_DOMAIN,
    PEER_MSP_ID,
    Node,
    broadcast_variables,
    channel_profile,
    node_settings,
)

# Transfers read a chain whose size is the same for all systems.
CHAIN_ENVELOPES_PER_SECOND = 5000
FAILOVER_SECONDS = 5
# By then, every stream has connected.
WARM_UP_SECONDS = 1
HEIGHT_POLL_SECONDS = 0.05
# A rejection ends `ordain bench`, so each client sends for this long, and then the next one starts.
CLIENT_SECONDS = 0.5
# A block that arrives this long after the leader's exit was ordered by its successor.
SETTLE_SECONDS = 1
# A run that counts elections lasts this many times longer than the others.
STRESS_FACTOR = 60
STRESS_ENVELOPES = 1000
BUSY_PROCESSES_PER_CORE = 8
FLAP_SECONDS = 1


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
        self.relays: dict[int, Relay] = {}
        self.organisation = servers.folder / "crypto/ordererOrganizations" / DOMAIN
        members = f"{MSP_ID}:{DOMAIN}:nodes={load.nodes + 1}:users={load.signers}"
        peers = ["--org", f"{PEER_MSP_ID}:{PEER_DOMAIN}:peers=1"] if load.kind == "application" else []
        self.ordain("crypto", "--orderer-org", members, *peers, "--key", load.key)
        *self.nodes, self.newcomer = map(self.new_node, sorted(self.organisation.glob("orderers/*")))
        profile = channel_profile(load, self.nodes, servers.folder / "crypto")
        write_json(servers.folder / "configtx.yaml", {"Profiles": {"Bench": profile}})
        # All blocks come first, because the heartbeats of the joined channels would slow down their generation.
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            list(pool.map(self.generate_block, self.channels))
        self.processes = {node: self.start(node) for node in self.nodes}
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            for channel in self.channels:
                list(pool.map(self.join, self.nodes, repeat(channel)))

    def ordain(self, *arguments: object) -> str:
        return call(self.client, *arguments, cwd=self.servers.folder)

    def new_node(self, home: Path) -> Node:
        port = delayed_port = self.servers.free_port()
        if self.load.round_trip_ms:
            self.relays[port] = Relay(port, self.load.round_trip_ms)
            delayed_port = self.servers.cleanup.enter_context(self.relays[port].listening())
        return Node(home, port, delayed_port, self.servers.free_port(), self.servers.free_port())

    def start(self, node: Node, **variables: str) -> subprocess.Popen[bytes]:
        write_json(node.home / "orderer.yaml", node_settings(self.load, node))
        process = self.servers.start(
            self.orderer,
            FABRIC_CFG_PATH=str(node.home),
            FABRIC_LOGGING_SPEC="error",
            **broadcast_variables(self.load),
            **variables,
        )
        wait_for(f"{node.home.name} to start", lambda: http(node.admin, "/participation/v1/channels"))
        return process

    def restart(self, node: Node, how: signal.Signals, **variables: str) -> None:
        self.processes[node].send_signal(how)
        self.processes[node].wait()
        self.processes[node] = self.start(node, **variables)

    def generate_block(self, channel: str) -> None:
        self.ordain("genesis", "--config", "configtx.yaml", "--profile", "Bench", "--channel", channel)

    def join(self, node: Node, channel: str) -> None:
        """Call the admin API directly, because a command for each of 3,000 joins would take minutes."""
        block = (self.servers.folder / f"{channel}.block").read_bytes()
        boundary = os.urandom(16).hex()
        head = f'--{boundary}\r\nContent-Disposition: form-data; name="config-block"; filename="block"\r\n\r\n'
        form = head.encode() + block + f"\r\n--{boundary}--\r\n".encode()
        http(node.admin, "/participation/v1/channels", form, f"multipart/form-data; boundary={boundary}")

    def leader(self) -> Node:
        """Return the node that leads the most channels, once all of them have a leader."""

        def busiest() -> Node | None:
            counts = {node: gauge(node, f"consensus_{self.load.consensus}_is_leader") for node in self.nodes}
            return max(counts, key=counts.__getitem__) if sum(counts.values()) == self.load.channels else None

        return wait_for("a leader", busiest)

    def receivers(self) -> list[Node]:
        leader = self.leader()
        followers = [node for node in self.nodes if node != leader]
        choices = {"leader": [leader], "followers": followers, "leader last": [*followers, leader], "all": self.nodes}
        return choices[self.load.receivers]

    def connection_file(self, ports: list[int]) -> Path:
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
        return path

    def bench_command(self, ports: list[int]) -> list[str]:
        # Without this flag, the command also uses the other endpoints in the channel config.
        only = [f"--orderer={HOST}:{ports[0]}"] if len(ports) == 1 else []
        return [str(self.client), "bench", "--json", "--connection", str(self.connection_file(ports)), *only]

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
        ]

    def send(self, count: int, channels: list[str] | None = None) -> Figures:
        command = [*self.bench_command([node.port for node in self.receivers()]), *self.load_flags(), f"-n{count}"]
        command += [f"--channel={channel}" for channel in channels or self.channels if self.load.channels > 1]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        report = json.loads(result.stdout or "{}")
        # Fabric's BFT leader orders an envelope again if a client's copy arrives late.
        may_duplicate = self.is_fabric and self.load.consensus == "BFT"
        is_exact = report.get("delivered") == count and not report["failures"]
        if not is_exact or (report["duplicated"] and not may_duplicate):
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
        self.send(self.load.channels)
        leader = self.leader()
        before = height(leader)
        with ThreadPoolExecutor() as pool:
            sending = pool.submit(self.send, FAILOVER_SECONDS * (self.load.rate or 0))
            wait_for("the load to start", lambda: height(leader) > before)
            time.sleep(WARM_UP_SECONDS)
            end(self.processes[leader], self.load)
            return sending.result()

    def fail_over_with_losses(self) -> Figures:
        """Return the longest interval between two blocks, for clients whose envelopes may be rejected or lost."""
        self.send(1)
        leader, receivers = self.leader(), self.receivers()
        command = [*self.bench_command([node.port for node in receivers]), *self.load_flags()]
        command.append(f"-n{int(CLIENT_SECONDS * (self.load.rate or 0))}")
        before = height(receivers[0])
        self.servers.start(*command)
        wait_for("the load to start", lambda: height(receivers[0]) > before)
        end(self.processes[leader], self.load)
        started = running_at = next_client_at = time.monotonic()
        arrivals = {height(receivers[0]): started}
        while max(arrivals.values()) < running_at + SETTLE_SECONDS:
            time.sleep(HEIGHT_POLL_SECONDS)
            now = time.monotonic()
            if now > started + TIMEOUT_SECONDS:
                raise BenchError("timed out waiting for a new leader")
            if self.processes[leader].poll() is None:
                running_at = now
            arrivals.setdefault(height(receivers[0]), now)
            if now >= next_client_at:
                self.servers.start(*command)
                next_client_at = now + CLIENT_SECONDS
        return {"max": max(later - earlier for earlier, later in pairwise(arrivals.values())) * 1000}

    def term(self) -> float:
        path = f"/participation/v1/channels/{self.channels[0]}"
        return max(float(json.loads(http(node.admin, path))["consensus"]["term"]) for node in self.nodes)

    def count_elections(self, seconds: float) -> Figures:
        self.send(1)
        before, deadline = self.term(), time.monotonic() + seconds
        if self.load.kind == "overload":
            for _ in range(BUSY_PROCESSES_PER_CORE * len(os.sched_getaffinity(0))):
                self.servers.start(sys.executable, "-c", "while True: pass")
        with ThreadPoolExecutor() as pool:
            flapping = pool.submit(self.flap, deadline) if self.load.kind == "flap" else None
            while time.monotonic() < deadline:
                self.send(STRESS_ENVELOPES)
            if flapping:
                flapping.result()
        return {"elections": self.term() - before}

    def flap(self, deadline: float) -> None:
        """Cut and restore both directions between the current leader and one follower."""
        while time.monotonic() < deadline:
            leader = self.leader()
            follower = next(node for node in self.nodes if node != leader)
            for is_cut in (True, False):
                for callee, caller in ((leader, follower), (follower, leader)):
                    self.relays[callee.port].block(self.processes[caller].pid if is_cut else None)
                time.sleep(FLAP_SECONDS)

    def measure(self, seconds: float) -> Figures:
        match self.load.kind:
            case "read" | "catch-up":
                return self.transfer(seconds)
            case "stop" | "kill":
                return self.fail_over_with_losses() if self.is_fabric else self.fail_over()
            case "overload" | "flap":
                return self.count_elections(STRESS_FACTOR * seconds)
            case _:
                return self.servers.measure(self.send, self.load, seconds)
