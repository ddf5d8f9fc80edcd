"""The loads, and the tables that show them."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

Figures = dict[str, float]
ORDAIN, BASELINE, FABRIC, NATS, ETCD = "Ordain", "Baseline", "Fabric", "NATS JetStream", "etcd"
PLAIN = "Ordain without idempotence"
Fault = Literal["", "kill leader", "freeze leader", "kill source", "freeze source", "dead source", "rolling restart"]
Dimension = Literal["members", "readers", "channels", "history", "blocks", "updates"]


@dataclass(frozen=True)
class Load:
    kind: (
        Literal["order", "read", "catch-up", "stop", "kill", "overload", "flap", "agent", "application", "packages"]
        | Literal["reading"]
        | Dimension
    ) = "order"
    others: tuple[str, ...] = (BASELINE, FABRIC)
    consensus: Literal["etcdraft", "BFT"] = "etcdraft"
    nodes: int = 1
    round_trip_ms: int = 0
    channels: int = 1
    block_envelopes: int = 500
    blocks_in_flight: int = 5
    batch_timeout: str = "200ms"
    cut_when_idle: bool = False
    short_timeouts: bool = False
    # Fabric's best batch timeout for the load, if that differs.
    fabric_batch_timeout: str | None = None
    key: Literal["p256", "ed25519"] = "p256"
    signers: int = 1
    payload: int = 1024
    connections: int = 16
    in_flight: int = 64
    one_by_one: bool = False
    receivers: Literal["leader", "followers", "leader last", "all"] = "leader"
    acknowledge: Literal["accepted", "committed", "idempotent"] = "accepted"
    rate: int | None = None
    fault: Fault = ""
    # The number of readers, blocks per channel or config updates.
    size: int = 0


class Variant(NamedTuple):
    """A program with other settings than those of the row."""

    program: str
    change: Callable[[Load], Load]


def with_default_timeouts(load: Load) -> Load:
    """Use the values of Fabric's sample files for the channel and the peer."""
    return replace(load, batch_timeout="200ms" if load.consensus == "BFT" else "2s", short_timeouts=False)


def on_bft(load: Load) -> Load:
    return replace(load, consensus="BFT", nodes=4)


def for_fabric(load: Load) -> Load:
    acknowledge = "accepted" if load.kind in ("stop", "kill") else load.acknowledge
    return replace(load, acknowledge=acknowledge, batch_timeout=load.fabric_batch_timeout or load.batch_timeout)


VARIANTS = {
    FABRIC: Variant(FABRIC, for_fabric),
    PLAIN: Variant(ORDAIN, lambda load: replace(load, acknowledge="committed")),
}


def program_name(system: str) -> str:
    return VARIANTS[system].program if system in VARIANTS else system


class Row(NamedTuple):
    name: str
    title: str
    load: Load


class Table(NamedTuple):
    name: str
    columns: dict[str, str]
    rows: list[Row]
    pairs: int = 3
    has_ratios: bool = True
    # Whether the page shows each row as a column.
    is_transposed: bool = False


class Headline(NamedTuple):
    row: str
    title: str
    figure: str


RAFT = Load(nodes=3, payload=3500, connections=4, in_flight=1000)
BFT = replace(RAFT, consensus="BFT", nodes=4, in_flight=250, receivers="all")
LOG = Load(others=(NATS, ETCD), nodes=3, cut_when_idle=True, connections=4, in_flight=1000, acknowledge="idempotent")
FAILOVER = replace(LOG, kind="kill", others=(BASELINE, FABRIC), connections=1, rate=100, receivers="followers")
COMPARED_FAILOVER = replace(FAILOVER, others=(BASELINE, FABRIC, NATS, ETCD))
ORDAIN_FAILOVER = replace(FAILOVER, others=(BASELINE,))
# Each stream starts at another node, and blocks are read from the first one. Fabric is not compared, because its
# clients lose the envelopes that a killed node has accepted.
OWN_FAILOVER = replace(ORDAIN_FAILOVER, receivers="leader last", connections=3)
APPLICATION = Load(kind="application", others=(FABRIC,), nodes=3, rate=10, batch_timeout="50ms", short_timeouts=True)
BFT_APPLICATION = replace(APPLICATION, consensus="BFT", nodes=4, batch_timeout="20ms")
FAULTS: dict[Fault, str] = {
    "kill leader": "the leader is killed",
    "freeze leader": "the leader is frozen",
    "kill source": "the peer's source is killed",
    "freeze source": "the peer's source is frozen",
    "dead source": "the machine of the peer's source dies",
    "rolling restart": "rolling restart",
}
SINGLE_BLOCKS = Load(others=(), block_envelopes=1, connections=1)

