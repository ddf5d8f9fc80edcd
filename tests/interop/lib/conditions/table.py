"""table.py CONSENSUS [ROW...] : runs the table of conditions in docs/spec/clients.md against every client."""

import http.cookiejar
import os
import shutil
import signal
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import followers
import saved
from network import ORDAIN, Network, Process, Proxy
from saved import TX_ID, User, drivers

DELIVER = "deliver --format table"
"""As JSON, the blocks of `pruned` have 33 MB, which a development build prints slowly and each poll would read again."""
TABLE_ID_LENGTH = 12
READS = [DELIVER, "block 2", "find {}", "proof {}", "backup -o copy", "bench --read", "config fetch"]
"""Commands that use Deliver. The argument is an early transaction."""
ADMIN_READS = ["channel list", "channel info", "channel fetch 2 -o two.block"]
BENCH = "bench -n 20"
WRITES = [
    "config set-batch --max-messages 77 --yes",
    "config set-batch --max-messages 78 --yes --admin",
    "config set-batch --max-messages 79 --output update.pb",
    "channel update --envelope update.pb",
]
"""All config commands submit as `set-batch` does."""
REPORTS = ["status --once", "doctor", "node log-level"]
"""Commands that address every node, and so may fail. They must still report on the healthy ones."""


def writers(network: Network) -> list[Process]:
    broadcast = "broadcast --acknowledge committed --timeout 180s"
    return [*drivers(network, "submit"), network.ordain(f"{broadcast} --in-flight 1"), network.ordain(broadcast)]


def readers(network: Network) -> list[Process]:
    return [*drivers(network, "follow"), network.ordain(f"{DELIVER} --follow")]


class Clients:
    """A running writer and reader of each kind."""

    def __init__(self, network: Network) -> None:
        self.writers, self.readers, self.rounds = writers(network), readers(network), 0
        self.ids: list[str] = []
        self.send()
        self.confirm()

    def keep_only_libraries(self) -> None:
        for processes in (self.writers, self.readers):
            for command in [process for process in processes if process.program == ORDAIN]:
                command.kill()
                processes.remove(command)

    def send(self) -> None:
        self.rounds += 1
        for writer in self.writers:
            writer.send("x" * 5000)

    def confirm(self) -> None:
        """Every reader gets every transaction once."""
        self.ids = [tx_id for writer in self.writers for tx_id in writer.expect(TX_ID, self.rounds)]
        for reader in self.readers:
            for tx_id in self.ids:
                assert len(reader.expect(tx_id[:TABLE_ID_LENGTH])) == 1, f"{tx_id} is repeated: {reader}"


def assert_unaffected(network: Network, cause: Callable[[], object], bench_error: str = "") -> Clients:
    """Running clients continue after `cause`, and new ones work."""
    running = Clients(network)
    cause()
    network.until_ordering()
    time.sleep(1)  # makes the clients idle
    running.send()
    Clients(network)
    running.confirm()
    reports = [network.ordain(command) for command in REPORTS]
    for process in [network.ordain(command.format(running.ids[0])) for command in READS + ADMIN_READS]:
        assert process.status() == 0, process
    assert '"number":2' in console(network, "/api/blocks/2")
    for report in reports:
        assert report.status() in (0, 1, 3) and report.output(), report
    if bench_error:
        assert_fail([network.ordain(BENCH)], bench_error)
    else:
        network.succeed(BENCH)
    for command in WRITES:
        network.succeed(command)
    return running


def console(network: Network, path: str) -> str:
    link = network.ordain("console").expect(r"http://\S+")[0]
    cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies)
    browser.open(link)
    try:
        return str(browser.open(urllib.parse.urljoin(link, path)).read())
    except urllib.error.HTTPError as error:
        return str(error.read())


def assert_fail(processes: list[Process], explanation: str, line: str = "x") -> None:
    for process in processes:
        process.send(line)
    for process in processes:
        assert process.status() == 1, process
        process.expect(explanation)


def assert_commands_fail(network: Network, explanation: str) -> None:
    assert_fail([network.ordain(command.format("0" * 64)) for command in [*READS, BENCH, WRITES[0]]], explanation)
    assert explanation in (page := console(network, "/api/blocks/1")), page


def dead(network: Network) -> None:
    assert_unaffected(network, network.nodes[0].kill)


