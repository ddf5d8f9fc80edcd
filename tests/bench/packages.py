"""Measures the CPU time that the Python and Node.js packages need for a submission."""

from pathlib import Path

from network import Network
from rows import Figures
from servers import call, node_command

HERE = Path(__file__).resolve().parent
SUBMISSIONS_PER_CALLER = 5


def python_command(*arguments: object) -> list[object]:
    python = call(HERE.parent / "interop/lib/python.sh", "grpcio==1.81.1", "cryptography==48.0.0").strip()
    return ["env", f"PYTHONPATH={HERE.parents[1] / 'clients/python'}", python, "-B", HERE / "submitter.py", *arguments]


def measure_packages(network: Network) -> Figures:
    load, figures = network.load, {}
    file = network.connection_file([node.port for node in network.receivers()])
    for mode in ("plain", "prepared"):
        arguments = (file, mode, load.in_flight, SUBMISSIONS_PER_CALLER, load.payload)
        figures[f"python_{mode}"] = float(call(*python_command(*arguments)))
        figures[f"node_{mode}"] = float(call(*node_command("submitter.js", *arguments)))
    return figures
