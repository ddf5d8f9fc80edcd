"""A Fabric peer with a chaincode, joined to the channel of a network."""

import hashlib
import re
import subprocess
from pathlib import Path

from network import CHANNEL, Network, write_json
from servers import HOST, call, node_command, wait_for
from settings import PEER_DOMAIN, PEER_MSP_ID, peer_settings

CHAINCODE = "store"
# The external builder for a chaincode that runs as a service.
BUILDER = {
    "detect": "true",
    "build": 'cp "$1/connection.json" "$3/"',
    "release": 'mkdir -p "$2/chaincode/server" && cp "$1/connection.json" "$2/chaincode/server/"',
}
# Only the peer's log tells which node it reads from.
LOGGING = "warn:nodeCmd=info:peer.blocksprovider,BlockReceiver=debug"


class Peer:
    def __init__(self, network: Network, program: Path) -> None:
        self.network, self.servers, self.program = network, network.servers, program
        self.folder = self.servers.folder
        self.organisation = self.folder / "crypto/peerOrganizations" / PEER_DOMAIN
        self.address, self.chaincode_address, *others = (f"{HOST}:{self.servers.free_port()}" for _ in range(4))
        home = self.organisation / f"peers/peer0.{PEER_DOMAIN}"
        settings = peer_settings(network.load, home, self.folder / "builder", self.address, *others)
        write_json(self.folder / "core.yaml", settings)
        for name, script in BUILDER.items():
            path = self.folder / "builder/bin" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"#!/bin/sh\n{script}\n")
            path.chmod(0o755)
        self.process = self.start()
        self.deploy(self.install())

    def start(self) -> subprocess.Popen[bytes]:
        variables = {"FABRIC_CFG_PATH": str(self.folder), "FABRIC_LOGGING_SPEC": LOGGING, "PATH": "/usr/bin:/bin"}
        process = self.servers.start(self.program, "node", "start", **variables)
        wait_for("the peer to start", lambda: "Started peer" in self.servers.output(process))
        return process

    def restart(self) -> None:
        self.process.terminate()
        self.process.wait()
        self.process = self.start()

    def administer(self, *arguments: object) -> None:
        msp = self.organisation / f"users/Admin@{PEER_DOMAIN}/msp"
        variables = (f"FABRIC_CFG_PATH={self.folder}", f"CORE_PEER_MSPCONFIGPATH={msp}")
        call("env", *variables, self.program, *arguments, cwd=self.folder)

    def install(self) -> str:
        """Install and start the chaincode, and return the ID of its package."""
        write_json(self.folder / "connection.json", {"address": self.chaincode_address, "dial_timeout": "10s"})
        write_json(self.folder / "metadata.json", {"type": "ccaas", "label": CHAINCODE})
        call("tar", "czf", "code.tar.gz", "connection.json", cwd=self.folder)
        call("tar", "czf", "package.tar.gz", "metadata.json", "code.tar.gz", cwd=self.folder)
        package = f"{CHAINCODE}:{hashlib.sha256((self.folder / 'package.tar.gz').read_bytes()).hexdigest()}"
        command = node_command("chaincode.js", package, self.chaincode_address)
        self.servers.start(*command, CORE_CHAINCODE_LOGGING_LEVEL="ERROR")
        self.administer("lifecycle", "chaincode", "install", "package.tar.gz")
        return package

    def deploy(self, package: str) -> None:
        leader = self.network.leader()
        self.administer("channel", "join", "--blockpath", f"{CHANNEL}.block")
        definition = ["--channelID", CHANNEL, "--name", CHAINCODE, "--version", 1, "--sequence", 1]
        definition += ["--signature-policy", f"OR('{PEER_MSP_ID}.member')"]
        definition += ["--orderer", f"{HOST}:{leader.port}", "--tls", "--cafile", leader.home / "tls/ca.crt"]
        self.administer("lifecycle", "chaincode", "approveformyorg", *definition, "--package-id", package)
        self.administer("lifecycle", "chaincode", "commit", *definition)

    def source_port(self) -> int | None:
        """Return the port of the node that sent the newest block, if the peer has received one since its start."""
        ports = re.findall(r"Handled block.*orderer-address=[\d.]+:(\d+)", self.servers.output(self.process))
        return int(ports[-1]) if ports else None

    def client_settings(self) -> dict[str, object]:
        msp = self.organisation / f"users/User1@{PEER_DOMAIN}/msp"
        return {
            "address": self.address,
            "ca": next(self.organisation.glob("msp/tlscacerts/*")),
            "msp_id": PEER_MSP_ID,
            "certificate": next(msp.glob("signcerts/*")),
            "key": next(msp.glob("keystore/*")),
            "channel": CHANNEL,
            "chaincode": CHAINCODE,
        }
