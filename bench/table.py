"""The stored figures, and the pages that show them.  `python -m bench.table` rewrites the pages without measuring.

    benchmark ── keep("pgbench, 1 client", "165/s") ──▶ bench/figures.json ──▶ docs/benchmarks.md, README.md

A benchmark keeps its figures after a run of the usual size, so a quick try does not replace them.  A figure replaces the earlier one with
the same name.  `make figures` replaces all that were measured on older code.
"""

import os
import platform
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import click
import msgspec

ROOT = Path(__file__).parent.parent
FIGURES = ROOT / "bench" / "figures.json"
PAGE = ROOT / "docs" / "benchmarks.md"
BEGIN, END = "<!-- figures: begin -->", "<!-- figures: end -->"
README = ROOT / "README.md"
FIGURES_VARIABLE = "BENCH_FIGURES"
"""Names another file for `keep`."""
HEADLINES = {
    "ORM operations with parameters, 1 client": "Everyday statements of Django and SQLAlchemy, from one client",
    "statements on wide rows after a minute of use, with parameters, 1 client": (
        "Statements on tables with 30 to 40 columns, five indexes and large documents, from one client"
    ),
    "TPC-C, 2 warehouses, 8 clients": "Order-entry transactions from eight clients (TPC-C, 2 warehouses with a tenth of the data)",
    "TPC-H scale 1, 22 queries": "22 analytical queries on recently updated tables (TPC-H, scale 1)",
    "TPC-DS at scale 3, 1 node": "99 large queries (TPC-DS, scale 3) on **one node**: its processor time",
    "TPC-DS at scale 3, 3 nodes": "99 large queries (TPC-DS, scale 3) on **three nodes**: the busiest node's processor time",
    "TPC-DS at scale 3, 6 nodes": "99 large queries (TPC-DS, scale 3) on **six nodes**: the busiest node's processor time",
}
"""The README's figures, with their names and conditions there."""
PEERS = {"postgres": "PostgreSQL", "duckdb": "DuckDB", "one node": "one node"}
"""The names of peers in the stored figures, and on the pages."""
RATIOS_OF_SPEED = ("bench.everyday", "bench.contention", "bench.tpcc", "bench.tpch", "bench.ingest")
"""Benchmarks whose `2× postgres` means twice the speed.  In the others it means twice the time."""
RATIO = re.compile(r"([\d.]+) ?× (as fast as )?(postgres(?:ql)?|duckdb|one node)('s(?: time)?)?", re.IGNORECASE)
TIME_RATIO = re.compile(rf"([\d.]+)× ({'|'.join(PEERS.values())})'s time")
SCALE_OUT, LATENCY, LARGE_QUERIES, GROWN = "bench.scale_out", "bench.latency", "bench.tpcds", "bench.grown"
PLOTS = {
    SCALE_OUT: ("rate-nodes.svg", "Rate against virtual nodes"),
    LATENCY: ("latency-rows.svg", "Latency against rows"),
    LARGE_QUERIES: ("queries-nodes.svg", "Processor time of large queries against nodes"),
    GROWN: ("changes-rows.svg", "Time of changes against their rows"),
}
"""Module → the file beside the page, and its description."""
CLUSTER_RATE = re.compile(r"(\d+) virtual nodes, (?!reads through one gateway)(.+)")
PRODUCT = ("dsdb", "sql", "storage")
"""Folders whose uncommitted changes mark a commit as changed."""
OTHER_COMMIT = re.compile(r"(?<![\w.,])(?=\d*[a-f]|\d{7})[0-9a-f]{7,40}\b")
"""The name of a commit, which `--against` makes a peer."""
GOAL = re.compile(r" \(goal [^)]*\)|[,;] goal [^;]*|^goal [^;]*(?:; )?")
"""A goal with its separator.  It may have commas, and ends at a semicolon."""


