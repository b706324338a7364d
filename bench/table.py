"""The stored figures, and the pages that show them.  `python -m bench.table` rewrites the pages without measuring.

    benchmark ── keep("pgbench, 1 client", "165/s") ──▶ bench/figures.json ──▶ docs/benchmarks.md, README.md

A benchmark keeps its figures after a run of the usual size, so a quick try does not replace them.  A figure replaces the earlier one with
the same name.  `make figures` replaces them all.
"""

import os
import platform
import re
import subprocess
import sys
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
    "ORM operations with parameters, 1 client": "statements of Django and SQLAlchemy, 1 client",
    "first statements on wide rows with parameters, 1 client": "wide schema, 1 client, empty caches",
    "statements on wide rows after a minute of use, with parameters, 1 client": "wide schema, 1 client, after a minute of use",
    "pgbench -S, 1 client": "`pgbench -S`, 1 client",
    "pgbench, 1 client": "`pgbench`, 1 client",
    "TPC-C, 2 warehouses, 8 clients": "TPC-C in `postgres` mode, 2 warehouses with a tenth of the data, 8 clients",
    "TPC-H scale 1, 22 queries": "TPC-H at scale 1, 22 queries",
    "900 connections offer 10 times the capacity": "overload: 900 connections, no pooler, 10 times the capacity, a timeout of 2 s",
    "node killed, writes pause": "pause of writes when one of four nodes is killed, at 200 statements a second",
}
"""The README's figures, with their names and conditions there."""
SCALE_OUT, LATENCY = "bench.scale_out", "bench.latency"
PLOTS = {SCALE_OUT: ("rate-nodes.svg", "Rate against virtual nodes"), LATENCY: ("latency-rows.svg", "Latency against rows")}
"""Module → the file beside the page, and its description."""
CLUSTER_RATE = re.compile(r"(\d+) virtual nodes, (?!reads through one gateway)(.+)")
PRODUCT = ("dsdb", "sql", "storage")
"""Folders whose uncommitted changes mark a commit as changed."""
OTHER_COMMIT = re.compile(r"(?<![\w.,])(?=\d*[a-f]|\d{7})[0-9a-f]{7,40}\b")
"""The name of a commit, which `--against` makes a peer."""
GOAL = re.compile(r" \(goal [^)]*\)|[,;] goal [^;]*|^goal [^;]*(?:; )?")
"""A goal with its separator.  It may have commas, and ends at a semicolon."""


class Figure(msgspec.Struct, frozen=True, kw_only=True):
    """One result of a benchmark, and where it was measured."""

    module: str
    """Run with `python -m`."""
    value: str
    compared: str
    """Ratios to peers, or the goal."""
    commit: str
    python: str
    cores: int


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
        commit=current_commit(),
        python=platform.python_version(),
        cores=os.cpu_count() or 0,
    )
    write_figures(figures, path)


def _module() -> str:
    spec = sys.modules["__main__"].__spec__
    return spec.name.removesuffix(".__main__") if spec is not None else ""


def current_commit() -> str:
    """Return the short name of the commit, with + if the product has uncommitted changes."""

    def git(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=False)

    commit = git("rev-parse", "--short", "HEAD").stdout.strip()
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


def markdown(figures: dict[str, Figure]) -> str:
    """Return a table of figures."""
    rows = [f"| {name} | {one.value} | {without_goals(without_commits(one.compared))} |" for name, one in figures.items()]
    return "\n".join(["| | dsdb | compared with |", "|---|--:|---|", *rows])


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
        if module in PLOTS and (PAGE.parent / PLOTS[module][0]).exists():
            parts.insert(0, "![{1}]({0})".format(*PLOTS[module]))
        text = with_table(text, "\n\n".join(parts), (f"<!-- {module}: begin -->", f"<!-- {module}: end -->"))
    return with_table(text, origin(figures) if is_uniform else "The figures are of several commits, which each table names.")


def as_speed(figure: Figure) -> Figure:
    """Return a mean ratio of times, with its worst case, as ratios of speed.  Other figures stay as they are."""
    if (mean := re.fullmatch(r"([\d.]+)× (\w+)'s time", figure.value)) is None:
        return figure
    compared = f"{1 / float(mean[1]):.2f}× {mean[2]}, at worst {1 / number_in(figure.compared.removeprefix('at most ')):.2f}×"
    return msgspec.structs.replace(figure, value="", compared=compared)


def readme_with(text: str, figures: dict[str, Figure]) -> str:
    """Return the README with the headline figures, and the range of the rates of clusters."""
    rates: dict[int, list[float]] = {}
    for name, one in figures.items():
        if found := CLUSTER_RATE.fullmatch(name):
            rates.setdefault(int(found[1]), []).append(number_in(one.value))
    spans = {nodes: " to ".join(f"{rate:.1f}" for rate in sorted({min(found), max(found)})) for nodes, found in sorted(rates.items())}
    served = " and ".join(f"{span} times on {nodes} nodes" for nodes, span in spans.items()).replace(" and ", ", ", len(spans) - 2)
    growth = f"On [virtual processors](docs/benchmarks.md#more-nodes), one for each node, the rate of one node grows {served}."
    return with_table(text, f"{markdown({label: as_speed(figures[name]) for name, label in HEADLINES.items()})}\n\n{growth}")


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
