"""outbox.py CONSENSUS KILLS [overflow] : runs the manual's outbox examples while it kills them and restarts nodes.

With `overflow`, they also resume after more traffic than the nodes remember. ORDAIN_SEED repeats the random choices.
"""

import os
import random
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from network import Network, Process, wait
from ordain_client.connection_file import ConnectionFile
from ordain_client.messages import encode
from ordain_client.orderer import Orderer
from ordain_client.saved import Saved
from ordain_client.statuses import Disposition
from saved import chain, prepare

ROOT = Path(__file__).resolve().parents[4]
EXAMPLES = [
    [str(Path(os.environ["INTEROP_SDK"]).with_name("outbox"))],
    [sys.executable, "-B", str(ROOT / "clients/python/outbox.py")],
    ["node", str(ROOT / "clients/node/outbox.js")],
]


class Outbox:
    """A directory of rows. The data of each row is its path."""

    def __init__(self, network: Network, name: str) -> None:
        self.network, self.name = network, name
        self.rows: list[Path] = []
        (network.folder / name).mkdir()

    def add(self) -> Path:
        row = self.network.folder / self.name / f"{len(self.rows):05}.data"
        row.write_text(f"{self.name}/{row.name}")
        self.rows.append(row)
        return row

    def count(self, *suffixes: str) -> int:
        return sum(file.suffix in suffixes for file in (self.network.folder / self.name).iterdir())

    def start(self, example: list[str]) -> Process:
        return Process(self.network, [*example, "connection.json", self.name])

    def run_until(self, processes: list[Process], files: int) -> None:
        """Waits for this number of saved transactions and receipts."""

        def has_failed() -> bool:
            return any(process.child.poll() for process in processes)

        wait(lambda: has_failed() or self.count(".tx", ".receipt") >= files, processes[0].__str__, interval=0.002)
        assert not has_failed(), list(map(str, processes))

    def check(self, transactions: list[tuple[bytes, str]]) -> None:
        """Every row is in the chain once, in order, and where its receipt states."""
        found = [one for one in transactions if one[0].startswith(f"{self.name}/".encode())]
        expected = [(row.read_bytes(), row.with_suffix(".receipt").read_text().strip()) for row in self.rows]
        assert found == expected, f"only in the chain or in the outbox: {sorted(set(found) ^ set(expected))}"


def finish(processes: list[Process]) -> None:
    for process in processes:
        assert process.status() == 0, process


def crash(network: Network, kills: int) -> Outbox:
    outbox, interrupted = Outbox(network, "crashing"), 0
    for number in range(kills):
        while len(outbox.rows) < outbox.count(".receipt") + 5:
            outbox.add()
        # Each language continues the work of another one, and sometimes two run at the same time.
        examples = [EXAMPLES[number % len(EXAMPLES)], *random.sample(EXAMPLES, int(random.random() < 0.3))]
        files = outbox.count(".tx", ".receipt") + random.randint(1, 5)
        processes = [outbox.start(example) for example in examples]
        outbox.run_until(processes, files)
        time.sleep(random.choice([0, random.uniform(0, 0.01), random.uniform(0, 0.1)]))
        for process in processes:
            process.kill()
        interrupted += outbox.count(".tx") > outbox.count(".receipt")
        if number % 3 == 2:
            # All nodes lose their history, and the last receipt is lost as in a power failure.
            network.restart_all()
            for row in outbox.rows[: outbox.count(".receipt")][-1:]:
                row.with_suffix(".receipt").unlink()
        elif random.random() < 0.5:
            network.restart(random.randrange(len(network.nodes)))
    finish([outbox.start(random.choice(EXAMPLES))])
    print(f"{len(outbox.rows)} rows; {interrupted} of {kills} kills left a saved transaction without a receipt")
    return outbox


def exceed_history(network: Network) -> None:
    """After a restart, BFT members remember 256 blocks or 16 MiB, and Raft members read back 16,384 blocks."""
    network.succeed("config set-batch --max-messages 1 --yes")
    if network.is_bft:
        (network.folder / "filler").write_bytes(bytes(6_000_000))
        network.succeed("broadcast --acknowledge committed filler filler filler")
    count = 260 if network.is_bft else 16_400
    writer = network.ordain("broadcast --acknowledge committed")
    for _ in range(0, count, 20):
        writer.send("\n".join("x" * 20))
    for done in range(0, count, 260):
        writer.expect("^[0-9a-f]{64}$", min(done + 260, count))
    network.restart_all()
    network.until_ordering()


def assert_forgotten(network: Network, saved: bytes) -> None:
    file, copy = ConnectionFile.read(network.folder / "connection.json"), Saved.decode(saved)
    for address in file.addresses:
        orderer = Orderer(address, file)

        def is_stale(orderer: Orderer = orderer) -> bool:
            answer = orderer.submit(encode({14: copy.height, 15: copy.envelope}), True)
            assert answer.disposition is not Disposition.ORDERED, f"{orderer.address} still remembers"
            return answer.disposition is Disposition.STALE

        wait(is_stale, lambda: "a node reports no stale height")
        orderer.close()


def overflow(network: Network) -> list[Outbox]:
    """Each language finds one transaction of another language in the blocks, and submits one that was never sent."""
    outboxes = [Outbox(network, f"forgotten{number}") for number in range(len(EXAMPLES))]
    sent = [outbox.add() for outbox in outboxes]
    finish([outbox.start(EXAMPLES[number - 1]) for number, outbox in enumerate(outboxes)])
    for number, outbox in enumerate(outboxes):
        sent[number].with_suffix(".receipt").unlink()
        unsent = outbox.add()
        unsent.with_suffix(".tx").write_bytes(bytes.fromhex(prepare(network, unsent.read_text())[number - 2]))
    exceed_history(network)
    assert_forgotten(network, sent[0].with_suffix(".tx").read_bytes())
    processes = [outbox.start(example) for outbox, example in zip(outboxes, EXAMPLES, strict=True)]
    for process in processes:
        assert process.status(timeout=600) == 0, process
    return outboxes


def refuse(network: Network) -> list[Outbox]:
    """A refused row is recorded, and does not block the next one."""
    network.succeed("config set-batch --absolute-bytes 200000 --preferred-bytes 100000 --yes")
    outboxes = [Outbox(network, f"refusing{number}") for number in range(len(EXAMPLES))]
    for outbox, example in zip(outboxes, EXAMPLES, strict=True):
        outbox.add().write_bytes(bytes(300_000))
        outbox.add()
        finish([outbox.start(example)])
        assert "exceeds maximum allowed" in outbox.rows.pop(0).with_suffix(".refused").read_text()
    return outboxes


def main(consensus: str, kills: str, *options: str) -> None:
    seed = int(os.environ.get("ORDAIN_SEED") or random.randrange(10**9))
    print(f"seed {seed}", flush=True)
    random.seed(seed)
    with ExitStack() as cleanup:
        folder = Path(os.environ["INTEROP_FOLDER"], f"outbox-{consensus}")
        network = Network(folder, consensus, cleanup, segment_size="64 MB")
        outboxes = [crash(network, int(kills)), *(overflow(network) if "overflow" in options else [])]
        network.until_ordering()
        outboxes += refuse(network)
        transactions = chain(network)
        for outbox in outboxes:
            outbox.check(transactions)


if __name__ == "__main__":
    # Stops the nodes when the runner's timeout ends this script.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(*sys.argv[1:])
