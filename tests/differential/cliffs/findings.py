"""Shrinks the statements that show a fault, and groups them by kind."""

import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from bench.everyday.replay import Statement
from tests.differential.cliffs.choices import Choices
from tests.differential.cliffs.databases import CLIFF, TIMEOUT, Databases, Verdict, bound
from tests.differential.cliffs.relations import Schema
from tests.differential.cliffs.statements import Grammar

TRIES_MAX = 60
FEATURES_SHOWN = 25
_IMPLIED = {"condition", "order of an index", "two columns"}
"""Choices that do not tell kinds apart."""


class Finding(NamedTuple):
    """A statement with a fault.  origin: the options that replay it.  features: the choices that it needs, or an operation's name."""

    origin: str
    text: str
    statement: Statement
    verdict: Verdict
    features: tuple[str, ...]

    @property
    def kind(self) -> str:
        return f"{self.verdict.fault}: {', '.join(self.features) or 'a plain condition'}"

    def __str__(self) -> str:
        return f"{self.kind}  [{self.origin}]\n  {self.text}\n  {self.verdict.detail}"


class Generated(NamedTuple):
    """The statement of a seed, or a simpler one.

    simplified: paths of choices.  root: the path of the sub-query that stands alone, if one does.
    made: as in `Choices`.  queries: the paths of its sub-queries that could stand alone.
    """

    text: str
    simplified: frozenset[str]
    root: str
    made: dict[str, str]
    queries: list[str]


def generated(schema: Schema, seed: int, simplified: frozenset[str] = frozenset(), root: str = "") -> Generated:
    """Return a statement."""
    choices, grammar = Choices(seed, simplified), Grammar(schema)
    text, below = grammar.statement(choices), f"{root}/"
    made = {path: name for path, name in choices.made.items() if path.startswith(below)}
    queries = [path for path in grammar.queries if path.startswith(below)]
    return Generated(grammar.queries[root] if root else text, simplified, root, made, queries)


def _simpler(schema: Schema, seed: int, best: Generated, path: str) -> Generated:
    """Let a sub-query stand alone, or simplify a choice and all further ones that its simplest option brings up."""
    if path in best.queries:
        return generated(schema, seed, best.simplified, path)
    found, paths = best, {path}
    while paths:
        found = generated(schema, seed, found.simplified | paths, best.root)
        paths = found.made.keys() - best.made.keys()
    return found


def shrunk(databases: Databases, schema: Schema, seed: int, verdict: Verdict) -> Finding:
    """Simplify the statement of a seed step by step, as long as its fault remains."""
    best, tried = generated(schema, seed), set[str]()
    is_shorter = verdict.fault != TIMEOUT  # each try would take the whole time
    while is_shorter:
        is_shorter = False
        for path in [*best.queries, *sorted(best.made, key=lambda path: path.count("/"))]:
            if path not in best.made and path not in best.queries:
                continue
            candidate = _simpler(schema, seed, best, path)
            if candidate.text != best.text:
                if candidate.text in tried or len(tried) >= TRIES_MAX:
                    continue
                tried.add(candidate.text)
                found = databases.compare(bound(candidate.text))
                if found.fault != verdict.fault:
                    continue
                verdict, is_shorter = found, True
            best = candidate
    features = {re.sub(r" \d$", "", name) for name in best.made.values()} - _IMPLIED
    return Finding(f"--replay {seed}", best.text, bound(best.text), verdict, tuple(sorted(features, key=str.lower)))


def summary(findings: list[Finding]) -> Iterator[str]:
    """Yield the shortest example of each kind: other faults before cliffs, and then the kinds with the fewest features."""
    kinds: dict[str, list[Finding]] = {}
    for finding in sorted(findings, key=lambda each: (each.verdict.fault == CLIFF, len(each.features), each.kind, len(each.text))):
        kinds.setdefault(finding.kind, []).append(finding)
    yield from (f"{len(found)} × {found[0]}\n" for found in kinds.values())
    features = Counter(feature for finding in findings for feature in finding.features)
    if len(findings) > 1:
        yield "Most needed: " + ", ".join(f"{feature} {count}" for feature, count in features.most_common(FEATURES_SHOWN))
