"""Measures how the cost of a node grows with members, readers, channels, blocks and config updates.

CPU time is per node and per unit of work. Memory is that of the largest node.
"""

import signal
import time

from network import Network, height
from rows import Figures
from servers import node_command, wait_for

# The batch limits that the config updates set in turn.
BLOCK_ENVELOPES = (400, 500)
# `ordain bench` keeps all envelopes of a call in memory.
ENVELOPES_PER_CALL = 100_000
BUSY_CHANNELS = 20
# A Raft log keeps its entries for up to this long.
COMPACTION_SECONDS = 60


class Growth:
    def __init__(self, network: Network, seconds: float) -> None:
        self.network, self.servers, self.load, self.seconds = network, network.servers, network.load, seconds

    def cpu_seconds(self) -> float:
        """Return the mean over the nodes."""
        return self.servers.cpu_seconds(self.network.processes.values()) / self.load.nodes

    def cost(self, cpu_seconds_before: float, units: float) -> Figures:
        return {"cpu": (self.cpu_seconds() - cpu_seconds_before) * 1e6 / units, "memory": self.memory()}

    def memory(self) -> float:
        return max(map(self.servers.resident_megabytes, self.network.processes.values()))

    def start_time(self) -> Figures:
        """Restart a node after a crash, and measure the time until it serves its channels."""
        started = time.monotonic()
        self.network.restart(self.network.nodes[0], signal.SIGKILL)
        return {"start": (time.monotonic() - started) * 1000}

    def members(self) -> Figures:
        figures = self.servers.measure(self.network.send, self.load, self.seconds)
        return {"cpu": figures["cpu"] / self.load.nodes, "memory": self.memory()}

    def readers(self) -> Figures:
        blocks = int((self.load.rate or 0) * self.seconds / 2)
        file = self.network.connection_file([self.network.leader().port])
        readers = self.servers.start(*node_command("readers.js", file, self.load.size, blocks))
        wait_for("the readers to connect", lambda: "connected" in self.servers.output(readers))
        before = self.cpu_seconds()
        self.network.send(blocks)
        wait_for("the readers to finish", lambda: "finished" in self.servers.output(readers))
        return self.cost(before, blocks * self.load.size)

    def channels(self) -> Figures:
        self.network.leader()
        time.sleep(self.seconds / 2)
        before = self.cpu_seconds()
        time.sleep(self.seconds)
        return self.cost(before, self.seconds * self.load.channels) | self.start_time()

    def history(self) -> Figures:
        """Measure idle channels that have ordered blocks."""
        for first in range(0, self.load.channels, BUSY_CHANNELS):
            channels = self.network.channels[first : first + BUSY_CHANNELS]
            self.network.send(self.load.size * len(channels), channels)
        time.sleep(COMPACTION_SECONDS)
        return self.channels()

    def blocks(self) -> Figures:
        before = self.cpu_seconds()
        while (missing := self.load.size - int(height(self.network.nodes[0]))) > 0:
            self.network.send(min(missing, ENVELOPES_PER_CALL))
        return self.cost(before, self.load.size) | self.start_time()

    def updates(self) -> Figures:
        file = self.network.connection_file([self.network.leader().port])
        administrator = next(self.network.organisation.glob("users/Admin*/msp"))
        command = ["config", "set-batch", "--yes", "--connection", file, "--sign-as", administrator]
        before = self.cpu_seconds()
        for number in range(self.load.size):
            self.network.ordain(*command, "--max-messages", BLOCK_ENVELOPES[number % 2])
        return self.cost(before, self.load.size) | self.start_time()


DIMENSIONS = {
    "members": Growth.members,
    "readers": Growth.readers,
    "channels": Growth.channels,
    "history": Growth.history,
    "blocks": Growth.blocks,
    "updates": Growth.updates,
}
