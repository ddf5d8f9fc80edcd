"""An etcd cluster that stores each message under its own key, through the gRPC call `Put`."""

import json
import struct
from collections import deque
from pathlib import Path

from logs import Client, Log
from rows import Load
from servers import HOST, BenchError, Servers, http

# HTTP/2 (RFC 9113).
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEAD = struct.Struct(">IBI")
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
INITIAL_WINDOW = 65_535
PUT = {
    b":method": b"POST",
    b":scheme": b"http",
    b":path": b"/etcdserverpb.KV/Put",
    b":authority": HOST.encode(),
    b"content-type": b"application/grpc",
    b"te": b"trailers",
}
# HPACK (RFC 7541): the first request adds its headers to the dynamic table, and the others refer to them.
FIRST_HEADERS = b"".join(b"\x40%c%b%c%b" % (len(name), name, len(value), value) for name, value in PUT.items())
LATER_HEADERS = bytes(0x80 | (62 + age) for age in reversed(range(len(PUT))))


def frame(kind: int, flags: int, stream: int, body: bytes = b"") -> bytes:
    return FRAME_HEAD.pack(len(body) << 8 | kind, flags, stream) + body


def put_request(number: int, value: bytes) -> bytes:
    """Encode a gRPC message. The value must fit into one frame of 16 KiB."""
    high, low = divmod(len(value), 0x80)
    message = b"\x0a\x0a%010d\x12%c%c%b" % (number, 0x80 | low, high, value)
    return struct.pack(">BI", 0, len(message)) + message


class EtcdClient(Client):
    def __init__(self, port: int) -> None:
        super().__init__(port, PREFACE + frame(SETTINGS, 0, 0) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30)))
        self.headers = FIRST_HEADERS
        self.window = INITIAL_WINDOW
        self.waiting: deque[tuple[int, bytes]] = deque()
        self.pending: set[int] = set()

    def submit(self, number: int, payload: bytes) -> None:
        self.waiting.append((2 * number + 1, put_request(number, payload)))
        self.fill_window()

    def fill_window(self) -> None:
        while self.waiting and len(self.waiting[0][1]) <= self.window:
            stream, request = self.waiting.popleft()
            self.output += frame(HEADERS, END_HEADERS, stream, self.headers) + frame(DATA, END_STREAM, stream, request)
            self.headers = LATER_HEADERS
            self.window -= len(request)
            self.pending.add(stream)

    def acknowledged(self) -> list[int]:
        numbers = []
        while len(self.input) >= FRAME_HEAD.size:
            length_and_kind, flags, stream = FRAME_HEAD.unpack_from(self.input)
            end, kind = FRAME_HEAD.size + (length_and_kind >> 8), length_and_kind & 0xFF
            if len(self.input) < end:
                break
            # Only a successful call has a response message.
            if kind == DATA and stream in self.pending:
                self.pending.remove(stream)
                numbers.append(stream // 2)
            else:
                self.control(kind, flags, stream, bytes(self.input[FRAME_HEAD.size : end]))
            del self.input[:end]
        return numbers

    def control(self, kind: int, flags: int, stream: int, body: bytes) -> None:
        if kind == GOAWAY or (stream in self.pending and (kind == RST_STREAM or flags & END_STREAM)):
            raise BenchError(f"etcd rejected a request with frame type {kind}: {body!r}")
        if kind == WINDOW_UPDATE and stream == 0:
            self.window += int.from_bytes(body, "big")
            self.fill_window()
        elif kind in (SETTINGS, PING) and not flags & ACK:
            self.output += frame(kind, ACK, 0, body if kind == PING else b"")


class Etcd(Log):
    def __init__(self, servers: Servers, load: Load, program: Path) -> None:
        super().__init__(load)
        self.ports = {f"node{number}": servers.free_port() for number in range(load.nodes)}
        peers = {name: f"http://{HOST}:{servers.free_port()}" for name in self.ports}
        # Pauses are measured with the defaults. Under load, those would cause elections.
        timeouts = ["--heartbeat-interval=500", "--election-timeout=5000"] if load.kind == "order" else []
        for name, port in self.ports.items():
            self.processes[name] = servers.start(
                program,
                f"--name={name}",
                f"--listen-client-urls=http://{HOST}:{port}",
                f"--advertise-client-urls=http://{HOST}:{port}",
                f"--listen-peer-urls={peers[name]}",
                f"--initial-advertise-peer-urls={peers[name]}",
                f"--initial-cluster={','.join(map('='.join, peers.items()))}",
                f"--quota-backend-bytes={8 << 30}",
                *timeouts,
                "--logger=zap",
                "--log-level=error",
            )

    def leader(self) -> str | None:
        leaders = (name for name, port in self.ports.items() if "\netcd_server_is_leader 1" in http(port, "/metrics"))
        return next(leaders, None)

    def connect(self, node: str) -> Client:
        return EtcdClient(self.ports[node])

    def stored(self) -> int:
        status = json.loads(http(self.ports["node0"], "/v3/maintenance/status", b"{}"))
        return int(status["header"]["revision"]) - 1
