"""The standard statements and transactions, with their tables.

Reads and updates meet the same rows in every run, so the caches have them.  Inserts and deletes meet new rows.  `read-literals` has
another text in every run, as with pgbench -S.
"""

import random
from collections.abc import Callable
from typing import Literal, NamedTuple

from bench.scale_out.load import BEGIN, COMMIT, Statement, Transaction
from bench.scale_out.tpcc import tpcc

RUNS = 10
"""Runs of a case.  The first ones plan its statements and fill the caches."""
STEP = 20
"""The cost of one more row is a twentieth of the difference between 20 and 40."""


class Tables(NamedTuple):
    """Statements that create and fill tables.  rest_s: the time that then passes without writes."""

    set_up: tuple[str, ...]
    rest_s: float = 2.0


class Case(NamedTuple):
    """What one count covers."""

    tables: Tables
    work: Callable[[int], Transaction]
    """Takes the number of the run, from 1; or, with `is_per_row`, the number of rows."""
    client: Literal["psycopg", "text", "literals", "driver"] = "psycopg"
    """psycopg with prepared statements; the same with all parameters as text; with values in the statement's text; or dsdb's driver."""
    is_per_row: bool = False


SHOP = Tables(
    (
        "CREATE TABLE users (id int PRIMARY KEY, email text NOT NULL UNIQUE, name text, visits int NOT NULL)",
        "CREATE TABLE sales (id int PRIMARY KEY, user_id int NOT NULL REFERENCES users, amount int NOT NULL, note text)",
        "CREATE INDEX ON sales (user_id)",
        "CREATE TABLE lines (sale_id int REFERENCES sales ON DELETE CASCADE, number int, item text, PRIMARY KEY (sale_id, number))",
        "CREATE TABLE notes (id int PRIMARY KEY, body text, edits int NOT NULL)",
        "INSERT INTO users SELECT n, n || '@example.com', 'user ' || n, 0 FROM generate_series(1, 300) n",
        "INSERT INTO sales SELECT n, 1 + n % 100, n, 'order ' || n FROM generate_series(1, 500) n",
        "INSERT INTO lines SELECT 300 + n / 3, n % 3, 'item' FROM generate_series(0, 299) n",
        "INSERT INTO notes SELECT n, 'note', 0 FROM generate_series(1, 100) n",
        "CREATE FUNCTION count_edit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.edits := OLD.edits + 1; RETURN NEW; END $$",
        "CREATE TRIGGER count_edit BEFORE UPDATE ON notes FOR EACH ROW EXECUTE FUNCTION count_edit()",
        """CREATE FUNCTION sum_to(n int) RETURNS bigint LANGUAGE plpgsql AS $$
            DECLARE total bigint := 0; BEGIN FOR i IN 1..n LOOP total := total + i % 7; END LOOP; RETURN total; END $$""",
        "CREATE FUNCTION spent(who int) RETURNS bigint LANGUAGE sql AS 'SELECT sum(amount) FROM sales WHERE user_id = who'",
    ),
    # CREATE TRIGGER leaves a watch on its table for some seconds.
    rest_s=9.0,
)
PGBENCH = Tables(
    (
        "CREATE TABLE pgbench_branches (bid int PRIMARY KEY, bbalance int, filler char(88))",
        "CREATE TABLE pgbench_tellers (tid int PRIMARY KEY, bid int, tbalance int, filler char(84))",
        "CREATE TABLE pgbench_accounts (aid int PRIMARY KEY, bid int, abalance int, filler char(84))",
        "CREATE TABLE pgbench_history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22))",
        "INSERT INTO pgbench_branches VALUES (1, 0)",
        "INSERT INTO pgbench_tellers SELECT n, 1, 0 FROM generate_series(1, 10) n",
        "INSERT INTO pgbench_accounts SELECT n, 1, 0, '' FROM generate_series(1, 200) n",
    )
)
_TPCC = tpcc(warehouses=1, scale=0.002)
TPCC = Tables(tuple(_TPCC.set_up))
_NEW_ORDER, _PAYMENT, *_ = _TPCC.mix
_SEED = 3
"""Draws a new-order of ten different items, which has 47 statements, and a payment of a customer who is found by name."""
FOLDED = Tables(
    (
        "CREATE TABLE archive (id int PRIMARY KEY, kind int, amount int, note text)",
        "INSERT INTO archive SELECT n, n % 10, n % 997, repeat(md5(n::text), 4) FROM generate_series(1, 5000) n",
    ),
    rest_s=15.0,
)


