#!/usr/bin/env python3
"""Measure the tables of docs/reference/benchmarks.md.

The systems of a row take turns, each run on a new cluster. A system is compared only if its binary is given. Tables go
to standard output and single runs to standard error. TMPDIR selects the disk. The tables of the application need
--peer, iproute2 and permission to create a network namespace, and `silent-sources` also needs iptables. They and the
table `readers` need Node.js with npm.

Exit status: 0 if all rows were measured, 1 if a row failed.
"""

import argparse
import os
import re
import signal
import sys
import time
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path

import namespace
from application import measure_application
from network import Network
from objects import ObjectStore
from readers import FOLLOW, measure_readers
from report import Results, Runs, markdown, number, quote_figures, replace_section
from rows import BASELINE, FABRIC, ORDAIN, PUBLISHED, TABLES, Figures, Load, Row, Table
from servers import (
    BenchError,
    Servers,
    call,
    install_node_packages,
    install_python_packages,
)
from settings import SHORT_TCP_SETTINGS

REPOSITORY = Path(__file__).resolve().parents[2]
PAGE = REPOSITORY / "docs/reference/benchmarks.md"
# Two periods of the default batch timeout. In a run under full load, the timeout of the last batch is 5% of it.
SECONDS = 4


class Benchmark:
    def __init__(self, options: argparse.Namespace, cleanup: ExitStack) -> None:
        self.options, self.cleanup = options, cleanup
        given = {BASELINE: options.baseline, FABRIC: options.fabric}
        self.programs = {ORDAIN: options.binaries / "orderer"} | {name: path for name, path in given.items() if path}
        self.results: Results = {}

    @cached_property
    def object_store(self) -> ObjectStore | None:
        """All runs share the server, because it starts slowly."""
        return ObjectStore(Servers(self.cleanup, 0), self.options.weed) if self.options.weed else None

    def run_once(self, system: str, load: Load, earlier: list[Figures]) -> Figures:
        seconds = self.options.seconds
        with ExitStack() as cleanup:
            servers = Servers(cleanup, expected_rate=max((run.get("rate", 0) for run in earlier), default=0))
            try:
                client = self.options.binaries / "ordain"
                network = Network(servers, load, self.programs[system], client, is_fabric=system == FABRIC)
                if load.kind == "application":
                    cleanup.enter_context(namespace.tcp_settings(SHORT_TCP_SETTINGS if load.short_timeouts else {}))
                    return measure_application(network, self.options.peer, seconds)
                if load.kind == "read":
                    return measure_readers(network, int(load.envelopes * seconds / SECONDS), self.object_store)
                return servers.measure(network.send, load, seconds)
            except (BenchError, OSError) as error:
                raise BenchError(f"{system}: {error}\n{servers.last_log_lines()}") from error

    def run_pairs(self, row: Row, pairs: int) -> Runs:
        runs: Runs = {system: [] for system in (ORDAIN, *row.load.others) if system in self.programs}
        for pair in range(pairs):
            for system in reversed(runs) if pair % 2 else runs:
                started = time.monotonic()
                runs[system].append(self.run_once(system, row.load, runs[system]))
                figures = (f"{name}={number(value)}" for name, value in runs[system][-1].items())
                print(row.name, system, *figures, f"({time.monotonic() - started:.0f} s)", file=sys.stderr)
        return runs

    def version(self, system: str) -> str:
        output = call(self.programs[system], "version")
        return " ".join([system, *re.findall(r"\sv?(\d+\.\d+\.\d+)", output)[:1]])

    def caption(self, table: Table, results: Results) -> str:
        systems = dict.fromkeys(system for row in table.rows for system in results[row])
        model = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()) or [os.uname().machine]
        count = min(len(results[row][ORDAIN]) for row in table.rows)
        statistics = f"Median and range of {count} runs" if count > 1 else "One run"
        return (
            f"{statistics}; {', '.join(map(self.version, systems))}; "
            f"{len(os.sched_getaffinity(0))} cores of {model[0]}; {time.strftime('%B %Y')}."
        )

    def report(self, table: Table) -> None:
        print(markdown(table, self.results), end="\n\n", flush=True)
        if self.options.publish and table in PUBLISHED and all(row in self.results for row in table.rows):
            results = without_baseline(self.results)
            replace_section(PAGE, table.name, f"{markdown(table, results)}\n\n{self.caption(table, results)}")
            quote_figures(REPOSITORY / "README.md", table, results)
            print(f"published {table.name} in {PAGE}", file=sys.stderr)

    def run(self, chosen: set[Row]) -> set[Row]:
        """Return the rows that failed."""
        failed: set[Row] = set()
        for table in TABLES:
            for row in table.rows:
                if row in chosen:
                    try:
                        self.results[row] = self.run_pairs(row, self.options.pairs or table.pairs)
                    except BenchError as error:
                        print(f"{row.name} failed: {error}", file=sys.stderr)
                        failed.add(row)
            if any(row in self.results for row in table.rows):
                self.report(table)
        return failed


