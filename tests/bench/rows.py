"""The loads, and the tables that show them."""

from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

Figures = dict[str, float]
ORDAIN, BASELINE, FABRIC, NATS, ETCD = "Ordain", "Baseline", "Fabric", "NATS JetStream", "etcd"
PLAIN = "Ordain without idempotence"


@dataclass(frozen=True)
class Load:
    kind: Literal["order", "read", "catch-up", "stop", "kill", "overload", "flap", "agent"] = "order"
    others: tuple[str, ...] = (BASELINE, FABRIC)
    consensus: Literal["etcdraft", "BFT"] = "etcdraft"
    nodes: int = 1
    round_trip_ms: int = 0
    channels: int = 1
    block_envelopes: int = 500
    cut_when_idle: bool = False
    key: Literal["p256", "ed25519"] = "p256"
    signers: int = 1
    payload: int = 1024
    connections: int = 16
    in_flight: int = 64
    one_by_one: bool = False
    receivers: Literal["leader", "followers", "leader last", "all"] = "leader"
    acknowledge: Literal["accepted", "committed", "idempotent"] = "accepted"
    rate: int | None = None


class Row(NamedTuple):
    name: str
    title: str
    load: Load


class Table(NamedTuple):
    name: str
    columns: dict[str, str]
    rows: list[Row]


class Headline(NamedTuple):
    title: str
    figure: str
    other: str


RAFT = Load(nodes=3, payload=3500, connections=4, in_flight=1000)
BFT = replace(RAFT, consensus="BFT", nodes=4, in_flight=250, receivers="all")
STEADY = replace(RAFT, rate=500, round_trip_ms=50)
LOG = Load(others=(NATS, ETCD), nodes=3, cut_when_idle=True, connections=4, in_flight=1000, acknowledge="idempotent")
FAILOVER = replace(LOG, kind="kill", others=(BASELINE, FABRIC), connections=1, rate=100, receivers="followers")
COMPARED_FAILOVER = replace(FAILOVER, others=(BASELINE, FABRIC, NATS, ETCD))
ORDAIN_FAILOVER = replace(FAILOVER, others=(BASELINE,))
# Each stream starts at another node, and blocks are read from the first one. Fabric is not compared, because its
# clients lose the envelopes that a killed node has accepted.
OWN_FAILOVER = replace(ORDAIN_FAILOVER, receivers="leader last", connections=3)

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
MODERATE = [
    Row("steady", "50 ms round trip", STEADY),
    Row("cut-when-idle", "50 ms round trip, `CutWhenIdle`", replace(STEADY, cut_when_idle=True)),
    Row("block-cost", "No delay, one envelope per block", replace(STEADY, round_trip_ms=0, block_envelopes=1)),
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
        replace(ORDAIN_FAILOVER, channels=1000, rate=1000, in_flight=20_000, acknowledge="committed"),
    ),
    Row("kill-bft", "A BFT leader is killed", replace(FAILOVER, consensus="BFT", nodes=4, receivers="leader last")),
]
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
OFFERED = [
    Row(f"rate-{rate}", f"{rate:,} per second", replace(RAFT, payload=1024, cut_when_idle=True, rate=rate))
    for rate in (100, 500, 2000, 5000, 10_000, 20_000)
]
# The rows of the README's table.
HEADLINES = {
    "p256": Headline("One node, full load", "rate", FABRIC),
    "raft-50": Headline("Raft, 50 ms round trip, full load", "rate", FABRIC),
    "bft-leader-0": Headline("BFT, full load", "rate", FABRIC),
    "cut-when-idle": Headline("Raft, 50 ms round trip, 500 per second, `CutWhenIdle`", "p50", FABRIC),
    "leader-kill": Headline("The Raft leader is killed", "max", FABRIC),
    "log-latency": Headline("Raft, one commit at a time", "p50", ETCD),
}
SUMMARY = [row for name in HEADLINES for row in ONE_NODE + CLUSTERS + MODERATE + LOGS + PAUSES if row.name == name]

RATE = {"rate": "Per second"}
MEDIAN = {"p50": "Median, ms"}
LATENCY = MEDIAN | {"p99": "99th percentile, ms"}
CPU = {"cpu": "CPU time, µs"}
TABLES = [
    Table("one-node", RATE | MEDIAN | CPU, ONE_NODE),
    Table("clusters", RATE | MEDIAN | CPU, CLUSTERS),
    Table("moderate", LATENCY | CPU, MODERATE),
    Table("logs", RATE | LATENCY | CPU | {"client_cpu": "Client's CPU time, µs"}, LOGS),
    Table("transfers", {"megabytes": "MB per second"}, TRANSFERS),
    Table("pauses", {"max": "Longest wait, ms"}, PAUSES),
    Table("plot", RATE | LATENCY, OFFERED),
    Table("agent", {}, [Row("agent", "Agent", Load(kind="agent", others=()))]),
    Table("summary", {"rate": "Envelopes per second", "p50": "Latency, ms", "max": "Longest wait, ms"}, SUMMARY),
    Table("elections", {"elections": "Elections"}, ELECTIONS),
]
# These tables take hours and belong to no page, so they are measured only if they are named.
UNPUBLISHED = {"elections"}
