"""Reads /metrics with prometheus_client's parsers and prints how many families and samples there are."""

import sys
import urllib.request
from typing import Any

from prometheus_client import Metric
from prometheus_client.parser import text_string_to_metric_families

# Names used by dashboards and alerts for Fabric. Expected after a join, without load.
EXPECTED = {
    "consensus_etcdraft_committed_block_number": "gauge",
    "consensus_etcdraft_is_leader": "gauge",
    "consensus_etcdraft_cluster_size": "gauge",
    "participation_consensus_relation": "gauge",
    "participation_status": "gauge",
    "ledger_blockchain_height": "gauge",
    "ledger_blockstorage_commit_time": "histogram",
    "logging_entries_checked": "counter",
    "logging_entries_written": "counter",
}


def fetch(url: str) -> str:
    with urllib.request.urlopen(url, timeout=20) as answer:
        kind = answer.headers["Content-Type"]
        assert kind.startswith("text/plain"), f"Content-Type is {kind}"
        return str(answer.read(), "utf-8")


def families_of(text: str) -> dict[str, Metric]:
    families: dict[str, Metric] = {}
    for family in text_string_to_metric_families(text):
        assert family.name not in families, f"{family.name} appears twice"
        families[family.name] = family
    return families


def check_samples(family: Metric) -> None:
    names = {
        "counter": {family.name, family.name + "_total"},
        "gauge": {family.name},
        "histogram": {family.name + end for end in ("_bucket", "_sum", "_count")},
        "summary": {family.name, family.name + "_sum", family.name + "_count"},
    }
    assert family.type in names, f"{family.name} has the type {family.type}"
    seen = set()
    for sample in family.samples:
        assert sample.name in names[family.type], f"{sample.name} in the family {family.name}"
        key = (sample.name, tuple(sorted(sample.labels.items())))
        assert key not in seen, f"{key} appears twice"
        seen.add(key)
        assert sample.value >= 0 or family.type == "gauge", f"{sample.name} is {sample.value}"
    if family.type == "histogram":
        check_histogram(family)


def check_histogram(family: Metric) -> None:
    """Buckets only grow, and the last one is the count."""
    rows: dict[str, dict[str, Any]] = {}
    for sample in family.samples:
        labels = {name: value for name, value in sample.labels.items() if name != "le"}
        row = rows.setdefault(str(sorted(labels.items())), {"buckets": [], "count": None})
        if sample.name.endswith("_bucket"):
            row["buckets"].append((float(sample.labels["le"]), sample.value))
        elif sample.name.endswith("_count"):
            row["count"] = sample.value
    for series, row in rows.items():
        buckets = sorted(row["buckets"])
        assert buckets[-1][0] == float("inf"), f"{family.name} {series} has no +Inf"
        values = [value for _, value in buckets]
        assert values == sorted(values), f"{family.name} {series} shrinks"
        assert values[-1] == row["count"], f"{family.name} {series}: {values[-1]} of {row['count']}"


def main(url: str) -> None:
    first, second = families_of(fetch(url)), families_of(fetch(url))
    for name, kind in EXPECTED.items():
        assert name in first, f"there is no {name}"
        assert first[name].type == kind, f"{name} is a {first[name].type}"
    for family in second.values():
        check_samples(family)
    before = {(s.name, str(s.labels)): s.value for f in first.values() if f.type == "counter" for s in f.samples}
    for family in second.values():
        for sample in family.samples if family.type == "counter" else ():
            assert sample.value >= before.get((sample.name, str(sample.labels)), 0), f"{sample.name} shrinks"
    print(len(second), sum(len(family.samples) for family in second.values()))


main(sys.argv[1])
