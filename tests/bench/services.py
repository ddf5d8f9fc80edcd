"""Collects the agent's figures from its Rust benchmarks, which run the agent's libraries in their own processes."""

import re
from pathlib import Path

from rows import Figures
from servers import BenchError, call

# For each Cargo command: the title of each figure, and a pattern for the text before its value.
BENCHMARKS = {
    "bench --workspace --bench services": {
        "Payments per second between two members, 250 per call": r"leader pays, 250 in a call \| ",
        "The same with 10,000 per call": r"leader pays, 10,000 in a call \| ",
        "Signed, durable states per second over 100 payment channels": r"durable on both sides \| ",
        "99th percentile until a guard stores a state, 10,000 per second, ms": r"state is durable,.*?\| ",
        "Messages with two signatures applied per second": r"payment channels opened \| ",
        "Start with 10,000 guarded payment channels until an old state is refuted, ms": r"state is answered \| ",
        "Memory of that agent, MB": r"its memory \| ",
    },
    "bench --workspace --bench miner -- proxy": {
        "Paid requests per second": r"the proxy: requests a second \| ",
        "Requests per second through nginx as a plain proxy": r"nginx: requests a second \| ",
    },
    "votes --skip outage": {"Events decided per second by four voters": r"(?=\d+ events per second)"},
}
MILLISECONDS = {"s": 1e3, "ms": 1, "µs": 1e-3}


def figure(output: str, pattern: str) -> float:
    found = re.search(pattern + r"([\d.]+) ?(\w*)", output)
    if not found:
        raise BenchError(f"no value follows {pattern!r} in:\n{output}")
    return float(found[1]) * MILLISECONDS.get(found[2], 1)


def measure_agent(repository: Path) -> Figures:
    figures: Figures = {}
    for command, patterns in BENCHMARKS.items():
        output = call("cargo", *command.split(), cwd=repository)
        figures |= {title: figure(output, pattern) for title, pattern in patterns.items()}
    return figures
