#!/usr/bin/env python3
"""Run a cluster under channel and client churn, and check that its resource use levels off.

Each round creates a channel and removes an older one, writes to the new channel and to a permanent channel that is
archived and pruned, and kills readers in the middle of their streams. Each row of the table has the peak values of its
period on any node. The archive's cache and the request history of BFT would take hundreds of rounds to fill, so they
are filled before the first.

An overloaded machine causes elections and timeouts. A failed round is always printed, but it ends the run only if the
machine is not overloaded, or if it is the third in a row. At most 2% of the rounds may fail.

Exit status: 0 if the use levels off, 1 if it grows, a node exits or too many rounds fail.
"""

import argparse
import json
import os
import random
import re
import select
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

PERMANENT = "mychannel"
TEMPORARY_CHANNELS = 3
PERIODS = 12
# Half of these rounds lie between the compared quarters. A leak of 100 bytes per envelope then amounts to 20 MB, or
# to a third of that if it affects only the envelopes that a Raft node receives from clients.
ROUNDS_MIN = 400
ENVELOPES_PER_ROUND = 1000
# More than the archive's cache and a pruned ledger together.
ARCHIVE_WARM_UP_BYTES = 85_000_000
# A BFT node keeps the newest 16 MiB of envelopes in any case.
PRUNED_LEDGER_MB = 40
LARGE_PAYLOAD = 10_000
# Twice the size of the history, because its hash table grows once more after the first evictions.
WARM_UP_ENVELOPES = 400_000
WARM_UP_BATCH = 20_000
TIMEOUT_SECONDS = 180
OVERLOAD_PER_CORE = 2
CONSECUTIVE_FAILURES_MAX = 2
FAILED_SHARE_MAX = 0.02


class OperationError(Exception):
    pass


class Usage(NamedTuple):
    """Resource use. `heap_mb` excludes mapped files, which the kernel can evict at any time."""

    resident_mb: float
    heap_mb: float
    descriptors: float
    threads: float
    ledger_mb: float


# How far the median of a node's last quarter may exceed that of its second quarter. Peaks depend on timing. The first
# quarter does not count, because caches are filling, and memory that remains from the warm-up could hide growth.
TOLERANCE = Usage(resident_mb=4, heap_mb=4, descriptors=10, threads=10, ledger_mb=10)
# A node keeps the votes of each removed channel; see docs/spec/limits.md.
REMOVED_CHANNEL_MB = 0.01


def peak(samples: Iterable[Usage]) -> Usage:
    return Usage(*map(max, zip(*samples, strict=True)))


def median(samples: Iterable[Usage]) -> Usage:
    return Usage(*map(statistics.median, zip(*samples, strict=True)))


def measure(pid: int, data: Path) -> Usage:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    resident, heap = (int(status[key].split()[0]) * 1024 / 1e6 for key in ("VmRSS", "RssAnon"))
    disk = 0
    for folder, _, names in os.walk(data):
        for name in names:
            with suppress(FileNotFoundError):
                disk += Path(folder, name).stat().st_blocks * 512
    return Usage(resident, heap, len(os.listdir(f"/proc/{pid}/fd")), int(status["Threads"]), disk / 1e6)


def free_addresses(count: int) -> list[str]:
    """Return addresses that are each followed by free ports for the node's other listeners."""
    for first in random.sample(range(10_000, 20_000, 100), 100):
        with suppress(OSError):
            for port in range(first, first + 10 * count):
                socket.create_server(("127.0.0.1", port)).close()
            return [f"127.0.0.1:{first + 10 * index}" for index in range(count)]
    sys.exit("FAILED: no free ports between 10000 and 20000")


@contextmanager
def killing(process: subprocess.Popen[bytes]) -> Iterator[subprocess.Popen[bytes]]:
    with process:
        try:
            yield process
        finally:
            process.kill()


def expect_block(reader: subprocess.Popen[bytes]) -> None:
    assert reader.stdout and reader.stderr
    readable, _, _ = select.select([reader.stdout], [], [], TIMEOUT_SECONDS)
    if not readable or not reader.stdout.read(1):
        reader.kill()
        raise OperationError(f"{reader.args!r} received no block: {reader.stderr.read().decode()}")


