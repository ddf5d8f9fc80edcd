"""Turns runs into Markdown tables and the plot."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from rows import (
    FABRIC,
    HEADLINES,
    ORDAIN,
    TABLES,
    Figures,
    Row,
    Table,
)
from servers import BenchError

# The runs of each system. Runs with the same index form a pair.
Runs = dict[str, list[Figures]]
Results = dict[Row, Runs]


def number(value: float) -> str:
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def spread(values: list[float]) -> str:
    if min(values) == max(values):
        return number(values[0])
    return f"{number(median(values))} ({number(min(values))} to {number(max(values))})"


def cell(runs: list[Figures], column: str) -> str:
    return spread([run[column] for run in runs]) if all(column in run for run in runs) else ""


def ratios(ours: Figures, theirs: Figures) -> Figures:
    return {name: ours[name] / value for name, value in theirs.items() if value}


def ratio_title(system: str) -> str:
    return f"*Ordain / {system}*"


def with_ratios(runs: Runs) -> Iterator[tuple[str, list[Figures]]]:
    for system, figures in runs.items():
        yield system, figures
        if system != ORDAIN:
            yield ratio_title(system), list(map(ratios, runs[ORDAIN], figures))


def comparison(table: Table, results: Results) -> Iterator[list[str]]:
    yield ["Load", "System", *table.columns.values()]
    yield ["---", "---", *("--:" for _ in table.columns)]
    for row in filter(results.__contains__, table.rows):
        for system, runs in with_ratios(results[row]) if table.has_ratios else results[row].items():
            cells = (cell(runs, column) for column in table.columns)
            yield [row.title if system == ORDAIN else "", system, *cells]


def transposed(table: Table, results: Results) -> Iterator[list[str]]:
    rows = list(filter(results.__contains__, table.rows))
    yield ["µs per envelope", "System", *(row.title for row in rows)]
    yield ["---", "---", *("--:" for _ in rows)]
    for figure, title in table.columns.items():
        for system in dict.fromkeys(system for row in rows for system in results[row]):
            cells = [cell(results[row].get(system, [{}]), figure) for row in rows]
            if any(cells):
                yield [title if system == ORDAIN else "", system, *cells]


def listing(runs: list[Figures]) -> Iterator[list[str]]:
    yield ["Measurement", "Result"]
    yield ["---", "--:"]
    for title in runs[0]:
        yield [title, spread([run[title] for run in runs])]


def published_medians(page: Path, table: Table, row: Row, figure: str) -> dict[str, str]:
    """Return the median of each system, as the page shows it."""
    lines = re.findall(r"^\| (.*) \|$", section(page, table.name)[0], re.MULTILINE)
    column, title, medians = list(table.columns).index(figure), "", {}
    for load, system, *cells in (line.split(" | ") for line in lines):
        title = load or title
        if title == row.title:
            medians[system] = cells[column].split(" (")[0]
    return medians


def summary(page: Path) -> Iterator[list[str]]:
    """Copy the headlines from the published tables, so that the two cannot disagree."""
    places = {row.name: (table, row) for table in TABLES for row in table.rows}
    yield ["Load", "Measure", ORDAIN, FABRIC]
    yield ["---", "---", "--:", "--:"]
    for name, title, figure in HEADLINES:
        table, row = places[name]
        medians = published_medians(page, table, row, figure)
        yield [title, table.columns[figure], medians[ORDAIN], medians.get(FABRIC, "")]


def format_table(lines: Iterator[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def markdown(table: Table, results: Results) -> str:
    if table.is_transposed:
        return format_table(transposed(table, results))
    return format_table(comparison(table, results) if table.columns else listing(results[table.rows[0]][ORDAIN]))


def plot(table: Table, results: Results, path: Path) -> None:
    curves, points = [], []
    for colour, system in enumerate(results[table.rows[0]], 1):
        for dashes, (column, title) in enumerate((("p50", "median"), ("p99", "99th percentile")), 1):
            curves.append(f"'-' with yerrorlines linecolor {colour} dashtype {dashes} title '{system}, {title}'")
            for row in table.rows:
                values = [run[column] for run in results[row][system]]
                points.append(f"{row.load.rate} {median(values)} {min(values)} {max(values)}")
            points.append("e")
    script = [
        "set terminal svg size 800,480 background 'white'",
        "set logscale xy; set grid; set key top left Left reverse",
        f"set xrange [{table.rows[0].load.rate} * 0.8:{table.rows[-1].load.rate} * 1.25]",
        f"set xtics ({', '.join(str(row.load.rate) for row in table.rows)})",
        "set xlabel 'Offered envelopes per second'; set ylabel 'Latency, ms'",
        f"plot {', '.join(curves)}",
    ]
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(subprocess.check_output(["gnuplot"], input="\n".join(script + points), text=True))


def section(page: Path, name: str) -> re.Match[str]:
    marker = f"<!-- bench: {name} -->"
    matches = list(re.finditer(f"(?<={marker}).*?(?=<!-- /bench -->)", page.read_text(), re.DOTALL))
    if len(matches) != 1:
        raise BenchError(f"{page} needs exactly one section between {marker} and <!-- /bench -->")
    return matches[0]


def replace_section(page: Path, name: str, content: str) -> None:
    old = section(page, name)
    page.write_text(f"{old.string[: old.start()]}\n\n{content}\n\n{old.string[old.end() :]}")
