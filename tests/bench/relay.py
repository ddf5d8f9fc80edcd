"""A TCP relay that adds a round-trip time. It limits neither bandwidth nor windows, and can shut out one caller."""

import os
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from queue import SimpleQueue
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread

from servers import HOST


def forward(source: socket.socket, target: socket.socket, delay: float) -> None:
    # The flow control of HTTP/2 bounds this queue.
    chunks: SimpleQueue[tuple[float, bytes]] = SimpleQueue()

    def receive() -> None:
        with suppress(OSError):
            while data := source.recv(1 << 18):
                chunks.put((time.monotonic() + delay, data))
        chunks.put((time.monotonic() + delay, b""))

    Thread(target=receive, daemon=True).start()
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            due, data = chunks.get()
            if (remaining := due - time.monotonic()) > 0:
                time.sleep(remaining)
            if not data:
                break
            target.sendall(data)
        target.shutdown(socket.SHUT_RDWR)


def is_caller(process: int, connection: socket.socket) -> bool:
    """Return whether the process has the other end of the connection."""
    with suppress(OSError):
        ports = [f"{port:04X}" for _, port in (connection.getpeername(), connection.getsockname())]
        rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
        names = {f"socket:[{row[9]}]" for row in rows if [address[-4:] for address in row[1:3]] == ports}
        return any(os.path.realpath(file).endswith(tuple(names)) for file in Path(f"/proc/{process}/fd").iterdir())
    return False


class Relay:
    def __init__(self, target: int, round_trip_ms: int) -> None:
        self.target, self.delay = target, round_trip_ms / 2000
        self.connections: set[socket.socket] = set()
        self.blocked: int | None = None

    def serve(self, caller: socket.socket) -> None:
        self.connections.add(caller)
        # A TCP handshake, or its refusal, takes a round trip.
        time.sleep(2 * self.delay)
        if not (self.blocked and is_caller(self.blocked, caller)):
            with suppress(OSError), socket.create_connection((HOST, self.target)) as node:
                Thread(target=forward, args=(caller, node, self.delay), daemon=True).start()
                forward(node, caller, self.delay)
        self.connections.discard(caller)

    def block(self, process: int | None) -> None:
        """Close the current and future connections of a process. `None` admits all callers again."""
        self.blocked = process
        for connection in list(self.connections):
            if process and is_caller(process, connection):
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)

    @contextmanager
    def listening(self) -> Iterator[int]:
        """Yield a port that leads to the target."""
        serve = self.serve

        class Handler(BaseRequestHandler):
            def handle(self) -> None:
                serve(self.request)

        with ThreadingTCPServer((HOST, 0), Handler) as server:
            server.daemon_threads = True
            Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield server.server_address[1]
            finally:
                server.shutdown()