class Figure(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One result of a benchmark, and where it was measured."""

    module: str
    """Run with `python -m`."""
    value: str
    compared: str
    """Ratios to peers, or the goal."""
    commit: str
    """The last commit that changed the product before the measurement."""
    python: str
    cores: int
    step: str = ""
    """The step of `make figures`, unless the benchmark ran by itself."""


def check_out(commit: str, target: Path) -> Path:
    """Write the files of a commit to a directory, and return it."""
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True).stdout
    target.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", target], input=archive, check=True)
    return target


def read_figures(path: Path = FIGURES) -> dict[str, Figure]:
    """Return the latest figures by name."""
    return msgspec.json.decode(path.read_bytes(), type=dict[str, Figure])


def write_figures(figures: dict[str, Figure], path: Path) -> None:
    """Replace all figures of a file."""
    path.write_bytes(msgspec.json.format(msgspec.json.encode(figures), indent=2) + b"\n")


def keep(name: str, value: str, compared: str = "", path: Path | None = None) -> None:
    """Store a figure in place of the earlier one with the same name."""
    path = path or Path(os.environ.get(FIGURES_VARIABLE, FIGURES))
    figures = read_figures(path)
    figures[name] = Figure(
        module=_module(),
        value=value,
        compared=compared,
        commit=current_commit(PRODUCT),
        python=platform.python_version(),
        cores=os.cpu_count() or 0,
    )
    write_figures(figures, path)


def _module() -> str:
    spec = sys.modules["__main__"].__spec__
    return spec.name.removesuffix(".__main__") if spec is not None else ""


def current_commit(paths: Sequence[str] = ()) -> str:
    """Return the short name of the last commit, or of the last that changed one of the paths.

    It ends with + if the product has uncommitted changes.
    """

    def git(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=False)

    commit = git("log", "-1", "--format=%h", "--", *paths).stdout.strip()
    if not commit:
        return "unknown"  # not a checkout
    return f"{commit}+" if git("diff", "--quiet", "HEAD", "--", *PRODUCT).returncode else commit


def without_commits(compared: str) -> str:
    """Leave out the comparisons with other commits of dsdb: they serve its developers, and the page compares databases."""
    return ", ".join(part for part in compared.split(", ") if not OTHER_COMMIT.search(part))


def without_goals(compared: str) -> str:
    """Leave out the goals, which also serve only the developers."""
    return GOAL.sub("", compared)


def number_in(text: str) -> float:
    """Return the first number of a text."""
    return float(re.findall(r"\d[\d,]*(?:\.\d+)?", text)[0].replace(",", ""))


def as_times(text: str, module: str) -> str:
    """Write each ratio to a peer as a ratio of times.  The rates of clusters stay rates, as in their plot, and say so."""

    def reworded(found: re.Match[str]) -> str:
        ratio, as_fast, name, possessive = found.groups()
        if as_fast or (module in RATIOS_OF_SPEED and not possessive):
            inverse = 1 / float(ratio)
            ratio = f"{inverse:.2f}" if inverse < 1 else f"{inverse:.1f}"
        return f"{ratio}× {PEERS[name.lower().replace('postgresql', 'postgres')]}'s {'rate' if module == SCALE_OUT else 'time'}"

    return RATIO.sub(reworded, text)


def cells(figure: Figure) -> tuple[str, str]:
    """Return the value of a figure and its comparison, as the pages show them."""
    return as_times(figure.value, figure.module), as_times(without_goals(without_commits(figure.compared)), figure.module)


def markdown(figures: dict[str, Figure]) -> str:
    """Return a table of figures.  It has a column of comparisons only if a figure has one."""
    rows = [(name, *cells(one)) for name, one in figures.items()]
    if not any(compared for _, _, compared in rows):
        return "\n".join(["| | dsdb |", "|---|--:|", *(f"| {name} | {value} |" for name, value, _ in rows)])
    lines = [f"| {name} | {value} | {compared or '–'} |" for name, value, compared in rows]
    return "\n".join(["| | dsdb | compared with |", "|---|--:|---|", *lines])


def origin(figures: dict[str, Figure]) -> str:
    """Say where figures were measured."""
    places = dict.fromkeys(f"commit {one.commit} (Python {one.python}, {one.cores} cores)" for one in figures.values())
    return f"Measured at {' and '.join(places)}."


def modules_of(page: str) -> list[str]:
    """Return the benchmarks for which the page has markers."""
    return re.findall(r"<!-- (\w+\.[\w.]+): begin -->", page)


def page_with(text: str, figures: dict[str, Figure]) -> str:
    """Return the page of benchmarks with these figures.  Each table names its commits, unless all have the same."""
    is_uniform = len({(one.commit, one.python, one.cores) for one in figures.values()}) == 1
    for module in modules_of(text):
        own = {name: one for name, one in figures.items() if one.module == module}
        parts = [markdown(own), *([] if is_uniform else [origin(own)])] if own else ["Not measured yet."]
        if module in PLOTS:
            parts.insert(0, "![{1}]({0})".format(*PLOTS[module]))
        text = with_table(text, "\n\n".join(parts), (f"<!-- {module}: begin -->", f"<!-- {module}: end -->"))
    return with_table(text, origin(figures) if is_uniform else "The figures are of several commits, which each table names.")


def headline(figure: Figure) -> str:
    """Return a figure's first ratio of times, in words.  Raises ValueError if it has none."""
    if (found := TIME_RATIO.search(" ".join(cells(figure)))) is None:
        raise ValueError(f"the figure {figure.value} of {figure.module} has no ratio of times")
    ratio = float(found[1])
    return f"{ratio:.2f} of {found[2]}'s time" if ratio < 1 else f"{ratio:.1f} times {found[2]}'s time"


def readme_with(text: str, figures: dict[str, Figure]) -> str:
    """Return the README with the headline figures."""
    rows = [f"| {label} | {headline(figures[name])} |" for name, label in HEADLINES.items()]
    return with_table(text, "\n".join(["| work | dsdb takes |", "|---|---|", *rows]))


def write_pages(figures: dict[str, Figure]) -> None:
    """Rewrite the page of benchmarks and the README."""
    PAGE.write_text(page_with(PAGE.read_text(), figures))
    README.write_text(readme_with(README.read_text(), figures))


def with_table(text: str, table: str, markers: tuple[str, str] = (BEGIN, END)) -> str:
    """Return the page's text with a table between two markers.  Raises ValueError if a marker is missing."""
    before, begin, rest = text.partition(markers[0])
    _, end, after = rest.partition(markers[1])
    if not begin or not end:
        raise ValueError(f"the page lacks the markers {' and '.join(markers)}")
    return f"{before}{begin}\n\n{table}\n\n{end}{after}"


@click.command()
def main() -> None:
    """Rewrite the pages from the stored figures."""
    write_pages(read_figures())


if __name__ == "__main__":
    main()