def without_baseline(results: Results) -> Results:
    """The pages describe only the current version."""
    return {row: {system: runs[system] for system in runs if system != BASELINE} for row, runs in results.items()}


def existing(text: str) -> Path:
    if not Path(text).exists():
        raise argparse.ArgumentTypeError(f"{text} does not exist")
    return Path(text).absolute()


def command_line() -> argparse.ArgumentParser:
    names = "\n".join(f"  {table.name}: {' '.join(row.name for row in table.rows)}" for table in TABLES)
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"tables and rows:\n{names}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("binaries", type=existing, help="directory that contains orderer and ordain")
    parser.add_argument("names", nargs="*", default=[], help="tables or rows (default: the tables of the page)")
    parser.add_argument("--fabric", type=existing, help="Fabric's orderer")
    parser.add_argument("--peer", type=existing, help="Fabric's peer")
    parser.add_argument("--baseline", type=existing, help="the orderer of another Ordain build")
    parser.add_argument("--weed", type=existing, help="SeaweedFS, the object store of the table `readers`")
    parser.add_argument("--pairs", type=int, help="runs of each system (default: 3, and 1 for the table `readers`)")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="length of a run (default: %(default)s)")
    parser.add_argument("--publish", action="store_true", help="rewrite the page's and the README's figures")
    return parser


def main() -> None:
    parser = command_line()
    options = parser.parse_intermixed_args()
    tables = {table.name: table.rows for table in TABLES}
    known = {row.name: [row] for table in TABLES for row in table.rows} | tables
    if unknown := set(options.names) - set(known):
        parser.error(f"unknown names: {', '.join(unknown)}; --help lists the tables and rows")
    if (options.pairs is not None and options.pairs < 1) or options.seconds <= 0:
        parser.error("--pairs and --seconds must be positive")
    if options.publish and (options.pairs or options.seconds < SECONDS):
        parser.error(f"--publish needs the default number of pairs, and at least {SECONDS} seconds")
    chosen = {row for name in options.names or [table.name for table in PUBLISHED] for row in known[name]}
    kinds = {row.load.kind for row in chosen}
    if "application" in kinds and not options.peer:
        parser.error("the application needs Fabric's peer; pass --peer, or select other tables")
    has_follow = (options.binaries / FOLLOW).exists()
    if options.publish and not (options.fabric and ("read" not in kinds or (options.weed and has_follow))):
        parser.error(f"--publish needs --fabric, and for the table `readers` also --weed and {FOLLOW} of the build")
    if kinds & {"application", "read"}:
        install_node_packages()
    if "read" in kinds:
        install_python_packages()
    if "application" in kinds:
        namespace.enter()
    if "read" in kinds and not has_follow:
        print(f"not measuring the Rust SDK: {options.binaries / FOLLOW} does not exist", file=sys.stderr)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as cleanup:
        failed = Benchmark(options, cleanup).run(chosen)
    if failed:
        sys.exit(f"FAILED: {' '.join(row.name for row in failed)}")


if __name__ == "__main__":
    main()
