"""The load generator for NATS JetStream and etcd.

The clients write pipelined requests directly to sockets. A Python client library would need more CPU time than the
servers, with which it shares the machine. After each run, the server must hold exactly the acknowledged messages.
"""

import os
import socket
import statistics
import subprocess
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack, closing, suppress
from itertools import pairwise
from select import select

from rows import Figures, Load
from servers import HOST, TIMEOUT_SECONDS, BenchError, end, wait_for

FAILOVER_SEND_INTERVAL_SECONDS = 0.01


class Client(ABC):
    def __init__(self, port: int, greeting: bytes) -> None:
        self.socket = socket.create_connection((HOST, port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        self.output = bytearray(greeting)
        self.input = bytearray()
        self.in_flight = 0

    def fileno(self) -> int:
        return self.socket.fileno()

    def close(self) -> None:
        self.socket.close()

    def write(self) -> None:
        del self.output[: self.socket.send(self.output)]

    def read(self) -> None:
        if not (data := self.socket.recv(1 << 16)):
            raise BenchError("the server closed the connection")
        self.input += data

    @abstractmethod
    def submit(self, number: int, payload: bytes) -> None:
        """Queue a message. The numbers are unique and increase."""

    @abstractmethod
    def acknowledged(self) -> list[int]:
        """Consume the complete responses, and return the numbers of their messages."""


def exchange(clients: list[Client], timeout: float) -> list[Client]:
    """Write and read once. Return the clients that have new input."""
    readable, writable, _ = select(clients, [client for client in clients if client.output], [], timeout)
    if not readable and not writable:
        raise TimeoutError(f"no response within {timeout} s")
    for client in writable:
        client.write()
    for client in readable:
        client.read()
    return readable


class Log(ABC):
    def __init__(self, load: Load) -> None:
        self.load = load
        self.sent = 0
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    @abstractmethod
    def leader(self) -> str | None: ...

    @abstractmethod
    def connect(self, node: str) -> Client: ...

    @abstractmethod
    def stored(self) -> int: ...

    def send(self, count: int) -> Figures:
        with ExitStack() as cleanup:
            connections = (self.connect(wait_for("a leader", self.leader)) for _ in range(self.load.connections))
            clients = [cleanup.enter_context(closing(client)) for client in connections]
            payloads = [os.urandom(self.load.payload) for _ in range(count)]
            started = time.monotonic()
            latencies = self.closed_loop(clients, payloads)
            elapsed = time.monotonic() - started
        wait_for(f"exactly {self.sent} stored messages", lambda: self.stored() == self.sent)
        percentiles = statistics.quantiles(latencies, n=100, method="inclusive")
        return {"rate": count / elapsed, "p50": percentiles[49] * 1000, "p99": percentiles[98] * 1000}

    def closed_loop(self, clients: list[Client], payloads: list[bytes]) -> list[float]:
        sent_at: dict[int, float] = {}
        latencies = []
        while payloads or sent_at:
            for client in clients:
                while payloads and client.in_flight < self.load.in_flight:
                    client.submit(self.sent, payloads.pop())
                    sent_at[self.sent] = time.monotonic()
                    self.sent += 1
                    client.in_flight += 1
            for client in exchange(clients, TIMEOUT_SECONDS):
                for number in client.acknowledged():
                    latencies.append(time.monotonic() - sent_at.pop(number))
                    client.in_flight -= 1
        return latencies

    def fail_over(self) -> Figures:
        """Return the longest interval without an acknowledgement. Lost messages are not sent again."""
        self.send(2)
        leader = wait_for("a leader", self.leader)
        follower = next(node for node in self.processes if node != leader)
        times = [time.monotonic()]
        end(self.processes[leader], self.load)
        while time.monotonic() < times[0] + TIMEOUT_SECONDS:
            # An error response ends the connection.
            with suppress(BenchError, OSError), closing(self.connect(follower)) as client:
                self.send_past_exit(client, self.processes[leader], times)
                return {"max": max(later - earlier for earlier, later in pairwise(times)) * 1000}
            time.sleep(FAILOVER_SEND_INTERVAL_SECONDS)
        raise BenchError("timed out waiting for a new leader")

    def send_past_exit(self, client: Client, process: subprocess.Popen[bytes], times: list[float]) -> None:
        """Append the times of acknowledgements, up to that of a message sent after the process has exited."""
        last_before_exit = self.sent - 1
        while time.monotonic() < times[0] + TIMEOUT_SECONDS:
            if process.poll() is None:
                last_before_exit = self.sent
            client.submit(self.sent, os.urandom(self.load.payload))
            self.sent += 1
            client.write()
            time.sleep(FAILOVER_SEND_INTERVAL_SECONDS)
            with suppress(TimeoutError):
                exchange([client], 0)
            if numbers := client.acknowledged():
                times.append(time.monotonic())
                if max(numbers) > last_before_exit:
                    return
        raise TimeoutError
