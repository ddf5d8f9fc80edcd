#!/usr/bin/env python3
"""Sends the generated cases to running orderers and peers. See README.md.

record.py --record COLUMN BIN_DIR      records the verdicts of BIN_DIR/orderer in one column of verdicts.txt
record.py --compare VERSION BIN_DIR    exits with 1 if a verdict of Fabric's VERSION differs from the recorded one
record.py --peer FABRIC BIN_DIR        has the peer in FABRIC commit a sample of the blocks of BIN_DIR/orderer
"""

import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import grpc

VERDICTS = Path(__file__).resolve().with_name("verdicts.txt")
ADMIN_PORT, PEER_METRICS_PORT = 7053, 9444
CHANNELS = "/participation/v1/channels"
SAMPLE_STEP = 10
# Fabric allocates up to 128 MB for the Raft log of a channel, and keeps half of it when the channel is removed.
CASES_PER_START = 48
SETTINGS = """
General:
  ListenAddress: 127.0.0.1
  ListenPort: 7050
  TLS: {Enabled: true, PrivateKey: KEY, Certificate: CERT, RootCAs: [msp/cacerts/ca.pem]}
  Cluster: {ClientCertificate: CERT, ClientPrivateKey: KEY}
  LocalMSPDir: msp
  LocalMSPID: O
  BootstrapMethod: none
FileLedger: {Location: data}
Consensus: {WALDir: data/wal, SnapDir: data/snap}
Admin: {ListenAddress: "127.0.0.1:7053"}
Operations: {ListenAddress: "127.0.0.1:8443"}
Metrics: {Provider: disabled}
ChannelParticipation: {Enabled: true, MaxRequestBodySize: 32 MB}
""".replace("KEY", "msp/keystore/priv_sk").replace("CERT", "msp/signcerts/node.pem")


class Case(NamedTuple):
    name: str
    genesis: bytes
    request: bytes


def call(port: int, method: str, path: str, body: bytes | None = None) -> tuple[int, str]:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        connection.request(method, path, body, {"Content-Type": "multipart/form-data; boundary=boundary"})
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def wait(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.1)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def running(command: list[str], env: dict[str, str], port: int) -> Iterator[None]:
    with tempfile.TemporaryFile() as log, subprocess.Popen(command, env=env, stderr=log) as process:
        try:
            wait(f"start of {command[0]}", lambda: process.poll() is not None or is_listening(port))
            yield
        except Exception:
            log.seek(0)
            sys.stderr.buffer.write(log.read()[-3000:])
            raise
        finally:
            process.kill()


@contextmanager
def connected(orderer: str) -> Iterator[grpc.Channel]:
    """Runs the orderer in the current directory, and then deletes its data."""
    tls = grpc.ssl_channel_credentials(Path("msp/cacerts/ca.pem").read_bytes())
    with (
        running([orderer], {"FABRIC_CFG_PATH": str(Path.cwd()), "FABRIC_LOGGING_SPEC": "error"}, ADMIN_PORT),
        grpc.secure_channel("127.0.0.1:7050", tls, [("grpc.enable_http_proxy", 0)]) as connection,
    ):
        yield connection
    shutil.rmtree("data")


