#!/usr/bin/env python3
"""Measure the downtime of a takeover, and its effect on an application.

`downtime` fills a sole Fabric node, and needs three times --gigabytes in TMPDIR. `index` times Fabric's start with
many small blocks. `application` compares two rolling restarts of Fabric with moving all nodes to Ordain and back, and
needs --peer and Node.js with npm.
"""

import argparse
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from application import (
    RECONNECT_SECONDS,
    RECOVERED_COMMITS,
    Application,
    figures,
    now_ms,
)
from network import Network, height
from peer import Peer
from rows import APPLICATION, BFT_APPLICATION, Figures, Load
from run import existing
from servers import BenchError, Servers, call, http, install_node_packages, wait_for
from settings import Node

# With its signature and certificate, an envelope has about 100,000 bytes.
LARGE_LEDGER = Load(channels=20, payload=99_000, block_envelopes=5, connections=20, in_flight=5)
ENVELOPES_PER_GIGABYTE = 10_000
SMALL_BLOCKS = Load(payload=16, block_envelopes=1, blocks_in_flight=256, connections=4)
BLOCKS_PER_SEND = 10_000
TRIAL_BLOCKS = 10


class Trial:
    """A Fabric network whose nodes can move to Ordain and back."""

    def __init__(self, network: Network, ordain: Path) -> None:
        self.network, self.fabric, self.ordain = network, network.orderer, ordain
        self.refusals = 0

    def stop(self, node: Node) -> None:
        self.network.processes[node].terminate()
        self.network.processes[node].wait()

    def start(self, node: Node, program: Path) -> None:
        self.network.orderer = program
        self.network.processes[node] = self.network.start(node, ORDERER_FILELEDGER_FABRICDATA="take-over")

    def ledger(self, node: Node, *arguments: str) -> None:
        call(self.ordain, "ledger", *arguments, "--config", node.home / "orderer.yaml")

    def rejoin(self, node: Node, program: Path) -> None:
        self.start(node, program)
        newest = max(map(height, self.network.nodes))
        wait_for(f"{node.home.name} to store a new block", lambda: height(node) > newest)
        time.sleep(RECONNECT_SECONDS)

    def move(self, node: Node, before: Path, after: Path) -> bool:
        """After a refusal, start the previous program again, as the manual prescribes."""
        self.stop(node)
        try:
            if before != after:
                self.ledger(node, "take-over" if after == self.ordain else "hand-back")
        except BenchError as error:
            print(error)
            self.refusals += 1
            self.rejoin(node, before)
            return False
        self.rejoin(node, after)
        return True

    def move_all(self, before: Path, after: Path) -> None:
        for node in self.network.nodes:
            if not any(self.move(node, before, after) for _ in range(3)):
                raise BenchError(f"{node.home.name} was refused three times")


@contextmanager
def fabric_network(options: argparse.Namespace, load: Load) -> Iterator[Trial]:
    with ExitStack() as cleanup:
        network = Network(Servers(cleanup, 0), load, options.fabric, options.binaries / "ordain", is_fabric=True)
        yield Trial(network, options.binaries / "orderer")


@contextmanager
def timed(step: str) -> Iterator[None]:
    subprocess.run("sync", check=True)
    started = time.monotonic()
    yield
    print(f"{step}: {time.monotonic() - started:.2f} s", flush=True)


def measure_downtime(options: argparse.Namespace) -> None:
    with fabric_network(options, LARGE_LEDGER) as trial:
        network, [node] = trial.network, trial.network.nodes

        def round_trip(label: str) -> None:
            network.send(ENVELOPES_PER_GIGABYTE // 100)
            trial.stop(node)
            with timed(f"takeover {label}, until ready"):
                trial.start(node, trial.ordain)
                wait_for("readiness", lambda: http(node.operations, "/readyz"))
            network.send(ENVELOPES_PER_GIGABYTE // 10)
            trial.stop(node)
            with timed("hand-back with 100 MB of new blocks"):
                trial.ledger(node, "hand-back")
            with timed("Fabric's following start, until it leads"):
                trial.start(node, trial.fabric)
                network.leader()

        for _ in range(options.gigabytes):
            network.send(ENVELOPES_PER_GIGABYTE)
        trial.stop(node)
        with timed("Fabric's ordinary start, until it leads"):
            trial.start(node, trial.fabric)
            network.leader()
        with timed("--prepare beside Fabric"):
            trial.ledger(node, "take-over", "--prepare")
        round_trip("after --prepare")
        shutil.rmtree(node.home / "ledger/_ordain")
        round_trip("without --prepare")


def measure_index(options: argparse.Namespace) -> None:
    with fabric_network(options, SMALL_BLOCKS) as trial:
        network, [node] = trial.network, trial.network.nodes

        def time_start(label: str) -> None:
            with timed(f"Fabric's start {label}, until it serves"):
                trial.start(node, trial.fabric)
            network.send(1)
            trial.stop(node)

        def order_under_ordain(blocks: int) -> None:
            trial.start(node, trial.ordain)
            for sent in range(0, blocks, BLOCKS_PER_SEND):
                network.send(min(BLOCKS_PER_SEND, blocks - sent))
            trial.stop(node)
            with timed(f"hand-back of {blocks} blocks"):
                trial.ledger(node, "hand-back")

        network.send(1)
        trial.stop(node)
        order_under_ordain(options.blocks)
        shutil.rmtree(node.home / "ledger/index")
        time_start("without an index")
        for _ in range(options.pairs):
            time_start("after an ordinary stop")
            order_under_ordain(TRIAL_BLOCKS)
            time_start(f"after a trial of {TRIAL_BLOCKS} blocks")


def observe_application(options: argparse.Namespace, load: Load, moves: bool) -> Figures:
    with fabric_network(options, load) as trial:
        application = Application(Peer(trial.network, options.peer), load.rate or 0)
        time.sleep(application.warm_up_seconds)
        started, other = now_ms(), trial.ordain if moves else trial.fabric
        trial.move_all(trial.fabric, other)
        trial.move_all(other, trial.fabric)
        application.wait_for_commits(RECOVERED_COMMITS, since=now_ms())
        transactions = [one for one in application.finish() if one.start > started]
        return figures(transactions) | {"transactions": len(transactions), "refusals": trial.refusals}


def compare_applications(options: argparse.Namespace) -> None:
    install_node_packages()
    for load in [APPLICATION, BFT_APPLICATION] * options.pairs:
        for label, moves in (("two rolling restarts", False), ("to Ordain and back", True)):
            results = observe_application(options, load, moves).items()
            print(f"{load.consensus}, {label}:", *(f"{name}={value:.0f}" for name, value in results), flush=True)


def main() -> None:
    measurements = {"downtime": measure_downtime, "index": measure_index, "application": compare_applications}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=existing, help="directory that contains orderer and ordain")
    parser.add_argument("measurement", choices=measurements)
    parser.add_argument("--fabric", type=existing, required=True, help="the orderer of Fabric 3")
    parser.add_argument("--peer", type=existing, help="Fabric's peer")
    parser.add_argument("--gigabytes", type=int, default=5, help="size of the ledgers (default: %(default)s)")
    parser.add_argument("--blocks", type=int, default=200_000, help="blocks for `index` (default: %(default)s)")
    parser.add_argument("--pairs", type=int, default=3, help="runs of each comparison (default: %(default)s)")
    options = parser.parse_args()
    if options.measurement == "application" and not options.peer:
        parser.error("the application needs Fabric's peer; pass --peer")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    measurements[options.measurement](options)


if __name__ == "__main__":
    main()
