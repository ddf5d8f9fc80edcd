"""Measures the CPU time that the Python and Node.js packages need for a submission."""

from network import Network
from rows import Figures
from servers import call, node_command, python_command

SUBMISSIONS_PER_CALLER = 5


def measure_packages(network: Network) -> Figures:
    load, figures = network.load, {}
    file = network.connection_file([node.port for node in network.receivers()])
    for mode in ("plain", "prepared"):
        arguments = (file, mode, load.in_flight, SUBMISSIONS_PER_CALLER, load.payload)
        figures[f"python_{mode}"] = float(call(*python_command("submitter.py", *arguments)))
        figures[f"node_{mode}"] = float(call(*node_command("submitter.js", *arguments)))
    return figures
