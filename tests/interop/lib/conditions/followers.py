"""The rows of the table of conditions that concern a follower's position."""

import json
import sqlite3
import sys
from contextlib import closing

import grpc
from network import Network, Process, wait
from ordain_client import Client
from saved import HERE, chain, drivers, restore

KILLS = 10
ROWS_PER_KILL = 100


class Mirror:
    """The example that copies a channel into SQLite."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.database = network.cleanup.enter_context(
            closing(sqlite3.connect(network.folder / "mirror.db", timeout=80))
        )
        # Lets the test read while the example writes.
        self.database.execute("PRAGMA journal_mode = WAL")

    def rows(self) -> list[tuple[bytes, str]]:
        if not self.database.execute("SELECT name FROM sqlite_master").fetchall():
            return []
        return self.database.execute("SELECT data, position FROM transactions ORDER BY id").fetchall()

    def start(self) -> Process:
        example = HERE.parents[3] / "clients/python/mirror.py"
        return Process(self.network, [sys.executable, "-B", str(example), "connection.json", "mirror.db"])

    def kill_at(self, count: int) -> None:
        process = self.start()
        wait(lambda: len(self.rows()) >= count or process.child.poll() is not None, process.__str__, interval=0.005)
        assert process.child.poll() is None, process
        process.kill()

    def complete(self) -> list[str]:
        """Copies the rest, compares the rows with the chain, and returns their positions."""
        expected = [(data, place) for data, place in chain(self.network) if not place.startswith("0 ")]
        self.kill_at(len(expected))
        copied = [(data, " ".join(position.split(":")[1:3])) for data, position in self.rows()]
        assert copied == expected, (len(copied), len(expected))
        return [position for _, position in self.rows()]


def order(network: Network, count: int, in_flight: int) -> None:
    """Returns once every node has the new blocks."""
    writer = network.ordain(f"broadcast --position --in-flight {in_flight}")
    writer.send("\n".join(map(str, range(count))))
    last = max(map(int, writer.expect("^[0-9a-f]{64} ([0-9]+) ", count)))
    writer.kill()
    commands = [f"block {last} --orderer 127.0.0.1:{port}" for port in network.ports]
    wait(lambda: all(network.ordain(command).status() == 0 for command in commands), lambda: f"block {last}")


def assert_next(network: Network, positions: list[str], expected: list[str]) -> None:
    for driver in drivers(network, "next"):
        driver.send("\n".join(positions))
        assert driver.expect("^(lost|mychannel:.*)\n", len(positions)) == expected, driver
        driver.kill()


def follower_killed(network: Network) -> None:
    mirror = Mirror(network)
    for _ in range(KILLS):
        order(network, ROWS_PER_KILL, 25)
        mirror.kill_at(len(mirror.rows()) + 1)
    positions = mirror.complete()
    assert_next(network, positions[:-1:97], positions[1::97])


def follower_restored(network: Network) -> None:
    mirror = Mirror(network)
    order(network, 1, 1)
    kept = mirror.complete()
    network.succeed("backup -o backup.blocks")
    order(network, 10, 1)
    lost = mirror.complete()[-1]
    restore(network, "backup.blocks")
    network.until_ordering()
    # The new chain is first shorter than the old one, and then longer.
    waiting = mirror.start()
    order(network, 11, 1)
    waiting.expect("PositionLostError")
    assert_next(network, [lost], ["lost"])
    with mirror.database:
        mirror.database.execute("DELETE FROM transactions WHERE block > ?", [int(kept[-1].split(":")[1])])
    assert_next(network, kept[-1:], [mirror.complete()[len(kept)]])


def replay(network: Network, envelope: bytes) -> None:
    """Submits a plain copy, as anyone can who reads the envelope in a block."""
    tls = json.loads((network.folder / "connection.json").read_text())["tls"]
    roots = grpc.ssl_channel_credentials((network.folder / tls["ca"]).read_bytes())
    with grpc.secure_channel(f"127.0.0.1:{network.ports[0]}", roots) as connection:
        broadcast: grpc.StreamStreamMultiCallable[bytes, bytes]
        broadcast = connection.stream_stream("/orderer.AtomicBroadcast/Broadcast")
        list(broadcast(iter([envelope]), timeout=30))


def await_copies(network: Network, data: bytes, count: int) -> None:
    wait(lambda: [one for one, _ in chain(network)].count(data) == count, lambda: f"{count} copies of {data!r}")


def assert_cursor(network: Network, expected: list[str]) -> None:
    """The languages take turns with one cursor."""
    processes = drivers(network, "cursor")
    for turn, position in enumerate(expected):
        driver, count = processes[turn % len(processes)], turn // len(processes) + 1
        driver.send("shared.cursor")
        assert driver.expect("^(mychannel:.*)\n", count)[-1] == position, driver


def follower_replayed(network: Network) -> None:
    mirror, filler = Mirror(network), bytes(5000)
    with Client(network.folder / "connection.json") as client:
        client.submit(filler)
        invoice = client.prepare("invoice")
        client.submit(invoice)
        for _ in range(5):
            client.submit(filler)
        before = [one.position for one in client.follow(until="end")]
        assert_cursor(network, before)
        mirror.complete()
        for copies in (2, 3, 4):
            replay(network, invoice.envelope)
            await_copies(network, b"invoice", copies)
            client.submit("after the copy")
        after = [one.position for one in client.follow(until="end")][len(before) :]
    assert len(after) == 3, after
    assert_next(network, [before[-1], *after[:-1]], after)
    mirror.kill_at(len(before) + len(after))
    assert [position for _, position in mirror.rows()] == before + after
    network.succeed("channel prune mychannel --older-than 0s --last-copy")
    block = before[-6].split(":")[1]
    assert network.ordain(f"block {block} --orderer 127.0.0.1:{network.ports[0]}").status() == 1, "nothing was pruned"
    network.nodes[2].kill()
    assert_cursor(network, after)
    # The first copy is now the oldest one that a position can find.
    assert_next(network, after[:-1], after[1:])


ROWS = [follower_killed, follower_restored]
# BFT members reject a recent copy themselves.
RAFT_ROWS = [follower_replayed]
