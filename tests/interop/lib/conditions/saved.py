"""The rows of the table of conditions that concern saved and cancelled submissions."""

import base64
import json
import os
import re
import shutil
import sys
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from network import ORDERER, Network, Process

HERE = Path(__file__).resolve().parent
LIBRARIES = [[os.environ["INTEROP_SDK"]], [sys.executable, str(HERE / "driver.py")], ["node", str(HERE / "driver.js")]]
ORGANISATION = "crypto/peerOrganizations/org1.example.com"
TX_ID = "^[0-9a-f]{64}$"
OUTCOME = "^(?:ordered|refused:|unknown:) .*$"


def drivers(network: Network, role: str, file: str = "connection.json") -> list[Process]:
    return [Process(network, [*library, role, file]) for library in LIBRARIES]


def prepare(network: Network, data: str) -> list[str]:
    """Returns a saved transaction from each language."""
    processes = drivers(network, "prepare")
    for process in processes:
        process.send(data)
    return [process.expect("^[0-9a-f]+(?=\n)")[0] for process in processes]


def start_resubmitting(network: Network, saved: list[str], file: str = "connection.json") -> list[Process]:
    """All languages submit all transactions at the same time."""
    processes = drivers(network, "resubmit", file)
    for process in processes:
        process.send("\n".join(saved))
    return processes


def resubmit(network: Network, saved: list[str], file: str = "connection.json") -> list[str]:
    processes = start_resubmitting(network, saved, file)
    return [outcome for process in processes for outcome in process.expect(OUTCOME, len(saved))]


def chain(network: Network, file: str = "connection.json") -> list[tuple[bytes, str]]:
    """Returns the data of each transaction, with its block and index."""
    blocks = [json.loads(line) for line in network.succeed(f"deliver --json -c {file}").splitlines() if line[:1] == "{"]
    return [
        (base64.b64decode(one.get("data") or ""), f"{block['number']} {index}")
        for block in blocks
        for index, one in enumerate(block["entries"])
    ]


def assert_ordered_once(network: Network, data: str, outcomes: list[str], file: str = "connection.json") -> None:
    """Each language has prepared one transaction with `data`, and has received the positions of all."""
    positions = [f"ordered {position}" for found, position in chain(network, file) if found == data.encode()]
    assert len(positions) == len(LIBRARIES), positions
    assert outcomes == outcomes[: len(LIBRARIES)] * len(LIBRARIES), outcomes
    assert set(outcomes) == set(positions), (outcomes, positions)


def assert_all_match(outcomes: list[str], pattern: str) -> None:
    assert outcomes and all(re.match(pattern, outcome) for outcome in outcomes), outcomes


def administrator_file(network: Network) -> str:
    connection = json.loads((network.folder / "connection.json").read_text())
    connection["identity"]["msp"] = f"{ORGANISATION}/users/Admin@org1.example.com/msp"
    (network.folder / "admin.json").write_text(json.dumps(connection))
    return "admin.json"


class User:
    """The certificate of the connection file's identity, and the key of its CA."""

    def __init__(self, network: Network) -> None:
        (self.file,) = (network.folder / ORGANISATION).glob("users/User1*/msp/signcerts/*")
        (key_file,) = (network.folder / ORGANISATION).glob("ca/*_sk")
        self.certificate = x509.load_pem_x509_certificate(self.file.read_bytes())
        key = serialization.load_pem_private_key(key_file.read_bytes(), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey)
        self.key = key
        self.algorithm = hashes.SHA256() if isinstance(key, ec.EllipticCurvePrivateKey) else None

    def expire(self) -> None:
        old = self.certificate
        start = old.not_valid_before_utc
        new = x509.CertificateBuilder(
            old.issuer, old.subject, old.public_key(), 1, start, start + timedelta(seconds=5), list(old.extensions)
        )
        self.file.write_bytes(new.sign(self.key, self.algorithm).public_bytes(serialization.Encoding.PEM))

    def revocation_list(self) -> bytes:
        now = datetime.now(timezone.utc) - timedelta(minutes=1)
        revoked = x509.RevokedCertificateBuilder(self.certificate.serial_number, now).build()
        issuer = self.certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
        builder = x509.CertificateRevocationListBuilder(
            self.certificate.issuer, now, now + timedelta(days=1), [issuer], [revoked]
        )
        return builder.sign(self.key, self.algorithm).public_bytes(serialization.Encoding.PEM)


def saved_restart(network: Network) -> None:
    saved = prepare(network, "row")
    first = resubmit(network, saved)
    network.restart_all()
    network.nodes[0].kill()
    assert resubmit(network, saved) == first
    assert_ordered_once(network, "row", first)


def saved_maintenance(network: Network) -> None:
    saved = prepare(network, "row")
    network.succeed("config maintenance on --yes")
    processes = start_resubmitting(network, saved)
    time.sleep(2)  # lets the clients meet the mode
    network.succeed("config maintenance off --yes")
    outcomes = [outcome for process in processes for outcome in process.expect(OUTCOME, len(saved))]
    assert_ordered_once(network, "row", outcomes)


def saved_revoked(network: Network) -> None:
    sent, unsent = prepare(network, "sent"), prepare(network, "unsent")
    first = resubmit(network, sent)
    (network.folder / "org1.crl").write_bytes(User(network).revocation_list())
    file = administrator_file(network)
    network.succeed(f"config revoke Org1MSP --crl org1.crl --yes -c {file}")
    assert resubmit(network, sent, file) == first
    assert_all_match(resubmit(network, unsent, file), "refused: .*FORBIDDEN")
    assert_all_match(resubmit(network, sent[:1]), "unknown: .*cannot be searched")
    assert_ordered_once(network, "sent", first, file)


