"""A TCP relay that adds a round-trip time. It limits neither bandwidth nor windows."""

import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from queue import SimpleQueue
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread

from servers import HOST


def forward(source: socket.socket, target: socket.socket, delay: float) -> None:
    # The flow control of HTTP/2 bounds this queue.
    chunks: SimpleQueue[tuple[float, bytes] | None] = SimpleQueue()

    def receive() -> None:
        with suppress(OSError):
            while data := source.recv(1 << 18):
                chunks.put((time.monotonic() + delay, data))
        chunks.put(None)

    Thread(target=receive, daemon=True).start()
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := chunks.get():
            due, data = chunk
            if (remaining := due - time.monotonic()) > 0:
                time.sleep(remaining)
            target.sendall(data)
        target.shutdown(socket.SHUT_RDWR)


@contextmanager
def delayed(port: int, round_trip_ms: int) -> Iterator[int]:
    """Yield a port that leads to `port`."""
    delay = round_trip_ms / 2000

    class Handler(BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError), socket.create_connection((HOST, port)) as node:
                Thread(target=forward, args=(self.request, node, delay), daemon=True).start()
                forward(node, self.request, delay)

    with ThreadingTCPServer((HOST, 0), Handler) as server:
        server.daemon_threads = True
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
