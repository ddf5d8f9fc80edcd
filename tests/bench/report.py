"""Turns runs into Markdown tables, and into the figures that the README quotes."""

import re
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from rows import ORDAIN, Figures, Row, Table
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


def comparison(table: Table, results: Results) -> Iterator[list[str]]:
    yield ["Load", "System", *table.columns.values()]
    yield ["---", "---", *("--:" for _ in table.columns)]
    for row in filter(results.__contains__, table.rows):
        for system, runs in results[row].items():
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


def markdown(table: Table, results: Results) -> str:
    lines = (transposed if table.is_transposed else comparison)(table, results)
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def quote_figures(page: Path, table: Table, results: Results) -> None:
    """Rewrite each of the table's medians that the page quotes as `<!--ROW:SYSTEM:FIGURE-->VALUE<!---->`."""
    rows = {row.name: results[row] for row in table.rows}

    def quote(old: re.Match[str]) -> str:
        row, system, figure = old.groups()
        if row not in rows:
            return old[0]
        value = median(run[figure] for run in rows[row][system])
        text = f"{value / 1000:.1f} s" if figure == "stall" else number(value)
        return f"<!--{row}:{system}:{figure}-->{text}<!---->"

    page.write_text(re.sub(r"<!--([\w-]+):(\w+):(\w+)-->.*?<!---->", quote, page.read_text()))


def section(page: Path, name: str) -> re.Match[str]:
    marker = f"<!-- bench: {name} -->"
    matches = list(re.finditer(f"(?<={marker}).*?(?=<!-- /bench -->)", page.read_text(), re.DOTALL))
    if len(matches) != 1:
        raise BenchError(f"{page} needs exactly one section between {marker} and <!-- /bench -->")
    return matches[0]


def replace_section(page: Path, name: str, content: str) -> None:
    old = section(page, name)
    page.write_text(f"{old.string[: old.start()]}\n\n{content}\n\n{old.string[old.end() :]}")