def saved_oversized(network: Network) -> None:
    data = "x" * 300_000
    sent, unsent = prepare(network, data), prepare(network, "y" * 300_000)
    first = resubmit(network, sent)
    network.succeed("config set-batch --absolute-bytes 200000 --preferred-bytes 100000 --yes")
    assert resubmit(network, sent) == first
    assert_all_match(resubmit(network, unsent), "refused: .*exceeds maximum allowed")
    assert_ordered_once(network, data, first)


def saved_expired(network: Network) -> None:
    User(network).expire()
    network.restart_all(ORDERER_GENERAL_AUTHENTICATION_NOEXPIRATIONCHECKS="true")
    sent, unsent = prepare(network, "sent"), prepare(network, "unsent")
    first = resubmit(network, sent)
    network.restart_all()
    file = administrator_file(network)
    assert resubmit(network, sent, file) == first
    assert_all_match(resubmit(network, unsent, file), "unknown: .*expired")
    (network.folder / "org1.crl").write_bytes(User(network).revocation_list())
    network.succeed(f"config revoke Org1MSP --crl org1.crl --yes -c {file}")
    assert_all_match(resubmit(network, unsent, file), "refused: .*FORBIDDEN")
    assert_ordered_once(network, "sent", first, file)


def saved_pruned(network: Network) -> None:
    saved = prepare(network, "row")
    resubmit(network, saved)
    # A BFT channel retains its latest 16 MB.
    (network.folder / "filler").write_bytes(bytes(5_000_000 if network.is_bft else 5000))
    for _ in range(6):
        network.succeed("broadcast --acknowledge committed filler")
    for port, admin in zip(network.ports, network.admin_addresses(), strict=True):
        network.succeed(f"channel prune mychannel --older-than 0s --last-copy --admin {admin}")
        assert network.ordain(f"block 3 --orderer 127.0.0.1:{port}").status() == 1, "nothing was pruned"
    network.restart_all()
    assert_all_match(resubmit(network, saved), "unknown: ")


def saved_unreadable(network: Network) -> None:
    # Every clock is wrong by more than this, so all reads are refused.
    network.restart_all(ORDERER_GENERAL_AUTHENTICATION_TIMEWINDOW="1ns")
    outcomes = resubmit(network, prepare(network, "row"))
    network.restart_all()
    network.until_ordering()
    assert_ordered_once(network, "row", outcomes)
    assert b"" not in [data for data, position in chain(network) if position != "0 0"], "a probe was ordered"


def restore(network: Network, backup: str) -> None:
    def import_ledger(node: int, *options: str) -> Process:
        command = Process(network, [ORDERER, "ledger", "import", f"../{backup}", *options], f"orderer{node + 1}")
        assert command.status() == 0, command
        return command

    for node, process in network.nodes.items():
        process.kill()
        shutil.rmtree(network.folder / f"orderer{node + 1}/data")
    stopped_at = import_ledger(0, "--dry-run").expect(r"--all-stopped-at (\S+@\S+)")[0]
    for node in network.nodes:
        import_ledger(node, "--genesis", "../genesis.block", "--all-stopped-at", stopped_at)
    network.restart_all()


def saved_restored(network: Network) -> None:
    def add_blocks() -> None:
        for _ in range(8):
            network.until_ordering()

    network.succeed("backup -o backup.blocks")
    add_blocks()
    saved = prepare(network, "row")
    restore(network, "backup.blocks")
    network.until_ordering()
    processes = start_resubmitting(network, saved)
    time.sleep(2)  # lets the clients meet the lower height
    assert b"row" not in dict(chain(network))
    add_blocks()
    outcomes = [outcome for process in processes for outcome in process.expect(OUTCOME, len(saved))]
    network.restart_all()
    assert resubmit(network, saved) == outcomes
    assert_ordered_once(network, "row", outcomes)


def cancelled(network: Network) -> None:
    writers = drivers(network, "submit")
    for writer in writers:
        writer.send("before")
        writer.expect(TX_ID)
    for node in network.nodes.values():
        node.kill()
    for writer in writers:
        writer.send("abandoned")
    for writer in writers:
        writer.expect("^cancelled$")
        writer.send("after")
    network.restart_all()
    for count in (2, 3):
        for writer in writers:
            writer.expect(TX_ID, count)
            writer.send("after")
    assert b"abandoned" not in dict(chain(network))


def positions(network: Network) -> None:
    for in_flight in (1, 7):
        lines = [f"{in_flight}-{number}" for number in range(20)]
        writer = network.ordain(f"broadcast --position --in-flight {in_flight}")
        writer.send("\n".join(lines))
        printed = writer.expect("^[0-9a-f]{64} ([0-9]+ [0-9]+)\n", len(lines))
        found = dict(chain(network))
        assert printed == [found[line.encode()] for line in lines], writer
    writer = network.ordain("broadcast --position --json")
    writer.send("json")
    line = json.loads(writer.expect("^{.*}$")[0])
    assert f"{line['position']['block']} {line['position']['index']}" == dict(chain(network))[b"json"], writer


def broadcast_retries(network: Network) -> None:
    lines = [f"line {number}" for number in range(60)]
    writer = network.ordain("broadcast --in-flight 1 --acknowledge committed")
    writer.send("\n".join(lines))
    for node in network.nodes:
        writer.expect(TX_ID, 10 * (node + 1))
        network.restart(node)
    writer.expect(TX_ID, len(lines))
    assert [data.decode() for data, _ in chain(network) if data.startswith(b"line ")] == lines


ROWS = [
    saved_restart,
    saved_maintenance,
    saved_revoked,
    saved_oversized,
    saved_expired,
    saved_pruned,
    saved_unreadable,
    saved_restored,
    cancelled,
    positions,
    broadcast_retries,
]
