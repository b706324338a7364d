"""Triggers beside other transactions, and triggers that change the table which their statement writes."""

import random
from typing import Any

import pytest

from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.bulk_changes import TableChanges
from dsdb.sql.table import references
from tests.seeds import seeds
from tests.sql.execute.index_check import check_indexes
from tests.sql.statements.two_sessions import READ, TOUCH, Client, conflicts, scenario

LOG = """
CREATE TABLE log (id SERIAL PRIMARY KEY, n INT);
CREATE TABLE u (id INT PRIMARY KEY, n INT);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO log (n) VALUES (NEW.n); RAISE NOTICE 'fired'; RETURN NEW;
END $$;
"""


def test_a_transaction_that_wrote_before_a_trigger_came_does_not_commit_without_it() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run(LOG)
        await one.run("BEGIN; INSERT INTO u VALUES (1, 7)")
        await two.run("CREATE TRIGGER g AFTER INSERT ON u FOR EACH ROW EXECUTE FUNCTION note()")
        assert (await one.fail("COMMIT")).sqlstate == "40001"
        # Without a sequence or a notice the client sees no difference, so a replay fires the trigger.
        await two.run("CREATE FUNCTION double() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.n := 2 * NEW.n; RETURN NEW; END $$")
        await one.run("BEGIN; INSERT INTO t VALUES (3, 7)")
        await two.run("CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION double()")
        assert await one.run("COMMIT; SELECT n, (SELECT count(*) FROM u) FROM t WHERE id = 3") == [(14, 0)]

    scenario(test)()


@pytest.mark.parametrize("change", ["CREATE TRIGGER g AFTER INSERT ON u EXECUTE FUNCTION note()", "CREATE INDEX ON u (n)"])
def test_a_bulk_insert_that_has_released_the_catalogue_does_not_miss_a_change(change: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(one: Client, two: Client) -> None:
        changes, write = [change], TableChanges.write

        async def change_and_write(*arguments: Any) -> None:
            while changes:
                await two.run(changes.pop())
            await write(*arguments)

        monkeypatch.setattr(TableChanges, "write", change_and_write)
        monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 10)
        await one.run(f"{LOG} SET executor = engine; INSERT INTO u SELECT g, g FROM generate_series(1, 100) g")
        assert not changes
        assert await one.run("SELECT count(*) FROM log") == [("TRIGGER" in change,)]
        await check_indexes(one.database)

    scenario(test)()


