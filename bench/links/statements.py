"""The kinds of statements whose round trips are counted, their tables, and the places of gateway, leases and oracle.

`tests/sim/scenarios/test_slow_links.py` runs the same statements in simulated time.
"""

from typing import NamedTuple

ROWS = 2_000
"""Rows of each table.  Each run of a statement uses a row of its own, `{n}`, and inserts at `{new}`."""
ORACLE = 1
"""The node that leads the system range.  Node n has the locality zone=n."""
SERIALIZABLE, READ_COMMITTED = "serializable", "read committed"


class Layout(NamedTuple):
    """The node of the client's session, and the node that holds the leases of the tables."""

    name: str
    gateway: int
    leaseholder: int

    @property
    def schema(self) -> str:
        """The schema of the tables whose leases are at `leaseholder`."""
        return f"at_node{self.leaseholder}"


LAYOUTS = (Layout("all at gateway", 1, 1), Layout("oracle away", 2, 2), Layout("gateway away", 3, 1), Layout("all apart", 3, 2))

TABLES = {
    "items": ("id INT PRIMARY KEY, v INT", "i, i"),
    "users": ("id INT PRIMARY KEY, email INT UNIQUE, city INT, v INT", "i, i, i / 4, i"),
    "orders": ("id INT PRIMARY KEY, user_id INT REFERENCES users ON DELETE CASCADE, v INT", "i, i, i"),
    "notes": ("id SERIAL PRIMARY KEY, v INT", "-i, i"),
    "accounts": ("id INT PRIMARY KEY, balance INT", "i, 0"),
    "tellers": ("id INT PRIMARY KEY, balance INT", "i, 0"),
    "branches": ("id INT PRIMARY KEY, balance INT", "i, 0"),
    "history": ("account INT, delta INT", "i, 0"),
}
"""Name → its columns, and the values of row i."""
SPLIT_ROWS = 250
"""The table `wide` has ranges of so many rows."""
_TPC_B = (
    "UPDATE accounts SET balance = balance + 1 WHERE id = {n}",
    "SELECT balance FROM accounts WHERE id = {n}",
    "UPDATE tellers SET balance = balance + 1 WHERE id = {n}",
    "UPDATE branches SET balance = balance + 1 WHERE id = {n}",
    "INSERT INTO history VALUES ({n}, 1)",
)


def set_up(layout: Layout) -> list[str]:
    """Return the statements that make the tables of a layout.  As large tables do, each gets ranges of its own, apart from its indexes."""
    statements = [f"CREATE SCHEMA {layout.schema}", f"SET search_path = {layout.schema}"]
    for name, (columns, values) in {**TABLES, "wide": TABLES["items"]}.items():
        statements += [
            f"CREATE TABLE {name} ({columns})",
            *{"users": ["CREATE INDEX ON users (city)"], "orders": ["CREATE INDEX ON orders (user_id)"]}.get(name, ()),
            f"INSERT INTO {name} SELECT {values} FROM generate_series(1, {ROWS}) AS g(i)",
            f"ALTER TABLE {name} CONFIGURE PLACEMENT (lease_preference = 'zone={layout.leaseholder}')",
            f"ANALYZE {name}",
        ]
    bounds = ", ".join(f"({key})" for key in range(SPLIT_ROWS, ROWS, SPLIT_ROWS))
    splits = [f"ALTER TABLE {name} SPLIT AT VALUES (2000000000)" for name in ("users", "orders")]
    procedure = f"CREATE PROCEDURE pay(n INT) LANGUAGE sql AS $$ {'; '.join(_TPC_B).format(n='n')} $$"
    return [*statements, procedure, *splits, f"ALTER TABLE wide SPLIT AT VALUES {bounds}"]


class Kind(NamedTuple):
    """Statements that are timed together.  before, after: are not timed."""

    name: str
    steps: tuple[str, ...]
    level: str = SERIALIZABLE
    before: tuple[str, ...] = ()
    after: tuple[str, ...] = ()