DEFAULTS_LATENCY = [
    Row("defaults-raft", "Raft", with_default_timeouts(APPLICATION)),
    Row("defaults-bft", "BFT", with_default_timeouts(BFT_APPLICATION)),
]
DEFAULTS_FAULTS = [
    Row(f"{row.name}-kill-leader", f"{row.title}, the leader is killed", replace(row.load, fault="kill leader"))
    for row in DEFAULTS_LATENCY
]
APPLICATION_LATENCY = [
    Row("app-10", "Raft, 10 per second", APPLICATION),
    Row("app-busy", "Raft, 250 per second", replace(APPLICATION, rate=250)),
    Row("app-bft", "BFT, 10 per second", BFT_APPLICATION),
]


def fault_rows(name: str, load: Load, *faults: Fault) -> list[Row]:
    return [
        Row(f"app-{name.lower()}-{fault.replace(' ', '-')}", f"{name}, {FAULTS[fault]}", replace(load, fault=fault))
        for fault in faults
    ]


NODE_FAULTS: tuple[Fault, ...] = ("kill leader", "freeze leader", "kill source", "rolling restart")
SOURCE_FAULTS: tuple[Fault, ...] = ("freeze source", "dead source")
APPLICATION_FAULTS = {
    "raft-faults": fault_rows("Raft", APPLICATION, *NODE_FAULTS),
    "bft-faults": fault_rows("BFT", BFT_APPLICATION, *NODE_FAULTS),
    "silent-sources": [
        *fault_rows("Raft", APPLICATION, *SOURCE_FAULTS),
        *fault_rows("BFT", BFT_APPLICATION, *SOURCE_FAULTS),
    ],
}
GROWTH = [
    *(
        Row(
            f"{name.lower()}-members-{nodes}",
            f"{nodes} {name} members; per envelope",
            replace(load, kind="members", nodes=nodes, receivers="leader"),
        )
        for name, load, sizes in (("Raft", RAFT, (3, 5, 7)), ("BFT", BFT, (4, 7, 10, 16)))
        for nodes in sizes
    ),
    *(
        Row(
            f"readers-{size}",
            f"{size:,} readers; per block and reader",
            replace(SINGLE_BLOCKS, kind="readers", size=size, rate=5),
        )
        for size in (10, 100, 1000)
    ),
    *(
        Row(
            f"channels-{size}",
            f"{size:,} empty Raft channels; per channel and second",
            Load(kind="channels", others=(BASELINE,), nodes=3, channels=size),
        )
        for size in (100, 1000)
    ),
    Row(
        "history-1000",
        "1,000 idle Raft channels that have each ordered 4 MB; per channel and second",
        replace(SINGLE_BLOCKS, kind="history", nodes=3, channels=1000, size=100, payload=39_000, connections=4),
    ),
    *(
        Row(
            f"blocks-{size}",
            f"{size:,} blocks; per block",
            replace(
                SINGLE_BLOCKS, kind="blocks", size=size, key="ed25519", payload=1, in_flight=1000, blocks_in_flight=256
            ),
        )
        for size in (100_000, 1_000_000)
    ),
    *(
        Row(
            f"updates-{size}", f"{size:,} config updates; per update", replace(SINGLE_BLOCKS, kind="updates", size=size)
        )
        for size in (10, 100, 1000)
    ),
]
ONE_NODE = [
    Row("p256", "One node, P-256", Load()),
    Row("ed25519", "One node, Ed25519", Load(key="ed25519")),
    Row("large", "One node, 16 KiB", Load(payload=16384)),
    Row("gateway", "One node, a stream per envelope", Load(one_by_one=True, connections=4, in_flight=32)),
    Row("signers", "One node, 2,000 signers in turn", Load(signers=2000)),
    Row("small-blocks", "One node, blocks of 10", Load(block_envelopes=10)),
    Row("channels", "One node, 100 busy channels", Load(channels=100)),
]
CLUSTERS = [
    *(Row(f"raft-{ms}", f"Raft, 3 nodes, {ms} ms round trip", replace(RAFT, round_trip_ms=ms)) for ms in (0, 50, 150)),
    Row("raft-all-0", "Raft, sent to all nodes in turn, 0 ms", replace(RAFT, receivers="all")),
    *(Row(f"bft-{ms}", f"BFT, 4 nodes, {ms} ms round trip", replace(BFT, round_trip_ms=ms)) for ms in (0, 50, 150)),
    *(
        Row(f"bft-leader-{ms}", f"BFT, sent to the leader, {ms} ms", replace(BFT, round_trip_ms=ms, receivers="leader"))
        for ms in (0, 150)
    ),
]
LOGS = [
    Row("log-latency", "One in flight", replace(LOG, connections=1, in_flight=1)),
    # With a longer queue, NATS loses its leader.
    Row("log-throughput", "1,000 in flight", replace(LOG, others=(PLAIN, NATS, ETCD), in_flight=250)),
]
TRANSFERS = [
    Row("read", "Deliver, 50 ms round trip", replace(RAFT, kind="read", round_trip_ms=50)),
    Row("catch-up", "Catch-up of a new node, 50 ms round trip", replace(RAFT, kind="catch-up", round_trip_ms=50)),
]
PAUSES = [
    Row("leader-stop", "The leader is stopped with SIGTERM", replace(COMPARED_FAILOVER, kind="stop")),
    Row("leader-kill", "The leader is killed", COMPARED_FAILOVER),
    Row("kill-own", "The same, for a client of the leader", OWN_FAILOVER),
    Row("kill-50", "The leader is killed, 50 ms round trip", replace(FAILOVER, round_trip_ms=50)),
    Row("kill-own-50", "The same, for a client of the leader", replace(OWN_FAILOVER, round_trip_ms=50)),
    # Fabric preallocates log files for each channel, which would fill the disk.
    Row(
        "kill-channels",
        "A node is killed, 1,000 channels",
        replace(ORDAIN_FAILOVER, channels=1000, rate=100, in_flight=20_000, acknowledge="committed"),
    ),
]
BFT_FAILOVER = replace(FAILOVER, consensus="BFT", nodes=4, receivers="leader last")
# With more in flight, envelopes wait longer for a starved node than the client permits.
OVERLOAD = replace(ORDAIN_FAILOVER, kind="overload", rate=None, connections=4, in_flight=50, receivers="all")
ELECTIONS = [
    Row("overload", "More load and busy processes than the machine can serve", replace(OVERLOAD, block_envelopes=1)),
    Row(
        "flap",
        "The link between the leader and one follower flaps",
        replace(ORDAIN_FAILOVER, kind="flap", round_trip_ms=2),
    ),
]
# Fabric's best batch timeout for each rate. A shorter one makes more blocks than the nodes can order.
FABRIC_BATCH_TIMEOUTS = {100: "1ms", 500: "5ms", 2000: "5ms", 5000: "10ms", 10_000: "200ms", 20_000: "200ms"}
OFFERED = [
    Row(
        f"rate-{rate}",
        f"{rate:,} per second",
        replace(RAFT, payload=1024, cut_when_idle=True, rate=rate, fabric_batch_timeout=timeout),
    )
    for rate, timeout in FABRIC_BATCH_TIMEOUTS.items()
]
PACKAGE = Load(kind="packages", others=(), nodes=3, batch_timeout="25ms", payload=200, in_flight=200, receivers="all")
PACKAGES = [
    Row("packages-raft", "Raft, 3 nodes", PACKAGE),
    Row("packages-bft", "BFT, 4 nodes", replace(PACKAGE, consensus="BFT", nodes=4)),
]
SMALL_BLOCKS = Load(kind="reading", block_envelopes=1, connections=1, in_flight=500, size=5000)
LARGE_BLOCKS = replace(SMALL_BLOCKS, block_envelopes=500, connections=4, size=30_000)
READERS = [
    Row("read-small", "Raft, small blocks", SMALL_BLOCKS),
    Row("read-large", "Raft, large blocks", LARGE_BLOCKS),
    Row("read-bft-small", "BFT, small blocks", replace(on_bft(SMALL_BLOCKS), others=(BASELINE,), size=2000)),
    Row("read-bft-large", "BFT, large blocks", replace(on_bft(LARGE_BLOCKS), others=(BASELINE,), size=15_000)),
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
# The rows of the README's table.
HEADLINES = [
    Headline("defaults-raft", "Application, 10 per second, default timeouts", "p50"),
    Headline("defaults-raft-kill-leader", "The same, and the leader crashes", "stall"),
    Headline("defaults-raft-kill-leader", "The same, and the leader crashes", "failed"),
    Headline("app-busy", "Application, 250 per second, `BatchTimeout: 50ms`", "p50"),
    Headline("raft-0", "3 Raft nodes, full load of 3.5 KB sent to the leader", "rate"),
    Headline("bft-leader-0", "4 BFT nodes, full load of 3.5 KB sent to the leader", "rate"),
]

RATE = {"rate": "Per second"}
MEDIAN = {"p50": "Median, ms"}
LATENCY = MEDIAN | {"p99": "99th percentile, ms"}
CPU = {"cpu": "CPU time, µs"}
STALL = {"stall": "Longest stall, ms"}
WAIT = {"max": "Longest wait, ms"}
UNCONFIRMED = {"failed": "Failed", "lost": "Lost"}
PACKAGE_CPU = {
    "python_plain": "Python, µs",
    "python_prepared": "Python, prepared, µs",
    "node_plain": "Node.js, µs",
    "node_prepared": "Node.js, prepared, µs",
}
TABLES = [
    Table("defaults", LATENCY | UNCONFIRMED, DEFAULTS_LATENCY, has_ratios=False),
    Table("defaults-faults", STALL | UNCONFIRMED, DEFAULTS_FAULTS, has_ratios=False),
    Table("application", LATENCY | UNCONFIRMED, APPLICATION_LATENCY),
    *(Table(name, STALL | UNCONFIRMED, rows, has_ratios=False) for name, rows in APPLICATION_FAULTS.items()),
    Table("one-node", RATE | MEDIAN | CPU, ONE_NODE),
    Table("clusters", RATE | MEDIAN | CPU, CLUSTERS),
    Table("logs", RATE | LATENCY | CPU | {"client_cpu": "Client's CPU time, µs"}, LOGS),
    Table("transfers", {"megabytes": "MB per second"}, TRANSFERS),
    Table("pauses", WAIT, PAUSES),
    Table("bft-pause", WAIT, [Row("kill-bft", "A BFT leader is killed", BFT_FAILOVER)]),
    Table("plot", RATE | LATENCY, OFFERED),
    Table("growth", CPU | {"memory": "Memory, MB", "start": "Start, ms"}, GROWTH, pairs=1, has_ratios=False),
    Table("packages", PACKAGE_CPU, PACKAGES),
    Table("agent", {}, [Row("agent", "Agent", Load(kind="agent", others=()))]),
    Table("readers", READER_COSTS, READERS, is_transposed=True),
    Table("elections", {"elections": "Elections"}, ELECTIONS),
]
# These tables take hours and belong to no page, so they are measured only if they are named.
UNPUBLISHED = {"elections"}
