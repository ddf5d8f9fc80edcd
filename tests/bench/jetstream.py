"""A NATS JetStream stream with a replica on each node, deduplication, and a sync after each write."""

import json
import os
from contextlib import closing
from pathlib import Path
from typing import Any

from logs import Client, Log, exchange
from rows import Load
from servers import HOST, BenchError, Servers, wait_for

# JetStream drops API requests until it has a leader.
REQUEST_TIMEOUT_SECONDS = 3


class NatsClient(Client):
    def __init__(self, port: int) -> None:
        self.inbox = os.urandom(6).hex().encode()
        super().__init__(port, b'CONNECT {"verbose":false,"headers":true}\r\nSUB %b.* 1\r\n' % self.inbox)

    def submit(self, number: int, payload: bytes) -> None:
        headers = b"NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n" % number
        sizes = len(headers), len(headers) + len(payload)
        self.output += b"HPUB bench %b.%d %d %d\r\n%b%b\r\n" % (self.inbox, number, *sizes, headers, payload)

    def replies(self) -> dict[int, bytearray]:
        replies = {}
        while (end := self.input.find(b"\r\n")) >= 0:
            verb, *fields = self.input[:end].split()
            if verb == b"MSG":
                start, end = end + 2, end + 2 + int(fields[-1])
                if len(self.input) < end + 2:
                    break
                replies[int(fields[0].partition(b".")[2])] = self.input[start:end]
            elif verb == b"PING":
                self.output += b"PONG\r\n"
            elif verb != b"INFO":
                raise BenchError(f"unexpected response from NATS: {self.input[:end].decode()}")
            del self.input[: end + 2]
        return replies

    def acknowledged(self) -> list[int]:
        replies = self.replies()
        for reply in replies.values():
            if b'"error"' in reply:
                raise BenchError(f"NATS rejected a message: {reply.decode()}")
        return list(replies)


class JetStream(Log):
    def __init__(self, servers: Servers, load: Load, program: Path) -> None:
        super().__init__(load)
        self.ports = {f"node{number}": servers.free_port() for number in range(load.nodes)}
        peers = {name: f"{HOST}:{servers.free_port()}" for name in self.ports}
        # One seed, because servers that dial each other simultaneously can close both routes as duplicates.
        routes = [f"nats://{peers['node0']}"]
        # Pauses are measured with the defaults.
        durability = {"sync_interval": "always"} if load.kind == "order" else {}
        for name, port in self.ports.items():
            settings = {
                "server_name": name,
                "listen": f"{HOST}:{port}",
                "jetstream": {"store_dir": name} | durability,
                "cluster": {"name": "bench", "listen": peers[name], "routes": routes},
            }
            (servers.folder / f"{name}.conf").write_text(json.dumps(settings, indent=1))
            self.processes[name] = servers.start(program, "--config", f"{name}.conf")
        stream = {"name": "bench", "storage": "file", "num_replicas": load.nodes}
        wait_for("the stream (NATS 2.10 or newer is required)", lambda: self.request("CREATE", stream))

    def request(self, verb: str, arguments: object) -> Any:
        body = json.dumps(arguments).encode()
        with closing(NatsClient(self.ports["node0"])) as client:
            subject = f"$JS.API.STREAM.{verb}.bench".encode()
            client.output += b"PUB %b %b.0 %d\r\n%b\r\n" % (subject, client.inbox, len(body), body)
            while not (replies := client.replies()):
                exchange([client], REQUEST_TIMEOUT_SECONDS)
        reply = json.loads(replies[0])
        if "error" in reply:
            raise ConnectionError(reply["error"])
        return reply

    def leader(self) -> str | None:
        leader: str | None = self.request("INFO", {})["cluster"].get("leader")
        return leader

    def connect(self, node: str) -> Client:
        return NatsClient(self.ports[node])

    def stored(self) -> int:
        return int(self.request("INFO", {})["state"]["messages"])
