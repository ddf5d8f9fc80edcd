"""forks.py preload GUNICORN | children : forks forked_app.py, whose children must submit, read and exit."""

import os
import signal
import sys
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

from network import TIMEOUT, Network, Process

HERE = Path(__file__).resolve().parent


def start(network: Network, *command: str) -> Process:
    """Starts a process group, so that a child that hangs is killed too."""
    process = Process(network, ["setsid", *command])

    def kill_group() -> None:
        with suppress(ProcessLookupError):
            os.killpg(process.child.pid, signal.SIGKILL)

    network.cleanup.callback(kill_group)
    return process


def preload(network: Network, gunicorn: str) -> None:
    # With these timeouts, gunicorn kills no worker that hangs.
    options = "--preload --workers 2 --bind 127.0.0.1:0 --timeout 600 --graceful-timeout 600 --no-control-socket"
    server = start(network, gunicorn, *options.split(), "--pythonpath", str(HERE), "forked_app")
    address = server.expect(r"Listening at: (\S+)")[0]
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def request(text: str) -> int:
        worker = int(browser.open(f"{address}/{text}", timeout=TIMEOUT).read())
        assert len(server.expect(f"^followed {text}$")) == 1, server
        return worker

    os.kill(request("inherited"), signal.SIGTERM)
    server.expect("Booting worker", 3)
    for number in range(4):
        request(f"inherited{number}")
        request(f"own{number}")
    server.child.terminate()
    assert server.status() == 0 and "[ERROR]" not in server.output() and "Traceback" not in server.output(), server


def children(network: Network) -> None:
    parent = start(network, sys.executable, "-B", str(HERE / "forked_app.py"))
    assert parent.status() == 0 and set(parent.expect(r"child ended with (\S+)")) == {"0"}, parent
    assert sorted(parent.expect(r"followed child(\d+)")) == ["1", "2", "4", "5"], parent


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as cleanup:
        network = Network(Path(os.environ["INTEROP_FOLDER"], f"forks-{os.getpid()}"), "etcdraft", cleanup)
        if sys.argv[1] == "preload":
            preload(network, sys.argv[2])
        else:
            children(network)
