"""The keys that writes of single rows keep until the end of a statement or transaction leave memory, and have the same effects."""

import pytest

import dsdb
from dsdb.sql.execute.operators import duckdb_runs
from dsdb.sql.execute.writes import foreign_keys, many_references, on_conflict, referring_rows, touched_keys, writing
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table import kept_columns, references
from dsdb.txn.locking.row_locks import TxnLocks
from tests.sql.resources.measured_calls import measured

SAME = "CREATE FUNCTION same() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN coalesce(NEW, OLD); END'"
TRIGGER = "CREATE TRIGGER same BEFORE INSERT OR UPDATE OR DELETE ON {} FOR EACH ROW EXECUTE FUNCTION same()"
FILL = "INSERT INTO c SELECT 'x', id, id FROM p"
SMALL_LIMITS = (
    *[(module, "LATEST_KEYS_MAX", 4) for module in (references, writing, foreign_keys)],
    (kept_columns, "MEMORY_BYTES", 1),
    (many_references, "SINGLE_KEYS_BYTES", 4_000),
    (foreign_keys, "KEYS_READ_MAX", 8),
    (referring_rows, "KEYS_READ_MAX", 8),
    (duckdb_runs, "PART_ROWS_MAX", 4),
    (duckdb_runs, "UNCOUNTED_ROWS", 4),
    (touched_keys, "MEMORY_BYTES", 1),
    (touched_keys, "FIRST_BUCKETS", 1),
    (touched_keys, "BUCKET_BYTES", 64),
)


@pytest.fixture
def client(monkeypatch):
    for limit in SMALL_LIMITS:
        monkeypatch.setattr(*limit)
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(f"CREATE TABLE p (doc text, id numeric PRIMARY KEY); {SAME}; {TRIGGER.format('p')}")
        opened.execute("SET executor = 'rows'; INSERT INTO p SELECT 'x', generate_series(1, 40)")
        opened.execute("SET isolation_mode = 'postgres'")
        yield opened


def create_child(client, parent):
    client.execute(f"CREATE TABLE c (doc text, id int PRIMARY KEY, parent {parent}); {TRIGGER.format('c')}")


@pytest.mark.parametrize("type_", ["numeric", "int"])
def test_added_and_removed_keys_are_checked_in_parts(client, monkeypatch, type_):
    create_child(client, f"{type_} REFERENCES p")
    added = measured(monkeypatch, foreign_keys, "_check_present", lambda keys, _: list(keys.values()))
    removed = measured(monkeypatch, foreign_keys, "_absent", lambda _, keys, __: [each.old for each in keys.values()])
    with pytest.raises(dsdb.IntegrityError, match="insert or update"):
        client.execute("INSERT INTO c SELECT 'x', id, id - 1 FROM p")
    client.execute(f"{FILL}; DELETE FROM c WHERE id <> 9")
    with pytest.raises(dsdb.IntegrityError, match="update or delete"):
        client.execute("DELETE FROM p")
    assert client.execute("DELETE FROM p WHERE id <> 9").rowcount == 39
    assert max(map(len, added + removed)) <= 10
    assert not any("x" in row for rows in added + removed for row in rows)


@pytest.mark.parametrize("level", ["SERIALIZABLE", "READ COMMITTED"])
def test_actions_change_each_child_once(client, monkeypatch, level):
    create_child(client, "numeric UNIQUE REFERENCES p ON UPDATE CASCADE ON DELETE CASCADE")
    client.execute(f"{FILL}; CREATE TABLE d (parent int REFERENCES c ON DELETE CASCADE); INSERT INTO d SELECT 1 FROM p")
    client.execute(f"DROP TRIGGER same ON c; DROP TRIGGER same ON p; SET default_transaction_isolation = '{level}'")
    client.execute("UPDATE p SET id = id + 1")
    assert client.execute("SELECT count(*) FROM c WHERE parent = id + 1").fetchone() == (40,)
    stored = measured(monkeypatch, writing.Writing, "store", lambda own: len(own.olds))
    client.execute("DELETE FROM p WHERE id <> 20")
    assert client.execute("SELECT id, (SELECT count(*) FROM d) FROM c").fetchall() == [(19, 0)]
    assert max(stored) <= 10


