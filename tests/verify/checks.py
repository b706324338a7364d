"""The long checks, by family."""

from collections.abc import Callable, Sequence
from functools import cache
from typing import NamedTuple

SEARCH = "--minutes {minutes} --seed {seed}"


class Check(NamedTuple):
    """A program that exits with 0 if all is well, and with 2 if this machine lacks something that it needs."""

    family: str
    name: str
    command: str
    """The words after `python -m`.  They may name {minutes}, {seed} and {part}."""
    minutes: float = 0.5
    """The least time of a search, or else the usual time of a part."""
    parts: Callable[[], Sequence[str]] = lambda: ("",)
    """Lists the pieces that run one at a time."""
    postgres: str = "15"
    """The version as which dsdb runs, and with which it is compared."""

    @property
    def is_search(self) -> bool:
        """Whether another run tries something new.  Other checks run once for a version of the code."""
        return "{seed}" in self.command


@cache
def _mutants() -> list[str]:
    from tests.sim.mutants.search import planted

    return [fault.name for fault in planted()]


def _applications() -> list[str]:
    from tests.applications.table import SCRIPTS

    return sorted(path.stem for path in SCRIPTS.glob("*.py"))


def _products() -> list[str]:
    from tests.applications.products.trial import product_names

    return product_names()


def _suite(name: str, minutes: float) -> Check:
    def parts() -> list[str]:
        from tests.suites.run import SUITES

        return list(SUITES[name].parts())

    return Check("suites", name, f"tests.suites.run {name}:{{part}}", minutes, parts)


_SIMULATORS = {
    "raft": "raft.raft_sim",
    "protocol": "protocol.protocol_sim",
    "protocol-elastic": "protocol.protocol_sim --elastic",
    "protocol-ingests": "protocol.protocol_sim --ingests",
    "protocol-elastic-ingests": "protocol.protocol_sim --elastic --ingests",
    "protocol-retiring": "protocol.protocol_sim --add retiring",
    "protocol-one-machine": "protocol.protocol_sim --add retiring,single",
    "protocol-lag": "protocol.protocol_sim --add lag",
    "protocol-wide": "protocol.protocol_sim --elastic --ingests --add wide",
    "protocol-stall": "protocol.protocol_sim --elastic --ingests --add stall",
    "protocol-large": "protocol.protocol_sim --elastic --ingests --add large",
    "protocol-cold": "protocol.protocol_sim --elastic --ingests --add cold",
    "nodes": "nodes.node_sim",
    "nodes-cold": "nodes.node_sim --faults cold,crash,transfer,storm,split,splits,merges",
    "missed-changes": "features.missed_changes",
    "six-nodes": "nodes.node_sim --hosts 6",
    "protocol-switches": "protocol.protocol_sim --switches",
    "nodes-switches": "nodes.node_sim --hosts 4 --switches",
    "poller": "nodes.poller_sim",
    "read-switches": "features.read_sim --switches",
    **{name: f"features.{name}_sim" for name in ("advisory", "exclusion", "link", "migration", "publication", "read")},
    **{name.replace("_", "-"): f"features.{name}_sim" for name in ("doomed", "exchange", "migration_waits")},
}
_COMPARISONS = (
    *("compare_calls", "compare_queries", "pg_dump", "pitfalls", "fuzz", "text_forms", "rewrites", "grammar", "cliffs"),
    *("ways_out", "derived_types", "harmless", "duckdb_dialect", "templates", "batched_routines"),
)

_AS_15 = (
    *(Check("simulators", name, f"tests.sim.{command} {SEARCH}") for name, command in _SIMULATORS.items()),
    Check("simulators", "explorer", f"tests.sim.explorer {SEARCH}", 2),
    Check("simulators", "model", "tests.model --jobs 1 --minutes {minutes} --first-seed {seed}"),
    Check("simulators", "blocks", f"tests.storage.columnar.search {SEARCH}", 2),
    Check("mutants", "mutants", "tests.sim.mutants {part}", 0.3, _mutants),
    Check("lives", "single-lives", f"tests.lives --shrink 30 {SEARCH}", 1),
    Check("lives", "concurrent-lives", f"tests.lives.concurrent {SEARCH}", 1),
    Check("lives", "moves", f"tests.migrate.lives {SEARCH}", 1),
    *(Check("comparisons", name.replace("_", "-"), f"tests.differential.{name} {SEARCH}") for name in _COMPARISONS),
    Check("applications", "programs", "tests.applications.run {part}", 1, _applications),
    Check("applications", "products", "tests.applications.run {part}", 30, _products),
    _suite("asyncpg", 1),
    _suite("psycopg", 3),
    _suite("sqlalchemy", 5),
    _suite("django", 5),
    Check("regress", "scripts", "tests.differential.regress", 5),
    Check("regress", "isolation", "tests.differential.isolation_specs", 5),
    Check("upgrade", "upgrade", "tests.released.rolling_upgrade", 2),
    Check("upgrade", "last-release", f"tests.differential.last_release {SEARCH}", 1),
    Check("upgrade", "release-loads", f"tests.released.loads {SEARCH}", 1),
    Check("neighbours", "writers", f"tests.files.writers {SEARCH}"),
    Check("neighbours", "guests", f"tests.guests {SEARCH}"),
    Check("faults", "sessions", f"tests.continuity {SEARCH}"),
    Check("faults", "growth", f"tests.growth {SEARCH}"),
    Check("faults", "peaks", f"tests.peaks {SEARCH}"),
    Check("faults", "chaos", f"tests.faults.chaos {SEARCH}", 1),
    Check("faults", "crash", f"tests.faults.crash_loop {SEARCH}", 1),
    Check("faults", "damage", "tests.faults.damage --bits 4 --seed {seed}", 1),
    Check("faults", "chain", "tests.migrate.chain --rounds 1 --seed {seed}", 3),
    Check("soak", "soak", f"tests.faults.soak {SEARCH}", 5),
)
_ALSO_AS_18 = {"suites", "programs", "compare-calls", "compare-queries", "pg-dump", "pitfalls", "fuzz", "text-forms", "templates"}
CHECKS = (
    *_AS_15,
    *(each._replace(family="as-18", name=f"{each.name}-18", postgres="18") for each in _AS_15 if {each.family, each.name} & _ALSO_AS_18),
)
