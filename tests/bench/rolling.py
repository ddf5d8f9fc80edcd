#!/usr/bin/env python3
"""Measure the longest pause in a rolling restart of four BFT members, of which some run Fabric."""

import argparse
import json
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from threading import Event
from typing import TypeVar

from application import RECONNECT_SECONDS
from network import Network
from rows import Load
from run import existing
from servers import Servers, http, wait_for
from settings import Node

T = TypeVar("T")
LOAD = Load(consensus="BFT", nodes=4, batch_timeout="50ms")
SEND_SECONDS = 0.1
POLL_SECONDS = 0.05


@contextmanager
def in_background(task: Callable[[Event], T]) -> Iterator[Future[T]]:
    """Run `task` until the block ends, which sets the task's event."""
    finished = Event()
    with ThreadPoolExecutor() as pool:
        try:
            yield pool.submit(task, finished)
        finally:
            finished.set()


class MixedNetwork(Network):
    """The members that run Ordain have the lowest IDs, so they lead first."""

    def __init__(self, servers: Servers, binaries: Path, fabric: Path, fabric_members: int) -> None:
        self.programs = [binaries / "orderer"] * (LOAD.nodes - fabric_members) + [fabric] * fabric_members
        super().__init__(servers, LOAD, fabric, binaries / "ordain", is_fabric=fabric_members > 0)

    def start(self, node: Node, **variables: str) -> subprocess.Popen[bytes]:
        self.orderer = self.programs[self.nodes.index(node)]
        return super().start(node, **variables)

    def heights(self) -> dict[Node, int]:
        """Return the heights of the nodes that respond."""
        heights = {}
        for node in self.nodes:
            with suppress(OSError, ValueError):
                heights[node] = json.loads(http(node.admin, f"/participation/v1/channels/{self.channels[0]}"))["height"]
        return heights

    def wait_for_new_block(self) -> None:
        newest = max(self.heights().values())
        wait_for("all nodes to store a new block", lambda: min(self.heights().values()) > newest)

    def submit(self, finished: Event) -> None:
        connection = self.connection_file([node.port for node in self.nodes])
        command = [str(self.client), "broadcast", "--connection", str(connection), "--in-flight=1000"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0) as client:
            while client.stdin and not finished.wait(SEND_SECONDS):
                client.stdin.write(b"hello\n")
            client.kill()

    def longest_pause(self, finished: Event) -> float:
        """Return the longest time in which no node stored a new block."""
        newest, arrivals = 0, []
        while not finished.wait(POLL_SECONDS):
            if (height := max(self.heights().values(), default=0)) > newest:
                newest = height
                arrivals.append(time.monotonic())
        return max(later - earlier for earlier, later in pairwise(arrivals))

    def measure_restart(self, node: Node) -> float:
        with in_background(self.longest_pause) as pause:
            self.wait_for_new_block()
            self.restart(node, signal.SIGTERM)
            self.wait_for_new_block()
            time.sleep(RECONNECT_SECONDS)
            self.wait_for_new_block()
        return pause.result()

    def measure_restarts(self) -> list[float]:
        with in_background(self.submit) as client:
            self.wait_for_new_block()
            pauses = list(map(self.measure_restart, self.nodes))
        client.result()
        return pauses


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=existing, help="directory that contains orderer and ordain")
    parser.add_argument("fabric_members", type=int, nargs="+", choices=range(LOAD.nodes + 1), help="one run for each")
    parser.add_argument("--fabric", type=existing, required=True, help="the orderer of Fabric 3")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for count in options.fabric_members:
        with ExitStack() as cleanup:
            network = MixedNetwork(Servers(cleanup, 0), options.binaries, options.fabric, count)
            pauses = ", ".join(f"{pause:.2f}" for pause in network.measure_restarts())
            print(f"{count} Fabric members, seconds for each restart: {pauses}", flush=True)


if __name__ == "__main__":
    main()
