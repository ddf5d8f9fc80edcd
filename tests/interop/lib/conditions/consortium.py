"""consortium.py CONSENSUS [CASE...] : tests tools and clients that have the access of only one organisation."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from datetime import datetime, timedelta, timezone
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from network import ORDAIN, ORDERER, Network, Process, node_ports, wait
from saved import TX_ID, drivers
from table import READS, Clients, console


class Consortium(Network):
    """One node for each organisation. Clients run in the first one's directory, and know only its node and CA."""

    def __init__(self, folder: Path, consensus: str, cleanup: ExitStack) -> None:
        self.folder, self.cleanup, self.nodes = folder / "org0", cleanup, {}
        self.ports = node_ports(consensus)
        folder.mkdir()
        for org, port in enumerate(self.ports):
            init = f"network init-member org{org} --org Org{org}:org{org}.example --nodes 127.0.0.1:{port}"
            subprocess.run([ORDAIN, *init.split()], cwd=folder, check=True, capture_output=True)
        self.restart_all()
        members = " ".join(f"../org{org}/Org{org}.json" for org in self.nodes)
        self.succeed(f"network assemble {members} --consensus {consensus} --output ../first.block")
        for org in self.nodes:
            self.succeed_as(org, f"network join ../first.block {members} --consensus {consensus}")
        self.until("status --once", 0, "all well")

    def restart(self, node: int, **settings: str) -> None:
        if node in self.nodes:
            self.nodes[node].kill()
        settings["ORDERER_GENERAL_CERTRELOADINTERVAL"] = "500ms"
        self.nodes[node] = Process(self, [ORDERER], f"../org{node}/orderer1", **settings)
        self.nodes[node].expect("Beginning to serve requests")

    def succeed_as(self, org: int, arguments: str) -> None:
        command = Process(self, [ORDAIN, *arguments.split()], f"../org{org}")
        assert command.status() == 0, command

    def until(self, arguments: str, status: int, text: str) -> None:
        runs: list[Process] = []

        def matches() -> bool:
            runs.append(self.ordain(arguments))
            return runs[-1].status() == status and text in runs[-1].output()

        wait(matches, lambda: f"{text} from {runs[-1]}")

    def replace_ca(self, org: int) -> None:
        self.succeed_as(org, f"config replace-ca --output ../{org}.plan")
        for other in self.nodes.keys() - {org}:
            self.succeed_as(other, f"config sign ../{org}.plan")
        self.succeed_as(org, f"config replace-ca --apply ../{org}.plan --yes --no-peers")
        self.restart(org)
        self.until(f"status --once -c ../org{org}/connection.json", 0, "all well")
        self.succeed_as(org, "config replace-ca --finish --yes")

    def shorten(self, org: int, pattern: str, ca: str) -> None:
        """Reissues a certificate, so that it expires tomorrow."""
        folder = self.folder / f"../org{org}"
        (file,), (key_file,) = folder.glob(pattern), folder.glob(f"crypto/*/*/{ca}/*_sk")
        old, end = x509.load_pem_x509_certificate(file.read_bytes()), datetime.now(timezone.utc) + timedelta(days=1)
        key = serialization.load_pem_private_key(key_file.read_bytes(), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)
        new = x509.CertificateBuilder(
            old.issuer, old.subject, old.public_key(), 1, old.not_valid_before_utc, end, list(old.extensions)
        )
        file.write_bytes(new.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))


def health(network: Consortium) -> None:
    """The tools show a healthy consortium as healthy, and notice a lost quorum."""
    file = json.loads((network.folder / "connection.json").read_text())
    others = [{"address": f"127.0.0.1:{port}"} for port in network.ports[1:]]
    for name, orderers in {"all": file["orderers"] + others, "others": others}.items():
        (network.folder / f"{name}.json").write_text(json.dumps({**file, "orderers": orderers}))
    for name in ["connection", "all", "others"]:
        network.until(f"status --once -c {name}.json", 0, "all well")
        network.until(f"doctor -c {name}.json", 0, "no problems found")
    network.until(f"node can-stop 127.0.0.1:{network.ports[0]} -c all.json", 0, "can stop")
    assert '"findings":[]' in (page := console(network, "/api/cluster")), page
    network.nodes[1].kill()
    network.until("status --once", 3, "member_missing")
    network.nodes[2].kill()
    network.until("status --once", 3, "not all ready")
    network.until("status --once -c others.json", 1, "unreachable")
    network.until("doctor", 3, "restore the quorum")