def order(connection: grpc.Channel, case: Case) -> str:
    """Joins the case's channel, submits its request and returns the verdict."""
    head = b'--boundary\r\nContent-Disposition: form-data; name="config-block"; filename="b"\r\n\r\n'
    status, text = call(ADMIN_PORT, "POST", CHANNELS, head + case.genesis + b"\r\n--boundary--\r\n")
    if status == http.HTTPStatus.BAD_REQUEST and ("invalid join block" in text or "V3_0" in text):
        print(case.name, text.strip()[-200:])
        return "."
    if status != http.HTTPStatus.CREATED:
        raise RuntimeError(f"cannot join {case.name}: {text}")
    response = b""

    def is_answered() -> bool:
        nonlocal response
        broadcast: grpc.StreamStreamMultiCallable[bytes, bytes]
        broadcast = connection.stream_stream("/orderer.AtomicBroadcast/Broadcast")
        try:
            # If the request causes a panic, Fabric ends the stream without a response.
            response = next(broadcast(iter([case.request]), timeout=120, wait_for_ready=True), b"")
        except grpc.RpcError as error:
            # The envelope does not decode, or the refusal quotes bytes that are not UTF-8.
            if error.code() != grpc.StatusCode.INTERNAL:
                raise
        return not response.startswith(b"\x08\xf7\x03")  # 503: there is no leader yet

    def has_height(height: int) -> bool:
        return bool(json.loads(call(ADMIN_PORT, "GET", f"{CHANNELS}/{case.name}")[1])["height"] == height)

    wait(f"genesis block of {case.name}", lambda: has_height(1))
    wait(f"response to {case.name}", is_answered)
    if not response.startswith(b"\x08\xc8\x01"):  # 200
        print(case.name, response[-200:])
        return "-"
    try:
        wait(f"block of {case.name}", lambda: has_height(2))
    except TimeoutError:
        print(case.name, "was acknowledged but not committed")
        return "-"
    return "+"


def read_verdicts() -> tuple[list[str], dict[str, dict[str, str]]]:
    """Returns the columns, and the marks of each case by column."""
    (_, *columns), *lines = [line.split() for line in VERDICTS.read_text().splitlines()]
    entries = [(form, *entry.split("=")) for form, *positions in lines for entry in positions]
    return columns, {f"{form}.{at}": dict(zip(columns, marks, strict=True)) for form, at, marks in entries}


def order_and_remove(connection: grpc.Channel, case: Case) -> str:
    mark = order(connection, case)
    call(ADMIN_PORT, "DELETE", f"{CHANNELS}/{case.name}")
    return mark


def order_all(orderer: str, cases: list[Case]) -> dict[str, str]:
    marks: list[str] = []
    for start in range(0, len(cases), CASES_PER_START):
        with connected(orderer) as connection, ThreadPoolExecutor(8) as pool:
            marks += pool.map(partial(order_and_remove, connection), cases[start : start + CASES_PER_START])
    return {case.name: mark for case, mark in zip(cases, marks, strict=True)}


def record(column: str, cases: list[Case], marks: dict[str, str]) -> None:
    columns, known = read_verdicts()
    if column not in columns:
        columns.insert(columns.index("ordain-0.2.0"), column)
    lines: dict[str, str] = {}
    for case in cases:
        form, position = case.name.rsplit(".", 1)
        by_column = known.get(case.name, {}) | {column: marks[case.name]}
        lines[form] = f"{lines.get(form, form)} {position}={''.join(by_column.get(one, '?') for one in columns)}"
    VERDICTS.write_text("\n".join([" ".join(["#", *columns]), *lines.values()]) + "\n")


def closest_column(version: str) -> str:
    """Returns the version's own column, or else the newest release of its line. For `main`, the newest of all."""
    releases = [column for column in read_verdicts()[0] if column.startswith("v")]
    if version in releases:
        return version
    line = [release for release in releases if version == "main" or release.split(".")[0] == version.split(".")[0]]
    if not line:
        sys.exit(f"no release of the line of {version} is recorded; pass main, or a tag such as {releases[-1]}")
    return max(line, key=lambda release: [int(number) for number in release[1:].split(".")])


def compare(version: str, orderer: str, cases: list[Case]) -> None:
    column, (_, known) = closest_column(version), read_verdicts()
    differences = [
        f"{name}: {version} gives {mark}, but the record of {column} is {recorded}"
        for name, mark in order_all(orderer, cases).items()
        if mark != (recorded := known.get(name, {}).get(column, "?"))
    ]
    print(*differences, f"{len(differences)} of {len(cases)} verdicts differ from {column}", sep="\n")
    sys.exit(1 if differences else 0)