class Cluster:
    def __init__(self, binaries: Path, consensus: str, cleanup: ExitStack) -> None:
        self.binaries = binaries
        self.failed_rounds: list[int] = []
        self.first_read_block = 0
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ordain-soak-")))
        addresses = free_addresses(4 if consensus == "bft" else 3)
        self.ordain("network", "init", ".", "--consensus", consensus, "--nodes", ",".join(addresses))
        self.orderers = json.loads((self.folder / "connection.json").read_text())["orderers"]
        homes = sorted(self.folder.glob("orderer*"))
        self.nodes = {home: cleanup.enter_context(killing(self.start(home))) for home in homes}
        self.ordain("channel", "join")
        if consensus == "etcdraft":
            # The log in memory grows and shrinks by this size.
            self.ordain("config", "set-options", f"SnapshotIntervalSize={1 << 20}", "--yes")

    def start(self, home: Path) -> subprocess.Popen[bytes]:
        (home / "archive").mkdir()
        settings = {
            "ORDERER_FILELEDGER_ARCHIVE": str(home / "archive"),
            "ORDERER_FILELEDGER_RETAIN": "4 MB",
            "ORDERER_FILELEDGER_SEGMENTSIZE": "1 MB",
            # Not measured: the log levels off only at several hundred megabytes.
            "ORDERER_CONSENSUS_WALDIR": str(home / "wal"),
            "FABRIC_LOGGING_SPEC": "error",
            # Otherwise the allocator keeps freed memory for a while.
            "MIMALLOC_PURGE_DELAY": "0",
        }
        return subprocess.Popen([self.binaries / "orderer"], cwd=home, env=settings | dict(os.environ))

    def ordain(self, *arguments: str, stdin: str = "") -> str:
        command = [str(self.binaries / "ordain"), *arguments]
        result = subprocess.run(
            command, cwd=self.folder, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
        )
        if result.returncode != 0:
            raise OperationError(f"ordain {' '.join(arguments)}: {result.stderr}")
        return result.stdout

    def reader(self, channel: str, start: str) -> subprocess.Popen[bytes]:
        """Start a reader that stalls once the pipe of its output is full."""
        command = [str(self.binaries / "ordain"), "deliver", "--follow", "--no-verify", "--channel", channel]
        command += ["--from", start, "--orderer", random.choice(self.orderers)["address"]]
        return subprocess.Popen(command, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def height(self) -> int:
        return int(json.loads(self.ordain("channel", "info", PERMANENT, "--json"))["height"])

    def order(self, envelopes: int, payload: int = 16) -> None:
        options = ["--envelopes", str(envelopes), "--payload", str(payload), "--streams", str(len(self.nodes))]
        # Longer queues would make the memory use depend on timing.
        self.ordain("bench", "--channel", PERMANENT, "--in-flight", "200", *options)

    def fill_archive_cache(self) -> None:
        self.order(ARCHIVE_WARM_UP_BYTES // LARGE_PAYLOAD, LARGE_PAYLOAD)
        # Only pruned blocks are read from the archive.
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while peak(self.usage().values()).ledger_mb > PRUNED_LEDGER_MB:
            if time.monotonic() > deadline:
                sys.exit("FAILED: the nodes did not prune their ledgers")
            time.sleep(1)
        for node in self.orderers:
            self.ordain("bench", "--channel", PERMANENT, "--read", "--no-verify", "--orderer", node["address"])

    def fill_request_history(self) -> None:
        for _ in range(WARM_UP_ENVELOPES // WARM_UP_BATCH):
            self.order(WARM_UP_BATCH)
        self.first_read_block = self.height() - 1

    def churn(self, number: int) -> None:
        channel = f"soak{number}"
        self.ordain("channel", "create", channel)
        older_block = random.randrange(self.first_read_block, self.height())
        starts = [(channel, "oldest"), (PERMANENT, "newest"), (PERMANENT, str(older_block))]
        with ExitStack() as cleanup:
            readers = [cleanup.enter_context(killing(self.reader(*start))) for start in starts]
            for name, envelopes in (channel, 10), (PERMANENT, 30):
                lines = ("x" * LARGE_PAYLOAD + "\n") * envelopes
                self.ordain("broadcast", "--channel", name, "--acknowledge", "committed", stdin=lines)
            self.order(ENVELOPES_PER_ROUND)
            for reader in readers:
                expect_block(reader)
        self.remove_channels(up_to=number - TEMPORARY_CHANNELS)

    def remove_channels(self, up_to: int) -> None:
        """Also remove the channels that failed rounds have left behind."""
        for node in self.orderers:
            listing = self.ordain("channel", "list", "--json", "--admin", node["admin"])
            for number in set(re.findall(r'"soak(\d+)"', listing)):
                if int(number) <= up_to:
                    self.ordain("channel", "remove", f"soak{number}", "-y", "--last-copy", "--admin", node["admin"])

    def run_round(self, number: int) -> None:
        try:
            self.churn(number)
        except (OperationError, subprocess.TimeoutExpired) as error:
            load = os.getloadavg()[0]
            print(f"round {number} failed at load {load:.0f}: {error}", flush=True)
            if load < OVERLOAD_PER_CORE * (os.cpu_count() or 1):
                sys.exit("FAILED: a round failed although the machine is not overloaded")
            if all(earlier in self.failed_rounds for earlier in range(number - CONSECUTIVE_FAILURES_MAX, number)):
                sys.exit("FAILED: the cluster did not recover")
            self.failed_rounds.append(number)

    def usage(self) -> dict[str, Usage]:
        for home, node in self.nodes.items():
            if node.poll() is not None:
                sys.exit(f"FAILED: {home.name} exited with status {node.returncode}")
        return {home.name: measure(node.pid, home / "data") for home, node in self.nodes.items()}


def soak(cluster: Cluster, minutes: float, interval: float) -> list[dict[str, Usage]]:
    """Print the peak use of each period. Return the use of each node after each round."""
    print(*(f"{name:>12}" for name in ("minute", "rounds", *Usage._fields)), flush=True)
    started = time.monotonic()
    rounds: list[dict[str, Usage]] = []
    for period in range(1, PERIODS + 1):
        end = minutes * period / PERIODS
        samples: list[Usage] = []
        while not samples or time.monotonic() < started + end * 60:
            next_round = time.monotonic() + interval
            cluster.run_round(len(rounds))
            rounds.append(cluster.usage())
            samples += rounds[-1].values()
            time.sleep(max(0, next_round - time.monotonic()))
        print(*(f"{value:12.0f}" for value in (end, len(rounds), *peak(samples))), flush=True)
    print(f"{len(cluster.failed_rounds)} of {len(rounds)} rounds failed")
    if len(cluster.failed_rounds) > FAILED_SHARE_MAX * len(rounds):
        sys.exit("FAILED: too many rounds failed; repeat the run on an idle machine")
    return rounds


def growth(rounds: list[dict[str, Usage]]) -> Iterator[str]:
    quarter = len(rounds) // 4
    votes_mb = 2 * quarter * REMOVED_CHANNEL_MB
    margins = TOLERANCE._replace(resident_mb=TOLERANCE.resident_mb + votes_mb, heap_mb=TOLERANCE.heap_mb + votes_mb)
    for node in rounds[0]:
        samples = [usage[node] for usage in rounds]
        second, last = median(samples[quarter : 2 * quarter]), median(samples[-quarter:])
        for name, old, new, margin in zip(Usage._fields, second, last, margins, strict=True):
            if new > old + margin:
                yield f"{name} of {node} rose from {old:.1f} to {new:.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=Path, help="folder that contains orderer and ordain")
    parser.add_argument("--consensus", choices=["etcdraft", "bft"], default="etcdraft")
    parser.add_argument("--minutes", type=float, default=120, help="duration (default: %(default)s)")
    parser.add_argument("--interval", type=float, default=12, help="seconds per round (default: %(default)s)")
    parser.add_argument("--ignore-growth", action="store_true", help="check only the rounds, as a short run must")
    options = parser.parse_args()
    with ExitStack() as cleanup:
        cluster = Cluster(options.binaries.resolve(), options.consensus, cleanup)
        if not options.ignore_growth:
            cluster.fill_archive_cache()
        if options.consensus == "bft" and not options.ignore_growth:
            cluster.fill_request_history()
        rounds = soak(cluster, options.minutes, options.interval)
    if options.ignore_growth:
        print("passed: the nodes served the rounds; growth was not checked")
        return
    if len(rounds) < ROUNDS_MIN:
        sys.exit(f"FAILED: a verdict needs {ROUNDS_MIN} rounds; raise --minutes or lower --interval")
    if grown := list(growth(rounds)):
        sys.exit(f"FAILED: in the last quarter, {', '.join(grown)}")
    print("passed: resource use levelled off")


if __name__ == "__main__":
    main()
