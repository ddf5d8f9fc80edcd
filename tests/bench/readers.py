"""Measures the cost of reading existing blocks, for each reader and for the node that serves them."""

import json
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from network import CHANNEL, Network, height
from objects import ObjectStore
from rows import Figures
from servers import (
    HOST,
    BenchError,
    client_cpu_seconds,
    http,
    node_command,
    python_command,
    wait_for,
)

# The SDK's reader, relative to the directory of the binaries.
FOLLOW = "examples/follow"
# Only full segments are archived. Together, these envelopes exceed the default segment size of 64 MB.
FILLER_ENVELOPES, FILLER_BYTES = 72, 1_000_000

Command = list[object]


def command_cpu_seconds(command: Command) -> float:
    words, before = list(map(str, command)), client_cpu_seconds()
    result = subprocess.run(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, check=False)
    if result.returncode != 0:
        raise BenchError(f"{' '.join(words)} failed: {result.stderr}")
    return client_cpu_seconds() - before


class Readers:
    """All figures are in µs per envelope."""

    def __init__(self, network: Network, envelopes: int) -> None:
        self.network, self.envelopes = network, envelopes
        # A baseline is measured with the readers of its own build.
        self.binaries = (network.client if network.is_fabric else network.orderer).parent
        network.send(envelopes)
        self.node = network.leader()
        self.last_block = int(height(self.node)) - 1
        wait_for("all nodes to store the blocks", lambda: min(map(height, network.nodes)) > self.last_block)

    def connection_file(self) -> Path:
        return self.network.connection_file(self.network.nodes)

    def deliver(self, last_block: int, *flags: str) -> Command:
        return [self.binaries / "ordain", "deliver", "-c", self.connection_file(), f"--to={last_block}", *flags]

    def cost(self, command: Callable[[int], Command], end: int) -> float:
        """Exclude the start of the process, which is the cost of `command(0)`. Noise only adds time."""
        start, whole = (min(command_cpu_seconds(command(one)) for _ in range(3)) for one in (0, end))
        return (whole - start) * 1e6 / self.envelopes

    def deliver_cost(self, *flags: str) -> float:
        return self.cost(lambda last_block: self.deliver(last_block, *flags), self.last_block)

    def follow_cost(self, program: Command, *flags: str) -> float:
        return self.cost(lambda count: [*program, self.connection_file(), count, *flags], self.envelopes)

    def clients(self) -> Figures:
        figures = {
            "unverified": self.deliver_cost("--format=blocks", "--no-verify"),
            "blocks": self.deliver_cost("--format=blocks"),
            "json": self.deliver_cost("--json"),
            "python": self.follow_cost(python_command("follow.py")),
            "node": self.follow_cost(node_command("follow.js")),
        }
        if (self.binaries / FOLLOW).exists():
            figures["rust"] = self.follow_cost([self.binaries / FOLLOW])
            figures["rust_repeats"] = self.follow_cost([self.binaries / FOLLOW], "keep-repeats")
        return figures

    def serving(self, source: str) -> Figures:
        servers, processes = self.network.servers, [self.network.processes[self.node]]
        command = self.deliver(self.last_block, "--format=blocks", "--no-verify")
        before, started = servers.cpu_seconds(processes), time.monotonic()
        command_cpu_seconds(command)
        seconds = {source: servers.cpu_seconds(processes) - before, f"{source}_elapsed": time.monotonic() - started}
        return {name: value * 1e6 / self.envelopes for name, value in seconds.items()}

    def move_to_archive(self, variables: dict[str, str]) -> None:
        network = self.network

        def is_pruned() -> bool:
            network.ordain("channel", "prune", CHANNEL, "--older-than=0s", f"--admin={HOST}:{self.node.admin}")
            info = json.loads(http(self.node.admin, f"/participation/v1/channels/{CHANNEL}"))
            return bool(info["retention"]["firstBlock"] >= self.last_block)

        network.restart(self.node, signal.SIGTERM, **variables)
        network.leader()
        network.ordain("bench", "-c", self.connection_file(), f"-n{FILLER_ENVELOPES}", f"--payload={FILLER_BYTES}")
        wait_for("the blocks to be pruned", is_pruned)
        # The restart empties the node's cache of archived blocks.
        network.restart(self.node, signal.SIGTERM, **variables)
        network.leader()


def measure_readers(network: Network, envelopes: int, store: ObjectStore | None) -> Figures:
    readers = Readers(network, envelopes)
    figures = {} if network.is_fabric else readers.clients()
    if network.load.nodes == 1:
        figures |= readers.serving("ledger")
        if store and not network.is_fabric:
            readers.move_to_archive(store.new_archive())
            figures |= readers.serving("archive")
    return figures