def _one(statement: Callable[[int], Statement]) -> Callable[[int], Transaction]:
    def work(number: int) -> Transaction:
        yield statement(number)

    return work


def _pgbench(_: int) -> Transaction:
    yield BEGIN
    yield "UPDATE pgbench_accounts SET abalance = abalance + $1 WHERE aid = $2", 100, 7
    yield "SELECT abalance FROM pgbench_accounts WHERE aid = $1", 7
    yield "UPDATE pgbench_tellers SET tbalance = tbalance + $1 WHERE tid = $2", 100, 3
    yield "UPDATE pgbench_branches SET bbalance = bbalance + $1 WHERE bid = $2", 100, 1
    yield "INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES ($1, $2, $3, $4, CURRENT_TIMESTAMP)", 3, 1, 7, 100
    yield COMMIT


_READ = _one(lambda _: ("SELECT * FROM users WHERE id = $1", 7))
_JOIN = "SELECT o.amount, u.name FROM sales o JOIN users u ON u.id = o.user_id WHERE o.id = $1"
_UPSERT = "INSERT INTO users VALUES ($1, $2, 'new', 0) ON CONFLICT (id) DO UPDATE SET visits = users.visits + 1"

CASES = {
    "parameter": Case(SHOP, _one(lambda _: ("SELECT $1", 7))),
    "read": Case(SHOP, _READ),
    "read-literals": Case(SHOP, _one(lambda run: ("SELECT * FROM users WHERE id = $1", run)), "literals"),
    "read-driver": Case(SHOP, _READ, "driver"),
    "index": Case(SHOP, _one(lambda _: ("SELECT * FROM users WHERE email = $1", "7@example.com"))),
    "range": Case(SHOP, _one(lambda _: ("SELECT * FROM sales WHERE id >= $1 ORDER BY id LIMIT 10", 100))),
    "join": Case(SHOP, _one(lambda _: (_JOIN, 7))),
    "aggregate": Case(SHOP, _one(lambda _: ("SELECT count(*), sum(amount) FROM sales WHERE user_id = $1", 7))),
    "read-row": Case(SHOP, _one(lambda rows: ("SELECT * FROM sales WHERE id BETWEEN $1 AND $2", 1, rows)), is_per_row=True),
    "loop-turn": Case(SHOP, _one(lambda turns: ("SELECT sum_to($1)", turns)), is_per_row=True),
    "function-row": Case(SHOP, _one(lambda rows: ("SELECT spent(id) FROM users WHERE id BETWEEN $1 AND $2", 1, rows)), is_per_row=True),
    "insert": Case(SHOP, _one(lambda run: ("INSERT INTO notes VALUES ($1, $2, 0)", 1000 + run, "new"))),
    "update": Case(SHOP, _one(lambda _: ("UPDATE users SET visits = visits + 1 WHERE id = $1", 101))),
    "update-row": Case(
        SHOP, _one(lambda rows: ("UPDATE users SET visits = visits + 1 WHERE id BETWEEN $1 AND $2", 201, 200 + rows)), is_per_row=True
    ),
    "upsert": Case(SHOP, _one(lambda _: (_UPSERT, 102, "102@example.com"))),
    "cascade": Case(SHOP, _one(lambda run: ("DELETE FROM sales WHERE id = $1", 300 + run))),
    "trigger": Case(SHOP, _one(lambda _: ("UPDATE notes SET body = $2 WHERE id = $1", 7, "edited"))),
    "pgbench": Case(PGBENCH, _pgbench, "text"),
    "new-order": Case(TPCC, lambda _: _NEW_ORDER(random.Random(_SEED)), "text"),
    "payment": Case(TPCC, lambda _: _PAYMENT(random.Random(_SEED)), "text"),
    "read-folded": Case(FOLDED, _one(lambda run: ("SELECT * FROM archive WHERE id = $1", 300 * run))),
}
"""The last one comes last, because its rest also folds the other tables.  It reads another row in each run."""
