"""Runs the same steps on two versions, each with its own node, driver and shell, and describes the differences."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from dsdb.sql.types.sql_type import TypeName
from tests.differential.difference import difference
from tests.differential.last_release.accepted import MISSING_FEATURES, Accepted
from tests.differential.last_release.steps import Step, setup
from tests.differential.peers import SQL_TYPES_BY_OID, Outcome

Answer = dict[str, Any]
SHOWN_CHARS = 400


@contextlib.contextmanager
def _program(source: Path) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-P", str(Path(__file__).with_name("program.py")), str(source)]
    environment = os.environ | {"PYTHONPATH": str(source)}
    # The program ends with its input.
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process,
    ):
        yield process


class Versions:
    """The programs of an earlier and a later version.  counts: of steps by their outcome, or by the words of their release note."""

    def __init__(self, programs: Sequence[subprocess.Popen[str]], accepted: Sequence[Accepted]) -> None:
        self._programs, self._accepted = programs, accepted
        self.counts: Counter[str] = Counter()

    def answers(self, step: Step) -> list[Answer]:
        """Return the answers of both versions."""
        for program in self._programs:
            print(json.dumps([step.way, step.sql]), file=program.stdin, flush=True)
        return [json.loads(program.stdout.readline()) for program in self._programs]

    def findings(self, steps: Sequence[Step]) -> list[str]:
        """Return a text for each difference that no release note names."""
        found = []
        for step in steps:
            old, new = self.answers(step)
            if not (change := describe(step, old, new)):
                self.counts["same error" if "error" in old else "same"] += 1
            elif old.get("error") in MISSING_FEATURES:
                self.counts["new feature"] += 1
            elif (note := next((each.words for each in self._accepted if each.covers(step, change)), None)) is not None:
                self.counts[note] += 1
            else:
                self.counts["different"] += 1
                found.append(f"{step.way}: {step.sql[:SHOWN_CHARS]}\n      {change[:SHOWN_CHARS]}")
        return found


@contextlib.contextmanager
def run_versions(earlier: Path, later: Path, accepted: Sequence[Accepted]) -> Iterator[Versions]:
    """Start the programs for two folders of source, and make the tables."""
    with _program(earlier) as old, _program(later) as new:
        versions = Versions((old, new), accepted)
        for step in setup():
            *_, answer = versions.answers(step)
            assert "error" not in answer, (step.sql[:200], answer)
        yield versions


def describe(step: Step, old: Answer, new: Answer) -> str:
    """Return the first difference as `kind: old -> new`; an empty text if there is none.  The messages of errors may change."""
    if "error" in old or "error" in new:
        said = [f"{each['error']} {each['message'][:150]!r}" if "error" in each else "none" for each in (old, new)]
        return "" if old.get("error") == new.get("error") else f"error: {said[0]} -> {said[1]}"
    if old["columns"] != new["columns"]:
        pairs = [pair for pair in zip(old["columns"], new["columns"]) if pair[0] != pair[1]] or [(old["columns"], new["columns"])]
        return f"column: {pairs[0][0]} -> {pairs[0][1]}"
    if step.query is not None:
        outcomes = [step.query.comparable(_outcome(each)) for each in (old, new)]
        return (why := difference(*outcomes, step.query.order)) and f"value: {why}"
    if len(old["rows"]) != len(new["rows"]):
        return f"rows: {len(old['rows'])} -> {len(new['rows'])}"
    return next((f"value: {one} -> {other}" for one, other in zip(old["rows"], new["rows"]) if one != other), "")


def _outcome(answer: Answer) -> Outcome:
    types = [SQL_TYPES_BY_OID.get(int(type_.partition("(")[0]), TypeName.TEXT) for _, type_ in answer["columns"]]
    return Outcome(types=tuple(types), rows=tuple(map(tuple, answer["rows"])))
