"""Evaluates the part of PromQL that the alert rules use.  A sample is scraped each minute; counters are never reset."""

import math
import operator
import re
from collections import defaultdict
from collections.abc import Callable, Sequence

Labels = frozenset[tuple[str, str]]
Vector = dict[Labels, float]
Scrape = dict[str, Vector]
Value = float | Vector

_TOKEN = re.compile(r"\[\d+[mh]\]|\{[^}]*\}|\d+(?:\.\d+)?|\w+|==|\S")
_LEVELS = (("and", "unless"), ("==", ">", "<"), ("+", "-"), ("*", "/"))
"""Operators, from the weakest to the strongest."""
_COMPARISONS = {"==": operator.eq, ">": operator.gt, "<": operator.lt}
_ARITHMETIC: dict[str, Callable[[float, float], float]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": lambda left, right: left / right if right else left * math.inf,
}
_OVER_TIME: dict[str, Callable[[list[float]], float]] = {
    "increase": lambda values: values[-1] - values[0],
    "rate": lambda values: (values[-1] - values[0]) / (60 * max(len(values) - 1, 1)),
    "max_over_time": max,
}


def minutes_of(duration: str) -> int:
    """Return a duration such as 30s, 5m or 1h in minutes, rounded up."""
    return math.ceil(int(duration[:-1]) * {"s": 1, "m": 60, "h": 3600}[duration[-1]] / 60)


def evaluate(expression: str, scrapes: Sequence[Scrape]) -> Vector:
    """Return the value of an expression at the last scrape.  The first one is at time 0."""
    evaluation = _Evaluation(_TOKEN.findall(expression), scrapes)
    found = evaluation.vector()
    evaluation.expect("")
    return found


class _Evaluation:
    def __init__(self, tokens: list[str], scrapes: Sequence[Scrape]) -> None:
        self._tokens = ["", *reversed(tokens)]
        self._scrapes = scrapes

    def expect(self, *tokens: str) -> None:
        assert tuple(self._tokens.pop() for _ in tokens) == tokens

    def vector(self) -> Vector:
        found = self._binary(0)
        assert isinstance(found, dict)
        return found

    def _binary(self, level: int) -> Value:
        if level == len(_LEVELS):
            return self._operand()
        left = self._binary(level + 1)
        while self._tokens[-1] in _LEVELS[level]:
            left = _apply(self._tokens.pop(), left, self._binary(level + 1))
        return left

    def _operand(self) -> Value:
        token = self._tokens.pop()
        if token[0].isdigit():
            return float(token)
        if token == "max":
            return self._max_by()
        if self._tokens[-1] == "(":
            self.expect("(")
            found = self._call(token)
            self.expect(")")
            return found
        wanted = set(re.findall(r'(\w+)="(\w+)"', self._tokens.pop())) if self._tokens[-1].startswith("{") else set()
        return {labels: value for labels, value in self._scrapes[-1].get(token, {}).items() if wanted <= labels}

    def _max_by(self) -> Vector:
        self.expect("by", "(")
        kept = set(iter(self._tokens.pop, ")"))
        self.expect("(")
        found: Vector = {}
        for labels, value in self.vector().items():
            group = frozenset(label for label in labels if label[0] in kept)
            found[group] = max(found.get(group, value), value)
        self.expect(")")
        return found

    def _call(self, function: str) -> Value:
        if function == "time":
            return 60.0 * (len(self._scrapes) - 1)
        if function == "histogram_quantile":
            share = float(self._tokens.pop())
            self.expect(",")
            return _quantiles(share, self.vector())
        name, minutes = self._tokens.pop(), minutes_of(self._tokens.pop()[1:-1])
        series = defaultdict(list)
        for scrape in self._scrapes[-minutes - 1 :]:
            for labels, value in scrape.get(name, {}).items():
                series[labels].append(value)
        return {labels: _OVER_TIME[function](values) for labels, values in series.items()}


def _apply(name: str, left: Value, right: Value) -> Value:
    if not isinstance(left, dict):
        if not isinstance(right, dict):
            return _ARITHMETIC[name](left, right)
        left = dict.fromkeys(right, left)
    others = right if isinstance(right, dict) else dict.fromkeys(left, right)
    if name in ("and", "unless"):
        return {labels: value for labels, value in left.items() if (labels in others) == (name == "and")}
    pairs = [(labels, value, others[labels]) for labels, value in left.items() if labels in others]
    if name in _COMPARISONS:
        return {labels: value for labels, value, other in pairs if _COMPARISONS[name](value, other)}
    return {labels: _ARITHMETIC[name](value, other) for labels, value, other in pairs}


def _quantiles(share: float, buckets: Vector) -> Vector:
    """Interpolate within the bucket that holds the quantile, as Prometheus does."""
    histograms = defaultdict(list)
    for labels, count in buckets.items():
        bound = dict(labels)["le"]
        histograms[labels - {("le", bound)}].append((float(bound), count))
    found = {}
    for labels, counts in histograms.items():
        counts.sort()
        if rank := share * counts[-1][1]:
            (low, below), (high, up_to) = next(pair for pair in zip([(0.0, 0.0), *counts], counts) if pair[1][1] >= rank)
            found[labels] = low if math.isinf(high) else low + (high - low) * (rank - below) / (up_to - below)
    return found
