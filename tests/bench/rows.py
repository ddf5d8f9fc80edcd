"""The loads, and the tables that show them."""

from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

Figures = dict[str, float]
ORDAIN, BASELINE, FABRIC = "Ordain", "Baseline", "Fabric"
Fault = Literal["", "kill leader", "freeze leader", "kill source", "freeze source", "dead source", "rolling restart"]


@dataclass(frozen=True)
class Load:
    kind: Literal["order", "application", "read"] = "order"
    others: tuple[str, ...] = (BASELINE, FABRIC)
    consensus: Literal["etcdraft", "BFT"] = "etcdraft"
    nodes: int = 1
    block_envelopes: int = 500
    batch_timeout: str = "200ms"
    short_timeouts: bool = False
    payload: int = 1024
    connections: int = 16
    in_flight: int = 64
    one_by_one: bool = False
    # The application's transactions per second.
    rate: int = 0
    measures_latency: bool = True
    fault: Fault = ""
    # The length of the chain that the readers read.
    envelopes: int = 0


class Row(NamedTuple):
    name: str
    title: str
    load: Load


class Table(NamedTuple):
    name: str
    columns: dict[str, str]
    rows: list[Row]
    pairs: int = 3
    # Whether the page shows each row as a column.
    is_transposed: bool = False


def with_short_timeouts(load: Load) -> Load:
    return replace(load, batch_timeout="20ms" if load.consensus == "BFT" else "50ms", short_timeouts=True)


def on_bft(load: Load) -> Load:
    return replace(load, consensus="BFT", nodes=4)


# The batch timeouts are those of Fabric's sample files.
RAFT_DEFAULTS = Load(kind="application", others=(FABRIC,), nodes=3, rate=10, batch_timeout="2s", fault="kill leader")
BFT_DEFAULTS = replace(on_bft(RAFT_DEFAULTS), batch_timeout="200ms")
RAFT_SHORT = with_short_timeouts(RAFT_DEFAULTS)
BFT_SHORT = with_short_timeouts(BFT_DEFAULTS)
APPLICATION = [
    Row("raft-defaults", "Raft, default timeouts", RAFT_DEFAULTS),
    Row("bft-defaults", "BFT, default timeouts", BFT_DEFAULTS),
    Row("raft-short", "Raft, short timeouts", RAFT_SHORT),
    Row("bft-short", "BFT, short timeouts", BFT_SHORT),
    Row("raft-busy", "Raft, short timeouts, 40 per second, no crash", replace(RAFT_SHORT, rate=40, fault="")),
]

RAFT = Load(nodes=3, payload=3500, connections=4, in_flight=1000)
BFT = replace(on_bft(RAFT), in_flight=250)
THROUGHPUT = [
    Row("one-node", "One node, 1 KiB", Load()),
    Row("gateway", "One node, 1 KiB, a stream per envelope", Load(one_by_one=True, connections=4, in_flight=32)),
    Row("raft", "Three Raft nodes, 3.5 KB", RAFT),
    Row("bft", "Four BFT nodes, 3.5 KB", BFT),
    Row("raft-tuned", "Three Raft nodes, 3.5 KB, short timeouts", with_short_timeouts(RAFT)),
    Row("bft-tuned", "Four BFT nodes, 3.5 KB, short timeouts", with_short_timeouts(BFT)),
]

SMALL_BLOCKS = Load(kind="read", block_envelopes=1, connections=1, in_flight=500, envelopes=5000)
LARGE_BLOCKS = replace(SMALL_BLOCKS, block_envelopes=500, connections=4, envelopes=30_000)
READERS = [
    Row("read-small", "Raft, small blocks", SMALL_BLOCKS),
    Row("read-large", "Raft, large blocks", LARGE_BLOCKS),
    Row("read-bft-small", "BFT, small blocks", replace(on_bft(SMALL_BLOCKS), others=(BASELINE,), envelopes=5000)),
    Row("read-bft-large", "BFT, large blocks", replace(on_bft(LARGE_BLOCKS), others=(BASELINE,), envelopes=15_000)),
]
READER_COSTS = {
    "unverified": "`ordain deliver --format blocks --no-verify`",
    "blocks": "`ordain deliver --format blocks`",
    "json": "`ordain deliver --json`",
    "rust": "Rust `follow`",
    "rust_repeats": "Rust `follow`, keeping repeats",
    "python": "Python `follow`",
    "node": "Node.js `follow`",
    "ledger": "The node serves from its ledger",
    "ledger_elapsed": "The same, elapsed time",
    "archive": "The node serves from an object store",
    "archive_elapsed": "The same, elapsed time",
}

FAULTS: dict[Fault, str] = {
    "kill leader": "the leader is killed",
    "freeze leader": "the leader is frozen",
    "kill source": "the peer's source is killed",
    "freeze source": "the peer's source is frozen",
    "dead source": "the machine of the peer's source dies",
    "rolling restart": "rolling restart",
}
NODE_FAULTS: tuple[Fault, ...] = ("kill leader", "freeze leader", "kill source", "rolling restart")
SOURCE_FAULTS: tuple[Fault, ...] = ("freeze source", "dead source")


def fault_rows(name: str, load: Load, *faults: Fault) -> list[Row]:
    return [
        Row(
            f"{name.lower()}-{fault.replace(' ', '-')}",
            f"{name}, {FAULTS[fault]}",
            replace(load, fault=fault, measures_latency=False),
        )
        for fault in faults
    ]


STALL = {"stall": "Longest stall, ms", "failed": "Failed", "lost": "Lost"}
PUBLISHED = [
    Table("application", {"p50": "Median latency, ms"} | STALL, APPLICATION),
    Table("throughput", {"rate": "Envelopes per second", "cpu": "CPU time, µs"}, THROUGHPUT),
    Table("readers", READER_COSTS, READERS, pairs=1, is_transposed=True),
]
# `.ci/long` checks with these tables that no fault fails or loses a transaction. They run only if they are named.
CHECKS = [
    Table("raft-faults", STALL, fault_rows("Raft", RAFT_SHORT, *NODE_FAULTS)),
    Table("bft-faults", STALL, fault_rows("BFT", BFT_SHORT, *NODE_FAULTS)),
    Table(
        "silent-sources",
        STALL,
        [*fault_rows("Raft", RAFT_SHORT, *SOURCE_FAULTS), *fault_rows("BFT", BFT_SHORT, *SOURCE_FAULTS)],
    ),
]
TABLES = PUBLISHED + CHECKS