@pytest.mark.parametrize("trigger", ["TRIGGER g BEFORE INSERT ON u", "CONSTRAINT TRIGGER g AFTER INSERT ON u INITIALLY DEFERRED"])
def test_a_replay_fires_triggers_once_as_far_as_anybody_sees(trigger: str) -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run(f"{LOG} CREATE {trigger} FOR EACH ROW EXECUTE FUNCTION note()")
        writes = "INSERT INTO u VALUES (1, 7); SAVEPOINT s; INSERT INTO u VALUES (2, 8); ROLLBACK TO s; INSERT INTO u VALUES (3, 9)"
        assert await conflicts(one, two, f"{READ}; {writes}", TOUCH) is None
        last = 3 if "BEFORE" in trigger else 2
        assert await one.run("SELECT * FROM log ORDER BY id") == [(1, 7), (last, 9)]
        assert await one.run("SELECT nextval('log_id_seq')") == [(last + 1,)]

    scenario(test)()


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_the_commit_checks_a_deferrable_index_also_without_locks(level: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # A statement with so many values reads all of the index, and locks nothing.
    monkeypatch.setattr(references, "UNIQUE_VALUES_MAX", 0)

    async def test(one: Client, two: Client) -> None:
        await one.run("ALTER TABLE t ADD UNIQUE (n) INITIALLY DEFERRED")
        begin = f"SET isolation_mode = postgres; BEGIN ISOLATION LEVEL {level}"
        await one.run(f"{begin}; INSERT INTO t VALUES (3, 30)")
        await two.run(f"{begin}; UPDATE t SET n = 30 WHERE id = 1; COMMIT")
        assert (await one.fail("COMMIT")).sqlstate in ("23505", "40001")
        assert await one.run("SELECT id FROM t WHERE n = 30") == [(1,)]

    scenario(test)()


MEDDLING = """
CREATE TABLE m (id INT PRIMARY KEY, a INT UNIQUE, b INT, c INT UNIQUE DEFERRABLE,
  parent INT REFERENCES m ON DELETE CASCADE ON UPDATE CASCADE);
CREATE INDEX ON m (b, a);
CREATE FUNCTION meddle() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE k int := coalesce(NEW.id, OLD.id, 3); BEGIN
  IF pg_trigger_depth() < 3 AND k % 3 <> TG_ARGV[1]::int THEN
    BEGIN EXECUTE TG_ARGV[0] USING k; EXCEPTION WHEN unique_violation THEN NULL; END;
  END IF;
  IF TG_LEVEL = 'STATEMENT' THEN RETURN NULL; ELSIF TG_OP = 'DELETE' THEN RETURN OLD; END IF;
  IF k % 5 = TG_ARGV[1]::int THEN NEW.id := k + 16; NEW.b := k; NEW.a := NEW.a + 1; END IF;
  RETURN NEW;
END $$;
"""
WRITES = (
    "INSERT INTO m SELECT g, g + 40 * ({k} % 3), g % 3, NULLIF(g, 4) FROM generate_series({k} + 1, {k} + 3) g ON CONFLICT (id) DO NOTHING",
    "INSERT INTO m (id, a, b) VALUES ({k}, {k} + 20, 0), ({k} + 2, NULL, 1) ON CONFLICT (id) DO UPDATE SET b = m.b + 1, a = excluded.a",
    "INSERT INTO m (id, b, parent) SELECT {k} + 7, 2, min(id) FROM m",
    "UPDATE m SET b = b + 1 WHERE id = {k}",
    "UPDATE m SET a = a + 100, c = c + 1 WHERE id >= {k}",
    "UPDATE m SET id = id + 9 WHERE id = {k} + 1",
    "UPDATE m SET b = 7 WHERE id IN ({k} + 1, {k} - 1)",
    "DELETE FROM m WHERE id IN ({k}, {k} + 1)",
    "WITH gone AS (DELETE FROM m WHERE id = {k} + 2) UPDATE m SET b = -b WHERE id < {k}",
    "MERGE INTO m USING generate_series({k}, {k} + 2) g ON id = g WHEN MATCHED AND b = 0 THEN DELETE "
    "WHEN MATCHED THEN UPDATE SET a = -a WHEN NOT MATCHED THEN INSERT (id, b) VALUES (g, 0)",
)
BROKEN = """
SELECT id FROM m WHERE parent NOT IN (SELECT id FROM m) UNION ALL SELECT min(id) FROM m WHERE c IS NOT NULL GROUP BY c HAVING count(*) > 1
"""


@pytest.mark.parametrize("seed", seeds(quick=1, long=6))
def test_rows_and_indexes_agree_whatever_triggers_do_to_their_table(seed: int) -> None:
    async def test(one: Client, _: Client) -> None:
        chance, outcomes = random.Random(seed), set[str]()
        await one.run(f"{MEDDLING} SET isolation_mode = {chance.choice(('strict', 'postgres'))}")
        for step in range(45):
            if step % 5 == 0:
                event = chance.choice(("BEFORE ", "BEFORE ", "AFTER ")) + chance.choice(("INSERT", "UPDATE", "DELETE", "UPDATE OR DELETE"))
                arguments = f"'{chance.choice(WRITES).format(k='$1')}', {chance.randrange(4)}"
                each = chance.choice(("ROW", "ROW", "STATEMENT"))
                await one.run(f"CREATE OR REPLACE TRIGGER g{step % 2} {event} ON m FOR EACH {each} EXECUTE FUNCTION meddle({arguments})")
            try:
                await one.run(chance.choice(WRITES[:3] if step < 4 else WRITES).format(k=chance.randrange(8)))
                outcomes.add("")
            except SqlError as error:
                outcomes.add(error.sqlstate)
            await check_indexes(one.database)
        assert await one.run(BROKEN) == []
        assert "" in outcomes
        assert outcomes <= {"", "27000", "23505", "23503", "21000"}

    scenario(test)()