def filled(statements: tuple[str, ...], number: int) -> list[str]:
    """Return the statements of the run with a number, from 1 to half of ROWS.  {spare}: four rows that no near run uses."""
    every_range = ", ".join(str(first + number % SPLIT_ROWS) for first in range(0, ROWS, SPLIT_ROWS))
    spare = ROWS // 2 + 4 * (number % (ROWS // 8))
    return [text.format(n=number, new=ROWS + 100 * number, spare=spare, every_range=every_range) for text in statements]


def _at_both_levels(name: str, *steps: str) -> tuple[Kind, Kind]:
    return Kind(name, steps), Kind(name, steps, READ_COMMITTED)


_CREATE, _DROP = "CREATE TABLE made{n} (id INT PRIMARY KEY, v INT)", "DROP TABLE made{n}"
_FILL = "INSERT INTO made{n} SELECT i, i FROM generate_series(1, 100) AS g(i)"

KINDS = (
    *_at_both_levels("point read", "SELECT v FROM items WHERE id = {n}"),
    *_at_both_levels("read by index", "SELECT v FROM users WHERE email = {n}"),
    *_at_both_levels("range scan", "SELECT v FROM items WHERE id BETWEEN {n} AND {n} + 20"),
    *_at_both_levels("keys in 8 ranges", "SELECT v FROM wide WHERE id IN ({every_range})"),
    *_at_both_levels("count of 8 ranges", "SELECT count(*), sum(v) FROM wide"),
    *_at_both_levels("join of 10 rows", "SELECT u.v FROM orders o JOIN users u ON u.id = o.user_id WHERE o.id BETWEEN {n} AND {n} + 9"),
    *_at_both_levels("join of whole tables", "SELECT count(*) FROM wide a JOIN wide b ON a.v = b.v + 1"),
    Kind("follower read", ("SELECT v FROM items AS OF SYSTEM TIME follower_read_timestamp() WHERE id = {n}",)),
    *_at_both_levels("INSERT", "INSERT INTO items VALUES ({new}, 1)"),
    *_at_both_levels("INSERT, serial", "INSERT INTO notes (v) VALUES (1) RETURNING id"),
    *_at_both_levels("INSERT, unique index", "INSERT INTO users VALUES ({new}, {new}, 1, 1)"),
    *_at_both_levels("INSERT, foreign key", "INSERT INTO orders VALUES ({new}, {n}, 1)"),
    *_at_both_levels("INSERT of 20, foreign key", "INSERT INTO orders SELECT {new} + i, {n} + i, 1 FROM generate_series(1, 20) AS g(i)"),
    *_at_both_levels("UPDATE", "UPDATE items SET v = v + 1 WHERE id = {n}"),
    *_at_both_levels("UPDATE, unique index", "UPDATE users SET email = {new} WHERE id = {n}"),
    *_at_both_levels("UPDATE in 8 ranges", "UPDATE wide SET v = v + 1 WHERE id IN ({every_range})"),
    *_at_both_levels("DELETE", "DELETE FROM items WHERE id = {n}"),
    *_at_both_levels("DELETE of 5, cascade", "DELETE FROM users WHERE id IN ({n}, {spare}, {spare} + 1, {spare} + 2, {spare} + 3)"),
    *_at_both_levels("upsert", "INSERT INTO items VALUES ({n}, 1) ON CONFLICT (id) DO UPDATE SET v = excluded.v"),
    *_at_both_levels("SELECT FOR UPDATE", "BEGIN", "SELECT v FROM items WHERE id = {n} FOR UPDATE", "COMMIT"),
    *_at_both_levels("TPC-B", "BEGIN", *_TPC_B, "COMMIT"),
    *_at_both_levels("TPC-B as CALL", "CALL pay({n})"),
    Kind("NOTIFY", ("NOTIFY channel, '{n}'",)),
    Kind("CREATE TABLE", (_CREATE,), after=(_DROP,)),
    Kind("ADD COLUMN", ("ALTER TABLE made{n} ADD COLUMN w INT",), before=(_CREATE, _FILL), after=(_DROP,)),
    Kind("CREATE INDEX", ("CREATE INDEX ON made{n} (v)",), before=(_CREATE, _FILL), after=(_DROP,)),
)