def own_node_down(network: Consortium) -> None:
    running = Clients(network)
    network.nodes[0].kill()
    network.until_ordering()
    running.send()
    Clients(network)
    running.confirm()
    for command in READS:
        network.succeed(command.format(running.ids[0]))


def refreshed_file(network: Consortium) -> None:
    """The file lists all nodes and one CA. New clients use the right CA for each node at the first attempt."""

    def failed_handshakes() -> list[int]:
        return [node.output().count("TLS handshake failed") for node in network.nodes.values()]

    before = failed_handshakes()
    network.succeed("config fetch --refresh")
    for client in drivers(network, "submit"):
        client.send("x")
        client.expect(TX_ID)
        assert "CERTIFICATE_VERIFY_FAILED" not in client.output(), client
    assert failed_handshakes() == before, [str(node) for node in network.nodes.values()]


def second_channel(network: Consortium) -> None:
    network.succeed("channel create second --plan ../second.plan")
    for org in network.nodes.keys() - {0}:
        network.succeed_as(org, "config sign ../second.plan")
    for org in network.nodes:
        network.succeed_as(org, "config submit ../second.plan --yes")
    network.until("status --once", 0, "all well")
    network.nodes[0].kill()
    for selection in ["--channel second", "-c connection-second.json"]:
        network.until(f"deliver {selection}", 0, "")


def follower(network: Consortium) -> None:
    network.succeed(f"config remove-consenter 127.0.0.1:{network.ports[0]} --output ../removal")
    for org in network.nodes.keys() - {0}:
        network.succeed_as(org, "config sign ../removal")
    network.succeed_as(1, "config submit ../removal --yes")
    network.until("status --once", 0, "follower")
    for org in network.nodes.keys() - {0, 1}:
        network.nodes[org].kill()
    network.until("status --once", 3, "no quorum")
    network.until("doctor", 3, f"mychannel: 1 of {len(network.nodes) - 1} consenters are reachable")


def new_cas(network: Consortium) -> None:
    """Running libraries outlive all CAs that they started with, including that of their own identity."""
    running = Clients(network)
    running.keep_only_libraries()
    for org in network.nodes:
        network.replace_ca(org)
        running.send()
        running.confirm()
    # A client in use reads the config every two seconds. Until it has, it may trust no other node.
    for _ in range(3):
        time.sleep(1)
        running.send()
        running.confirm()
    network.nodes[0].kill()
    running.send()
    running.confirm()


def rejoin(network: Consortium) -> None:
    network.replace_ca(0)
    network.succeed("channel remove mychannel --yes")
    assert "joining with config block" in network.succeed("channel join")

    def is_ready() -> bool:
        # A BFT member votes again only after further blocks.
        network.until_ordering()
        return network.ordain("status --once").status() == 0

    wait(is_ready, lambda: "the node is not ready")


def certificates(network: Consortium) -> None:
    network.shorten(0, "orderer1/msp/signcerts/*", "ca")
    network.until("status --once", 0, "restart_required")
    network.restart(0)
    network.until("status --once", 0, "certificate_expires")
    network.succeed("crypto renew orderer1")
    report = network.succeed("status --once")
    assert "certificate_expires" in report and "restart_required" in report, report
    network.restart(0)
    network.until("doctor", 0, "no problems found")
    network.shorten(0, "orderer1/tls/ca.crt", "tlsca")
    # The listeners reload only the files that their settings name.
    tls = network.folder / "orderer1/tls"
    (tls / "admins.crt").write_text((tls / "admins.crt").read_text() + (tls / "ca.crt").read_text())
    network.until("status --once", 0, "the CA certificate")
    network.shorten(0, "crypto/*/*/users/Admin*/msp/signcerts/*", "ca")
    network.until("doctor", 3, "CN=Admin@org0.example")
    network.shorten(1, "orderer1/tls/server.crt", "tlsca")
    network.until("doctor", 3, f"consenter's certificate of 127.0.0.1:{network.ports[1]}")


def main(consensus: str, *names: str) -> None:
    every = [health, own_node_down, refreshed_file, second_channel, follower, new_cas, rejoin, certificates]
    cases = {case.__name__: case for case in every}
    for name in names or cases:
        with ExitStack() as cleanup:
            cases[name](Consortium(Path(os.environ["INTEROP_FOLDER"], f"{consensus}-{name}"), consensus, cleanup))
        print("pass", consensus, name, flush=True)


if __name__ == "__main__":
    # Stops the nodes when the runner's timeout ends this script.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(*sys.argv[1:])
