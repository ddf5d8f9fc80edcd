"""A private network namespace, in which the benchmark can drop packets and change the kernel's TCP settings."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from servers import call

# Holds the ID of the process that has entered its namespace.
MARKER = "ORDAIN_BENCH_NAMESPACE"


def enter() -> None:
    """Restart this program in a new namespace, unless that has happened."""
    if os.environ.get(MARKER) != str(os.getpid()):
        user = ["--map-root-user"] if os.geteuid() else []
        command = ["unshare", "--net", *user, sys.executable, "-B", *sys.argv]
        os.execvpe(command[0], command, os.environ | {MARKER: str(os.getpid())})
    call("ip", "link", "set", "lo", "up")
    # A peer refuses to start on a host that has only loopback addresses. Nothing is sent to this one.
    call("ip", "address", "add", "192.0.2.1/32", "dev", "lo")


@contextmanager
def tcp_settings(values: dict[str, int]) -> Iterator[None]:
    paths = [Path("/proc/sys/net/ipv4", name) for name in values]
    previous = {path: path.read_text() for path in paths}
    for path in paths:
        path.write_text(str(values[path.name]))
    try:
        yield
    finally:
        for path, value in previous.items():
            path.write_text(value)


@contextmanager
def dropping_packets(port: int) -> Iterator[None]:
    for end in ("--sport", "--dport"):
        call("iptables", "--append", "INPUT", "--protocol", "tcp", end, port, "--jump", "DROP")
    try:
        yield
    finally:
        call("iptables", "--flush", "INPUT")
