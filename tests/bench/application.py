"""Measures what a Fabric application sees through a peer, with and without a fault."""

import json
import random
import signal
import time
from contextlib import nullcontext
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import NamedTuple

from namespace import dropping_packets
from network import Network, height, write_json
from peer import Peer
from rows import Figures
from servers import BenchError, node_command, wait_for
from settings import Node

# The time for which the rate rises, for each transaction per second.
WARM_UP_SECONDS_PER_RATE = 0.04
WARM_UP_SECONDS_MIN = 1
# A fault is over once this many transactions that started after it have been committed.
RECOVERED_COMMITS = 20
# The pause between two nodes that `docs/operating/upgrade.md` prescribes.
RECONNECT_SECONDS = 5
SOURCE_ATTEMPTS = 20


class Transaction(NamedTuple):
    start: float
    end: float
    outcome: str
    error: str


def now_ms() -> float:
    return time.time() * 1000


class Application:
    def __init__(self, peer: Peer, rate: int) -> None:
        self.servers = peer.servers
        self.warm_up_seconds = max(WARM_UP_SECONDS_MIN, WARM_UP_SECONDS_PER_RATE * rate)
        path = self.servers.folder / "application.json"
        write_json(path, peer.client_settings() | {"rate": rate, "warm_up_seconds": self.warm_up_seconds})
        self.process = self.servers.start(*node_command("application.js", path))
        self.wait_for_commits(1, since=0)

    def transactions(self) -> list[Transaction]:
        *lines, _incomplete = self.servers.output(self.process).split("\n")
        return [Transaction(**json.loads(line)) for line in lines if line.startswith("{")]

    def wait_for_commits(self, count: int, since: float) -> None:
        wait_for("the application to commit", lambda: sum(one.start > since for one in self.transactions()) >= count)

    def finish(self) -> list[Transaction]:
        self.process.terminate()
        if self.process.wait() != 0:
            raise BenchError("the application failed")
        return self.transactions()


def start_reading_from_follower(network: Network, peer: Peer) -> tuple[Application, Node]:
    """Return the running application and the peer's source of blocks. Each start of the peer selects a random source."""
    for _ in range(SOURCE_ATTEMPTS):
        application = Application(peer, network.load.rate)
        port = wait_for("the peer to log its source", peer.source_port)
        source = next(node for node in network.nodes if node.port == port)
        if source != network.leader():
            return application, source
        application.process.kill()
        peer.restart()
    raise BenchError("the peer always reads from the leader")


def restart(network: Network, node: Node, how: signal.Signals) -> None:
    network.restart(node, how)
    newest = max(map(height, network.nodes))
    wait_for(f"{node.home.name} to store a new block", lambda: height(node) > newest)


def inject_fault(network: Network, application: Application, source: Node) -> None:
    """Return once the application has recovered and all nodes are running again."""
    leader, fault = network.leader(), network.load.fault
    # Otherwise the fault would always hit the same phase of the timers.
    time.sleep(random.random())
    if fault == "rolling restart":
        for node in sorted(network.nodes, key=lambda node: node == leader):
            restart(network, node, signal.SIGTERM)
            if node != leader:
                time.sleep(RECONNECT_SECONDS)
        application.wait_for_commits(RECOVERED_COMMITS, since=now_ms())
    else:
        victim = leader if fault.endswith("leader") else source
        network.processes[victim].send_signal(signal.SIGKILL if fault.startswith("kill") else signal.SIGSTOP)
        # The kernel of a frozen process still acknowledges packets.
        with dropping_packets(victim.port) if fault == "dead source" else nullcontext():
            application.wait_for_commits(RECOVERED_COMMITS, since=now_ms())
        restart(network, victim, signal.SIGKILL)


def measure_application(network: Network, program: Path, seconds: float) -> Figures:
    """Measure the latency first, and then inject the fault."""
    load = network.load
    application, source = start_reading_from_follower(network, Peer(network, program))
    time.sleep(application.warm_up_seconds)
    started = now_ms()
    time.sleep(seconds if load.measures_latency else 0)
    steady_until = now_ms()
    # The fault must not delay the transactions whose latency counts.
    application.wait_for_commits(1, since=steady_until)
    if load.fault:
        inject_fault(network, application, source)
    transactions = [one for one in application.finish() if one.start > started]
    faulty = [one for one in transactions if one.outcome != "committed"]
    if faulty and not network.is_fabric:
        raise BenchError(f"{len(faulty)} transactions failed or were lost, the first as {faulty[0]}")
    figures: Figures = {outcome: sum(one.outcome == outcome for one in faulty) for outcome in ("failed", "lost")}
    committed = [one for one in transactions if one.outcome == "committed"]
    if load.measures_latency:
        figures["p50"] = median(one.end - one.start for one in committed if one.start < steady_until)
    if load.fault:
        figures["stall"] = max(later - earlier for earlier, later in pairwise(sorted(one.end for one in committed)))
    return figures
