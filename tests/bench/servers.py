"""The processes of one run, and the measurement that all systems share."""

import random
import resource
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TypeVar
from urllib.request import ProxyHandler, Request, build_opener

from rows import Figures, Load

T = TypeVar("T")
HOST = "127.0.0.1"
TIMEOUT_SECONDS = 180
# `ordain bench` keeps all envelopes of a run in memory.
RUN_BYTES_MAX = 2 << 30
ENVELOPE_OVERHEAD_BYTES = 1200
HERE = Path(__file__).resolve().parent
NODE_PROGRAMS = HERE / "node"
OPENER = build_opener(ProxyHandler({}))


class BenchError(Exception):
    pass


def wait_for(what: str, condition: Callable[[], T | None]) -> T:
    started, cause = time.monotonic(), ""
    while time.monotonic() < started + TIMEOUT_SECONDS:
        try:
            if value := condition():
                return value
        except OSError as error:
            cause = f": {error}"
        # Short waits are measured precisely, and long ones add little load.
        time.sleep(min(0.5, 0.01 + (time.monotonic() - started) / 20))
    raise BenchError(f"timed out waiting for {what}{cause}")


def http(port: int, path: str, body: bytes | None = None, content_type: str = "application/json") -> str:
    request = Request(f"http://{HOST}:{port}{path}", body, {"Content-Type": content_type})
    with OPENER.open(request, timeout=TIMEOUT_SECONDS) as response:
        return str(response.read().decode())


def call(*command: object, cwd: Path | None = None) -> str:
    words = [str(word) for word in command]
    result = subprocess.run(words, cwd=cwd, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise BenchError(f"{' '.join(words)} failed: {result.stderr}")
    return result.stdout


def install_node_packages() -> None:
    for folder in (NODE_PROGRAMS, NODE_PROGRAMS.parents[2] / "clients/node"):
        lock, installed = folder / "package-lock.json", folder / "node_modules/.installed"
        if not installed.exists() or installed.read_bytes() != lock.read_bytes():
            call("npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts", cwd=folder)
            shutil.copy(lock, installed)


def node_command(program: str, *arguments: object) -> list[object]:
    return [shutil.which("node"), NODE_PROGRAMS / program, *arguments]


def install_python_packages() -> str:
    """Return the interpreter that has them."""
    return call(HERE.parent / "interop/lib/python.sh", "grpcio==1.86.1", "cryptography==51.0.1").strip()


def python_command(program: str, *arguments: object) -> list[object]:
    package = HERE.parents[1] / "clients/python"
    return ["env", f"PYTHONPATH={package}", install_python_packages(), "-B", HERE / program, *arguments]


def client_cpu_seconds() -> float:
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


class Servers:
    def __init__(self, cleanup: ExitStack, expected_rate: float) -> None:
        self.cleanup, self.expected_rate = cleanup, expected_rate
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ordain-bench-")))
        self.processes: list[subprocess.Popen[bytes]] = []
        # Below the ephemeral range, so that no outgoing connection takes a chosen port.
        self.ports = iter(random.sample(range(10_000, 20_000), 1000))

    def free_port(self) -> int:
        for port in self.ports:
            with suppress(OSError), socket.create_server((HOST, port)):
                return port
        raise BenchError("no free port between 10000 and 20000")

    def start(self, *command: object, **variables: str) -> subprocess.Popen[bytes]:
        with (self.folder / f"{len(self.processes)}.log").open("w") as log:
            process = subprocess.Popen(list(map(str, command)), cwd=self.folder, env=variables, stdout=log, stderr=log)
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        self.processes.append(process)
        return process

    def output(self, process: subprocess.Popen[bytes]) -> str:
        return (self.folder / f"{self.processes.index(process)}.log").read_text(errors="replace")

    def last_log_lines(self) -> str:
        logs = sorted(self.folder.glob("*.log"))
        return "\n".join(f"{log.name}: {line}" for log in logs for line in log.read_text().splitlines()[-5:])

    @staticmethod
    def cpu_seconds(processes: Iterable[subprocess.Popen[bytes]]) -> float:
        # The ID of a process's CPU clock, as from `clock_getcpuclockid`. The times in /proc are too coarse.
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in processes)

    def measure(self, send: Callable[[int], Figures], load: Load, seconds: float) -> Figures:
        """Repeat with growing counts until a run lasts about `seconds`. The earlier runs are the warm-up."""
        count_min, count_max = 100, RUN_BYTES_MAX // (load.payload + ENVELOPE_OVERHEAD_BYTES)
        count = min(max(count_min, int(self.expected_rate * seconds)), count_max)
        send(max(count_min, count // 10))
        while (figures := self.timed(send, count))["seconds"] < 0.8 * seconds and count < count_max:
            count = min(int(figures["rate"] * seconds), count_max)
        return figures

    def timed(self, send: Callable[[int], Figures], count: int) -> Figures:
        servers = self.cpu_seconds(self.processes)
        figures = send(count)
        return figures | {
            "seconds": count / figures["rate"],
            "cpu": (self.cpu_seconds(self.processes) - servers) * 1e6 / count,
        }
