"""Nodes, proxies and client processes on the loopback interface."""

import json
import os
import re
import select
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import Path
from subprocess import PIPE, STDOUT

ORDAIN, ORDERER = os.environ["INTEROP_ORDAIN"], os.environ["INTEROP_ORDERER"]
TIMEOUT = 80


def wait(
    condition: Callable[[], object], what: Callable[[], str], *, timeout: float = TIMEOUT, interval: float = 0.1
) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {what()}"
        time.sleep(interval)


def node_ports(consensus: str) -> list[int]:
    """The ports are apart, because a node's other listeners use the following ones."""
    finder = ["node", str(Path(__file__).parent / "../free-ports.js"), "4" if consensus == "bft" else "3"]
    while True:
        ports = sorted(map(int, subprocess.check_output(finder).split()))
        if all(high - low >= 10 for low, high in pairwise(ports)):
            return ports


class Process:
    """A process that is killed with its network. Its output goes to a file."""

    def __init__(self, network: "Network", command: list[str], folder: str = ".", **settings: str) -> None:
        self.program = command[0]
        self.log = network.folder / f"{time.monotonic_ns()}.log"
        environment = {**os.environ, "XDG_CACHE_HOME": str(self.log.with_suffix(".cache")), **settings}
        with self.log.open("w") as log:
            self.child = subprocess.Popen(
                command, bufsize=0, cwd=network.folder / folder, env=environment, stdin=PIPE, stdout=log, stderr=STDOUT
            )
        network.cleanup.callback(self.kill)

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def __str__(self) -> str:
        return f"{self.child.args!r} with status {self.child.poll()}: {self.output()[-700:]}"

    def send(self, line: str) -> None:
        assert self.child.stdin
        with suppress(BrokenPipeError):
            self.child.stdin.write(f"{line}\n".encode())

    def expect(self, pattern: str, count: int = 1) -> list[str]:
        """Waits until the output has `count` matches."""

        def found() -> list[str]:
            return re.findall(pattern, self.output(), re.MULTILINE)

        wait(lambda: self.child.poll() is not None or len(found()) >= count, lambda: f"{pattern} from {self}")
        assert len(found()) >= count, f"expected {pattern} from {self}"
        return found()

    def status(self, timeout: float = TIMEOUT) -> int:
        wait(lambda: self.child.poll() is not None, self.__str__, timeout=timeout)
        return self.child.returncode


class Proxy:
    """Relays connections to a node, until they are closed or forgotten."""

    def __init__(self, port: int) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.is_silent = False
        self._clients: list[socket.socket] = []
        self._forgotten: list[socket.socket] = []
        threading.Thread(target=self._accept, args=(port,), daemon=True).start()

    def close_connections(self) -> None:
        for client in self._clients.copy():
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def forget_connections(self) -> None:
        self._forgotten = self._clients.copy()

    def _accept(self, port: int) -> None:
        with suppress(OSError):
            while True:
                self._clients.append(self.listener.accept()[0])
                threading.Thread(target=self._relay, args=(self._clients[-1], port), daemon=True).start()

    def _relay(self, client: socket.socket, port: int) -> None:
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", port)) as node:
            while data := (source := select.select([client, node], [], [])[0][0]).recv(65536):
                if not self.is_silent and client not in self._forgotten:
                    (node if source is client else client).sendall(data)


class Network:
    """A channel on three Raft nodes or four BFT nodes."""

    def __init__(self, folder: Path, consensus: str, cleanup: ExitStack, segment_size: str = "4 KB") -> None:
        self.folder, self.cleanup, self.is_bft = folder, cleanup, consensus == "bft"
        self.ports = node_ports(consensus)
        nodes = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        init = [ORDAIN, "network", "init", str(folder), "--consensus", consensus, "--nodes", nodes]
        subprocess.run(init, check=True, capture_output=True)
        self.nodes: dict[int, Process] = {}
        self.proxies: list[Proxy] = []
        self.restart_all(ORDERER_FILELEDGER_SEGMENTSIZE=segment_size)
        self.succeed("channel join")
        self.until_ordering()

    def restart(self, node: int, **settings: str) -> None:
        if node in self.nodes:
            self.nodes[node].kill()
        self.nodes[node] = Process(self, [ORDERER], f"orderer{node + 1}", **settings)
        self.nodes[node].expect("Beginning to serve requests")

    def restart_all(self, **settings: str) -> None:
        for node in range(len(self.ports)):
            self.restart(node, **settings)

    def add_proxies(self) -> None:
        file = self.folder / "connection.json"
        connection = json.loads(file.read_text())
        self.proxies = [Proxy(port) for port in self.ports]
        for orderer, proxy in zip(connection["orderers"], self.proxies, strict=True):
            orderer["address"] = f"127.0.0.1:{self.cleanup.enter_context(proxy.listener).getsockname()[1]}"
        file.write_text(json.dumps(connection))

    def admin_addresses(self) -> list[str]:
        return [node["admin"] for node in json.loads((self.folder / "connection.json").read_text())["orderers"]]

    def ordain(self, arguments: str) -> Process:
        return Process(self, [ORDAIN, *arguments.split()])

    def succeed(self, arguments: str) -> str:
        command = self.ordain(arguments)
        assert command.status() == 0, command
        return command.output()

    def until_ordering(self) -> None:
        command = "broadcast --acknowledge committed --timeout 10s connection.json"
        wait(lambda: self.ordain(command).status() == 0, lambda: "nothing is ordered")
