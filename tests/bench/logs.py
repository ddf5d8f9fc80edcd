"""The load generator for NATS JetStream and etcd.

The clients write pipelined requests directly to sockets. A Python client library would need more CPU time than the
servers, with which it shares the machine. After each run, the server must hold exactly the acknowledged messages.
"""

import os
import socket
import statistics
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack, closing
from select import select

from rows import Figures, Load
from servers import HOST, TIMEOUT_SECONDS, BenchError, wait_for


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

    @abstractmethod
    def connect_to_leader(self) -> Client | None: ...

    @abstractmethod
    def stored(self) -> int: ...

    def send(self, count: int) -> Figures:
        with ExitStack() as cleanup:
            connections = (wait_for("a leader", self.connect_to_leader) for _ in range(self.load.connections))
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
