"""Runs real nodes with a container's paths and variables, without a container engine.

A temporary directory stands for the container's root, and a loopback address of its own for its network.
"""

import os
import random
import re
import shutil
import ssl
import subprocess
import tempfile
import time
import unittest
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

PACKAGING = Path(__file__).resolve().parent.parent
BINARIES = Path(os.environ.get("ORDAIN_BINARIES", PACKAGING.parent / "target/debug")).resolve()
SEARCH_PATH = f"{BINARIES}:{os.environ['PATH']}"
LEDGER = "/var/hyperledger/production/orderer"
# Reached only by a failing test, also on a heavily loaded machine.
TIMEOUT_SECONDS = 300
CONTAINER_PATH = re.compile(r"(?<![\w/.-])(?=/(?:var|etc|certs|ordererdata)\b)")

Result = subprocess.CompletedProcess[str]


def run(*command: str | Path, env: Mapping[str, str] | None = None, cwd: Path | None = None) -> Result:
    """Returns standard output and standard error together in `stdout`."""
    return subprocess.run(
        command,
        env={"PATH": SEARCH_PATH, **(env or {})},
        cwd=cwd,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT_SECONDS,
        check=False,
    )


class Image:
    """The variables, settings file, volumes and command of a target of the Dockerfile; by default, of the last one."""

    def __init__(self, target: str | None = None) -> None:
        text = (PACKAGING / "Dockerfile").read_text().replace("\\\n", " ")
        stages: dict[str | None, list[str]] = {}
        for stage in re.split(r"^FROM ", text, flags=re.MULTILINE)[1:]:
            head, *lines = stage.splitlines()
            base, _, name = head.partition(" AS ")
            stages[name] = stages[None] = stages.get(base, []) + lines

        def words(instruction: str) -> list[str]:
            return [word for line in stages[target] if line.startswith(instruction) for word in line.split()[1:]]

        self.env = dict(word.split("=", 1) for word in words("ENV "))
        (script,) = re.findall(r"sed -i '(.*)' /etc/hyperledger/fabric/orderer.yaml", "\n".join(stages[target]))
        self.settings = run("sed", script, PACKAGING / "orderer.yaml").stdout
        self.volumes = words("VOLUME ")
        self.command = [word.strip('[]",') for word in words("ENTRYPOINT ") + words("CMD ")]


class Container:
    """`files` are mounted at each start. Only the directories in `volumes` outlive the container."""

    def __init__(self, root: Path, host: str) -> None:
        self.root = root
        self.host = host
        self.image = Image()
        self.env: dict[str, str] = {}
        self.files = {"/etc/hyperledger/fabric/orderer.yaml": self.image.settings}
        self.volumes: list[str] = []
        self.log = root.with_suffix(".log")
        self.process: subprocess.Popen[bytes] | None = None

    def path(self, inside: str) -> Path:
        return self.root / inside.lstrip("/")

    def localize(self, text: str) -> str:
        return CONTAINER_PATH.sub(str(self.root), text).replace("0.0.0.0", self.host)

    def variables(self) -> dict[str, str]:
        # The tests need not wait for the batch timeout.
        variables = {**self.image.env, **self.env, "ORDERER_GENERAL_BROADCAST_CUTWHENIDLE": "true"}
        return {"PATH": SEARCH_PATH, **{name: self.localize(value) for name, value in variables.items()}}

    def create(self) -> None:
        for inside, text in self.files.items():
            self.path(inside).parent.mkdir(parents=True, exist_ok=True)
            self.path(inside).write_text(self.localize(text) if inside.endswith(".yaml") else text)

    def start(self) -> None:
        self.create()
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.image.command, env=self.variables(), cwd=self.root, stdout=log, stderr=log
            )

    def execute(self, *command: str) -> Result:
        return run(*command, env=self.variables(), cwd=self.root)

    def remove(self) -> None:
        """Kills the node and deletes every file that is not on a persistent volume."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
        for file in list(self.root.rglob("*")):
            if not file.is_dir() and not self.persists(file):
                file.unlink()

    def persists(self, file: Path) -> bool:
        # The deepest mount wins. containerd mounts a temporary directory on each volume of the image, unless the pod
        # has a mount at exactly that path.
        mounts = [mount for mount in self.volumes + self.image.volumes if file.is_relative_to(self.path(mount))]
        return max(mounts, key=len, default=None) in self.volumes

    def get(self, port: int, path: str, scheme: str = "http") -> tuple[int, str]:
        """Sends a request as the kubelet does, without verifying the server. Status 0 means no response."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        try:
            with opener.open(f"{scheme}://{self.host}:{port}{path}", timeout=TIMEOUT_SECONDS) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError as error:
            return 0, str(error)


class NetworkTest(unittest.TestCase):
    """A test with the identities and the genesis block of `mychannel`, and a container for each node."""

    def create_network(self, nodes: int, consensus: str = "etcdraft") -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="ordain-packaging-"))
        self.addCleanup(shutil.rmtree, self.folder)
        subnet = f"127.{random.randrange(1, 255)}.{random.randrange(256)}"
        self.nodes = [Container(self.folder / f"node{index}", f"{subnet}.{index + 1}") for index in range(nodes)]
        for node in self.nodes:
            self.addCleanup(node.remove)
        addresses = ",".join(f"{node.host}:7050" for node in self.nodes)
        options = ["--nodes", addresses, "--consensus", consensus, "--key", "p256"]
        self.succeed(run("ordain", "network", "init", self.folder / "network", *options))

    def pem(self, index: int, pattern: str) -> str:
        (file,) = (self.folder / f"network/orderer{index + 1}").glob(pattern)
        return file.read_text()

    def succeed(self, result: Result) -> str:
        self.assertEqual(result.returncode, 0, result.stdout)
        return result.stdout

    def wait_for(self, condition: Callable[[], bool], description: str) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            exited = any(node.process and node.process.poll() is not None for node in self.nodes)
            if exited or time.monotonic() > deadline:
                logs = "\n".join(node.log.read_text()[-3000:] for node in self.nodes if node.log.exists())
                self.fail(f"timed out waiting for {description}\n{logs}")
            time.sleep(0.1)

    def ordain(self, *arguments: str) -> Result:
        return run("ordain", *arguments, cwd=self.folder / "network")

    def join(self, admin_port: int = 7053) -> None:
        def has_joined(admin: str) -> bool:
            result = self.ordain("channel", "join", "-c", "connection.json", "--admin", admin)
            # An attempt that timed out may have succeeded.
            return result.returncode == 0 or "already" in result.stdout

        for node in self.nodes:
            self.wait_for(partial(has_joined, f"{node.host}:{admin_port}"), f"{node.host} to join")

    def order(self, text: str) -> None:
        command = f"echo {text} | ordain broadcast --acknowledge committed"
        self.wait_for(
            lambda: run("sh", "-c", command, cwd=self.folder / "network").returncode == 0, f"commit of {text}"
        )
