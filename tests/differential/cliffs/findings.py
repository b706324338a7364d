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


def generated(schema: Schema, seed: int, simplified: frozenset[str] = frozenset()) -> tuple[str, dict[str, str]]:
    """Return the statement of a seed, and `Choices.made`."""
    choices = Choices(seed, simplified)
    return Grammar(schema).statement(choices), choices.made


def shrunk(databases: Databases, schema: Schema, seed: int, verdict: Verdict) -> Finding:
    """Simplify one choice of a seed after the other, as long as its fault remains."""
    simplified, tried = frozenset[str](), set[str]()
    text, made = generated(schema, seed)
    is_shorter = verdict.fault != TIMEOUT  # each try would take the whole time
    while is_shorter:
        is_shorter = False
        for path in sorted(made, key=lambda path: path.count("/")):
            if path not in made:
                continue
            candidate, candidate_made = generated(schema, seed, simplified | {path})
            if candidate != text:
                if candidate in tried or len(tried) >= TRIES_MAX:
                    continue
                tried.add(candidate)
                found = databases.compare(bound(candidate), checks_answer=verdict.fault != CLIFF)
                if found.fault != verdict.fault:
                    continue
                verdict, is_shorter = found, True
            simplified, text, made = simplified | {path}, candidate, candidate_made
    features = {re.sub(r" \d$", "", name) for name in made.values()} - _IMPLIED
    return Finding(f"--replay {seed}", text, bound(text), verdict, tuple(sorted(features, key=str.lower)))


def summary(findings: list[Finding]) -> Iterator[str]:
    """Yield the shortest example of each kind: other faults before cliffs, and then the kinds with the fewest features."""
    kinds: dict[str, list[Finding]] = {}
    for finding in sorted(findings, key=lambda each: (each.verdict.fault == CLIFF, len(each.features), each.kind, len(each.text))):
        kinds.setdefault(finding.kind, []).append(finding)
    yield from (f"{len(found)} × {found[0]}\n" for found in kinds.values())
    features = Counter(feature for finding in findings for feature in finding.features)
    if len(findings) > 1:
        yield "Most needed: " + ", ".join(f"{feature} {count}" for feature, count in features.most_common(FEATURES_SHOWN))
