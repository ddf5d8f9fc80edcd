"""failover.py CONSENSUS [CASE...] : tests that newly started clients find the channel after its config has changed."""

import json
import os
import re
import shutil
import signal
import socket
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from consortium import Consortium
from network import ORDAIN, ORDERER, Process, node_ports, wait
from saved import LIBRARIES, TX_ID

FAILED = "other endpoints of the channel have failed too: .*127.0.0.1:{}"
IMPATIENT = [
    [sys.executable, "-c", "import sys, ordain_client as o; o.Client(sys.argv[1], patience=0).submit('x')"],
    ["node", "-e", "new (require('ordain-client').Client)(process.argv[1], { patience: 0 }).submit('x')"],
]
SHORT_LIVED = [
    [sys.executable, "-c", "import sys, ordain_client as o; o.Client(sys.argv[1]).height()"],
    ["node", "-e", "new (require('ordain-client').Client)(process.argv[1]).height().then(() => process.exit())"],
]


class Application:
    """A connection file with its own copy of the genesis block, and therefore its own saved config."""

    def __init__(self, network: Consortium, name: str, port: int, library: list[str] | None = None) -> None:
        self.network, self.library, self.file = network, library, f"{name}.json"
        self.saved = network.folder / f"{name}.block.latest"
        shutil.copy(network.folder / "genesis.block", network.folder / f"{name}.block")
        settings = json.loads((network.folder / "connection.json").read_text())
        orderers = [{"address": f"127.0.0.1:{port}"}]
        (network.folder / self.file).write_text(
            json.dumps({**settings, "genesis": f"{name}.block", "orderers": orderers})
        )

    def submit(self) -> Process:
        """Starts a client, and leaves it running once it has submitted a transaction."""
        command = [ORDAIN, *f"broadcast --acknowledge committed --in-flight 1 -c {self.file}".split()]
        client = Process(self.network, [*self.library, "submit", self.file] if self.library else command)
        client.send("x")
        client.expect(TX_ID)
        return client

    def read(self) -> None:
        """Runs a client until it has read from the channel."""
        if not self.library:
            self.network.succeed(f"config fetch -c {self.file}")
            return
        client = Process(self.network, [*self.library, "follow", self.file])
        client.expect(TX_ID)
        client.kill()

    def has_saved_during(self, program: list[str]) -> bool:
        """Runs a client that ends after one call."""
        before = self.content()
        Process(self.network, [*program, self.file]).status()
        return self.content() != before

    def fails_with(self, command: list[str], pattern: str) -> bool:
        client = Process(self.network, [*command, self.file])
        assert client.status() == 1, client
        return bool(re.search(pattern, client.output()))

    def content(self) -> bytes:
        return self.saved.read_bytes() if self.saved.exists() else b""

    def save(self) -> None:
        """Uses a client until it has saved another config."""
        before, client = self.content(), self.submit()

        def has_changed() -> bool:
            client.send("x")
            return self.content() != before

        wait(has_changed, lambda: f"{self.saved} is unchanged: {client}", interval=0.5)
        client.kill()


def applications(network: Consortium, port: int) -> list[Application]:
    return [Application(network, f"app{index}", port, one) for index, one in enumerate([*LIBRARIES, None])]


def update(network: Consortium, command: str) -> None:
    """Has the other organisations sign an update, and submits it."""
    network.succeed(f"{command} --output ../update")
    for org in range(1, len(network.ports)):
        network.succeed_as(org, "config sign ../update")
    network.succeed("config submit ../update --yes")


def force_recovery(network: Consortium, arguments: str) -> None:
    command = Process(network, [ORDERER, "ledger", "force-recovery", "mychannel", *arguments.split()], "orderer1")
    assert command.status() == 0, command


def spare_port(network: Consortium) -> int:
    while True:
        port = node_ports("etcdraft")[0]
        if all(abs(port - other) >= 10 for other in network.ports):
            return port


def closed_port(network: Consortium) -> int:
    """Reserves a port that refuses connections."""
    reserved = network.cleanup.enter_context(socket.socket())
    reserved.bind(("127.0.0.1", 0))
    return int(reserved.getsockname()[1])