def commit_sample(connection: grpc.Channel, cases: list[Case], fabric: Path) -> None:
    _, known = read_verdicts()
    updates = [case for case in cases if not case.name.endswith(".client")]
    accepted = [case for case in updates if set(known[case.name].values()) <= {"+", "?"}]
    sample = [case for index, case in enumerate(accepted) if index % SAMPLE_STEP == 0 or ".ca-" in case.name]
    peer = str(fabric / "bin/peer")
    env = {
        "FABRIC_CFG_PATH": str(fabric / "sampleconfig"),
        "FABRIC_LOGGING_SPEC": "error",
        "CORE_PEER_LOCALMSPID": "O",
        "CORE_PEER_ADDRESS": "127.0.0.1:7051",
        "CORE_PEER_MSPCONFIGPATH": str(Path("msp").resolve()),
        "CORE_PEER_FILESYSTEMPATH": str(Path("peer").resolve()),
        "CORE_LEDGER_SNAPSHOTS_ROOTDIR": str(Path("snapshots").resolve()),
        "CORE_OPERATIONS_LISTENADDRESS": f"127.0.0.1:{PEER_METRICS_PORT}",
        "CORE_METRICS_PROVIDER": "prometheus",
        "CORE_VM_ENDPOINT": f"unix://{Path('no-docker').resolve()}",
        "CORE_PEER_TLS_ENABLED": "true",
        "CORE_PEER_TLS_CERT_FILE": str(Path("msp/signcerts/node.pem").resolve()),
        "CORE_PEER_TLS_KEY_FILE": str(Path("msp/keystore/priv_sk").resolve()),
        "CORE_PEER_TLS_ROOTCERT_FILE": str(Path("msp/cacerts/ca.pem").resolve()),
        "CORE_PEER_CLIENT_CONNTIMEOUT": "60s",
    }

    def commit(case: Case) -> None:
        if order(connection, case) != "+":
            raise RuntimeError(f"the orderer did not order {case.name}")
        Path("genesis.block").write_bytes(case.genesis)
        subprocess.run([peer, "channel", "join", "-b", "genesis.block"], env=env, check=True)
        metric = f'ledger_blockchain_height{{channel="{case.name}"}} 2'
        wait(f"commit of {case.name}", lambda: metric in call(PEER_METRICS_PORT, "GET", "/metrics")[1])

    with running([peer, "node", "start"], env, 7051):
        for case in sample:
            commit(case)
    print(f"the peer committed {len(sample)} config blocks")


def restart_in_isolation() -> int:
    """Exports the cases unless ORDAIN_CASES names them, and runs this script in a new network namespace."""
    with tempfile.TemporaryDirectory() as folder:
        env = {"ORDAIN_CASES": f"{folder}/cases.json"} | dict(os.environ)
        if "ORDAIN_CASES" not in os.environ:
            export = ["cargo", "suite", "verdicts", "--", "--ignored", "export"]
            subprocess.run(export, env=env, cwd=VERDICTS.parent, check=True)
        return subprocess.run(["unshare", "-rn", sys.executable, *sys.argv], env=env, check=False).returncode


def main(command: str, argument: str, binaries: str) -> None:
    # The cases use fixed ports.
    if "ORDAIN_CASES" not in os.environ or subprocess.check_output(["ip", "-oneline", "address"]):
        sys.exit(restart_in_isolation())
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # A peer starts only if its host has an address outside 127.0.0.0/8.
    subprocess.run(["ip", "address", "add", "192.0.2.1/32", "dev", "lo"], check=True)
    export = json.loads(Path(os.environ["ORDAIN_CASES"]).read_text())
    cases = [Case(name, bytes.fromhex(block), bytes.fromhex(request)) for name, block, request in export["cases"]]
    orderer, fabric = str(Path(binaries, "orderer").resolve()), Path(argument).resolve()
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        for name, text in {
            "orderer.yaml": SETTINGS,
            "msp/cacerts/ca.pem": export["ca"],
            "msp/signcerts/node.pem": export["certificate"],
            "msp/admincerts/node.pem": export["certificate"],
            "msp/keystore/priv_sk": export["key"],
        }.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(text)
        if command == "--peer":
            with connected(orderer) as connection:
                commit_sample(connection, cases, fabric)
        elif command == "--compare":
            compare(argument, orderer, cases)
        else:
            record(argument, cases, order_all(orderer, cases))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--record" | "--compare" | "--peer", _, _]:
            main(*sys.argv[1:])
        case _:
            sys.exit(__doc__)