@pytest.mark.parametrize("level", ["SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED"])
def test_the_keys_of_one_row_s_children_wait_in_files(client, monkeypatch, level):
    create_child(client, "int REFERENCES p ON DELETE CASCADE")
    client.execute(f"INSERT INTO c SELECT 'x', id, 1 + (id = 7)::int FROM p; SET default_transaction_isolation = '{level}'")
    spilled = measured(monkeypatch, kept_columns.KeptColumns, "_write", lambda _, rows: len(rows) * (rows.schema.names == ["key"]))
    locked = measured(monkeypatch, TxnLocks, "lock_many", lambda _, keys, *__: len(keys))
    client.execute("BEGIN; DELETE FROM p WHERE id = 1; COMMIT")
    assert client.execute("SELECT id FROM c").fetchall() == [(7,)]
    assert sum(locked) == (0 if level == "SERIALIZABLE" else 39)
    assert sum(spilled) >= (32 if level == "SERIALIZABLE" else 63)


@pytest.mark.parametrize(
    ("violation", "undone", "remedy"),
    [
        ("INSERT INTO c VALUES ('x', 0, 0)", "INSERT INTO c VALUES ('x', -{0}, -{0})", "INSERT INTO p VALUES ('x', 0)"),
        ("DELETE FROM p WHERE id = 40", "DELETE FROM p WHERE id = {0}", "DELETE FROM c WHERE id = 40"),
    ],
)
def test_a_rollback_drops_only_its_own_deferred_keys_from_the_file(client, monkeypatch, violation, undone, remedy):
    create_child(client, "numeric REFERENCES p INITIALLY DEFERRED")
    client.execute(FILL)
    script = f"BEGIN; {violation}; SAVEPOINT s; {'; '.join(map(undone.format, range(1, 13)))}; ROLLBACK TO s"
    client.execute(script)
    with pytest.raises(dsdb.IntegrityError, match="foreign key"):
        client.execute("COMMIT")
    client.execute(f"{script}; {remedy}")
    added = measured(monkeypatch, foreign_keys, "_check_batch", lambda _, rows, __: len(rows))
    removed = measured(monkeypatch, foreign_keys, "single_keys", lambda _, part: sum(len(rows.olds) for rows in part))
    client.execute("COMMIT")
    assert added + removed == [1]


@pytest.mark.parametrize(
    "statement",
    [
        "INSERT INTO p SELECT 'y', g % 40 + 1 FROM generate_series(1, {}) g ON CONFLICT (id) DO UPDATE SET doc = 'y'",
        "MERGE INTO p USING generate_series(1, {}) g ON id = g % 40 + 1 WHEN MATCHED THEN UPDATE SET doc = 'y'",
    ],
)
def test_a_row_that_comes_again_is_found_in_the_file(client, monkeypatch, statement):
    monkeypatch.setattr(duckdb_runs, "PART_ROWS_MAX", 1)
    spilled = measured(monkeypatch, touched_keys._DigestFile, "add", lambda file, key: (file, key))
    assert client.execute(statement.format(40)).rowcount == 40
    assert [key in file for file, key in spilled] == [True] * 39
    with pytest.raises(dsdb.Error, match="a second time"):
        client.execute(statement.format(41))


@pytest.mark.parametrize(
    ("level", "batches", "count"), [("SERIALIZABLE", "off", 5), ("SERIALIZABLE", "on", 2 * 4), ("READ COMMITTED", "off", 40)]
)
def test_a_serializable_upsert_of_single_rows_locks_only_the_first(client, monkeypatch, level, batches, count):
    client.execute(f"SET batch_routines = {batches}")
    monkeypatch.setattr(on_conflict, "SOURCE_ROWS_LOCKED_MAX", 5)
    locked = measured(monkeypatch, Execution, "get_for_update", lambda _, keys, __: len(keys))
    client.execute(f"BEGIN ISOLATION LEVEL {level}")
    client.execute("INSERT INTO p SELECT 'y', generate_series(21, 60) ON CONFLICT (id) DO UPDATE SET doc = 'y'")
    assert sum(locked) == count
    client.execute("COMMIT")
    assert client.execute("SELECT count(*) FROM p WHERE doc = 'y'").fetchone() == (40,)
