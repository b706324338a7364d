"""The load that suits each shortcut best.  `tests/sim/scenarios/test_shortcuts.py` counts the round trips of the same statements.

    node 1   the oracle, and the leaseholder of `central`
    node 2   the leaseholder of `rates` and `accounts`
    node 3   only followers
    node 4   no replicas

Node n has the locality zone=n.
"""

from typing import NamedTuple

NODES = 4
ROWS = 1_000
"""$1 is a number from 1 to this one."""
TABLES = {"central": (1, 4 * ROWS), "rates": (2, ROWS), "accounts": (2, 4 * ROWS)}
"""The leaseholder and the rows of each.  Only `rates` is small enough for a copy."""
MISPLACED = """SELECT table_name, leaseholder, replicas FROM system.ranges
    WHERE leaseholder IS DISTINCT FROM CASE WHEN table_name IN ('rates', 'accounts') THEN 2 ELSE 1 END OR replicas LIKE '%4%'"""


class Case(NamedTuple):
    """One transaction, and the node of its clients.  without: a shortcut that builds on this one, and would add its own gain."""

    title: str
    gateway: int
    statements: tuple[str, ...]
    without: str | None = None


def _updates(table: str) -> list[str]:
    return [f"UPDATE {table} SET v = v + 1 WHERE id = $1 + {part * ROWS}" for part in range(4)]


_READ = "SELECT v FROM rates WHERE id = $1"
_JOIN = "SELECT c.v FROM accounts a JOIN accounts b ON b.id = a.next JOIN accounts c ON c.id = b.next WHERE a.id = $1"
CASES = {
    "latched_reads": Case("a read by key at the leaseholder", 2, (_READ,)),
    "read_leases": Case("a read by key at a follower", 3, (_READ,)),
    "index_copies": Case("a read by key at a node without a replica", 4, (_READ,)),
    "lookup_prefetch": Case("a join of three rows at a node without a replica", 4, (_JOIN,)),
    "borrowed_timestamps": Case("a transaction of four updates at the leaseholder", 2, ("BEGIN", *_updates("accounts"), "COMMIT")),
    "speculative_reads": Case("a `CALL` of four updates at a follower", 3, ("CALL pay($1)",), without="follower_commits"),
    "follower_commits": Case("an update at a follower", 3, (_updates("central")[0],)),
}
"""By shortcut.  They run under READ COMMITTED."""


def set_up() -> list[str]:
    """Return the statements that create and place the tables."""
    placement = "CONFIGURE PLACEMENT (constraints = '-zone=4', lease_preference = 'zone={}')"
    statements = [f"ALTER CLUSTER {placement.format(1)}"]
    for name, (leaseholder, rows) in TABLES.items():
        statements += [
            f"CREATE TABLE {name} (id INT PRIMARY KEY, next INT, v INT)",
            f"INSERT INTO {name} SELECT i, i + 1, 0 FROM generate_series(1, {rows}) i",
            f"ALTER TABLE {name} {placement.format(leaseholder)}",
        ]
    return [*statements, "ANALYZE", f"CREATE PROCEDURE pay(INT) LANGUAGE sql AS $$ {'; '.join(_updates('central'))} $$"]
