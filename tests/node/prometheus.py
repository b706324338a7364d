"""Scrapes simulated nodes, and tells which alert rules fire.  If promtool is on the PATH, it must agree on every answer."""

import json
import re
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Sequence
from importlib import resources
from itertools import groupby

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

from dsdb.node.http.metrics import NodeMetrics, families, metrics
from tests.node.hosts import Host
from tests.node.promql import Labels, Scrape, Vector, evaluate, minutes_of
from tests.sim.network import SimClock

PAGES = resources.files("dsdb.node.http") / "pages"
_RULE = re.compile(r"- alert: (\w+)\n +expr: (.+)\n(?: +for: (\w+)\n)?")
RULES = {name: (expression, minutes_of(wait or "0m")) for name, expression, wait in _RULE.findall((PAGES / "alerts.yml").read_text())}
"""Name → expression, and the minutes for which it must hold."""
_COUNTERS = ("_total", "_bucket", "_count", "_sum")
_MOMENTS = ("_last_success_seconds", "_expires_seconds")


def exposition(host: Host) -> str:
    """Return the text of a node's /metrics."""
    registry = CollectorRegistry()
    registry.register(NodeMetrics(lambda: metrics(host.parts), lambda: families(host.parts)))
    return generate_latest(registry).decode()


class Prometheus:
    """Each scrape counts as one minute, however much simulated time has passed."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self._hosts = hosts
        self._began_s = SimClock().wall_ms() / 1000
        self._scrapes: list[Scrape] = []
        self._served: Scrape = {}
        """What the nodes said last."""
        self.scrape()

    def scrape(self, *, minutes: int = 1) -> None:
        """Scrape the nodes.  For further minutes, gauges stay as they are, and counters go on rising as since the last scrape."""
        found: Scrape = defaultdict(dict)
        for host in self._hosts:
            target = frozenset({("job", "dsdb"), ("instance", host.name)})
            is_up = found["up"][target] = float(not host.scope.cancel_called)
            for family in text_string_to_metric_families(exposition(host)) if is_up else ():
                for sample in family.samples:
                    # The time of rules begins at 0.
                    shift = self._began_s if sample.name.endswith(_MOMENTS) else 0
                    found[sample.name][target | set(sample.labels.items())] = sample.value - shift
        before, self._served = self._served, dict(found)
        rises = {
            name: {labels: value - before.get(name, {}).get(labels, 0) for labels, value in series.items()}
            for name, series in found.items()
            if name.endswith(_COUNTERS)
        }
        self._add(self._served, rises, minutes)

    def suppose(self, name: str, value: float, *, minutes: int) -> None:
        """Go on as if a gauge had a value, or a counter rose by it each minute, at the first node."""
        series = {name: {frozenset({("job", "dsdb"), ("instance", self._hosts[0].name)}): value}}
        self._add(self._scrapes[-1] | series, series if name.endswith(_COUNTERS) else {}, minutes)

    def _add(self, gauges: Scrape, rises: Scrape, minutes: int) -> None:
        for _ in range(minutes):
            last = self._scrapes[-1] if self._scrapes else {}
            risen = {name: {labels: last.get(name, {}).get(labels, 0) + by for labels, by in rise.items()} for name, rise in rises.items()}
            self._scrapes.append(gauges | risen)

    def value(self, expression: str) -> list[float]:
        """Return the values of an expression now."""
        return list(evaluate(expression, self._scrapes).values())

    def firing(self, *names: str) -> dict[str, list[str]]:
        """Return the alerts that fire now, among those named or all, each with the feeds, schedules or nodes that it is about."""
        found = {}
        for name in names or RULES:
            expression, minutes = RULES[name]
            ends = range(len(self._scrapes) - minutes, len(self._scrapes) + 1)
            held = [set(evaluate(expression, self._scrapes[:end])) if end > 0 else set() for end in ends]
            found[name] = sorted(map(_subject, set.intersection(*held)))
        if shutil.which("promtool"):
            self._compare_with_promtool(found)
        return {name: subjects for name, subjects in found.items() if subjects}

    def _compare_with_promtool(self, firing: dict[str, list[str]]) -> None:
        used = {word for name in firing for word in re.findall(r"\w+", RULES[name][0])}
        series = [
            {"series": name + _written(labels), "values": _values([scrape.get(name, {}) for scrape in self._scrapes], labels)}
            for name in sorted(used)
            for labels in {labels for scrape in self._scrapes for labels in scrape.get(name, ())}
        ]
        checks = [
            {
                "expr": f'count(ALERTS{{alertname="{name}", alertstate="firing"}}) or vector(0)',
                "eval_time": f"{len(self._scrapes) - 1}m",
                "exp_samples": [{"labels": "{}", "value": len(subjects)}],
            }
            for name, subjects in firing.items()
        ]
        test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
        text = json.dumps({"rule_files": [str(PAGES / "alerts.yml")], "tests": [test]})
        done = subprocess.run(["promtool", "test", "rules", "/dev/stdin"], input=text, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def _subject(labels: Labels) -> str:
    found = dict(labels)
    return next(filter(None, map(found.get, ("changefeed", "subscription", "slot", "schedule", "database", "instance"))), "cluster")


def _written(labels: Labels) -> str:
    return "{" + ",".join(f"{name}={json.dumps(value)}" for name, value in sorted(labels)) + "}"


def _values(vectors: Sequence[Vector], labels: Labels) -> str:
    """Write a series in promtool's notation.  Prometheus marks a series as stale when a scrape lacks it."""
    runs = [(value, len(list(run))) for value, run in groupby(vector.get(labels) for vector in vectors)]
    return " ".join(" ".join(["stale" if value is None else f"{value:f}"] * count) for value, count in runs)
