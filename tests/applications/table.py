"""The table of applications in docs/guides/applications.md, which `make applications` writes.

    run ── keep(name, result) ──▶ results.json ──▶ docs/guides/applications.md

A result replaces the earlier one of its script, so a run of some scripts leaves the other rows as they are.
"""

import ast
from pathlib import Path

import msgspec

from bench.table import with_table

SCRIPTS = Path(__file__).with_name("scripts")
KEPT = Path(__file__).with_name("results.json")
PAGE = Path(__file__).resolve().parents[2] / "docs/guides/applications.md"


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
