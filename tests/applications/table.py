"""The tables of applications in docs/guides/applications.md, which `make applications` writes.

    run ── keep(name, result) ──▶ results.json ──▶ docs/guides/applications.md
    products/trial ── keep_product(name, result) ──▶ products/results/NAME.json ──▶ the same page

A result replaces the earlier one of its script, so a run of some scripts leaves the other rows as they are.
"""

import ast
import statistics
from pathlib import Path

import msgspec

from bench.table import with_table

SCRIPTS = Path(__file__).with_name("scripts")
KEPT = Path(__file__).with_name("results.json")
PAGE = Path(__file__).resolve().parents[2] / "docs/guides/applications.md"
PRODUCTS_KEPT = Path(__file__).with_name("products") / "results"
PRODUCT_MARKERS = ("<!-- products: begin -->", "<!-- products: end -->")


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """The latest run of a script on dsdb."""

    program: str
    """The program that the script tries, with its version."""
    isolation_mode: str
    has_passed: bool
    lacking: str = ""
    """The missing feature, if the script is known to need one."""
    commit: str


def read_results(path: Path = KEPT) -> dict[str, Result]:
    """Return the latest results by the names of their scripts."""
    return msgspec.json.decode(path.read_bytes(), type=dict[str, Result])


def keep(name: str, result: Result, path: Path = KEPT, page: Path = PAGE) -> None:
    """Store a result in place of the script's earlier one, and rewrite the table."""
    results = dict(sorted((read_results(path) | {name: result}).items()))
    path.write_bytes(msgspec.json.format(msgspec.json.encode(results), indent=2) + b"\n")
    page.write_text(with_table(page.read_text(), markdown(results)))


def markdown(results: dict[str, Result]) -> str:
    """Return the table.  A script's docstring says what it does."""
    lines = ["| program | what runs | `isolation_mode` | result | commit |", "|---|---|---|---|---|"]
    for name, one in results.items():
        what = ast.get_docstring(ast.parse((SCRIPTS / f"{name}.py").read_text()))
        outcome = "passes" if one.has_passed else f"**fails**: needs {one.lacking}" if one.lacking else "**fails**"
        lines.append(f"| {one.program} | {what} | {one.isolation_mode} | {outcome} | {one.commit} |")
    return "\n".join(lines)


class ProductResult(msgspec.Struct, frozen=True, kw_only=True):
    """The latest trial of a product."""

    program: str
    objects: str
    upgrade: str
    failed_step: str
    """Empty if all steps have passed."""
    times_ms: dict[str, tuple[float, float]]
    """The median of each page, on PostgreSQL and on dsdb."""
    commit: str

    @property
    def outcome(self) -> str:
        """The geometric mean of the pages' ratios and the highest one, or the failure."""
        if self.failed_step:
            return f"**fails** to {self.failed_step}"
        ratios = {title: on_dsdb / on_postgres for title, (on_postgres, on_dsdb) in self.times_ms.items()}
        slowest = max(ratios, key=ratios.__getitem__)
        return f"{statistics.geometric_mean(ratios.values()):.2f}; at most {ratios[slowest]:.1f} ({slowest})"


def keep_product(name: str, result: ProductResult, folder: Path = PRODUCTS_KEPT, page: Path = PAGE) -> None:
    """Store a result in place of the product's earlier one, and rewrite the table of products."""
    folder.mkdir(exist_ok=True)
    (folder / f"{name}.json").write_bytes(msgspec.json.format(msgspec.json.encode(result), indent=2) + b"\n")
    page.write_text(with_table(page.read_text(), products_markdown(folder), PRODUCT_MARKERS))


def products_markdown(folder: Path = PRODUCTS_KEPT) -> str:
    """Return the table of products."""
    lines = ["| product | 100,000 | upgrade | time ÷ PostgreSQL's | commit |", "|---|---|---|---|---|"]
    for path in sorted(folder.glob("*.json")):
        one = msgspec.json.decode(path.read_bytes(), type=ProductResult)
        lines.append(f"| {one.program} | {one.objects} | {one.upgrade} | {one.outcome} | {one.commit} |")
    return "\n".join(lines)
