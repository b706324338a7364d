"""Open transactions beside changes of their tables: which of them commit, and what they leave."""

from __future__ import annotations

from functools import partial

import pytest

from tests.sql.ddl.two_gateways import Client, run

WRITE = "INSERT INTO t VALUES (500, 5, 'new', 1); UPDATE t SET a = 9 WHERE id = 1"
INSERT = "INSERT INTO t VALUES (500, 5)"
READ = "SELECT id FROM t WHERE a = 3 AND b = 'b3'; INSERT INTO u VALUES (1)"
"""Reads by the index `old`, and writes another table."""


@pytest.mark.parametrize(
    ("mine", "change", "then", "sqlstate"),
    [
        (WRITE, "ALTER TABLE t ADD c INT NOT NULL DEFAULT 7", "SELECT count(*) FROM t WHERE c = 7", None),
        (WRITE, "ALTER TABLE t DROP gone", "", "40001"),
        ("INSERT INTO t (id, b) VALUES (500, 'new')", "ALTER TABLE t DROP gone", "SELECT b FROM t WHERE id = 500", "40001"),
        (WRITE, "ALTER TABLE t RENAME b TO bb", "SELECT bb FROM t WHERE id = 500", None),
        (WRITE, "ALTER TABLE t RENAME TO tt", "", "40001"),
        (WRITE, "ALTER TABLE t ALTER a SET DEFAULT 5", "SELECT a FROM t WHERE id = 1", None),
        (WRITE, "ALTER TABLE t ALTER gone DROP NOT NULL", "SELECT a FROM t WHERE id = 1", None),
        (WRITE, "DROP INDEX old", "SELECT b FROM t WHERE id = 500", "40001"),
        (WRITE, "CREATE INDEX i ON t (a)", "SELECT id FROM t WHERE a = 9", "40001"),
        (WRITE, "ALTER TABLE t ADD c SERIAL", "", "40001"),
        (INSERT, "ALTER TABLE t ADD c INT GENERATED ALWAYS AS (a * 2) STORED", "SELECT id FROM t WHERE id = 500 AND c = 10", "40001"),
        (INSERT, "ALTER TABLE t ADD c UUID DEFAULT gen_random_uuid()", "SELECT id FROM t WHERE id = 500 AND c IS NOT NULL", "40001"),
        (INSERT, "ALTER TABLE t ALTER gone TYPE TEXT", "", "40001"),
        (WRITE, "ALTER TABLE t ADD CHECK (a < 900)", "SELECT b FROM t WHERE id = 500", "40001"),
        ("INSERT INTO t VALUES (500, 950)", "ALTER TABLE t ADD CHECK (a < 900)", "", "40001"),
        (WRITE, "ALTER TABLE t ALTER b SET NOT NULL", "SELECT b FROM t WHERE id = 500", "40001"),
        (INSERT, "ALTER TABLE t ALTER b SET NOT NULL", "", "40001"),
        (WRITE, "TRUNCATE t", "", "40001"),
        (READ, "CREATE INDEX i ON t (a)", "SELECT count(*) FROM u", None),
        (READ, "ALTER TABLE t ADD c INT, ADD CHECK (a < 900)", "SELECT count(*) FROM u", None),
        (READ, "ALTER TABLE t ADD c SERIAL", "SELECT * FROM u", None),  # it writes the rows that were read, so there is a replay
        (READ, "DROP INDEX old", "SELECT * FROM u", "40001"),
        (READ, "CREATE TABLE v (id INT REFERENCES t)", "SELECT count(*) FROM u", None),
        ("INSERT INTO u VALUES (1)", "DROP TABLE t", "SELECT count(*) FROM u", None),
    ],
)
def test_a_transaction_commits_unless_a_change_concerns_it(mine: str, change: str, then: str, sqlstate: str | None) -> None:
    """With both `then` and `sqlstate`, only a replay lets the transaction commit."""

    async def scenario(one: Client, two: Client, *, may_replay: bool) -> None:
        await one.run("CREATE TABLE u (id INT)")
        await two.run(f"BEGIN; {mine}")
        if not may_replay:
            two.state.transaction.journal.close()
        await one.run(change)
        if then and may_replay:
            await two.run("COMMIT")
            assert await one.run(then) != [], "what it wrote is there"
        else:
            assert (await two.fail("COMMIT")).sqlstate == sqlstate
        assert await one.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(partial(scenario, may_replay=True))
    if then and sqlstate:
        run(partial(scenario, may_replay=False))


def test_a_transaction_goes_on_reading_by_an_index_that_is_dropped_meanwhile() -> None:
    async def scenario(one: Client, two: Client) -> None:
        query = "SELECT id FROM t WHERE a = 3 AND b = 'b3'"
        assert await two.run(f"BEGIN; {query}") == [(3,)]
        await one.run("DROP INDEX old")
        await one.run("UPDATE t SET b = 'other' WHERE id = 3")
        assert await two.run(query) == [(3,)]
        await two.run("COMMIT")
        assert await two.run(query) == []

    run(scenario)


@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK", "ROLLBACK TO s; COMMIT"])
def test_changes_in_a_block_belong_to_its_transaction(end: str) -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run("BEGIN; CREATE TABLE new (id INT PRIMARY KEY, a INT); INSERT INTO new VALUES (1, 1); SAVEPOINT s")
        await one.run("CREATE UNIQUE INDEX i ON new (a); ALTER TABLE new ADD c SERIAL; INSERT INTO new VALUES (2, 2)")
        await one.run("CREATE INDEX j ON t (a); ALTER TABLE t ADD c INT NOT NULL DEFAULT 3; UPDATE t SET c = 4 WHERE id = 1")
        assert await one.run("SELECT c FROM new ORDER BY id") == [(1,), (2,)]
        assert await one.run("SELECT count(*) FROM t WHERE c = 3") == [(99,)]
        assert "c" not in str(await two.run("SHOW COLUMNS FROM t"))
        await one.run(end)
        has_table, has_changes = end != "ROLLBACK", end == "COMMIT"
        assert ("new" in str(await two.run("SHOW TABLES"))) is has_table
        assert ("'c'" in str(await two.run("SHOW COLUMNS FROM t"))) is has_changes
        assert ("'j'" in str(await two.run("SHOW INDEXES FROM t"))) is has_changes
        if has_table:
            assert await two.run("SELECT count(*) FROM new") == [(2 if has_changes else 1,)]
        assert await two.run("SHOW CONSISTENCY FROM INDEXES") == []

    run(scenario)


def test_a_change_in_a_block_that_fails_leaves_nothing() -> None:
    async def scenario(one: Client, two: Client) -> None:
        await one.run("BEGIN; INSERT INTO t VALUES (500, 1, 'x', 1)")
        assert (await one.fail("CREATE UNIQUE INDEX i ON t (a)")).sqlstate == "23505"
        await one.run("ROLLBACK")
        assert "'i'" not in str(await two.run("SHOW INDEXES FROM t"))
        assert await two.run("SELECT count(*) FROM t") == [(100,)]

    run(scenario)