def replaced_ca(network: Consortium) -> None:
    apps, unsaved = applications(network, network.ports[0]), Application(network, "unsaved", network.ports[0])
    network.replace_ca(1)
    network.until("status --once", 0, "all well")
    apps[0].saved.write_bytes(b"corrupt\n")
    for app in apps:
        app.save()
    # Each client gets the file that another implementation has written.
    contents = [app.content() for app in apps]
    for app, content in zip(apps, contents[1:] + contents[:1], strict=True):
        app.saved.write_bytes(content)

    # Not even root can replace a directory with a file.
    unsaved.saved.mkdir()
    network.until("doctor --json -c unsaved.json", 3, "no_failover")
    network.until("config fetch --refresh -c unsaved.json", 1, "unsaved.block.latest")
    unsaved.submit().kill()
    network.until("doctor", 0, "no problems found")

    network.nodes[0].kill()
    network.until_ordering()
    for app in apps:
        app.submit().kill()
    commands = [[ORDAIN, "deliver", "-c"], [ORDAIN, "config", "fetch", "--refresh", "-c"], *IMPATIENT]
    for command in commands:
        wait(partial(unsaved.fails_with, command, FAILED.format(network.ports[1])), command.__str__)

    unsaved.saved.rmdir()
    network.succeed(f"config fetch --refresh -c unsaved.json --orderer 127.0.0.1:{network.ports[2]}")
    listed = json.loads((network.folder / unsaved.file).read_text())["orderers"]
    assert listed == [{"address": f"127.0.0.1:{port}"} for port in network.ports], listed
    unsaved.submit().kill()

    # Only the saved config has the CAs of the running nodes, and one organisation lists many dead endpoints.
    outdated = unsaved.content()
    others = " ".join(f"127.0.0.1:{closed_port(network)}" for _ in range(20))
    network.succeed_as(1, f"config set-endpoints Org1 127.0.0.1:{network.ports[1]} {others} --yes")
    for program in SHORT_LIVED:
        unsaved.saved.write_bytes(outdated)
        wait(partial(unsaved.has_saved_during, program), program.__str__)
    proxied = Application(network, "proxied", closed_port(network))
    proxied.saved.write_bytes(unsaved.content())
    assert "not verified" not in network.succeed("config fetch -c proxied.json")


def departed_node(network: Consortium) -> None:
    """The only listed node is neither in the genesis block nor in the newest config."""
    port = spare_port(network)
    network.succeed(f"network add-node --address 127.0.0.1:{port} --only-files")
    node = Process(network, [ORDERER], "orderer2")
    update(network, f"network add-node --address 127.0.0.1:{port}")
    network.until("status --once", 0, "all well")
    apps = applications(network, port)
    for app in apps:
        app.save()
    network.succeed(f"config set-endpoints Org0 127.0.0.1:{network.ports[0]} --yes")
    for app in apps:
        app.save()
    node.kill()
    network.until_ordering()
    for app in apps:
        app.submit().kill()

    for other in list(network.nodes.values())[1:]:
        other.kill()
    advice = f"config fetch --refresh --orderer 127.0.0.1:{network.ports[0]}"
    for command in IMPATIENT:
        wait(partial(apps[0].fails_with, command, advice), command.__str__)


def other_history(network: Consortium) -> None:
    """One node's config is saved only once no other orderer contradicts it. Going back needs a majority."""
    # The old majority would stop if it could find the recovered node.
    port, data = spare_port(network), network.folder / "orderer1/data"
    apps, address = applications(network, port), f"127.0.0.1:{port}"
    network.until_ordering()
    network.nodes[0].kill()
    shutil.copytree(data, data.with_name("old"))
    force_recovery(network, f"--consenter {address}=tls/server.crt --output ../../update")
    for org in (1, 2):
        network.succeed_as(org, "config sign ../update")
    force_recovery(network, "--update ../../update --yes")
    network.restart(0, ORDERER_GENERAL_LISTENPORT=str(port))
    network.until(f"config set-endpoints Org0 {address} --yes -c connection.json --orderer {address}", 0, "")
    for org in (1, 2):
        network.until(f"broadcast --acknowledge committed -c ../org{org}/connection.json connection.json", 0, "")
    network.until("config fetch --refresh -c app0.json", 1, "confirm config block")
    for app in apps:
        app.read()
        assert not app.content(), app.saved

    for node in (1, 2):
        network.nodes[node].kill()
    for app in apps:
        app.save()
    recovered = [app.content() for app in apps]

    network.nodes[0].kill()
    shutil.rmtree(data)
    data.with_name("old").rename(data)
    network.restart(0, ORDERER_GENERAL_LISTENPORT=str(port))
    network.until("config fetch --refresh -c app0.json", 1, "the saved config is newer")
    for app in apps:
        app.read()
    assert [app.content() for app in apps] == recovered

    network.nodes[0].kill()
    for node in (1, 2):
        network.restart(node)
    network.until("broadcast --acknowledge committed -c ../org1/connection.json connection.json", 0, "")
    for app in apps:
        app.save()


def main(consensus: str, *names: str) -> None:
    cases = {case.__name__: case for case in [replaced_ca, departed_node, other_history]}
    for name in names or cases:
        with ExitStack() as cleanup:
            cases[name](Consortium(Path(os.environ["INTEROP_FOLDER"], f"{consensus}-{name}"), consensus, cleanup))
        print("pass", consensus, name, flush=True)


if __name__ == "__main__":
    # Stops the nodes when the runner's timeout ends this script.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(*sys.argv[1:])
