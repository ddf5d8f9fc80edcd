"""examples.py PROGRAM CONSENSUS [killed-leader] : runs the Go or Java example against a cluster."""

import json
import os
import signal
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import mkdtemp

from network import Network, Process, wait


def is_leader(network: Network, node: dict[str, str]) -> bool:
    consensus = json.loads(network.succeed(f"channel info --json --admin {node['admin']}"))["consensus"]
    return bool(consensus["id"] == consensus["leader"])


def list_leader_first(network: Network) -> Process:
    """Writes leader.json, and returns the leader."""
    file = json.loads((network.folder / "connection.json").read_text())
    nodes = file["orderers"]
    wait(lambda: any(is_leader(network, node) for node in nodes), lambda: "a leader")
    leader = [is_leader(network, node) for node in nodes].index(True)
    (network.folder / "leader.json").write_text(json.dumps({**file, "orderers": nodes[leader:] + nodes[:leader]}))
    return network.nodes[leader]


def assert_ordered_once(network: Network, example: Process, text: str) -> None:
    assert example.status() == 0, example
    example.expect(rf"^block \d+: {text}$")
    # A pending second copy would precede one of these.
    network.succeed("broadcast --acknowledge committed connection.json connection.json")
    assert network.succeed("deliver --format table").count(text) == 1, example


def kill_leader(network: Network, program: str) -> None:
    """Kills the leader after the first copy. On Raft, a long batch timeout keeps several copies pending until then."""
    if not network.is_bft:
        network.succeed("config set-batch --max-messages 2 --timeout 1h --yes")
    leader = list_leader_first(network)
    example = Process(network, [program, "leader.json", "survivor"])
    example.expect("^sending a copy", 1 if network.is_bft else 3)
    leader.kill()
    if not network.is_bft:
        # A config update also ends the pending batch.
        command = "config set-batch --timeout 100ms --yes"
        wait(lambda: network.ordain(command).status() == 0, lambda: "a new leader")
    assert_ordered_once(network, example, "survivor")


def main(program: str, consensus: str, *options: str) -> None:
    with ExitStack() as cleanup:
        network = Network(Path(mkdtemp(dir=os.environ["INTEROP_FOLDER"])), consensus, cleanup)
        assert_ordered_once(network, Process(network, [program, "connection.json", "greeting"]), "greeting")
        if "killed-leader" in options:
            kill_leader(network, program)


if __name__ == "__main__":
    # Stops the nodes when the runner's timeout ends this script.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(*sys.argv[1:])