def silent(network: Network) -> None:
    network.add_proxies()
    assert_unaffected(network, lambda: setattr(network.proxies[0], "is_silent", True))


def paused(network: Network) -> None:
    clients = assert_unaffected(network, lambda: network.nodes[0].child.send_signal(signal.SIGSTOP))
    network.nodes[0].child.send_signal(signal.SIGCONT)
    network.until_ordering()
    clients.send()
    clients.confirm()


def full(network: Network) -> None:
    error = "" if network.is_bft else "intake is paused"
    assert_unaffected(network, lambda: network.restart(0, ORDERER_GENERAL_DISKGUARD_MINFREE="1000000 GB"), error)


def pruned(network: Network) -> None:
    def prune() -> None:
        # A BFT channel retains its latest 16 MB.
        (network.folder / "filler").write_bytes(bytes(5_000_000 if network.is_bft else 5000))
        for _ in range(5):
            network.succeed("broadcast --acknowledge committed filler")
        network.succeed("channel prune mychannel --older-than 0s --last-copy")
        assert network.ordain(f"block 2 --orderer 127.0.0.1:{network.ports[0]}").status() == 1, "nothing was pruned"

    assert_unaffected(network, prune)


def removed(network: Network) -> None:
    assert_unaffected(network, lambda: network.succeed(f"config remove-consenter 127.0.0.1:{network.ports[0]} --yes"))


def no_channel(network: Network) -> None:
    def wipe() -> None:
        network.nodes[0].kill()
        shutil.rmtree(network.folder / "orderer1/data")
        network.restart(0)

    assert_unaffected(network, wipe)


def closed_connection(network: Network) -> None:
    network.add_proxies()
    assert_unaffected(network, lambda: list(map(Proxy.close_connections, network.proxies)))


def lost_connection(network: Network) -> None:
    network.add_proxies()
    assert_unaffected(network, lambda: list(map(Proxy.forget_connections, network.proxies)))


def maintenance(network: Network) -> None:
    clients = Clients(network)
    network.succeed("config maintenance on --yes")
    for port in network.ports:
        network.ordain(f"deliver --follow --timeout 1s --orderer 127.0.0.1:{port}").status()
    if network.is_bft:
        assert_fail([clients.writers.pop()], "maintenance")
    clients.send()
    assert_commands_fail(network, "maintenance")
    network.succeed("config maintenance off --yes")
    clients.confirm()


def expired(network: Network) -> None:
    User(network).expire()
    assert_fail(writers(network) + readers(network), "expired")
    assert_commands_fail(network, "expired")


def wrong_clock(network: Network) -> None:
    # Every clock is wrong by more than this.
    network.restart_all(ORDERER_GENERAL_AUTHENTICATION_TIMEWINDOW="1ns")
    network.until_ordering()
    assert_fail(readers(network), "clock")
    assert_commands_fail(network, "clock")
    for writer in writers(network):
        writer.send("x")
        writer.expect(TX_ID)


def oversized(network: Network) -> None:
    network.succeed("config set-batch --absolute-bytes 200000 --preferred-bytes 100000 --yes")
    network.restart_all(ORDERER_GENERAL_MAXRECVMSGSIZE="1000000")
    network.until_ordering()
    assert_fail(writers(network), "[Rr]efused.*exceeds maximum allowed", "x" * 300_000)
    assert_fail(writers(network), "MaxRecvMsgSize", "x" * 2_000_000)


NODE_ROWS = [dead, silent, paused, full, pruned, removed, no_channel]
ROWS = [*NODE_ROWS, closed_connection, lost_connection, maintenance, expired, wrong_clock, oversized]
ROWS += [*saved.ROWS, *followers.ROWS]


def main(consensus: str, *names: str) -> int:
    rows, failures = {row.__name__: row for row in ROWS + (followers.RAFT_ROWS if consensus != "bft" else [])}, 0
    for name in names or rows:
        try:
            with ExitStack() as cleanup:
                rows[name](Network(Path(os.environ["INTEROP_FOLDER"], f"{consensus}-{name}"), consensus, cleanup))
            print("pass", consensus, name, flush=True)
        except AssertionError as error:
            failures += 1
            print("FAIL", consensus, name, error, flush=True)
    return failures


if __name__ == "__main__":
    # Stops the nodes when the runner's timeout ends this script.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main(*sys.argv[1:]))
