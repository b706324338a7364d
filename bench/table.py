"""The table in docs/benchmarks.md: `python -m bench.table` rewrites it from the latest figure of each benchmark.

    benchmark ── keep("read, 16 clients", "5,914/s") ──▶ bench/figures.json ── python -m bench.table ──▶ docs/benchmarks.md

A benchmark keeps its figures after a run of the usual size, so a quick try does not replace them.  A figure replaces the earlier one with
the same name; a new name goes to the end, and the headline's figures come first.  To drop a figure, delete it from the file.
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
HEADLINE = "bench.everyday"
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


def keep(name: str, value: str, compared: str = "", path: Path = FIGURES) -> None:
    """Store a figure in place of the earlier one with the same name."""
    figures = read_figures(path)
    figures[name] = Figure(
        module=_module(),
        value=value,
        compared=compared,
        commit=current_commit(),
        python=platform.python_version(),
        cores=os.cpu_count() or 0,
    )
    path.write_bytes(msgspec.json.format(msgspec.json.encode(figures), indent=2) + b"\n")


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


def markdown(figures: dict[str, Figure]) -> str:
    """Return the table."""
    lines = ["|module|measured|dsdb|compared with|measured at|Python|cores|", "|---|---|--:|---|---|---|--:|"]
    for name, one in sorted(figures.items(), key=lambda named: named[1].module != HEADLINE):
        compared = without_goals(without_commits(one.compared))
        lines.append(f"|{one.module}|{name}|{one.value}|{compared}|{one.commit}|{one.python}|{one.cores}|")
    return "\n".join(lines)


def with_table(text: str, table: str, markers: tuple[str, str] = (BEGIN, END)) -> str:
    """Return the page's text with a table between two markers.  Raises ValueError if a marker is missing."""
    before, begin, rest = text.partition(markers[0])
    _, end, after = rest.partition(markers[1])
    if not begin or not end:
        raise ValueError(f"the page lacks the markers {' and '.join(markers)}")
    return f"{before}{begin}\n\n{table}\n\n{end}{after}"


@click.command()
def main() -> None:
    """Rewrite the table in docs/benchmarks.md."""
    PAGE.write_text(with_table(PAGE.read_text(), markdown(read_figures())))


if __name__ == "__main__":
    main()
